//! The tree of commands. It has only commands that exist in this build.
use crate::{batch, bench, client, completions, config, dev, habits, man, offline, serve};
use clap::error::ErrorKind;
use clap::{Arg, CommandFactory, Error, FromArgMatches, Parser, Subcommand};
use dfs_cli::options::{FromVariables, GlobalOptions};
use std::ffi::OsString;

/// Stands for the global options in the help of a subcommand.
const GLOBAL_OPTIONS: &str =
    "Global options, such as -o json, --at -1h, --dry-run and -y: see dfsctl --help";

/// A distributed file system whose only truth is one log
#[derive(Parser, Debug)]
#[command(
    name = "dfsctl",
    version,
    propagate_version = false,
    max_term_width = 100
)]
#[command(after_help = "Addresses are [profile:][branch:]/path[@when]:
  /demo/a.txt@-5m                  as it was five minutes ago
  /demo/a.txt@2026-11-19T10:00Z    as it was at this time
  /demo/a.txt@1219                 as it was after the record with this LSN
  /demo/a.txt@snap/monday          as it is in this snapshot
  trial:/demo/a.txt                in this branch
  /demo/me@@home                   a name that contains an @

Addresses of existing entries may be patterns; quote them for the shell. * and ? match characters of a name, \
        [a-z] matches one character, {a,b} one of several texts, and ** directories of any depth. The moment \
        follows the pattern: '/demo/**/*.txt@-1h'. \\* is a literal *, and --literal turns all patterns off. \
        ? and [...] match one byte. A name that exists exactly as typed is never a pattern. If nothing \
        matches, the exit code is 3.

First steps:
  dfsctl dev demo              see it work
  dfsctl dev up                start a system on this machine
  dfsctl put ./photos /photos
  dfsctl ls /photos@-1m

Exit codes:
    0  done                       7  timed out: the outcome is unknown
    1  other error, or \"no\"       8  damaged data
    2  wrong usage                9  partly done
    3  not found                 10  no space
    4  conflict                  11  refused by the state of the cluster
    5  denied                    12  older than the retention
    6  unavailable: try again    13  verification failed
  130  interrupted")]
pub(crate) struct Arguments {
    #[command(flatten)]
    pub(crate) options: GlobalOptions,
    #[command(subcommand)]
    pub(crate) command: Command,
}

#[derive(Subcommand, Debug)]
pub(crate) enum Command {
    #[command(flatten)]
    Client(client::Command),
    #[command(flatten)]
    Mount(dfs_mount::Command),
    /// Run a complete system on this machine, for development
    #[command(subcommand)]
    Dev(dev::Args),
    /// Run the roles of a cluster in this process
    Serve(serve::Args),
    /// Serve the files of a cluster with another protocol
    #[command(subcommand)]
    Gateway(dfs_s3::gateway_command::Args),
    /// Measure the speed of a new system on this machine
    #[command(subcommand)]
    Bench(bench::Args),
    /// Show and change settings of the cluster, and check configuration files
    #[command(subcommand)]
    Config(config::Args),
    /// Recover the log from the directories of stopped processes, and check proofs
    #[command(subcommand)]
    Offline(offline::Args),
    /// Run many commands from a file or from standard input
    Run(batch::Args),
    /// Print the script with which a shell completes commands
    Completions(completions::Args),
    /// Print manual pages
    Man(man::Args),
}

/// Parses one command line; see [`LineParser::parse`].
pub(crate) fn parse(words: Vec<OsString>) -> Result<Arguments, Error> {
    parse_file_command(&words).map_or_else(|| LineParser::new().parse(words), Ok)
}

/// The commands for files alone. Scripts start them often, and the whole tree takes longer to build than a request.
#[derive(Parser)]
struct FileArguments {
    #[command(flatten)]
    options: GlobalOptions,
    #[command(subcommand)]
    command: dfs_file_commands::Command,
}

impl From<FileArguments> for Arguments {
    fn from(FileArguments { options, command }: FileArguments) -> Arguments {
        let command = Command::Client(client::Command::Files(command));
        Arguments { options, command }
    }
}

/// Returns `None` for all other commands, for help and for errors.
fn parse_file_command(words: &[OsString]) -> Option<Arguments> {
    let mut texts = words.iter().filter_map(|word| word.to_str());
    texts.find(|word| dfs_file_commands::Command::has_subcommand(word))?;
    parse_exactly::<FileArguments>(&mut FileArguments::command(), words).ok()
}

/// Parses any number of command lines. To build the tree of commands takes much longer than to parse a line.
pub(crate) struct LineParser(clap::Command);

impl LineParser {
    pub(crate) fn new() -> LineParser {
        LineParser(Arguments::command())
    }

    /// Parses a line, which begins with the name of the program. `find` also understands the options of find(1).
    pub(crate) fn parse(&mut self, words: Vec<OsString>) -> Result<Arguments, Error> {
        // Only help and errors need the larger tree.
        parse_exactly::<Arguments>(&mut self.0, &words).or_else(|_| parse_with_help(&words))
    }
}

fn parse_with_help(words: &[OsString]) -> Result<Arguments, Error> {
    let error = match parse_exactly::<Arguments>(&mut tree(), words) {
        Err(error) if error.kind() != ErrorKind::DisplayHelp => error,
        parsed => return parsed,
    };
    match habits::as_find(words, &tree())? {
        Some(translated) if translated != words => {
            parse_exactly::<Arguments>(&mut tree(), &translated)
        }
        _ => Err(error),
    }
}

/// `tree` has the commands of `T`.
fn parse_exactly<T: FromArgMatches + Into<Arguments>>(
    tree: &mut clap::Command,
    words: &[OsString],
) -> Result<Arguments, Error> {
    let mut matches = tree.try_get_matches_from_mut(words)?;
    let from_variables = FromVariables::of(&matches).map_err(|error| error.format(tree))?;
    let parsed = T::from_arg_matches_mut(&mut matches);
    let mut arguments = parsed.map_err(|error| error.format(tree))?.into();
    arguments.options.from_variables = from_variables;
    Ok(arguments)
}

/// Returns the tree of commands with its help. The help of `dfsctl` lists the global options, and that of each
/// subcommand refers to them in one line.
pub(crate) fn tree() -> clap::Command {
    let tree = Arguments::command();
    let global = tree.get_arguments().filter(|option| option.is_global_set());
    let hidden: Vec<Arg> = global.map(|option| option.clone().hide(true)).collect();
    tree.mut_subcommands(|command| without_global_options(command, &hidden))
}

fn without_global_options(command: clap::Command, hidden: &[Arg]) -> clap::Command {
    let help = command.get_after_help().map(ToString::to_string);
    let help = help.unwrap_or_default();
    // An option of the command itself with the same name has priority.
    let is_own = |option: &&Arg| {
        command
            .get_arguments()
            .any(|own| own.get_id() == option.get_id())
    };
    let others: Vec<&Arg> = hidden.iter().filter(|option| !is_own(option)).collect();
    command
        .args(others)
        .after_help(format!("{GLOBAL_OPTIONS}\n\n{help}"))
        .mut_subcommands(|command| without_global_options(command, hidden))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_tree_is_sound() {
        tree().debug_assert();
    }

    /// Runs `check` for every command.
    fn for_each_command(command: &clap::Command, check: &mut dyn FnMut(&clap::Command)) {
        check(command);
        let below = command.get_subcommands();
        below.for_each(|command| for_each_command(command, check));
    }

    /// A line that is broken by hand is broken twice on a narrow terminal.
    #[test]
    fn paragraphs_of_help_are_wrapped_by_the_formatter() {
        let mut count = 0;
        for_each_command(&tree(), &mut |command| {
            let help = command.get_after_help().map(ToString::to_string);
            for paragraph in help.unwrap_or_default().split("\n\n") {
                let mut further = paragraph.lines().skip(1);
                let is_list = further.all(|line| line.starts_with("  "));
                assert!(is_list, "{}: {paragraph}", command.get_name());
                count += 1;
            }
        });
        assert!(count > 150, "{count}");
    }

    #[test]
    fn a_line_leaves_nothing_for_the_next_one() {
        let mut parser = LineParser::new();
        for line in [
            "dfsctl -q mkdir -p /a",
            "dfsctl mkdir /b",
            "dfsctl mkdir --nonsense",
            "dfsctl node list -o json",
            "dfsctl find / -name a",
            "dfsctl config get ls",
            "dfsctl mkdir /b --dry-run",
        ] {
            let words: Vec<OsString> = line.split(' ').map(OsString::from).collect();
            let alone = format!("{:?}", parse_with_help(&words));
            assert_eq!(format!("{:?}", parse(words.clone())), alone);
            assert_eq!(format!("{:?}", parser.parse(words)), alone);
        }
    }

    #[test]
    fn global_options_take_one_line_in_the_help_of_a_command() {
        let help = |line: &str| {
            let words = line.split(' ').map(OsString::from).collect();
            parse(words).expect_err("the help").to_string()
        };
        assert!(help("dfsctl --help").contains("--consistency <MODE>"));
        for line in ["dfsctl ls --help", "dfsctl node remove --help"] {
            let help = help(line);
            assert!(!help.contains("--consistency"), "{help}");
            assert_eq!(help.matches(GLOBAL_OPTIONS).count(), 1, "{help}");
        }
    }

    /// Scripts rely on them permanently. This includes hidden ones and aliases.
    #[test]
    fn every_released_command_and_option_is_accepted() {
        let mut tree = Arguments::command();
        tree.build();
        let released = include_str!("../tests/released/6be0b8f/flags.txt");
        for line in released.lines() {
            let mut words = line.split(' ').filter(|word| *word != "-").peekable();
            let mut command = &tree;
            while let Some(word) = words.next_if(|word| !word.starts_with('-')) {
                let below = command.find_subcommand(word);
                command = below.unwrap_or_else(|| panic!("`{line}`: no command {word}"));
            }
            let Some(option) = words.next() else { continue };
            let is_known = command.get_arguments().any(|known| {
                let long = known.get_long_and_visible_aliases().unwrap_or_default();
                let hidden = known.get_all_aliases().unwrap_or_default();
                let short = known.get_short_and_visible_aliases().unwrap_or_default();
                let mut long = long.into_iter().chain(hidden);
                long.any(|name| option.strip_prefix("--") == Some(name))
                    || short.iter().any(|name| option == format!("-{name}"))
            });
            assert!(is_known, "`{line}` is not accepted any more");
        }
    }

    /// Finds the commands without subcommands, which are the ones that people run.
    fn leaves(command: &clap::Command, found: &mut Vec<clap::Command>) {
        let mut below = command
            .get_subcommands()
            .filter(|c| c.get_name() != "help")
            .peekable();
        if below.peek().is_none() {
            found.push(command.clone());
        }
        below.for_each(|command| leaves(command, found));
    }

    #[test]
    fn every_command_has_an_example_and_describes_its_arguments() {
        let mut found = Vec::new();
        leaves(&Arguments::command(), &mut found);
        assert!(found.len() > 30, "{}", found.len());
        for command in found {
            let help = command
                .get_after_help()
                .map(ToString::to_string)
                .unwrap_or_default();
            assert!(
                help.contains("Example"),
                "{} has no example",
                command.get_name()
            );
            assert!(
                command.get_about().is_some(),
                "{} says nothing",
                command.get_name()
            );
            for argument in command.get_positionals() {
                let (id, name) = (argument.get_id(), command.get_name());
                assert!(argument.get_help().is_some(), "{name}: {id} says nothing");
            }
        }
    }

    /// Tests deploy/runbook: an operator who is woken at night types the commands exactly as they are there.
    #[test]
    fn the_commands_of_runbooks_are_understood() {
        let dir = concat!(env!("CARGO_MANIFEST_DIR"), "/../runbook");
        let mut count = 0;
        for file in std::fs::read_dir(dir).expect("runbooks") {
            let text = std::fs::read_to_string(file.expect("a file").path()).expect("text");
            let commands = text
                .lines()
                .filter_map(|line| line.strip_prefix("- `dfsctl "));
            for command in commands.filter_map(|line| line.split('`').next()) {
                let word = |word: &str| match word {
                    "ADDRESS" => "/a".to_string(),
                    "LSN" => "7".into(),
                    word => word.replace("GROUP", "3").replace("N", "3"),
                };
                let words = command.split_whitespace().map(word);
                let words = std::iter::once("dfsctl".into()).chain(words);
                if let Err(error) = Arguments::try_parse_from(words) {
                    panic!("dfsctl {command}: {error}");
                }
                count += 1;
            }
        }
        assert!(count > 50, "{count}");
    }

    #[test]
    fn the_profile_goes_before_the_command_and_p_means_parents_after_mkdir() {
        let parsed = Arguments::try_parse_from(["dfsctl", "-p", "dev", "mkdir", "-p", "/a"]);
        let parsed = parsed.expect("parses");
        assert_eq!(parsed.options.profile(), Some("dev"));
    }

    #[test]
    fn flags_stand_anywhere() {
        for line in [
            vec!["dfsctl", "-o", "json", "ls", "/"],
            vec!["dfsctl", "ls", "/", "-o", "json", "--at", "-5m"],
            vec!["dfsctl", "rm", "-r", "-y", "/a", "--dry-run"],
            vec!["dfsctl", "--timeout", "5s", "put", "-j", "4", "a", "/a"],
            vec!["dfsctl", "verify", "digest", "--at", "1219"],
            vec!["dfsctl", "chmod", "-R", "go-w", "/a"],
            vec!["dfsctl", "upload", "a", "/a"],
        ] {
            assert!(Arguments::try_parse_from(&line).is_ok(), "{line:?}");
        }
    }
}
