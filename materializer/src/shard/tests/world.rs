//! A simulated node of a shard with its log. The scenario decides when the appended records are folded.
use super::report;
use crate::alone::{owner, path};
use crate::control::ExpiryTime;
use crate::control::terms::Claim;
use crate::fold::{FoldFrame, Folded, Folder};
use crate::plan::{PlanId, Planned, control};
use crate::shard::{
    Action, Appended, Arrival, Clocks, Input, Landed, Lane, Own, Shard, SnapshotPolicy, Task,
    Waiter, Work,
};
use crate::shard::{ExternalState, Step};
use crate::view::MemoryView;
use bytes::Bytes;
use dfs_log::Draft;
use dfs_rpc::caller::Caller;
use dfs_wire::format::FORMAT;
use dfs_wire::frame::{FrameDraft, Order};
use dfs_wire::v1::answer::Body;
use dfs_wire::v1::mutate::Op;
use dfs_wire::v1::mutation::Kind;
use dfs_wire::v1::slot_result::Outcome;
use dfs_wire::{CONTROL_SHARD, Code, Refusal, Tag, v1};
use prost::Message;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

const NODE: u64 = 1;
/// The name of the client that ends its session. The answer to this request mentions no change.
const GOODBYE: &str = "goodbye";
/// The deadline of every request.
const DEADLINE_US: u64 = 60_000_000;

pub(super) struct World {
    shard: Shard<String>,
    folder: Folder,
    clocks: Clocks,
    external: ExternalState,
    /// Records that are appended but not cut.
    in_flight: VecDeque<Record>,
    /// The number of records in each lane so far.
    lanes: BTreeMap<u64, u64>,
    /// The number of counted frames in the last term, and this term.
    counted: (u64, u64),
    window_is_full: bool,
    lost: Option<Lane>,
    claim: Option<Claim>,
    probed: Option<PlanId>,
    round: u64,
    sessions: BTreeMap<String, v1::SessionGranted>,
    report: Vec<String>,
    /// The lanes that accept no more records.
    closed: BTreeSet<u64>,
    /// The client's nonce for each session.
    nonces: BTreeMap<u64, Bytes>,
    /// The LSN at which each request took effect, by the client's nonce, slot and number.
    done: BTreeMap<(Bytes, u32, u64), u64>,
    /// The end of the log at the first attempt of a new client's request.
    since: BTreeMap<(Bytes, u32, u64), u64>,
    /// The number of requests that are not answered yet.
    pub(super) unanswered: i64,
}

struct Record {
    own: Option<(Lane, u64)>,
    draft: Draft,
}

impl World {
    pub(super) fn new() -> World {
        World::of_shard(CONTROL_SHARD)
    }

    fn of_shard(shard: u64) -> World {
        let folder = Folder::new(Arc::new(MemoryView::new())).unwrap();
        let settings = v1::Settings {
            replicas: 2,
            lease_us: 10_000_000,
            inline_bytes_max: 4096,
            ..v1::Settings::default()
        };
        let own = Own {
            shard,
            owner: owner(NODE),
            cluster_id: b"a cluster of 16B"[..].into(),
            settings,
            has_units: false,
            snapshots: SnapshotPolicy::default(),
            begun_lsn: 0,
            dir: None,
        };
        let clocks = Clocks {
            now_us: 0,
            wall_us: 1_000_000_000,
            sequencer_us: None,
        };
        let shard = Shard::open(own, folder.snapshot().clone(), None, clocks).unwrap();
        let mut world = World {
            shard,
            folder,
            clocks,
            external: ExternalState::default(),
            in_flight: VecDeque::new(),
            lanes: BTreeMap::new(),
            counted: (0, 0),
            window_is_full: false,
            lost: None,
            claim: None,
            probed: None,
            round: 0,
            sessions: BTreeMap::new(),
            report: Vec::new(),
            closed: BTreeSet::new(),
            nonces: BTreeMap::new(),
            done: BTreeMap::new(),
            since: BTreeMap::new(),
            unanswered: 0,
        };
        world.set_member(NODE, false);
        world
    }

    pub(super) fn take_told(&mut self) -> Vec<String> {
        std::mem::take(&mut self.report)
    }

    /// Opens the lane that a campaign waits for, or the lane of the term.
    pub(super) fn open_lane(&mut self) {
        if self.claim.is_some() {
            let next = 1 + self.lanes.len() as u64 + self.closed.len() as u64;
            self.act(&format!("lane {next} is open"));
        }
    }

    pub(super) fn lose_lane(&mut self) {
        self.lost = self.shard.lane();
    }

    /// Carries out the event that a line describes.
    pub(super) fn act(&mut self, line: &str) {
        let words: Vec<&str> = line.split_whitespace().collect();
        match words[..] {
            ["all", "understand", "format", format] => {
                let format = number(format) as u32;
                self.look(|external| Arc::make_mut(&mut external.members).format = format);
            }
            ["the", "expiry", "time", "is", "now"] => {
                let now_us = self.clocks.wall_us;
                self.look(|external| {
                    external.expiry = ExpiryTime {
                        now_us,
                        noted_us: now_us,
                        ..ExpiryTime::default()
                    };
                });
            }
            ["the", "log", "is", "followed"] => {
                let next_lsn = self.folder.stamp().lsn + 1;
                self.look(|external| external.stuck = None);
                self.step(Input::Followed {
                    next_lsn,
                    promotion: None,
                });
                self.turn(0);
            }
            ["the", "log", "cannot", "be", "read"] => {
                let lost = Refusal::new(Code::Lost, "the log", "a range of it is gone");
                self.look(|external| external.stuck = Some(lost));
                self.step(Input::Unreadable);
            }
            ["wait", count, unit] => self.wait(number(count), unit),
            ["lane", lane, "is", "open"] => {
                let claim = self.claim.take().expect("a lane that was asked for");
                let lane = Some(Lane(number(lane)));
                self.step(Input::Claimed { claim, lane });
            }
            ["lane", lane, "is", "lost"] => self.lost = Some(Lane(number(lane))),
            ["the", "sequencer", "answers"] | ["the", "sequencer", "is", "silent"] => {
                let ticket = self.probed.take().expect("a question");
                let answers = words[2] == "answers";
                self.step(Input::Probed { ticket, answers });
            }
            ["cut"] => self.cut(usize::MAX),
            ["cut", count] => self.cut(number(count) as usize),
            ["the", "end", "is", "heard"] => self.hear_end(0),
            ["the", "end", "is", "heard,", count, "records", "ahead"] => {
                self.hear_end(number(count));
            }
            ["node", node, "joins"] => self.set_member(number(node), false),
            ["node", node, "is", "gone"] => self.set_member(number(node), true),
            ["node", node, "takes", "the", "shard"] => self.take_shard(number(node)),
            ["the", "store", "is", "full"] => self.look(|external| external.store.is_full = true),
            ["the", "store", "has", "room"] => self.look(|external| external.store.is_full = false),
            ["the", "units", "are", "full"] => self.look(|external| external.lane_is_full = true),
            ["the", "window", "is", "full"] => self.window_is_full = true,
            ["the", "window", "is", "open"] => self.window_is_full = false,
            _ => self.act_of_shards(&words),
        }
    }

    /// Carries out the events of a cluster with several shards.
    fn act_of_shards(&mut self, words: &[&str]) {
        let draft = match *words {
            ["this", "is", "shard", shard] => {
                *self = World::of_shard(number(shard));
                return;
            }
            ["the", "last", "record", "is", "promoted"] => {
                let stamp = self.folder.stamp();
                self.shard.log.promotion = Some(v1::Renewal {
                    from_lsn: stamp.lsn,
                    log_time_us: stamp.log_time_us,
                    ..v1::Renewal::default()
                });
                return;
            }
            ["node", node, "makes", "the", "cluster"] => {
                let (own, node) = (&self.shard.own, number(node));
                let genesis = control::genesis(&own.cluster_id, own.settings, &[node], owner(node));
                draft_of(genesis)
            }
            ["node", node, "is", "given", "shard", shard] => {
                let (shard, owner) = (number(shard), owner(number(node)));
                draft_of(control::term_taken_over(shard, self.term_of(shard), owner))
            }
            ["a", "shard", "is", "split", "off"] => split_off(),
            ["shard", "0", "opens", "session", session, "for", who] => {
                let (session, shard) = (number(session), self.shard.own.shard);
                let granted = v1::SessionGranted {
                    session,
                    shard,
                    term: self.term_of(shard),
                    ..v1::SessionGranted::default()
                };
                self.sessions.insert(who.to_owned(), granted);
                session_opened(session, who)
            }
            _ => return self.act_of_client(words),
        };
        self.in_flight.push_back(Record { own: None, draft });
    }

    /// Returns 0 if the shard has no term yet.
    fn term_of(&self, shard: u64) -> u64 {
        let term = crate::state::term(self.folder.snapshot(), shard);
        term.unwrap().map_or(0, |term| term.lsn)
    }

    fn act_of_client(&mut self, words: &[&str]) {
        match *words {
            [who, "opens", "a", "session"] => {
                let client_nonce = nonce(who);
                self.ask(who, Work::OpenSession(v1::OpenSession { client_nonce }));
            }
            [who, "keeps", "the", "session"] => {
                let session = self.sessions[who].session;
                self.ask(who, Work::KeepSession(session));
            }
            [who, "says", "goodbye"] => {
                let session = self.sessions[who].session;
                self.ask(GOODBYE, Work::CloseSession(session));
            }
            [who, "asks", "for", "groups"] => self.ask(who, Work::Place(v1::Place::default())),
            [who, slot, "changes", "settings"] => {
                let slot = self.slot(who, slot);
                self.mutate(who, slot, Op::SetSettings(v1::SetSettings::default()));
            }
            [who, slot, "makes", name] => {
                let slot = self.slot(who, slot);
                self.mutate(who, slot, make(name));
            }
            ["newcomer", who, slot, "makes", name] => {
                let slot = self.newcomers_slot(who, slot);
                self.mutate(who, slot, make(name));
            }
            // The client knows a record that is not folded on this node.
            ["early", "newcomer", who, slot, "makes", name] => {
                let slot = self.newcomers_slot(who, slot);
                let term = slot.term + 1;
                self.mutate(who, v1::SlotUse { term, ..slot }, make(name));
            }
            [who, slot, "removes", name] => {
                let remove = v1::Remove {
                    path: path(name),
                    recursive: false,
                };
                let slot = self.slot(who, slot);
                self.mutate(who, slot, Op::Remove(remove));
            }
            _ => panic!("nobody knows what this is: {words:?}"),
        }
    }

    fn wait(&mut self, count: u64, unit: &str) {
        let us = match unit {
            "ms" => count * 1000,
            "s" => count * 1_000_000,
            _ => panic!("no unit of time: {unit}"),
        };
        // The time advances in small steps, as in the machinery. Otherwise the process would seem to have been
        // suspended.
        let mut left_us = us;
        while left_us > 0 {
            let turn_us = left_us.min(500_000);
            self.turn(turn_us);
            left_us -= turn_us;
        }
    }

    fn turn(&mut self, after_us: u64) {
        self.clocks.now_us += after_us;
        self.clocks.wall_us += after_us;
        let why = || Refusal::new(Code::State, "the lane", "it was sealed");
        let lost = self.lost.take().map(|lane| (lane, why()));
        self.step(Input::Turn { lost });
        self.plan();
    }

    fn plan(&mut self) {
        while self.shard.has_plans() {
            self.step(Input::Plan);
        }
    }

    fn look(&mut self, change: impl FnOnce(&mut ExternalState)) {
        change(&mut self.external);
        self.step(Input::ExternalState(self.external.clone()));
    }

    fn set_member(&mut self, node_id: u64, gone: bool) {
        let v1::Owner { incarnation, .. } = owner(node_id);
        self.look(|external| {
            let members = Arc::make_mut(&mut external.members);
            members.members.retain(|member| member.node_id != node_id);
            members.members.push(v1::Member {
                node_id,
                incarnation,
                gone,
                address: format!("node-{node_id}"),
                roles: vec!["materializer".into()],
                format: FORMAT,
                ..v1::Member::default()
            });
        });
    }

    fn ask(&mut self, who: &str, work: Work) {
        self.unanswered += 1;
        let waiter = Waiter {
            requester: who.to_owned(),
            deadline_us: self.clocks.now_us + DEADLINE_US,
            trace: None,
        };
        self.step(Input::Arrived(Arrival {
            work,
            caller: Caller::own().clone(),
            waiter: Some(waiter),
        }));
        self.plan();
    }

    /// Converts `slot/seq/attempt`. The request is routed by the term that the client knows.
    fn slot(&self, who: &str, slot: &str) -> v1::SlotUse {
        let granted = &self.sessions[who];
        v1::SlotUse {
            session: granted.session,
            shard: granted.shard,
            term: granted.term,
            ..slot_of(slot)
        }
    }

    /// Does the same for a client that knows only its nonce and the end of the log.
    fn newcomers_slot(&mut self, who: &str, slot: &str) -> v1::SlotUse {
        let (slot, end_lsn) = (slot_of(slot), self.folder.stamp().lsn);
        let first = (nonce(who), slot.slot, slot.seq);
        let since_lsn = *self.since.entry(first).or_insert(end_lsn);
        let nonce = u128::from_be_bytes(nonce(who)[..].try_into().unwrap());
        v1::SlotUse {
            term: end_lsn,
            newcomer: Some(v1::Newcomer::new(nonce, since_lsn)),
            ..slot
        }
    }

    fn mutate(&mut self, who: &str, slot: v1::SlotUse, op: Op) {
        let request = v1::Mutate {
            op: Some(op),
            if_lsn: None,
            mode_not_chosen: false,
            owner_is_copied: false,
            operation: None,
            stream: None,
        };
        self.ask(
            who,
            Work::Mutate {
                request: Box::new(request),
                source: None,
                slot: Some(slot),
            },
        );
    }

    fn hear_end(&mut self, ahead: u64) {
        let next_lsn = self.folder.stamp().lsn + 1 + ahead;
        let round = self.round;
        self.step(Input::End { round, next_lsn });
    }

    /// Appends another node's `TermStarted` after everything in flight.
    fn take_shard(&mut self, node_id: u64) {
        let prev_term = self.term_of(CONTROL_SHARD);
        let planned = control::term_started(CONTROL_SHARD, prev_term, owner(node_id));
        let draft = draft_of(planned);
        self.in_flight.push_back(Record { own: None, draft });
    }

    /// Folds the oldest records in flight, each in its own frame.
    fn cut(&mut self, records: usize) {
        let mut frames = Vec::new();
        for _ in 0..records.min(self.in_flight.len()) {
            let Record { own, draft } = self.in_flight.pop_front().unwrap();
            let first_lsn = self.folder.stamp().lsn + 1;
            let frame = self.frame(first_lsn, draft);
            let bytes = frame.frame.bytes().len() as u64;
            let folded = self.folder.fold(&frame).unwrap();
            self.note_done(&folded);
            frames.push(Landed { own, bytes, folded });
        }
        let newest = self.folder.commit().unwrap();
        self.step(Input::Folded { newest, frames });
        self.plan();
    }

    /// FOLD-S3: checks that a request of a slot takes effect only once.
    fn note_done(&mut self, folded: &Folded) {
        for (_, mutation) in &folded.control {
            if let Some(Kind::SessionOpened(opened)) = &mutation.kind {
                let nonce = opened.client_nonce.clone();
                self.nonces.insert(opened.session, nonce);
            }
        }
        for (lsn, slot) in &folded.slots {
            let result = slot
                .result
                .as_ref()
                .and_then(|result| result.outcome.as_ref());
            if let Some(Outcome::Done(_)) = result {
                let nonce = self.nonces[&slot.session].clone();
                let request = (nonce, slot.slot, slot.seq);
                let first = self.done.insert(request.clone(), *lsn);
                assert_eq!(first, None, "{request:?} took effect again at {lsn}");
            }
        }
    }

    fn frame(&mut self, first_lsn: u64, draft: Draft) -> FoldFrame {
        let order = draft.order.map(|(shard, term)| {
            let (last_term, counted) = self.counted;
            let n = if last_term == term { counted + 1 } else { 1 };
            self.counted = (term, n);
            Order { shard, term, n }
        });
        let frozen = FrameDraft {
            tags: draft.tags,
            guards: draft.guards,
            order,
            privileged: draft.privileged,
            records: vec![draft.record],
        };
        FoldFrame {
            first_lsn,
            log_time_us: self.clocks.wall_us + first_lsn,
            cut_seq: first_lsn,
            frame: frozen.freeze(1, first_lsn, 0),
        }
    }

    fn step(&mut self, input: Input<String>) {
        let mut next = Some(input);
        while let Some(input) = next.take() {
            let mut actions = Vec::new();
            let done = self.shard.step(self.clocks, input, &mut actions);
            done.expect("the role goes on");
            for action in actions {
                self.report.extend(report::of(&action));
                if let Some(outcome) = self.carry_out(action) {
                    next = Some(outcome);
                }
            }
        }
    }

    fn carry_out(&mut self, action: Action<String>) -> Option<Input<String>> {
        match action {
            Action::Append { lane, draft, .. } => {
                return Some(Input::Appended(self.append(lane, draft)));
            }
            Action::Answer(who, outcome) => {
                self.unanswered -= 1;
                match outcome.map(|answered| (answered.body, answered.lsn)) {
                    Ok((Body::Session(granted), _)) => _ = self.sessions.insert(who, granted),
                    Ok((Body::Begun(begun), lsn)) => {
                        self.check_done(lsn);
                        self.sessions.insert(who, begun.session.unwrap());
                    }
                    Ok((Body::Done(_), lsn)) if who != GOODBYE => self.check_done(lsn),
                    _ => {}
                }
            }
            Action::Begin(Task::OpenLane(claim)) => self.claim = Some(claim),
            Action::Begin(Task::AskEnd { round }) => self.round = round,
            Action::Begin(Task::Probe(ticket)) => self.probed = Some(ticket),
            Action::CloseLane(lane) | Action::ForgetLane(lane) => _ = self.closed.insert(lane.0),
            Action::Trace(_, Step::Ended) => panic!("nothing is sampled here"),
            _ => {}
        }
        None
    }

    fn check_done(&self, lsn: u64) {
        let is_true = self.done.values().any(|done_lsn| *done_lsn == lsn);
        assert!(is_true, "nothing was done at {lsn}");
    }

    fn append(&mut self, lane: Lane, draft: Draft) -> Appended {
        if self.window_is_full {
            self.report.push("(the window is full)".to_owned());
            return Appended::Full;
        }
        assert!(!self.closed.contains(&lane.0), "{lane:?} takes no more");
        let next = self.lanes.entry(lane.0).or_default();
        let nth = *next;
        *next += 1;
        let own = Some((lane, nth));
        self.in_flight.push_back(Record { own, draft });
        Appended::Taken { nth }
    }
}

fn draft_of(planned: Planned) -> Draft {
    Draft {
        tags: planned.tags,
        guards: planned.guards_encoded,
        order: None,
        record: planned.encoded,
        privileged: true,
        trace: None,
    }
}

fn session_opened(session: u64, who: &str) -> Draft {
    fact(Kind::SessionOpened(v1::SessionOpened {
        session,
        client_nonce: nonce(who),
        ..v1::SessionOpened::default()
    }))
}

/// Gives `/b` and the following paths to this node.
fn split_off() -> Draft {
    let second = v1::Shard {
        id: 1,
        first_path: "b".into(),
        node_id: NODE,
        ..v1::Shard::default()
    };
    fact(Kind::ShardsSet(v1::ShardMap {
        shards: vec![v1::Shard::default(), second],
        ..v1::ShardMap::default()
    }))
}

fn fact(kind: Kind) -> Draft {
    let kind = Some(kind);
    let record = v1::Record {
        mutations: vec![v1::Mutation { kind }],
        ..v1::Record::default()
    };
    Draft {
        tags: vec![Tag::CONTROL],
        guards: Bytes::new(),
        order: None,
        record: record.encode_to_vec().into(),
        privileged: true,
        trace: None,
    }
}

fn nonce(who: &str) -> Bytes {
    who.bytes().cycle().take(16).collect()
}

fn slot_of(words: &str) -> v1::SlotUse {
    let numbers: Vec<u64> = words.split('/').map(number).collect();
    let [slot, seq, attempt] = numbers[..] else {
        panic!("slot/seq/attempt: {words}")
    };
    v1::SlotUse {
        slot: slot as u32,
        seq,
        attempt: attempt as u32,
        ..v1::SlotUse::default()
    }
}

fn make(name: &str) -> Op {
    Op::MakeDirectory(v1::MakeDirectory {
        path: path(name),
        ..v1::MakeDirectory::default()
    })
}

fn number(word: &str) -> u64 {
    word.parse().unwrap_or_else(|_| panic!("no number: {word}"))
}
