//! `dfsctl man`: creates manual pages from the same tree of commands as the help.
use crate::arguments;
use clap_mangen::Man;
use dfs_cli::options::local_path;
use dfs_cli::{Call, Exit, Failure, Outcome};
use std::io::Write;
use std::path::{Path, PathBuf};

#[derive(clap::Args, Debug)]
#[command(after_help = "Examples:
  dfsctl man put | man -l -
  dfsctl man --dir ~/.local/share/man/man1     all pages, for `man dfsctl-put`")]
pub(crate) struct Args {
    /// Command whose page is printed, for example put or node add
    #[arg(value_name = "COMMAND")]
    command: Vec<String>,
    /// Write the pages of all commands into this directory
    #[arg(long, value_name = "DIRECTORY", conflicts_with = "command", value_parser = local_path())]
    dir: Option<PathBuf>,
}

pub(crate) fn run(call: &Call, args: &Args) -> Outcome {
    let mut tree = arguments::tree().disable_help_subcommand(true);
    tree.build();
    match &args.dir {
        Some(directory) if call.options.dry_run => {
            let dir = directory.display();
            call.messages
                .note(&format!("would write the pages into {dir}"));
            Ok(())
        }
        Some(directory) => {
            let made = std::fs::create_dir_all(directory).and_then(|()| write(&tree, directory));
            made.map_err(|e| Failure::local("write pages into", directory, &e))
        }
        None => print(tree, &args.command),
    }
}

/// Returns the page of a command. It has the name of the program at its end, because a subcommand has no version.
fn page(command: &clap::Command) -> Man {
    Man::new(command.clone()).source(concat!("dfsctl ", env!("CARGO_PKG_VERSION")))
}

/// Writes the pages of a command and of all its subcommands.
fn write(command: &clap::Command, directory: &Path) -> std::io::Result<()> {
    page(command).generate_to(directory)?;
    let mut below = command.get_subcommands();
    below.try_for_each(|command| write(command, directory))
}

fn print(tree: clap::Command, words: &[String]) -> Outcome {
    let mut command = &tree;
    for word in words {
        command = command.find_subcommand(word).ok_or_else(|| {
            let what = format!("no page of `{}`", words.join(" "));
            let advice = "dfsctl --help lists all commands";
            Failure::new(Exit::NotFound, what, "there is no such command", advice)
        })?;
    }
    let mut page = Vec::new();
    let rendered = self::page(command).render(&mut page);
    let written = rendered.and_then(|()| std::io::stdout().lock().write_all(&page));
    written.map_err(|e| Failure::output(&e))
}
