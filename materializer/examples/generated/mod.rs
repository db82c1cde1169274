//! Plans, frames and folds generated requests as a primary does, but without a log.
use std::error::Error;
use std::sync::Arc;

use dfs_materializer::fold::{FoldFrame, Folder};
use dfs_materializer::plan::control::SessionPlan;
use dfs_materializer::plan::{self, Context, Ids, Overlay, PlanId, Planned, Planning};
use dfs_materializer::view::View;
use dfs_rpc::caller::Caller;
use dfs_wire::frame::{FrameDraft, Order};
use dfs_wire::v1;
use dfs_wire::v1::redundancy::Rule;
use rustix::time::{ClockId, clock_gettime};

pub(crate) const CLUSTER: &[u8] = b"generated";

pub(crate) struct Bench {
    pub(crate) folder: Folder,
    overlay: Overlay,
    ids: Ids,
    pub(crate) lsn: u64,
    counted: u64,
    pub(crate) settings: v1::Settings,
    /// The CPU time of this thread in µs: plan, frame, fold, commit.
    pub(crate) spent: [f64; 4],
}

impl Bench {
    /// Begins the log of a new cluster.
    pub(crate) fn begin(view: Arc<dyn View>, format: u32) -> Result<Bench, Box<dyn Error>> {
        let folder = Folder::new(view)?;
        let ids = Ids::resume(folder.snapshot(), dfs_wire::CONTROL_SHARD)?;
        let (overlay, settings) = (Overlay::default(), v1::Settings::default());
        let spent = Default::default();
        let mut bench = Bench {
            folder,
            overlay,
            ids,
            lsn: 1,
            counted: 0,
            settings,
            spent,
        };
        let owner = v1::Owner {
            node_id: 1,
            incarnation: 1,
        };
        let genesis = plan::control::genesis_in(format, CLUSTER, settings, &[1], owner);
        bench.land(vec![genesis], false)?;
        Ok(bench)
    }

    /// Folds the plans as one frame. All of them must have the same guards.
    pub(crate) fn land(
        &mut self,
        batch: Vec<Planned>,
        ordered: bool,
    ) -> Result<(), Box<dyn Error>> {
        let start = thread_us();
        let guards = &batch[0].guards_encoded;
        assert!(batch.iter().all(|it| it.guards_encoded == *guards));
        let first_lsn = self.lsn + 1 - batch.len() as u64;
        let order = ordered.then(|| {
            self.counted += 1;
            Order {
                shard: 0,
                term: 1,
                n: self.counted,
            }
        });
        let draft = FrameDraft {
            tags: batch[0].tags.clone(),
            guards: guards.clone(),
            order,
            privileged: false,
            records: batch
                .iter()
                .map(|planned| planned.encoded.clone())
                .collect(),
        };
        let frame = draft.freeze(1, first_lsn, 0);
        let framed = thread_us();
        let log_time_us = first_lsn * 10;
        self.folder.fold(&FoldFrame {
            first_lsn,
            log_time_us,
            cut_seq: first_lsn,
            frame,
        })?;
        let folded = thread_us();
        self.folder.commit()?;
        for lsn in first_lsn..=self.lsn {
            self.overlay.folded(PlanId(lsn));
        }
        self.spent[1] += framed - start;
        self.spent[2] += folded - framed;
        self.spent[3] += thread_us() - folded;
        Ok(())
    }

    pub(crate) fn plan(&mut self, op: v1::mutate::Op, seq: u64) -> Result<Planned, Box<dyn Error>> {
        let start = thread_us();
        let context = context(seq, &self.settings);
        let planning = Planning {
            overlay: &self.overlay,
            folded: self.folder.snapshot(),
        };
        let request = v1::Mutate {
            op: Some(op),
            if_lsn: None,
            mode_not_chosen: false,
            owner_is_copied: false,
            operation: None,
            stream: None,
        };
        let planned = plan::mutate(planning, &request, None, &context, &mut self.ids)
            .map_err(|unplanned| format!("{unplanned:?}"))?;
        self.lsn += 1;
        self.overlay
            .add(PlanId(self.lsn), &planned, self.folder.snapshot())?;
        self.spent[0] += thread_us() - start;
        Ok(planned)
    }

    pub(crate) fn open_session(&mut self) -> Result<u64, Box<dyn Error>> {
        let settings = self.settings;
        let context = context(0, &settings);
        let open = v1::OpenSession {
            client_nonce: vec![1; 16].into(),
        };
        let planning = Planning {
            overlay: &self.overlay,
            folded: self.folder.snapshot(),
        };
        let opened = plan::control::open_session(planning, &open, &context, || self.ids.allocate());
        let Ok(SessionPlan::Planned { session, planned }) = opened else {
            return Err("the session is not opened".into());
        };
        self.lsn += 1;
        self.land(vec![*planned], true)?;
        Ok(session)
    }

    /// Opens a group of units with a copy on each.
    pub(crate) fn open_group(&mut self, unit_ids: &[u64]) -> Result<u64, Box<dyn Error>> {
        let settings = self.settings;
        let wanted = v1::Group {
            unit_ids: unit_ids.to_vec(),
            redundancy: Some(v1::Redundancy {
                rule: Some(Rule::Replicated(unit_ids.len() as u32)),
            }),
            ..v1::Group::default()
        };
        let (group, planned) =
            plan::control::open_group(&context(0, &settings), &mut self.ids, wanted);
        self.lsn += 1;
        self.land(vec![planned], true)?;
        Ok(group)
    }
}

pub(crate) fn context(seq: u64, settings: &v1::Settings) -> Context<'_> {
    let slot = v1::SlotUse {
        session: 2,
        slot: (seq % 64) as u32,
        seq,
        attempt: 1,
        term: 1,
        ..v1::SlotUse::default()
    };
    Context {
        shard: 0,
        term: 1,
        caller: Caller::own(),
        now_ns: seq as i64,
        expiry_us: 0,
        slot: Some(slot),
        settings,
        units: &[],
    }
}

/// Returns the CPU time of this thread.
fn thread_us() -> f64 {
    let now = clock_gettime(ClockId::ThreadCPUTime);
    now.tv_sec as f64 * 1e6 + now.tv_nsec as f64 / 1e3
}

pub(crate) fn extent(session: u64, group: u64, counter: u64, bytes: u32) -> v1::ExtentRef {
    v1::ExtentRef {
        extent: Some(v1::ExtentId { session, counter }),
        group,
        generation: 0,
        stored_length: bytes,
        crc32c: counter as u32,
        length: bytes,
        ..v1::ExtentRef::default()
    }
}
