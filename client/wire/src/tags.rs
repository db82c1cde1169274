//! Tags in the header of a frame say which materializers need it. Their numbers are never reused.

/// A tag of a frame. The log does not interpret it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Tag(pub u64);

/// The first shard of every cluster. It also controls the cluster (FOLD-L4): its primary plans the sessions, groups,
/// settings, floor, replicas and format of the whole cluster.
pub const CONTROL_SHARD: u64 = 0;

/// The number of tags for the block map (FOLD-B2). All extents of a session have one tag. FOLD-H1 divides the stores.
pub const BLOCK_BUCKETS: u64 = 256;

impl Tag {
    /// Terms, splits, sessions, groups, settings, identities. Every materializer folds them.
    pub const CONTROL: Tag = Tag(1 << 63);
    /// Changes of directories. Every materializer folds them.
    pub const SKELETON: Tag = Tag((1 << 63) | 1);

    /// The rows of a shard of the namespace. `shard` must be below 2^62.
    pub const fn shard(shard: u64) -> Tag {
        assert!(shard < 1 << 62);
        Tag(shard)
    }

    /// The block-map bucket of the extents that a session has stored. The first three releases wrote the bucket of a
    /// group here; nothing reads it.
    pub const fn blocks(session: u64) -> Tag {
        Tag((1 << 62) | (session % BLOCK_BUCKETS))
    }
}
