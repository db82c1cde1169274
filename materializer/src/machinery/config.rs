//! The configuration of a materializer, and the limits of its machinery with their reasons.
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use dfs_rpc::access::Gate;
use dfs_rpc::roles::Connector;
use dfs_wire::v1;
use tokio::sync::watch;

use crate::shard::{SnapshotPolicy, Suspect};
use crate::view::View;

/// The maximum number of unanswered requests of one stream: four full frames of one client.
pub(crate) const STREAM_REQUESTS_MAX: usize = 2048;
/// The maximum number of unanswered requests of all streams: those of one second at full load.
pub(crate) const REQUESTS_MAX: usize = 16_384;
/// The maximum number of batches that wait for the shard loop. Each has at most [`REQUESTS_CHUNK`] requests.
pub(crate) const ARRIVALS_MAX: usize = 256;
/// The maximum number of requests that are passed on together, so that one client's batch never blocks another for
/// long.
pub(crate) const REQUESTS_CHUNK: usize = 256;
/// The maximum number of plans between two checks of the log. This keeps the latency of the fold below a few
/// milliseconds.
pub(crate) const PLANS_PER_TURN: usize = 256;
/// The maximum planning time between two checks, for a store that has to read its disk for each plan. Finished plans
/// wait no longer than this to be sent.
pub(crate) const PLANNING_MAX: Duration = Duration::from_millis(4);
/// The maximum number of commands that wait for the shard loop. Each of its own tasks sends only a few at a time.
pub(crate) const COMMANDS_MAX: usize = 1024;
/// The most bytes in a message with several answers. Another materializer gives up on a stream that is silent
/// for 1.5 s, and the messages of several streams may share a link of 50 Mbit/s.
pub(crate) const ANSWER_BYTES_MAX: usize = 1 << 20;
/// If a client has not read this many bytes of answers from its stream, no more of its reads are answered.
pub(crate) const HELD_BYTES_MAX: usize = 16 << 20;
/// The maximum number of streams of the feed and of caches. Each has a task, and a few messages in memory.
pub(crate) const PUSHED_STREAMS_MAX: usize = 4096;
/// The maximum number of answers in one message.
pub(crate) const ANSWERS_MAX: usize = 512;

/// The maximum wait of a request that has no deadline.
pub(crate) const DEADLINE_DEFAULT: Duration = Duration::from_secs(30);
/// Longer deadlines are shortened to this, because waiting requests are kept in memory.
pub(crate) const DEADLINE_MAX: Duration = Duration::from_secs(600);
/// A longer step of a search has mostly waited, for example for another materializer. Only this much of it counts for the
/// pause after the search.
pub(crate) const SEARCH_STEP_MAX: Duration = Duration::from_millis(250);
/// How often the loop checks deadlines, leases and members when nothing else wakes it.
pub(crate) const TURN: Duration = Duration::from_millis(100);

/// Where the folded state is stored.
pub enum Store {
    /// A directory for this store only. If it is lost, the log is folded again.
    Directory(PathBuf),
    /// A view that continues to exist after the role has ended, or a view in memory.
    Given(Arc<dyn View>),
}

impl Store {
    pub(crate) fn dir(&self) -> Option<PathBuf> {
        match self {
            Store::Directory(dir) => Some(dir.clone()),
            Store::Given(_) => None,
        }
    }
}

/// The configuration of a materializer.
pub struct MaterializerConfig {
    /// The shard that it serves. It belongs to the replica set of this shard, and may become its primary.
    pub shard: u64,
    /// The node id and the incarnation of the process.
    pub owner: v1::Owner,
    /// The order of campaigns: a candidate waits rank × 100 ms (FOLD-T3).
    pub rank: u32,
    pub cluster_id: Bytes,
    pub store: Store,
    /// The first node writes these settings at genesis (FOLD-T0). From then on, only the log decides.
    pub settings: v1::Settings,
    /// The settings that somebody wrote in the configuration of this process. A warning names those
    /// that differ from the log.
    pub written: Vec<v1::Setting>,
    /// The members, as the keep-alive stream of the process reports them.
    pub members: watch::Receiver<Arc<v1::Members>>,
    /// The connector to log units, which is used to store and load snapshots. `None` if there are no log units.
    pub units: Option<Arc<dyn Connector>>,
    pub snapshots: SnapshotPolicy,
    /// True if the role has failed in this process and has not run since. If so, it leaves the shard to another
    /// replica, if there is one, until its store accepts writes (FOLD-T6).
    pub after_failure: bool,
    /// The suspicion about the state that the previous role in this process reported when it ended (FOLD-X4b).
    pub suspect: Option<Suspect>,
    /// The gate of the process. It gets every table of users that is folded, and makes keys and tokens.
    pub gate: Option<Gate>,
}
