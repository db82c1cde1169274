//! Shows which extents the current state needs, which ones only the past needs, and which are unused. Also deletes
//! history.

use std::collections::BTreeMap;

use dfs_wire::jobs::GarbageKept;
use dfs_wire::v1::answer::Body;
use dfs_wire::v1::request::Op;
use dfs_wire::{Code, Refusal, v1};

use crate::address::MAIN_TREE;
use crate::entry::Seen;
use crate::fs::Fs;
use crate::ops::references::NEVER;
use crate::ops::removed_files::Needed;

/// The extents in the block map, by their use. Each is in one sum.
#[derive(Clone, Debug, Default)]
pub struct Space {
    /// Existing files, and snapshots of materializers.
    pub live: v1::ExtentSum,
    pub history: v1::ExtentSum,
    /// The part of `history` that the retention alone would not keep.
    pub pinned: v1::ExtentSum,
    /// The stored bytes that each pin costs, by `KIND/NAME` (FOLD-K5). Pins that cost nothing are left out.
    pub pin_costs: BTreeMap<String, u64>,
    /// Unused extents that are freed next.
    pub garbage: Unused,
    /// Unused extents whose sessions are still open (FOLD-B10).
    pub awaits_sessions: Unused,
    /// Unused extents of files below removed directories. They stay until the floor moves once more (FOLD-B5).
    pub awaits_floor: Unused,
    /// Files below removed directories count as live, because the user is no administrator or a materializer is older.
    /// An older one also counts the extents of open sessions as garbage, and the sizes of single extents are 0.
    pub is_rough: bool,
}

/// Extents that no reader can reach.
#[derive(Clone, Debug, Default)]
pub struct Unused {
    pub sum: v1::ExtentSum,
    pub extents: Vec<v1::ExtentSize>,
}

impl Unused {
    fn add(&mut self, extent: v1::ExtentSize) {
        add(&mut self.sum, sum_of(&extent));
        self.extents.push(extent);
    }
}

impl Space {
    /// Returns the bytes of all extents that no reader can reach, with all copies.
    #[must_use]
    pub fn unused_bytes(&self) -> u64 {
        let all = [&self.garbage, &self.awaits_sessions, &self.awaits_floor];
        all.iter().map(|unused| unused.sum.stored_bytes).sum()
    }

    fn add(&mut self, part: &v1::SpaceUse) {
        add(&mut self.live, part.live.unwrap_or_default());
        add(&mut self.history, part.history.unwrap_or_default());
        add(&mut self.pinned, part.pinned.unwrap_or_default());
        for cost in &part.pin_costs {
            let pin = cost.id.clone().unwrap_or_default().to_string();
            *self.pin_costs.entry(pin).or_default() += cost.stored_bytes;
        }
        for extent in &part.garbage_sizes {
            match extent.in_open_session {
                true => self.awaits_sessions.add(*extent),
                false => self.garbage.add(*extent),
            }
        }
        if part.garbage_sizes.len() < part.garbage_ids.len() {
            self.is_rough = true;
            add(&mut self.garbage.sum, part.garbage.unwrap_or_default());
            let extents = part.garbage_ids.iter().map(|id| v1::ExtentSize {
                id: Some(*id),
                ..v1::ExtentSize::default()
            });
            self.garbage.extents.extend(extents);
        }
    }
}

impl Fs {
    /// Returns the sums for the next part of all extents. A materializer that does not know the request refuses it
    /// with `Invalid`.
    pub async fn space(&self, request: v1::SpaceRequest) -> Result<Seen<v1::SpaceUse>, Refusal> {
        let space = self.ask("the use of space", Op::Space(request), |body| match body {
            Body::Space(space) => Some(*space),
            _ => None,
        });
        space.await
    }

    /// Returns the sums for all extents, as if the history before `floor_lsn` were deleted; 0: with all history.
    /// The sums are read in several steps, so they are exact only while no file changes.
    pub async fn space_of_all(&self, floor_lsn: u64) -> Result<Seen<Space>, Refusal> {
        let (mut all, mut from) = (Space::default(), None);
        let last = loop {
            let part = self.space(v1::SpaceRequest { from, floor_lsn }).await?;
            all.add(&part.value);
            from = part.value.next;
            if from.is_none() {
                break part;
            }
        };
        if self.lacks_role(v1::UserRole::Administer) {
            all.is_rough = true;
            return Ok(last.map(|_| all));
        }
        match self.correct_for_removed(&mut all, floor_lsn).await {
            Err(refusal) if matches!(refusal.code(), Code::State | Code::Denied) => {
                all.is_rough = true
            }
            corrected => corrected?,
        }
        Ok(last.map(|_| all))
    }

    /// Moves the extents of files below removed directories to the sums to which they belong.
    async fn correct_for_removed(&self, all: &mut Space, floor_lsn: u64) -> Result<(), Refusal> {
        let removed = self.removed_files(MAIN_TREE).await?;
        let floor = removed.floor.max(floor_lsn);
        let keys = removed.extents.keys().copied().collect();
        let needed = self.needed(MAIN_TREE, keys, &removed).await?;
        for (key, extent) in &removed.extents {
            let is_wrong = |it: &&Needed| it.readable_until != NEVER && it.held_until > floor;
            let Some(needed) = needed.get(key).filter(is_wrong) else {
                continue;
            };
            let counted = match needed.held_until {
                NEVER => &mut all.live,
                _ => &mut all.history,
            };
            subtract(counted, sum_of(extent));
            match needed.readable_until > floor || needed.is_pinned {
                true => add(&mut all.history, sum_of(extent)),
                false => all.awaits_floor.add(*extent),
            }
        }
        Ok(())
    }

    /// Returns the copies that units are to delete, which [`Fs::space_of_all`] does not count. `None` if the primary does
    /// not know them yet, does not answer, or runs an older build.
    pub async fn unneeded_copies(&self) -> Result<Option<v1::UnneededCopies>, Refusal> {
        let (_, answer) = self.status_of_primary("the use of space").await?;
        Ok(answer.unneeded_copies)
    }

    /// Returns why the space of unused extents is not freed now. `None`: it is being freed.
    pub async fn garbage_kept(&self) -> Result<Option<GarbageKept>, Refusal> {
        let (_, answer) = self.status_of_primary("the use of space").await?;
        let settings = answer.settings.unwrap_or_default();
        Ok(GarbageKept::find(&settings, answer.start_up.is_some()))
    }

    /// Deletes the history before an LSN. It can no longer be read, and its space is freed, as far as no pin keeps it
    /// ([`Fs::pins_before`]). In safe mode and while
    /// `job/collect` is paused, this is refused with `State`.
    pub async fn forget_history(&self, until_lsn: u64) -> Result<(), Refusal> {
        let op = Op::ForgetHistory(v1::ForgetHistory { until_lsn });
        self.shared.dialog.read_patiently(op).await?;
        Ok(())
    }
}

fn sum_of(extent: &v1::ExtentSize) -> v1::ExtentSum {
    v1::ExtentSum {
        extents: 1,
        bytes: extent.length.into(),
        stored_bytes: extent.stored_bytes,
    }
}

fn add(sum: &mut v1::ExtentSum, part: v1::ExtentSum) {
    sum.extents += part.extents;
    sum.bytes += part.bytes;
    sum.stored_bytes += part.stored_bytes;
}

fn subtract(sum: &mut v1::ExtentSum, part: v1::ExtentSum) {
    sum.extents = sum.extents.saturating_sub(part.extents);
    sum.bytes = sum.bytes.saturating_sub(part.bytes);
    sum.stored_bytes = sum.stored_bytes.saturating_sub(part.stored_bytes);
}
