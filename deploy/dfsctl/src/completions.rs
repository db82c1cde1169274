//! `dfsctl completions`: prints the script with which a shell completes commands.
use crate::arguments::Arguments;
use clap::CommandFactory;
use clap_complete::Shell;
use dfs_cli::{Failure, Outcome};
use std::io::Write;

#[derive(clap::Args, Debug)]
#[command(
    after_help = "Example:\n  dfsctl completions bash > ~/.local/share/bash-completion/completions/dfsctl"
)]
pub(crate) struct Args {
    /// The shell to print the script for
    #[arg(value_enum)]
    shell: Shell,
}

pub(crate) fn run(args: &Args) -> Outcome {
    let script = script(args.shell);
    let written = std::io::stdout().lock().write_all(script.as_bytes());
    written.map_err(|e| Failure::output(&e))
}

fn script(shell: Shell) -> String {
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut Arguments::command(), "dfsctl", &mut script);
    let script = String::from_utf8_lossy(&script).into_owned();
    match shell {
        Shell::Bash => past_values(&script),
        _ => script,
    }
}

/// Corrects clap's script for bash. That script mistakes the value of an option for the command if both have the same
/// name: for example, the profile in `-p dev`. The corrected script skips such values.
fn past_values(script: &str) -> String {
    let command = Arguments::command();
    let with_value = command
        .get_arguments()
        .filter(|option| option.get_action().takes_values());
    let names = with_value.flat_map(|option| {
        let short = option.get_short().map(|short| format!("-{short}"));
        let long = option.get_long().map(|long| format!("--{long}"));
        short.into_iter().chain(long)
    });
    let names = names.collect::<Vec<_>>().join("|");
    let passed = format!(
        "    local value=\"\"\n    for i in \"${{COMP_WORDS[@]:0:COMP_CWORD}}\"\n    do\n        \
        if [[ -n \"$value\" ]]; then value=\"\"; continue; fi\n        \
        case \"$i\" in {names}) value=1; continue;; esac\n"
    );
    let words = "    for i in \"${COMP_WORDS[@]:0:COMP_CWORD}\"\n    do\n";
    script.replacen(words, &passed, 1)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::{ErrorKind, Write};
    use std::process::{Command, Stdio};

    /// Returns the words that bash offers for the last word.
    fn offered(line: &str) -> Option<String> {
        let (words, last) = (line.split(' '), line.split(' ').next_back()?);
        let (count, before) = (words.clone().count(), words.clone().rev().nth(1)?);
        let call = format!(
            "{}\nCOMP_WORDS=({line}); COMP_CWORD={}; _dfsctl dfsctl '{last}' '{before}'; echo \"${{COMPREPLY[@]}}\"",
            script(Shell::Bash),
            count - 1
        );
        // The script is too long for an argument.
        let mut bash = Command::new("bash");
        let mut bash = match bash.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn() {
            Err(error) if error.kind() == ErrorKind::NotFound => return None,
            started => started.expect("it starts"),
        };
        let mut input = bash.stdin.take().expect("it is a pipe");
        input.write_all(call.as_bytes()).expect("written");
        drop(input);
        let ended = bash.wait_with_output().expect("it ends");
        Some(String::from_utf8_lossy(&ended.stdout).trim().to_string())
    }

    #[test]
    fn the_value_of_an_option_is_no_command() {
        let Some(plain) = offered("dfsctl -q up") else {
            // Unlike the output of a test that passes, this is always printed.
            let _ = writeln!(std::io::stderr(), "skipped: there is no bash");
            return;
        };
        assert_eq!(plain, "upload");
        assert_eq!(offered("dfsctl -p dev up").as_deref(), Some("upload"));
        assert_eq!(
            offered("dfsctl --profile dev dev up").as_deref(),
            Some("up")
        );
    }
}
