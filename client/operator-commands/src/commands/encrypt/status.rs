//! `dfsctl encrypt status`: shows the master key of each directory, and how much of it is still in clear.
use super::{Ask, ask_all};
use dfs_cli::call::Call;
use dfs_cli::failure::{Failure, Outcome};
use dfs_cli::figures;
use dfs_cli::output::{Column, Item};
use dfs_wire::v1;
use serde_json::json;

#[derive(clap::Args, Debug)]
#[command(
    after_help = "MASTER KEY is the id of a key, and reveals nothing about it. IN CLEAR is the length of the files \
        that may have data from before encryption was turned on. deploy/docs/encryption.md says how to turn it on, \
        and how to get rid of such files.

The directories of materializers are not listed, and are never encrypted. They have all names and small files: \
        put them on an encrypted volume.

Examples:
  dfsctl encrypt status
  dfsctl encrypt status -o json"
)]
pub struct Args {}

pub(super) async fn run(call: &Call) -> Outcome {
    let processes = ask_all(call, Ask::State).await?;
    let columns = vec![
        Column::text("PROCESS"),
        Column::text("DIRECTORY"),
        Column::text("MASTER KEY"),
        Column::figure("IN CLEAR"),
        Column::text("PROBLEM"),
    ];
    let mut list = call.output.list("EncryptedDirectoryList", columns);
    for process in &processes {
        let Ok(state) = &process.state else { continue };
        let is_on = !state.master_keys.is_empty();
        for directory in &state.directories {
            list.push(0, item(&process.address, directory, is_on))?;
        }
    }
    list.end(0, false)?;
    for process in processes {
        if let Err(refusal) = process.state {
            let what = format!("cannot ask the process at {}", process.address);
            call.failed(&Failure::from(refusal.naming(what)));
        }
    }
    Ok(())
}

fn item(address: &str, directory: &v1::EncryptedDirectory, is_on: bool) -> Item {
    let problem = Some(&directory.problem).filter(|problem| !problem.is_empty());
    let clear_bytes = (is_on && problem.is_none()).then_some(directory.clear_bytes);
    let (keys, clear) = match is_on {
        true => (
            directory.master_keys.join(" "),
            clear_bytes.map_or_else(|| "?".to_owned(), figures::bytes),
        ),
        false => ("none".to_owned(), "all".to_owned()),
    };
    Item {
        json: json!({
            "address": address,
            "directory": directory.path,
            "encrypted": is_on,
            "master_keys": directory.master_keys,
            "clear_bytes": clear_bytes,
            "problem": problem,
        }),
        name: directory.path.clone().into_bytes(),
        cells: vec![
            address.to_owned(),
            directory.path.clone(),
            keys,
            clear,
            problem.map_or("-", String::as_str).to_owned(),
        ],
    }
}
