//! `dfsctl config validate`: shows every mistake in each file, one in a line.
use super::{Set, sources};
use crate::system::End;
use dfs_cli::output::{Column, Item};
use dfs_cli::{Call, Exit, Outcome};
use dfs_node::config::load::load;
use dfs_node::config::mistake::{Mistake, Place};
use serde_json::json;
use std::path::PathBuf;

#[derive(clap::Args, Debug)]
#[command(
    after_help = "The command makes the same checks as dfsctl serve, including the DFS_… variables of \
        this shell. So it reads the certificates and the master key, and runs `encryption.key_command`. It \
        prints nothing for files without a mistake. The exit code is 2 if there is a mistake.

Examples:
  dfsctl config validate deploy/config/one-host/*.toml
  dfsctl config validate node.toml -o jsonl"
)]
pub(crate) struct Args {
    /// Configuration files of processes (TOML)
    #[arg(required = true, value_name = "FILE")]
    files: Vec<PathBuf>,
    /// Override a key, as in dfsctl serve
    #[arg(long, value_name = "KEY=VALUE")]
    set: Vec<Set>,
}

pub(super) async fn run(call: &Call, args: &Args) -> Outcome<End> {
    let mut list = call.output.list("MistakeList", vec![Column::text("")]);
    let mut mistakes = 0;
    for file in &args.files {
        let found = match load(&sources(Some(file), &args.set)) {
            Ok(loaded) => {
                let key = loaded.unreadable_key(&call.env).await;
                let certificate = loaded.unusable_certificate(&call.env).await;
                key.into_iter().chain(certificate).collect()
            }
            Err(error) => error.mistakes,
        };
        for mistake in &found {
            list.push(0, item(mistake))?;
            mistakes += 1;
        }
    }
    list.end(0, false)?;
    match mistakes {
        0 => Ok(End::Done),
        _ => Ok(End::Found(Exit::Usage)),
    }
}

fn item(mistake: &Mistake) -> Item {
    let (file, line, column) = match &mistake.place {
        Place::File { path, line, column } => (Some(path), Some(line), Some(column)),
        Place::Whole(path) => (Some(path), None, None),
        _ => (None, None, None),
    };
    Item {
        json: json!({
            "file": file,
            "line": line,
            "column": column,
            "place": mistake.place.to_string(),
            "key": mistake.key,
            "found": mistake.found.trim_start_matches([' ', '=']),
            "allowed": mistake.allowed,
        }),
        name: mistake.place.to_string().into_bytes(),
        cells: vec![mistake.to_string()],
    }
}
