//! Lets a mirror serve a replayed state for a long time, and keep the extents that it needs.
use std::sync::Arc;

use bytes::Bytes;
use dfs_log::FrameAt;
use dfs_wire::frame::FrameDraft;
use dfs_wire::limits::FRAME_RECORDS_MAX;
use dfs_wire::shards::shard_of_id;
use dfs_wire::v1::access_request::Wanted as OfAccess;
use dfs_wire::v1::answer::Body;
use dfs_wire::v1::request::Op as Asked;
use dfs_wire::v1::view::View as Wanted;
use dfs_wire::{CONTROL_SHARD, Code, Refusal, v1};
use prost::Message;

use super::{Replay, State};
use crate::objects;
use crate::read::{self, At};
use crate::restore::IDS_SKIPPED;
use crate::state::swept::Sweep;
use crate::state::walk::store_failed;
use crate::state::{self, Kept, keys};
use crate::view::{Keyspace, Read, View};

/// Returns guards that never hold, so every materializer passes a frame with them as void (FOLD-G1).
pub fn void_guards() -> Bytes {
    let never = v1::TermGuard {
        shard: CONTROL_SHARD,
        term: u64::MAX,
    };
    let guard = Some(v1::guard::Guard::Term(never));
    let guards = vec![v1::Guard { guard }];
    v1::Guards { guards }.encode_to_vec().into()
}

/// Deletes the rows of a replay that are below its floor, as a replica does (FOLD-X3).
pub struct Sweeper {
    view: Arc<dyn View>,
    /// The floor and the pinned LSNs below it, when the last sweep began.
    basis: (u64, Vec<u64>),
    sweep: Option<Sweep>,
}

impl Sweeper {
    /// Works for about a millisecond. Returns false if nothing is left to do for now.
    pub fn step(&mut self) -> Result<bool, Refusal> {
        let newest = self.view.snapshot();
        let Some(sweep) = &mut self.sweep else {
            let kept = Kept::of(&newest).map_err(store_failed)?;
            let basis = (kept.floor, kept.points_in(0..kept.floor).to_vec());
            if basis != self.basis {
                (self.basis, self.sweep) = (basis, Some(Sweep::new(kept)));
            }
            return Ok(self.sweep.is_some());
        };
        match sweep.step(&newest).map_err(store_failed)? {
            Some(gone) if gone.is_empty() => {}
            Some(gone) => self.view.forget(gone).map_err(store_failed)?,
            None => self.sweep = None,
        }
        Ok(true)
    }
}

impl Replay {
    pub fn sweeper(&self) -> Sweeper {
        Sweeper {
            view: self.view.clone(),
            basis: (0, Vec::new()),
            sweep: None,
        }
    }

    /// Folds void records until it stands at `lsn` or later. They have this log time, and change no file.
    pub fn skip_to(&mut self, lsn: u64, log_time_us: u64) -> Result<(), Refusal> {
        while self.stamp().lsn < lsn {
            let stamp = self.stamp();
            let count = (lsn - stamp.lsn).min(FRAME_RECORDS_MAX as u64);
            let draft = FrameDraft {
                tags: Vec::new(),
                guards: void_guards(),
                order: None,
                privileged: false,
                records: vec![Bytes::new(); count as usize],
            };
            self.fold(&FrameAt {
                first_lsn: stamp.lsn + 1,
                cut_seq: stamp.cut_seq,
                log_time_us,
                frame: draft.freeze(0, 0, 0),
            })?;
        }
        Ok(())
    }
}

/// The state of an extent in the block map.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExtentUse {
    /// A state that can be read refers to it, in this group.
    Needed(u64),
    /// It is garbage in this group, but a record may name it again.
    Unneeded(u64),
    /// It is unknown, and a record may still bring it.
    Awaited,
    /// No record will ever name it (FOLD-B10).
    Gone,
}

/// A part of the block map.
pub struct NeededPage {
    /// The needed extents in the order of their ids, with their groups.
    pub extents: Vec<(v1::ExtentId, u64)>,
    /// The next page begins here; `None` at the end.
    pub next: Option<v1::ExtentId>,
}

impl State {
    pub fn use_of(&self, id: v1::ExtentId) -> Result<ExtentUse, Refusal> {
        let read = self.snapshot();
        let extent = state::extent(read, (id.session, id.counter)).map_err(store_failed)?;
        if let Some(extent) = extent {
            return Ok(match extent.is_needed {
                true => ExtentUse::Needed(extent.group),
                false => ExtentUse::Unneeded(extent.group),
            });
        }
        let largest = state::largest_id(read, shard_of_id(id.session)).map_err(store_failed)?;
        let session = state::session(read, id.session).map_err(store_failed)?;
        // Ids that are much further ahead are left from a promotion that was given up (FOLD-Y6).
        let coming = largest + 1..largest + IDS_SKIPPED / 2;
        Ok(match session.is_some() || coming.contains(&id.session) {
            true => ExtentUse::Awaited,
            false => ExtentUse::Gone,
        })
    }

    /// Returns whether the extent belongs to a snapshot of the materializers. A mirror holds no such extents.
    pub fn is_of_snapshot(&self, id: v1::ExtentId) -> Result<bool, Refusal> {
        let from = [id.session.to_be_bytes(), id.counter.to_be_bytes()].concat();
        let first = self
            .snapshot()
            .scan(Keyspace::Blocks, &from, keys::HOLDS_END)
            .next();
        let first = first.transpose().map_err(store_failed)?;
        Ok(first.is_some_and(|(key, _)| key.starts_with(&from) && keys::is_of_snapshot(&key)))
    }

    /// Reads about this many rows of the block map from an id on.
    pub fn needed_from(&self, from: v1::ExtentId, rows: usize) -> Result<NeededPage, Refusal> {
        let id_of = |(session, counter): (u64, u64)| v1::ExtentId { session, counter };
        let found = state::extents(self.snapshot(), (from.session, from.counter), rows);
        let (extents, next) = found.map_err(store_failed)?;
        let needed = extents.iter().filter(|it| it.is_needed);
        Ok(NeededPage {
            extents: needed.map(|it| (id_of(it.id), it.group)).collect(),
            next: next.map(id_of),
        })
    }

    pub fn group(&self, id: u64) -> Result<Option<v1::Group>, Refusal> {
        state::group(self.snapshot(), id).map_err(store_failed)
    }

    /// Answers a read that needs only rows, without checking permissions. Returns `None` for all other requests.
    ///
    /// The state has everything that was acknowledged up to `lag_us` before `now_us`.
    ///
    /// # Errors
    /// NOT_YET if the read asks for a newer state.
    pub fn answer(
        &self,
        asked: &Asked,
        now_us: u64,
        lag_us: u64,
    ) -> Result<Option<v1::Answer>, Refusal> {
        let (snapshot, lsn) = (self.snapshot(), self.lsn_of(asked, now_us, lag_us)?);
        let (at, log_time_us) = match lsn == self.stamp().lsn {
            true => (At::head(snapshot), self.stamp().log_time_us),
            false => (
                At::lsn(snapshot, lsn)?,
                read::moment_of(snapshot, lsn)?.log_time_us,
            ),
        };
        let body = match asked {
            Asked::Stat(request) => Body::Entry(Box::new(stat(at, request)?)),
            Asked::List(request) => Body::Listing(Box::new(read::list(at, request)?)),
            Asked::Objects(request) => {
                Body::Objects(Box::new(objects::read(at, None, request)?.page))
            }
            Asked::Resolve(_) => Body::Resolved(v1::Resolved {
                lsn,
                log_time_us,
                now_us,
            }),
            Asked::Settings(_) => Body::Settings(read::settings(at).map_err(store_failed)?),
            // The primaries in the state are nodes of the source.
            Asked::Shards(_) => {
                let map = state::shards::map(snapshot).map_err(store_failed)?;
                Body::Shards(Box::new(v1::ShardList {
                    map: Some(map.unwrap_or_else(v1::ShardMap::undivided)),
                    primaries: Vec::new(),
                }))
            }
            Asked::Pins(request) => Body::Pins(read::pins(snapshot, None, request)?),
            Asked::Space(request) => {
                let space = read::space(snapshot, request).map_err(store_failed)?;
                Body::Space(Box::new(space))
            }
            Asked::References(request) => Body::References(read::references(snapshot, request)?),
            Asked::BranchChanges(request) => {
                Body::BranchChanges(read::branch_changes(at, request)?)
            }
            Asked::Access(request) if matches!(request.wanted, Some(OfAccess::Table(_))) => {
                Body::Access(Box::new(self.owners()?))
            }
            _ => return Ok(None),
        };
        Ok(Some(v1::Answer {
            lsn,
            log_time_us,
            body: Some(body),
            ..v1::Answer::default()
        }))
    }

    /// Returns the users and groups, without keys.
    fn owners(&self) -> Result<v1::Access, Refusal> {
        let table = state::access::table(self.snapshot()).map_err(store_failed)?;
        Ok(v1::Access {
            lsn: table.lsn,
            security: table.security,
            users: table.users,
            groups: table.groups,
            ..v1::Access::default()
        })
    }

    fn lsn_of(&self, asked: &Asked, now_us: u64, lag_us: u64) -> Result<u64, Refusal> {
        let stamp = self.stamp();
        let time_us = match view_of(asked) {
            None | Some(Wanted::Linearizable(_) | Wanted::Leased(_)) => return Ok(stamp.lsn),
            Some(Wanted::BoundedUs(us)) if lag_us <= us => return Ok(stamp.lsn),
            Some(Wanted::AtLeastLsn(lsn)) if lsn <= stamp.lsn => return Ok(stamp.lsn),
            Some(Wanted::AtLsn(lsn)) if lsn <= stamp.lsn => return Ok(lsn),
            Some(Wanted::AtTimeUs(time_us)) => time_us,
            Some(Wanted::AgoUs(ago_us)) => now_us.saturating_sub(ago_us),
            Some(_) => u64::MAX,
        };
        if time_us <= stamp.log_time_us.max(now_us.saturating_sub(lag_us)) {
            return read::readable_at(self.snapshot(), time_us);
        }
        let why = format!(
            "it has the records up to LSN {}, and may be {} ms behind its source",
            stamp.lsn,
            lag_us / 1000
        );
        let advice = "Ask for an earlier state, or see why it is behind: dfsctl repl list";
        Err(Refusal::new(Code::NotYet, "the mirror lacks this state", why).advice(advice))
    }
}

/// A file that has left its name can be followed only through the log, which a state does not have.
fn stat(at: At<'_>, request: &v1::StatRequest) -> Result<v1::Entry, Refusal> {
    let entry = read::answer_stat(at, request)?;
    if request.inode == 0 || request.inode == entry.inode {
        return Ok(entry);
    }
    let what = format!("inode {}", request.inode);
    Err(Refusal::new(Code::NotFound, what, "it has left its name"))
}

fn view_of(asked: &Asked) -> Option<Wanted> {
    let view = match asked {
        Asked::Stat(request) => request.view,
        Asked::List(request) => request.view,
        Asked::Objects(request) => request.view,
        Asked::Resolve(request) => request.view,
        Asked::Settings(request) => request.view,
        Asked::BranchChanges(request) => return Some(Wanted::AtLsn(request.lsn)),
        _ => None,
    };
    view?.view
}
