//! Tests clients and real roles in simulated clusters.

mod away;
mod balance;
mod branches;
mod buckets;
mod clocks;
mod compressed;
mod contents;
mod converted;
mod encoded;
mod failed_stores;
mod fairness;
mod full_disks;
mod hanging;
mod linearizable;
mod long_lists;
mod long_paths;
mod merged;
mod patience;
mod ranges;
mod restores;
mod seeds;
mod semantics;
mod sessions;
mod settings;
mod shards;
mod slices;
mod slow_materializers;
mod slow_parts;
mod soak;
mod space;
mod space_sums;
mod stored;
mod streams;
mod trace;
mod watches;
mod wrong_snapshots;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
