//! Makes, changes, moves and removes a named pin (FOLD-K1, FOLD-K7).
use super::{Plan, branch, safe_mode, stream_step};
use crate::control::placing;
use crate::plan::draft::RecordDraft;
use crate::plan::pins::default_budget;
use crate::plan::{Planned, Unplanned};
use crate::state;
use crate::state::walk::{self, Operation};
use dfs_wire::format::PINS;
use dfs_wire::objects::EVENT_TARGET;
use dfs_wire::pins::{
    NAME_BYTES_MAX, POSITION_BYTES_MAX, SETTINGS_BYTES_MAX, TARGET_BYTES_MAX, check_name,
};
use dfs_wire::v1::change_pin::Change;
use dfs_wire::v1::mutation::Kind;
use dfs_wire::v1::{NamedPinKind, PinPolicy, PinState, UserRole};
use dfs_wire::{Code, Refusal, settings, v1};

/// The most point pins that users can make, and the most of all schedules together, because one row has all their LSNs.
const POINTS_MAX: usize = 1024;
/// Every status lists all range pins, and the primary looks at all schedules every second.
const OTHERS_MAX: usize = 256;
/// The name of a schedule leaves space for `-` and a number in the names of its snapshots.
const SCHEDULE_NAME_BYTES_MAX: usize = NAME_BYTES_MAX - 13;

/// A change of one pin.
struct Changing<'a> {
    plan: &'a Plan<'a>,
    id: v1::PinId,
    what: String,
}

pub(crate) fn plan(plan: &Plan<'_>, op: &v1::ChangePin) -> Result<Planned, Unplanned> {
    let changing = Changing::new(plan, op)?;
    if let (NamedPinKind::Stream, Some(Change::Remove(_))) = (changing.id.kind(), &op.change)
        && let Some(cleared) = stream_step::clear(plan, changing.own_pin()?)?
    {
        return Ok(cleared);
    }
    let mut draft = RecordDraft::default();
    let set = |pin| Kind::PinSet(Box::new(pin));
    let kind = match &op.change {
        Some(Change::Create(create)) => set(changing.create(create, &mut draft)?),
        Some(Change::Set(options)) => set(changing.set(options)?),
        Some(Change::Advance(to)) => Kind::PinAdvanced(changing.advance(to)?),
        Some(Change::Seek(to)) => set(changing.seek(to, &mut draft)?),
        Some(Change::Remove(_)) => Kind::PinRemoved(changing.remove()?),
        None => return Err(changing.invalid("this build does not know the change")),
    };
    draft.push(kind);
    plan.finish_as(&changing.what, draft)
}

/// Refuses the change unless the pin has this version; 0: unless there is no pin.
pub(crate) fn check_version(
    plan: &Plan<'_>,
    op: &v1::ChangePin,
    if_lsn: u64,
) -> Result<(), Unplanned> {
    let changing = Changing::new(plan, op)?;
    let pin = match plan.planning.pin(&changing.id)? {
        None if if_lsn == 0 => return Ok(()),
        Some(pin) if pin.version == if_lsn => return Ok(()),
        _ => changing.own_pin()?,
    };
    if let Some(Change::Advance(_)) = op.change {
        changing.check_active(&pin)?;
    }
    let why = format!("its version is LSN {}, not {if_lsn}", pin.version);
    let refusal = changing.refuse(Code::Conflict, why);
    Err(refusal
        .advice("Somebody else has moved the pin: read it again")
        .into())
}

impl<'a> Changing<'a> {
    fn new(plan: &'a Plan<'_>, op: &v1::ChangePin) -> Result<Changing<'a>, Unplanned> {
        let id = op.id.clone().unwrap_or_default();
        let verb = match op.change {
            Some(Change::Create(_)) => "create",
            Some(Change::Advance(_) | Change::Seek(_)) => "move",
            Some(Change::Remove(_)) => "delete",
            Some(Change::Set(_)) | None => "change",
        };
        let kind = id.kind().word();
        let bad_name = |why| Refusal::new(Code::Invalid, format!("cannot {verb} a {kind}"), why);
        check_name(&id.name).map_err(bad_name)?;
        let what = format!("cannot {verb} {id}");
        match id.kind() {
            NamedPinKind::Stream | NamedPinKind::Mirror => stream_step::check_allowed(plan, &what)?,
            _ => placing::require_format(&what, PINS, plan.planning.format()?)?,
        }
        let changing = Changing { plan, id, what };
        match changing.id.kind() {
            NamedPinKind::Unspecified => Err(changing.invalid("this build does not know its kind")),
            _ => Ok(changing),
        }
    }

    fn refuse(&self, code: Code, why: impl Into<String>) -> Refusal {
        Refusal::new(code, &self.what, why)
    }

    fn invalid(&self, why: impl Into<String>) -> Unplanned {
        self.refuse(Code::Invalid, why).into()
    }

    fn need_operator(&self, action: &str) -> Result<(), Refusal> {
        self.plan.context.caller.require(UserRole::Operate, action)
    }

    fn uid(&self) -> Option<u32> {
        self.plan.context.caller.verified().map(|it| it.user.uid)
    }

    /// Returns the existing pin, which the caller may change.
    fn own_pin(&self) -> Result<v1::NamedPin, Unplanned> {
        let Some(pin) = self.plan.planning.pin(&self.id)? else {
            let refusal = self.refuse(Code::NotFound, "it does not exist");
            return Err(refusal.advice("dfsctl pin list shows all pins").into());
        };
        if pin.owner_uid != self.uid() {
            self.need_operator(&format!(
                "change {}, which belongs to another user",
                self.id
            ))?;
        }
        Ok(pin)
    }

    fn create(
        &self,
        create: &v1::CreatePin,
        draft: &mut RecordDraft,
    ) -> Result<v1::NamedPin, Unplanned> {
        let kind = self.id.kind();
        let path = &v1::Path {
            tree: create.tree,
            base_inode: 0,
            path: create.path.clone(),
        };
        let (verb, lsn) = ("pin", create.lsn);
        let operation = Operation { verb, path };
        let names = walk::names(operation)?;
        walk::base(&self.plan.planning, operation)?;
        branch::check_pin(self.plan, &self.what, &self.id, create)?;
        // A pin in the past may save something that is removed by now, and a consumer may wait for its directory.
        if lsn == 0 && !kind.is_range() && self.plan.locate(operation)?.entry.is_none() {
            return Err(operation.not_found().into());
        }
        if self.plan.planning.pin(&self.id)?.is_some() {
            let refusal = self.refuse(Code::Exists, "it already exists");
            return Err(refusal.advice("Choose another name").into());
        }
        self.check_number()?;
        self.check_size("position", create.position.len(), POSITION_BYTES_MAX)?;
        self.guard(lsn, draft)?;
        let pin = v1::NamedPin {
            kind: self.id.kind,
            name: self.id.name.clone(),
            lsn,
            tree: create.tree,
            path: names.join(&b'/').into(),
            owner: self.plan.context.caller.name().to_owned(),
            owner_uid: self.uid(),
            position: create.position.clone(),
            ..v1::NamedPin::default()
        };
        self.with_options(pin, &create.options.clone().unwrap_or_default())
    }

    /// Checks the limits for all pins, and for those of the caller.
    fn check_number(&self) -> Result<(), Unplanned> {
        let mut all = self.plan.planning.pins(|_| true)?;
        all.retain(|pin| pin.schedule.is_empty());
        let is_point = self.id.kind().is_point();
        let (most, words) = match is_point {
            true => (POINTS_MAX, "snapshots and branches"),
            false => (
                OTHERS_MAX,
                "consumers, archives, streams, mirrors and schedules",
            ),
        };
        let advice = "Delete one that is no longer needed; dfsctl pin list shows them";
        if all
            .iter()
            .filter(|it| it.kind().is_point() == is_point)
            .count()
            >= most
        {
            let why = format!("a cluster can have at most {most} {words}");
            return Err(self.refuse(Code::State, why).advice(advice).into());
        }
        let (limit, in_force) = (
            settings::of(v1::Setting::PinsPerUser),
            self.plan.context.settings,
        );
        let own = all.iter().filter(|it| it.owner_uid == self.uid()).count() as u64 + 1;
        if own > limit.get(in_force) && self.need_operator("make further pins").is_err() {
            let why = limit.exceeded(format!("you would have {own} pins"), in_force);
            return Err(self.refuse(Code::State, why).advice(advice).into());
        }
        Ok(())
    }

    fn check_size(&self, field: &str, bytes: usize, most: usize) -> Result<(), Unplanned> {
        if bytes <= most {
            return Ok(());
        }
        Err(self.invalid(format!(
            "the {field} would have {bytes} bytes, and at most {most} are allowed"
        )))
    }

    /// Checks that the pin can begin at an LSN, and adds the guard that checks it again when the record takes effect.
    fn guard(&self, lsn: u64, draft: &mut RecordDraft) -> Result<(), Unplanned> {
        if lsn == 0 {
            return Ok(());
        }
        self.check_folded(lsn)?;
        let (read, kind) = (self.plan.planning.folded, self.id.kind());
        let mut oldest = state::floor(read)?;
        let is_kept = if kind.is_point() {
            draft.readable_lsn = Some(lsn);
            state::is_readable(read, lsn)?
        } else if kind.is_range() {
            draft.kept_from_lsn = Some(lsn);
            oldest = oldest.max(state::log_kept_from(read)?.by_all);
            lsn >= oldest
        } else {
            return Err(self.invalid("a schedule has no LSN"));
        };
        if is_kept {
            return Ok(());
        }
        let why = format!("LSN {lsn} is no longer kept: the oldest that it can have is {oldest}");
        Err(self.refuse(Code::Trimmed, why).into())
    }

    /// Another replica may have folded more than the primary, so the client retries.
    fn check_folded(&self, lsn: u64) -> Result<(), Unplanned> {
        let noted = state::voids_noted(self.plan.planning.folded)?;
        let last = noted.map_or(0, |noted| noted.last_lsn);
        if lsn <= last {
            return Ok(());
        }
        let why = format!("LSN {lsn} is in the future: the last record is {last}");
        let refusal = self.refuse(Code::Busy, why);
        Err(refusal.advice("Use an LSN that the log has").into())
    }

    fn set(&self, options: &v1::PinOptions) -> Result<v1::NamedPin, Unplanned> {
        let pin = self.own_pin()?;
        // FOLD-V1: with new settings, it would continue with a part of its rows.
        if pin.kind() == NamedPinKind::Stream && pin.settings.is_empty() {
            let advice = format!("Finish that: dfsctl pin delete {}", self.id);
            let refusal = self.refuse(Code::State, "it is partly deleted");
            return Err(refusal.advice(advice).into());
        }
        self.with_options(pin, options)
    }

    fn with_options(
        &self,
        pin: v1::NamedPin,
        options: &v1::PinOptions,
    ) -> Result<v1::NamedPin, Unplanned> {
        let limits = options.budget_bytes.is_some() || options.policy.is_some();
        let pin = v1::NamedPin {
            settings: options.settings.clone().unwrap_or(pin.settings),
            budget_bytes: options.budget_bytes.unwrap_or(pin.budget_bytes),
            policy: options.policy.unwrap_or(pin.policy),
            target: options.target.clone().unwrap_or(pin.target),
            first_lsn: options.first_lsn.unwrap_or(pin.first_lsn),
            every_seconds: options.every_seconds.unwrap_or(pin.every_seconds),
            keep: options.keep.unwrap_or(pin.keep),
            is_shared: options.is_shared.unwrap_or(pin.is_shared),
            // Writers continue at once. If the pin still keeps too much, the primary blocks them again.
            blocks_writers: pin.blocks_writers && !limits,
            ..pin
        };
        self.check_size("settings", pin.settings.len(), SETTINGS_BYTES_MAX)?;
        self.check_size("target", pin.target.len(), TARGET_BYTES_MAX)?;
        let kind = pin.kind();
        if PinPolicy::try_from(pin.policy).is_err() {
            return Err(self.invalid("this build does not know the policy"));
        }
        if limits && !kind.is_range() {
            return Err(self.invalid(
                "only consumers, archives, streams and mirrors have a budget and a policy",
            ));
        }
        let usual = default_budget(self.plan.context.settings);
        if limits && (pin.policy() == PinPolicy::Block || pin.budget_bytes > usual) {
            self.need_operator("let a pin block writers, or give it more than the usual budget")?;
        }
        match kind {
            // The primary copies all files to the target, so only a user who may read them all can choose it.
            NamedPinKind::Archive if options.target.is_some() || options.settings.is_some() => {
                let caller = &self.plan.context.caller;
                caller.require(UserRole::Administer, "schedule backups")?;
            }
            NamedPinKind::Archive => self.need_operator("make or change an archive")?,
            NamedPinKind::Consumer if options.settings.as_deref() == Some(EVENT_TARGET) => {
                self.need_operator("define a target for the events of buckets")?;
            }
            NamedPinKind::Schedule => self.check_schedule(&pin)?,
            NamedPinKind::Branch => {
                let caller = self.plan.context.caller;
                caller.require(UserRole::Administer, "change a branch")?;
            }
            _ => {}
        }
        Ok(pin)
    }

    fn check_schedule(&self, schedule: &v1::NamedPin) -> Result<(), Unplanned> {
        self.need_operator("make or change a schedule")?;
        self.check_size("name", schedule.name.len(), SCHEDULE_NAME_BYTES_MAX)?;
        if schedule.every_seconds == 0 || schedule.keep == 0 {
            let why = "a schedule needs an interval of at least a second, and keeps at least one snapshot";
            return Err(self.invalid(why));
        }
        let all = self.plan.planning.pins(|_| true)?;
        let schedules = all.iter().filter(|it| it.kind() == NamedPinKind::Schedule);
        let others: Vec<_> = schedules.filter(|it| it.name != schedule.name).collect();
        // The snapshots of a deleted schedule stay, and still count.
        let is_left = |it: &&v1::NamedPin| {
            let is_of_others = others.iter().any(|other| other.name == it.schedule);
            !it.schedule.is_empty() && it.schedule != schedule.name && !is_of_others
        };
        let kept = others.iter().map(|it| it.keep as usize).sum::<usize>();
        let kept = kept + all.iter().filter(is_left).count() + schedule.keep as usize;
        if kept <= POINTS_MAX {
            return Ok(());
        }
        Err(self.invalid(format!(
            "all schedules together would keep {kept} snapshots, and at most {POINTS_MAX} are allowed"
        )))
    }

    /// Returns the existing range pin, which the caller may move there.
    fn to_move(&self, to: &v1::MovePin) -> Result<v1::NamedPin, Unplanned> {
        if !self.id.kind().is_range() {
            return Err(
                self.invalid("only the pins of consumers, archives, streams and mirrors move")
            );
        }
        if self.id.kind() == NamedPinKind::Stream && self.plan.stream.is_none() {
            return Err(self.invalid("only its own steps move a stream"));
        }
        self.check_size("position", to.position.len(), POSITION_BYTES_MAX)?;
        self.own_pin()
    }

    /// Refuses to advance a pin until its user has learnt what the policy did.
    fn check_active(&self, pin: &v1::NamedPin) -> Result<(), Refusal> {
        let Some(lost) = pin.lost_range().filter(|_| pin.state() != PinState::Active) else {
            return Ok(());
        };
        let state = pin.state_word();
        let why = format!("it is {state}, so it has not kept {lost}");
        let advice = "Seek the pin to an LSN that is kept, list the tree at that LSN, and follow the changes after it";
        Err(self.refuse(Code::Trimmed, why).advice(advice))
    }

    fn advance(&self, to: &v1::MovePin) -> Result<v1::PinAdvanced, Unplanned> {
        let pin = self.to_move(to)?;
        self.check_active(&pin)?;
        self.check_folded(to.lsn)?;
        if to.lsn < pin.lsn {
            // A stream that has missed a step reads its pin again, but only after CONFLICT.
            if let Some(step) = self.plan.stream {
                stream_step::check_last_step(self.plan, &self.id, step)?;
            }
            let why = format!("it is at LSN {}, and only a seek moves it back", pin.lsn);
            return Err(self.invalid(why));
        }
        Ok(v1::PinAdvanced {
            id: Some(self.id.clone()),
            lsn: to.lsn,
            position: to.position.clone(),
        })
    }

    fn seek(&self, to: &v1::MovePin, draft: &mut RecordDraft) -> Result<v1::NamedPin, Unplanned> {
        let pin = self.to_move(to)?;
        self.guard(to.lsn, draft)?;
        // If the records are still there after all, nothing is lost.
        let is_lost = |loss: &v1::PinLoss| to.lsn == 0 || to.lsn >= loss.from_lsn;
        Ok(v1::NamedPin {
            lsn: to.lsn,
            position: to.position.clone(),
            version: 0,
            state: PinState::Active as i32,
            loss: pin.loss.filter(is_lost),
            ..pin
        })
    }

    fn remove(&self) -> Result<v1::PinId, Unplanned> {
        let pin = self.own_pin()?;
        if self.plan.context.settings.safe_mode && pin.kind().is_point() {
            let why = "the cluster is in safe mode, and deletes nothing until an operator ends it";
            return Err(safe_mode::explained(self.refuse(Code::State, why)).into());
        }
        Ok(self.id.clone())
    }
}
