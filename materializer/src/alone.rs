//! A shard for tests, with plans in flight, frames and a fold, but without a log and without the machinery.
use crate::fold::{FoldFrame, Folded, Folder, Halt};
use crate::plan::{self, Context, CopySource, Ids, Overlay, PlanId, Planned, Planning, Unplanned};
use crate::read::{self, At};
use crate::slices::shadow::Shadow;
use crate::view::{MemoryView, Snapshot, View};
use dfs_rpc::caller::Caller;
use dfs_wire::format::FIRST_FORMAT;
use dfs_wire::frame::{FrameDraft, Order, crc32c};
use dfs_wire::v1;
use std::collections::VecDeque;
use std::sync::Arc;

pub(crate) const NODE: u64 = 11;

/// A shard with its only planner.
pub(crate) struct Alone {
    pub(crate) folder: Folder,
    pub(crate) view: Arc<dyn View>,
    pub(crate) overlay: Overlay,
    pub(crate) ids: Ids,
    pub(crate) settings: v1::Settings,
    pub(crate) units: Vec<v1::UnitRef>,
    pub(crate) caller: Caller,
    pub(crate) term: u64,
    /// The number of frames of the term that have a number.
    pub(crate) counted: u64,
    /// The LSN that the next planned record will have.
    pub(crate) next_lsn: u64,
    pub(crate) session: u64,
    pub(crate) group: u64,
    pub(crate) in_flight: VecDeque<(PlanId, Planned)>,
    /// All folded frames, in order.
    pub(crate) frames: Vec<FoldFrame>,
    pub(crate) now_ns: i64,
    shadow: Shadow,
}

pub(crate) fn owner(node_id: u64) -> v1::Owner {
    v1::Owner {
        node_id,
        incarnation: node_id + 100,
    }
}

pub(crate) fn path(path: &str) -> Option<v1::Path> {
    Some(v1::Path {
        path: path.as_bytes().to_vec().into(),
        ..v1::Path::default()
    })
}

pub(crate) fn inline(bytes: &[u8]) -> v1::Content {
    v1::Content {
        size: bytes.len() as u64,
        crc32c: crc32c(bytes),
        inline: bytes.to_vec().into(),
        extents: Vec::new(),
        patches: None,
    }
}

pub(crate) fn op(op: v1::mutate::Op) -> v1::Mutate {
    v1::Mutate {
        op: Some(op),
        if_lsn: None,
        mode_not_chosen: false,
        owner_is_copied: false,
        operation: None,
        stream: None,
    }
}

pub(crate) fn put(at: &str, content: v1::Content) -> v1::mutate::Op {
    v1::mutate::Op::Commit(v1::Commit {
        path: path(at),
        content: Some(content),
        mode: v1::CommitMode::Replace as i32,
        ..v1::Commit::default()
    })
}

/// Makes a directory, and all directories above it.
pub(crate) fn make(at: &str) -> v1::mutate::Op {
    v1::mutate::Op::MakeDirectory(v1::MakeDirectory {
        path: path(at),
        parents: true,
        ..v1::MakeDirectory::default()
    })
}

/// Returns the log time of an LSN in these tests, in which a cut has three records.
pub(crate) fn log_time_us(lsn: u64) -> u64 {
    1_000_000 + (lsn / 3) * 1000
}

impl Alone {
    /// Returns the state after genesis, with one session and one group, on the first format.
    pub(crate) fn new() -> Alone {
        Alone::in_format(FIRST_FORMAT)
    }

    /// Does the same on another format of records.
    pub(crate) fn in_format(format: u32) -> Alone {
        let view: Arc<dyn View> = Arc::new(MemoryView::new());
        let mut alone = Alone {
            folder: Folder::new(view.clone()).unwrap(),
            view,
            overlay: Overlay::default(),
            ids: Ids::resume(&MemoryView::new().snapshot(), 0).unwrap(),
            settings: v1::Settings {
                inline_bytes_max: 4096,
                ..v1::Settings::default()
            },
            units: Vec::new(),
            caller: Caller::asserted("tester", 7, 8),
            term: 0,
            counted: 0,
            next_lsn: 1,
            session: 0,
            group: 0,
            in_flight: VecDeque::new(),
            frames: Vec::new(),
            now_ns: 5_000_000_000,
            shadow: Shadow::new(),
        };
        let (settings, first) = (alone.settings, owner(NODE));
        let genesis = plan::control::genesis_in(format, b"cluster", settings, &[NODE], first);
        alone.fly(genesis);
        alone.land_all();
        alone.term = 1;
        alone.session = alone.open_session(1);
        let mut ids = alone.ids.clone();
        let wanted = v1::Group {
            unit_ids: vec![1],
            ..v1::Group::default()
        };
        let (group, planned) = plan::control::open_group(&alone.context(), &mut ids, wanted);
        (alone.ids, alone.group) = (ids, group);
        alone.fly(planned);
        alone.land_all();
        alone
    }

    /// Returns the record that freezes a closed group.
    pub(crate) fn freeze(&self, group: u64) -> Planned {
        let planning = Planning {
            overlay: &self.overlay,
            folded: self.snapshot(),
        };
        let generation = planning.group(group).unwrap().unwrap().generation + 1;
        let frozen = v1::GroupFrozen { group, generation };
        plan::control::group_frozen(&self.context(), frozen)
    }

    pub(crate) fn context(&self) -> Context<'_> {
        Context {
            shard: 0,
            term: self.term,
            caller: &self.caller,
            now_ns: self.now_ns,
            expiry_us: self.now_ns.unsigned_abs() / 1000,
            slot: None,
            settings: &self.settings,
            units: &self.units,
        }
    }

    pub(crate) fn open_session(&mut self, nonce: u8) -> u64 {
        let request = v1::OpenSession {
            client_nonce: vec![nonce; 16].into(),
        };
        let mut ids = self.ids.clone();
        let planning = Planning {
            overlay: &self.overlay,
            folded: self.folder.snapshot(),
        };
        let session = || ids.allocate();
        match plan::control::open_session(planning, &request, &self.context(), session).unwrap() {
            plan::control::SessionPlan::Open(session) => session,
            plan::control::SessionPlan::Planned { session, planned } => {
                self.ids = ids;
                self.fly(*planned);
                self.land_all();
                session
            }
        }
    }

    /// Plans as a primary does, over the plans in flight.
    pub(crate) fn plan(
        &mut self,
        request: &v1::Mutate,
        source: Option<&CopySource>,
        slot: Option<v1::SlotUse>,
    ) -> Result<Planned, Unplanned> {
        let planning = Planning {
            overlay: &self.overlay,
            folded: self.folder.snapshot(),
        };
        let mut ids = self.ids.clone();
        let context = Context {
            slot,
            ..self.context()
        };
        let plan = |planning: Planning<'_>, ids: &mut Ids| {
            plan::mutate(planning, request, source, &context, ids)
        };
        crate::slices::cold_planner::check(self, plan);
        let planned = plan(planning, &mut ids);
        self.ids = ids;
        planned
    }

    /// Returns the next request of the session's first slot.
    pub(crate) fn slot(&self) -> v1::SlotUse {
        v1::SlotUse {
            session: self.session,
            shard: 0,
            slot: 0,
            seq: self.next_lsn,
            attempt: 1,
            term: self.term,
            newcomer: None,
            follows_redirects: false,
        }
    }

    /// Appends a plan, and returns its LSN, which is the next one.
    pub(crate) fn fly(&mut self, planned: Planned) -> u64 {
        let lsn = self.next_lsn;
        self.overlay
            .add(PlanId(lsn), &planned, self.folder.snapshot())
            .unwrap();
        self.in_flight.push_back((PlanId(lsn), planned));
        self.next_lsn += 1;
        lsn
    }

    /// Plans, appends and folds one request.
    pub(crate) fn act(&mut self, request: v1::mutate::Op) -> Result<u64, Unplanned> {
        let request = op(request);
        loop {
            let planned = self.plan(&request, None, None)?;
            let prepares = planned.prepares;
            let lsn = self.fly(planned);
            self.land_all();
            if !prepares {
                return Ok(lsn);
            }
        }
    }

    /// Does the same for a request of the session.
    pub(crate) fn act_in_session(
        &mut self,
        request: v1::mutate::Op,
    ) -> Result<v1::Done, Unplanned> {
        let slot = self.slot();
        let planned = self.plan(&op(request), None, Some(slot))?;
        let done = planned.done;
        self.fly(planned);
        self.land_all();
        Ok(done)
    }

    /// Switches on a newer format.
    pub(crate) fn raise_format(&mut self, format: u32) {
        let raised = plan::control::format_raised(&self.context(), format);
        self.fly(raised);
        self.land_all();
    }

    /// Does the next background work. Returns false if there is none.
    pub(crate) fn release(&mut self) -> bool {
        let planned = plan::do_leftover(self.snapshot(), &self.context()).unwrap();
        let Some(planned) = planned else {
            return false;
        };
        self.fly(planned);
        self.land_all();
        true
    }

    /// Folds the oldest `records` in flight, and publishes the state. Records that may share a frame are folded in
    /// one frame.
    pub(crate) fn land(&mut self, records: usize) -> Vec<Folded> {
        let mut folded = Vec::new();
        let mut left = records.min(self.in_flight.len());
        while left > 0 {
            let frame = self.next_frame(left);
            left -= frame.frame.header.count as usize;
            folded.push(self.folder.fold(&frame).unwrap());
            self.shadow.fold(&frame);
            self.frames.push(frame);
        }
        self.folder.commit().unwrap();
        if self.frames.len() < 100 || self.frames.len().is_power_of_two() {
            crate::state::row_sum::assert_right(self.snapshot());
            self.shadow.compare_holds(self.snapshot());
        }
        self.settings = crate::state::settings(self.folder.snapshot()).unwrap();
        for done in folded
            .iter()
            .flat_map(|folded| folded.first_lsn..=folded.last_lsn)
        {
            self.overlay.folded(PlanId(done));
        }
        folded
    }

    pub(crate) fn land_all(&mut self) -> Vec<Folded> {
        self.land(usize::MAX)
    }

    /// Returns the oldest record in flight as a frame, together with the following ones if their headers are equal.
    fn next_frame(&mut self, most: usize) -> FoldFrame {
        let (_, first) = self.in_flight.pop_front().unwrap();
        let first_lsn = self.folder.stamp().lsn + 1;
        let mut records = vec![first.encoded.clone()];
        while records.len() < most
            && self.in_flight.front().is_some_and(|(_, next)| {
                (&next.tags, &next.guards_encoded) == (&first.tags, &first.guards_encoded)
            })
        {
            records.push(self.in_flight.pop_front().unwrap().1.encoded);
        }
        let mut order = None;
        if first.ordered {
            self.counted += 1;
            order = Some(Order {
                shard: 0,
                term: self.term,
                n: self.counted,
            });
        }
        frame(first_lsn, &first, order, records)
    }

    pub(crate) fn snapshot(&self) -> &Snapshot {
        self.folder.snapshot()
    }

    pub(crate) fn head(&self) -> At<'_> {
        At::head(self.snapshot())
    }

    pub(crate) fn stat(&self, at: &str) -> Result<v1::Entry, dfs_wire::Refusal> {
        read::stat(self.head(), &path(at).unwrap(), true)
    }

    /// Returns an extent of this session in the open group.
    pub(crate) fn extent(&self, counter: u64, length: u32) -> v1::ExtentRef {
        v1::ExtentRef {
            extent: Some(v1::ExtentId {
                session: self.session,
                counter,
            }),
            group: self.group,
            generation: 0,
            stored_length: length,
            crc32c: counter as u32,
            length,
            ..v1::ExtentRef::default()
        }
    }
}

pub(crate) fn frame(
    first_lsn: u64,
    planned: &Planned,
    order: Option<Order>,
    records: Vec<bytes::Bytes>,
) -> FoldFrame {
    let draft = FrameDraft {
        tags: planned.tags.clone(),
        guards: planned.guards_encoded.clone(),
        order,
        privileged: false,
        records,
    };
    FoldFrame {
        first_lsn,
        log_time_us: log_time_us(first_lsn),
        cut_seq: first_lsn / 3,
        frame: draft.freeze(1, first_lsn, 0),
    }
}

/// Folds frames into another store, and commits where `split` requires it.
pub(crate) fn refold(
    view: Arc<dyn View>,
    frames: &[FoldFrame],
    mut split: impl FnMut(usize) -> bool,
) -> Result<Folder, Halt> {
    let mut folder = Folder::new(view).unwrap();
    for (index, frame) in frames.iter().enumerate() {
        folder.fold(frame)?;
        if split(index) || folder.is_full() {
            folder.commit()?;
        }
    }
    folder.commit()?;
    Ok(folder)
}
