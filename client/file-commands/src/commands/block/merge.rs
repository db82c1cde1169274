//! `dfsctl block merge`: asks the cluster to merge the short extents of files.
use crate::commands::setrep::{note_pause, progress_notes};
use dfs_cli::failure::Outcome;
use dfs_cli::wrote::Wrote;
use dfs_cli::{Call, quote};
use dfs_wire::jobs::{Kind, Name};
use dfs_wire::v1;
use serde_json::{Value, json};
use std::ffi::OsString;

const HELP: &str = "A file that was written in many small pieces has many short extents, and is read more slowly. The cluster \
     merges them in the background: dfsctl job list shows how far it has come, and dfsctl stat shows the number of extents.\n\n\
     Each merged file gets a new version with the same bytes, attributes and redundancy. The short extents keep their space \
     until the retention has passed. Extents that a file shares with a branch, or with a copy made by `dfsctl cp`, are not merged. Files that are \
     damaged, or that clients change all the time, may keep short extents. --wait and `dfsctl job watch job/merge-LSN` say which files were left out, and why.\n\n\
     Examples:\n  dfsctl block merge /demo\n  dfsctl block merge --wait /demo/a.txt";

#[derive(clap::Args, Debug)]
#[command(after_help = HELP)]
pub struct Args {
    /// Wait until the extents are merged. Ctrl-C only ends the waiting
    #[arg(short = 'w', long)]
    wait: bool,
    /// Files, and directories with all files below them
    #[arg(required = true, value_name = "ADDRESS")]
    paths: Vec<OsString>,
}

pub(super) async fn run(call: &Call, args: Args) -> Outcome {
    let paths = call.meant(&args.paths).await?;
    let one = async |path| {
        let place = call.target(path).await?;
        let lsn = place.fs.merge_extents(&place.at).await?.lsn;
        let job = (lsn > 0).then(|| format!("job/{}", Name::numbered(Kind::Merge, lsn)));
        let print = |fields: Value| {
            call.wrote(Wrote {
                kind: "MergeBegun",
                did: "started merging the extents of",
                place: &place,
                more: job
                    .as_ref()
                    .map_or_else(String::new, |job| format!("  {job}")),
                fields,
                lsn,
            })
        };
        // A dry run has no LSN, and nothing to wait for.
        let waits = args.wait && lsn > 0;
        let prints_last = waits && call.output.is_json();
        if !prints_last {
            print(json!({ "job": job }))?;
        }
        note_pause(call, &place, Kind::Merge).await;
        if !waits {
            return Ok(());
        }
        let waited = place
            .fs
            .wait_for_merge(lsn, progress_notes(call, &place))
            .await;
        if prints_last {
            let rows = waited.as_deref().ok().map(to_json);
            print(json!({ "job": job, "unmerged": rows }))?;
        }
        for unmerged in waited? {
            let text = unmerged.describe(quote::shown);
            call.messages.note(&format!("{}: {text}", place.typed));
        }
        Ok(())
    };
    call.each(&paths, one).await
}

fn to_json(unmerged: &[v1::UnmergedExtents]) -> Vec<Value> {
    let row = |it: &v1::UnmergedExtents| {
        let mut paths = Vec::new();
        for path in &it.paths {
            let mut object = json!({});
            dfs_cli::json::put_bytes(&mut object, "path", path);
            paths.push(object);
        }
        json!({ "why": it.why, "extents": it.extents, "files": it.files, "paths": paths })
    };
    unmerged.iter().map(row).collect()
}
