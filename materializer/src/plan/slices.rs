//! Plans the records that change the maps of slices and of buckets (FOLD-D1, FOLD-D6, FOLD-H1).
use super::control::fact;
use super::{Context, Planned, Planning, Unplanned};
use crate::control::placing::require_format;
use crate::state::{buckets, slices, value};
use crate::view::{ALL_BUCKETS, Keyspace};
use dfs_wire::format::{BUCKETS, SLICES};
use dfs_wire::v1::change_shards::Change;
use dfs_wire::v1::mutation::Kind;
use dfs_wire::{Code, Refusal, v1};

/// Selects the map of slices or that of buckets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MapOf {
    Slices,
    Buckets,
}

/// Returns whether a request asks for fewer copies of slices or buckets, which frees space in the stores (FOLD-T5).
pub(crate) fn lowers_copies(planning: Planning<'_>, op: &v1::ChangeShards) -> bool {
    // The value 0 means a copy on every materializer, so it counts as the highest number.
    let (of, copies) = match op.change {
        Some(Change::SliceCopies(copies @ 1..)) => (MapOf::Slices, copies),
        Some(Change::BucketCopies(copies @ 1..)) => (MapOf::Buckets, copies),
        _ => return false,
    };
    // The plan of the request reads the same map, and handles a failure to read it.
    of.current(planning)
        .is_ok_and(|map| map.copies == 0 || copies < map.copies)
}

impl MapOf {
    pub(super) fn what(self) -> &'static str {
        match self {
            MapOf::Slices => "cannot change the copies of slices",
            MapOf::Buckets => "cannot change the copies of the block map",
        }
    }

    fn current(self, planning: Planning<'_>) -> Result<v1::SliceMap, Unplanned> {
        let (key, format) = match self {
            MapOf::Slices => (slices::KEY, SLICES),
            MapOf::Buckets => (buckets::KEY, BUCKETS),
        };
        require_format(self.what(), format, planning.format()?)?;
        if let Some(ticket) = planning.overlay.writer(Keyspace::Control, key) {
            return Err(Unplanned::Blocked(ticket));
        }
        Ok(value(planning.folded, key)?.unwrap_or_default())
    }

    fn set(self, map: v1::SliceMap) -> Kind {
        match self {
            MapOf::Slices => Kind::SlicesSet(map),
            MapOf::Buckets => Kind::BucketsSet(map),
        }
    }

    /// Returns `None` if the map stays the same. The primary of the cluster then chooses the nodes.
    pub(super) fn with_copies(
        self,
        planning: Planning<'_>,
        copies: u32,
    ) -> Result<Option<Kind>, Unplanned> {
        if self == MapOf::Buckets && copies == 1 {
            let why =
                "two materializers must confirm that an extent is unused before it is deleted";
            let refusal = Refusal::new(Code::Invalid, self.what(), why);
            return Err(refusal.advice("Choose at least 2 copies").into());
        }
        let mut map = self.current(planning)?;
        if map.copies == copies {
            return Ok(None);
        }
        if map.copies == 0 || copies == 0 {
            let (count, bytes) = match self {
                MapOf::Slices => (1, map.slices.iter().map(|it| it.bytes).sum()),
                MapOf::Buckets => (ALL_BUCKETS.len(), 1),
            };
            map.slices = vec![
                v1::Slice {
                    bytes,
                    ..v1::Slice::default()
                };
                count
            ];
        }
        Ok(Some(self.set(v1::SliceMap { copies, ..map })))
    }

    /// Plans a map that the primary has chosen itself. It has the LSN of the map from which it was made.
    pub(crate) fn arrange(
        self,
        planning: Planning<'_>,
        map: &v1::SliceMap,
        context: &Context<'_>,
    ) -> Result<Planned, Unplanned> {
        if self.current(planning)?.lsn != map.lsn {
            let why = "the map has changed in the meantime";
            return Err(Refusal::new(Code::Conflict, self.what(), why).into());
        }
        Ok(fact(context, self.set(map.clone())))
    }
}
