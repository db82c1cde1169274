//! Gives the histories of the movers and of the registers to the checker for linearizability.
//!
//! No operation concerns two registers, so each register is checked alone.
use crate::history::{self, Act, Outcome};
use crate::judge::{Fault, Wrong};
use crate::load::REGISTERS;
use anyhow::{Context, Result};
use bytes::Bytes;
use dfs_linearizability::{Call, Operation, path};
use dfs_wire::v1;
use dfs_wire::v1::mutate::Op;
use std::collections::BTreeMap;
use std::path::Path;

/// The verdict on all histories of a run.
#[derive(Default)]
pub(crate) struct Checked {
    pub(crate) operations: usize,
    pub(crate) faults: Vec<Fault>,
}

/// Checks each history, and writes a timeline into `dir` for each one that has no order.
pub(crate) fn check(
    load: &[history::Operation],
    moves: &[Operation],
    dir: &Path,
) -> Result<Checked> {
    let mut checked = Checked::default();
    checked.add("names", moves, dir)?;
    for number in 0..REGISTERS {
        let register = format!("r{number}");
        checked.add(&register, &of_register(load, &register), dir)?;
    }
    Ok(checked)
}

impl Checked {
    fn add(&mut self, name: &str, history: &[Operation], dir: &Path) -> Result<()> {
        self.operations += history.len();
        let Err(violation) = dfs_linearizability::check(history, None) else {
            return Ok(());
        };
        let file = dir.join(format!("timeline-{name}.html"));
        std::fs::write(&file, violation.timeline())
            .with_context(|| format!("cannot write {}", file.display()))?;
        self.faults.push(Fault {
            wrong: Wrong::Unordered,
            what: format!("{violation}; see {}", file.display()),
        });
        Ok(())
    }
}

/// Returns a change that was done before any client of the history began.
pub(crate) fn before_the_run(op: Op) -> Operation {
    Operation {
        client: "setup".into(),
        start_us: 0,
        end_us: 0,
        hint: 0,
        call: Call::Done(Box::new(op)),
    }
}

/// Returns the request that makes or replaces a small file.
pub(crate) fn commit(name: &str, bytes: Bytes) -> Op {
    Op::Commit(v1::Commit {
        path: Some(path(name)),
        content: Some(v1::Content {
            size: bytes.len() as u64,
            inline: bytes,
            ..v1::Content::default()
        }),
        mode: v1::CommitMode::Replace as i32,
        ..v1::Commit::default()
    })
}

fn of_register(load: &[history::Operation], name: &str) -> Vec<Operation> {
    // A write without an answer gets its hint from a read that has seen it.
    let mut versions = BTreeMap::new();
    for operation in load {
        if let Outcome::Saw { version, value, .. } = &operation.outcome {
            versions.insert(value, *version);
        }
    }
    let mut operations = vec![before_the_run(commit(name, Bytes::new()))];
    for operation in load {
        let (call, hint) = match (&operation.act, &operation.outcome) {
            (Act::Write { register, value }, outcome) if register == name => {
                let op = Box::new(commit(name, Bytes::from(value.clone())));
                match outcome {
                    Outcome::Done { lsn } => (Call::Done(op), *lsn),
                    Outcome::Unknown(_) => {
                        let version = versions.get(value).copied();
                        (Call::Unknown(op), version.unwrap_or(u64::MAX))
                    }
                    Outcome::Refused(_) | Outcome::Saw { .. } => continue,
                }
            }
            (Act::Read { register }, Outcome::Saw { lsn, value, .. }) if register == name => {
                (Call::Read(path(name), Ok(value.as_bytes().to_vec())), *lsn)
            }
            _ => continue,
        };
        operations.push(Operation {
            client: operation.client.clone(),
            start_us: operation.start_us,
            end_us: operation.end_us,
            hint,
            call,
        });
    }
    operations
}

#[cfg(test)]
mod tests {
    use super::check;
    use crate::history::{Act, Operation, Outcome};

    /// A write of `r1`, and a later read with LSNs that look right.
    fn history(written: Outcome, read: &str) -> [Operation; 2] {
        let operation = |start_us: u64, act, outcome| Operation {
            client: "w0".into(),
            due_us: start_us,
            start_us,
            end_us: start_us + 1,
            act,
            outcome,
        };
        let register = || "r1".to_owned();
        let write = Act::Write {
            register: register(),
            value: "new".into(),
        };
        let reading = Act::Read {
            register: register(),
        };
        let saw = Outcome::Saw {
            lsn: 7,
            version: 7,
            value: read.into(),
        };
        [operation(10, write, written), operation(20, reading, saw)]
    }

    #[test]
    fn a_register_without_an_order_gets_a_timeline() {
        let dir = tempfile::tempdir().unwrap();
        let faults = |written, read: &str| {
            let checked = check(&history(written, read), &[], dir.path());
            checked.unwrap().faults.len()
        };
        let timeline = dir.path().join("timeline-r1.html");
        assert_eq!(faults(Outcome::Done { lsn: 7 }, "new"), 0);
        assert_eq!(faults(Outcome::Unknown("silence".into()), "new"), 0);
        assert_eq!(faults(Outcome::Unknown("silence".into()), ""), 0);
        assert!(!timeline.exists());
        assert_eq!(faults(Outcome::Refused("no".into()), "new"), 1);
        assert_eq!(faults(Outcome::Done { lsn: 7 }, ""), 1);
        let page = std::fs::read_to_string(timeline).unwrap();
        assert!(page.contains("write /r1"), "{page}");
    }
}
