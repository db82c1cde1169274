//! Answers what people type because another tool has it: options of find(1) with one dash, and commands that do not
//! exist here.
use clap::error::ErrorKind;
use clap::{Command, Error};
use std::ffi::OsString;

/// Commands of other tools, with what replaces them.
pub(crate) struct Habit {
    pub(crate) typed: &'static [&'static str],
    pub(crate) why: &'static str,
    pub(crate) advice: &'static str,
}

/// The answer to these words after `dfsctl snapshot`.
pub(crate) const SNAPSHOT_RESTORE: Habit = Habit {
    typed: &["restore", "rollback", "revert"],
    why: "files are brought back from a snapshot with a command outside of `snapshot`",
    advice: "For the snapshot monday, run dfsctl restore PATH --at snap/monday",
};

const HABITS: &[Habit] = &[
    Habit {
        typed: &["undelete", "recover", "trash"],
        why: "there is no trash: removed and replaced files stay readable at earlier moments",
        advice: "Bring the file or directory back, for example as it was an hour ago: dfsctl restore /demo --at -1h",
    },
    Habit {
        typed: &["snapshots", "snap"],
        why: "snapshots are managed with another command",
        advice: "Run dfsctl snapshot list; make one with dfsctl snapshot create /demo monday",
    },
    Habit {
        typed: &["users", "useradd", "adduser", "login"],
        why: "users are managed with another command",
        advice: "Run dfsctl user list; add one with dfsctl user add alice",
    },
    Habit {
        typed: &["quotas", "setquota", "repquota"],
        why: "quotas are managed with another command",
        advice: "Run dfsctl quota get /demo; set one with dfsctl quota set /demo --bytes 1GiB",
    },
    Habit {
        typed: &["mirror", "distcp", "replicate"],
        why: "trees are copied with another command",
        advice: "Make the second tree equal to the first: dfsctl sync --delete ./photos /demo/photos; for replication to another cluster, begin with: dfsctl repl list",
    },
    Habit {
        typed: &["check", "repair"],
        why: "the cluster repairs damaged and missing copies automatically",
        advice: "List the files that lack copies: dfsctl fsck; or verify all bytes of a file: dfsctl checksum --read /demo/a.txt",
    },
    Habit {
        typed: &["cluster", "read-only", "readonly"],
        why: "safe mode makes the cluster read-only, and another command shows its state",
        advice: "Refuse all changes of files: dfsctl safemode enter; see the state: dfsctl status",
    },
    Habit {
        typed: &["balancer", "rebalance"],
        why: "files are moved to emptier disks automatically",
        advice: "See how full the disks are, and which files move: dfsctl balance",
    },
    Habit {
        typed: &["replication"],
        why: "each file and directory has its own redundancy",
        advice: "For existing files: dfsctl setrep 2 /demo; for new ones: dfsctl ec set /demo replicated-2",
    },
    Habit {
        typed: &["fuse", "nfs"],
        why: "the file system is mounted with another command",
        advice: "Mount it at a local directory: dfsctl mount /demo /mnt/demo",
    },
    Habit {
        typed: &["s3", "bucket", "buckets", "mb"],
        why: "a bucket is a directory, which a gateway serves to clients of S3",
        advice: "Make one, and start a gateway: dfsctl mkdir /demo; dfsctl gateway s3",
    },
    Habit {
        typed: &["dfsadmin", "report", "health", "info"],
        why: "the state of the cluster is shown by another command",
        advice: "Run dfsctl status",
    },
    Habit {
        typed: &["delete", "del", "rmdir", "remove", "unlink"],
        why: "files and directories are removed with another command",
        advice: "Run dfsctl rm /demo/a.txt; for a directory with everything below it: dfsctl rm -r /demo",
    },
    Habit {
        typed: &["rename", "move"],
        why: "files and directories are renamed with another command",
        advice: "Run dfsctl mv /demo/a.txt /demo/b.txt",
    },
    Habit {
        typed: &["chgrp"],
        why: "the group is changed with another command",
        advice: "Run dfsctl chown :1000 /demo",
    },
    Habit {
        typed: &["cd", "pwd"],
        why: "there is no working directory: every address begins with /",
        advice: "Write the whole path: dfsctl ls /demo",
    },
    Habit {
        typed: &["start", "stop"],
        why: "a system for development and a cluster are started with different commands",
        advice: "On this machine: dfsctl dev up, dfsctl dev down; a process of a cluster: dfsctl serve --config node.toml",
    },
];

/// Returns the answer to an unknown command.
pub(crate) fn habit(typed: &str) -> Option<&'static Habit> {
    HABITS.iter().find(|habit| habit.typed.contains(&typed))
}

/// Translates a command line with the options of find(1) into one with those of `dfsctl find`, which begin with two
/// dashes. `None`: it does not run `find`.
///
/// # Errors
/// If an option of find(1) has no equivalent. The error names a command that does the same.
pub(crate) fn as_find(words: &[OsString], tree: &Command) -> Result<Option<Vec<OsString>>, Error> {
    let commands = words.iter().map(|word| tree.find_subcommand(word));
    let first = commands
        .enumerate()
        .find_map(|(at, command)| Some((at, command?)));
    let Some((at, find)) = first.filter(|(_, command)| command.get_name() == "find") else {
        return Ok(None);
    };
    let (before, options) = words.split_at(at + 1);
    let mut translated = before.to_vec();
    let mut is_negated = false;
    for (n, word) in options.iter().enumerate() {
        let next = options.get(n + 1).and_then(|next| next.to_str());
        match word.to_str().unwrap_or_default() {
            // These words change nothing: all conditions must hold, and matches are printed.
            "-a" | "-and" | "-print" => {}
            "-print0" => translated.push("-0".into()),
            "!" | "-not" => is_negated = true,
            "-or" => return Err(no_or()),
            // `-o json` is an option of every command.
            "-o" if next.is_none_or(|next| next.starts_with(['-', '!', '('])) => {
                return Err(no_or());
            }
            "-delete" => return Err(no_action("-delete", "dfsctl rm --literal")),
            "-exec" | "-execdir" | "-ok" => return Err(no_action("-exec", "COMMAND")),
            option if is_long(find, option) => {
                let dashes = if is_negated { "--not" } else { "-" };
                translated.push(format!("{dashes}{option}").into());
                is_negated = false;
            }
            _ => translated.push(word.clone()),
        }
    }
    Ok(Some(translated))
}

/// Returns true for a long option with one dash, such as `-name`.
fn is_long(find: &Command, word: &str) -> bool {
    let Some(name) = word.strip_prefix('-').filter(|name| name.len() > 1) else {
        return false;
    };
    find.get_arguments().any(|option| {
        let aliases = option.get_all_aliases().unwrap_or_default();
        option.get_long() == Some(name) || aliases.contains(&name)
    })
}

fn no_or() -> Error {
    refused(
        "`dfsctl find` has no -o between conditions",
        "Several --name are alternatives: dfsctl find /demo --name '*.jpg' --name '*.png'",
    )
}

fn no_action(option: &str, command: &str) -> Error {
    let tip = format!(
        "Hand the matches to another command: dfsctl find /demo --name '*.tmp' -0 | xargs -0 {command}"
    );
    refused(&format!("`dfsctl find` has no {option}"), &tip)
}

/// Returns an error in the form of clap, so that it is reported like all other mistakes in a command line.
fn refused(what: &str, tip: &str) -> Error {
    Error::raw(
        ErrorKind::UnknownArgument,
        format!("{what}\n\ntip: {tip}\n"),
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::arguments::{parse, tree};

    fn words(line: &str) -> Vec<OsString> {
        line.split(' ').map(OsString::from).collect()
    }

    #[test]
    fn options_of_find_with_one_dash_mean_the_same() {
        for (typed, meant) in [
            ("find /d -name *.rs", "find /d --name *.rs"),
            (
                "find /d -type f -mtime -3 -print0",
                "find /d --type f --mtime -3 -0",
            ),
            (
                "find /d -maxdepth 1 ! -name a -not -type d",
                "find /d --maxdepth 1 --not-name a --not-type d",
            ),
            (
                "find /d -name a -a -size +1M -o json",
                "find /d --name a --size +1M -o json",
            ),
        ] {
            let line = words(&format!("dfsctl {typed}"));
            let translated = as_find(&line, &tree()).expect("translated");
            assert_eq!(translated, Some(words(&format!("dfsctl {meant}"))));
            assert!(parse(line).is_ok(), "{typed}");
        }
        assert_eq!(
            as_find(&words("dfsctl ls find -name"), &tree()).expect("no find"),
            None
        );
    }

    #[test]
    fn what_find_cannot_do_is_refused_with_another_command() {
        for (typed, advice) in [
            (
                "find /d -name a -o -name b",
                "--name '*.jpg' --name '*.png'",
            ),
            ("find /d -name a -delete", "xargs -0 dfsctl rm --literal"),
            ("find /d -exec rm {} ;", "xargs -0 COMMAND"),
        ] {
            let refused = parse(words(&format!("dfsctl {typed}"))).expect_err("refused");
            assert!(refused.to_string().contains(advice), "{refused}");
        }
    }

    #[test]
    fn commands_in_answers_are_understood_and_the_typed_ones_do_not_exist() {
        for habit in HABITS {
            for typed in habit.typed {
                assert!(tree().find_subcommand(typed).is_none(), "{typed} exists");
            }
            let advice = [": ", "; ", ", ", "Run "]
                .iter()
                .fold(habit.advice.to_owned(), |text, end| text.replace(end, "\n"));
            let commands = advice.lines().filter(|part| part.starts_with("dfsctl "));
            let commands: Vec<_> = commands.collect();
            assert!(!commands.is_empty(), "{}", habit.advice);
            for command in commands {
                assert!(parse(words(command)).is_ok(), "{command}");
            }
        }
    }
}
