//! Compares `--retention` with an existing system. It may name the value at the creation, so that a start script keeps
//! working after `config set`, or the present one of a running system.
use super::directory::DevDirectory;
use super::name::Name;
use super::up::OWN_PROFILE;
use dfs_cli::{Call, Exit, Failure, Outcome, remote};
use dfs_operator_commands::retention_seconds;
use std::time::Duration;

/// The machine may be busy. Without an answer, only the value at the creation is accepted.
const ANSWERS_WITHIN: Duration = Duration::from_secs(10);

/// The flag, and the retention with which the system was created, in seconds.
#[derive(Clone, Copy)]
pub(super) struct Retention {
    asked: u64,
    created: u64,
}

impl Retention {
    /// Returns `None` without the flag, and for a new or a restored system.
    pub(super) fn of(asked: Option<u64>, directory: &DevDirectory) -> Outcome<Option<Retention>> {
        let created = directory.state()?.and_then(|it| it.retention_seconds);
        let both = asked.zip(created);
        Ok(both.map(|(asked, created)| Retention { asked, created }))
    }

    /// Checks the flag against the system that another process serves, if there is one.
    pub(super) async fn check_running(self, call: &Call, directory: &DevDirectory) -> Outcome {
        self.check(call, directory, of_running(call, directory).await)
    }

    /// `present` is `None` if the system cannot be asked.
    pub(super) fn check(
        self,
        call: &Call,
        directory: &DevDirectory,
        present: Option<u64>,
    ) -> Outcome {
        let Retention { asked, created } = self;
        let present = present.unwrap_or(created);
        if asked == present {
            return Ok(());
        }
        if asked == created {
            call.messages.note(&format!(
                "--retention only counts when a system is created; its retention is now {present} seconds"
            ));
            return Ok(());
        }
        let path = directory.path().display();
        let what = format!("cannot run {path} with --retention {asked}");
        let why = match present == created {
            true => format!("it was created with {created}"),
            false => format!("it was created with {created}, and now has {present}"),
        };
        let advice = format!(
            "Start it without --retention, and run dfsctl --profile NAME config set retention_seconds {asked}; {OWN_PROFILE}"
        );
        Err(Failure::new(Exit::State, what, why, advice))
    }
}

/// Returns `None` if no system runs in the directory, or if it cannot be asked.
async fn of_running(call: &Call, directory: &DevDirectory) -> Option<u64> {
    let is_served = directory.is_served().ok()?;
    let running = directory.state().ok()?.filter(|it| is_served && it.ready)?;
    let name = Name::of_running(call, &running).ok()?;
    let connector = remote::connector(&call.env, &name.stored(&running).ok()?).ok()?;
    retention_seconds(&call.env, connector, ANSWERS_WITHIN).await
}
