//! Judges FOLD-D2 and FOLD-H2 in all tests of plans: a store without any slice or bucket must fold their records to the same state.
use crate::buckets::BucketMove;
use crate::fold::{FoldFrame, Folder, PartChange};
use crate::plan::{Overlay, Planning, carry};
use crate::state::keys::HOLDS_END;
use crate::state::row_sum::RowSum;
use crate::view::{ALL_BUCKETS, Buckets, KeySet, Keyspace, MemoryView, Read, Snapshot, all_keys};
use bytes::Bytes;
use dfs_wire::frame::FrameDraft;
use dfs_wire::v1;
use prost::Message;
use std::sync::Arc;

/// Longer tests repeat the same kinds of records.
const RECORDS_MAX: u64 = 200;

pub(crate) struct Shadow {
    whole: Folder,
    bare: Folder,
    has_buckets: bool,
    /// The broken build: records carry nothing.
    pub(super) forgets: bool,
}

/// Returns a fold into a new store that lacks these keys.
pub(super) fn without(keys: KeySet) -> Folder {
    let mut folder = Folder::new(Arc::new(MemoryView::new())).unwrap();
    folder.change_part(PartChange::GiveUp(keys)).unwrap();
    folder
}

impl Shadow {
    pub(crate) fn new() -> Shadow {
        let mut shadow = Shadow {
            has_buckets: true,
            ..Shadow::without_buckets()
        };
        let give_up = BucketMove::GiveUp(Buckets::clone(&ALL_BUCKETS));
        shadow
            .bare
            .change_part(PartChange::Buckets(give_up))
            .unwrap();
        shadow
    }

    /// Returns a shadow with an undivided block map.
    pub(super) fn without_buckets() -> Shadow {
        Shadow {
            whole: without(KeySet::new()),
            bare: without(KeySet::from_iter([all_keys()])),
            has_buckets: false,
            forgets: false,
        }
    }

    /// Returns a frame for each record, with its entries. Ignores all frames after one that a test has folded itself.
    pub(crate) fn fold(&mut self, frame: &FoldFrame) -> Vec<FoldFrame> {
        if frame.first_lsn != self.whole.stamp().lsn + 1 || frame.first_lsn > RECORDS_MAX {
            return Vec::new();
        }
        let records = frame.frame.records().unwrap().into_iter();
        records.map(|record| self.fold_one(frame, record)).collect()
    }

    /// Asserts that the buckets have the same holds as a block map that was never divided.
    pub(crate) fn compare_holds(&self, undivided: &Snapshot) {
        let holds = |state: &Snapshot| Vec::from_iter(state.scan(Keyspace::Blocks, &[], HOLDS_END));
        if undivided.stamp.lsn == self.whole.stamp().lsn {
            assert_eq!(holds(self.whole.snapshot()), holds(undivided));
        }
    }

    fn fold_one(&mut self, frame: &FoldFrame, record: Bytes) -> FoldFrame {
        let mut record = v1::Record::decode(record).unwrap();
        if frame.first_lsn == 1 && self.has_buckets {
            let kind = Some(v1::mutation::Kind::BucketsSet(v1::SliceMap::default()));
            record.mutations.push(v1::Mutation { kind });
        }
        let planning = Planning {
            overlay: &Overlay::default(),
            folded: self.whole.snapshot(),
        };
        let kinds = record.mutations.iter().flat_map(|it| &it.kind);
        let carried = carry::entries(planning, kinds.filter(|_| !self.forgets))
            .unwrap()
            .carried;
        let draft = FrameDraft {
            tags: frame.frame.header.tags.clone(),
            guards: frame.frame.header.guards.clone(),
            order: None,
            privileged: false,
            records: vec![
                [record.encode_to_vec(), carried.encode_to_vec()]
                    .concat()
                    .into(),
            ],
        };
        let first_lsn = self.whole.stamp().lsn + 1;
        let single = FoldFrame {
            first_lsn,
            frame: draft.freeze(1, first_lsn, 0),
            ..*frame
        };
        let [whole, bare] = [&mut self.whole, &mut self.bare].map(|folder| {
            folder.fold(&single).unwrap();
            let state = folder.commit().unwrap();
            (state.stamp, RowSum::of(&state).unwrap())
        });
        assert_eq!(whole, bare, "FOLD-D2: an entry is not carried: {record:?}");
        single
    }
}
