//! Waits for events, calls the rules of the shard, and carries out their actions.
//!
//! The comparison of units with the block map has rules of its own. They lie in `inventory/`, beside the tasks that run them,
//! and `inventory.rs` marks them as pure.
//!
//! The files form layers. Each uses only layers below its own.
//!
//! **The role**
//! - `role.rs`: [`MaterializerRole`], started from [`MaterializerConfig`] through `boundary.rs`
//!
//! **The loop**
//! - `shard_loop.rs`: the one loop that folds and publishes, and runs the rules of the shard ([`crate::shard`])
//! - `carry_out.rs`: the actions that the rules request; `campaigns.rs`: lanes for a term; `unreadable.rs`: answers while the
//!   log cannot be read further
//! - `own_part.rs`: publishes a state of which the store has only a part, and changes that part
//!
//! **Tasks beside the loop**
//! - `reads.rs`, `views.rs`, `refold.rs`: reads; `status.rs`: the status, and the values of all metrics
//! - `leased.rs`: finds the reads that have a lease; `look_ups.rs`: fetches the entries for many reads together
//! - `feed.rs`: reads the log for the change feed; `feed_stream.rs`: sends its pages in a stream
//! - `watching.rs`: tells a cache what has changed; `pushed.rs`: what both streams share
//! - `locks.rs`: tests locks of files, and waits for their end
//! - `history.rs`: the versions of a path, with the records that made them; `records.rs`: fetches records
//! - `undo.rs`: reads the log and the past for undo and restore
//! - `access.rs`: the table of users for the gate and for clients, new keys and tokens
//! - `search.rs`: finds files by their extents; `affected.rs`: judges which of them lack copies or shards
//! - `persist.rs`: makes the store durable; `store_watchdog.rs`: notices calls into the store that do not return; `sweep.rs`:
//!   deletes rows below the floor
//! - `snapshots.rs`: stores the state as extents on the log units; the primary takes snapshots, and a replica without a
//!   state loads them
//! - `slices.rs`: reads, serves and moves the entries and holds that only some materializers store
//! - `inventory.rs`: compares what units have with what they should have, and lets them fetch what is missing;
//!   `empty_groups.rs`: finds the groups that are empty and have units away; `converting.rs`: gives files another redundancy
//! - `merging.rs`: merges short extents; `file_jobs.rs`: what conversions and merges share; `own_extents.rs`: stores and loads
//!   extents for merges and snapshots
//! - `reaping.rs`: removes garbage from the state; `agreement.rs`: up to which LSN the replicas have the same state
//! - `settling.rs`: lets replicas that differ on an idle log compare their digests
//! - `checkpoints.rs`: signs the log; `checkpoint_key.rs`: finds the private key for that
//! - `pins.rs`: carries out schedules, and compares pins with their budgets; `pins/measured.rs`: says when to measure again
//! - `trim_pins.rs`: keeps the log for range pins, and from the floor on
//! - `archives.rs`: serves the archivers of the process, and shows their reports
//! - `promoted_log.rs`: replaces a state that was folded before the log was promoted
//! - `other_history.rs`: refuses a store that a copy of the cluster has folded
//! - `lineage.rs`: writes the first record of a restored cluster, and knows the lineage of the log
//! - `formats.rs`: describes the formats of records for people
//!
//! **The hub**
//! - `hub.rs`: the data that all of them share
//!
//! **Parts that do not know the hub**
//! - `published.rs`: the folded state; `open.rs`: its store; `kept_stores.rs`: keeps stores that cannot be used until another
//!   has caught up; `suspect.rs`: replaces a wrong state
//! - `streams.rs`: receives requests and sends answers; `requester.rs`: the streams and tasks that wait for an answer from
//!   the shard; `gathered.rs`: the reads of several clients that are answered together
//! - `peers.rs`: streams to other materializers; `store_call.rs`: notes whether a read has got all their answers
//! - `watched.rs`: the recent changes of the fold, for caches; `rest.rs`: the pauses of background work
//! - `capabilities.rs`: adds capabilities for extents to answers
//! - `lanes.rs`: appends; `traced.rs`: spans of sampled requests; `notes.rs`: log messages; `metrics.rs`: counts
//! - `audited.rs`: passes denied requests and reads to the audit stream
//! - `handover.rs`: offers the shard to another replica while this store cannot accept writes
//! - `expiry.rs`: the time that decides about deletions; `saved_expiry.rs`: keeps it during a restart
//! - `entered_times.rs`: times that people enter while log time is ahead
//! - `ignored_settings.rs`: settings in a process's own configuration that differ from the log
mod access;
mod affected;
mod agreement;
mod archives;
mod audited;
mod boundary;
mod campaigns;
mod capabilities;
mod carry_out;
mod checkpoint_key;
mod checkpoints;
mod config;
mod converting;
mod empty_groups;
mod entered_times;
mod expiry;
mod feed;
mod feed_stream;
mod file_jobs;
mod formats;
mod gathered;
mod handover;
mod history;
mod hub;
mod ignored_settings;
mod inventory;
mod kept_stores;
mod lanes;
mod leased;
mod lineage;
mod locks;
mod look_ups;
mod merging;
mod metrics;
mod notes;
mod open;
mod other_history;
mod own_extents;
mod own_part;
mod peers;
mod permitted;
mod persist;
mod pins;
mod promoted_log;
mod published;
mod pushed;
mod reads;
mod reaping;
mod records;
mod refold;
mod requester;
mod rest;
mod role;
mod saved_expiry;
mod scratch_store;
mod search;
mod settling;
mod shard_loop;
mod slices;
mod snapshots;
mod status;
mod store_call;
mod store_watchdog;
mod streams;
mod suspect;
mod sweep;
mod traced;
mod trim_pins;
mod undo;
mod unreadable;
mod views;
mod watched;
mod watching;

#[cfg(test)]
mod tests;

pub use config::{MaterializerConfig, Store};
pub use hub::Progress;
pub use metrics::METRICS;
pub use role::MaterializerRole;
