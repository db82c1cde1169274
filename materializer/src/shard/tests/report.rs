//! Describes the actions of a shard in words.
use crate::shard::{Action, Task};
use dfs_log::Draft;
use dfs_wire::v1;
use dfs_wire::v1::answer::Body;
use dfs_wire::v1::slot_result::Outcome;
use prost::Message;

/// Returns `None` for an action that scenarios need not mention.
pub(super) fn of(action: &Action<String>) -> Option<String> {
    let report = match action {
        Action::Answer(who, Ok(answered)) => {
            let lsn = answered.lsn;
            match &answered.body {
                Body::Session(granted) => {
                    let v1::SessionGranted { session, term, .. } = granted;
                    format!("{who}: session {session} in term {term}, true at {lsn}")
                }
                Body::Begun(begun) => {
                    let session = begun.session.unwrap_or_default().session;
                    format!("{who}: done at {lsn}, in session {session}")
                }
                _ => format!("{who}: done at {lsn}"),
            }
        }
        Action::Answer(who, Err(refusal)) => {
            let (code, lsn) = (refusal.code(), refusal.get().lsn);
            let cause = match refusal.state_cause() {
                v1::StateCause::NotMade => "; not made",
                _ => "",
            };
            format!("{who}: {code:?} at {lsn}, {refusal}{cause}")
        }
        Action::Append { lane, draft, .. } => {
            format!("append to lane {}: {}", lane.0, record(draft))
        }
        Action::CloseLane(lane) => format!("close lane {}", lane.0),
        Action::ForgetLane(lane) => format!("forget lane {}", lane.0),
        Action::Begin(task) => task_of(task),
        Action::Stand(standing) => {
            let term = standing.term.map_or(0, |term| term.lsn);
            format!("stand as {} in term {term}", standing.role.as_str())
        }
        Action::StepDown(stepped_down) => format!("stepped down: {stepped_down}"),
        Action::Say(note) => format!("say {note:?}"),
        Action::SettingsChanged { lsn } => format!("settings have changed at {lsn}"),
        Action::Doubt(doubt) => format!("doubt: {doubt:?}"),
        Action::GiveUp(suspect) => format!("give up the state: {suspect:?}"),
        Action::TrustStore => "trust the store".to_owned(),
        Action::Proved => "the state is proved".to_owned(),
        Action::Trace(..) => return None,
    };
    Some(report)
}

fn task_of(task: &Task) -> String {
    match task {
        Task::OpenLane(claim) => format!("open a lane: {claim:?}"),
        Task::OpenDigestLane => "open a lane for digests".to_owned(),
        Task::AskEnd { .. } => "ask for the end".to_owned(),
        Task::Fetch(_) => "fetch entries".to_owned(),
        Task::Rest { us } => format!("rest for {us} µs"),
        Task::Probe(_) => "ask if the sequencer answers".to_owned(),
        Task::Refold { lsn, .. } => format!("fold again to {lsn}"),
        Task::TakeSnapshot { folded, .. } => format!("take a snapshot of {}", folded.stamp.lsn),
        Task::RegisterSnapshot { taken, .. } => format!("register the snapshot of {}", taken.lsn),
    }
}

/// Returns the kinds of the record's mutations, and the result for its slot.
fn record(draft: &Draft) -> String {
    let record = v1::Record::decode(draft.record.clone()).unwrap();
    let kind = |mutation: &v1::Mutation| {
        let kind = format!("{:?}", mutation.kind.as_ref().unwrap());
        kind.split('(').next().unwrap_or_default().to_owned()
    };
    let mut parts: Vec<String> = record.mutations.iter().map(kind).collect();
    if let Some(done) = &record.slot {
        let v1::SlotDone { slot, seq, .. } = done;
        let result = done
            .result
            .as_ref()
            .and_then(|result| result.outcome.as_ref());
        parts.push(match result {
            Some(Outcome::Refusal(refusal)) => {
                format!("slot {slot}/{seq} refused: {}", refusal.what)
            }
            _ => format!("slot {slot}/{seq} done"),
        });
    }
    parts.join(", ")
}
