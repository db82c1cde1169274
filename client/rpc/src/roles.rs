//! The traits of the roles. The role itself implements them in process, tonic implements them over TCP, and so does
//! the simulator.
//!
//! Each method takes the [`Caller`]. Only `status` does not, because its answer is the same for everybody.
use crate::caller::Caller;
use async_trait::async_trait;
use dfs_wire::v1;
use dfs_wire::{Code, Refusal};
use futures::stream::BoxStream;
use std::sync::Arc;

/// A stream of messages to a role. It ends when the sender closes it.
pub type Requests<T> = BoxStream<'static, T>;
/// A stream of answers from a role. It ends when the role stops. Nothing follows after an `Err`.
pub type Answers<T> = BoxStream<'static, Result<T, Refusal>>;

/// Gives every record its place in the log. Never sees bytes (LOG.md §2, §3).
#[async_trait]
pub trait Sequencer: Send + Sync {
    async fn register(
        &self,
        caller: &Caller,
        request: v1::RegisterRequest,
    ) -> Result<v1::Registered, Refusal>;
    async fn keep_alive(
        &self,
        caller: &Caller,
        beats: Requests<v1::Beat>,
    ) -> Result<Answers<v1::Members>, Refusal>;
    async fn open_lane(
        &self,
        caller: &Caller,
        request: v1::OpenLaneRequest,
    ) -> Result<v1::LaneOpened, Refusal>;
    async fn move_lane(
        &self,
        caller: &Caller,
        request: v1::MoveLaneRequest,
    ) -> Result<v1::LaneMoved, Refusal>;
    async fn unit(
        &self,
        caller: &Caller,
        reports: Requests<v1::UnitReport>,
    ) -> Result<Answers<v1::UnitOrder>, Refusal>;
    async fn subscribe(
        &self,
        caller: &Caller,
        request: v1::SubscribeRequest,
    ) -> Result<Answers<v1::LogEvent>, Refusal>;
    async fn end(&self, caller: &Caller, request: v1::EndRequest)
    -> Result<v1::EndAnswer, Refusal>;
    async fn status(&self) -> Result<v1::SequencerStatusAnswer, Refusal>;
    /// Administers the voters of the sequencer and the members of the cluster. Replacements for tests need not
    /// implement it.
    async fn administer(
        &self,
        _: &Caller,
        _: v1::AdminRequest,
    ) -> Result<v1::AdminAnswer, Refusal> {
        Err(unadministered())
    }
    async fn watch_group(&self, _: &Caller) -> Result<Answers<v1::GroupStatus>, Refusal> {
        Err(unadministered())
    }
    /// Returns how far back the log goes, and which pins hold it back (LOG.md §8).
    async fn history(&self, caller: &Caller) -> Result<v1::HistoryAnswer, Refusal>;
    async fn change_history(
        &self,
        caller: &Caller,
        change: v1::HistoryChange,
    ) -> Result<v1::HistoryAnswer, Refusal>;
    /// Only operators call this. Replacements for tests need not implement it.
    async fn drain_unit(
        &self,
        _: &Caller,
        _: v1::DrainUnitRequest,
    ) -> Result<v1::DrainProgress, Refusal> {
        Err(not_here("drain a unit"))
    }
    async fn remove_unit(
        &self,
        _: &Caller,
        _: v1::RemoveUnitRequest,
    ) -> Result<v1::UnitRemoved, Refusal> {
        Err(not_here("remove a unit"))
    }
}

fn unadministered() -> Refusal {
    let why = "this sequencer does not belong to a group";
    Refusal::new(Code::Mismatch, "administration", why)
}

fn not_here(what: &str) -> Refusal {
    Refusal::new(
        Code::Mismatch,
        what,
        "this member does not support the request",
    )
}

/// Stores bytes. Never sees paths (LOG.md §3).
#[async_trait]
pub trait LogUnit: Send + Sync {
    async fn append(
        &self,
        caller: &Caller,
        frames: Requests<v1::AppendRequest>,
    ) -> Result<Answers<v1::CreditBatch>, Refusal>;
    async fn scan(
        &self,
        caller: &Caller,
        request: v1::ScanRequest,
    ) -> Result<Answers<v1::ScanBatch>, Refusal>;
    async fn store(
        &self,
        caller: &Caller,
        parts: Requests<v1::StorePart>,
    ) -> Result<v1::Stored, Refusal>;
    async fn load(
        &self,
        caller: &Caller,
        request: v1::LoadRequest,
    ) -> Result<Answers<v1::LoadPart>, Refusal>;
    async fn status(&self, request: v1::UnitStatusRequest)
    -> Result<v1::UnitStatusAnswer, Refusal>;
    /// Only other units call this. Replacements for tests need not implement it.
    async fn fetch(
        &self,
        _: &Caller,
        _: v1::FetchRequest,
    ) -> Result<Answers<v1::FetchBatch>, Refusal> {
        let why = "this unit does not send its log to other units";
        Err(Refusal::new(Code::Mismatch, "fetch", why))
    }
    /// Reports the extents that the unit holds. Units of the first release do not, and answer MISMATCH.
    async fn report_extents(
        &self,
        _: &Caller,
        _: v1::ReportRequest,
    ) -> Result<Answers<v1::ExtentReport>, Refusal> {
        Err(not_here("report extents"))
    }
    /// Fetches extents that this unit lacks from others.
    async fn mend_extents(
        &self,
        _: &Caller,
        _: v1::MendRequest,
    ) -> Result<Answers<v1::Mended>, Refusal> {
        Err(not_here("mend extents"))
    }
    /// Deletes copies that nothing needs, and frees their space. MISMATCH: its build is older.
    async fn delete_extents(
        &self,
        _: &Caller,
        _: v1::DeleteRequest,
    ) -> Result<v1::Deleted, Refusal> {
        Err(not_here("delete extents"))
    }
    /// Begins to read all extents, to find damage. MISMATCH: its build is older.
    async fn scrub_extents(
        &self,
        _: &Caller,
        _: v1::ScrubRequest,
    ) -> Result<v1::ScrubStarted, Refusal> {
        Err(not_here("scrub extents"))
    }
    /// Reads a part of the log from the device. The caller limits the time. MISMATCH: its build is older.
    async fn verify_log(
        &self,
        _: &Caller,
        _: v1::VerifyLogRequest,
    ) -> Result<v1::VerifyLogAnswer, Refusal> {
        Err(not_here("verify its log"))
    }
}

/// Folds the log into the namespace. Its data can be deleted at any time (FOLD.md).
#[async_trait]
pub trait Materializer: Send + Sync {
    async fn requests(
        &self,
        caller: &Caller,
        requests: Requests<v1::RequestBatch>,
    ) -> Result<Answers<v1::AnswerBatch>, Refusal>;
    async fn status(&self) -> Result<v1::MaterializerStatusAnswer, Refusal>;
    /// Sends the pages of the change feed (FOLD-R8). MISMATCH: its build is older.
    async fn follow_feed(
        &self,
        _: &Caller,
        _: v1::FollowFeedRequest,
    ) -> Result<Answers<v1::FeedPage>, Refusal> {
        Err(not_here("follow the feed"))
    }
    /// Tells a cache which of its contents have changed (FOLD-R9). MISMATCH: its build is older.
    async fn watch(
        &self,
        _: &Caller,
        _: Requests<v1::WatchRequest>,
    ) -> Result<Answers<v1::WatchNews>, Refusal> {
        Err(not_here("watch for changes"))
    }
}

/// A voter of the sequencer, as the other voters call it (LOG.md §6).
#[async_trait]
pub trait Peer: Send + Sync {
    /// Returns which leader the voter follows at this moment (LOG-I10). Only a voter of this process can tell.
    fn witness(&self) -> Option<v1::Witness> {
        None
    }
    /// Returns the id of the voter's cluster, once that is founded. Only a voter of this process can tell.
    fn founded_cluster(&self) -> Option<bytes::Bytes> {
        None
    }
    async fn replicate(
        &self,
        caller: &Caller,
        requests: Requests<v1::ReplicateRequest>,
    ) -> Result<Answers<v1::Replicated>, Refusal>;
    async fn vote(&self, caller: &Caller, request: v1::VoteRequest) -> Result<v1::Voted, Refusal>;
    async fn install_snapshot(
        &self,
        caller: &Caller,
        parts: Requests<v1::SnapshotPart>,
    ) -> Result<v1::SnapshotInstalled, Refusal>;
    async fn transfer_leader(
        &self,
        caller: &Caller,
        request: v1::TransferLeaderRequest,
    ) -> Result<v1::LeaderTransferred, Refusal>;
}

/// Connects a voter to other voters.
#[async_trait]
pub trait PeerConnector: Send + Sync {
    /// Opens a new connection. Its user must drop it at the first error, so that nobody uses an old connection after
    /// the other voter was restarted.
    async fn peer(&self, voter: u64, address: &str) -> Result<Arc<dyn Peer>, Refusal>;
}

/// A process that reports its metrics, regardless of its roles.
#[async_trait]
pub trait Figures: Send + Sync {
    async fn figures(&self) -> Result<v1::FiguresAnswer, Refusal>;
}

/// Finds the role that answers at an address. A process has one connector, which keeps the connections, begins each
/// with the handshake, and replaces it after an error.
#[async_trait]
pub trait Connector: Send + Sync {
    /// Returns the sequencer that leads, or another one that answers.
    async fn sequencer(&self) -> Result<Arc<dyn Sequencer>, Refusal>;
    /// Returns [`Peer::witness`] of a voter of this process.
    fn witness(&self) -> Option<v1::Witness> {
        None
    }
    /// Returns the unit `unit_id` at `address` (from `UnitRef`).
    async fn unit(&self, unit_id: u64, address: &str) -> Result<Arc<dyn LogUnit>, Refusal>;
    /// Returns the materializer at `address` (from `Member`).
    async fn materializer(&self, address: &str) -> Result<Arc<dyn Materializer>, Refusal>;
}
