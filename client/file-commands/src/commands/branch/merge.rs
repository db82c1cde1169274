//! `dfsctl branch merge`: makes the changes of a branch in the main tree, and lists the conflicts.
use super::diff::shown;
use crate::itemized::Itemized;
use dfs_cli::exit::Exit;
use dfs_cli::failure::{Failure, Outcome};
use dfs_cli::{Call, figures, json};
use dfs_fs::{MergeAction, MergeOutcome, MergedEntry};
use serde_json::{Value, json};

/// The numbers of changes by their outcomes.
#[derive(Default)]
struct Counts {
    merged: u64,
    already: u64,
    conflicts: u64,
}

pub(super) async fn run(call: &Call, name: &str) -> Outcome {
    call.options.one_record("a merge may change many entries")?;
    let (root, dry_run) = (call.target("/").await?, call.options.dry_run);
    let branch = root.fs.branch(name).await?;
    let mut merge = root.fs.merge_branch(&branch, root.when).await?;
    let (mut counts, mut items) = (Counts::default(), Itemized::new(call, "MergeStep"));
    call.undoing.replaces();
    while let Some(entries) = merge
        .next_steps()
        .await
        .inspect_err(|_| counts.tell_part(call))?
    {
        for entry in &entries {
            counts.add(entry.outcome);
            if let Some(line) = line_of(entry, dry_run) {
                items.push(&line, fields_of(entry))?;
            }
        }
    }
    let fields = items.end(json!({
        "name": name, "branch_lsn": merge.branch_lsn(), "merged": counts.merged,
        "already_merged": counts.already, "conflicts": counts.conflicts,
    }));
    let lsn = merge.last_lsn();
    let line = counts.line(lsn, dry_run);
    call.output
        .result("BranchMerged", lsn, fields, name.as_bytes(), &line)?;
    if counts.conflicts > 0 {
        let what = format!(
            "cannot merge {} of branch/{name}",
            changes(counts.conflicts)
        );
        let why = "changes of the main tree would be lost, or are in the way";
        let prefix = super::prefix_of(call, name)?;
        let advice = format!(
            "Compare both with dfsctl diff --attributes /PATH {prefix}:/PATH. Make directories equal first, with dfsctl chmod, \
             chown, setfacl or mv, and merge again. Then make the remaining files equal with dfsctl cp or dfsctl rm"
        );
        call.failed(&Failure::new(Exit::Conflict, what, why, advice));
    }
    Ok(())
}

impl Counts {
    fn add(&mut self, outcome: MergeOutcome) {
        let count = match outcome {
            MergeOutcome::Merged => &mut self.merged,
            MergeOutcome::Already => &mut self.already,
            _ => &mut self.conflicts,
        };
        *count += 1;
    }

    /// Says that a merge which has failed has changed the main tree.
    fn tell_part(&self, call: &Call) {
        if self.merged > 0 && !call.options.dry_run {
            let done = changes(self.merged);
            call.messages
                .note(&format!("merged at least {done} before this error"));
        }
    }

    fn line(&self, lsn: u64, dry_run: bool) -> String {
        let did = if dry_run {
            "would have merged"
        } else {
            "merged"
        };
        let mut line = format!("{did} {}", changes(self.merged));
        for (count, words) in [
            (self.already, "already merged"),
            (self.conflicts, "skipped"),
        ] {
            if count > 0 {
                line.push_str(&format!(", {} {words}", figures::thousands(count)));
            }
        }
        if lsn > 0 {
            line.push_str(&format!("  lsn {lsn}"));
        }
        line
    }
}

fn changes(count: u64) -> String {
    figures::count(count, "change", "changes")
}

fn verb_of(action: MergeAction) -> &'static str {
    match action {
        MergeAction::Add => "add",
        MergeAction::Replace => "replace",
        MergeAction::Change => "change",
        MergeAction::Move => "move",
        MergeAction::Remove => "remove",
    }
}

/// Returns the word for programs, and the reason for people.
fn words_of(outcome: MergeOutcome) -> (&'static str, &'static str) {
    match outcome {
        MergeOutcome::Merged => ("merged", ""),
        MergeOutcome::Already => ("already-merged", ""),
        MergeOutcome::Changed => ("changed", "it was changed in the main tree too"),
        MergeOutcome::Gone => ("gone", "it was moved or removed in the main tree"),
        MergeOutcome::OldNameGone => (
            "old-name-gone",
            "the branch has renamed this file, and the main tree has moved or removed it; to keep it, copy it from the branch",
        ),
        MergeOutcome::NameTaken => ("name-taken", "another entry has its name in the main tree"),
        MergeOutcome::NoDirectory => (
            "no-directory",
            "the main tree lacks its directory, or leaves it open to more users",
        ),
        MergeOutcome::NotEmpty => ("not-empty", "entries below it stay in the main tree"),
        MergeOutcome::IntoItself => ("into-itself", "its new place is below it in the main tree"),
        MergeOutcome::Locked => ("locked", "an object lock protects it in the main tree"),
        MergeOutcome::NotRenamed => (
            "not-renamed",
            "it was renamed, and its new name was skipped",
        ),
        MergeOutcome::Parked => (
            "parked",
            "neither its old place nor its new one is free, so it is named .dfs-merge-INODE now",
        ),
    }
}

/// Returns `None` for a step that needs no line.
fn line_of(entry: &MergedEntry, dry_run: bool) -> Option<String> {
    let (verb, path) = (verb_of(entry.action), shown(&entry.path, entry.inode));
    let skipped = if dry_run { "would skip" } else { "skipped" };
    match entry.outcome {
        MergeOutcome::Already => None,
        MergeOutcome::Merged => dry_run.then(|| format!("would {verb} {path}")),
        conflict => Some(format!("{skipped} {verb} {path}: {}", words_of(conflict).1)),
    }
}

fn fields_of(entry: &MergedEntry) -> Value {
    let mut fields = json!({
        "change": verb_of(entry.action),
        "outcome": words_of(entry.outcome).0,
        "inode": (entry.inode > 0).then_some(entry.inode),
    });
    if !entry.path.is_empty() {
        json::put_bytes(&mut fields, "path", &entry.path);
    }
    fields
}
