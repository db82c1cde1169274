//! Computes the state at a moment from an archive alone.
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;

use dfs_cli::calendar;
use dfs_cli::moment::SnapshotName;
use dfs_log::FrameAt;
use dfs_materializer::read::{Moment, moment_of};
use dfs_materializer::replay::{Replay, State, extents_of, stored_snapshot};
use dfs_materializer::view::Stamp;
use dfs_wire::frame::Frame;
use dfs_wire::v1::mutation::Kind;
use dfs_wire::{Code, Refusal, v1};

use crate::archive::Archive;
use crate::catalog::{Backup, End, History, given_up_records};
use crate::chain::kinds;
use crate::messages::Chunk;
use crate::source::Packs;

/// The moment to restore.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Wanted {
    Newest,
    /// Like `Newest`, and every chunk must have a place for each extent that its frames name.
    Everything,
    Lsn(u64),
    /// The last record with at most this log time.
    TimeUs(u64),
    /// The last state of the backup that has this snapshot.
    Snapshot(SnapshotName),
}

impl Wanted {
    fn compared_with(self, moment: &End) -> std::cmp::Ordering {
        match self {
            Wanted::Newest | Wanted::Everything | Wanted::Snapshot(_) => {
                std::cmp::Ordering::Greater
            }
            Wanted::Lsn(lsn) => lsn.cmp(&moment.lsn),
            Wanted::TimeUs(us) => us.cmp(&moment.time_us),
        }
    }

    pub(crate) fn refuse(self, code: Code, why: String, advice: String) -> Refusal {
        let moment = match self {
            Wanted::Newest | Wanted::Everything => "the newest moment".to_owned(),
            Wanted::Lsn(lsn) => format!("lsn {lsn}"),
            Wanted::TimeUs(us) => calendar::format(us),
            Wanted::Snapshot(name) => format!("snap/{}", name.as_str()),
        };
        Refusal::new(code, format!("the archive does not have {moment}"), why).advice(advice)
    }

    fn beyond(self, lsn: u64, time_us: u64) -> Refusal {
        let why = format!(
            "its last record is {}, and it cannot show that nothing has changed since",
            shown(lsn, time_us)
        );
        let advice = format!("To use the newest moment that it has, omit --at or give --at {lsn}");
        self.refuse(Code::Invalid, why, advice)
    }

    pub(crate) fn no_snapshot(self) -> Refusal {
        let why = "none of its moments has a snapshot of this name";
        let advice =
            "Check the name, or give an LSN or a time; dfsctl backup list shows the moments";
        self.refuse(Code::NotFound, why.to_owned(), advice.to_owned())
    }
}

/// Returns `lsn 12 of 2026-11-19T10:00:00Z`.
pub(crate) fn shown(lsn: u64, time_us: u64) -> String {
    format!("lsn {lsn} of {}", calendar::format(time_us))
}

/// Returns the last of these backups that has the moment. It refuses an LSN that `history` has given up.
pub(crate) async fn choose(
    archive: &Archive,
    wanted: Wanted,
    mut numbers: Vec<u64>,
    history: &History,
) -> Result<Backup, Refusal> {
    let (mut later, mut before, mut damage) = (None::<End>, None::<End>, None::<Refusal>);
    let mut shared_lsn = None;
    while let Some(number) = numbers.pop() {
        let backup = match Backup::read(archive, number).await {
            // Backups overlap, and an earlier one needs no later base.
            Err(refusal) if refusal.code() == Code::Corrupt && wanted != Wanted::Newest => {
                damage = Some(refusal);
                continue;
            }
            read => read?,
        };
        if wanted == Wanted::Newest {
            return Ok(further(backup, numbers.pop()).await);
        }
        if wanted.compared_with(&backup.start()).is_lt() {
            later = Some(backup.start());
            continue;
        }
        match backup.end().await {
            // While a new backup catches up, the one before it reaches further.
            Ok(end) if wanted.compared_with(&end).is_gt() && before.is_none() => {
                shared_lsn = history.given_up_after(&backup, end.lsn);
                before = Some(end);
            }
            Ok(end) if wanted.compared_with(&end).is_gt() => break,
            // Damage at the end does not matter for an earlier moment.
            Err(refusal) if refusal.code() != Code::Corrupt => return Err(refusal),
            _ => return check_history(&backup, wanted, history).map(|()| backup),
        }
    }
    Err(damage.unwrap_or_else(|| missing(wanted, before, later.unwrap_or_default(), shared_lsn)))
}

/// An LSN that was given up names another tree in the cluster. A time or a snapshot has only one meaning.
fn check_history(backup: &Backup, wanted: Wanted, history: &History) -> Result<(), Refusal> {
    if let Wanted::Lsn(lsn) = wanted
        && let Some(shared_lsn) = history.given_up_after(backup, lsn)
    {
        let number = backup.number;
        let advice = format!(
            "To read those records, add --backup {number}. Otherwise choose a moment of a later backup; dfsctl backup list shows them"
        );
        return Err(wanted.refuse(Code::Trimmed, given_up_records(number, shared_lsn), advice));
    }
    Ok(())
}

/// Refuses a moment between the end of one backup and the start of the next. The records of the first one after
/// `shared_lsn` were given up.
fn missing(wanted: Wanted, before: Option<End>, next: End, shared_lsn: Option<u64>) -> Refusal {
    let (begins, advice) = (
        shown(next.lsn, next.time_us),
        format!("Use that moment: --at {}", next.lsn),
    );
    match before {
        Some(end) if next.lsn == 0 => wanted.beyond(end.lsn, end.time_us),
        Some(end) => {
            let why = format!(
                "one backup ends at {}, and the next begins at {begins}",
                shown(end.lsn, end.time_us)
            );
            let advice = format!(
                "Use the moment before it, --at {}, or the one after it, --at {}",
                shared_lsn.unwrap_or(end.lsn),
                next.lsn
            );
            wanted.refuse(Code::Trimmed, why, advice)
        }
        None => wanted.refuse(
            Code::Trimmed,
            format!("its oldest moment is {begins}"),
            advice,
        ),
    }
}

/// Returns the backup before the newest one if it reaches further, because the newest one has not caught up.
async fn further(newest: Backup, before: Option<u64>) -> Backup {
    let Some(number) = before else {
        return newest;
    };
    let Ok(older) = Backup::read(&newest.archive, number).await else {
        return newest;
    };
    // A cluster that was set back to a copy of its disks has lower LSNs, but later times.
    let is_same = older.base.lineage == newest.base.lineage;
    match (older.end().await, newest.end().await) {
        (Ok(old), Ok(new)) if is_same && old.lsn > new.lsn && old.time_us >= new.time_us => older,
        _ => newest,
    }
}

/// A state, with the source of its extents.
#[derive(Clone)]
pub(crate) struct Replayed {
    pub(crate) state: State,
    /// The moment of the tree that was asked for: that of the state, or of one of its snapshots.
    pub(crate) moment: Moment,
    pub(crate) packs: Arc<Packs>,
    /// The highest LSN at which the replay had the digest of the cluster. A digest covers all records before it.
    pub(crate) confirmed_lsn: u64,
}

/// Loads the base, and folds the log up to the moment. The state is kept in `work_dir`, or in memory.
pub(crate) async fn replay(
    backup: &Backup,
    wanted: Wanted,
    work_dir: Option<PathBuf>,
) -> Result<Replayed, Refusal> {
    let (store, row) = (&backup.archive.store, &backup.base.snapshot);
    let packs = Packs::new(&backup.archive, backup.number, &backup.places().await?);
    let snapshot = stored_snapshot(packs.clone(), row.clone());
    let mut replay = Box::new(Replay::load(&store.env, work_dir, snapshot).await?);
    check_digest(replay.stamp(), row.digest)?;
    let state = (wanted == Wanted::Lsn(row.lsn))
        .then(|| replay.state())
        .transpose()?;
    let mut folding = Folding {
        replay,
        wanted,
        state,
        with_snapshot: None,
        confirmed_lsn: row.lsn,
        differs: None,
    };
    let mut chunks = backup.chunks().await?;
    // It goes on beyond the moment, to the next digest.
    while folding
        .state
        .as_ref()
        .is_none_or(|it| it.stamp().lsn > folding.confirmed_lsn)
    {
        let (name, chunk) = match chunks.read_next().await {
            Ok(Some(next)) => next,
            Err(refusal) if folding.state.is_none() => return Err(refusal),
            Ok(None) | Err(_) => break,
        };
        packs.places.write().add(&chunk.places);
        let folded = store.env.blocking(move || folding.fold(chunk)).await;
        folding = folded.map_err(|refusal| match refusal.code() {
            Code::Corrupt => store.damaged(&name, refusal.to_string()),
            _ => refusal,
        })?;
    }
    let confirmed_lsn = folding.confirmed_lsn;
    let (state, moment) = store.env.blocking(move || folding.finish()).await?;
    Ok(Replayed {
        state,
        moment,
        packs,
        confirmed_lsn,
    })
}

/// Refuses a state that does not have the digest which the cluster had at its LSN.
pub(crate) fn check_digest(stamp: Stamp, expected: u64) -> Result<(), Refusal> {
    if stamp.digest == expected {
        return Ok(());
    }
    let what = format!("the state at LSN {}", stamp.lsn);
    let why = format!(
        "its digest is {:016x}, and the cluster had {expected:016x}",
        stamp.digest
    );
    Err(Refusal::new(Code::Corrupt, what, why)
        .advice("Use another backup, and report this as a bug"))
}

struct Folding {
    replay: Box<Replay>,
    wanted: Wanted,
    /// The state at the wanted moment, once the replay has reached it.
    state: Option<State>,
    /// The last state before a removal of the wanted snapshot, and the LSN of that snapshot.
    with_snapshot: Option<(State, u64)>,
    confirmed_lsn: u64,
    /// The last digest was another one. If a later one is equal, a replica was wrong, and the replay is right.
    differs: Option<Refusal>,
}

impl Folding {
    fn fold(mut self, chunk: Chunk) -> Result<Folding, Refusal> {
        let placed: BTreeSet<(u64, u64)> = chunk
            .places
            .iter()
            .map(|it| (it.session, it.counter))
            .collect();
        for stored in chunk.frames {
            let first_lsn = self.replay.stamp().lsn + 1;
            let wrong = |why: String| {
                Refusal::new(Code::Corrupt, format!("the frame at LSN {first_lsn}"), why)
            };
            let at = FrameAt {
                first_lsn,
                cut_seq: stored.cut_seq,
                log_time_us: stored.log_time_us,
                frame: Frame::parse(stored.bytes).map_err(|error| wrong(error.to_string()))?,
            };
            match self.wanted {
                _ if self.state.is_some() => {}
                Wanted::Lsn(lsn) if lsn <= at.last_lsn() => {
                    self.state = Some(self.replay.state_within(&at, lsn)?)
                }
                Wanted::TimeUs(us) if us < at.log_time_us => {
                    self.state = Some(self.replay.state()?)
                }
                Wanted::Everything => {
                    let mut ids = extents_of(&at)?.into_iter().filter_map(|it| it.extent);
                    if ids.any(|id| !placed.contains(&(id.session, id.counter))) {
                        return Err(wrong("it names an extent that was not archived".to_owned()));
                    }
                }
                Wanted::Snapshot(name) if removes(&at, name) => self.look_for(name)?,
                _ => {}
            }
            self.replay.fold(&at)?;
        }
        if let Some(digest) = chunk.digest {
            self.differs = check_digest(self.replay.stamp(), digest).err();
            if self.differs.is_none() {
                self.confirmed_lsn = chunk.last_lsn;
            }
        }
        Ok(self)
    }

    /// Notes the present state if it has this snapshot.
    fn look_for(&mut self, name: SnapshotName) -> Result<(), Refusal> {
        let (state, id) = (self.replay.state()?, snapshot_id(name));
        if let Some(pin) = state.point_pins()?.into_iter().find(|pin| pin.id() == id) {
            self.with_snapshot = Some((state, pin.lsn));
        }
        Ok(())
    }

    fn finish(mut self) -> Result<(State, Moment), Refusal> {
        if let Some(refusal) = self.differs.take() {
            let lsn = self.confirmed_lsn;
            return Err(refusal.advice(format!(
                "Use the last moment with equal digests: --at {lsn}. Report this as a bug"
            )));
        }
        let (stamp, wanted) = (self.replay.stamp(), self.wanted);
        let state = match (self.state.take(), wanted) {
            (Some(state), _) => state,
            (None, Wanted::Newest | Wanted::Everything) => self.replay.state()?,
            (None, Wanted::TimeUs(us)) if us == stamp.log_time_us => self.replay.state()?,
            (None, Wanted::Snapshot(name)) => {
                self.look_for(name)?;
                let (state, lsn) = self.with_snapshot.ok_or_else(|| wanted.no_snapshot())?;
                let moment = moment_of(state.snapshot(), lsn)?;
                return Ok((state, moment));
            }
            (None, _) => return Err(wanted.beyond(stamp.lsn, stamp.log_time_us)),
        };
        let moment = Moment {
            lsn: state.stamp().lsn,
            log_time_us: state.stamp().log_time_us,
        };
        Ok((state, moment))
    }
}

fn snapshot_id(name: SnapshotName) -> v1::PinId {
    v1::PinId::new(v1::NamedPinKind::Snapshot, name.as_str())
}

fn removes(at: &FrameAt, name: SnapshotName) -> bool {
    kinds(at).any(|kind| matches!(kind, Kind::PinRemoved(id) if id == snapshot_id(name)))
}
