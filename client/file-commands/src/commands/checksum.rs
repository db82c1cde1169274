//! `dfsctl checksum`: shows stored checksums, or recomputes them.
use crate::links;
use dfs_cli::exit::Exit;
use dfs_cli::failure::{Failure, Outcome};
use dfs_cli::json;
use dfs_cli::output::{Column, Item};
use dfs_cli::quote;
use dfs_cli::{Call, ResolvedAddress};
use dfs_fs::{Checksum, Seen};
use futures::TryStreamExt;
use std::ffi::OsString;

#[derive(clap::Args, Debug)]
#[command(
    after_help = "The checksum of a file is the CRC-32C (Castagnoli) of its contents. The client that \
        wrote the file has computed it. The checksum of a directory covers the paths, types, sizes, link \
        targets and checksums of everything below it: equal trees have equal checksums.

Examples:
  dfsctl checksum /demo/a.txt
  dfsctl checksum /demo /demo@-1h       has it changed within the last hour?
  dfsctl checksum --read /demo/a.txt    read all bytes and compare"
)]
pub struct Args {
    /// Files or directories, such as /demo/a.txt
    #[arg(required = true, value_name = "ADDRESS")]
    paths: Vec<OsString>,
    /// Read all bytes and compare them with the stored checksum (files only)
    #[arg(long)]
    read: bool,
}

pub(crate) async fn run(call: &Call, args: Args) -> Outcome {
    let columns = ["CRC32C", "SIZE", "FILES", "PATH"];
    let columns = columns.map(|title| match title {
        "CRC32C" | "PATH" => Column::text(title),
        _ => Column::figure(title),
    });
    let mut list = call.output.list("ChecksumList", columns.to_vec());
    let mut lsn = 0;
    for path in &call.meant(&args.paths).await? {
        match sum(call, path, args.read).await {
            Ok((at, item)) => {
                lsn = at;
                list.push(at, item)?;
            }
            Err(failure) => call.argument_failed(failure).await?,
        }
    }
    list.end(lsn, false)
}

async fn sum(call: &Call, path: &OsString, read: bool) -> Outcome<(u64, Item)> {
    let (place, _) = links::follow(call.place(path).await?).await?;
    let sum = place.fs.checksum(&place.at, place.when).await?;
    if read {
        let compared = compare(&place.pinned(sum.lsn)).await;
        compared.map_err(|failure| Failure {
            what: format!("cannot read {}: {}", place.typed, failure.what),
            ..failure
        })?;
    }
    Ok((sum.lsn, item(&place, sum, read)))
}

fn item(place: &ResolvedAddress, sum: Seen<Checksum>, read: bool) -> Item {
    let path = place.at.path();
    let hex = format!("{:08x}", sum.crc32c);
    let mut fields = json::at_path(path);
    fields["crc32c"] = hex.clone().into();
    fields["size"] = sum.size.into();
    fields["files"] = sum.files.into();
    fields["read"] = read.into();
    let shown = quote::shown(&[b"/", path].concat());
    Item {
        json: fields,
        name: place.typed.name_of(path),
        cells: vec![hex, sum.size.to_string(), sum.files.to_string(), shown],
    }
}

/// Reads a whole file. The client compares it with its record while reading.
async fn compare(place: &ResolvedAddress) -> Outcome {
    let entry = place.fs.stat(&place.at, place.when).await?;
    if !entry.is_file() {
        let why = format!("it is a {}", entry.kind.name());
        return Err(Failure::new(
            Exit::Conflict,
            "--read needs a file",
            why,
            "Name a file, or omit --read",
        ));
    }
    let mut reading = place.fs.read(&place.at, place.when, None).await?;
    while reading.bytes.try_next().await?.is_some() {}
    Ok(())
}
