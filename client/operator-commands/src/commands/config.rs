//! `dfsctl config set|unset|get|history|settings`: shows and changes the settings of the cluster, which are records
//! of its log.
mod get;
mod history;
mod set;
mod settings;
mod shorten;
mod unset;

use crate::status::gather::gather;
use crate::status::problems::unmet_settings;
use clap::Subcommand;
use dfs_cli::ask;
use dfs_cli::call::Call;
use dfs_cli::exit::Exit;
use dfs_cli::failure::{Failure, Outcome};
use dfs_cli::moment::Moment;
use dfs_cli::place::lsn_at;
use dfs_cli::remote::Cluster;
use dfs_cli::trace;
use dfs_cli::waiting;
use dfs_fs::settings::{Setting, by_name, names};
use dfs_fs::{Fs, When, v1};
use futures::future::LocalBoxFuture;

/// The commands for settings of the cluster. The configuration of a process is not among them.
#[derive(Subcommand, Debug)]
pub enum Config {
    /// Change settings of the cluster; all processes follow within a second
    Set(set::Args),
    /// Reset settings of the cluster to the values that it was created with
    Unset(unset::Args),
    /// Show settings of the cluster, now or in the past
    Get(get::Args),
    /// Show who changed which setting of the cluster, and when
    History(history::Args),
    /// Explain every setting of a cluster, with its limits and its default
    Settings(settings::Args),
}

/// Explains a key that is no setting, if another part of the program knows it: (why, what to do).
pub type Elsewhere = fn(&str) -> Option<(String, String)>;

/// Runs one of these commands. `elsewhere` knows the keys of processes.
pub fn run(call: &Call, config: Config, elsewhere: Elsewhere) -> LocalBoxFuture<'_, Exit> {
    Box::pin(trace::request(
        call,
        "change",
        done(call, config, elsewhere),
    ))
}

async fn done(call: &Call, config: Config, elsewhere: Elsewhere) -> Exit {
    let begun = async {
        match config {
            Config::Set(args) => set::run(call, args, elsewhere).await,
            Config::Unset(args) => unset::run(call, args, elsewhere).await,
            Config::Get(args) => get::run(call, args, elsewhere).await,
            Config::History(args) => history::run(call, args, elsewhere).await,
            Config::Settings(args) => settings::run(call, &args),
        }
    };
    let done = waiting::with_messages(call, false, begun).await;
    call.connections.close().await;
    call.end(done)
}

fn named(name: &str, elsewhere: Elsewhere) -> Outcome<&'static Setting> {
    if let Some(setting) = by_name(name) {
        return Ok(setting);
    }
    let what = format!("no setting `{name}`");
    if let Some((why, advice)) = elsewhere(name) {
        return Err(Failure::usage(what, why, advice));
    }
    let why = format!("the settings are {}", names());
    let advice = "dfsctl config settings explains all settings";
    Err(Failure::usage(what, why, advice))
}

/// Returns the client, and the moment that `--at` names. A setting has no address.
async fn seen_by(call: &Call) -> Outcome<(Fs, When)> {
    let cluster = call.connections.cluster().await?;
    let moment = call.options.at.unwrap_or(Moment::Head);
    Box::pin(cluster.refuse_future_of_source(moment)).await?;
    let when = lsn_at(&cluster.fs, moment, "the settings").await?;
    Ok((cluster.fs, when))
}

/// Makes all changes in one record.
pub(super) async fn change(call: &Call, changes: Vec<(&'static Setting, Option<u64>)>) -> Outcome {
    call.options
        .check_present(|| "cannot change settings".into())?;
    let one = |(setting, value): &(&Setting, Option<u64>)| match value {
        Some(value) => format!("{} = {value} {}", setting.name, setting.unit),
        None => format!("{} back to its default", setting.name),
    };
    let did: Vec<String> = changes.iter().map(one).collect();
    let json = changes.iter().map(|(setting, value)| {
        let (name, unit) = (setting.name, setting.unit);
        serde_json::json!({ "name": name, "value": value, "unit": unit })
    });
    let mut fields = serde_json::json!({ "settings": json.collect::<Vec<_>>() });
    let (did, dry_run) = (did.join(", "), call.options.dry_run);
    let cluster = call.connections.cluster().await?;
    let cut_off = shorten::cut_off(call, &cluster, &changes).await?;
    if dry_run {
        call.warn_if_mirror(&cluster.fs).await;
        fields["dry_run"] = true.into();
        fields["cut_off"] = cut_off.clone().into();
        let cut_off = cut_off.map_or_else(String::new, |it| {
            format!("  and would have deleted {it} from the history")
        });
        let line = format!("would have set {did}{cut_off}");
        return call.output.result("SettingsChanged", 0, fields, b"", &line);
    }
    if let Some(cut_off) = cut_off {
        let place = call.connections.in_which_cluster()?;
        let question = format!("delete {cut_off} from the history{place} permanently?");
        ask::confirm(&question, call.options.yes)?;
    }
    let fs = cluster.fs.with_if_lsn(call.options.if_lsn);
    let wire = changes.iter().map(|(setting, value)| v1::SettingChanged {
        setting: setting.number as u32,
        value: *value,
    });
    let lsn = fs.set_settings(wire.collect()).await?.lsn;
    let line = format!("set {did}  lsn {lsn}");
    call.output
        .result("SettingsChanged", lsn, fields, b"", &line)?;
    warn(call, &cluster).await;
    Ok(())
}

/// Prints a warning for each setting that the current members cannot meet. The change itself is done.
async fn warn(call: &Call, cluster: &Cluster) {
    let Ok(seen) = gather(&call.env, &cluster.connector).await else {
        return; // `dfsctl status` shows the same problems
    };
    for problem in unmet_settings(&seen) {
        call.messages
            .note(&format!("warning: {}\n  do: {}", problem.what, problem.act));
    }
}
