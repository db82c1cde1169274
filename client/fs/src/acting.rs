//! Lets the client of a trusted machine act for its users (FOLD-M8). All of them share its session and its streams.

use std::sync::Arc;

use dfs_wire::v1::request::Op;
use dfs_wire::v1::{ActingFor, mutate};

tokio::task_local! {
    static ACTING: Option<Arc<ActingFor>>;
}

/// Runs steps whose changes are checked and recorded as those of a user; `None`: as those of the machine. The client needs
/// the role `machine`. Holds, locks, reservations and reads remain those of the machine, except for stats if `opens` is set.
pub fn act_for<F: Future>(
    user: Option<Arc<ActingFor>>,
    steps: F,
) -> impl Future<Output = F::Output> {
    ACTING.scope(user, steps)
}

/// Returns the user of the innermost [`act_for`] of this task.
pub fn acting_for() -> Option<Arc<ActingFor>> {
    ACTING.try_with(Option::clone).ok().flatten()
}

/// Returns the user whom a request names.
pub(crate) fn named_in(op: &Op) -> Option<Box<ActingFor>> {
    let user = acting_for()?;
    let is_of_user = match op {
        Op::Stat(_) => user.opens != 0,
        Op::Mutate(change) | Op::Plan(change) => match &change.op {
            Some(mutate::Op::Hold(_) | mutate::Op::Release(_) | mutate::Op::SetLock(_)) => false,
            Some(mutate::Op::ChangeRules(rules)) => !rules.is_reservation(),
            _ => true,
        },
        _ => false,
    };
    is_of_user.then(|| Box::new(ActingFor::clone(&user)))
}
