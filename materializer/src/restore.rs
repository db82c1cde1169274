//! Founds a new cluster from a state: stores its extents and its snapshot on the log units of a cluster whose log is
//! empty, and lets this log continue after the state (FOLD-Y2, LOG-Y1, LOG-Y2).
//!
//! - `target.rs`: the calls to the sequencer of the new cluster
//! - `layout.rs`: chooses the units of each group, and plans the first record
//! - `copy.rs`: stores the extents and the snapshot
//! - `in_place.rs`: what is different if the cluster has mirrored the state
mod copy;
mod in_place;
mod layout;
mod target;

pub use in_place::InPlace;
#[cfg(test)]
pub(crate) use layout::pins_of_copies;
pub use layout::{Outline, Weaker, fitted};

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use bytes::Bytes;
use dfs_env::{Env, Tasks};
use dfs_rpc::roles::Connector;
use dfs_wire::v1::history_change::Change;
use dfs_wire::{Code, Refusal, format, v1};
use futures::future::BoxFuture;
use prost::Message;

use crate::read::predates_renewal;
use crate::replay::{Census, ExtentSource, State};
use crate::state::walk::store_failed;
use copy::{Copier, Earlier};
use layout::Layout;
use target::{Target, Units};

/// The ids that a restore leaves out, because the former cluster may have given them after the state (FOLD-Y2).
pub(crate) const IDS_SKIPPED: u64 = 1 << 26;
/// It leaves out up to this many more. With a wider range, a few promotions would make inodes longer than 32 bits.
const IDS_SPREAD: u64 = 1 << 28;

/// Everything from which a cluster is restored.
#[derive(Clone)]
pub struct Restore {
    pub state: State,
    /// The lineage of the log that the state was folded from. It may go on beyond the state.
    pub lineage: v1::LogLineage,
    pub source: Arc<dyn ExtentSource>,
    /// Continues without extents that the source lacks or returns damaged. Their files cannot be read afterwards.
    pub gives_up_extents: bool,
    /// The restore adds the bytes of each extent that it has dealt with, up to [`Outline::bytes`].
    pub progress: Arc<AtomicU64>,
}

/// The result of a restore.
#[derive(Clone, Debug)]
pub struct Restored {
    /// The id of the new cluster.
    pub cluster_id: Bytes,
    pub outline: Outline,
    /// The number of extents that this call has stored. An earlier call has stored the others.
    pub copied: u64,
    /// The extents that are given up, also by an earlier call.
    pub lost: Vec<v1::ExtentId>,
}

/// The plan of a restore for the units that the cluster has now.
struct Prepared {
    origin: v1::RestoreOrigin,
    lineage: v1::LogLineage,
    layout: Layout,
    census: Census,
}

impl Restore {
    /// Returns what [`Restore::run`] would do with the log units that the cluster has now. Changes nothing.
    pub fn outline(
        &self,
        env: &Env,
        connector: Arc<dyn Connector>,
    ) -> BoxFuture<'static, Result<Outline, Refusal>> {
        let (restore, env) = (self.clone(), env.clone());
        Box::pin(async move {
            let target = Target::find(env, connector, Units::All).await?;
            Ok(restore.prepare(&target, None).await?.layout.outline)
        })
    }

    /// Restores the state into the cluster of `connector`, which must be allowed to do what members do. All its log
    /// units must run, and its log must be empty. Returns when the log has its first record.
    ///
    /// Until then the cluster serves nothing. After any error or crash, the same call continues.
    ///
    /// # Errors
    /// EXISTS: the log is in use, or reserved for another state. NO_SPACE: a unit is too small. Errors of the source.
    pub fn run(
        self,
        env: &Env,
        connector: Arc<dyn Connector>,
    ) -> BoxFuture<'static, Result<Restored, Refusal>> {
        self.start(env, connector, None, 0)
    }

    /// Does the same for a mirror whose journal is closed (FOLD-Y6). It stores only the snapshot, and does not wait for
    /// units that are away.
    pub fn promote(
        self,
        env: &Env,
        connector: Arc<dyn Connector>,
        in_place: InPlace,
    ) -> BoxFuture<'static, Result<Restored, Refusal>> {
        self.promote_journal(env, connector, in_place, 0)
    }

    /// Does the same, but only if the journal still ends before `journal_next_lsn`, unless that is 0 (LOG-M3).
    ///
    /// # Errors
    /// CONFLICT: the journal is open, or has another end.
    pub fn promote_journal(
        self,
        env: &Env,
        connector: Arc<dyn Connector>,
        in_place: InPlace,
        journal_next_lsn: u64,
    ) -> BoxFuture<'static, Result<Restored, Refusal>> {
        self.start(env, connector, Some(in_place), journal_next_lsn)
    }

    fn start(
        self,
        env: &Env,
        connector: Arc<dyn Connector>,
        in_place: Option<InPlace>,
        journal_next_lsn: u64,
    ) -> BoxFuture<'static, Result<Restored, Refusal>> {
        // The tasks end also if the future of the restore is dropped.
        let tasks = Tasks::new(env, "restore");
        Box::pin(async move {
            let env = tasks.env().clone();
            let restored = self
                .restore(env, connector, in_place, journal_next_lsn)
                .await;
            drop(tasks);
            restored
        })
    }

    async fn restore(
        self,
        env: Env,
        connector: Arc<dyn Connector>,
        in_place: Option<InPlace>,
        journal_next_lsn: u64,
    ) -> Result<Restored, Refusal> {
        let copies = in_place.is_none();
        let units = if copies { Units::All } else { Units::Live };
        let target = Target::find(env, connector, units).await?;
        let prepared = self.prepare(&target, in_place).await?;
        let (origin, layout) = (prepared.origin, prepared.layout);
        let mut restored = Restored {
            cluster_id: target.cluster_id.clone(),
            outline: layout.outline.clone(),
            copied: 0,
            lost: Vec::new(),
        };
        let history = target.history().await?;
        let earlier = match history.restoring {
            Some(_) => Earlier::Begun,
            None if origin.is_continued_by(&history.renewals) => Earlier::Finished,
            None => Earlier::Nothing,
        };
        let copier = Copier::new(&target, &layout, self.clone(), earlier);
        let needed = prepared.census.into_extents(self.state.snapshot().clone());
        if earlier == Earlier::Finished {
            // The earlier call may have ended before it could say what is lost.
            if self.gives_up_extents {
                Box::pin(copier.store_extents(needed, &mut restored)).await?;
            }
        } else {
            if copies && earlier == Earlier::Nothing {
                layout.check_space(&target.units)?;
            }
            let begun = Change::RestoreBegun(v1::RestoreOrigin {
                journal_next_lsn,
                ..origin.clone()
            });
            target.change(begun).await?;
            if copies {
                Box::pin(copier.store_extents(needed, &mut restored)).await?;
            }
            let location = Box::pin(copier.store_snapshot(&layout)).await?;
            let finished = v1::RestoreFinished {
                origin: Some(origin.clone()),
                snapshot_location: location.encode_to_vec().into(),
                lineage: Some(prepared.lineage),
                log_time_us: 0,
            };
            target.change(Change::RestoreFinished(finished)).await?;
        }
        target.first_record(origin.lsn + 1).await?;
        Ok(restored)
    }

    async fn prepare(
        &self,
        target: &Target,
        in_place: Option<InPlace>,
    ) -> Result<Prepared, Refusal> {
        let (state, lineage) = (self.state.clone(), self.lineage.clone());
        let (cluster_id, units) = (target.cluster_id.clone(), target.units.clone());
        let in_force = target.format;
        let prepared = target.env.blocking(move || {
            let origin = origin_of(&state)?;
            // A mirror has the state already, and its source may be lost. The sequencer refuses earlier formats itself.
            if in_place.is_none() && in_force >= format::LINEAGE {
                format::import("the state", state.format()?, "the new cluster", in_force)?;
            }
            let lineage = lineage_of(&state, &origin, &lineage)?;
            let census = Census::of(state.snapshot()).map_err(store_failed)?;
            let (read, in_place) = (state.snapshot(), in_place.as_ref());
            let layout = Layout::new(read, &origin, &census, cluster_id, &units, in_place)?;
            Ok(Prepared {
                origin,
                lineage,
                layout,
                census,
            })
        });
        prepared.await
    }
}

fn origin_of(state: &State) -> Result<v1::RestoreOrigin, Refusal> {
    format::understand("the state", state.format()?)?;
    let stamp = state.stamp();
    Ok(v1::RestoreOrigin {
        cluster_id: state.cluster_id()?,
        lsn: stamp.lsn,
        digest: stamp.digest,
        log_time_us: stamp.log_time_us,
        cut_seq: stamp.cut_seq,
        requires_certificates: state.security()? == v1::Security::Required,
        journal_next_lsn: 0,
    })
}

/// Returns the lineage up to the state. No materializer would keep a state that contradicts it (LOG.md §6).
fn lineage_of(
    state: &State,
    origin: &v1::RestoreOrigin,
    whole: &v1::LogLineage,
) -> Result<v1::LogLineage, Refusal> {
    let lineage = whole.until(origin.lsn);
    let mut fits = lineage.cluster_id() == &origin.cluster_id[..];
    for part in &lineage.parts {
        fits &= !predates_renewal(state.snapshot(), part.from_lsn, part.log_time_us)?;
    }
    if fits {
        return Ok(lineage);
    }
    let what = format!("cannot restore the state at LSN {}", origin.lsn);
    let why = "it was folded from the records of another cluster, or from some that a promotion has replaced";
    Err(Refusal::new(Code::Mismatch, what, why))
}
