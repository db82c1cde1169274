//! Notes for people. The machinery writes them to the log messages of the process.
use dfs_wire::Refusal;

#[derive(Debug, PartialEq)]
pub(crate) enum Note {
    Owns {
        term: u64,
    },
    OwnsOther {
        shard: u64,
        term: u64,
    },
    Leaves {
        term: u64,
    },
    StepsDown {
        term: u64,
    },
    LaneLost(Refusal),
    RaisesFormat(u32),
    SnapshotTaken {
        lsn: u64,
        bytes: u64,
    },
    SnapshotFailed(Refusal),
    DigestsDiffer {
        lsn: u64,
        held: u64,
        report: String,
    },
    DigestsAgree {
        lsn: u64,
    },
    OthersDiffer {
        lsn: u64,
        held: u64,
        report: String,
        differing: Vec<u64>,
    },
    RefoldAgrees {
        lsn: u64,
        report: String,
    },
    RefoldFailed {
        lsn: u64,
        why: Refusal,
    },
}
