//! Prints how to undo a command that has replaced or removed something.
//!
//! The command for that is `dfsctl undo` with the id of the operation. Records below data format 12 have no id. There it
//! is a `sync` with the state right before.
use crate::address::Address;
use crate::connections::advice;
use crate::moment::Moment;
use crate::operations::Recorded;
use crate::options::GlobalOptions;
use crate::place::ResolvedAddress;
use dfs_fs::{Entry, Seen, When};
use std::sync::{Mutex, MutexGuard, PoisonError};

/// The most places for which the commands are printed, so that the line stays readable.
const WRITTEN_OUT_MAX: usize = 4;

/// The entries that a command has replaced or removed.
#[derive(Default)]
pub struct Undoing {
    steps: Mutex<Steps>,
    /// The command prints no advice.
    is_silent: bool,
}

#[derive(Default)]
struct Steps {
    /// A write that is about to replace an entry. It counts only once the write has succeeded.
    ahead: Option<Step>,
    done: Vec<Step>,
    /// Every record of the command replaces something.
    replaces: bool,
}

/// The earlier state of a place.
struct Step {
    /// Without a moment, and without a `/` at the end.
    at: Address,
    /// The last LSN with that state.
    lsn: u64,
    /// The entry that was moved to this place from here. It has to be moved back first.
    moved_from: Option<Address>,
    /// Others may also change this directory, so undoing restores everything in it.
    is_shared: bool,
}

impl Undoing {
    pub(crate) fn new(options: &GlobalOptions) -> Undoing {
        Undoing {
            is_silent: options.quiet || options.dry_run,
            ..Undoing::default()
        }
    }

    /// For a line of a batch. The result of the line has its LSN, and a batch prints only one line for each.
    pub(crate) fn silent() -> Undoing {
        Undoing {
            is_silent: true,
            ..Undoing::default()
        }
    }

    fn steps(&self) -> MutexGuard<'_, Steps> {
        self.steps.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Notes that the command replaces contents or attributes with each of its records.
    pub fn replaces(&self) {
        self.steps().replaces = !self.is_silent;
    }

    /// Must be called before a write that may replace or remove an entry.
    pub async fn may_replace(&self, place: &ResolvedAddress) {
        self.expect(place, None).await;
    }

    /// Does the same for a caller that has just read the entry at this place.
    pub fn may_replace_entry(&self, place: &ResolvedAddress, there: Option<&Seen<Entry>>) {
        if !self.is_silent {
            self.steps().ahead = there.map(|there| ahead(place, None, there));
        }
    }

    /// Must be called before a move that may replace an entry.
    pub async fn may_replace_by_moving(&self, from: &ResolvedAddress, to: &ResolvedAddress) {
        self.expect(to, Some(plain(&from.typed))).await;
    }

    /// Does the same for a caller that has just read the entry at `to`.
    pub fn may_replace_entry_by_moving(
        &self,
        from: &ResolvedAddress,
        to: &ResolvedAddress,
        there: Option<&Seen<Entry>>,
    ) {
        if !self.is_silent {
            self.steps().ahead = there.map(|there| ahead(to, Some(plain(&from.typed)), there));
        }
    }

    async fn expect(&self, place: &ResolvedAddress, moved_from: Option<Address>) {
        if self.is_silent {
            return;
        }
        // If this read fails, the write itself reports the error.
        let there = place.fs.find(&place.at, When::Head).await.ok().flatten();
        self.steps().ahead = there.map(|there| ahead(place, moved_from, &there));
    }

    /// Notes that the planned write has succeeded.
    pub fn wrote(&self) {
        let mut steps = self.steps();
        let ahead = steps.ahead.take();
        steps.done.extend(ahead);
    }

    /// Notes that the record at `lsn` has removed the entry at this place.
    pub fn has_removed(&self, place: &ResolvedAddress, lsn: u64) {
        if !self.is_silent && lsn > 1 {
            self.steps().done.push(Step {
                at: plain(&place.typed),
                lsn: lsn - 1,
                moved_from: None,
                is_shared: false,
            });
        }
    }

    /// Returns the last line of the command, which says how to undo everything that was noted. `current` returns the
    /// profile of commands that name none.
    pub(crate) fn take_advice(
        &self,
        options: &GlobalOptions,
        recorded: &[Recorded],
        current: impl FnOnce() -> Option<String>,
    ) -> Option<String> {
        let steps = std::mem::take(&mut *self.steps());
        if recorded.is_empty() {
            return line(&steps.done, &dfsctl(options, options.profile()));
        }
        // A write that has failed may have replaced a part of a tree.
        if !steps.replaces && steps.done.is_empty() && steps.ahead.is_none() {
            return None;
        }
        let current = current().filter(|_| options.profile().is_none());
        let changing = recorded.iter().filter(|it| it.may_have_changes);
        let commands = changing.map(|Recorded { id, profile, .. }| {
            let profile = profile
                .as_deref()
                .filter(|it| Some(*it) != current.as_deref());
            format!("{} undo {id}", dfsctl(options, profile))
        });
        let commands: Vec<String> = commands.collect();
        (!commands.is_empty()).then(|| format!("to undo: {}", commands.join(" && ")))
    }
}

/// Returns the beginning of a command that reaches the same cluster.
fn dfsctl(options: &GlobalOptions, profile: Option<&str>) -> String {
    [vec!["dfsctl".to_owned()], advice::flags(options, profile)]
        .concat()
        .join(" ")
}

/// Returns the step that restores the entry `there`.
fn ahead(place: &ResolvedAddress, moved_from: Option<Address>, there: &Seen<Entry>) -> Step {
    Step {
        at: plain(&place.typed),
        lsn: there.lsn,
        moved_from,
        is_shared: there.value.is_directory(),
    }
}

fn plain(typed: &Address) -> Address {
    Address {
        directory: false,
        moment: None,
        ..typed.clone()
    }
}

fn line(steps: &[Step], dfsctl: &str) -> Option<String> {
    let first = steps.first()?;
    let also = match steps.iter().any(|step| step.is_shared) {
        true => " (this also reverts what others have changed there since)",
        false => "",
    };
    if steps.len() <= WRITTEN_OUT_MAX {
        // The last change is undone first, because it may depend on an earlier one.
        let commands = steps.iter().rev().map(|step| command(step, dfsctl));
        let commands: Vec<String> = commands.collect();
        return Some(format!("to undo{also}: {}", commands.join(" && ")));
    }
    let lsn = steps.iter().map(|step| step.lsn).min()?;
    let first = Step {
        at: first.at.clone(),
        lsn,
        moved_from: first.moved_from.clone(),
        is_shared: first.is_shared,
    };
    let first = command(&first, dfsctl);
    let more = steps.len() - 1;
    Some(format!(
        "to undo{also}: {first}  (and {more} more in the same way)"
    ))
}

fn command(step: &Step, dfsctl: &str) -> String {
    let before = Address {
        moment: Some(Moment::Lsn(step.lsn)),
        ..step.at.clone()
    };
    let at = step.at.for_shell();
    let sync = format!(
        "{dfsctl} sync --delete --xattrs {} {at}",
        before.for_shell()
    );
    match &step.moved_from {
        Some(from) => format!("{dfsctl} mv --literal {at} {} && {sync}", from.for_shell()),
        None => sync,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::ffi::OsStr;

    fn step(typed: &str, lsn: u64) -> Step {
        let typed = Address::parse(OsStr::new(typed)).expect("an address");
        Step {
            at: plain(&typed),
            lsn,
            moved_from: None,
            is_shared: false,
        }
    }

    #[test]
    fn the_line_can_be_typed() {
        let shown = |steps: &[Step]| line(steps, "dfsctl").unwrap_or_default();
        assert_eq!(shown(&[]), "");
        let one = "to undo: dfsctl sync --delete --xattrs /d/a@7 /d/a";
        assert_eq!(shown(&[step("/d/a/", 7)]), one);
        assert_eq!(
            shown(&[step("dev:/it's @@5", 7)]),
            "to undo: dfsctl sync --delete --xattrs 'dev:/it'\\''s @@5@7' 'dev:/it'\\''s @@5'"
        );
        let directory = Step {
            is_shared: true,
            ..step("/d", 7)
        };
        assert_eq!(
            shown(&[directory]),
            "to undo (this also reverts what others have changed there since): \
             dfsctl sync --delete --xattrs /d@7 /d"
        );
        let moved = Step {
            moved_from: Some(step("/b", 0).at),
            ..step("/a", 7)
        };
        assert_eq!(
            shown(&[step("/c", 6), moved]),
            "to undo: dfsctl mv --literal /a /b && dfsctl sync --delete --xattrs /a@7 /a \
             && dfsctl sync --delete --xattrs /c@6 /c"
        );
        let many: Vec<Step> = (1..=9).map(|lsn| step("/a", 10 - lsn)).collect();
        assert_eq!(
            shown(&many),
            "to undo: dfsctl sync --delete --xattrs /a@1 /a  (and 8 more in the same way)"
        );
    }
}
