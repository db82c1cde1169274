//! Explains why a command was refused or waited in vain. The reason comes from the state of the cluster, not from the
//! last answer.
use crate::exit::Exit;
use crate::failure::Failure;
use dfs_env::Env;
use dfs_rpc::connector::NodeConnector;
use futures::future::LocalBoxFuture;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// A problem that keeps a cluster from serving.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stop {
    pub what: String,
    /// The command or the step that solves the problem.
    pub act: String,
    /// It stops only some files, so a request may have failed for a reason of its own.
    pub is_partial: bool,
}

impl Stop {
    /// Names the cluster with these `sequencers`, unless it is the user's `own`. The advised command would otherwise be run on
    /// a healthy cluster, whose nodes have the same numbers.
    pub(super) fn located(mut self, sequencers: &[String], own: &[String]) -> Stop {
        if sequencers.iter().any(|it| own.contains(it)) {
            return self;
        }
        self.what = format!("in the cluster at {}, {}", sequencers.join(","), self.what);
        if !self.act.is_empty() {
            self.act.insert_str(0, "with the profile of that cluster, ");
        }
        self
    }
}

/// Asks a cluster which problem keeps it from serving. Returns `None` if there is none, or no process answers.
///
/// Each [`crate::Call`] gets such a function, because only the operator commands know how to judge a cluster.
pub type Diagnose = for<'a> fn(&'a Env, &'a Arc<NodeConnector>) -> LocalBoxFuture<'a, Option<Stop>>;

/// The beginning and the result of the last diagnosis. The lines of a batch share it: each diagnosis calls all members, and
/// one for each waiting line would keep an overloaded cluster from recovering.
#[derive(Default)]
pub(super) struct LastLook(tokio::sync::Mutex<Option<(Instant, Option<Stop>)>>);

impl LastLook {
    /// Returns a result that was at most so old at the call. Only one `look` runs at a time.
    pub(super) async fn or_look(
        &self,
        env: &Env,
        age: Duration,
        look: impl Future<Output = Option<Stop>>,
    ) -> Option<Stop> {
        let asked = env.now();
        let mut last = self.0.lock().await;
        if let Some((_, stop)) = last.as_ref().filter(|(began, _)| *began + age >= asked) {
            return stop.clone();
        }
        last.insert((env.now(), look.await)).1.clone()
    }
}

/// Returns true if a problem of the cluster can be the reason for this failure.
pub(crate) fn is_of_cluster(failure: &Failure) -> bool {
    let is_outage = matches!(failure.exit, Exit::Unavailable | Exit::TimedOut);
    is_outage && !failure.silent && !failure.is_of_peer
}

/// Adds the problem that stops the cluster to a failure.
pub fn explained(failure: Failure, stops: Option<&Stop>) -> Failure {
    let Some(stop) = stops.filter(|_| is_of_cluster(&failure)) else {
        return failure;
    };
    let why = match stop.is_partial {
        true => format!("{} (the cluster reports: {})", failure.why, stop.what),
        false => format!("{} (the last answer: {})", stop.what, failure.why),
    };
    // If the outcome is unknown, the advice already says how to find it out.
    let advice = match failure.exit {
        Exit::TimedOut => failure.advice,
        // The only thing to do is to try again.
        _ if stop.act.is_empty() => failure.advice,
        _ => stop.act.clone(),
    };
    Failure {
        why,
        advice,
        ..failure
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn lines_that_wait_together_share_a_diagnosis() {
        let (env, last) = (Env::real(), LastLook::default());
        let looks = std::cell::Cell::new(0);
        let ask = |age| {
            last.or_look(&env, age, async {
                looks.set(looks.get() + 1);
                tokio::task::yield_now().await;
                None
            })
        };
        futures::future::join_all((0..20).map(|_| ask(Duration::from_secs(3600)))).await;
        assert_eq!(looks.take(), 1);
        // A failure needs a diagnosis that began after it.
        env.sleep(Duration::from_millis(1)).await;
        futures::future::join_all((0..20).map(|_| ask(Duration::ZERO))).await;
        assert!((1..=2).contains(&looks.get()), "{looks:?}");
    }

    #[test]
    fn a_problem_of_some_files_follows_the_reason_of_the_request() {
        let why = |is_partial| {
            let (what, act) = ("group 4 cannot be read".into(), "start unit 3".into());
            let failure = Failure::new(Exit::Unavailable, "cannot write", "no place", "Try again");
            let failure = explained(
                failure,
                Some(&Stop {
                    what,
                    act,
                    is_partial,
                }),
            );
            assert_eq!(failure.advice, "start unit 3");
            failure.why
        };
        assert_eq!(
            why(true),
            "no place (the cluster reports: group 4 cannot be read)"
        );
        assert_eq!(
            why(false),
            "group 4 cannot be read (the last answer: no place)"
        );
    }

    #[test]
    fn the_problem_of_another_cluster_names_it() {
        let stop = Stop {
            what: "unit 3 is away".into(),
            act: "remove it".into(),
            is_partial: false,
        };
        let own = ["a:1".to_owned(), "b:1".to_owned()];
        assert_eq!(stop.clone().located(&own[1..], &own), stop);
        let other = stop.located(&["c:1".into()], &own);
        assert_eq!(other.what, "in the cluster at c:1, unit 3 is away");
        assert_eq!(other.act, "with the profile of that cluster, remove it");
    }
}
