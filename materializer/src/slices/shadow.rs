//! Judges FOLD-D2 in all tests of plans: a store without any slice must fold their records to the same state.
use crate::fold::{FoldFrame, Folder, PartChange};
use crate::plan::{Overlay, Planning, carry};
use crate::state::row_sum::RowSum;
use crate::view::{KeySet, MemoryView, all_keys};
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
        Shadow {
            whole: without(KeySet::new()),
            bare: without(KeySet::from_iter([all_keys()])),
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

    fn fold_one(&mut self, frame: &FoldFrame, record: Bytes) -> FoldFrame {
        let record = v1::Record::decode(record).unwrap();
        let planning = Planning {
            overlay: &Overlay::default(),
            folded: self.whole.snapshot(),
        };
        let kinds = record.mutations.iter().flat_map(|it| &it.kind);
        let carried = carry::entries(planning, kinds.filter(|_| !self.forgets)).unwrap();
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
