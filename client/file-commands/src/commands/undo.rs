//! `dfsctl undo`: undoes the changes of an operation, or of a range of the log.
use crate::ended_streams::Endangered;
use crate::itemized::Itemized;
use crate::safeguard::Guarded;
use dfs_cli::exit::Exit;
use dfs_cli::failure::{Failure, Outcome};
use dfs_cli::{Call, figures, json, quote};
use dfs_fs::v1::{UndoKind, UndoOutcome, UndoStep};
use dfs_fs::{Undo, UndoFilter, UndoTarget};
use serde_json::{Value, json};
use std::ffi::{OsStr, OsString};

#[derive(clap::Args, Debug)]
#[command(
    after_help = "Commands that overwrite or remove something print the id of their operation, and dfsctl history PATH \
        shows it later. The newest change is undone first. Files get their inodes back, and no bytes are copied. \
        A change that conflicts with a later one is skipped and listed, and the exit code is 4. \
        If the command is interrupted, run it again. It prints how to undo the undo.

Examples:
  dfsctl undo 12-9f3a07c2
  dfsctl undo 12-9f3a07c2 --path /demo/photos --dry-run
  dfsctl undo 100..250 --only deletes --by alice"
)]
pub struct Args {
    /// The id of an operation, an LSN, or a range such as 100..250 with both ends
    #[arg(value_name = "OPERATION|LSN[..LSN]", value_parser = parse_target)]
    target: UndoTarget,
    /// Undo only the changes at and below this path, as it was named then; NAME:/ selects a branch
    #[arg(long, value_name = "ADDRESS")]
    path: Option<OsString>,
    /// Undo only these kinds of changes
    #[arg(long, value_name = "KIND", value_delimiter = ',')]
    only: Vec<Only>,
    /// Undo only the changes of this user
    #[arg(long, value_name = "USER")]
    by: Option<String>,
}

#[derive(clap::ValueEnum, Clone, Copy, Debug)]
enum Only {
    Creates,
    Writes,
    Attributes,
    Renames,
    Deletes,
}

impl Only {
    fn kind(self) -> UndoKind {
        match self {
            Only::Creates => UndoKind::Create,
            Only::Writes => UndoKind::Write,
            Only::Attributes => UndoKind::Attributes,
            Only::Renames => UndoKind::Rename,
            Only::Deletes => UndoKind::Delete,
        }
    }
}

fn parse_target(text: &str) -> Result<UndoTarget, String> {
    if text.contains('-') {
        return text.parse().map(UndoTarget::Operation);
    }
    let (first, last) = text.split_once("..").unwrap_or((text, text));
    match (first.parse::<u64>(), last.parse::<u64>()) {
        (Ok(0), Ok(_)) => Err("LSNs begin with 1".into()),
        (Ok(first), Ok(last)) if first <= last => Ok(UndoTarget::Lsns(first..=last)),
        (Ok(_), Ok(_)) => Err("the range ends before it begins".into()),
        _ => Err("write the id of an operation, an LSN, or a range such as 100..250; dfsctl history PATH shows the id".into()),
    }
}

/// The numbers of steps by their outcomes.
#[derive(Default)]
struct Counts {
    undone: u64,
    already: u64,
    conflicts: u64,
    denied: u64,
    too_old: u64,
    /// The last record that has undone something.
    lsn: u64,
}

pub(crate) async fn run(call: &Call, args: Args) -> Outcome {
    call.options.one_record("an undo may change many entries")?;
    let path = args.path.as_deref().unwrap_or(OsStr::new("/"));
    let place = call.target(path).await?;
    let filter = UndoFilter {
        path: Some(place.at.clone()),
        kinds: args.only.iter().map(|only| only.kind()).collect(),
        user: args.by.clone(),
    };
    let mut undo = Guarded::new(call, place.fs.undo(&args.target, &filter), Undo::snapshot);
    let (mut counts, mut items) = (Counts::default(), Itemized::new(call, "UndoStep"));
    let mut streams = Box::pin(Endangered::read(call, &place)).await;
    while let Some(done) = undo.next_steps().await? {
        if done.lsn > 0 {
            counts.lsn = done.lsn;
        }
        for (step, outcome) in &done.steps {
            counts.add(*outcome);
            streams.warn_after(call, step, *outcome);
            let (word, why) = match undo.keeps_copy(step) {
                true => (words_of(*outcome).0, why_kept(step.kind())),
                false => words_of_step(step, *outcome),
            };
            if let Some(line) = line_of(step, *outcome, why, call.options.dry_run) {
                items.push(&line, fields_of(step, word))?;
            }
        }
    }
    counts.denied += undo.hidden();
    counts.too_old += undo.too_old();
    let (named, before_lsn) = match &args.target {
        UndoTarget::Operation(id) => (format!("operation {id}"), id.after_lsn),
        UndoTarget::Lsns(lsns) if lsns.start() == lsns.end() => {
            (format!("lsn {}", lsns.start()), lsns.start() - 1)
        }
        UndoTarget::Lsns(lsns) => {
            let named = format!("lsn {} to lsn {}", lsns.start(), lsns.end());
            (named, lsns.start() - 1)
        }
    };
    if counts.undone + counts.already + counts.skipped() == 0 {
        let why = "no change of a file or directory was found there that the options select";
        let advice = format!(
            "Find the change with dfsctl history PATH. To bring back a part of a removed directory, run dfsctl restore PATH --at {before_lsn}"
        );
        let what = format!("cannot undo {named}");
        return Err(Failure::new(Exit::NotFound, what, why, advice));
    }
    let fields = items.end(undo.add_to(json!({
        "undone": counts.undone, "already_undone": counts.already, "conflicts": counts.conflicts,
        "denied": counts.denied, "too_old": counts.too_old,
    })));
    let (line, name) = (counts.line(call.options.dry_run), counts.lsn.to_string());
    call.output
        .result("Undone", counts.lsn, fields, name.as_bytes(), &line)?;
    counts.report_skipped(call, &named);
    Ok(())
}

impl Counts {
    fn add(&mut self, outcome: UndoOutcome) {
        let count = match outcome {
            UndoOutcome::Undone | UndoOutcome::Depends => &mut self.undone,
            UndoOutcome::Already => &mut self.already,
            UndoOutcome::Denied => &mut self.denied,
            UndoOutcome::Collected => &mut self.too_old,
            _ => &mut self.conflicts,
        };
        *count += 1;
    }

    fn skipped(&self) -> u64 {
        self.conflicts + self.denied + self.too_old
    }

    fn line(&self, dry_run: bool) -> String {
        let did = if dry_run {
            "would have undone"
        } else {
            "undid"
        };
        let mut line = format!("{did} {}", changes(self.undone));
        for (count, words) in [
            (self.already, "already undone"),
            (self.skipped(), "skipped"),
        ] {
            if count > 0 {
                line.push_str(&format!(", {} {words}", figures::thousands(count)));
            }
        }
        if self.lsn > 0 {
            line.push_str(&format!("  lsn {}", self.lsn));
        }
        line
    }

    /// Reports each reason for which changes were skipped.
    fn report_skipped(&self, call: &Call, named: &str) {
        let reasons = [
            (
                self.conflicts,
                Exit::Conflict,
                "later changes would be lost, or are in the way",
                "See them with dfsctl history PATH. Undo them first, and run this command again",
            ),
            (
                self.denied,
                Exit::Denied,
                "you lack a permission that this needs, or an object is locked, or a restored directory is too large to check",
                "Ask an administrator to run this command. Nobody can undo the put of an object while it is locked",
            ),
            (
                self.too_old,
                Exit::Trimmed,
                "the state before is no longer kept",
                "If a snapshot has it, use that: dfsctl restore PATH --at snap/NAME",
            ),
        ];
        for (count, exit, why, advice) in reasons.into_iter().filter(|it| it.0 > 0) {
            let what = format!("cannot undo {} of {named}", changes(count));
            call.failed(&Failure::new(exit, what, why, advice));
        }
    }
}

fn changes(count: u64) -> String {
    figures::count(count, "change", "changes")
}

fn kind_word(kind: UndoKind) -> &'static str {
    match kind {
        UndoKind::Create => "create",
        UndoKind::Write => "write",
        UndoKind::Attributes => "attributes",
        UndoKind::Rename => "rename",
        UndoKind::Delete => "delete",
        UndoKind::Unspecified => "change",
    }
}

/// Explains a step that was skipped for the sake of a copy.
fn why_kept(kind: UndoKind) -> &'static str {
    match kind {
        UndoKind::Attributes | UndoKind::Rename => "it may hide a copy that stays",
        _ => "it is a copy of a removed file that cannot come back",
    }
}

/// Returns the word for programs, and the reason for people.
fn words_of(outcome: UndoOutcome) -> (&'static str, &'static str) {
    match outcome {
        UndoOutcome::Undone => ("undone", ""),
        UndoOutcome::Already => ("already-undone", ""),
        UndoOutcome::Depends => (
            "depends",
            "it is checked after the newer changes are undone",
        ),
        UndoOutcome::Changed => ("changed", "it was changed since"),
        UndoOutcome::Moved => ("moved", "it was moved or removed since"),
        UndoOutcome::NameTaken => ("name-taken", "another entry has its name now"),
        UndoOutcome::NoDirectory => (
            "no-directory",
            "its directory was removed, or moved into it",
        ),
        UndoOutcome::NotEmpty => ("not-empty", "there are later changes below it"),
        UndoOutcome::Denied => ("denied", "you lack the permission, or an object is locked"),
        UndoOutcome::Collected => ("collected", "its contents are no longer kept"),
        UndoOutcome::Unspecified => ("unknown", "this version does not know the reason"),
    }
}

/// Does the same for one step. The primary also denies the removal of a tree that is too large to check (FOLD-U7).
fn words_of_step(step: &UndoStep, outcome: UndoOutcome) -> (&'static str, &'static str) {
    let (word, why) = words_of(outcome);
    match outcome {
        UndoOutcome::Denied if step.with_entries => (
            word,
            "it has too many entries to check, or you lack the permission, or an object is locked",
        ),
        _ => (word, why),
    }
}

/// Returns `None` for a step that needs no line.
fn line_of(step: &UndoStep, outcome: UndoOutcome, why: &str, dry_run: bool) -> Option<String> {
    let did = match outcome {
        UndoOutcome::Already => return None,
        UndoOutcome::Undone | UndoOutcome::Depends if dry_run => "would undo",
        UndoOutcome::Undone if step.kept_lsn == 0 => return None,
        UndoOutcome::Undone => "undid",
        _ if dry_run => "would skip",
        _ => "skipped",
    };
    let (before, after) = (&step.path_before, &step.path_after);
    let paths = match (before.is_empty(), after.is_empty()) {
        (true, true) => format!("inode {}", step.inode),
        (false, false) if before != after => {
            format!("{} -> {}", quote::shown(before), quote::shown(after))
        }
        (false, _) => quote::shown(before),
        (true, false) => quote::shown(after),
    };
    let (kind, lsn) = (kind_word(step.kind()), step.id.unwrap_or_default().lsn);
    let line = format!("{did} {kind} {paths} of lsn {lsn}");
    Some(match (why, step.kept_lsn) {
        ("", 0) => line,
        ("", kept) => format!(
            "{line}: it comes back as a snapshot has it at lsn {kept}, with new inodes and without later changes"
        ),
        (why, _) => format!("{line}: {why}"),
    })
}

fn fields_of(step: &UndoStep, outcome: &str) -> Value {
    let mut fields = json!({
        "record_lsn": step.id.unwrap_or_default().lsn,
        "change": kind_word(step.kind()),
        "outcome": outcome,
        "inode": step.inode,
        "tree": step.tree,
        "kept_lsn": (step.kept_lsn > 0).then_some(step.kept_lsn),
    });
    for (key, path) in [
        ("path_before", &step.path_before),
        ("path_after", &step.path_after),
    ] {
        if !path.is_empty() {
            json::put_bytes(&mut fields, key, path);
        }
    }
    fields
}

#[cfg(test)]
mod tests {
    use super::{UndoOutcome, UndoStep, words_of_step};

    #[test]
    fn only_a_whole_tree_may_be_denied_for_its_size() {
        for with_entries in [false, true] {
            let step = UndoStep {
                with_entries,
                ..UndoStep::default()
            };
            let (word, why) = words_of_step(&step, UndoOutcome::Denied);
            assert_eq!((word, why.contains("too many")), ("denied", with_entries));
        }
    }
}
