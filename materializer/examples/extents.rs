//! Measures what many files cost a materializer: `cargo run --release --example extents -- [--in-turn] N [DIR]`.
//!
//! Folds the records of N files with one extent each into a store on disk. Then it starts a materializer on this store, and
//! three generated log units report that they hold all extents. Prints the memory that this takes, the time of complete
//! reports, and the time to find all files of one group of units. Run it for several N: all figures should grow at most in
//! proportion.
//!
//! All directories are filled at the same time. This is the worst order for the caches: the files of each directory are
//! spread over the whole block map. With `--in-turn`, 512 directories are filled, and then the next 512.
#![allow(
    clippy::disallowed_methods,
    reason = "a measurement takes the time itself"
)]
mod generated;

use std::error::Error;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use dfs_env::Env;
use dfs_log::MemoryLog;
use dfs_materializer::view::{LsmView, View};
use dfs_materializer::{MaterializerConfig, MaterializerRole, Store};
use dfs_rpc::caller::Caller;
use dfs_rpc::roles::{Answers, Connector, LogUnit, Materializer, Requests, Sequencer};
use dfs_wire::format::FORMAT;
use dfs_wire::v1::answer::Body;
use dfs_wire::v1::request::Op;
use dfs_wire::{CONTROL_SHARD, Code, Refusal, v1};
use futures::{StreamExt, stream};
use generated::{Bench, CLUSTER, extent};
use tokio::sync::watch;

/// The same allocator as in the binary.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// The node of the materializer, as in the first record. Those of the units follow.
const NODE: u64 = 1;
const UNITS: [u64; 3] = [1, 2, 3];
const GROUPS: usize = 4;
const EXTENT_BYTES: u32 = 100_000;
const FILES_PER_DIRECTORY: u64 = 1000;
/// The number of records in a frame, as under full load.
const IN_FLIGHT: u64 = 512;
/// The number of extents in one part of a report, as units send them.
const PART_EXTENTS: u64 = 1024;
const LOOK_EVERY: Duration = Duration::from_millis(20);

/// The extents that all units hold: (session, 1) to (session, count).
struct Stock {
    session: u64,
    count: u64,
    groups: Vec<u64>,
    /// The number of directories that are filled at the same time.
    directories_at_once: u64,
}

impl Stock {
    /// The records of a frame name the same group.
    fn group_of(&self, counter: u64) -> u64 {
        self.groups[((counter - 1) / IN_FLIGHT) as usize % GROUPS]
    }

    /// The records of a frame are about files in different directories, because each locks its directory until it is folded.
    fn directories(&self) -> u64 {
        let turns = self.count.div_ceil(self.files_per_turn());
        turns * self.directories_at_once
    }

    fn files_per_turn(&self) -> u64 {
        self.directories_at_once * FILES_PER_DIRECTORY
    }

    fn directory_of(&self, counter: u64) -> u64 {
        let turn = (counter - 1) / self.files_per_turn();
        turn * self.directories_at_once + counter % self.directories_at_once
    }

    fn extent(&self, counter: u64) -> v1::ExtentRef {
        extent(self.session, self.group_of(counter), counter, EXTENT_BYTES)
    }

    fn report(&self, counter: u64) -> v1::ReportedExtent {
        let extent = self.extent(counter);
        v1::ReportedExtent {
            extent: extent.extent,
            state: v1::ExtentState::Held.into(),
            group: extent.group,
            length: extent.stored_length,
            crc32c: extent.crc32c,
            ..v1::ReportedExtent::default()
        }
    }
}

#[derive(Clone)]
struct Units(Arc<Stock>);

fn not_here<T>() -> Result<T, Refusal> {
    let why = "it only reports";
    Err(Refusal::new(Code::Mismatch, "a generated unit", why))
}

#[async_trait]
impl LogUnit for Units {
    async fn append(
        &self,
        _: &Caller,
        _: Requests<v1::AppendRequest>,
    ) -> Result<Answers<v1::CreditBatch>, Refusal> {
        not_here()
    }

    async fn scan(
        &self,
        _: &Caller,
        _: v1::ScanRequest,
    ) -> Result<Answers<v1::ScanBatch>, Refusal> {
        not_here()
    }

    async fn store(&self, _: &Caller, _: Requests<v1::StorePart>) -> Result<v1::Stored, Refusal> {
        not_here()
    }

    async fn load(&self, _: &Caller, _: v1::LoadRequest) -> Result<Answers<v1::LoadPart>, Refusal> {
        not_here()
    }

    async fn status(&self, _: v1::UnitStatusRequest) -> Result<v1::UnitStatusAnswer, Refusal> {
        Ok(v1::UnitStatusAnswer {
            extents_total_bytes: 1 << 50,
            extents_available_bytes: 1 << 49,
            ..v1::UnitStatusAnswer::default()
        })
    }

    /// Reports everything again to each new listener, and then no change.
    async fn report_extents(
        &self,
        _: &Caller,
        _: v1::ReportRequest,
    ) -> Result<Answers<v1::ExtentReport>, Refusal> {
        let stock = self.0.clone();
        let parts = (0..=stock.count / PART_EXTENTS).map(move |part| {
            let last = ((part + 1) * PART_EXTENTS).min(stock.count);
            let list = (part * PART_EXTENTS + 1..=last).map(|counter| stock.report(counter));
            let position = v1::ReportPosition {
                run: 1,
                complete: last == stock.count,
                ..v1::ReportPosition::default()
            };
            Ok(v1::ExtentReport {
                begins: part == 0,
                list: list.collect(),
                position: Some(position),
                ..v1::ExtentReport::default()
            })
        });
        Ok(stream::iter(parts).chain(stream::pending()).boxed())
    }
}

#[async_trait]
impl Connector for Units {
    async fn sequencer(&self) -> Result<Arc<dyn Sequencer>, Refusal> {
        not_here()
    }

    async fn unit(&self, _: u64, _: &str) -> Result<Arc<dyn LogUnit>, Refusal> {
        Ok(Arc::new(self.clone()))
    }

    async fn materializer(&self, _: &str) -> Result<Arc<dyn Materializer>, Refusal> {
        not_here()
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let mut args = std::env::args().skip(1).peekable();
    let is_in_turn = args.next_if_eq("--in-turn").is_some();
    let count: u64 = args.next().map_or(Ok(1_000_000), |count| count.parse())?;
    let directories_at_once = match is_in_turn {
        true => IN_FLIGHT,
        false => IN_FLIGHT.max(count.div_ceil(FILES_PER_DIRECTORY)),
    };
    let directory = match args.next() {
        Some(parent) => tempfile::tempdir_in(parent)?,
        None => tempfile::tempdir()?,
    };
    let env = Env::real();
    println!("{count} files of one extent each, with a copy on each of three units");
    let view: Arc<dyn View> = Arc::new(LsmView::open(directory.path())?);
    let begun = env.now();
    let (stock, lsn) = fold(view.clone(), count, directories_at_once)?;
    let took = env.now() - begun;
    show("folding their records", seconds(took));
    show(
        "store on disk",
        format!("{} MiB", size(directory.path())? >> 20),
    );
    show("memory", format!("{} MiB", memory("VmRSS")? >> 10));

    reset_peak()?;
    let stock = Arc::new(stock);
    let members = watch::Sender::new(Arc::new(members(1)));
    let config = config(&stock, &members, view);
    let begun = env.now();
    let role = MaterializerRole::start(env.clone(), config, MemoryLog::after(env.clone(), lsn));
    let role = role.await?;
    until_compared(&env, &role, count).await?;
    show("three complete reports", seconds(env.now() - begun));

    members.send_replace(Arc::new(self::members(2)));
    let begun = env.now();
    while is_compared(&role).await? {
        env.sleep(LOOK_EVERY).await;
    }
    until_compared(&env, &role, count).await?;
    show("a complete report of one unit", seconds(env.now() - begun));

    let begun = env.now();
    let found = search(&role, &stock.groups[..1]).await?;
    show("finding the files of a group", seconds(env.now() - begun));
    let expected = (1..=count).filter(|counter| stock.group_of(*counter) == stock.groups[0]);
    assert_eq!(found, expected.count() as u64);
    let begun = env.now();
    assert_eq!(search(&role, &[]).await?, 0);
    show("fsck of healthy files", seconds(env.now() - begun));
    let begun = env.now();
    role.status().await?;
    show("status", seconds(env.now() - begun));
    show("most memory", format!("{} MiB", memory("VmHWM")? >> 10));
    role.stop().await;
    Ok(())
}

fn show(what: &str, figure: String) {
    println!("  {what:32} {figure:>12}");
}

fn seconds(took: Duration) -> String {
    format!("{:.2} s", took.as_secs_f64())
}

/// Returns also the last LSN.
fn fold(
    view: Arc<dyn View>,
    count: u64,
    directories_at_once: u64,
) -> Result<(Stock, u64), Box<dyn Error>> {
    let mut bench = Bench::begin(view, FORMAT)?;
    let session = bench.open_session()?;
    let groups = (0..GROUPS).map(|_| bench.open_group(&UNITS));
    let groups = groups.collect::<Result<_, _>>()?;
    let stock = Stock {
        session,
        count,
        groups,
        directories_at_once,
    };
    for number in 0..stock.directories() {
        let make = v1::mutate::Op::MakeDirectory(v1::MakeDirectory {
            path: Some(directory(number)),
            ..v1::MakeDirectory::default()
        });
        let made = bench.plan(make, number)?;
        bench.land(vec![made], true)?;
    }
    for first in (1..=count).step_by(IN_FLIGHT as usize) {
        let counters = first..=(first + IN_FLIGHT - 1).min(count);
        let commits = counters.map(|counter| {
            let commit = commit(&stock, counter);
            bench.plan(commit, stock.directories() + counter)
        });
        let batch = commits.collect::<Result<_, _>>()?;
        bench.land(batch, true)?;
    }
    Ok((stock, bench.lsn))
}

fn commit(stock: &Stock, counter: u64) -> v1::mutate::Op {
    let extent = stock.extent(counter);
    let content = v1::Content {
        size: u64::from(extent.length),
        crc32c: extent.crc32c,
        extents: vec![extent],
        ..v1::Content::default()
    };
    let path = format!("{}/{counter}", stock.directory_of(counter));
    v1::mutate::Op::Commit(v1::Commit {
        path: Some(path_of(path)),
        content: Some(content),
        mode: v1::CommitMode::Create.into(),
        ..v1::Commit::default()
    })
}

fn path_of(path: String) -> v1::Path {
    v1::Path {
        path: path.into_bytes().into(),
        ..v1::Path::default()
    }
}

fn directory(number: u64) -> v1::Path {
    path_of(number.to_string())
}

/// Each unit is in a process of its own. `incarnation` is that of the first one.
fn members(incarnation: u64) -> v1::Members {
    let materializer = v1::Member {
        node_id: NODE,
        incarnation: 1,
        roles: vec!["materializer".into()],
        ..v1::Member::default()
    };
    let processes = UNITS.map(|unit| v1::Member {
        node_id: NODE + unit,
        incarnation: if unit == UNITS[0] { incarnation } else { 1 },
        roles: vec!["unit".into()],
        ..v1::Member::default()
    });
    let units = UNITS.map(|unit_id| v1::UnitRef {
        unit_id,
        node_id: NODE + unit_id,
        state: v1::UnitState::Active.into(),
        live: true,
        ..v1::UnitRef::default()
    });
    v1::Members {
        members: [materializer].into_iter().chain(processes).collect(),
        units: units.into(),
        raft_index: incarnation,
        ..v1::Members::default()
    }
}

fn config(
    stock: &Arc<Stock>,
    members: &watch::Sender<Arc<v1::Members>>,
    view: Arc<dyn View>,
) -> MaterializerConfig {
    MaterializerConfig {
        shard: CONTROL_SHARD,
        owner: v1::Owner {
            node_id: NODE,
            incarnation: 1,
        },
        rank: 0,
        cluster_id: CLUSTER.into(),
        store: Store::Given(view),
        settings: v1::Settings::default(),
        written: Vec::new(),
        members: members.subscribe(),
        units: Some(Arc::new(Units(stock.clone()))),
        snapshots: Default::default(),
        after_failure: false,
        suspect: None,
        gate: None,
    }
}

async fn is_compared(role: &MaterializerRole) -> Result<bool, Refusal> {
    let holdings = role.status().await?.holdings;
    let mut compared = holdings.iter();
    let is_compared = compared.all(|unit| unit.state() == v1::HoldingsState::Compared);
    Ok(is_compared && holdings.len() == UNITS.len())
}

/// Waits until all units were compared with the block map. They must hold everything, and nothing else.
async fn until_compared(env: &Env, role: &MaterializerRole, count: u64) -> Result<(), Refusal> {
    while !is_compared(role).await? {
        env.sleep(LOOK_EVERY).await;
    }
    for unit in role.status().await?.holdings {
        let wrong = [unit.missing, unit.damaged, unit.surplus, unit.misplaced];
        let wrong = wrong.into_iter().flatten().map(|amount| amount.extents);
        assert_eq!(wrong.sum::<u64>(), 0, "of {count}: {unit:?}");
    }
    Ok(())
}

/// Searches the whole tree and counts the files that are found: those in these groups as `find --stored-in` does, or without
/// groups those that `fsck` lists.
async fn search(role: &MaterializerRole, groups: &[u64]) -> Result<u64, Refusal> {
    let (mut from, mut found) = (None, 0);
    loop {
        let search = v1::SearchRequest {
            stored_in: groups.to_vec(),
            from,
            ..v1::SearchRequest::default()
        };
        let requests = vec![v1::Request {
            id: 1,
            op: Some(Op::Search(Box::new(search))),
            ..v1::Request::default()
        }];
        let batch = stream::iter([v1::RequestBatch { requests }]);
        let batch = batch.chain(stream::pending()).boxed();
        let mut answers = role.requests(Caller::own(), batch).await?;
        let mut answered = answers.next().await.expect("the role runs")?.answers;
        let page = match answered.pop().and_then(|answer| answer.body) {
            Some(Body::Found(page)) => page,
            Some(Body::Refusal(refusal)) => return Err(refusal.into()),
            _ => return not_here(),
        };
        found += page.files.len() as u64 + page.unknown_files;
        from = page.next;
        if from.is_none() {
            return Ok(found);
        }
    }
}

/// Returns a line of the status of this process, in KiB.
fn memory(name: &str) -> Result<u64, Box<dyn Error>> {
    let status = std::fs::read_to_string("/proc/self/status")?;
    let mut lines = status.lines();
    let line = lines.find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
    let figure = line.and_then(|line| line.split_whitespace().next());
    Ok(figure.ok_or("no such line")?.parse()?)
}

/// Lets the largest amount of memory count from now on.
fn reset_peak() -> Result<(), Box<dyn Error>> {
    Ok(std::fs::write("/proc/self/clear_refs", "5")?)
}

fn size(directory: &Path) -> Result<u64, Box<dyn Error>> {
    let mut bytes = 0;
    for entry in std::fs::read_dir(directory)? {
        let entry = entry?;
        bytes += match entry.file_type()?.is_dir() {
            true => size(&entry.path())?,
            false => entry.metadata()?.len(),
        };
    }
    Ok(bytes)
}
