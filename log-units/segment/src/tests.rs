//! Tests the properties of a stream on a simulated disk, and checks that broken rules are detected.

mod controls;
mod damage;
mod encrypted;
mod format;
mod golden;
mod judge;
mod limits;
mod mark;
mod power;
mod spares;
mod use_cases;
mod verify;

use std::sync::Arc;

use bytes::Bytes;
use dfs_env::sim::{SimDisk, SimWorld};
use dfs_env::{Disk, Env};
use dfs_keys::{KeyRing, Secret};

use crate::{Entry, OpenError, Opened, Options, Scanned, open};

/// A rule that is broken on purpose. The judge must detect it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Sabotage {
    /// A batch states that it is synced before it is (SEGMENT-S2).
    MarkBeforeSync,
    /// Corruption below the mark is treated as a torn tail.
    IgnoreMarks,
    /// A new segment counts even without its end record.
    TrustUnfinishedRewrite,
}

const NODE: &str = "unit";
const DIR: &str = "log";

/// Small segments, so that a few hundred entries fill several of them.
fn options(sabotage: Option<Sabotage>) -> Options {
    let (segment_bytes_min, segment_bytes_max) = (64 << 10, 128 << 10);
    Options {
        segment_bytes_min,
        segment_bytes_max,
        keep_free_bytes: 0,
        keys: None,
        sabotage,
    }
}

/// The same with encryption. The same byte gives the same keys.
fn with_key(byte: u8) -> Options {
    Options {
        keys: Some(KeyRing::new(Secret::from_bytes([byte; 32]))),
        ..options(None)
    }
}

/// A simulated machine with one disk.
struct Machine {
    world: SimWorld,
    env: Env,
    disk: Arc<dyn Disk>,
}

impl Machine {
    fn start(world: &SimWorld) -> Machine {
        let env = world.node(NODE);
        let disk = env.disk("disk".as_ref()).expect("a new incarnation");
        Machine {
            world: world.clone(),
            env,
            disk,
        }
    }

    fn platter(&self) -> SimDisk {
        self.world.disk(NODE, "disk")
    }

    async fn open(&self, options: &Options) -> Result<Opened, OpenError> {
        open(&self.env, self.disk.clone(), DIR, options.clone()).await
    }
}

fn entry(kind: u8, bytes: impl Into<Bytes>) -> Entry {
    Entry {
        kind,
        bytes: bytes.into(),
    }
}

/// Returns all results of a scan from the start.
async fn scan_all(opened: &Opened) -> Vec<Scanned> {
    let (mut scan, mut all) = (opened.reader.scan(opened.reader.start()), Vec::new());
    while let Some(scanned) = scan.next().await.expect("a readable disk") {
        all.push(scanned);
    }
    all
}
