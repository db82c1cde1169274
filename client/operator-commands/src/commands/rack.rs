//! `dfsctl rack list|set`: shows in which racks the processes are, and changes this while the cluster runs.
mod topology;

use super::node::asked::Group;
use crate::dry_runs;
use crate::status::gather::{Seen, gather};
use crate::status::racks::{COPIED_SOON, crowded_log, redundancies};
use clap::Subcommand;
use dfs_cli::call::Call;
use dfs_cli::exit::Exit;
use dfs_cli::failure::{Failure, Outcome};
use dfs_cli::output::{Column, Item};
use dfs_cli::{figures, quote};
use dfs_fs::settings::of;
use dfs_wire::v1;
use dfs_wire::v1::admin_request::Op;
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf, absolute};
use std::process::Command;
use topology::{Topology, host, parse_answer, parse_table};

/// Errors and notes name at most this many things.
const NAMED_MAX: usize = 8;
/// The number of hosts that a script gets at a time, as in Hadoop (`net.topology.script.number.args`).
const SCRIPT_HOSTS: usize = 100;

#[derive(Subcommand, Debug)]
pub enum Args {
    /// List the racks with their log units and materializers, and show how many groups of files still move to other racks
    ///
    /// Materializers in a rack without log units are named in a note, and not in the list.
    #[command(after_help = "Examples:\n  dfsctl rack list\n  dfsctl rack list -o json")]
    List,
    /// Set the racks of processes, while the cluster runs
    ///
    /// Files whose copies are in too few racks then move to other log units. A rack that is set here overrides `rack` in the
    /// configuration of the process, also after a restart.
    #[command(
        after_help = "HOST is an address from dfsctl node list, with or without its port, or node/N. A file has lines with \
            a host and its rack, like the table of Hadoop \
            (net.topology.table.file.name). A script gets hosts as arguments and prints the rack of each \
            (net.topology.script.file.name); it runs here, and not in the cluster. Processes that the file does not name \
            keep their racks.

Examples:
  dfsctl rack set 127.0.0.1 rack-1
  dfsctl rack set 127.0.0.1 rack-2 --new          the first host in this rack
  dfsctl rack set --file topology.data
  dfsctl rack set --script ./topology.sh --dry-run
  dfsctl rack set 127.0.0.1 --configured          uses the rack in its configuration again"
    )]
    Set(SetArgs),
}

#[derive(clap::Args, Debug)]
pub struct SetArgs {
    /// An address, with or without its port, or node/N
    #[arg(value_name = "HOST", required_unless_present_any = ["file", "script"])]
    host: Option<String>,
    /// The name of its rack
    #[arg(value_name = "RACK", requires = "host", required_unless_present_any = ["file", "script", "configured"])]
    rack: Option<String>,
    /// Allow a rack in which no process is yet
    #[arg(long, requires = "rack")]
    new: bool,
    /// Use the rack in the configuration of the process again
    #[arg(long, requires = "host", conflicts_with = "rack")]
    configured: bool,
    /// Read the racks of all hosts from this file
    #[arg(long, value_name = "FILE", conflicts_with_all = ["host", "script"])]
    file: Option<PathBuf>,
    /// Ask this topology script for the racks of all hosts
    #[arg(long, value_name = "FILE", conflicts_with = "host")]
    script: Option<PathBuf>,
}

pub(crate) async fn run(call: &Call, args: Args) -> Outcome {
    match args {
        Args::List => list(call).await,
        Args::Set(args) => set(call, args).await,
    }
}

async fn list(call: &Call) -> Outcome {
    let seen = gather(&call.env, &call.connections.connector().await?).await?;
    let lsn = seen.last_lsn();
    let columns = ["RACK", "UNITS", "HOSTS", "MATERIALIZERS"].map(Column::text);
    let mut list = call.output.list("RackList", columns.into());
    let members = seen.members();
    let mut materializers = materializers_by_rack(&members);
    for (rack, units) in racks(&members.units) {
        let names: Vec<String> = units
            .iter()
            .map(|it| format!("unit/{}", it.unit_id))
            .collect();
        let hosts: BTreeSet<&str> = units.iter().map(|unit| host(&unit.address)).collect();
        let hosts: Vec<&str> = hosts.into_iter().collect();
        let others = materializers.remove(rack).unwrap_or_default();
        let cells = [
            rack.into(),
            names.join(", "),
            hosts.join(", "),
            others.join(", "),
        ];
        list.push(
            lsn,
            Item {
                json: json!({ "rack": rack, "units": names, "hosts": hosts, "materializers": others }),
                name: rack.as_bytes().to_vec(),
                cells: cells.map(|it| if it.is_empty() { "-".into() } else { it }).into(),
            },
        )?;
    }
    list.end(lsn, false)?;
    for (rack, names) in materializers {
        let place = match rack {
            "" => "without a rack".to_owned(),
            rack => format!("in {}, which has no log unit", quote::one_line(rack)),
        };
        call.messages
            .note(&format!("{place}: {}", names.join(", ")));
    }
    for risk in crowded_log(&seen) {
        call.messages.note(&format!("{risk}; {COPIED_SOON}"));
    }
    warn_of_uneven_racks(call, &seen, &members.units);
    let balance = seen
        .primary()
        .and_then(|(_, primary)| primary.balance.as_ref());
    match balance {
        Some(balance) if balance.rack_groups > 0 => call.messages.note(&waiting(balance)),
        Some(_) => {}
        None if seen.members().is_mirror => call.messages.note(
            "a mirror does not move its files to other racks or processes, unless you drain units",
        ),
        None => call
            .messages
            .note("it is not known yet whether files have to move to other racks"),
    }
    Ok(())
}

fn warn_of_uneven_racks(call: &Call, seen: &Seen, units: &[v1::UnitRef]) {
    let warnings = redundancies(seen).filter_map(|rule| dfs_cli::racks::warning(units, &rule));
    warnings.for_each(|warning| call.messages.note(&warning));
}

/// Says how many groups of files are not in the right racks yet, and what they wait for.
fn waiting(balance: &v1::Balance) -> String {
    let groups = figures::count(
        balance.rack_groups,
        "group of files moves",
        "groups of files move",
    );
    let held = match (balance.paused, balance.waits_for.as_str()) {
        (true, _) => "; it is paused: dfsctl balance resume".into(),
        (false, "") => String::new(),
        (false, what) => format!("; this waits for {what}"),
    };
    format!("{groups} to other racks or processes{held}")
}

/// Returns the units that belong to the cluster, by rack.
fn racks(units: &[v1::UnitRef]) -> BTreeMap<&str, Vec<&v1::UnitRef>> {
    let mut racks = BTreeMap::<&str, Vec<&v1::UnitRef>>::new();
    for unit in units
        .iter()
        .filter(|unit| unit.state() != v1::UnitState::Dead)
    {
        racks.entry(&unit.rack).or_default().push(unit);
    }
    racks
}

fn materializers_by_rack(members: &v1::Members) -> BTreeMap<&str, Vec<String>> {
    let mut racks = BTreeMap::<&str, Vec<String>>::new();
    let all = members.members.iter();
    for member in all.filter(|it| it.is_materializer() && !it.removed) {
        let name = format!("materializer/{}", member.node_id);
        racks.entry(&member.rack).or_default().push(name);
    }
    racks
}

async fn set(call: &Call, args: SetArgs) -> Outcome {
    dry_runs::warn_without(call, v1::UserRole::Operate).await;
    let group = Group::find(call).await?;
    let status = group.status().await?;
    let members = status.members.unwrap_or_default();
    let processes = members.members.iter();
    let processes = processes.filter(|member| !member.removed && !member.roles.is_empty());
    let processes: Vec<&v1::Member> = processes.collect();
    let sequencers = Vec::from_iter(status.group.iter().map(|it| it.address.clone()));
    let mut expected = members.expected_with(&sequencers);
    expected.retain(|it| !it.roles.is_empty());
    let racks = match (&args.file, &args.script) {
        (Some(file), _) => of_topology(call, &expected, &read(call, file).await?)?,
        (_, Some(script)) => of_topology(call, &expected, &ask(call, script, &expected).await?)?,
        (None, None) => of_host(&args, &processes)?,
    };
    let changes: Vec<Change<'_>> = racks
        .into_iter()
        .filter(Change::changes_something)
        .collect();
    let dry_run = call.options.dry_run;
    for change in &changes {
        call.messages.note(&change.to_string());
    }
    if !dry_run && !changes.is_empty() {
        let racks = changes.iter().map(|change| v1::NodeRack {
            node_id: change.member.node_id,
            rack: change.rack.clone(),
        });
        let racks = racks.collect();
        group.ask(Op::SetRacks(v1::SetRacks { racks })).await?;
    }
    let units = match dry_run || changes.is_empty() {
        true => planned(&members.units, &changes),
        // Only the cluster knows the racks in the configurations of processes.
        false => group.status().await?.members.map(|members| members.units),
    };
    if let Some(units) = units {
        if let Some(warning) = too_few_racks(call, &units).await? {
            call.messages.note(&warning);
        }
        let seen = gather(&call.env, &call.connections.connector().await?).await?;
        warn_of_uneven_racks(call, &seen, &units);
    }
    let count = figures::count(changes.len() as u64, "process", "processes");
    let line = match (changes.is_empty(), dry_run) {
        (true, _) if args.configured => {
            "nothing to change: the rack in the configuration is used already".into()
        }
        (true, _) => "nothing to change: these racks are set already".into(),
        (false, true) => format!("would have set the racks of {count}"),
        (false, false) => format!("the racks of {count} are set"),
    };
    let report = changes.iter().map(|change| {
        json!({ "node_id": change.member.node_id, "address": change.member.address, "before": change.member.rack, "rack": change.rack })
    });
    let fields = json!({ "changes": report.collect::<Vec<_>>(), "dry_run": dry_run });
    let lsn = status.next_lsn.saturating_sub(1);
    call.output.result("RacksSet", lsn, fields, b"", &line)
}

/// The rack that a process is to have; `None`: the one in its configuration.
struct Change<'a> {
    member: &'a v1::Member,
    rack: Option<String>,
}

impl Change<'_> {
    fn changes_something(&self) -> bool {
        match &self.rack {
            Some(rack) => *rack != self.member.rack,
            None => self.member.rack_is_set,
        }
    }
}

impl std::fmt::Display for Change<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let v1::Member {
            node_id,
            address,
            rack,
            ..
        } = self.member;
        let before = if rack.is_empty() { "no rack" } else { rack };
        let now = self
            .rack
            .as_deref()
            .unwrap_or("the rack in its configuration");
        write!(f, "node/{node_id} at {address}: {before} -> {now}")
    }
}

/// Returns a short list of names.
fn named<'a>(names: impl IntoIterator<Item = &'a str>) -> String {
    let names: Vec<&str> = names.into_iter().collect();
    let shown = names[..names.len().min(NAMED_MAX)].join(", ");
    match names.len().saturating_sub(NAMED_MAX) {
        0 => shown,
        more => format!("{shown} and {more} more"),
    }
}

fn of_host<'a>(args: &SetArgs, processes: &[&'a v1::Member]) -> Outcome<Vec<Change<'a>>> {
    let name = args.host.as_deref().unwrap_or_default();
    let is_named = |member: &&&v1::Member| {
        let names = [member.address.as_str(), host(&member.address)];
        names.contains(&name) || format!("node/{}", member.node_id) == name
    };
    let chosen: Vec<&v1::Member> = processes.iter().filter(is_named).copied().collect();
    if chosen.is_empty() {
        let hosts: BTreeSet<&str> = processes
            .iter()
            .map(|member| host(&member.address))
            .collect();
        let why = format!("the cluster has processes on {}", named(hosts));
        let advice = "Use one of these hosts, or node/N from dfsctl node list -o wide";
        let what = format!("no process of the cluster is on {name}");
        return Err(Failure::new(Exit::NotFound, what, why, advice));
    }
    let racks: BTreeSet<&str> = processes
        .iter()
        .map(|member| member.rack.as_str())
        .collect();
    let racks: BTreeSet<&str> = racks.into_iter().filter(|rack| !rack.is_empty()).collect();
    if let Some(rack) = args.rack.as_deref().filter(|_| !args.new)
        && !racks.is_empty()
        && !racks.contains(rack)
    {
        let why = format!("the cluster has processes in {}", named(racks));
        let advice =
            "Use one of these racks, or add --new if this is the first host of another rack";
        let what = format!("there is no rack {rack}");
        return Err(Failure::new(Exit::NotFound, what, why, advice));
    }
    let changes = chosen.into_iter().map(|member| Change {
        member,
        rack: args.rack.clone(),
    });
    Ok(changes.collect())
}

/// Processes that the topology does not name keep their racks.
fn of_topology<'a>(
    call: &Call,
    processes: &[&'a v1::Member],
    topology: &Topology,
) -> Outcome<Vec<Change<'a>>> {
    let hosts: BTreeSet<&str> = processes
        .iter()
        .map(|member| host(&member.address))
        .collect();
    let rack = |member: &v1::Member| {
        let rack = topology.get(&member.address);
        rack.or_else(|| topology.get(host(&member.address)))
            .cloned()
    };
    let (known, unknown): (Vec<&v1::Member>, Vec<&v1::Member>) = processes
        .iter()
        .copied()
        .partition(|member| rack(member).is_some());
    if known.is_empty() {
        let why = format!("the cluster has processes on {}", named(hosts));
        let advice = "Name the hosts as dfsctl node list shows them in ADDRESS, without the port";
        let what = "the file names no host of the cluster";
        return Err(Failure::new(Exit::NotFound, what, why, advice));
    }
    if !unknown.is_empty() {
        let unknown = unknown.iter().map(|member| member.address.as_str());
        call.messages.note(&format!(
            "not in the file, so their racks stay: {}",
            named(unknown)
        ));
    }
    let changes = known.into_iter().map(|member| Change {
        member,
        rack: rack(member),
    });
    Ok(changes.collect())
}

fn unusable(path: &Path, why: String) -> Failure {
    let what = format!("{} does not say in which racks hosts are", path.display());
    let advice = "Nothing was changed; correct it, and run the command again";
    Failure::usage(what, why, advice)
}

async fn read(call: &Call, path: &Path) -> Outcome<Topology> {
    let file = path.to_owned();
    let text = call.env.blocking(move || dfs_env::text::read_lossy(&file));
    let text = text.await;
    let text = text.map_err(|error| Failure::local("read", path, &error))?;
    parse_table(&text).map_err(|why| unusable(path, why))
}

async fn ask(call: &Call, path: &Path, processes: &[&v1::Member]) -> Outcome<Topology> {
    let hosts: BTreeSet<&str> = processes
        .iter()
        .map(|member| host(&member.address))
        .collect();
    let hosts: Vec<String> = hosts.into_iter().map(String::from).collect();
    let mut topology = Topology::new();
    for hosts in hosts.chunks(SCRIPT_HOSTS) {
        let (script, arguments) = (path.to_owned(), hosts.to_vec());
        // An absolute path is not looked for in PATH.
        let run = move || Command::new(absolute(script)?).args(arguments).output();
        let output = call.env.blocking(run).await;
        let output = output.map_err(|error| Failure::local("run", path, &error))?;
        if !output.status.success() {
            let said = String::from_utf8_lossy(&output.stderr);
            let why = format!("the script ended with {}: {}", output.status, said.trim());
            return Err(unusable(path, why));
        }
        let printed = String::from_utf8_lossy(&output.stdout);
        let racks = parse_answer(hosts, &printed).map_err(|why| unusable(path, why))?;
        topology.extend(racks);
    }
    Ok(topology)
}

/// Returns the units with the racks that they would have. `None` if these are not known, because some processes would use
/// the racks in their configurations.
fn planned(units: &[v1::UnitRef], changes: &[Change<'_>]) -> Option<Vec<v1::UnitRef>> {
    let mut units = units.to_vec();
    for unit in &mut units {
        let mut changes = changes.iter();
        if let Some(change) = changes.find(|change| change.member.node_id == unit.node_id) {
            unit.rack = change.rack.clone()?;
        }
    }
    Some(units)
}

/// Warns if there are too few racks for the copies of a file.
async fn too_few_racks(call: &Call, units: &[v1::UnitRef]) -> Outcome<Option<String>> {
    let fs = call.connections.cluster().await?.fs;
    let settings = fs.settings(dfs_fs::When::Head).await?.value;
    let value = |setting: v1::Setting| {
        let mut known = settings.iter();
        let known = known.find(|known| known.setting == setting as u32);
        known.map_or(of(setting).default, |known| known.value)
    };
    let copies = value(v1::Setting::Replication);
    let needed = match value(v1::Setting::HdfsRacks) {
        0 => copies,
        _ => copies.min(2),
    };
    let racks = racks(units);
    let is_short = (racks.len() as u64) < needed;
    let names = racks
        .keys()
        .map(|rack| if rack.is_empty() { "no rack" } else { *rack });
    Ok(is_short.then(|| {
        format!(
            "warning: {copies} copies of a file need {needed} racks, and the log units are only in {}: if one of them \
             fails, several copies are away at once",
            named(names)
        )
    }))
}
