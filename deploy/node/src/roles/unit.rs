//! Opens the log units of a process, one for each slot, watches them, and opens them again when they end.
use super::away::Away;
use super::retries::Retries;
use super::{Place, opened};
use crate::config::{RoleName, ScrubConfig};
use anyhow::Context;
use dfs_env::{Disk, Env, Task};
use dfs_keys::{KeyError, Vault};
use dfs_log_units::{Identity, UnitConfig, UnitRole, bind, format_or_open, unlock};
use dfs_rpc::roles::{Connector, LogUnit as _};
use dfs_rpc::serve::{Awaited, SharedRoles};
use dfs_wire::{Code, Refusal, v1};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

/// The interval at which the free space of a unit's disks is read.
const SPACE_EVERY: Duration = Duration::from_secs(1);

/// After this time without an answer, a disk counts as hanging. A healthy disk answers within milliseconds, and an
/// overloaded one within seconds.
const HANGS_AFTER: Duration = Duration::from_secs(60);
/// A small file that every unit has.
const ASKED_FOR: &str = "IDENTITY";

/// The size of the frames that all units of a process together keep in memory for followers: a second of a busy log.
/// The process's own materializer never reads them.
const FRAMES_KEPT_BYTES: usize = 32 << 20;
/// The minimum for one unit, even if many share a process: some full frames for each of a few followers.
const FRAMES_KEPT_BYTES_MIN: usize = 4 << 20;

/// A slot: a directory with one unit.
struct Slot {
    number: u32,
    dir: PathBuf,
    nonce: bytes::Bytes,
}

/// All slots of a process, before the units have ids.
pub(super) struct Formatted {
    slots: Vec<Slot>,
}

/// The units of this process, by slot.
pub(super) struct Units {
    connector: Arc<dyn Connector>,
    shared: SharedRoles,
    cluster_id: bytes::Bytes,
    owner: v1::Owner,
    scrub: ScrubConfig,
    direct_io: bool,
    vault: Vault,
    slots: Vec<(u64, Slot)>,
    running: Mutex<Vec<Option<Arc<UnitRole>>>>,
    /// The last report of each running unit about its disks.
    space: Mutex<BTreeMap<u64, v1::UnitSpace>>,
}

impl Units {
    /// Reads the identity of the unit in each slot. An empty directory becomes a new unit.
    pub(super) async fn open(place: &Place) -> anyhow::Result<Formatted> {
        let count = if place.config.runs(RoleName::Unit) {
            place.config.units
        } else {
            0
        };
        let mut slots = Vec::new();
        for number in 1..=count {
            let dir = place.directory.unit(number);
            let identified = identify(&place.env, &dir).await;
            let (identity, _, _) = identified
                .map_err(|error| unusable(&dir, error))
                .with_context(|| format!("cannot use the unit in {}", dir.display()))?;
            slots.push(Slot {
                number,
                dir,
                nonce: identity.nonce,
            });
        }
        Ok(Formatted { slots })
    }

    /// Starts one task for each slot, which keeps the unit open.
    pub(super) fn supervise(self: &Arc<Self>, env: &Env) -> Vec<Task<()>> {
        (0..self.slots.len())
            .map(|at| {
                let (own, slot_env) = (self.clone(), env.clone());
                env.spawn("unit-supervisor", async move {
                    own.keep_open(at, slot_env).await
                })
            })
            .collect()
    }

    /// Opens the unit again after a failed disk (LOG-U3). The unit then reads its data again.
    async fn keep_open(&self, at: usize, env: Env) {
        let unit_id = self.slots[at].0;
        let mut retries = Retries::default();
        loop {
            // The unit's disks end with this group, so a slow reader cannot keep the directories locked.
            let life = env.group("unit-life");
            let start = self.start(at, &life);
            let refusal = match opened(&self.shared, Awaited::Unit(unit_id), start).await {
                Ok((role, disks)) => {
                    retries.runs(&env);
                    self.running.lock()[at] = Some(role.clone());
                    self.shared.write().units.insert(unit_id, role.clone());
                    let why = tokio::select! {
                        biased;
                        why = self.watch(unit_id, &role, &env) => why,
                        why = hang(&env, disks) => why,
                    };
                    self.shared.write().units.remove(&unit_id);
                    self.space.lock().remove(&unit_id);
                    self.running.lock()[at] = None;
                    role.stop().await;
                    Refusal::new(Code::Unavailable, format!("unit {unit_id}"), why)
                }
                Err(refusal) => refusal,
            };
            let refusal = match refusal.code() {
                Code::Mismatch => refusal,
                _ => refusal.advice(look_at(&self.slots[at].1.dir)),
            };
            self.shared
                .write()
                .units
                .insert(unit_id, self.away(at, &refusal));
            life.crash();
            let why = format!("{refusal}: {}", refusal.get().advice);
            if retries.is_news(&env, &why) {
                tracing::warn!(unit_id, why, "the log unit has failed; starting it again");
            }
            retries.wait(&env).await;
        }
    }

    /// Returns a role that answers until the unit is open again.
    fn away(&self, at: usize, refusal: &Refusal) -> Arc<Away> {
        let ((unit_id, slot), refusal) = (&self.slots[at], refusal.get());
        let what = format!("unit {unit_id}");
        Away::new(&what, &slot.dir, refusal.why.clone(), &refusal.advice)
    }

    /// Waits until the unit fails, and returns the reason.
    async fn watch(&self, unit_id: u64, role: &UnitRole, env: &Env) -> String {
        let asking = async {
            loop {
                if let Ok(status) = role.status(v1::UnitStatusRequest { unit_id }).await {
                    let space = v1::UnitSpace {
                        unit_id,
                        total_bytes: status.total_bytes,
                        available_bytes: status.available_bytes,
                        full: status.full,
                        extents: status.extents,
                        extent_bytes: status.extent_bytes,
                        log_bytes: status.log_bytes,
                    };
                    self.space.lock().insert(unit_id, space);
                }
                env.sleep(SPACE_EVERY).await;
            }
        };
        tokio::select! {
            biased;
            why = role.failed() => why,
            () = asking => unreachable!("it asks for ever"),
        }
    }

    async fn start(&self, at: usize, env: &Env) -> Result<(Arc<UnitRole>, UnitDisks), Refusal> {
        let (unit_id, slot) = &self.slots[at];
        let unusable = |error: std::io::Error| {
            if let Some(key) = KeyError::behind(&error) {
                let (what, why) = (format!("unit {unit_id}"), key.to_string());
                return Refusal::new(Code::Mismatch, what, why).advice(key.advice());
            }
            let code = match dfs_env::is_full(&error) {
                true => Code::NoSpace,
                false => Code::Unavailable,
            };
            Refusal::new(code, format!("unit {unit_id}"), error.to_string())
        };
        let (identity, log, extents) = identify(env, &slot.dir).await.map_err(unusable)?;
        let identity = bind(&identity, &self.cluster_id, &*log, &*extents)
            .await
            .map_err(unusable)?;
        let nonce = slot.nonce.clone();
        // LOG-D1: an emptied directory is another unit, and only a registration can give it an id.
        if identity.nonce != nonce {
            let why = "its directory was replaced while the process was running";
            let refusal = Refusal::new(Code::Mismatch, format!("unit {unit_id}"), why);
            return Err(refusal.advice("Start the process again"));
        }
        let disks = [log.clone(), extents.clone()];
        let cluster_id = self.cluster_id.clone();
        let mut config = UnitConfig::new(*unit_id, nonce, cluster_id, self.owner, log, extents);
        let unlocked = unlock(&mut config, &identity, &self.vault, &slot.dir).await;
        unlocked.map_err(unusable)?;
        let shared = FRAMES_KEPT_BYTES / self.slots.len().max(1);
        config.cache_bytes = shared.max(FRAMES_KEPT_BYTES_MIN);
        config.direct_io = self.direct_io;
        config.extent_scrub_every = self.scrub.every();
        config.extent_scrub_bytes_per_s = self.scrub.bytes_per_s();
        if env.is_simulated() {
            // The segments are small, so that minutes of a simulated log need several of them.
            (config.segment_bytes_min, config.segment_bytes_max) = (1 << 20, 1 << 20);
        } else {
            config.extents_directory = resolved(env, slot.dir.join("extents")).await;
            config.log_directory = resolved(env, slot.dir.join("log")).await;
        }
        let role = UnitRole::start(env, config, self.connector.clone()).await?;
        Ok((role, disks))
    }

    /// Returns the units by id; `None` while a unit is being opened again.
    pub(super) fn running(&self) -> Vec<(u64, Option<Arc<UnitRole>>)> {
        let ids = self.slots.iter().map(|(id, _)| *id);
        ids.zip(self.running.lock().iter().cloned()).collect()
    }

    /// Returns the space of all units for the beats.
    pub(super) fn space(&self) -> Vec<v1::UnitSpace> {
        self.space.lock().values().cloned().collect()
    }

    pub(super) async fn stop(&self) {
        let running: Vec<_> = self
            .running
            .lock()
            .iter_mut()
            .filter_map(Option::take)
            .collect();
        for role in running {
            role.stop().await;
        }
    }
}

impl Formatted {
    /// Returns the slots for Register, in order.
    pub(super) fn slots(&self) -> Vec<v1::UnitSlot> {
        let slot = |slot: &Slot| v1::UnitSlot {
            slot: slot.number,
            nonce: slot.nonce.clone(),
        };
        self.slots.iter().map(slot).collect()
    }

    pub(super) fn start(
        self,
        place: &Place,
        registered: &v1::Registered,
        owner: v1::Owner,
    ) -> Arc<Units> {
        let running = Mutex::new(self.slots.iter().map(|_| None).collect());
        Arc::new(Units {
            connector: place.connector.clone(),
            shared: place.shared.clone(),
            cluster_id: registered.cluster_id.clone(),
            owner,
            scrub: place.config.scrub,
            direct_io: place.config.direct_io,
            vault: place.directory.vault.clone(),
            slots: registered
                .unit_ids
                .iter()
                .copied()
                .zip(self.slots)
                .collect(),
            running,
            space: Mutex::default(),
        })
    }
}

/// The disks of a unit's log and of its extents.
type UnitDisks = [Arc<dyn Disk>; 2];

/// Waits until a disk has not answered for [`HANGS_AFTER`], and returns the reason.
async fn hang(env: &Env, disks: UnitDisks) -> String {
    if env.is_simulated() {
        std::future::pending::<()>().await;
    }
    loop {
        env.sleep(SPACE_EVERY).await;
        for disk in &disks {
            // This uses the thread that makes all writes and syncs of the disk. The content of the answer does not
            // matter.
            let asked = disk.read_small(ASKED_FOR);
            if env.timeout(HANGS_AFTER, asked).await.is_err() {
                let seconds = HANGS_AFTER.as_secs();
                return format!(
                    "its disk has not answered for {seconds} s: check the disk and its mount"
                );
            }
        }
    }
}

type Disks = (Identity, Arc<dyn Disk>, Arc<dyn Disk>);

async fn identify(env: &Env, dir: &std::path::Path) -> std::io::Result<Disks> {
    let (own, dir) = (env.clone(), dir.to_path_buf());
    // The former incarnation of the unit may take seconds to release the directories.
    let opened = env.blocking(move || {
        Ok::<_, std::io::Error>((own.disk(&dir.join("log"))?, own.disk(&dir.join("extents"))?))
    });
    let (log, extents) = opened.await?;
    let identity = format_or_open(env, &*log, &*extents).await?;
    Ok((identity, log, extents))
}

/// Returns the real directory, if a symlink leads to another disk.
async fn resolved(env: &Env, dir: PathBuf) -> String {
    let found = env.blocking(move || dir.canonicalize().unwrap_or(dir));
    found.await.display().to_string()
}

/// Returns advice that fits both a full disk and a failing one.
fn look_at(dir: &std::path::Path) -> String {
    let dir = dir.display();
    format!(
        "Make {dir} readable and writable again: check its disk, its mount and its free space. The unit then \
         continues automatically; keep its directory"
    )
}

/// If the data does not belong together, or the file with its identity is missing, this is reported as damage, and
/// not as a mistake of the user.
fn unusable(dir: &std::path::Path, error: std::io::Error) -> anyhow::Error {
    if error.kind() != std::io::ErrorKind::InvalidData {
        return error.into();
    }
    let what = format!("{}/log and {0}/extents", dir.display());
    let advice = "Restore their IDENTITY files from a backup, and keep the rest of the directory, which was not \
                  changed";
    let refusal = Refusal::new(Code::Corrupt, what, error.to_string());
    refusal.advice(advice).into()
}
