//! Damages folded state without its materializer knowing, and compares states row by row (FOLD-X4b).
use crate::alarms;
use crate::cluster::{Cluster, Damaged, address};
use crate::splitting;
use bytes::Bytes;
use dfs_env::Env;
use dfs_node::roles::view::{Keyspace, MemoryView, Read, View};
use dfs_rpc::caller::Caller;
use dfs_rpc::roles::Connector;
use dfs_wire::v1::request::Op;
use dfs_wire::{Refusal, v1};
use futures::{StreamExt, stream};
use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

/// The pause between checks for a replica that has data.
const LOOK_EVERY: Duration = Duration::from_millis(5);
/// The number of checks before the damage is given up. All clients are done by then.
const LOOKS: u32 = 1_000;
/// The number of ticks, sent to all replicas after the fold has read the damaged row, before the damage counts as
/// missed. That is more than between two digests, and leaves time for a refold.
pub const TICKS: u32 = 200;
/// The time for one tick, before another replica is asked.
const TICK_WITHIN: Duration = Duration::from_secs(2);
const ABOVE_ALL_KEYS: [u8; 64] = [0xff; 64];

impl Cluster {
    pub(crate) fn has_damaged(&self) -> bool {
        !self.states.damaged.lock().is_empty()
    }

    /// Returns the damaged states that running processes still use, and their rows that were not written since.
    fn damage_in_use(&self) -> InUse {
        let newest = self.states.newest.lock();
        let damaged = self.states.damaged.lock();
        let in_use = damaged.iter().filter(|damaged| {
            let used = newest.get(damaged.name);
            used.is_some_and(|used| Arc::ptr_eq(used, &damaged.view))
        });
        let mut counted = InUse::default();
        for damaged in in_use {
            counted.first.get_or_insert(damaged.name);
            counted.untouched += usize::from(damaged.is_untouched());
        }
        counted
    }

    /// Repairs damaged rows that were not written since, because no digest can detect them (FOLD.md). Slots of a
    /// session that its client gave up are written only when the session expires.
    ///
    /// A snapshot may have brought such a row to other replicas, so these are repaired too.
    fn mend_untouched(&self) {
        let newest = self.states.newest.lock();
        self.states.damaged.lock().retain(|damaged| {
            let untouched = damaged.is_untouched();
            for view in newest.values() {
                if untouched && damaged.is_in(view) {
                    view.flip_at(Keyspace::Slots, &damaged.key, attempt_in);
                }
            }
            !untouched
        });
    }
}

impl Damaged {
    fn is_untouched(&self) -> bool {
        self.is_in(&self.view)
    }

    fn is_in(&self, view: &MemoryView) -> bool {
        view.snapshot().get(Keyspace::Slots, &self.key) == Ok(Some(self.rotten.clone()))
    }
}

/// The damaged states of running processes.
#[derive(Clone, Copy, Default)]
struct InUse {
    /// The first process with such a state.
    first: Option<&'static str>,
    /// The number of damaged rows that were not written since.
    untouched: usize,
}

/// Counts the ticks until damage counts as missed. A digest can differ only after the fold has read the damaged row,
/// which can take as long as a lease after the clients have finished. All ticks are available from then on.
pub struct Patience {
    ticks_left: u32,
    untouched: usize,
}

impl Patience {
    pub fn new(untouched: usize) -> Patience {
        let ticks_left = TICKS;
        Patience {
            ticks_left,
            untouched,
        }
    }

    /// Returns true if another tick may be sent.
    pub fn takes_tick(&mut self, untouched: usize) -> bool {
        if untouched < self.untouched {
            *self = Patience::new(untouched);
        }
        let takes = self.ticks_left > 0;
        self.ticks_left = self.ticks_left.saturating_sub(1);
        takes
    }
}

/// Finds the number of the attempt in the row of a slot. It is the second field, and the first one is a number too.
fn attempt_in(row: &[u8]) -> Option<usize> {
    const KEY_OF_ATTEMPT: u8 = 2 << 3;
    let key = 2 + row.get(1..)?.iter().position(|byte| *byte < 0x80)?;
    (*row.get(key)? == KEY_OF_ATTEMPT).then_some(key + 1)
}

/// Damages the attempt in a slot of an open session, which the next mutation replaces. A damaged result would reach a
/// retry, because rows that are only read are not checked (FOLD.md).
pub(crate) async fn damage(cluster: &Cluster, env: &Env) {
    alarms::expect(&["digests differ"]);
    let world = cluster.network.world();
    for _ in 0..LOOKS {
        let primary = cluster.primary().await;
        let mut others = cluster.materializers().to_vec();
        others.retain(|name| *name != primary);
        let name = others[world.below(others.len() as u64) as usize];
        let view = cluster.states.newest.lock().get(name).cloned();
        let nth = world.below(64) as usize;
        if let Some(view) = view
            && let Some((key, rotten)) = view.rot_at(Keyspace::Slots, nth, attempt_in)
        {
            match is_met(env, &view).await {
                Some(true) => {
                    let damaged = Damaged {
                        name,
                        view,
                        key,
                        rotten,
                    };
                    cluster.states.damaged.lock().push(damaged);
                    cluster.network.note(env, "odd", name, &[]);
                    return;
                }
                Some(false) => {}
                None => {
                    view.flip_at(Keyspace::Slots, &key, attempt_in);
                    return;
                }
            }
        }
        env.sleep(LOOK_EVERY).await;
    }
}

/// Returns true if the damage still existed after the next commit. From then on every fold has read it, even if the
/// following commit replaces it. `None` if there is no next commit while the clients' sessions are open.
async fn is_met(env: &Env, view: &MemoryView) -> Option<bool> {
    for _ in 0..LOOKS {
        if let Some(met) = view.rot_is_met() {
            return Some(met);
        }
        env.sleep(LOOK_EVERY).await;
    }
    None
}

/// Checks that no damaged state is in use, after the log has continued for long enough since the fold has read the
/// damage.
pub(crate) async fn damage_is_found(
    cluster: &Cluster,
    env: &Env,
    connector: &Arc<dyn Connector>,
) -> Result<(), String> {
    let mut patience = Patience::new(cluster.damage_in_use().untouched);
    loop {
        let in_use = cluster.damage_in_use();
        if in_use.first.is_none() {
            return Ok(());
        }
        if !patience.takes_tick(in_use.untouched) {
            break;
        }
        // If one of them is away or refuses the tick, the next one is asked.
        for name in cluster.materializers() {
            let _ = env.timeout(TICK_WITHIN, tick(connector, name)).await;
        }
    }
    cluster.mend_untouched();
    match cluster.damage_in_use().first {
        Some(name) => Err(format!("{name} goes on with a state that was damaged")),
        None => Ok(()),
    }
}

/// Makes the primary append a record, so that log time advances (FOLD-R4).
async fn tick(connector: &Arc<dyn Connector>, name: &str) -> Result<(), Refusal> {
    let role = connector.materializer(&address(name)).await?;
    let view = Some(v1::view::View::AgoUs(0));
    let resolve = v1::ResolveRequest {
        view: Some(v1::View { view }),
    };
    let request = v1::Request {
        id: 1,
        deadline_us: TICK_WITHIN.as_micros() as u64,
        op: Some(Op::Resolve(resolve)),
        ..v1::Request::default()
    };
    let requests = vec![request];
    let asked = stream::once(ready(v1::RequestBatch { requests })).chain(stream::pending());
    let mut answers = role.requests(Caller::own(), asked.boxed()).await?;
    answers.next().await;
    Ok(())
}

/// Checks that replicas with the same applied LSN have the same rows. Superseded rows are not compared, because each
/// replica deletes them at its own pace.
pub(crate) fn rows_are_equal(cluster: &Cluster) -> Result<(), String> {
    let newest = cluster.states.newest.lock();
    let mut first = None;
    for name in cluster.materializers() {
        let Some(view) = newest.get(name) else {
            continue;
        };
        let state = view.snapshot();
        for space in [Keyspace::Head, Keyspace::Slots, Keyspace::Blocks] {
            let rows: Result<Vec<_>, _> = state.scan(space, &[], &ABOVE_ALL_KEYS).collect();
            let rows = rows.map_err(|e| format!("the rows of {name}: {e}"))?;
            let (lsn, other, known) = first
                .get_or_insert_with(|| (state.stamp.lsn, *name, std::collections::BTreeMap::new()));
            let same = known.entry(space).or_insert_with(|| rows.clone());
            if *lsn == state.stamp.lsn && !are_alike(cluster, space, same, &rows) {
                return Err(format!("at LSN {lsn} {name} holds other rows than {other}"));
            }
        }
    }
    Ok(())
}

type Rows = [(Bytes, Bytes)];

/// With slices or buckets, only the rows that both stores have are compared. The model judges whether one is missing.
fn are_alike(cluster: &Cluster, space: Keyspace, one: &Rows, other: &Rows) -> bool {
    let is_divided = match space {
        Keyspace::Head => splitting::has_slices(cluster.network.world()),
        Keyspace::Blocks => splitting::has_buckets(cluster.network.world()),
        _ => false,
    };
    if !is_divided {
        return one == other;
    }
    one.iter().all(|row| {
        let place = other.binary_search_by_key(&&row.0, |(key, _)| key);
        place.ok().is_none_or(|place| other[place] == *row)
    })
}
