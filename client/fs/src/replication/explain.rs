//! Says why a stream has stopped, and what a person can do.

use dfs_wire::v1::StateCause;
use dfs_wire::{Code, Refusal};

use super::{Side, Stream, is_of_limit_or_lock};

impl Stream {
    /// Returns the advice for a stream that can never continue.
    pub fn advice_at_end(name: &str) -> String {
        format!(
            "First compare both directories with dfsctl diff; dfsctl repl get {name} shows where they were. Save files of the \
             target that you need under another name, because a new stream overwrites those that differ, even newer ones. It \
             also forgets removals that were waiting. Then delete this one, which leaves all files, and create it again, with \
             the new path of a directory that was moved: dfsctl repl delete {name}"
        )
    }
}

/// Returns the refusal for a stream that can never continue.
pub(super) fn lost(name: &str, code: Code, why: impl Into<String>) -> Refusal {
    let what = format!("cannot continue stream/{name}");
    ended(name, Refusal::new(code, what, why))
}

pub(super) fn ended(name: &str, refusal: Refusal) -> Refusal {
    refusal
        .because(StateCause::StreamEnded)
        .advice(Stream::advice_at_end(name))
}

/// Names the cluster that has refused, if a person can remove the cause there.
pub(super) fn with_side(refusal: Refusal, side: Side) -> Refusal {
    let is_of_state = matches!(refusal.code(), Code::State | Code::NoSpace);
    if !is_of_state && !is_of_limit_or_lock(&refusal) && !refusal.is_data_loss() {
        return refusal;
    }
    let what = format!("{} in the {}", refusal.get().what, side.word());
    let advice = match refusal.get().advice.as_str() {
        "" => String::new(),
        _ if refusal.state_cause() == StateCause::QuotaExceeded => quota_advice(side),
        advice => format!("In the {}: {advice}", side.word()),
    };
    refusal.naming(what).advice(advice)
}

/// Replaces the usual advice to remove files there, which is not safe in the directory of a stream.
fn quota_advice(side: Side) -> String {
    let (full, sender) = (side.word(), side.other().word());
    format!(
        "Raise the quota in the {full} with dfsctl quota set, or remove or shorten this entry in the {sender}, which also \
         changes its earlier version in the {full}. Do not remove other files in the {full}: a two-way stream removes \
         them in the {sender} too, and a one-way stream does not send them again"
    )
}
