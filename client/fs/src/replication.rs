//! Replicates a directory to a directory of another cluster, in one direction or in both (FS-F9 to FS-F25).
//!
//! The stream reads the feeds of both clusters, and handles the earliest waiting change first. So every change that waits in
//! the receiving cluster is a later one, which its sender did not know. `deploy/docs/streams.md` has the rule for these.
//! The writes of the stream itself are passed at once.
//!
//! - `end.rs`: one cluster, with its pin and its cursor; `changes.rs`: makes changes of single entries from its events
//! - `backlog.rs`: the changes that wait; `spool.rs`: keeps most of them on a disk
//! - `nodes.rs`: the rows that say which inodes are the same entry, and where they are
//! - `names.rs`, `obstacles.rs`, `contents.rs`: decide the next write for a change; `ahead.rs`: reads for them
//! - `successors.rs`: replaces a file in one record
//! - `objects.rs`: adds what S3 knows about an entry to such a write
//! - `hidden.rs`: leaves `.s3` to the owner of each bucket; `versions.rs`: keeps two versions that meet at one key
//! - `locks.rs`: lets a version with an object lock keep its place in a conflict
//! - `rights.rs`: keeps a conflict from opening an entry; `own_entries.rs`: does so for those that only one cluster has
//! - `write.rs`: makes it one record with the cursors (FOLD-V2); `run.rs`: sends several writes together
//! - `transfer.rs`: brings the bytes of a file to the other cluster; `saving.rs`: continues that after an interruption
//! - `losses.rs`: finds the files whose bytes the receiving cluster has lost
//! - `conflicts.rs`: reports conflicts with their paths
//! - `overlap.rs`: refuses a second stream for the same entries; `ring.rs`: stops a loop of conflicts
//! - `retry.rs`: the size of a round, and the pauses after refusals
//! - `stop.rs`: remembers that a refusal has stopped it; `explain.rs`: says what to do then

mod ahead;
mod backlog;
mod changes;
mod conflicts;
mod contents;
mod end;
mod explain;
mod hidden;
mod locks;
mod losses;
mod names;
mod nodes;
mod objects;
mod obstacles;
mod overlap;
mod own_entries;
mod retry;
mod rights;
mod ring;
mod run;
mod saving;
mod spool;
mod stop;
mod successors;
mod transfer;
mod versions;
mod write;

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use bytes::Bytes;
use dfs_wire::v1::{PinId, StateCause};
use dfs_wire::{Code, Refusal, settings, v1};
use futures::future::select;
use prost::Message;

use crate::address::{Address, MAIN_TREE};
use crate::entry::Committed;
use crate::fs::Fs;
use crate::when::When;
use backlog::{Change, Route};
use end::End;
use explain::with_side;
use nodes::Rows;
pub(crate) use run::Stepping;
pub use saving::SavedWrite;

/// Writes for one change. Each missing directory above its entry needs one, and so does each name.
const WRITES_MAX: u32 = 8192;
/// After so many refusals for one change, the caller pauses.
const REFUSALS_MAX: u32 = 16;
/// A process that has the stream open notices within its next round that another one has taken one end.
const TAKE_OVER_ATTEMPTS: u32 = 100;
const TAKE_OVER_PAUSE: Duration = Duration::from_millis(100);
/// Limits how often a stream reads the feeds of clusters that are busy with other directories.
const WAIT_MIN: Duration = Duration::from_millis(20);

/// The source or the target of a new stream.
#[derive(Clone)]
pub struct StreamEnd {
    pub fs: Fs,
    /// The name of the stream in this cluster.
    pub name: String,
    /// An existing directory of the main tree. Its path has no symlink.
    pub top: Address,
    /// Tells this cluster from all others: the first eight bytes of its id.
    pub cluster: u64,
    /// The other end stores it, so that its users can find this cluster.
    pub profile: String,
}

/// The parameters of a process that runs a stream.
#[derive(Clone, Debug)]
pub struct StreamOptions {
    /// Must equal `runner` in the source's [`v1::StreamSettings`]. It is 0 unless the source's primary runs the stream.
    pub runner: u64,
    /// The waiting changes of a cluster move to a temporary file in `dir` whenever they have so many bytes.
    pub memory_bytes: usize,
    pub dir: PathBuf,
}

impl Default for StreamOptions {
    fn default() -> StreamOptions {
        StreamOptions {
            runner: 0,
            memory_bytes: 32 << 20,
            dir: std::env::temp_dir(),
        }
    }
}

/// A change that has met a change of the other cluster, or has stored a key of S3 that cannot be sent (FS-F21).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StreamConflict {
    /// Says in which cluster it was made. That cluster has the entry at `lsn` in its history.
    pub is_of_target: bool,
    pub lsn: u64,
    /// The last name of the entry. It is empty if the change has named only the inode.
    pub name: Bytes,
}

/// The result of [`Stream::advance`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StreamProgress {
    /// The number of changes that were handled, without those that are not sent.
    pub changes: u64,
    pub conflicts: Vec<StreamConflict>,
    /// No change waits that was acknowledged before the call.
    pub is_idle: bool,
}

/// Names a cluster by its role in a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Side {
    Source,
    Target,
}

impl Side {
    const BOTH: [Side; 2] = [Side::Source, Side::Target];

    fn of(settings: &v1::StreamSettings) -> Side {
        match settings.is_target {
            true => Side::Target,
            false => Side::Source,
        }
    }

    fn word(self) -> &'static str {
        match self {
            Side::Source => "source",
            Side::Target => "target",
        }
    }

    fn other(self) -> Side {
        match self {
            Side::Source => Side::Target,
            Side::Target => Side::Source,
        }
    }
}

/// The state of the delivery of one change.
#[derive(Clone, Default)]
struct Attempt {
    refusals: u32,
    is_conflict: bool,
    loser: Option<conflicts::Loser>,
    /// A change of the other cluster waits for the same entry or name, or the decision depends on the earlier changes of its
    /// run. So the order may matter.
    has_rival: bool,
    /// The other cluster does not accept the change as it was made, or its bytes cannot be read. A later change may have
    /// removed the cause.
    sends_present: bool,
    /// The winner of a join was sent the object of the loser.
    has_given_object: bool,
    compared: Option<contents::Comparison>,
    /// The inodes that an object lock has kept from being renamed.
    locked: BTreeSet<(Side, u64)>,
}

/// An open stream. After a refusal, or after a call was dropped, continue only with [`Stream::reopen`].
pub struct Stream {
    /// In the order of [`Side::BOTH`].
    ends: [End; 2],
    rows: Rows,
    /// Its cursors are outdated: the ends have the present ones.
    position: v1::StreamPosition,
    attempt: Attempt,
    /// The most changes of the next run.
    run_length: usize,
    /// FS-F16: a refusal has stopped it, and no change was sent since.
    is_stopped: bool,
    /// A limit has refused a step of a run, so the next change goes alone and asks for the limits first.
    has_met_limit: bool,
    saved: SavedWrite,
    last_conflicts: Vec<String>,
    /// The directories of these conflicts.
    paths: conflicts::Paths,
    options: StreamOptions,
}

impl Stream {
    /// The name in the records of a stream, unless it signs in.
    pub const ACTOR: &str = "stream";

    /// Makes the pins of a stream in both clusters, and returns the record in the source. It is paused, and the entries that
    /// exist are its first changes. `options` has the budget and the policy of both pins. `Conflict`: another stream
    /// between these clusters has some of its entries, in the same direction.
    pub async fn create(
        source: &StreamEnd,
        target: &StreamEnd,
        is_two_way: bool,
        options: v1::PinOptions,
    ) -> Result<Committed, Refusal> {
        let id = source.fs.env().random_u64();
        let options_of = |own: &StreamEnd, peer: &StreamEnd, side: Side| {
            let path = peer.top.path();
            let settings = v1::StreamSettings {
                id,
                is_target: side == Side::Target,
                is_two_way,
                cluster: own.cluster,
                peer_name: peer.name.clone(),
                peer_profile: peer.profile.clone(),
                peer_path: peer.top.to_string(),
                exact_peer_path: str::from_utf8(path)
                    .is_err()
                    .then(|| Bytes::copy_from_slice(path)),
                peer: None,
                runner: 0,
            };
            v1::PinOptions {
                settings: Some(settings.encode_to_vec().into()),
                ..options.clone()
            }
        };
        let of_source = options_of(source, target, Side::Source);
        let of_target = options_of(target, source, Side::Target);
        // Most refusals then come before anything is written.
        Box::pin(source.try_pin(of_source.clone())).await?;
        Box::pin(overlap::check(source, target, is_two_way, id)).await?;
        let made = Box::pin(target.make_pin(&target.fs, of_target)).await;
        made.map_err(|refusal| match refusal.code() {
            Code::Exists => target.name_is_taken(),
            _ => with_side(refusal, Side::Target),
        })?;
        let made = Box::pin(source.make_pin(&source.fs, of_source)).await;
        if made.as_ref().is_err_and(|refusal| refusal.get().not_done) {
            // If this fails too, the next attempt names the pin that is left.
            let _ = Box::pin(target.fs.remove_pin(&PinId::of_stream(&target.name))).await;
        }
        let made = made?;
        // Another stream may have been created since the first check.
        let checked = Box::pin(overlap::check(source, target, is_two_way, id)).await;
        let Some(conflict) = checked.err().filter(|it| it.code() == Code::Conflict) else {
            return Ok(made);
        };
        for end in [source, target] {
            Box::pin(end.fs.remove_pin(&PinId::of_stream(&end.name))).await?;
        }
        Err(conflict)
    }

    /// Returns the settings in the pin of a stream. `State`: the stream is being deleted.
    pub fn settings_of(pin: &v1::NamedPin) -> Result<v1::StreamSettings, Refusal> {
        let settings = v1::StreamSettings::decode(&pin.settings[..]).ok();
        settings
            .filter(|_| !pin.settings.is_empty())
            .ok_or_else(|| explain::lost(&pin.name, Code::State, "it is partly deleted"))
    }

    /// Opens the stream with this name in `fs`, whose other end is in `peer`. A process that had it open gets `Conflict`.
    ///
    /// # Errors
    /// `Mismatch`: `peer` does not have the other end, or a cluster has lost records. `Trimmed`: the stream has lost changes.
    /// `State`: it has another runner. `NotFound`: a cluster has no stream with this name.
    pub async fn open(
        fs: &Fs,
        name: &str,
        peer: &Fs,
        options: &StreamOptions,
    ) -> Result<Stream, Refusal> {
        fs.will_run_for_long();
        peer.will_run_for_long();
        let refusal = match Box::pin(Stream::take(fs, name, peer, options)).await {
            Err(refusal) => refusal,
            opened => return opened,
        };
        Err(Box::pin(stop::unopened(fs, name, peer, refusal)).await)
    }

    async fn take(
        fs: &Fs,
        name: &str,
        peer: &Fs,
        options: &StreamOptions,
    ) -> Result<Stream, Refusal> {
        let holder = fs.env().random_u64().max(1);
        for _ in 1..TAKE_OVER_ATTEMPTS {
            let mut stream = Box::pin(Stream::load(fs, name, peer, options)).await?;
            stream.check_runner(name)?;
            match Box::pin(stream.take_over(holder)).await {
                Err(it) if it.code() == Code::Conflict => fs.env().sleep(TAKE_OVER_PAUSE).await,
                taken => return taken.map(|()| stream),
            }
        }
        Err(end::in_other_hands(name))
    }

    /// Continues after a refusal. `Conflict`: another process has opened the stream since.
    pub async fn reopen(&mut self) -> Result<(), Refusal> {
        let Err(refusal) = Box::pin(self.take_again()).await else {
            return Ok(());
        };
        let [source, target] = &self.ends;
        Err(Box::pin(stop::unopened(
            &source.fs,
            &source.name,
            &target.fs,
            refusal,
        ))
        .await)
    }

    async fn take_again(&mut self) -> Result<(), Refusal> {
        let ([source, target], holder) = (&self.ends, self.position.holder);
        let mut stream = Box::pin(Stream::load(
            &source.fs,
            &source.name,
            &target.fs,
            &self.options,
        ))
        .await?;
        stream.check_runner(&source.name)?;
        stream.save_in(&self.saved);
        if stream.ends.iter().any(|end| end.stored.holder != holder) {
            return Err(end::in_other_hands(&source.name));
        }
        match Box::pin(stream.take_over(holder)).await {
            // The last request of this process may have arrived late.
            Err(it) if it.code() == Code::Conflict => Err(as_busy(&it)),
            taken => taken.map(|()| *self = stream),
        }
    }

    /// Returns the cluster that has lost records which the stream has seen, or their times. The other one may then have newer
    /// files. This only reads, so the stream may be running. The arguments and errors are those of [`Stream::open`].
    pub async fn stale_side(fs: &Fs, name: &str, peer: &Fs) -> Result<Option<Side>, Refusal> {
        let options = StreamOptions::default();
        let stream = Box::new(Box::pin(Stream::load(fs, name, peer, &options)).await?);
        Box::pin(stream.find_stale()).await
    }

    async fn load(
        fs: &Fs,
        name: &str,
        peer: &Fs,
        options: &StreamOptions,
    ) -> Result<Stream, Refusal> {
        let own = Box::pin(End::load(fs, name, options)).await?;
        let other = Box::pin(End::load(peer, &own.settings.peer_name, options)).await;
        let other = other.map_err(|refusal| match refusal.code() {
            Code::NotFound => {
                let why = "the other cluster does not have its other end";
                let advice = format!("Name the cluster with which it was created. If its end there was deleted, the stream cannot continue. {}", own.advice_at_end(None));
                Refusal::new(Code::NotFound, format!("cannot open stream/{name}"), why).advice(advice)
            }
            _ => refusal,
        })?;
        let (mine, theirs) = (&own.settings, &other.settings);
        if mine.id != theirs.id || mine.is_target == theirs.is_target {
            let why = "the stream of this name in the other cluster is not its other end";
            let refusal = Refusal::new(Code::Mismatch, format!("cannot open stream/{name}"), why);
            return Err(refusal.advice("Name the cluster with which it was created"));
        }
        let mut ends = [own, other];
        ends.sort_by_key(|end| end.settings.is_target);
        let [source, target] = &mut ends;
        (source.peer_cluster, target.peer_cluster) =
            (target.settings.cluster, source.settings.cluster);
        let position = match source.stored.step > target.stored.step {
            true => source.stored,
            false => target.stored,
        };
        source.cursor = position.source.unwrap_or(source.cursor);
        target.cursor = position.target.unwrap_or(target.cursor);
        Ok(Stream {
            is_stopped: target.stored.is_stopped,
            has_met_limit: false,
            saved: SavedWrite::default(),
            last_conflicts: Vec::new(),
            paths: conflicts::Paths::new(),
            ends,
            rows: Rows::default(),
            position,
            attempt: Attempt::default(),
            run_length: run::RUN_MAX,
            options: options.clone(),
        })
    }

    /// Refuses a process that may not run the stream. `name` is the stream's name in the cluster in which it is opened.
    fn check_runner(&self, name: &str) -> Result<(), Refusal> {
        let source = self.end(Side::Source);
        let why = match source.settings.runner {
            runner if runner == self.options.runner => return Ok(()),
            0 => "it is paused",
            _ => "the primary of its source runs it",
        };
        let advice = format!(
            "To run it here, pause it in its source: dfsctl repl pause {}",
            source.name
        );
        let refusal = Refusal::new(Code::State, format!("cannot open stream/{name}"), why);
        Err(refusal.advice(advice))
    }

    async fn find_stale(&self) -> Result<Option<Side>, Refusal> {
        for side in Side::BOTH {
            // A process that still runs may have changed one end after the other one was read.
            let end = self.end(side);
            let version = Box::pin(end::active_pin(&end.fs, &end.name)).await?.version;
            if version < self.end(side.other()).stored.peer_version
                || !Box::pin(end.continues_cursor()).await?
            {
                return Ok(Some(side));
            }
        }
        Ok(None)
    }

    /// Gives both pins a new version, so that no earlier request of any process takes effect any more.
    async fn take_over(&mut self, holder: u64) -> Result<(), Refusal> {
        if let Some(stale) = Box::pin(self.find_stale()).await? {
            return Err(explain::lost_records(self.end(Side::Source), stale));
        }
        self.position.holder = holder;
        for side in Side::BOTH {
            Box::pin(self.store_position(side)).await?;
        }
        for end in &mut self.ends {
            Box::pin(end.begin()).await?;
        }
        Ok(())
    }

    fn end(&self, side: Side) -> &End {
        &self.ends[side as usize]
    }

    fn end_mut(&mut self, side: Side) -> &mut End {
        &mut self.ends[side as usize]
    }

    /// Reads the new changes of both clusters, and handles at most this many of those that wait. Its own writes do not count.
    ///
    /// # Errors
    /// The errors of [`Stream::open`] and of the writes. `Conflict`: another process has opened the stream. `State`: one of its
    /// directories was moved or removed.
    pub async fn advance(&mut self, most: u64) -> Result<StreamProgress, Refusal> {
        self.last_conflicts.clear();
        self.paths.clear();
        match Box::pin(self.round(most)).await {
            Ok(progress) => Ok(progress),
            Err(refusal) => Err(Box::pin(self.stop(refusal)).await),
        }
    }

    async fn round(&mut self, most: u64) -> Result<StreamProgress, Refusal> {
        let mut progress = StreamProgress::default();
        Box::pin(self.read_feeds()).await?;
        Box::pin(self.pass_own_changes()).await?;
        // A full cluster refuses the next change, and can free its files only after its pin has passed their removal.
        if let Some((side, _)) = self.earliest() {
            Box::pin(self.move_pin_if_due(side.other())).await?;
        }
        let mut left = most;
        loop {
            Box::pin(self.pass_own_changes()).await?;
            let Some((side, change)) = self.earliest().filter(|_| left > 0) else {
                break;
            };
            self.attempt = Attempt::default();
            Box::pin(self.read_ahead(side)).await?;
            let together = Box::pin(self.send_run(side, left)).await?;
            left -= together.len().max(1) as u64;
            for change in &together {
                progress.changes += Box::pin(self.pass(side, change)).await?;
            }
            if !together.is_empty() {
                continue;
            }
            Box::pin(self.deliver(side, &change)).await?;
            progress.changes += Box::pin(self.pass(side, &change)).await?;
            if self.attempt.is_conflict {
                self.position.conflicts += 1;
                let conflict = Box::pin(self.report_conflict(side, change)).await;
                progress.conflicts.push(conflict);
            }
        }
        Box::pin(self.forget_rows()).await?;
        progress.is_idle = self.ends.iter().all(|end| end.backlog.first().is_none());
        if progress.is_idle {
            self.forget_refusals();
        }
        for side in Side::BOTH {
            Box::pin(self.move_pin_if_due(side)).await?;
        }
        Ok(progress)
    }

    /// Passes the writes of the stream at the front of each backlog. They do not wait for earlier changes of the other
    /// cluster, or the pin of a target that catches up would stand still.
    async fn pass_own_changes(&mut self) -> Result<(), Refusal> {
        for side in Side::BOTH {
            while let Some(first) = self.end(side).backlog.first()
                && first.route == Route::Own
            {
                let own = first.clone();
                Box::pin(self.pass(side, &own)).await?;
            }
        }
        Ok(())
    }

    async fn move_pin_if_due(&mut self, side: Side) -> Result<(), Refusal> {
        let end = self.end(side);
        if end.is_due() || (end.stored.is_stopped && !self.is_stopped) {
            self.position.step += 1;
            Box::pin(self.store_position(side)).await?;
        }
        Ok(())
    }

    /// Moves the cursor past a change that was handled. Returns 1 if it counts as sent, and else 0.
    async fn pass(&mut self, side: Side, change: &Change) -> Result<u64, Refusal> {
        // The feed also has changes of linked files that have no name in the directory.
        let is_inside = change.has_name()
            || change.hidden_key.is_some()
            || nodes::newest(&self.copies(side, change.inode).await?).is_some();
        self.end_mut(side).pass(is_inside).await?;
        Ok(u64::from(is_inside && change.route == Route::Sent))
    }

    /// Returns when one of the clusters has new records, or after about a second.
    pub async fn wait(&self) {
        let [source, target] = &self.ends;
        source.fs.env().sleep(WAIT_MIN).await;
        select(Box::pin(source.wait()), Box::pin(target.wait())).await;
    }

    async fn read_feeds(&mut self) -> Result<(), Refusal> {
        for end in &mut self.ends {
            let last = Box::pin(end.fs.resolve(When::Head)).await?.lsn;
            if last > end.seen_lsn() {
                Box::pin(end.check_not_deleted()).await?;
                Box::pin(end.read_until(last)).await?;
            }
        }
        Ok(())
    }

    fn earliest(&self) -> Option<(Side, Change)> {
        let first = |side: Side| Some((side, self.end(side).backlog.first()?));
        let firsts = Side::BOTH.into_iter().filter_map(first);
        let (side, change) = firsts.min_by_key(|(_, change)| change.order_us)?;
        Some((side, change.clone()))
    }

    /// Writes records until one of them completes the change.
    async fn deliver(&mut self, side: Side, change: &Change) -> Result<(), Refusal> {
        for _ in 0..WRITES_MAX {
            let (write, attempt) = Box::pin(self.decide(side, change, None)).await?;
            self.attempt = attempt;
            let (changed, completes) = (write.side, write.completes);
            let (directories, renamed) = (write.directories(), write.renamed());
            let displaces = write.displaced.is_some();
            match Box::pin(self.write(write, side, change)).await {
                Ok(lsn) => {
                    Box::pin(self.read_after(changed, lsn, side, completes.into())).await?;
                    if completes {
                        // Changes without a record may be repeated before the refused one.
                        if lsn > 0 {
                            self.forget_refusals();
                        }
                        return Ok(());
                    }
                }
                Err(refusal) if is_outdated(&refusal) => {
                    if displaces {
                        self.end_mut(changed).note_undisplaced(&refusal);
                    }
                    Box::pin(self.end(changed).check_version()).await?;
                    self.attempt.refusals += 1;
                    self.attempt.has_given_object = false;
                    if self.attempt.refusals == REFUSALS_MAX {
                        return Err(as_busy(&refusal));
                    }
                    Box::pin(self.read_feeds()).await?;
                }
                Err(it)
                    if it.state_cause() == StateCause::ObjectLocked
                        && renamed.is_some_and(|it| !self.attempt.locked.contains(&it)) =>
                {
                    self.attempt.locked.extend(renamed);
                    self.attempt.sends_present = true;
                }
                Err(it)
                    if !self.attempt.sends_present
                        && (is_of_limit_or_lock(&it) || it.is_data_loss()) =>
                {
                    self.attempt.sends_present = true;
                }
                // The search for paths would wait for the same cluster.
                Err(it) if retry::is_outage(&it) => return Err(it),
                Err(it) => return Err(Box::pin(self.with_paths(it, changed, directories)).await),
            }
        }
        let what = format!("cannot send the change of LSN {}", change.lsn());
        Err(Refusal::new(Code::Busy, what, "its entry keeps changing"))
    }
}

impl StreamEnd {
    /// After a restore of the source, the stream of that name may still lead to the original.
    fn name_is_taken(&self) -> Refusal {
        let id = PinId::of_stream(&self.name);
        let advice = format!(
            "See it there with dfsctl repl list. If it is for other files, choose another name. If its other cluster is gone, \
             or an interrupted command has left only that end, run there: dfsctl pin delete {id}"
        );
        let why = "the target already has a stream with this name";
        Refusal::new(Code::Exists, format!("cannot create {id}"), why).advice(advice)
    }

    /// Checks that the source can get its pin. An interrupted creation may have left it, and the stream is then paused.
    async fn try_pin(&self, options: v1::PinOptions) -> Result<Committed, Refusal> {
        let (trial, name) = (self.fs.with_dry_run(true), &self.name);
        let tried = Box::pin(self.make_pin(&trial, options)).await;
        tried.map_err(|refusal| match refusal.code() {
            Code::Exists => refusal.advice(format!(
                "See it in the source with dfsctl repl get {name}. If it is for other files, choose another name. If an \
                 interrupted command has left it paused, run there, with the same flags for credentials: dfsctl repl resume {name}. \
                 If it is what a deleted stream has left, run there: dfsctl pin delete stream/{name}"
            )),
            _ => refusal,
        })
    }

    async fn make_pin(&self, fs: &Fs, options: v1::PinOptions) -> Result<Committed, Refusal> {
        let is_in_main = self.top.tree() == MAIN_TREE;
        let what = format!("cannot replicate {}:{}", self.profile, self.top);
        let is_directory = match Box::pin(fs.stat_itself(&self.top, When::Head)).await {
            Err(refusal) if refusal.code() == Code::NotFound => {
                let refusal = Refusal::new(Code::NotFound, what, "there is no such directory");
                return Err(refusal.advice("Create it first; both directories must exist"));
            }
            found => found?.is_directory(),
        };
        if !is_in_main || !is_directory {
            let why = "a stream needs a directory of the main tree";
            return Err(Refusal::new(Code::WrongKind, what, why));
        }
        let id = PinId::of_stream(&self.name);
        Box::pin(fs.create_pin(&id, &self.top, When::Head, options)).await
    }
}

/// Returns whether another decision may help, after the newest changes were read.
fn is_outdated(refusal: &Refusal) -> bool {
    refusal.state_cause() == StateCause::TooManyExtents
        || matches!(
            refusal.code(),
            Code::Conflict | Code::Exists | Code::NotFound | Code::NotEmpty | Code::WrongKind
        )
}

/// Returns whether a cluster refuses this size or name, and may accept another one.
fn is_of_limit(refusal: &Refusal) -> bool {
    refusal.state_cause() == StateCause::QuotaExceeded
        || refusal.code() == Code::Invalid
        || settings::of(v1::Setting::DirectoryEntriesMax).is_cause_of(refusal)
}

fn is_of_limit_or_lock(refusal: &Refusal) -> bool {
    is_of_limit(refusal) || refusal.state_cause() == StateCause::ObjectLocked
}

fn as_busy(refusal: &Refusal) -> Refusal {
    Refusal::new(Code::Busy, &refusal.get().what, &refusal.get().why)
}
