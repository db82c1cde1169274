//! `dfsctl df --contents`: shows what the space is used for.
use dfs_cli::call::Call;
use dfs_cli::failure::{Failure, Outcome};
use dfs_cli::output::{Column, Item};
use dfs_fs::Space;
use serde_json::json;

/// A use of the space: its name, its bytes on all disks together, and what they are.
type Use = (&'static str, u64, &'static str);

pub(super) async fn run(call: &Call, block_size: Option<u64>) -> Outcome {
    let fs = call.connections.cluster().await?.fs;
    let status = fs.quick_status().await.map_err(Failure::from)?;
    let answers = status
        .units
        .iter()
        .filter_map(|(_, answer)| answer.as_ref().ok());
    let log_bytes = answers.map(|answer| answer.log_bytes).sum();
    let space = fs.space_of_all(0).await?;
    if space.value.is_rough {
        call.messages.note("files below removed directories count as existing files, because you are no administrator or a materializer runs an older build");
    }
    let answers = status.materializers.iter();
    let copies = answers.filter_map(|(_, answer)| answer.as_ref().ok());
    let copies = copies.filter_map(|answer| answer.unneeded_copies.as_ref());
    let copy_bytes = copies
        .map(|it| it.garbage_bytes + it.left_behind_bytes)
        .max();
    let columns = vec![
        Column::text("USE"),
        Column::figure("SIZE"),
        Column::text("WHAT IT IS"),
    ];
    let mut list = call.output.list("SpaceUseList", columns);
    for (name, bytes, what) in uses(&space.value, copy_bytes.unwrap_or(0), log_bytes) {
        let item = Item {
            json: json!({ "use": name, "bytes": bytes }),
            name: name.into(),
            cells: vec![name.into(), super::shown(bytes, block_size), what.into()],
        };
        list.push(space.lsn, item)?;
    }
    list.end(space.lsn, false)
}

/// `copy_bytes` is the space of the copies that units are to delete.
fn uses(space: &Space, copy_bytes: u64, log_bytes: u64) -> [Use; 5] {
    let (live, history) = (space.live, space.history);
    let once = live.bytes.min(live.stored_bytes);
    let rest = live.stored_bytes - once;
    [
        (
            "files",
            once,
            "existing files, each counted once, and internal snapshots",
        ),
        ("redundancy", rest, "their other copies, or their parity"),
        (
            "history",
            history.stored_bytes,
            "earlier versions and deleted files, with all copies",
        ),
        (
            "unused",
            space.unused_bytes() + copy_bytes,
            "no longer needed, and will be freed",
        ),
        ("log", log_bytes, "the logs of all units, with all copies"),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;
    use dfs_fs::Unused;
    use dfs_fs::v1::ExtentSum;

    #[test]
    fn every_stored_byte_counts_once() {
        let sum = |bytes, stored_bytes| ExtentSum {
            extents: 1,
            bytes,
            stored_bytes,
        };
        let unused = |stored_bytes| Unused {
            sum: sum(1, stored_bytes),
            extents: Vec::new(),
        };
        let space = Space {
            live: sum(100, 300),
            history: sum(10, 15),
            garbage: unused(3),
            awaits_sessions: unused(20),
            awaits_floor: unused(100),
            ..Space::default()
        };
        let bytes = uses(&space, 4000, 7).map(|(_, bytes, _)| bytes);
        assert_eq!(bytes, [100, 200, 15, 4123, 7]);
    }
}
