//! The newest table of users that a process has heard of, the secret of the cluster, and the time for expiries.
use super::Access;
use crate::audit::Sink;
use arc_swap::{ArcSwap, ArcSwapOption};
use dfs_env::Env;
use dfs_keys::Secret;
use dfs_wire::v1;
use std::collections::BTreeMap;
use std::fmt::{self, Debug, Formatter};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use tokio::sync::watch;
use tokio::time::Instant;

/// A new signing key signs only after this time, so that no member gets a proof before it has the key.
const SIGNS_AFTER_US: u64 = 2_000_000;

/// The purpose of a signature. Each purpose has its own keys, so one kind of proof is never taken for another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Purpose {
    Token,
    Grant,
    Capability,
}

impl Purpose {
    const ALL: [(Purpose, &'static str); 3] = [
        (Purpose::Token, "tokens"),
        (Purpose::Grant, "grants"),
        (Purpose::Capability, "capabilities"),
    ];
}

/// Each process has one. Clones share everything.
#[derive(Clone)]
pub struct Gate(Arc<Shared>);

struct Shared {
    env: Env,
    audit: Sink,
    state: ArcSwap<State>,
    /// Has the LSN of the table. Its lock also orders the changes of `state`.
    changed: watch::Sender<u64>,
    renewals: ArcSwap<Vec<v1::Renewal>>,
    heard_time: ArcSwapOption<HeardTime>,
    stored_lsn: AtomicU64,
    is_joining: AtomicBool,
}

#[derive(Default)]
struct State {
    access: Arc<Access>,
    secret: Option<Secret>,
    signing_keys: BTreeMap<(Purpose, u32), Secret>,
}

struct HeardTime {
    now_us: u64,
    at: Instant,
}

impl State {
    fn new(access: Arc<Access>, secret: Option<Secret>) -> State {
        let mut signing_keys = BTreeMap::new();
        if let Some(secret) = &secret {
            for key in &access.table().signing_keys {
                for (purpose, name) in Purpose::ALL {
                    signing_keys.insert((purpose, key.id), secret.derive(name, &key.salt));
                }
            }
        }
        State {
            access,
            secret,
            signing_keys,
        }
    }
}

impl Gate {
    /// Makes a gate with an empty table, so security is off.
    pub fn new(env: Env) -> Gate {
        Gate(Arc::new(Shared {
            env,
            audit: Sink::default(),
            state: ArcSwap::default(),
            changed: watch::Sender::new(0),
            renewals: ArcSwap::default(),
            heard_time: ArcSwapOption::empty(),
            stored_lsn: AtomicU64::new(0),
            is_joining: AtomicBool::new(false),
        }))
    }

    pub fn env(&self) -> &Env {
        &self.0.env
    }

    pub(crate) fn audit(&self) -> &Sink {
        &self.0.audit
    }

    pub fn access(&self) -> Arc<Access> {
        self.0.state.load().access.clone()
    }

    /// The LSN of the table in force. It is cheap enough for every request.
    pub fn lsn(&self) -> u64 {
        self.0.state.load().access.lsn()
    }

    /// Puts a table in force if it is newer than the present one. Returns true if it is.
    pub fn hear(&self, mut table: v1::Access) -> bool {
        self.0.changed.send_if_modified(|lsn| {
            table.lsn = self.lsn_in_present_log(&table);
            if table.lsn <= *lsn {
                return false;
            }
            *lsn = table.lsn;
            self.put_in_force(table);
            true
        })
    }

    /// Notes where the log was promoted. A table from the records that were lost or reordered there stays in force, but
    /// with a lower LSN, so that every later change replaces it (FOLD-A4).
    pub fn hear_renewals(&self, renewals: &[v1::Renewal]) {
        if self.0.renewals.load().as_slice() == renewals {
            return;
        }
        self.0.changed.send_modify(|lsn| {
            self.0.renewals.store(Arc::new(renewals.to_vec()));
            let mut table = self.access().table().clone();
            table.lsn = self.lsn_in_present_log(&table);
            *lsn = table.lsn;
            self.put_in_force(table);
        });
    }

    fn lsn_in_present_log(&self, table: &v1::Access) -> u64 {
        let renewals = self.0.renewals.load();
        let later = renewals.iter();
        let later = later.filter(|renewal| table.log_time_us < renewal.log_time_us);
        // The LSN 0 would mean that there is no table. The first record of a log never changes users.
        let last_kept = later.map(|renewal| renewal.from_lsn.max(2) - 1);
        last_kept.fold(table.lsn, u64::min)
    }

    /// The caller holds the lock of `changed`.
    fn put_in_force(&self, table: v1::Access) {
        let state = State::new(Arc::new(Access::new(table)), self.secret());
        self.0.state.store(Arc::new(state));
    }

    /// While this is set, the lack of a table does not mean that security is off.
    pub fn set_joining(&self, is_joining: bool) {
        self.0.is_joining.store(is_joining, Ordering::Release);
    }

    /// Returns true if this process does not know the mode of its cluster yet.
    pub(crate) fn awaits_table(&self) -> bool {
        self.0.is_joining.load(Ordering::Acquire) && self.lsn() == 0
    }

    /// The LSN of the table that this process would have after a restart.
    pub fn stored_lsn(&self) -> u64 {
        self.0.stored_lsn.load(Ordering::Relaxed)
    }

    pub fn note_stored(&self, lsn: u64) {
        self.0.stored_lsn.store(lsn, Ordering::Relaxed);
    }

    /// Reports every change of the table or of the secret, with the LSN of the table.
    pub fn changes(&self) -> watch::Receiver<u64> {
        self.0.changed.subscribe()
    }

    /// The secret that all members of the cluster share; `None` until this process has a certificate.
    pub fn secret(&self) -> Option<Secret> {
        self.0.state.load().secret.clone()
    }

    pub fn set_secret(&self, secret: Secret) {
        self.0.changed.send_modify(|_| {
            let state = State::new(self.access(), Some(secret));
            self.0.state.store(Arc::new(state));
        });
    }

    /// Returns the key with which new proofs are signed, and its number.
    pub fn newest_signing_key(&self, purpose: Purpose) -> Option<(u32, Secret)> {
        let state = self.0.state.load();
        let (oldest, newer) = state.access.table().signing_keys.split_first()?;
        let is_known = |key: &&v1::SigningKey| key.created_us + SIGNS_AFTER_US <= self.now_us();
        let id = newer.iter().rfind(is_known).unwrap_or(oldest).id;
        Some((id, state.signing_keys.get(&(purpose, id))?.clone()))
    }

    /// Returns the key that a proof names; `None` if it is no longer accepted, or not yet known here.
    pub fn signing_key(&self, purpose: Purpose, id: u32) -> Option<Secret> {
        self.0
            .state
            .load()
            .signing_keys
            .get(&(purpose, id))
            .cloned()
    }

    /// Notes the time that the sequencer has just sent.
    pub fn hear_time(&self, now_us: u64) {
        let at = self.0.env.now();
        self.0
            .heard_time
            .store(Some(Arc::new(HeardTime { now_us, at })));
    }

    /// The time by which expiries are set and judged: that of the sequencer, or of this machine until one was heard.
    pub fn now_us(&self) -> u64 {
        match &*self.0.heard_time.load() {
            Some(heard) => heard.now_us + (self.0.env.now() - heard.at).as_micros() as u64,
            None => self.0.env.wall_us(),
        }
    }
}

impl Debug for Gate {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "Gate(lsn {})", self.lsn())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_table_from_the_lost_end_of_the_log_yields_to_the_next_change() {
        let table = |lsn, log_time_us| v1::Access {
            lsn,
            log_time_us,
            security: v1::Security::Required.into(),
            ..v1::Access::default()
        };
        let gate = Gate::new(Env::real());
        gate.hear(table(90, 500));
        gate.hear_renewals(&[v1::Renewal {
            from_lsn: 20,
            log_time_us: 700,
            ..v1::Renewal::default()
        }]);
        assert_eq!(gate.lsn(), 19);
        assert_eq!(gate.access().security(), v1::Security::Required);
        assert!(!gate.hear(table(8, 800)), "it is older than the lost one");
        assert!(gate.hear(table(20, 700)));
        assert!(!gate.hear(table(90, 500)), "another process still has it");
        assert_eq!(gate.lsn(), 20);
    }
}
