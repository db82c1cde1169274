//! Reads the directories of stopped processes: finds out how much of the log their units prove, and creates new
//! sequencers that continue it. `salvage.rs` computes the last state that they prove, for a new cluster.
mod salvage;
mod stopped_log;

pub use salvage::{Loss, LostFile, Salvage};

use dfs_env::{Disk, Env, hex};
use dfs_keys::{KeyError, MasterKeys, read_ring};
use dfs_log_units::{RecoverError, Survey, survey};
use dfs_rpc::lineage::Run;
use dfs_rpc::tls::SecurityDirectory;
use dfs_sequencer::order::Order;
use dfs_sequencer::promotion::{self, Findings, LaneFound, UnitFound};
use dfs_wire::format::understand;
use dfs_wire::{Code, Refusal};
use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::config::EncryptionConfig;
use crate::directory::{is_empty, make_identity, open_data_disk};
use crate::encryption::locked;
use crate::{access_file, followed};

/// The log as the units hold it. Until this is closed, no process can use their directories.
pub struct Inspection {
    env: Env,
    pub units: Vec<SurveyedUnit>,
    /// The directories of units that have only their extents left.
    without_log: Vec<PathBuf>,
    order: Order,
    pub findings: Findings,
    masters: Option<MasterKeys>,
}

/// The directory of a log unit.
pub struct SurveyedUnit {
    pub dir: PathBuf,
    /// 0: the unit holds nothing, and no copy of the order names it.
    pub id: u64,
    pub survey: Survey,
}

/// The result of a promotion.
pub struct Promoted {
    pub next_lsn: u64,
    pub given_up: Vec<String>,
}

impl Inspection {
    /// Reads the units in these directories. Each directory belongs to a unit, or to a process with units. `old`: the
    /// directory of a lost sequencer, or a copy of one.
    ///
    /// # Errors
    /// If the directories are in use or do not belong together, or if none of them has a list of the cluster's
    /// members.
    pub async fn open(
        env: &Env,
        dirs: &[PathBuf],
        old: Option<&Path>,
        encryption: &EncryptionConfig,
    ) -> Result<Inspection, Refusal> {
        let masters = encryption.read(env).await?;
        let all = dirs
            .iter()
            .map(|dir| units_in(dir))
            .collect::<Result<Vec<_>, _>>()?;
        let (with_log, without_log): (Vec<_>, Vec<_>) = all
            .into_iter()
            .flatten()
            .partition(|it| it.join("log").is_dir());
        if let ([], [unit, ..]) = (&with_log[..], &without_log[..]) {
            let (what, why) = (unit.display().to_string(), "it has extents, but no log");
            let advice = "Also name the directories of the other log units";
            return Err(Refusal::new(Code::NotFound, what, why).advice(advice));
        }
        let env = env.group("offline");
        let found = find(&env, with_log, old, masters.as_ref()).await;
        match found {
            Ok((units, order, findings)) => Ok(Inspection {
                env,
                units,
                without_log,
                order,
                findings,
                masters,
            }),
            Err(refusal) => {
                env.stop().await;
                Err(refusal)
            }
        }
    }

    pub fn cluster_id(&self) -> &[u8] {
        &self.order.cluster_id
    }

    /// Returns text such as `unit/3 at host:port`, for a unit whose directory was not given.
    pub fn described(&self, unit: u64) -> String {
        let row = self.order.units.get(&unit);
        let member = row.and_then(|row| self.order.members.get(&row.node_id));
        match member.filter(|member| !member.address.is_empty()) {
            Some(member) => format!("unit/{unit} at {}", member.address),
            None => format!("unit/{unit}"),
        }
    }

    /// Returns what [`Inspection::promote`] would do.
    ///
    /// # Errors
    /// If other data would be lost, or if a directory is not empty.
    pub fn plan_promotion(&self, to: &[PathBuf], give_up: &[String]) -> Result<Promoted, Refusal> {
        for dir in to {
            check_target(dir)?;
        }
        let losses = self.findings.losses();
        let unnamed: Vec<&String> = losses.iter().filter(|it| !give_up.contains(it)).collect();
        if !unnamed.is_empty() {
            return Err(self.refuse_loss(&unnamed));
        }
        if let Some(unknown) = give_up.iter().find(|it| !losses.contains(it)) {
            let why = "no data with this name would be lost";
            let advice = "Omit it; dfsctl offline log inspect lists what would be lost";
            return Err(Refusal::new(Code::Invalid, unknown.clone(), why).advice(advice));
        }
        Ok(Promoted {
            next_lsn: self.findings.next_lsn(),
            given_up: losses,
        })
    }

    /// Writes directories for sequencers that continue the log. `give_up`: the names of data that may be lost.
    ///
    /// # Errors
    /// As [`Inspection::plan_promotion`], or if the sequencer would lack a certificate.
    pub async fn promote(&self, to: &[PathBuf], give_up: &[String]) -> Result<Promoted, Refusal> {
        let promoted = self.plan_promotion(to, give_up)?;
        let parents = to.iter().map(|dir| check_target(dir));
        let parents = parents.collect::<Result<BTreeSet<PathBuf>, _>>()?;
        let units: Vec<UnitFound> = self.units.iter().map(found_of).collect();
        let (now_us, mark) = (self.env.wall_us(), self.env.random_u64());
        let order = self.findings.rebuild(&self.order, &units, now_us, mark)?;
        for parent in &parents {
            let unusable = |e: io::Error| unreadable(&parent.display().to_string(), &e);
            // The directory is locked until the end, so that no process starts there.
            let disk = open_data_disk(&self.env, parent).map_err(unusable)?;
            self.pass_on_security(parent, &*disk).await?;
            let made = make_identity(&self.env, &*disk, &order.cluster_id).await;
            made.map_err(unusable)?;
        }
        let written = promotion::write(&self.env, to, order).await;
        written.map_err(|e| unreadable("the sequencer's new directory", &e))?;
        Ok(promoted)
    }

    /// Gives the data directory of a new sequencer the keys and the table of users that the processes of the units
    /// have. Without them it would start with security off.
    async fn pass_on_security(&self, to: &Path, disk: &dyn Disk) -> Result<(), Refusal> {
        let parents = self.units.iter().filter_map(|unit| unit.dir.parent());
        let members: Vec<PathBuf> = parents.map(Path::to_path_buf).collect();
        let others: Vec<_> = members.iter().map(|it| SecurityDirectory::of(it)).collect();
        let heir = SecurityDirectory::of(to);
        self.env.blocking(move || heir.inherit(&others)).await?;
        let copied = access_file::inherit(disk, &members).await;
        copied.map_err(|e| {
            let refusal = unreadable("the table of users", &e);
            let advice = "Copy the file ACCESS of another process into the new data directory. If there is none, \
                          remove the damaged files, and keep clients away until the cluster serves";
            match e.kind() {
                io::ErrorKind::InvalidData => refusal.advice(advice),
                _ => refusal,
            }
        })
    }

    fn refuse_loss(&self, unnamed: &[&String]) -> Refusal {
        let needed = self.findings.needed.iter();
        let needed: Vec<String> = needed.map(|unit| self.described(*unit)).collect();
        let names: Vec<&str> = unnamed.iter().map(|name| name.as_str()).collect();
        let names = names.join(" ");
        let all = "Name the directories of all log units";
        let (why, first) = if !needed.is_empty() {
            let why = format!("only {} may have the newest records", needed.join(", "));
            (why, "Add their directories")
        } else if !self.findings.terms.is_empty() {
            let why = "a materializer became the primary shortly before the end, and the order of its records is not known";
            (format!("{why}: {names}"), all)
        } else {
            let why = format!(
                "these records, or their places in the log, are in none of the directories: {names}"
            );
            (why, all)
        };
        let given = unnamed.iter().map(|name| format!(" --give-up {name}"));
        let given: String = given.collect();
        let otherwise = match self.findings.has_hole(&self.order) {
            true => {
                "use dfsctl offline log salvage. With a hole, this cluster serves only if a materializer has a usable state \
                     after it; to try that, copy all data directories first, and add"
            }
            false => "continue without them",
        };
        let advice = format!("{first}; if they are lost, {otherwise}:{given}");
        Refusal::new(Code::State, "the log is not whole", why).advice(advice)
    }

    /// Releases the directories.
    pub async fn close(self) {
        self.env.stop().await;
    }
}

type Found = (Vec<SurveyedUnit>, Order, Findings);

async fn find(
    env: &Env,
    dirs: Vec<PathBuf>,
    old: Option<&Path>,
    masters: Option<&MasterKeys>,
) -> Result<Found, Refusal> {
    let mut units = Vec::new();
    for unit in dirs {
        let log = unit.join("log");
        let disk = open(env, &log)?;
        let keys = read_ring(&*disk, masters).await;
        let keys = keys.map_err(|e| unreadable(&log.display().to_string(), &e))?;
        let survey = survey(&*disk, keys).await;
        let survey = survey.map_err(|e| unreadable_unit(&unit, &e))?;
        units.push(SurveyedUnit {
            dir: unit,
            id: 0,
            survey,
        });
    }
    let order = newest_order(env, &units, old, masters).await?;
    for unit in &mut units {
        let (own, newest) = (&unit.survey.cluster_id, &order.cluster_id);
        if !own.is_empty() && own != newest {
            let what = unit.dir.display().to_string();
            let why = format!(
                "the directories are of two clusters: this one is of {}, and another one of {}",
                hex::encode(own),
                hex::encode(newest)
            );
            let advice = "Name only directories of one cluster";
            return Err(Refusal::new(Code::Mismatch, what, why).advice(advice));
        }
        if let Some(lsn) = unit.survey.outdated_from(&order.renewals) {
            let what = unit.dir.display().to_string();
            let why =
                format!("the log was promoted without it, and has other records from LSN {lsn} on");
            let advice = "Leave this directory out";
            return Err(Refusal::new(Code::Mismatch, what, why).advice(advice));
        }
        let mut rows = order.units.iter();
        let known = rows.find(|(_, row)| row.nonce == unit.survey.nonce);
        unit.id = known.map_or(0, |(id, _)| *id);
    }
    let found: Vec<UnitFound> = units.iter().map(found_of).collect();
    let findings = promotion::judge(&order, &found)?;
    Ok((units, order, findings))
}

/// Returns the directory itself, or those of all units of a process.
fn units_in(dir: &Path) -> Result<Vec<PathBuf>, Refusal> {
    let is_unit = |dir: &Path| dir.join("log").is_dir() || dir.join("extents").is_dir();
    if is_unit(dir) {
        return Ok(vec![dir.to_path_buf()]);
    }
    let list = std::fs::read_dir(dir).map_err(|e| unreadable(&dir.display().to_string(), &e))?;
    let mut units = BTreeSet::new();
    for entry in list {
        let path = entry
            .map_err(|e| unreadable(&dir.display().to_string(), &e))?
            .path();
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        if name.starts_with("unit-") && is_unit(&path) {
            units.insert(path.clone());
        }
    }
    if units.is_empty() {
        let why = "there is no log unit in it";
        let advice = "Name the data directory of a process with log units, or one of its unit-N";
        let what = dir.display().to_string();
        return Err(Refusal::new(Code::NotFound, what, why).advice(advice));
    }
    Ok(units.into_iter().collect())
}

fn open(env: &Env, dir: &Path) -> Result<Arc<dyn Disk>, Refusal> {
    let what = dir.display().to_string();
    if !dir.is_dir() {
        return Err(unreadable(&what, &io::ErrorKind::NotFound.into()));
    }
    env.disk(dir).map_err(|e| unreadable(&what, &e))
}

/// Returns the newest copy of all decisions that are not cuts.
async fn newest_order(
    env: &Env,
    units: &[SurveyedUnit],
    old: Option<&Path>,
    masters: Option<&MasterKeys>,
) -> Result<Order, Refusal> {
    let damaged = |e: String| Refusal::new(Code::Corrupt, "a copy of the sequencer's order", e);
    let mut orders = Vec::new();
    for copy in units.iter().filter_map(|unit| unit.survey.order.as_ref()) {
        orders.push(Order::decode(copy).map_err(|e| damaged(e.to_string()))?);
    }
    if let Some(old) = old {
        let unusable = |e: io::Error| unreadable(&old.display().to_string(), &e);
        let disk = open(env, old)?;
        let keys = read_ring(&*disk, masters).await.map_err(unusable)?;
        orders.push(promotion::read(&*disk, keys).await.map_err(unusable)?);
    }
    let newest = orders.into_iter().max_by_key(|order| order.applied_index);
    let Some(mut order) = newest.filter(|order| !order.cluster_id.is_empty()) else {
        let why =
            "no log unit has a list of the members: builds up to data format 4 did not store one";
        let advice =
            "Give the directory of a lost sequencer, or an older copy of it, with --old DIR";
        return Err(Refusal::new(Code::NotFound, "the members of the cluster", why).advice(advice));
    };
    understand("the log", order.format)?;
    // A process follows a sequencer only if that knows the last run that the process has followed.
    for run in units.iter().filter_map(|unit| followed_by(&unit.dir)) {
        order.has_run_until(run.number, run.mark);
    }
    Ok(order)
}

/// Returns the run that the process of a unit has stored, if the unit's directory is still at its place.
fn followed_by(unit: &Path) -> Option<Run> {
    let text = std::fs::read_to_string(unit.parent()?.join(followed::NAME)).ok()?;
    followed::parse(&text)
}

fn found_of(unit: &SurveyedUnit) -> UnitFound {
    let survey = &unit.survey;
    let lanes = survey.lanes.iter().map(|lane| LaneFound {
        lane: lane.lane,
        stripe: lane.stripe,
        owner: lane.owner,
        cut_idx: lane.cut_idx,
        cut_chain: lane.cut_chain,
        ends: lane.ends.clone(),
        terms: lane.terms.clone(),
        shard: lane.shard,
    });
    UnitFound {
        nonce: survey.nonce.to_vec(),
        lsns: survey.lsns.clone(),
        lanes: lanes.collect(),
        witnessed: survey.witnessed.clone(),
        newest: survey.newest,
        log_time_us: survey.log_time_us,
        is_trimmed: survey.is_trimmed,
    }
}

/// Checks that the directory is missing or empty, and that the process will look for it there.
fn check_target(dir: &Path) -> Result<PathBuf, Refusal> {
    let what = dir.display().to_string();
    let name = dir.file_name().unwrap_or_default().to_string_lossy();
    let Some(parent) = dir.parent().filter(|_| name.starts_with("sequencer-")) else {
        let why = "a process looks for its sequencer in DATA/sequencer-1, where DATA is its data directory";
        return Err(Refusal::new(Code::Invalid, what, why).advice("Name that directory"));
    };
    if !is_empty(dir).map_err(|e| unreadable(&what, &e))? {
        let why = "it is not empty; nothing was changed";
        let advice = "Move it aside and keep it, and run this again";
        return Err(Refusal::new(Code::Exists, what, why).advice(advice));
    }
    match parent.as_os_str().is_empty() {
        true => Ok(".".into()),
        false => Ok(parent.into()),
    }
}

fn in_use(what: &str) -> Refusal {
    let why = "a process uses the directory";
    Refusal::new(Code::State, what, why).advice("Stop all processes of the cluster first")
}

pub(crate) fn unreadable(what: &str, error: &io::Error) -> Refusal {
    if let Some(key) = KeyError::behind(error) {
        return locked(what, key);
    }
    let code = match error.kind() {
        io::ErrorKind::ResourceBusy => return in_use(what),
        io::ErrorKind::NotFound => Code::NotFound,
        io::ErrorKind::PermissionDenied => Code::Denied,
        io::ErrorKind::StorageFull => Code::NoSpace,
        io::ErrorKind::InvalidData => Code::Corrupt,
        _ => Code::State,
    };
    Refusal::new(code, what, error.to_string()).advice("Check the path and its permissions")
}

fn unreadable_unit(dir: &Path, error: &RecoverError) -> Refusal {
    let what = dir.display().to_string();
    if let RecoverError::Read(error) = error
        && let Some(key) = KeyError::behind(error)
    {
        return locked(what, key);
    }
    if error.is_of_newer_build() {
        return Refusal::new(Code::Mismatch, what, error.to_string())
            .advice("Use the build that the cluster ran last");
    }
    Refusal::new(Code::Corrupt, what, error.to_string())
        .advice("Omit this directory: the command then names the data that only it has. For a salvage, rename only its \
            directory log, so that its extents are still read")
}
