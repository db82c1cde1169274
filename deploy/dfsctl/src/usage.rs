//! Reports command lines that cannot be parsed in the same form as all other failures. Prints help and versions
//! unchanged.
use crate::arguments::Arguments;
use crate::client;
use crate::habits::{self, Habit};
use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{CommandFactory, Error, FromArgMatches};
use dfs_cli::options::GlobalOptions;
use dfs_cli::output::Output;
use dfs_cli::{Exit, Failure};
use dfs_env::Env;
use std::error::Error as _;

/// Reports why the arguments are invalid, or prints the requested help or version.
pub(crate) fn report(error: &Error) -> Exit {
    let help = error.kind() == ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand;
    if help || !error.use_stderr() {
        // If the output is closed, the help is not needed.
        let _ = error.print();
        return if help { Exit::Usage } else { Exit::Done };
    }
    let call = client::call(Env::real(), options(), Output::stdout());
    call.end(Err(failure(error)))
}

/// Returns the flags as far as they can be parsed, because they determine the format of errors.
fn options() -> GlobalOptions {
    let matches = Arguments::command().ignore_errors(true).try_get_matches();
    let options = matches.ok().map(|m| GlobalOptions::from_arg_matches(&m));
    options.and_then(Result::ok).unwrap_or_default()
}

/// Returns the paragraphs of clap's message, each in one line.
fn blocks(error: &Error) -> Vec<String> {
    let text = error.render().to_string();
    let on_one_line = |block: &str| block.split_whitespace().collect::<Vec<_>>().join(" ");
    text.split("\n\n").map(on_one_line).collect()
}

/// Returns the mistake, with the names of missing arguments.
pub(crate) fn wrong(error: &Error) -> String {
    let blocks = blocks(error);
    let first = blocks.first().map_or("", String::as_str);
    first.trim_start_matches("error: ").to_string()
}

/// Returns the unknown command, with the answer for users of other tools.
fn habit(error: &Error) -> Option<(&str, &'static Habit)> {
    let Some(ContextValue::String(typed)) = error.get(ContextKind::InvalidSubcommand) else {
        return None;
    };
    let blocks = blocks(error);
    let usage = blocks
        .iter()
        .find_map(|it| it.strip_prefix("Usage: dfsctl "));
    let habit = match usage.and_then(|it| it.split(' ').next()) {
        Some("snapshot") => {
            Some(&habits::SNAPSHOT_RESTORE).filter(|it| it.typed.contains(&typed.as_str()))
        }
        // The other answers are about files or the whole system, so they do not fit `policy delete`.
        Some(group) if group.starts_with(char::is_alphabetic) && group != "dev" => None,
        _ => habits::habit(typed),
    };
    Some((typed.as_str(), habit?))
}

fn failure(error: &Error) -> Failure {
    if let Some((typed, habit)) = habit(error) {
        let what = format!("there is no command `{typed}`");
        return Failure::usage(
            what,
            format!("{}; nothing was done", habit.why),
            habit.advice,
        );
    }
    let (mut what, mut advice) = (wrong(error), Vec::new());
    for block in blocks(error).into_iter().skip(1) {
        match block.strip_prefix("tip: ") {
            Some(tips) => advice.extend(tips.split(" tip: ").map(str::to_string)),
            None if block.starts_with("Usage: ") => advice.push(block),
            None => {}
        }
    }
    if asks_put_to_replace(error) {
        advice = vec!["Omit it: put replaces files by default".to_owned()];
    }
    let why = why(error, &mut what);
    if advice.is_empty() {
        advice.push("Add --help to see the arguments of the command".into());
    }
    Failure::usage(what, format!("{why}; nothing was done"), advice.join("; "))
}

/// Returns whether `put` got an option with which other tools replace a file.
fn asks_put_to_replace(error: &Error) -> bool {
    let Some(ContextValue::String(typed)) = error.get(ContextKind::InvalidArg) else {
        return false;
    };
    let is_of_put = |block: &String| block.starts_with("Usage: dfsctl put ");
    matches!(typed.as_str(), "-f" | "--force" | "--overwrite")
        && blocks(error).iter().any(is_of_put)
}

/// Returns the bound that a number has passed. clap writes it as a range of Rust: `0 is not in 1..=64`.
fn passed_bound(reason: &str) -> Option<String> {
    let (value, range) = reason.split_once(" is not in ")?;
    let (least, end) = range.split_once("..")?;
    if value.parse::<i128>().ok()? < least.parse::<i128>().ok()? {
        return Some(format!("the smallest value is {least}"));
    }
    let most = end.strip_prefix('=')?;
    Some(format!("the largest value is {most}"))
}

/// Moves the reason, which clap puts after the mistake, to its own line.
fn why(error: &Error, what: &mut String) -> String {
    if let Some(source) = error.source().map(ToString::to_string) {
        let short = what.strip_suffix(&format!(": {source}"));
        *what = short.unwrap_or(what).to_string();
        return passed_bound(&source).unwrap_or(source);
    }
    match error.get(ContextKind::ValidValue) {
        Some(ContextValue::Strings(values)) if !values.is_empty() => {
            let short = what
                .split_once(" [possible values:")
                .map(|(short, _)| short.to_string());
            *what = short.unwrap_or_else(|| what.clone());
            format!("possible values are {}", values.join(", "))
        }
        _ => "the command line is wrong".into(),
    }
}

#[cfg(test)]
mod tests {
    use super::failure;
    use crate::arguments::parse;
    use std::ffi::OsString;

    /// Returns what, why and advice for a refused command line.
    fn report(line: &str) -> (String, String, String) {
        let words = std::iter::once("dfsctl").chain(line.split(' '));
        let words = words.map(OsString::from).collect();
        let failure = failure(&parse(words).expect_err("refused"));
        assert!(
            failure.why.ends_with("; nothing was done"),
            "{}",
            failure.why
        );
        (failure.what, failure.why, failure.advice)
    }

    #[test]
    fn restoring_a_snapshot_names_the_command() {
        let (_, _, advice) = report("snapshot restore monday");
        assert!(
            advice.contains("dfsctl restore PATH --at snap/"),
            "{advice}"
        );
    }

    #[test]
    fn a_suggestion_is_kept() {
        let (what, _, advice) = report("stta /a");
        assert_eq!(what, "unrecognized subcommand 'stta'");
        assert!(
            advice.contains("'stat'") && advice.contains("Usage: dfsctl"),
            "{advice}"
        );
        let (what, _, advice) = report("ls --recursiv /");
        assert_eq!(what, "unexpected argument '--recursiv' found");
        assert!(advice.contains("'--recursive'"), "{advice}");
    }

    #[test]
    fn commands_of_other_tools_get_the_command_that_does_the_same() {
        for (typed, advice) in [
            ("undelete /demo", "dfsctl restore /demo --at -1h"),
            ("users", "dfsctl user list"),
            ("quotas", "dfsctl quota get"),
            ("mirror", "dfsctl sync"),
            ("check /", "dfsctl fsck"),
            ("cluster read-only", "dfsctl safemode enter"),
            ("replication 2", "dfsctl setrep 2 /demo"),
            ("nfs /demo", "dfsctl mount"),
        ] {
            let (what, _, advised) = report(typed);
            let name = typed.split(' ').next().unwrap_or_default();
            assert_eq!(what, format!("there is no command `{name}`"));
            assert!(advised.contains(advice), "{advised}");
        }
    }

    #[test]
    fn put_needs_no_option_to_replace() {
        for line in ["put -f a /a", "put --overwrite a /a"] {
            assert_eq!(report(line).2, "Omit it: put replaces files by default");
        }
    }

    #[test]
    fn a_range_is_described_in_words() {
        let (_, why, _) = report("log prove 0");
        assert!(why.starts_with("the smallest value is 1;"), "{why}");
        let (_, why, _) = report("backup restore a --to-dir b --to-units 65");
        assert!(why.starts_with("the largest value is 64;"), "{why}");
    }

    #[test]
    fn what_a_value_should_be_is_the_reason() {
        let (what, why, _) = report("ls --consistency stale");
        assert_eq!(what, "invalid value 'stale' for '--consistency <MODE>'");
        assert!(
            why.starts_with("write linearizable, at-least:1219"),
            "{why}"
        );
        let (what, why, _) = report("ls -o xml");
        assert_eq!(what, "invalid value 'xml' for '--output <OUTPUT>'");
        assert!(
            why.starts_with("possible values are table, wide, json"),
            "{why}"
        );
    }

    #[test]
    fn what_is_missing_is_named_on_one_line() {
        let (what, _, advice) = report("put");
        assert!(
            what.ends_with("were not provided: <LOCAL> <ADDRESS>..."),
            "{what}"
        );
        assert!(advice.contains("Usage: dfsctl put [OPTIONS]"), "{advice}");
    }
}
