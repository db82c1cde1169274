//! Renames, makes, removes and lists a few names in three directories, for the checker of linearizability.
//!
//! Each mover makes one operation at a time, so few operations overlap even while the cluster does not answer.
use crate::dice::Dice;
use crate::linearizable::{before_the_run, commit};
use crate::load::{Load, ROOT};
use crate::run::Options;
use anyhow::{Context, Result, anyhow};
use bytes::Bytes;
use dfs_env::Task;
use dfs_fs::{Address, Committed, Consistency, Fs, Refusal, When, WriteOptions, source_of};
use dfs_linearizability::{Call, Operation, Shape, evidence, path};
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

/// The running movers.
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

/// A call with its hint; `None` if the answer says nothing about the tree.
type Hinted = Option<(Call, u64)>;

impl Movers {
    /// Makes the directories, and starts a task for each mover.
    pub(crate) async fn begin(
        load: &Arc<Load>,
        clients: &[Fs],
        pinned: &[(String, Fs)],
        options: &Options,
    ) -> Result<Movers> {
        let (mut operations, mut tasks) = (Vec::new(), Vec::new());
        if options.movers == 0 {
            return Ok(Movers { operations, tasks });
        }
        for directory in DIRECTORIES {
            let made = clients[0].mkdir(&address(directory), None, true).await;
            made.context("cannot make a directory")?;
            operations.push(before_the_run(mkdir(directory)));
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
        while self.load.env.now() < self.load.until {
            let start_us = self.load.now_us();
            if let Some((call, hint)) = Box::pin(self.once()).await {
                operations.push(Operation {
                    client: self.name.clone(),
                    start_us,
                    end_us: self.load.now_us(),
                    hint,
                    call,
                });
            }
            self.load.env.sleep(PAUSE).await;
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
        let op = Op::Rename(v1::Rename {
            from: Some(path(from)),
            to: Some(path(&to)),
            no_replace,
        });
        let (from, to) = (address(from), address(&to));
        if from != to && from.contains(&to) {
            return None; // the client refuses it without looking at the tree
        }
        changed(op, self.fs.rename(&from, &to, no_replace).await)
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
        let answer = evidence(listed.as_ref())?.map(|page| {
            let mut entries = Vec::new();
            for entry in &page.entries {
                let (kind, size) = (entry.kind.into(), entry.size);
                entries.push((entry.name.to_vec(), Shape { kind, size }));
            }
            entries
        });
        Some((Call::List(path(&directory), answer), 0))
    }
}

/// Counts the acknowledged renames from one of the [`DIRECTORIES`] to another.
pub(crate) fn renames_across(history: &[Operation]) -> usize {
    fn top(path: Option<&v1::Path>) -> Option<&[u8]> {
        path?.path.split(|byte| *byte == b'/').next()
    }
    let is_across =
        |op: &Op| matches!(op, Op::Rename(it) if top(it.from.as_ref()) != top(it.to.as_ref()));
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
    Some((call, outcome.map_or(u64::MAX, |committed| committed.lsn)))
}
