//! The file system as a library. All programs and gateways use it to reach the cluster.
//!
//! # Map
//! - [`Fs`] (`fs.rs`): connects and closes. It has one method per operation, each in its own file under `ops/`.
//! - [`Address`], [`When`], [`Consistency`]: say which entry and which moment a request is about; [`Entry`],
//!   [`Seen`], [`Committed`]: the answers.
//! - `dialog/`: the request streams to materializers, the list of materializers, and retries of reads.
//! - `session/`: the session, its slots, and the rules that apply a mutation exactly once.
//! - `placing.rs`: the questions of `dfs-extents` to the primary of shard 0.
//! - `uploads.rs`: the sessions in which a client that runs for long stores its extents.
//! - `links.rs`: follows symlinks. Only clients do this.
//! - `known.rs`: changes and locks files that are named by their inodes.
//! - `walk.rs`, `du.rs`, `follow.rs`: combine several operations.
//! - `consumer.rs`: reads the change feed from a place that the cluster keeps.
//! - `replication.rs`: replicates a directory to another cluster, in one direction or in both.
//! - `watch.rs`: tells a cache which of its inodes and names have changed.
//! - [`Operation`]: one id for all records of a command, by which [`Fs::undo`] finds them.
//! - `extensions.rs`: values that crates above this one keep with a client.
//! - `unfinished.rs`: names of the files that unfinished transfers leave.
//!
//! Transfers and comparisons of whole trees are in `client/transfer`, which uses this crate.
//!
//! # Invariants
//! - F1 A mutation is applied once however often it is sent. Every send is a new attempt of one (session, slot, seq).
//!   An answer of success counts from any attempt, a refusal only from the last one (FOLD-S3). If the outcome cannot
//!   be known, the client reports `TimedOut` and says what to do.
//! - F2 The client refuses a path with an invalid form before it sends anything.
//! - F3 The bytes are stored before the record: no commit names an extent that is not durable on its group
//!   (`dfs-extents`, W1).
//! - F4 If a whole file was read, its content had the checksum of its record, or the stream ended with a refusal. The
//!   bytes are compared when they arrive from the units, and those of erasure-coded extents once more after they were
//!   put together. They are not summed again at the end if the checksums of the extents give that of the record. So
//!   this does not find bytes that memory damages after the comparison.
//! - F5 Everything in flight is bounded: slots, the queue of a stream, and the bytes that are written and read ahead.
//! - F6 All reads of a tree are at one LSN.
//! - F7 A client does not go back in time: it ignores an answer that is older than an earlier one, unless the read
//!   may be stale and no replica has a newer state.
//! - F8 A client with a [`Journal`] notes each change before it sends it. So a later process can continue its session, and
//!   learn the outcome from the slot instead of repeating the change.
//! - F9 Each record of a [`Stream`] has the cursors of both clusters, and the rows that its change makes necessary. So the
//!   stream can end at any moment, and the newest record says where it continues.
//! - F10 In a two-way stream, a part of an entry differs between the clusters only while a change of it waits. A change is
//!   passed without effect only if another waiting one covers it. So both trees are equal when no change waits.
//! - F11 A stream decides by the state up to which it has read the feed, and its record is refused if the entry has changed
//!   since. Only names and attributes of an entry that keeps changing are set without this condition. The waiting changes of
//!   that entry then send its present state.
//! - F12 Changes of different entries that meet no change of the other cluster are sent together. Each names the position
//!   that the one before it stores, so the cluster applies them in order, and none after a refused one.
//! - F13 While a stream reads its last records in the feed, it also reads what its next decisions need. So a change or a run
//!   without conflicts and extents usually takes two round trips.
//! - F14 A put in pieces ends with a copy of its unfinished file. A stream repeats this copy in the receiving cluster if that
//!   file has the same size, time and checksum there. So the bytes cross the link once.
//! - F15 A write whose extents do not fit one record appends them to a file without a name, and then copies that by reference.
//!   So it is still one step for readers and for the feed, and an unfinished one ends with its session. As after any large copy,
//!   only the end of the file can be changed until the primary has copied the list (FOLD-W5).
//! - F16 A stream that a refusal stops notes this in the pin of its target, whose users can see it there. Until it has sent
//!   another change, it sends each one alone, and asks for the limits first. So a quota or a lock gets no bytes again.
//!   A stream that can never be opened again notes this too, unless its source is a copy of the original cluster.
//! - F17 If one record removes or moves a file, and gives its name to one that is new to the stream, as a put of S3 does, so
//!   does one record of the other cluster. So the name has the old file there until the new bytes have arrived.
//! - F18 After an outage has interrupted a large write of a stream, its next attempts append their extents to a file without a
//!   name, and make their step by a copy of it, unless the directory keeps no history. That file ends with its session, but its
//!   versions stay for the retention. So a later attempt copies the last version by reference, and sends the rest. Only the
//!   process knows that version, and forgets it after a refusal that is no outage. Without it, the write begins again.
//! - F19 A one-way stream lets no further user read or search a directory of its target through which entries are reached that
//!   are not from the source. This holds for new permissions and for moves, in the state that the stream has read (F11). An
//!   unpaired entry counts as from the source if the same directory there has an unpaired entry of its name and kind.
//!   A two-way stream keeps two directories apart if joining them could expose entries that only one of them has.
//! - F20 The record that makes an entry or writes its bytes also sets what S3 knows about that version, so an ETag never
//!   belongs to other bytes. A change of the object alone, such as new tags, sends its present state and conflicts with no
//!   other part. It is left out if the partner has a later change of its object or its bytes, but it still ends the mark of
//!   an implied directory. Such records need an unchanged entry (F11). If a file keeps changing, its tags are set with a
//!   request that leaves the rest of its object alone. In a two-way stream, that request still needs unchanged tags.
//!   A join keeps the ETag and the tags of the loser if the winner has none. It also keeps tags that were changed later.
//! - F21 A bucket above the directory of a stream stores some keys of that directory in its `.s3` (FOLD-O1). They are not sent,
//!   and each record that stores one counts as a conflict. If it moves a file there, the partner keeps its last name as a
//!   conflict name.
//! - F22 If the directory of a stream is a bucket, its `.s3` and the directories that S3 makes there for the bucket's owner
//!   belong to that owner in each cluster. Two of them always become one. This holds only while they are closed to all other
//!   users, and not for a `.s3` of another user (FOLD-O5).
//! - F23 If two different files meet under one name in a bucket with versioning, and one has a version id, neither replaces
//!   the other. The one that was put first moves to `.s3/versions` in its own cluster, under the next lower number if its own
//!   is taken. In a one-way stream, that is the one of the target. No conflict moves a version back to its key, so this ends.
//! - F24 A locked version cannot leave its key, not even for a while (FOLD-Q8). If it is in the way, and a waiting change
//!   will move it, it moves to its last place at once. If a conflict in a two-way stream would give it another key or number,
//!   its rival gives way instead. If both are locked, the stream stops. Two files then keep their names, but an unlocked copy
//!   of a directory or of a version may already have moved.
//! - F25 A stream does not build on bytes that the receiving cluster is known to have lost. It sends the whole file in place of
//!   a range, of a copy of pieces, or of a join with an equal file.

mod acting;
mod address;
mod config;
mod consumer;
mod dialog;
mod du;
mod entry;
mod extensions;
mod follow;
mod fs;
mod known;
mod links;
mod operation;
mod ops;
mod placing;
mod replication;
mod session;
mod unfinished;
mod uploads;
mod walk;
mod watch;
mod when;

pub use acting::{act_for, acting_for};
pub use address::{Address, MAIN_TREE};
pub use config::FsConfig;
pub use consumer::{Beginning, Consumer};
pub use dfs_extents::Part;
pub use dfs_rpc::credentials::Credentials;
pub use dfs_rpc::tls::CertificateFiles;
pub use dfs_wire::{Code, Refusal, Subject, pins, redundancy, settings, v1};
pub use du::Usage;
pub use entry::{Committed, Entry, Kind, Page, Seen};
pub use fs::Fs;
pub use operation::Operation;
pub use ops::append::AppendOptions;
pub use ops::branch::Branch;
pub use ops::branch::merge::{BranchMerge, MergeOutcome, MergedEntry};
pub use ops::branch::steps::MergeAction;
pub use ops::checksum::Checksum;
pub use ops::copy::CopyOptions;
pub use ops::copy_range::{Copied, CopiedRange};
pub use ops::digest::Digest;
pub use ops::feed::Feed;
pub use ops::file_version::FileVersion;
pub use ops::history::History;
pub use ops::locate::Stretch;
pub use ops::lost_groups::LostGroups;
pub use ops::objects::ObjectAddress;
pub use ops::read::Reading;
pub use ops::remove::Removal;
pub use ops::resolve::Moment;
pub use ops::restore_path::{Restore, RestoreChange, RestoreStep};
pub use ops::safeguard::Safeguard;
pub use ops::search::Search;
pub use ops::set_attr::AttrChange;
pub use ops::space::{Space, Unused};
pub use ops::space_below::SpaceBelow;
pub use ops::stat::Policies;
pub use ops::status::Status;
pub use ops::undo::{Undo, UndoFilter, UndoTarget, UndoneSteps};
pub use ops::write::{Source, WriteOptions, source_of};
pub use ops::write_ranges::{Writes, Written};
pub use replication::{
    SavedWrite, Side as StreamSide, Stream, StreamConflict, StreamEnd, StreamOptions,
    StreamProgress,
};
pub use session::{Fate, Journal, Sent, Succession};
pub use unfinished::{UNFINISHED_PIECE_BYTES, UNFINISHED_PREFIX, is_unfinished};
pub use walk::{Reached, Walked};
pub use watch::{News, Notice, Notices, Watcher};
pub use when::{Consistency, When};
