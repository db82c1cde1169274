//! Plans the changes of pins that the primary makes itself: those of policies (FOLD-K5) and of schedules (FOLD-K6).
use super::draft::RecordDraft;
use super::{Context, CopySource, Planned, Planning, Unplanned};
use crate::state::keys::letter;
use crate::state::{self, Kept, pins};
use crate::view::Keyspace;
use dfs_wire::settings;
use dfs_wire::v1::mutation::Kind;
use dfs_wire::v1::{self, NamedPinKind, PinPolicy, PinState};
use dfs_wire::{Code, Refusal};

/// The most old snapshots that one record of a schedule removes. This limits its fold step.
const REMOVED_AT_ONCE: usize = 64;

/// A change that has become due. The plan checks it again, because the pin may have changed since.
#[derive(Clone, Debug)]
pub(crate) struct PinDuty {
    pub(crate) id: v1::PinId,
    pub(crate) due: Due,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Due {
    /// The pin kept this many bytes. They belong to LSNs before `until_lsn`.
    Measured { used_bytes: u64, until_lsn: u64 },
    /// The schedule makes a snapshot at this time of the primary's clock.
    Snapshot { now_us: u64 },
}

impl Planning<'_> {
    /// Returns a pin. The plan is blocked while it is being changed.
    pub(crate) fn pin(&self, id: &v1::PinId) -> Result<Option<v1::NamedPin>, Unplanned> {
        self.wait_for_control(&pins::key(id))?;
        Ok(pins::get(self.folded, id)?)
    }

    /// Returns whether the last change of a pin is an advance to this position, which is in flight and certain to take effect.
    pub(crate) fn is_advancing_to(
        &self,
        id: &v1::PinId,
        position: &[u8],
    ) -> Result<bool, Unplanned> {
        let key = pins::key(id);
        let is_certain = self.overlay.writer(Keyspace::Control, &key).is_some()
            && self.overlay.lock(Keyspace::Control, &key).is_none();
        if position.is_empty() || !is_certain {
            return Ok(false);
        }
        let moving = pins::get(&self.overlay.over(self.folded), id)?;
        Ok(moving.is_some_and(|pin| pin.position[..] == *position))
    }

    /// Returns the pins of some kinds. The plan is blocked while any pin is made or removed, but not by advances.
    pub(crate) fn pins(
        &self,
        is_wanted: impl Fn(NamedPinKind) -> bool,
    ) -> Result<Vec<v1::NamedPin>, Unplanned> {
        self.wait_for_control(&[letter::POINTS])?;
        Ok(pins::of_kinds(self.folded, is_wanted)?)
    }

    /// FOLD-K9: refuses a record that names past extents, if they may have left the block map since they were found in the
    /// state at `folded_lsn`. The client then retries.
    pub(crate) fn check_not_reaped_since(&self, folded_lsn: u64) -> Result<(), Unplanned> {
        self.wait_for_control(&[letter::HISTORY_OFF])?;
        if state::history_off(self.folded)?.is_none_or(|it| it.reaped_lsn <= folded_lsn) {
            return Ok(());
        }
        let why = "old contents were collected while the file was looked up";
        Err(Refusal::new(Code::Busy, "the earlier version", why).into())
    }

    /// Does the same for a copy, but accepts a source that is certainly still there. Otherwise no file could be restored
    /// while much garbage is removed.
    pub(crate) fn check_source_kept(&self, past: &CopySource) -> Result<(), Unplanned> {
        match self.check_not_reaped_since(past.folded_lsn) {
            Err(Unplanned::Refused(_)) if self.still_has(past)? => Ok(()),
            checked => checked,
        }
    }

    fn still_has(&self, past: &CopySource) -> Result<bool, Unplanned> {
        // A large content has too many extents for a plan to look up.
        if past.source.is_some() {
            let points = pins::of_kinds(self.folded, NamedPinKind::is_point)?;
            let keeps =
                |pin: &v1::NamedPin| pin.lsn == past.lsn && pin.created_lsn <= past.folded_lsn;
            return Ok(points.iter().any(keeps));
        }
        let content = past.entry.content.as_ref();
        content.map_or(Ok(true), |content| self.keeps_extents(content))
    }

    /// Returns whether the block map keeps all extents that a content lists.
    pub(crate) fn keeps_extents(&self, content: &v1::Content) -> Result<bool, Unplanned> {
        let kept = Kept::of(self.folded)?;
        for id in content.extents.iter().filter_map(|extent| extent.extent) {
            if !kept.has_extent(self.folded, id)? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn wait_for_control(&self, key: &[u8]) -> Result<(), Unplanned> {
        let writer = self.overlay.writer(Keyspace::Control, key);
        let ticket = writer.or_else(|| self.overlay.lock(Keyspace::Control, key));
        ticket.map_or(Ok(()), |ticket| Err(Unplanned::Blocked(ticket)))
    }
}

/// Returns the budget of range pins that have none of their own.
pub(crate) fn default_budget(settings: &v1::Settings) -> u64 {
    settings::of(v1::Setting::PinBudgetMib).get(settings) << 20
}

pub(crate) fn budget_of(pin: &v1::NamedPin, settings: &v1::Settings) -> u64 {
    match pin.budget_bytes {
        0 => default_budget(settings),
        own => own,
    }
}

/// A schedule makes one snapshot in each period since the epoch. So a clock that jumps causes one snapshot, and no pause.
pub(crate) fn is_due(schedule: &v1::NamedPin, now_us: u64) -> bool {
    let period = |us: u64| us / 1_000_000 / schedule.every_seconds.max(1);
    schedule.last_number == 0 || period(now_us) != period(schedule.last_us)
}

/// Returns the refusal for a change of files while a pin blocks writers.
pub(crate) fn blocked_by(id: &v1::PinId) -> Refusal {
    let why = format!("the pin {id} keeps more than its budget, and its policy blocks writers");
    let advice = format!(
        "Let its program catch up, or ask an operator to raise the budget: dfsctl pin set {id} --budget SIZE"
    );
    Refusal::new(Code::NoSpace, "nothing can be written", why).advice(advice)
}

/// Returns `None` if nothing is due any more.
pub(crate) fn plan_duty(
    planning: Planning<'_>,
    duty: &PinDuty,
    context: &Context<'_>,
) -> Result<Option<Planned>, Unplanned> {
    let pin = planning.pin(&duty.id)?;
    // Both duties may give up a part of the past. The end of a block does not.
    let is_block = |it: &v1::NamedPin| it.blocks_writers && it.policy() == PinPolicy::Block;
    let Some(pin) = pin.filter(|it| !context.settings.safe_mode || is_block(it)) else {
        return Ok(None);
    };
    let mutations = match duty.due {
        Due::Measured {
            used_bytes,
            until_lsn,
        } => {
            let used_bytes = if pin.lsn < until_lsn { used_bytes } else { 0 };
            let changed = after_measuring(&pin, used_bytes, budget_of(&pin, context.settings));
            let changed = (changed != pin).then(|| Kind::PinSet(Box::new(changed)));
            changed.into_iter().collect()
        }
        Due::Snapshot { now_us } if is_due(&pin, now_us) => next_snapshot(planning, pin, now_us)?,
        Due::Snapshot { .. } => Vec::new(),
    };
    if mutations.is_empty() {
        return Ok(None);
    }
    let draft = RecordDraft {
        mutations,
        ..RecordDraft::default()
    };
    Ok(Some(draft.finish(&duty.id, context)?))
}

/// Applies the policy of a range pin.
fn after_measuring(pin: &v1::NamedPin, used_bytes: u64, budget_bytes: u64) -> v1::NamedPin {
    let is_over = pin.cursor().is_some() && used_bytes > budget_bytes;
    let mut changed = match pin.policy() {
        PinPolicy::Drop if is_over => pin.after_loss(PinState::Dropped),
        PinPolicy::Restart if is_over => pin.after_loss(PinState::Restarted),
        _ => {
            return v1::NamedPin {
                blocks_writers: is_over,
                ..pin.clone()
            };
        }
    };
    let loss = changed.loss.get_or_insert_default();
    (loss.used_bytes, loss.budget_bytes) = (used_bytes, budget_bytes);
    changed
}

/// Makes the next snapshot of a schedule, and removes its oldest ones in the same record.
fn next_snapshot(
    planning: Planning<'_>,
    schedule: v1::NamedPin,
    now_us: u64,
) -> Result<Vec<Kind>, Unplanned> {
    let mut snapshots = planning.pins(|kind| kind == NamedPinKind::Snapshot)?;
    let name = |number: u64| format!("{}-{number}", schedule.name);
    let mut number = schedule.last_number + 1;
    while snapshots
        .binary_search_by(|it| it.name.cmp(&name(number)))
        .is_ok()
    {
        number += 1;
    }
    let snapshot = v1::NamedPin {
        kind: NamedPinKind::Snapshot as i32,
        name: name(number),
        tree: schedule.tree,
        path: schedule.path.clone(),
        owner: schedule.owner.clone(),
        owner_uid: schedule.owner_uid,
        schedule: schedule.name.clone(),
        ..v1::NamedPin::default()
    };
    snapshots.retain(|it| it.schedule == schedule.name);
    snapshots.sort_by_key(|it| it.lsn);
    let surplus = (snapshots.len() + 1).saturating_sub(schedule.keep as usize);
    let oldest = snapshots.iter().take(surplus.min(REMOVED_AT_ONCE));
    let noted = v1::NamedPin {
        last_us: now_us,
        last_number: number,
        ..schedule
    };
    let made = [snapshot, noted].map(|pin| Kind::PinSet(Box::new(pin)));
    let removed = oldest.map(|it| Kind::PinRemoved(it.id()));
    Ok(made.into_iter().chain(removed).collect())
}
