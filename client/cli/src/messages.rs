//! Messages on standard error: notes, failures with the id of the request, and what a command waits for.
use crate::connections::advice::has_plain_command;
use crate::exit::Exit;
use crate::failure::{Failure, Unusable};
use crate::json::API_VERSION;
use crate::moment::Moment;
use crate::options::GlobalOptions;
use dfs_fs::When;
use serde_json::json;
use std::collections::BTreeSet;
use std::io::Write;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

/// Prints a line on standard error. If that fails (its disk is full), nobody could read an error either.
pub fn say(line: &str) {
    let _ = writeln!(std::io::stderr().lock(), "{line}");
}

/// Standard error of a command.
pub struct Messages {
    request_id: String,
    is_json: bool,
    is_quiet: bool,
    /// The verb after `cannot` in failures.
    verb: Mutex<&'static str>,
    /// For a line of a batch: printed before its first failure.
    heading: Mutex<Option<String>>,
    /// The last address with a moment, rewritten so that its `@` belongs to the name.
    without_moment: Mutex<Option<String>>,
    /// The first moment that was given as a duration, and its LSN.
    relative_moment: OnceLock<(Moment, u64)>,
    /// Used if errors have the format of another program.
    id_printed: AtomicBool,
    /// The last message about waiting. All lines of a batch share it, so that it is printed once.
    waiting: Arc<Mutex<String>>,
    /// The command has said itself what it waits for.
    is_wait_explained: AtomicBool,
    /// Besides failures, a command was advised that names no cluster.
    has_advised: AtomicBool,
    /// The branches of all addresses so far; `None` for the main tree.
    branches: Mutex<BTreeSet<Option<String>>>,
    /// The causes of the failures that were printed.
    reported: Mutex<BTreeSet<Unusable>>,
    /// The notes and warnings that are not repeated. They are about profiles and branches, so the arguments limit their number.
    printed_once: Mutex<BTreeSet<String>>,
}

impl Messages {
    pub(crate) fn new(request_id: &str, options: &GlobalOptions) -> Messages {
        Messages {
            request_id: request_id.to_owned(),
            is_json: options.format().is_json(),
            is_quiet: options.quiet,
            verb: Mutex::new("use"),
            heading: Mutex::default(),
            without_moment: Mutex::default(),
            relative_moment: OnceLock::new(),
            id_printed: AtomicBool::new(false),
            waiting: Arc::default(),
            is_wait_explained: AtomicBool::new(false),
            has_advised: AtomicBool::new(false),
            branches: Mutex::default(),
            reported: Mutex::default(),
            printed_once: Mutex::default(),
        }
    }

    /// Makes them the messages of a line of a `batch`.
    pub(crate) fn of_line(self, batch: &Messages, heading: String) -> Messages {
        Messages {
            heading: Mutex::new(Some(heading)),
            waiting: batch.waiting.clone(),
            ..self
        }
    }

    /// Prints a message that is not part of the data.
    pub fn note(&self, text: &str) {
        if !self.is_quiet {
            self.warning(text);
        }
    }

    /// Does the same in spite of `-q`, because the user has to act on it.
    pub fn warning(&self, text: &str) {
        self.has_advised
            .fetch_or(has_plain_command(text), Ordering::Relaxed);
        say(text);
    }

    /// Returns whether a failure with this cause was printed before, and notes it.
    pub fn is_repeated(&self, cause: Option<&Unusable>) -> bool {
        cause.is_some_and(|it| !locked(&self.reported).insert(it.clone()))
    }

    /// Returns false if this note was passed before, so that a command with many paths prints it once.
    pub(crate) fn is_first_time(&self, text: &str) -> bool {
        locked(&self.printed_once).insert(text.to_owned())
    }

    /// Notes that the standard output has advice. The command then ends with the flag for its cluster, as after a note.
    pub fn advised_in_output(&self) {
        self.has_advised.fetch_or(!self.is_quiet, Ordering::Relaxed);
    }

    /// Returns false for programs, which may expect a failure in the last line.
    pub(crate) fn has_advised(&self) -> bool {
        !self.is_json && self.has_advised.load(Ordering::Relaxed)
    }

    /// Prints a failure. [`crate::Call::failed`] also names its cluster, and counts it for the exit code.
    pub fn failure(&self, failure: &Failure) {
        if failure.silent || self.is_repeated(failure.unusable.as_deref()) {
            return;
        }
        let mut failure = failure.clone().while_doing(*locked(&self.verb));
        if failure.exit == Exit::NotFound
            && let Some(name) = locked(&self.without_moment).as_ref()
        {
            failure.advice = format!(
                "{}; if the @ is part of the name, write {name}",
                failure.advice
            );
        }
        // The cluster names only paths. A failure without an LSN may be about a local file.
        if let (1.., [Some(branch)]) = (failure.lsn, &Vec::from_iter(&*locked(&self.branches))[..])
        {
            failure.what = format!("{} (in the branch {branch})", failure.what);
        }
        let heading = locked(&self.heading).take();
        if let Some(heading) = heading.filter(|_| !self.is_json) {
            say(&heading);
        }
        match self.is_json {
            true => say(&failure.json(&self.request_id).to_string()),
            false => say(failure.lines(&self.request_id).trim_end()),
        }
    }

    /// Prints the request id after the first error that does not contain it.
    pub fn print_request_id(&self) {
        if !self.id_printed.swap(true, Ordering::Relaxed) {
            say(&format!("  request_id {}", self.request_id));
        }
    }

    /// Prints what the command waits for from now on. No later message names a problem of the cluster instead.
    pub fn explain_wait(&self, what: &str) {
        self.waiting(what);
        self.is_wait_explained.store(true, Ordering::Relaxed);
    }

    /// Prints what the command waits for, unless that was the last message about waiting.
    pub(crate) fn waiting(&self, what: &str) {
        let is_explained = self.is_wait_explained.load(Ordering::Relaxed);
        if self.is_quiet || is_explained || !self.is_news(what) {
            return;
        }
        match self.is_json {
            true => {
                let id = &self.request_id;
                let message = json!({ "apiVersion": API_VERSION, "kind": "Waiting", "what": what, "request_id": id });
                say(&message.to_string());
            }
            false => say(&format!("waiting: {what}")),
        }
    }

    fn is_news(&self, what: &str) -> bool {
        let mut waiting = locked(&self.waiting);
        let is_news = *waiting != what;
        *waiting = what.to_owned();
        is_news
    }

    /// Sets the verb after `cannot` in failures.
    pub fn set_verb(&self, verb: &'static str) {
        *locked(&self.verb) = verb;
    }

    /// Notes the LSN of a moment. A duration means another one when the command is repeated.
    pub(crate) fn add_moment(&self, moment: Moment, when: When) {
        if let (Moment::AgoUs(_), When::Lsn(lsn)) = (moment, when) {
            self.relative_moment.get_or_init(|| (moment, lsn));
        }
    }

    pub fn relative_moment(&self) -> Option<(Moment, u64)> {
        self.relative_moment.get().copied()
    }

    /// Notes the branch of an address. Failures name it if all addresses are in the same one.
    pub(crate) fn add_branch(&self, name: Option<&str>) {
        locked(&self.branches).insert(name.map(str::to_owned));
    }

    /// Sets the address that failures propose if nothing was found. `None`: the last address has no moment.
    pub(crate) fn set_without_moment(&self, address: Option<String>) {
        *locked(&self.without_moment) = address;
    }
}

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
