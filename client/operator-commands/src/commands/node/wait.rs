//! `dfsctl node wait`: waits until the leader reports a state of a member.
use super::asked::Group;
use super::list::{all_named, as_listed};
use super::named::Named;
use super::row::{Row, State};
use crate::tellers;
use clap::ValueEnum;
use dfs_cli::call::Call;
use dfs_cli::exit::Exit;
use dfs_cli::failure::{Failure, Outcome};
use dfs_rpc::caller::Caller;
use dfs_rpc::roles::Connector;
use dfs_wire::roles::RoleName;
use dfs_wire::{Refusal, v1};
use futures::StreamExt;
use serde_json::json;
use std::time::Duration;

/// The pause between two watches. A watch ends when the leader changes.
const WATCH_AGAIN: Duration = Duration::from_millis(50);

#[derive(clap::Args, Debug)]
pub struct Args {
    /// The member: sequencer/N, unit/N, materializer/N, node/N, or an address. A process has a state if all its members that can have it do; for `leader`, one is enough
    #[arg(value_name = "NAME")]
    name: Named,
    /// The state to wait for
    #[arg(long = "for", value_name = "WHAT", value_enum)]
    what: What,
    /// Wait at most this long: 500ms, 30s, 5m
    #[arg(long, value_name = "D", default_value = "60s", value_parser = dfs_cli::options::parse_timeout)]
    deadline: Duration,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum What {
    /// The member answers
    Live,
    /// The member no longer answers
    Gone,
    /// The member no longer belongs to the cluster
    Removed,
    /// The sequencer is a learner
    Learner,
    /// The sequencer is a voter, or the leader
    Voter,
    /// The sequencer is the leader
    Leader,
    /// The member has applied everything that was committed when the command began
    CaughtUp,
}

impl What {
    fn applies_to_role(self, role: RoleName) -> bool {
        match self {
            What::Live | What::Gone | What::Removed => true,
            What::Learner | What::Voter | What::Leader => role == RoleName::Sequencer,
            What::CaughtUp => role != RoleName::Unit,
        }
    }

    fn applies_to(self, name: &Named) -> bool {
        match name {
            Named::Sequencer(_) | Named::Address(_) | Named::Node(_) => true,
            Named::Materializer(_) => self.applies_to_role(RoleName::Materializer),
            Named::Unit(_) => self.applies_to_role(RoleName::Unit),
        }
    }

    /// Returns whether no role of a process can have this state. A role that this build does not know may have it.
    fn is_impossible_for(self, roles: &[String]) -> bool {
        let cannot = |name: &String| name.parse().is_ok_and(|role| !self.applies_to_role(role));
        !roles.is_empty() && roles.iter().all(cannot)
    }
}

/// The end of one watch.
enum Watched {
    Holds,
    /// The process has only these roles, and none of them can have the state.
    Impossible(Vec<String>),
    Interrupted,
}

/// The entry that a sequencer must apply to be caught up, and the record for a materializer.
#[derive(Clone, Copy)]
struct Goal {
    index: u64,
    lsn: u64,
}

/// The condition to wait for, the entry that has to be applied, and the last state of the group.
struct Waiting {
    name: Named,
    what: What,
    /// `None` until the cluster has listed the name.
    goal: Option<Goal>,
    last: Option<v1::GroupStatus>,
}

pub(super) async fn run(call: &Call, args: Args) -> Outcome {
    let group = Group::find(call).await?;
    let name = args.name.to_string();
    let mut waiting = Waiting {
        name: args.name,
        what: args.what,
        goal: None,
        last: None,
    };
    waiting.check()?;
    let env = &call.env;
    let watching = async {
        loop {
            match watch(&group, &mut waiting).await {
                Ok(Watched::Holds) => return Ok(()),
                Ok(Watched::Impossible(roles)) => {
                    return Err(
                        waiting.never(&format!(", because its process has roles = {roles:?}"))
                    );
                }
                Err(refusal) if !refusal.is_retryable() => return Err(Failure::from(refusal)),
                Ok(Watched::Interrupted) | Err(_) => env.sleep(WATCH_AGAIN).await,
            }
        }
    };
    match env.timeout(args.deadline, watching).await {
        Ok(done) => done?,
        Err(_) => return Err(waiting.too_late(args.deadline)),
    }
    let lsn = waiting
        .last
        .as_ref()
        .map_or(0, |status| status.next_lsn.saturating_sub(1));
    if waiting.goal.is_none() {
        call.messages.note(&format!(
            "note: the cluster does not list {name}: it was removed, or the name is wrong"
        ));
    }
    let word = waiting.word();
    let fields = json!({ "name": name, "for": word });
    call.output.result(
        "NodeWaited",
        lsn,
        fields,
        name.as_bytes(),
        &format!("{name} is {word}"),
    )
}

/// Watches the group until the condition holds, it proves impossible, or the stream ends.
async fn watch(group: &Group<'_>, waiting: &mut Waiting) -> Result<Watched, Refusal> {
    let sequencer = group.connector.sequencer().await?;
    let mut updates = sequencer.watch_group(Caller::own()).await?;
    while let Some(status) = updates.next().await {
        let status = status?;
        if waiting.last.is_none() {
            waiting.name = as_listed(group.call, &status, &waiting.name).await;
        }
        if waiting.hears(status) {
            return Ok(Watched::Holds);
        }
        if let Some(process) = waiting.unfit_process()
            && Box::pin(still_runs(group, process)).await
        {
            return Ok(Watched::Impossible(process.roles.clone()));
        }
    }
    Ok(Watched::Interrupted)
}

/// Asks the process itself. The leader lists a stopped one as live for some seconds, in which another one may start at
/// its address.
async fn still_runs(group: &Group<'_>, process: &v1::Member) -> bool {
    let asked = tellers::ask(&group.call.env, &group.connector, process.address.clone()).await;
    asked
        .answer
        .is_ok_and(|it| it.node_id == process.node_id && it.roles == process.roles)
}

impl Waiting {
    /// Refuses a condition that can never hold.
    fn check(&self) -> Outcome {
        if self.what.applies_to(&self.name) {
            return Ok(());
        }
        Err(self.never(""))
    }

    /// `because` continues the reason.
    fn never(&self, because: &str) -> Failure {
        let (name, word) = (&self.name, self.word());
        let why = format!("{name} is never {word}{because}");
        let advice = "Wait for live, gone or removed instead";
        Failure::usage(format!("cannot wait until {name} is {word}"), why, advice)
    }

    /// Returns the named process if it runs, and its roles cannot have the state. One that is gone may return with other
    /// roles.
    fn unfit_process(&self) -> Option<&v1::Member> {
        let is_named = |it: &v1::Member| match &self.name {
            Named::Address(address) => it.address == *address,
            Named::Node(id) => it.node_id == *id,
            Named::Sequencer(_) | Named::Unit(_) | Named::Materializer(_) => false,
        };
        let mut all = self.last.as_ref()?.members.as_ref()?.members.iter();
        all.find(|it| is_named(it) && !it.gone && self.what.is_impossible_for(&it.roles))
    }

    fn word(&self) -> String {
        let value = self.what.to_possible_value();
        value
            .map(|value| value.get_name().to_owned())
            .unwrap_or_default()
    }

    fn hears(&mut self, status: v1::GroupStatus) -> bool {
        let members = self.members(&status);
        if !members.is_empty() {
            self.goal.get_or_insert(Goal {
                index: status.committed_index,
                lsn: status.next_lsn.saturating_sub(1),
            });
        }
        let holds = match self.what {
            What::Removed | What::Gone if members.is_empty() => true,
            // Several sequencers may run in one process.
            What::Leader => members.iter().any(|row| self.holds(&status, row)),
            _ => !members.is_empty() && members.iter().all(|row| self.holds(&status, row)),
        };
        self.last = Some(status);
        holds
    }

    /// Returns the members that must meet the condition. A process may also have others, which cannot meet it or have left.
    fn members(&self, status: &v1::GroupStatus) -> Vec<Row> {
        let mut members = all_named(status, &self.name);
        // An address means the process that has it now.
        if matches!(self.name, Named::Address(_)) && self.what != What::Removed {
            members.retain(|row| !row.has_successor(status));
        }
        let counts = |row: &Row| self.what.applies_to(&row.name) && !row.state.is_outside();
        match self.what {
            What::Gone | What::Removed => {}
            _ if members.iter().any(counts) => members.retain(counts),
            _ => members.retain(|row| self.what.applies_to(&row.name)),
        }
        members
    }

    fn holds(&self, status: &v1::GroupStatus, row: &Row) -> bool {
        match self.what {
            What::Removed => row.state.is_outside(),
            What::Live => row.live == Some(true),
            What::Gone => row.live == Some(false) && !status.awaits_members,
            What::Learner => row.state == State::Learner,
            What::Voter => matches!(row.state, State::Voter | State::Leader),
            What::Leader => row.state == State::Leader,
            What::CaughtUp => {
                let goal = self.goal.map(|goal| match row.name {
                    Named::Sequencer(_) => goal.index,
                    _ => goal.lsn,
                });
                row.applied
                    .zip(goal)
                    .is_some_and(|(applied, goal)| applied >= goal)
            }
        }
    }

    fn too_late(&self, deadline: Duration) -> Failure {
        let (name, word) = (&self.name, self.word());
        let row = self.last.as_ref().and_then(|status| {
            self.members(status)
                .into_iter()
                .find(|row| !self.holds(status, row))
        });
        let why = match (&self.last, row) {
            (None, _) => "no sequencer leads".to_string(),
            (Some(_), None) => {
                format!("the cluster has no member with this name that can be {word}")
            }
            (Some(_), Some(row)) => {
                let live = match row.live {
                    Some(true) => "live",
                    Some(false) => "away",
                    None => "not known, because no sequencer leads",
                };
                let lag = row
                    .lag
                    .map(|lag| format!(", {lag} behind"))
                    .unwrap_or_default();
                format!(
                    "after {deadline:?} {} is {live}, and its state is {}{lag}",
                    row.name,
                    row.state.word()
                )
            }
        };
        let what = format!("{name} is not {word} in time");
        Failure::new(
            Exit::TimedOut,
            what,
            why,
            "Run dfsctl status to see what keeps it, or wait longer with --deadline",
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn status(applied_index: u64, committed_index: u64) -> v1::GroupStatus {
        let member = v1::GroupMember {
            id: 4,
            applied_index,
            ..v1::GroupMember::default()
        };
        v1::GroupStatus {
            committed_index,
            group: vec![member],
            ..v1::GroupStatus::default()
        }
    }

    fn waiting(name: &str, what: What) -> Waiting {
        Waiting {
            name: name.parse().expect("a name"),
            what,
            goal: None,
            last: None,
        }
    }

    /// Waits for the entries that were committed when the command began. Later entries do not count as lag.
    #[test]
    fn caught_up_is_what_was_committed_at_first() {
        let mut waiting = waiting("sequencer/4", What::CaughtUp);
        assert!(!waiting.hears(status(3, 9)));
        assert!(!waiting.hears(status(8, 20)));
        assert!(waiting.hears(status(9, 30)));
    }

    #[test]
    fn a_process_whose_members_differ_is_neither_live_nor_gone() {
        let sequencer = |id, live| v1::GroupMember {
            id,
            live,
            leads: live,
            is_voter: true,
            address: "host:1".into(),
            ..v1::GroupMember::default()
        };
        let status = v1::GroupStatus {
            role: "leader".into(),
            group: vec![sequencer(1, true), sequencer(2, false)],
            ..v1::GroupStatus::default()
        };
        let states = [
            What::Live,
            What::Gone,
            What::Removed,
            What::Voter,
            What::Leader,
        ];
        let holds = states.map(|what| waiting("host:1", what).hears(status.clone()));
        assert_eq!(holds, [false, false, false, true, true]);
    }

    #[test]
    fn an_address_means_the_process_that_has_replaced_another_one() {
        let member = |node_id, gone| v1::Member {
            node_id,
            gone,
            roles: vec!["materializer".into()],
            address: "host:1".into(),
            applied_lsn: node_id,
            ..v1::Member::default()
        };
        let unit = |node_id, live| v1::UnitRef {
            unit_id: node_id + 10,
            node_id,
            live,
            address: "host:1".into(),
            ..v1::UnitRef::default()
        };
        let members = v1::Members {
            units: vec![unit(4, false), unit(7, true)],
            members: vec![member(4, true), member(7, false)],
            ..v1::Members::default()
        };
        let status = v1::GroupStatus {
            role: "leader".into(),
            next_lsn: 8,
            members: Some(members),
            ..v1::GroupStatus::default()
        };
        let is_caught_up = |name| waiting(name, What::CaughtUp).hears(status.clone());
        assert!(is_caught_up("host:1") && !is_caught_up("materializer/4"));
        let is_live = |name| waiting(name, What::Live).hears(status.clone());
        assert!(is_live("host:1") && !is_live("unit/14"));
    }

    #[test]
    fn only_a_running_process_without_a_fitting_role_is_unfit() {
        for (roles, gone, what, is_unfit) in [
            ("unit", false, What::CaughtUp, true),
            ("unit materializer", false, What::Voter, true),
            ("unit", false, What::Gone, false),
            ("unit", true, What::CaughtUp, false),
            ("unit materializer", false, What::CaughtUp, false),
            ("unit sequencer", false, What::Leader, false),
            ("unit newer", false, What::Leader, false),
            ("", false, What::Gone, false),
        ] {
            let member = v1::Member {
                node_id: 4,
                gone,
                roles: roles.split_whitespace().map(String::from).collect(),
                address: "host:1".into(),
                ..v1::Member::default()
            };
            let mut status = status(1, 1);
            status.members.get_or_insert_default().members = vec![member];
            for (name, is_named) in [("host:1", true), ("node/4", true), ("host:2", false)] {
                let mut waiting = waiting(name, what);
                waiting.hears(status.clone());
                let found = waiting.unfit_process().is_some();
                assert_eq!(found, is_unfit && is_named, "{name} {roles} {what:?}");
            }
        }
    }

    #[test]
    fn what_can_never_be_is_refused() {
        assert!(waiting("unit/1", What::Leader).check().is_err());
        assert!(waiting("unit/1", What::CaughtUp).check().is_err());
        assert!(waiting("materializer/1", What::CaughtUp).check().is_ok());
        let mut gone = waiting("sequencer/7", What::Removed);
        assert!(gone.hears(status(1, 1)));
    }
}
