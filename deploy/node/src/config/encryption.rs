//! Says where the master keys of a process come from, and reads them. The configuration never has a key itself.
use super::keys;
use dfs_env::{Env, given};
use dfs_keys::MasterKeys;
use dfs_wire::{Code, Refusal};
use serde::Deserialize;
use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;
use tokio::io::AsyncReadExt;
use tokio::process::Command;

pub(super) const KEY_FILE: &str = "encryption.key_file";
pub(super) const KEY_VARIABLE: &str = "encryption.key_variable";
pub(super) const KEY_COMMAND: &str = "encryption.key_command";
/// A key service answers within seconds, even if it is far away.
const COMMAND_WITHIN: Duration = Duration::from_secs(20);
/// Enough for a thousand keys. A longer text is something else.
const TEXT_BYTES_MAX: u64 = 64 << 10;

/// The source of the master keys: at most one of the three. Without any, data is stored in clear.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct EncryptionConfig {
    pub key_file: Option<PathBuf>,
    /// The name of an environment variable.
    pub key_variable: Option<String>,
    /// A line for `sh`.
    pub key_command: Option<String>,
}

impl EncryptionConfig {
    /// Returns the source for a command that reads no configuration: this file, or else the one that the variables
    /// `DFS_ENCRYPTION__…` name.
    pub fn of_command(key_file: Option<PathBuf>) -> EncryptionConfig {
        if key_file.is_some() {
            return EncryptionConfig {
                key_file,
                ..EncryptionConfig::default()
            };
        }
        let variable = |name: &str| given::text_variable(&keys::find(name)?.variable());
        EncryptionConfig {
            key_file: variable(KEY_FILE).map(|path| given::expanded(Path::new(&path))),
            key_variable: variable(KEY_VARIABLE),
            key_command: variable(KEY_COMMAND),
        }
    }

    /// Returns the keys of the configuration that are set, with their values.
    pub(super) fn sources(&self) -> Vec<(&'static str, String)> {
        let file = self.key_file.as_ref();
        let all = [
            (KEY_FILE, file.map(|path| path.display().to_string())),
            (KEY_VARIABLE, self.key_variable.clone()),
            (KEY_COMMAND, self.key_command.clone()),
        ];
        let set = |(name, value): (&'static str, Option<String>)| Some((name, value?));
        all.into_iter().filter_map(set).collect()
    }

    /// Reads the master keys; `None` if there is no source.
    ///
    /// # Errors
    /// If the source fails, or has anything but keys. The error never contains any of its text.
    pub async fn read(&self, env: &Env) -> Result<Option<MasterKeys>, Refusal> {
        let Some((name, value)) = self.sources().into_iter().next() else {
            return Ok(None);
        };
        let refuse = |why: String| {
            let what = format!("the master key from {name}");
            let advice = "Make the key available there, as 64 hex digits. If data is encrypted already, only the \
                          key that it was encrypted with can open it";
            Refusal::new(Code::Invalid, what, why).advice(advice)
        };
        if MasterKeys::parse(&value).is_ok() {
            return Err(refuse("this must name the place of the key".into()));
        }
        let bytes = match (self.key_file.clone(), name) {
            (Some(path), _) => {
                let read = env.blocking(move || read_file(&path)).await;
                read.map_err(|e| format!("{value} cannot be read: {e}"))
            }
            (None, KEY_VARIABLE) => {
                let set = given::text_variable(&value).map(String::into_bytes);
                set.ok_or_else(|| format!("{value} is not set"))
            }
            (None, _) => match env.timeout(COMMAND_WITHIN, run(&value)).await {
                Ok(ran) => ran.map_err(|e| format!("the command has failed: {e}")),
                Err(_) => Err(format!("the command takes more than {COMMAND_WITHIN:?}")),
            },
        };
        let keys = bytes.and_then(|bytes| MasterKeys::decode(&bytes));
        keys.map(Some).map_err(refuse)
    }
}

fn read_file(path: &Path) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    Read::take(File::open(path)?, TEXT_BYTES_MAX).read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// Returns the standard output. The standard error is dropped, because it may have secrets.
async fn run(line: &str) -> io::Result<Vec<u8>> {
    let mut command = Command::new("/bin/sh");
    command.args(["-c", line]).kill_on_drop(true);
    command.stdin(Stdio::null()).stderr(Stdio::null());
    let mut child = command.stdout(Stdio::piped()).spawn()?;
    let mut bytes = Vec::new();
    if let Some(output) = child.stdout.take() {
        let mut limited = output.take(TEXT_BYTES_MAX);
        limited.read_to_end(&mut bytes).await?;
    }
    match child.wait().await? {
        status if status.success() => Ok(bytes),
        status => Err(io::Error::other(status.to_string())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn by_command(line: &str) -> Result<usize, String> {
        let config = EncryptionConfig {
            key_command: Some(line.into()),
            ..EncryptionConfig::default()
        };
        match config.read(&Env::real()).await {
            Ok(keys) => Ok(keys.map_or(0, |keys| keys.ids().len())),
            Err(refusal) => Err(refusal.get().why.clone()),
        }
    }

    #[tokio::test]
    async fn a_command_gives_keys_or_a_reason_without_its_output() {
        let key = MasterKeys::generate();
        assert_eq!(by_command(&format!("echo {key},{key}")).await, Ok(2));
        for (line, why) in [
            (format!("echo {key}; exit 3"), "exit status: 3"),
            (format!("echo {key}0"), "line 1 is no key"),
            ("true".to_owned(), "there is no key"),
            (key.clone(), "the place of the key"),
        ] {
            let said = by_command(&line).await.expect_err(why);
            assert!(said.contains(why) && !said.contains(&key), "{said}");
        }
    }
}
