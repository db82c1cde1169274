//! Reads a secret from a file or from the environment. It is never an argument, because other users can see those.
use dfs_cli::{Call, Failure, Outcome};
use dfs_env::{given, text};
use std::path::Path;

/// Returns the text of the file without its last line break, or else the value of the variable.
pub(crate) fn read(call: &Call, file: Option<&Path>, variable: &str) -> Outcome<Option<String>> {
    let (source, text) = match (file, given::variable(variable)) {
        (Some(file), _) => (
            file.display().to_string(),
            String::from_utf8(read_file(file)?).ok(),
        ),
        (None, Some(value)) => (variable.to_owned(), value.into_string().ok()),
        (None, None) => return Ok(None),
    };
    let text = text.unwrap_or_default();
    let secret = text.trim_end_matches(['\r', '\n']);
    if secret.is_empty() {
        let what = format!("cannot use the secret in {source}");
        let advice = "Store the secret there as one line of text";
        return Err(Failure::usage(what, "it is empty, or not UTF-8", advice));
    }
    if secret.trim() != secret {
        call.messages.warning(&format!(
            "warning: the secret in {source} begins or ends with a blank, which counts as a part of it"
        ));
    }
    Ok(Some(secret.to_owned()))
}

pub(crate) fn read_file(file: &Path) -> Outcome<Vec<u8>> {
    text::read(file).map_err(|error| Failure::local("read", file, &error))
}
