//! Extents are immutable bytes of files. They are stored in separate large files, and not in the log.
//!
//! - `layout.rs`: the layout of the files (FORMAT.md); `sums.rs`: checksums; `cipher.rs`: encryption
//! - `index.rs`: records which extents are held; `open.rs`: rebuilds the index after a restart
//! - `writer.rs`: assigns space to extents, and makes one fdatasync for all that wait (LOG-U2); `free_space.rs`: tracks
//!   the free space of the disk
//! - `removed_files.rs`: writes files again that others have removed
//! - `store.rs`, `load.rs`: store and load extents; `direct_io.rs`: decides which of them bypass the page cache
//! - `assemble.rs`: builds whole extents from the shards of a group, for clients that do not know shards; `load_slots.rs`:
//!   limits how many are built at the same time; `shard_search.rs`: finds shards that have moved; `decoded.rs`: keeps the
//!   extents that were decompressed last
//! - `delete.rs`: deletes copies and frees their space
//! - `scrub.rs`: reads all extents from time to time to find damage; `waiting.rs`: counts the requests that go first
//! - `report.rs`: reports all extents and their changes; `mend.rs`: fetches missing extents from other units
pub(crate) mod assemble;
pub(crate) mod cipher;
pub(crate) mod decoded;
pub(crate) mod delete;
pub(crate) mod direct_io;
pub(crate) mod free_space;
pub(crate) mod index;
pub(crate) mod layout;
pub(crate) mod load;
pub(crate) mod load_slots;
pub(crate) mod mend;
pub(crate) mod open;
mod removed_files;
pub(crate) mod report;
pub(crate) mod scrub;
pub(crate) mod shard_search;
pub(crate) mod store;
pub(crate) mod sums;
pub(crate) mod waiting;
pub(crate) mod writer;
