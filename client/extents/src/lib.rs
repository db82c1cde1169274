//! Stores and loads the bytes of files on log units: cuts them into extents and checks their checksums. This crate
//! knows units and groups, but never paths.
//!
//! # Map
//! - [`Extents`] (`extents.rs`): the state that a client process shares: budgets, placement, health of units.
//! - [`Writer`] (`writer.rs`): cuts a stream of bytes into extents, and stores several of them at the same time.
//! - `store.rs`: stores one extent on the units of an open group, or in another group when that fails;
//!   `store_shards.rs`: stores one shard on each unit; `store_on.rs`: sends the bytes to one unit; `gone.rs`: leaves
//!   a group whose units are gone.
//! - `reader.rs`: reads a range of a file as a stream, and loads some extents ahead; `load_any.rs`: loads one piece from
//!   any member that can serve it; `load.rs`: loads it from one member and verifies it; `copies.rs`, `shards.rs`: read one
//!   piece from whole copies or from shards, and ask further units if an answer is late; `failures.rs`: explains why no
//!   unit serves a piece; `halves.rs`: loads a piece in smaller ranges if several copies or shards are damaged;
//!   `fragments.rs`: loads many short pieces together; `plain.rs`: loads a piece, and decodes it if it is compressed.
//! - [`coding`] (`coding.rs`): erasure coding of one extent, pure.
//! - [`Placer`] (`placer.rs`): decides where extents are stored; `placement.rs`: caches its answers ([`Recent`],
//!   `recent.rs`).
//! - `compressed.rs`: stores extents compressed, and reads ranges of such extents; [`compression`] (`compression.rs`):
//!   their layout and codecs, pure.
//! - `again.rs`: stores extents again if their group was frozen before they were committed.
//! - `verbatim.rs`: loads and stores the stored bytes of an extent under its id, for archives and restores.
//! - `health.rs`: chooses which member to ask first; `lateness.rs`: says when an answer is late, and how many further
//!   requests that may cause; `alarm.rs`: ends waits for late answers.
//! - `pace.rs`: limits the bytes on the link to each unit.
//! - `checksum.rs`: CRC-32/ISCSI, running and combined; `hole.rs`: runs of zeros that are not stored, and [`Part`], the
//!   unit in which contents are read and written.
//!
//! # Invariants
//! - W1 An extent is reported as stored only when every member of one group has answered with its length and
//!   checksum. A member that fails or is slow costs latency, but never causes a hole. For an encoded extent, one
//!   shard more than a read needs is enough (`store_shards.rs`).
//! - W2 One limit applies to all bytes in flight to units, not to each file: [`ExtentsConfig::write_bytes`].
//! - W3 A new extent waits about a second for a live unit whose machine begins to hang, and not for its whole time-out.
//! - R1 This crate returns a byte only after it has checked the checksum of the byte's block. It trusts the block
//!   checksums only if all of them, combined, give the checksum in the file's record. If an erasure-coded extent is
//!   read as a whole, its checksum is compared again after its cells were put together.
//! - R2 A read returns exactly the requested range in order, or ends with a refusal that names the extent.
//! - R3 Only the extent that a reader needs now may be loaded without a share of the read-ahead budget.
//! - R4 Late answers cause at most 4 % more requests to units, and 8 more of a new client. Only the requests that wait
//!   for a unit when it proves slow are made again beside these.
//! - P1 A store or a load times out only if it shows no progress, which takes up to 2 MiB. Those that the link to a
//!   unit cannot carry soon wait in order, and fail together if the unit is silent.
//! - C1 A refused capability counts against no unit and no group. A writer asks the placer for a new one; a read ends
//!   with `Denied`, and its caller does so. A unit that does not know the key yet is asked again (FOLD-B20).

mod again;
mod alarm;
mod checksum;
pub mod coding;
mod compressed;
pub mod compression;
mod copies;
mod extents;
mod failures;
mod fragments;
mod gone;
mod halves;
mod health;
mod hole;
mod lateness;
mod load;
mod load_any;
mod pace;
mod placement;
mod placer;
mod plain;
mod reader;
mod recent;
mod shards;
mod store;
mod store_on;
mod store_shards;
mod verbatim;
mod writer;

pub use checksum::Crc32c;
pub use dfs_wire::crc32c::{combine, crc32c};
pub use extents::{Extents, ExtentsConfig};
pub use hole::{HOLE_BYTES_MIN, Part, Parts, are_equal, filled, is_zeros};
pub use placer::Placer;
pub use reader::FilePart;
pub use recent::Recent;
pub use writer::{Stored, Writer};
