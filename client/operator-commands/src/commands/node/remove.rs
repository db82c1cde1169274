//! `dfsctl node remove`: removes a member from the cluster. If it has the last copy of data, the user has to name
//! this data.
use super::asked::{Group, request};
use super::list::{all_named, one};
use super::named::Named;
use super::refusals;
use super::row::{Row, State, rows};
use crate::dry_runs;
use crate::status::Seen;
use crate::status::gather::{gather, gather_from_leader, patiently};
use crate::status::materializer_drains::awaited;
use crate::status::problems::groups::alone_without;
use crate::status::problems::removal::{Irreplaceable, irreplaceable, state_name};
use crate::status::slices::{Divided, Slices};
use dfs_cli::ask;
use dfs_cli::call::Call;
use dfs_cli::exit::Exit;
use dfs_cli::failure::{Failure, Outcome};
use dfs_rpc::caller::Caller;
use dfs_rpc::leading::Dial;
use dfs_rpc::roles::Sequencer;
use dfs_wire::v1::admin_answer::Answer;
use dfs_wire::v1::admin_request::Op;
use dfs_wire::{Code, Refusal, v1};
use serde_json::json;
use std::io::{IsTerminal, stdin};
use std::sync::Arc;

#[derive(clap::Args, Debug)]
pub struct Args {
    /// The member: sequencer/N, unit/N, materializer/N, node/N, or the address of a process with one role
    #[arg(value_name = "NAME")]
    name: Named,
    /// Remove a sequencer even if only one is left, or retire the number of one that is not listed
    #[arg(long)]
    force: bool,
    /// The unit is lost and will never come back
    #[arg(long)]
    lost: bool,
    /// Remove the member although it has the last copy of some data, which is then lost
    ///
    /// WHAT is the name of the data, for example lsn:1-471. The error that refuses the removal shows it, and so does
    /// --dry-run. At a terminal, the command asks for the name; -y does not answer that question.
    #[arg(long, value_name = "WHAT")]
    give_up: Option<String>,
}

/// The request that removes the member.
#[derive(Clone)]
enum Removal {
    Of(Op),
    OfUnit(v1::RemoveUnitRequest),
}

pub(super) async fn run(call: &Call, args: Args) -> Outcome {
    dry_runs::warn_without(call, v1::UserRole::Administer).await;
    let group = Group::find(call).await?;
    let status = group.status_for_change().await?;
    finish_unlisted(&group, &status, &args).await?;
    let row = one(call, &status, &args.name).await?;
    let name = row.name.to_string();
    let removal = removal(&row.name, &args)?;
    let loss = Box::pin(check_loss(&group, &row.name, &args)).await?;
    if call.options.dry_run {
        match row.name {
            Named::Sequencer(id) => refusals::of_sequencer(&status, id, args.force)?,
            Named::Unit(id) if !args.lost => refusals::of_unit(&status, id, &loss)?,
            Named::Materializer(id) | Named::Node(id) => refusals::of_node(id, &loss)?,
            Named::Unit(_) | Named::Address(_) => {}
        }
    } else {
        let removal = match args.give_up.is_none() && !loss.name.is_empty() && removal.is_final() {
            true => removal.giving_up(typed(call, &name, &loss)?),
            false => removal,
        };
        remove(&group, &status, &row, removal).await?;
    }
    let did = match (call.options.dry_run, shares_its_process(&status, &row)) {
        (true, _) => "would be removed",
        (false, false) => "is removed; its process can be stopped",
        (false, true) => "is removed; keep its process running, because another member runs in it",
    };
    let mut line = format!("{name} at {} {did}", row.address);
    if call.options.dry_run && !loss.name.is_empty() {
        point_to_files(call, &loss);
        line = format!(
            "{name} would not be removed: {}; its name is {}",
            loss.told, loss.name
        );
    } else if call.options.dry_run && args.lost && row.live == Some(true) {
        line = format!("{name} would not be removed: it answers, so it is not lost");
    } else if let (true, Named::Unit(unit)) = (call.options.dry_run, &row.name) {
        line.push_str(&left_alone(&group, *unit).await);
    }
    let fields = json!({
        "name": name, "address": row.address, "dry_run": call.options.dry_run,
        "would_be_lost": loss.name,
    });
    let lsn = status.next_lsn.saturating_sub(1);
    call.output
        .result("NodeRemoved", lsn, fields, name.as_bytes(), &line)
}

async fn remove(
    group: &Group<'_>,
    status: &v1::GroupStatus,
    row: &Row,
    removal: Removal,
) -> Outcome {
    let voter = voter_outside(group, status, row).await;
    if let Some(id) = voter {
        unseat(group, id).await?;
    }
    match carry_out(group, removal).await {
        // An earlier attempt has removed it, and its answer was lost. The member existed a moment ago.
        Err(refusal) if refusal.code() == Code::NotFound => {}
        done => done?,
    }
    let is_outside = row.state == State::Outside;
    if is_outside || matches!(row.name, Named::Sequencer(_)) {
        group.remember().await?;
    }
    let at_address = status.group.iter().filter(|it| it.address == row.address);
    if matches!(row.name, Named::Sequencer(_)) && at_address.count() == 1 {
        group.call.messages.note(
            "note: update `sequencers` in the configuration of each process, and the profiles of other users",
        );
    }
    if is_outside && voter.is_none() {
        let advice = "the number of its sequencer is not known; unless that sequencer was removed completely, it can \
                      be added again; to prevent this: dfsctl node remove sequencer/N --force";
        group.call.messages.note(advice);
    }
    Ok(())
}

/// Finishes the removal of a sequencer that is not listed. An interrupted command may have taken it out of the group,
/// and left its seat or the profile unchanged. The seat needs `--force`, because a mistyped number may be that of a
/// sequencer that waits to be added. The command then fails as for any unknown member, with or without `--dry-run`.
async fn finish_unlisted(group: &Group<'_>, status: &v1::GroupStatus, args: &Args) -> Outcome {
    let (call, name) = (group.call, &args.name);
    let Named::Sequencer(id) = *name else {
        return Ok(());
    };
    if args.lost || !all_named(status, name).is_empty() {
        return Ok(());
    }
    if args.force {
        let said = if call.options.dry_run {
            "its number would be retired permanently, if it is still taken"
        } else if unseat(group, id).await? {
            "its number was still taken, and is now retired permanently"
        } else {
            "its number was never given out, or is retired already"
        };
        call.messages
            .note(&format!("{name} is not in the group; {said}"));
    }
    if !call.options.dry_run {
        group.remember().await?;
    }
    Ok(())
}

/// Frees the seat of a sequencer outside the group, so that it cannot be added. Returns false if it has none.
async fn unseat(group: &Group<'_>, id: u64) -> Outcome<bool> {
    let op = Op::RemoveVoter(v1::RemoveVoter { id, force: false });
    match group.try_ask(op).await {
        Ok(_) => Ok(true),
        Err(refusal) if refusal.code() == Code::NotFound => Ok(false),
        Err(refusal) => Err(refusal.into()),
    }
}

/// Returns the number of the sequencer in a process that is outside the group. Only that process knows it.
async fn voter_outside(group: &Group<'_>, status: &v1::GroupStatus, row: &Row) -> Option<u64> {
    if row.state != State::Outside || row.live != Some(true) {
        return None;
    }
    let asked = async {
        let sequencer = group.connector.dial(&row.address).await?;
        let op = Op::GroupStatus(v1::GroupStatusRequest {});
        sequencer.administer(Caller::own(), request(op)).await
    };
    let answered = patiently(&group.call.env, "the sequencer", asked).await;
    let Answer::GroupStatus(own) = answered.ok()?.answer? else {
        return None;
    };
    // The group may know a member under another spelling of this address.
    let is_member = status.group.iter().any(|member| member.id == own.voter);
    let is_of_cluster = own.cluster_id.is_empty() || own.cluster_id == status.cluster_id;
    (is_of_cluster && !is_member).then_some(own.voter)
}

impl Removal {
    /// Returns whether the data of the member is removed with it. Otherwise the unit has to be drained first, or the
    /// removal is refused.
    fn is_final(&self) -> bool {
        match self {
            Removal::Of(op) => matches!(op, Op::RemoveNode(_)),
            Removal::OfUnit(unit) => unit.lost,
        }
    }

    fn giving_up(mut self, name: String) -> Removal {
        match &mut self {
            Removal::Of(Op::RemoveNode(node)) => node.give_up = name,
            Removal::Of(_) => {}
            Removal::OfUnit(unit) => unit.give_up = name,
        }
        self
    }
}

async fn carry_out(group: &Group<'_>, removal: Removal) -> Result<(), Refusal> {
    match removal {
        Removal::Of(op) => group.try_ask(op).await.map(drop),
        Removal::OfUnit(unit) => {
            let unit = &unit;
            let ask = async |leader: Arc<dyn Sequencer>| {
                leader.remove_unit(Caller::own(), unit.clone()).await
            };
            group.try_with(ask).await.map(drop)
        }
    }
}

/// Asks what the removal would lose. A sequencer of an older build cannot say: then the answer is empty.
async fn would_be_lost(group: &Group<'_>, name: &Named) -> Outcome<v1::Loss> {
    let op = match *name {
        Named::Unit(unit_id) => Op::UnitLoss(v1::UnitLossRequest { unit_id }),
        Named::Materializer(node_id) | Named::Node(node_id) => {
            Op::NodeLoss(v1::NodeLossRequest { node_id })
        }
        Named::Sequencer(_) | Named::Address(_) => return Ok(v1::Loss::default()),
    };
    match group.try_ask(op).await {
        Ok(Answer::UnitLoss(loss) | Answer::NodeLoss(loss)) => Ok(loss),
        Err(refusal) if !refusal.is_final() => Err(refusal.into()),
        _ => Ok(v1::Loss::default()),
    }
}

/// Names the unit that would have the last copy of files after this removal, which itself loses nothing.
async fn left_alone(group: &Group<'_>, unit: u64) -> String {
    let Ok(seen) = gather(&group.call.env, &group.connector).await else {
        return String::new();
    };
    let units = alone_without(&seen, unit).into_iter();
    let units: Vec<String> = units.map(|unit| format!("unit {unit}")).collect();
    match units.is_empty() {
        true => String::new(),
        false => format!(
            "; of some files or earlier versions only one copy is then left, on {}",
            units.join(" or ")
        ),
    }
}

/// Returns the loss that a dry run shows, or that a person at a terminal must confirm. The sequencer knows no slices or
/// buckets, and does not know that a successor waits for the log. So these losses are refused here.
async fn check_loss(group: &Group<'_>, name: &Named, args: &Args) -> Outcome<v1::Loss> {
    let call = group.call;
    let loss = match call.options.dry_run || stdin().is_terminal() {
        true => would_be_lost(group, name).await?,
        false => v1::Loss::default(),
    };
    let (Named::Materializer(id) | Named::Node(id)) = *name else {
        return Ok(loss);
    };
    let state = state_name();
    let seen = match gather_from_leader(&call.env, &group.connector, call.options.timeout()).await {
        Ok(seen) => seen,
        Err(_) if args.give_up.as_ref() == Some(&state) && !call.options.dry_run => {
            return Ok(loss);
        }
        Err(refusal) => {
            let what = format!("cannot ask the sequencer whether {name} has the last copy of data");
            return Err(refusal.naming(what).into());
        }
    };
    if seen
        .members()
        .get(id)
        .is_some_and(|it| it.draining && !it.gone)
        && let Some(awaited) = awaited(&seen, id)
    {
        call.messages.note(&format!(
            "the drain of {name} is not finished: it waits for {awaited}"
        ));
    }
    let Some(risk) = irreplaceable(&seen, id) else {
        Box::pin(save_last_slices(call, &seen, id, args)).await?;
        for note in last_slices(&seen, name, id) {
            call.messages.note(&note);
        }
        return Ok(loss);
    };
    let (why, advice) = explain(risk, id);
    let may_continue = match &args.give_up {
        Some(given) => *given == state,
        None => stdin().is_terminal(),
    };
    if !may_continue && !call.options.dry_run {
        let why = format!("{why}; its name is {state}");
        let refusal = Refusal::new(Code::State, format!("node {id}"), why);
        return Err(refusal.advice(advice).into());
    }
    Ok(match loss.told.is_empty() {
        true => v1::Loss {
            name: state,
            told: why,
            ..v1::Loss::default()
        },
        false => loss,
    })
}

/// Returns the reason and the advice for a refused removal.
fn explain(risk: Irreplaceable, id: u64) -> (String, String) {
    match risk {
        Irreplaceable::Known(why) => {
            let advice = format!(
                "Start the log units that dfsctl status names. If their data is lost, start this materializer with its directory, \
                 and run this twice: dfsctl log snapshot. With slices, you can also drain it: dfsctl node drain materializer/{id}"
            );
            (why, advice)
        }
        Irreplaceable::Unchecked(why) => {
            let advice = format!(
                "Start the materializers that are away, and try again when one is the primary. Only if the directory of \
                 this one is lost, add --give-up {}",
                state_name()
            );
            (why, advice)
        }
    }
}

/// Takes a snapshot of the state while the last holder of a slice or a bucket still runs. Others compute its part from the
/// newest snapshot, and an older one may have damage that nobody has found yet.
async fn save_last_slices(call: &Call, seen: &Seen, id: u64, args: &Args) -> Outcome {
    let state = state_name();
    if args.give_up.as_ref() == Some(&state) || !Slices::all(seen).any(|it| it.runs_alone(id)) {
        return Ok(());
    }
    if call.options.dry_run {
        call.messages
            .note("would take a snapshot of the state first");
        return Ok(());
    }
    call.messages.note("taking a snapshot of the state first");
    let fs = call.connections.cluster().await?.fs;
    let Err(refusal) = Box::pin(fs.snapshot_at_least(seen.last_lsn())).await else {
        return Ok(());
    };
    let cause = Failure::from(refusal);
    Err(Failure {
        what: format!("cannot remove materializer/{id}"),
        why: format!(
            "it has the only running copy of a part of the state, and no snapshot was taken: {}",
            cause.why
        ),
        advice: format!(
            "Drain it first: dfsctl node drain materializer/{id}; or fix what dfsctl status shows, and give a large state a longer \
             --timeout. Only if its files may be lost, add --give-up {state}"
        ),
        ..cause
    })
}

/// Warns of slices and buckets that too few other materializers store. They are not lost, because the log has them (FOLD-D5).
fn last_slices(seen: &Seen, name: &Named, id: u64) -> Vec<String> {
    let note = |slices: Slices<'_>| {
        let alone = slices
            .of
            .counted(Some(slices.shared_with(id, 0)).filter(|it| *it > 0)?);
        let effect = match slices.of {
            Divided::Entries => {
                "the files there are unavailable until their entries are computed from the log"
            }
            Divided::BlockMap => "repairs wait until the buckets are computed from the log",
        };
        let command = slices.of.command();
        Some(format!(
            "no other running materializer stores {alone}; without {name}, {effect}; keep its directory until this ends: {command} --wait"
        ))
    };
    // The only replica of a cluster decides alone.
    let buckets = Slices::of(seen, Divided::BlockMap).filter(|it| it.replicas() > 2);
    let unconfirmed = buckets.map(|it| it.shared_with(id, 1)).filter(|it| *it > 0);
    let unconfirmed = unconfirmed.map(|count| {
        let buckets = Divided::BlockMap.counted(count);
        format!(
            "without {name}, only one running materializer stores {buckets}; garbage is not deleted until second copies \
             are computed from the log; to follow this: {} --wait",
            Divided::BlockMap.command()
        )
    });
    Slices::all(seen)
        .filter_map(note)
        .chain(unconfirmed)
        .collect()
}

/// Says how to find the files of the extents that would be lost. A refusal of the sequencer says this in its advice.
fn point_to_files(call: &Call, loss: &v1::Loss) {
    if loss.extents > 0 && !loss.unjudged {
        call.messages.note(
            "while the unit is away, `dfsctl fsck --unreadable` lists the affected files; the extents also include \
             those of earlier versions, snapshots and branches; for these, add an address such as /@snap/NAME or BRANCH:/",
        );
    }
}

fn typed(call: &Call, name: &str, loss: &v1::Loss) -> Outcome<String> {
    point_to_files(call, loss);
    let question = format!(
        "removing {name} destroys the last copy of data: {}",
        loss.told
    );
    ask::confirm_name(&question, &loss.name, None)?;
    Ok(loss.name.clone())
}

/// Returns whether a member that stays runs in the same process, and would be stopped with it.
fn shares_its_process(status: &v1::GroupStatus, row: &Row) -> bool {
    let removes_process = matches!(row.name, Named::Materializer(_) | Named::Node(_));
    let mut others = rows(status).into_iter();
    others.any(|it| {
        let is_other = it.address == row.address && it.name != row.name;
        let is_removed_too = removes_process && it.node_id == row.node_id;
        is_other && !is_removed_too && it.live != Some(false)
    })
}

fn removal(name: &Named, args: &Args) -> Outcome<Removal> {
    let (force, lost) = (args.force, args.lost);
    let give_up = args.give_up.clone().unwrap_or_default();
    if lost && !matches!(name, Named::Unit(_)) {
        let what = format!("cannot remove {name} as lost");
        let why = "--lost is only for log units";
        return Err(Failure::usage(what, why, "Omit --lost"));
    }
    Ok(match *name {
        Named::Sequencer(id) => Removal::Of(Op::RemoveVoter(v1::RemoveVoter { id, force })),
        Named::Materializer(node_id) | Named::Node(node_id) => {
            Removal::Of(Op::RemoveNode(v1::RemoveNode { node_id, give_up }))
        }
        Named::Unit(unit_id) => Removal::OfUnit(v1::RemoveUnitRequest {
            unit_id,
            lost,
            give_up,
        }),
        Named::Address(ref address) => {
            let what = format!("cannot remove {address}");
            let why = "no member that can be removed answers at this address";
            let advice = "Use the name that dfsctl node list shows";
            return Err(Failure::new(Exit::NotFound, what, why, advice));
        }
    })
}
