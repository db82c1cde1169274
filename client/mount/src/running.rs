//! Describes the calls that run, and whether a signal has ended them (MOUNT-M4).

use tokio::sync::watch;

use crate::rules::calls::CallKind;

tokio::task_local! {
    /// Set while a call runs on after an early answer.
    static ABANDONED: ();
}

/// Runs the rest of a call that was answered early.
pub(crate) fn as_abandoned<F: Future>(work: F) -> impl Future<Output = F::Output> {
    ABANDONED.scope((), work)
}

/// Returns whether the call of this task was answered early. Its thread may be in another call by now.
pub(crate) fn is_call_abandoned() -> bool {
    ABANDONED.try_with(|_| ()).is_ok()
}

/// Tells a call that its process has got a signal.
#[derive(Clone)]
pub(crate) struct Signal(pub(crate) watch::Receiver<bool>);

impl Signal {
    pub(crate) async fn arrives(mut self) {
        let _ = self.0.wait_for(|has_arrived| *has_arrived).await; // an error: the call has ended
    }

    /// Returns whether the call was answered early, because of a signal.
    pub(crate) fn is_abandoned(&self) -> bool {
        self.0.has_changed().is_err()
    }
}

/// A call that is not answered yet.
pub(crate) struct Running {
    /// Becomes true when its process gets a signal.
    pub(crate) signal: watch::Sender<bool>,
    pub(crate) begun: Begun,
    /// A caught signal may end it.
    pub(crate) is_repeatable: bool,
}

#[derive(Clone, Copy)]
pub(crate) struct Begun {
    pub(crate) kind: CallKind,
    pub(crate) pid: u32,
    /// The inode, or the directory if the call is about a name.
    pub(crate) ino: u64,
    pub(crate) at_us: u64,
    pub(crate) awaits_lock: bool,
}
