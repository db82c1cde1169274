//! Renames, makes, removes and lists a few names in three directories, for the checker of linearizability.
//!
//! Each mover makes one operation at a time, so few operations overlap even while the cluster does not answer.
//! Most random renames are refused, so *carriers* add renames that succeed, at a given rate.
use crate::dice::Dice;
use crate::linearizable::{before_the_run, commit};
use crate::load::{Load, ROOT};
use crate::run::Options;
use anyhow::{Context, Result, anyhow};
use bytes::Bytes;
use dfs_env::Task;
use dfs_fs::{Address, Committed, Consistency, Fs, Refusal, When, WriteOptions, source_of};
use dfs_linearizability::{Call, Operation, Shape, evidence, hint, path};
use dfs_wire::v1;
use dfs_wire::v1::mutate::Op;
use std::sync::Arc;
use std::time::Duration;

const DIRECTORIES: [&str; 3] = ["d0", "d1", "d2"];
/// Few names, so that operations affect the same entries.
const NAMES: [&str; 2] = ["a", "b"];
/// The pause between two operations of a mover.
const PAUSE: Duration = Duration::from_millis(40);
/// Files have different sizes, so that a listing shows which file has a name. All of them fit in a record.
const FILE_BYTES_MAX: u64 = 200;
/// Enough to catch up after a fault, at some hundred renames per second.
const CARRIERS: u32 = 16;

/// The running movers and carriers.
pub(crate) struct Movers {
    operations: Vec<Operation>,
    tasks: Vec<Task<Vec<Operation>>>,
}

struct Mover {
    load: Arc<Load>,
    fs: Fs,
    /// A client that knows only one materializer. It makes half of the listings, and accepts leases if there are shards.
    pinned: Fs,
    name: String,
    dice: Dice,
}

/// Renames its own file between the first directory and one of the others.
struct Carrier {
    load: Arc<Load>,
    fs: Fs,
    /// Also the name of the file.
    name: String,
    dice: Dice,
}

/// A call with its hint; `None` if the answer says nothing about the tree.
type Hinted = Option<(Call, u64)>;

impl Movers {
    /// Makes the directories, and starts a task for each mover and carrier.
    pub(crate) async fn begin(
        load: &Arc<Load>,
        clients: &[Fs],
        pinned: &[(String, Fs)],
        options: &Options,
    ) -> Result<Movers> {
        let (mut operations, mut tasks) = (Vec::new(), Vec::new());
        if options.movers == 0 && options.renames.is_none() {
            return Ok(Movers { operations, tasks });
        }
        for directory in DIRECTORIES {
            let made = clients[0].mkdir(&address(directory), None, true).await;
            made.context("cannot make a directory")?;
            operations.push(before_the_run(mkdir(directory)));
        }
        if let Some(per_second) = options.renames {
            let mut carriers = Vec::new();
            for number in 0..CARRIERS {
                let carrier = Carrier {
                    load: load.clone(),
                    fs: clients[number as usize % clients.len()].clone(),
                    name: format!("carrier-{number}"),
                    dice: Dice::new(options.seed.rotate_left(16) ^ u64::from(number)),
                };
                operations.push(carrier.make_file().await?);
                carriers.push((number, carrier));
            }
            let step = Duration::from_secs(1) / per_second;
            for (number, carrier) in carriers {
                let working = carrier.work(step * number, step * CARRIERS);
                tasks.push(load.env.spawn("chaos-carrier", working));
            }
        }
        let consistency = match options.shards {
            1 => Consistency::Linearizable,
            _ => Consistency::Leased,
        };
        for number in 0..options.movers {
            let (_, pinned) = &pinned[number as usize % pinned.len()];
            let mover = Mover {
                load: load.clone(),
                fs: clients[number as usize % clients.len()].clone(),
                pinned: pinned.with_consistency(consistency),
                name: format!("mover-{number}"),
                dice: Dice::new(!options.seed.wrapping_mul(1_009).wrapping_add(number)),
            };
            tasks.push(load.env.spawn("chaos-mover", mover.work()));
        }
        Ok(Movers { operations, tasks })
    }

    /// Waits for the end of the load, and returns the history.
    pub(crate) async fn end(self) -> Result<Vec<Operation>> {
        let mut operations = self.operations;
        for task in self.tasks {
            operations.extend(task.await.map_err(|end| anyhow!("{end}"))?);
        }
        Ok(operations)
    }
}

impl Mover {
    async fn work(mut self) -> Vec<Operation> {
        let mut operations = Vec::new();
        let (load, name) = (self.load.clone(), self.name.clone());
        while load.env.now() < load.until {
            operations.extend(timed(&load, &name, Box::pin(self.once())).await);
            load.env.sleep(PAUSE).await;
        }
        operations
    }

    async fn once(&mut self) -> Hinted {
        let name = self.entry();
        let at = address(&name);
        match self.dice.below(16) {
            0 => changed(mkdir(&name), self.fs.mkdir(&at, None, false).await),
            1 | 2 => {
                let bytes = Bytes::from(vec![b'x'; self.dice.between(1, FILE_BYTES_MAX) as usize]);
                let op = commit(&name, bytes.clone());
                let writing = self
                    .fs
                    .write(&at, source_of(bytes), WriteOptions::default());
                changed(op, Box::pin(writing).await)
            }
            3 => {
                let op = Op::Remove(v1::Remove {
                    path: Some(path(&name)),
                    recursive: true,
                });
                changed(op, self.fs.remove(&at, true).await)
            }
            4..=10 => self.rename(&name).await,
            _ => self.list().await,
        }
    }

    fn directory(&mut self) -> &'static str {
        DIRECTORIES[self.dice.below(DIRECTORIES.len() as u64) as usize]
    }

    /// Returns a name in one of the directories, or sometimes a name below it.
    fn entry(&mut self) -> String {
        let mut entry = self.directory().to_owned();
        let depth = if self.dice.below(4) == 0 { 2 } else { 1 };
        for _ in 0..depth {
            entry.push('/');
            entry.push_str(NAMES[self.dice.below(NAMES.len() as u64) as usize]);
        }
        entry
    }

    async fn rename(&mut self, from: &str) -> Hinted {
        let (to, no_replace) = (self.entry(), self.dice.below(2) == 0);
        rename(&self.fs, from, &to, no_replace).await
    }

    async fn list(&mut self) -> Hinted {
        let directory = match self.dice.below(4) {
            0 => self.entry(),
            _ => self.directory().to_owned(),
        };
        let fs = match self.dice.below(2) {
            0 => &self.pinned,
            _ => &self.fs,
        };
        let listed = fs.list(&address(&directory), When::Head, b"", 0).await;
        let hint = hint(listed.as_ref().map(|page| page.lsn));
        let answer = evidence(listed.as_ref())?.map(|page| {
            let mut entries = Vec::new();
            for entry in &page.entries {
                let (kind, size) = (entry.kind.into(), entry.size);
                entries.push((entry.name.to_vec(), Shape { kind, size }));
            }
            entries
        });
        Some((Call::List(path(&directory), answer), hint))
    }
}

impl Carrier {
    fn file_in(&self, directory: usize) -> String {
        format!("{}/{}", DIRECTORIES[directory], self.name)
    }

    async fn make_file(&self) -> Result<Operation> {
        let name = self.file_in(0);
        let (at, source) = (address(&name), source_of(Bytes::new()));
        let writing = self.fs.write(&at, source, WriteOptions::default());
        Box::pin(writing).await.context("cannot make a file")?;
        Ok(before_the_run(commit(&name, Bytes::new())))
    }

    /// Renames that are late follow each other without a pause.
    async fn work(mut self, delay: Duration, every: Duration) -> Vec<Operation> {
        let env = self.load.env.clone();
        let (mut operations, mut due, mut at) = (Vec::new(), env.now() + delay, 0);
        while due.max(env.now()) < self.load.until {
            env.sleep(due.saturating_duration_since(env.now())).await;
            due += every;
            let next = match at {
                0 => self.dice.between(1, DIRECTORIES.len() as u64 - 1) as usize,
                _ => 0,
            };
            let (from, to) = (self.file_in(at), self.file_in(next));
            let renaming = rename(&self.fs, &from, &to, true);
            operations.extend(timed(&self.load, &self.name, renaming).await);
            // After a failure, the file may be elsewhere. Renames are then refused until one meets it again.
            at = next;
        }
        operations
    }
}

async fn timed(
    load: &Load,
    client: &str,
    calling: impl Future<Output = Hinted>,
) -> Option<Operation> {
    let start_us = load.now_us();
    let (call, hint) = Box::pin(calling).await?;
    Some(Operation {
        client: client.to_owned(),
        start_us,
        end_us: load.now_us(),
        hint,
        call,
    })
}

async fn rename(fs: &Fs, from: &str, to: &str, no_replace: bool) -> Hinted {
    let op = Op::Rename(v1::Rename {
        from: Some(path(from)),
        to: Some(path(to)),
        no_replace,
    });
    let (from, to) = (address(from), address(to));
    if from != to && from.contains(&to) {
        return None; // the client refuses it without looking at the tree
    }
    changed(op, fs.rename(&from, &to, no_replace).await)
}

/// Counts the acknowledged renames into and out of the first directory. With shards, these always cross a border.
pub(crate) fn renames_across(history: &[Operation]) -> usize {
    fn is_in_first(path: Option<&v1::Path>) -> bool {
        path.is_some_and(|it| it.path.starts_with(DIRECTORIES[0].as_bytes()))
    }
    let is_across = |op: &Op| match op {
        Op::Rename(it) => is_in_first(it.from.as_ref()) != is_in_first(it.to.as_ref()),
        _ => false,
    };
    let counts = |it: &&Operation| matches!(&it.call, Call::Done(op) if is_across(op));
    history.iter().filter(counts).count()
}

/// The history has its paths without this beginning.
fn address(name: &str) -> Address {
    Address::new(format!("{ROOT}/names/{name}")).expect("all names are valid")
}

fn mkdir(name: &str) -> Op {
    Op::MakeDirectory(v1::MakeDirectory {
        path: Some(path(name)),
        ..v1::MakeDirectory::default()
    })
}

fn changed(op: Op, outcome: Result<Committed, Refusal>) -> Hinted {
    let call = Call::of_change(op, outcome.as_ref().err())?;
    Some((call, hint(outcome.as_ref().map(|committed| committed.lsn))))
}
