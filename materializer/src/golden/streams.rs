//! Samples of the records of format 14 for replication streams.
use dfs_wire::v1;
use dfs_wire::v1::mutation::Kind;

pub(super) fn records() -> Vec<(&'static str, Kind)> {
    let origin = v1::StreamOrigin {
        stream: "s".to_owned(),
        lsn: 2,
        index: 3,
        via: vec![4],
        is_complete: true,
    };
    let noted = v1::StreamNoted {
        origin: Some(origin),
        rows: vec![v1::StreamRow {
            inode: 5,
            ..v1::StreamRow::default()
        }],
        removed: vec![v1::StreamKey {
            is_of_target: true,
            inode: 6,
        }],
    };
    vec![("stream_noted", Kind::StreamNoted(noted))]
}
