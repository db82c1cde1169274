//! Gives the history to the checker for linearizability. Reads of the past and of settings are left out.
use crate::history::{Answer, Asked, Done, Read, What};
use dfs_fs::{Entry, When};
use dfs_linearizability::{Call, Operation, Shape, Violation, evidence, hint};
use dfs_model::Model;
use tokio::time::Instant;

/// `past` has the sources of copies from the past.
pub(crate) fn check(history: &[Done], past: Option<&Model>) -> Result<(), Box<Violation>> {
    let Some(first) = history.iter().map(|done| done.began).min() else {
        return Ok(());
    };
    let operations = history.iter().filter_map(|done| operation(done, first));
    dfs_linearizability::check(&operations.collect::<Vec<_>>(), past)
}

fn operation(done: &Done, first: Instant) -> Option<Operation> {
    let (call, hint) = match &done.what {
        What::Mutation(request, outcome) => (
            Call::of_change(request.op.clone()?, outcome.as_ref().err())?,
            hint(outcome.as_ref().map(|committed| committed.lsn)),
        ),
        What::Read(read) => (call_of(read)?, hint(read.answer.as_ref().map(Answer::lsn))),
    };
    Some(Operation {
        client: done.client.clone(),
        start_us: (done.began - first).as_micros() as u64,
        end_us: (done.ended - first).as_micros() as u64,
        hint,
        call,
    })
}

fn call_of(read: &Read) -> Option<Call> {
    if read.when != When::Head {
        return None;
    }
    let path = read.path.clone();
    Some(match (evidence(read.answer.as_ref())?, read.asked) {
        (Ok(Answer::Stat(entry)), _) => Call::Stat(path, Ok(shape(&entry.value))),
        (Ok(Answer::List(page)), _) => {
            let entries = page.entries.iter();
            let entries = entries.map(|entry| (entry.name.to_vec(), shape(entry)));
            Call::List(path, Ok(entries.collect()))
        }
        (Ok(Answer::Bytes(_, bytes)), _) => Call::Read(path, Ok(bytes.to_vec())),
        (Err(code), Asked::Stat) => Call::Stat(path, Err(code)),
        (Err(code), Asked::List) => Call::List(path, Err(code)),
        (Err(code), Asked::Bytes) => Call::Read(path, Err(code)),
        (Ok(Answer::Settings(_)), _) | (Err(_), Asked::Settings) => return None,
    })
}

fn shape(entry: &Entry) -> Shape {
    Shape {
        kind: entry.kind.into(),
        size: entry.size,
    }
}
