//! `dfsctl backup schedule`: stores a schedule in the pin of an archive, or removes it.
use std::path::PathBuf;
use std::time::Duration;

use bytes::Bytes;
use dfs_cli::moment::microseconds;
use dfs_cli::options::local_path;
use dfs_cli::{Call, Exit, Failure, Outcome, ask, pins, quote};
use dfs_fs::{Address, Fs, When};
use dfs_wire::{Code, v1};
use prost::Message;
use serde_json::json;

use crate::messages::Schedule;
use crate::store::Target;

const ASK_EVERY: Duration = Duration::from_millis(100);
const KEEP: u32 = 7;

#[derive(clap::Args, Debug)]
#[command(
    after_help = "From now on, the process of the primary archives the log and all new files every two seconds, also \
        after a failover. So every machine with a materializer must reach TARGET and the key file under these names, and \
        have the credentials in its environment. dfsctl status shows how old the newest restorable moment is.

The command replaces the schedule with the same name. If the archive cannot be reached, the cluster keeps what it \
        lacks, up to a budget: see dfsctl pin set --help.

Examples:
  dfsctl backup schedule ./archive --every 1day --keep 7
  dfsctl backup schedule --off -y"
)]
pub struct Args {
    /// The archive: a directory, s3://BUCKET/PATH, gs://BUCKET/PATH or az://CONTAINER/PATH
    #[arg(value_name = "TARGET", required_unless_present = "off")]
    target: Option<Target>,
    /// Name of the schedule; a cluster can have several
    #[arg(long, default_value = "main")]
    name: String,
    /// Begin a new backup after this time, if anything has changed; a restore replays the log since then
    #[arg(long, value_name = "D", default_value = "1day", value_parser = microseconds)]
    every: u64,
    /// Number of backups to keep; default: 7, or more if a schedule of this name or TARGET keeps more
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    keep: Option<u32>,
    /// Verify the newest backup after this time; 0s: never
    #[arg(long, value_name = "D", default_value = "7days", value_parser = microseconds)]
    verify_every: u64,
    /// Encrypt the archive with the key in this file: 64 hex digits
    #[arg(long, value_name = "FILE", value_parser = local_path())]
    key_file: Option<PathBuf>,
    /// End the schedule; the archive stays
    #[arg(long, conflicts_with_all = ["target", "every", "keep", "verify_every", "key_file"])]
    off: bool,
}

pub(super) async fn run(call: &Call, args: Args) -> Outcome {
    let (fs, id) = (
        pins::client(call).await?,
        v1::PinId::new(v1::NamedPinKind::Archive, &args.name),
    );
    let Some(target) = args
        .target
        .as_ref()
        .map(ToString::to_string)
        .filter(|_| !args.off)
    else {
        return pins::delete(call, &fs, &id).await;
    };
    check_every(&args)?;
    let key_file = match &args.key_file {
        Some(path) => {
            std::path::absolute(path).map_err(|error| Failure::local("find", path, &error))?
        }
        None => PathBuf::new(),
    };
    // Every user may ask this, so wrong credentials are not mistaken for a missing role below.
    fs.resolve(When::Head).await?;
    let denied = |refusal| Failure::for_administrators("schedule backups", refusal);
    let lineage = fs.lineage().await.map_err(denied)?;
    let affected = Box::pin(affected(&fs, &id, &target)).await?;
    warn(call, &args, &target, &affected)?;
    let keep = args
        .keep
        .unwrap_or_else(|| affected.iter().map(|it| it.1.keep).fold(KEEP, u32::max));
    let schedule = Schedule {
        id: call.env.random_u64(),
        cluster_id: Bytes::copy_from_slice(lineage.cluster_id()),
        base_every_us: args.every,
        keep,
        verify_every_us: args.verify_every,
        key_file: key_file.display().to_string(),
    };
    let options = v1::PinOptions {
        settings: Some(schedule.encode_to_vec().into()),
        target: Some(target.clone()),
        first_lsn: Some(0),
        ..v1::PinOptions::default()
    };
    let first = v1::PinOptions {
        policy: Some(v1::PinPolicy::Restart as i32),
        ..options.clone()
    };
    let lsn = match fs
        .create_pin(&id, &Address::default(), When::Head, first)
        .await
    {
        Err(refusal) if refusal.code() == Code::Exists => fs.set_pin(&id, options).await?.lsn,
        made => made?.lsn,
    };
    let fields = json!({ "target": target, "every_us": args.every, "keep": keep, "verify_every_us": args.verify_every });
    let did = format!("scheduled backups to {target} as");
    pins::changed(call, "BackupScheduled", &did, &id, fields, lsn)?;
    match call.options.dry_run {
        true => Ok(()),
        false => Box::pin(await_archiver(call, &fs, schedule.id)).await,
    }
}

fn check_every(args: &Args) -> Outcome {
    if args.every < 1_000_000 {
        let why = "--every is shorter than a second";
        return Err(Failure::usage(
            "cannot store the schedule",
            why,
            "Use a longer time, such as 1day",
        ));
    }
    Ok(())
}

/// Returns the schedules with this name or this target.
async fn affected(fs: &Fs, id: &v1::PinId, target: &str) -> Outcome<Vec<(v1::NamedPin, Schedule)>> {
    let pins = fs
        .pins(v1::NamedPinKind::Archive)
        .await?
        .value
        .into_iter()
        .filter_map(|it| it.pin);
    let pins =
        pins.filter(|it| !it.settings.is_empty() && (it.name == id.name || it.target == target));
    Ok(pins
        .filter_map(|pin| {
            Schedule::decode(pin.settings.clone())
                .ok()
                .map(|it| (pin, it))
        })
        .collect())
}

/// An omitted option can end a protection that another schedule gives.
fn warn(call: &Call, args: &Args, target: &str, affected: &[(v1::NamedPin, Schedule)]) -> Outcome {
    let mut warnings = Vec::new();
    for (pin, schedule) in affected {
        let id = pin.id();
        if pin.name != args.name {
            warnings.push(format!("{id} writes there too, and the smaller --keep applies to both\n  do: to change that schedule, add --name {}", pin.name));
        } else if pin.target != target && pin.state() == v1::PinState::Active {
            warnings.push(format!(
                "this ends the backups of {id} to {}\n  do: to continue them, give another --name",
                quote::one_line(&pin.target)
            ));
        }
        if !schedule.key_file.is_empty() && args.key_file.is_none() {
            warnings.push(format!("{id} has a key, and the new schedule has none\n  do: to keep encrypting, add --key-file {}", quote::for_shell(schedule.key_file.as_bytes())));
        }
    }
    for warning in &warnings {
        call.messages.warning(&format!("warning: {warning}"));
    }
    ask::confirm_at_terminal(
        "store the schedule?",
        warnings.is_empty() || call.options.yes || call.options.dry_run,
    )
}

/// Waits until the primary has opened the archive, because only it can tell whether it reaches the target.
async fn await_archiver(call: &Call, fs: &Fs, schedule_id: u64) -> Outcome {
    let deadline = call.env.now() + call.options.timeout();
    let why = loop {
        let answers = fs.status().await?.materializers.into_iter();
        let mut reports = answers
            .filter_map(|(_, answer)| answer.ok())
            .flat_map(|it| it.archives);
        match reports.find(|report| report.schedule_id == schedule_id) {
            Some(report) if report.is_open => return Ok(()),
            Some(report) if !report.trouble.is_empty() => break report.trouble,
            _ if call.env.now() >= deadline => {
                break "it has not opened the archive in time".to_owned();
            }
            _ => call.env.sleep(ASK_EVERY).await,
        }
    };
    let what = "the schedule is stored, but the primary does not archive yet";
    let advice = "Fix the cause, or store another schedule. The primary keeps trying, and dfsctl status shows the result";
    Err(Failure::new(Exit::Unavailable, what, why, advice))
}
