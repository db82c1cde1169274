//! `dfsctl security status|on|require|off|recover`: turns TLS and users on in a running cluster.
mod administrator;
pub(super) mod members;
mod on;
pub(super) mod token;

use super::access::change_in;
use administrator::OperatorFlags;
use clap::Subcommand;
use dfs_cli::call::Call;
use dfs_cli::exit::Exit;
use dfs_cli::failure::{Failure, Outcome};
use dfs_wire::v1::Security;
use dfs_wire::v1::access_change::Change;
use members::Members;
use serde_json::json;

#[derive(Subcommand, Debug)]
pub enum Args {
    /// Show the mode of security, and how many members use TLS
    #[command(after_help = "Example:\n  dfsctl security status")]
    Status,
    /// Give all members certificates, and create the first administrator
    ///
    /// The cluster keeps running. Its CA and the administrator's access key are written into the profile. Clients without
    /// credentials can still do everything, until `security require`. If the command is interrupted, run it again.
    #[command(after_help = "Example:\n  dfsctl security on")]
    On {
        /// The name of the administrator
        #[arg(long, value_name = "USER", default_value = "admin")]
        user: String,
        #[command(flatten)]
        operator: OperatorFlags,
    },
    /// Refuse all callers without TLS and credentials
    ///
    /// Every member must have a certificate, and you must be signed in, so that you cannot lock yourself out.
    #[command(after_help = "Example:\n  dfsctl security require")]
    Require,
    /// Stop checking credentials and permissions
    ///
    /// Certificates, users and keys are kept, and members go on using TLS. Callers on other machines still need credentials,
    /// unless the processes have insecure = true.
    #[command(after_help = "Example:\n  dfsctl security off")]
    Off,
    /// Make a user an administrator with a new access key, if all keys are lost
    ///
    /// Run it on the machine of a sequencer, as the owner of its data directory. The key is written into the profile.
    #[command(after_help = "Example:\n  dfsctl security recover admin --dir data")]
    Recover {
        /// The user; a missing one is added, and a disabled one is enabled
        #[arg(value_name = "USER")]
        user: String,
        #[command(flatten)]
        operator: OperatorFlags,
    },
}

pub(crate) async fn run(call: &Call, args: Args) -> Outcome {
    match args {
        Args::Status => status(call).await,
        Args::On { user, operator } => Box::pin(on::run(call, &user, operator)).await,
        Args::Require => Box::pin(require(call)).await,
        Args::Off => Box::pin(off(call)).await,
        Args::Recover { user, operator } => {
            Box::pin(administrator::recover(call, &user, operator)).await
        }
    }
}

fn word(mode: Security) -> &'static str {
    match mode {
        Security::Off => "off",
        Security::Optional => "optional",
        Security::Required => "required",
    }
}

async fn status(call: &Call) -> Outcome {
    let members = Members::of(call).await?;
    let newest = members.newest()?;
    let states = || members.answered.iter().map(|member| &member.state);
    let certified = states().filter(|state| !state.serial.is_empty()).count();
    let plain: u32 = states().map(|state| state.plain_connections).sum();
    let all = members.answered.len() + members.silent.len();
    let mut fingerprints = states().map(|state| state.ca_fingerprint.as_str());
    let ca = fingerprints.find(|it| !it.is_empty());
    let mode = word(newest.security());
    let mut lines = vec![
        format!("security is {mode}"),
        format!("  CA            {}", ca.unwrap_or("none")),
        format!("  certificates  {certified} of {all} members"),
    ];
    if ca.is_some() {
        lines.push(format!("  without TLS   {plain} connections of members"));
    }
    let silent = members.silent.iter();
    lines.extend(silent.map(|it| format!("  no answer     {}: {}", it.name, it.refusal)));
    let silent: Vec<&str> = members.silent.iter().map(|it| it.name.as_str()).collect();
    let fields = json!({
        "mode": mode, "ca_fingerprint": ca, "members": all, "with_certificate": certified,
        "plain_connections": plain, "silent": silent,
    });
    let (lsn, text) = (newest.access_lsn, lines.join("\n"));
    call.output
        .data("Security", lsn, fields, mode.as_bytes(), &text)
}

async fn require(call: &Call) -> Outcome {
    const WHAT: &str = "cannot require security";
    let members = Members::of(call).await?;
    members.all_answer(WHAT)?;
    let advice = "Run dfsctl security on first";
    let mut answered = members.answered.iter();
    if let Some(member) = answered.find(|member| !member.state.has_secret) {
        let why = format!("{} has no certificate, or lacks the secret", member.name);
        return Err(Failure::new(Exit::State, WHAT, why, advice));
    }
    let newest = members.newest()?;
    if newest.security() == Security::Off {
        return Err(Failure::new(Exit::State, WHAT, "security is off", advice));
    }
    if !newest.caller_has_signed_in {
        let why = "you are not signed in as a user, and would lock yourself out";
        let advice = "Use the profile of an administrator; dfsctl security on writes one";
        return Err(Failure::new(Exit::State, WHAT, why, advice));
    }
    change_mode(call, Security::Required).await
}

async fn off(call: &Call) -> Outcome {
    change_mode(call, Security::Off).await?;
    call.messages.note(
        "without security, every caller may read, change and delete all files, and administer the cluster\n\
        callers need no credentials on the machines of the cluster, and none anywhere if a process has insecure = true",
    );
    Ok(())
}

async fn change_mode(call: &Call, mode: Security) -> Outcome {
    let fs = call.connections.cluster().await?.fs;
    let access = fs.access().await?;
    let (word, dry_run) = (word(mode), call.options.dry_run);
    // A mirror shows the table of its source, which is not in force there.
    let present = match fs.is_mirror().await? {
        true => Members::of(call).await?.newest()?.security(),
        false => access.security(),
    };
    let (lsn, line) = if present == mode {
        (access.lsn, format!("security is already {word}"))
    } else {
        let lsn = change_in(call, &fs, Change::SetSecurity(mode as i32))
            .await?
            .lsn;
        match dry_run {
            true => (access.lsn, format!("security would be {word}")),
            false => (lsn, format!("security is {word}  lsn {lsn}")),
        }
    };
    let fields = json!({ "mode": word, "dry_run": dry_run });
    call.output
        .result("Security", lsn, fields, word.as_bytes(), &line)
}
