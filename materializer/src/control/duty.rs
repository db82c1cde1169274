//! Records of CONTROL that become due without a request.
use crate::plan::{Context, Ids, Planned, control};
use dfs_wire::v1;

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Duty {
    /// FOLD-C1: advances the log time of an idle log.
    Tick,
    /// Ends one session. Used below format 4.
    Expire(u64),
    EndSessions(Vec<u64>),
    /// Forgets the results of sessions that ended up to this LSN.
    ForgetResults(u64),
    AddReplica(u64),
    RemoveReplica(u64),
    OpenGroup(v1::Group),
    CloseGroup(u64),
    MoveFloor(u64),
    /// Records how far the time that decides about deletions has advanced, in µs.
    NoteExpiry(u64),
    RaiseFormat(u32),
    RecordCheckpoint(Box<v1::Checkpoint>),
    ChooseUnits(v1::UnitsChosen),
    FreezeGroup(v1::GroupFrozen),
    ChangeUnits(v1::UnitsChanged),
    /// Ends a conversion or a merge. It is cancelled if its file cannot be found any more.
    EndJob(v1::ConversionEnded),
}

impl Duty {
    pub(crate) fn plan(&self, context: &Context<'_>, ids: &mut Ids) -> Planned {
        match self {
            Duty::Tick => control::tick(context),
            Duty::Expire(session) => control::expire_session(context, *session),
            Duty::EndSessions(sessions) => control::end_sessions(context, sessions.clone()),
            Duty::ForgetResults(until_lsn) => control::forget_results(context, *until_lsn),
            Duty::AddReplica(node) => control::replica_added(context, *node),
            Duty::RemoveReplica(node) => control::replica_removed(context, *node),
            Duty::OpenGroup(group) => control::open_group(context, ids, group.clone()).1,
            Duty::CloseGroup(group) => control::close_group(context, *group),
            Duty::MoveFloor(lsn) => control::floor_moved(context, *lsn),
            Duty::NoteExpiry(us) => control::expiry_noted(context, *us),
            Duty::RaiseFormat(format) => control::format_raised(context, *format),
            Duty::RecordCheckpoint(signed) => control::checkpoint(context, signed.clone()),
            Duty::ChooseUnits(chosen) => control::units_chosen(context, chosen.clone()),
            Duty::FreezeGroup(frozen) => control::group_frozen(context, *frozen),
            Duty::ChangeUnits(changed) => control::units_changed(context, changed.clone()),
            Duty::EndJob(ended) => control::job_ended(context, *ended),
        }
    }

    /// Returns the group that this duty closes, or whose units it changes.
    pub(crate) fn changed(&self) -> Option<u64> {
        match self {
            Duty::CloseGroup(group) => Some(*group),
            Duty::ChooseUnits(chosen) => Some(chosen.group),
            Duty::FreezeGroup(frozen) => Some(frozen.group),
            Duty::ChangeUnits(changed) => Some(changed.group),
            _ => None,
        }
    }
}
