//! `dfsctl cert list|rotate|issue`: shows and renews the certificates of members, and issues those of users.
use super::access;
use super::security::members::{Member, Members};
use super::security::token::parse_lifetime;
use crate::dry_runs;
use bytes::Bytes;
use clap::Subcommand;
use dfs_cli::calendar;
use dfs_cli::call::Call;
use dfs_cli::exit::Exit;
use dfs_cli::failure::{Failure, Outcome};
use dfs_cli::options::local_path;
use dfs_cli::output::{Column, Item};
use dfs_rpc::tls::{SigningRequest, write_private};
use dfs_wire::{Code, v1};
use serde_json::json;
use std::path::PathBuf;
use std::time::Duration;

/// The pause while a sequencer waits for the newest table of users, which takes less than a second.
const ASK_EVERY: Duration = Duration::from_millis(50);

#[derive(Subcommand, Debug)]
pub enum Args {
    /// List the certificates of all members
    #[command(after_help = "Example:\n  dfsctl cert list")]
    List,
    /// Give every member a new key and a new certificate now
    ///
    /// Open connections stay open. Members also do this automatically at half of the life of a certificate. With an external
    /// CA, they read their files again.
    #[command(after_help = "Example:\n  dfsctl cert rotate")]
    Rotate,
    /// Write a certificate with which a user signs in
    ///
    /// The file also has the private key, which is made on this machine. The certificate ends at its expiry, or when the user
    /// is revoked.
    #[command(after_help = "Example:\n  dfsctl cert issue admin --lifetime 7d --out admin.pem")]
    Issue(Issue),
}

#[derive(clap::Args, Debug)]
pub struct Issue {
    /// The name of the user
    #[arg(value_name = "USER")]
    user: String,
    /// How long the certificate is valid: 12h, 90d
    #[arg(long, value_name = "D", default_value = "90d", value_parser = parse_lifetime)]
    lifetime: Duration,
    /// The new file; default: USER.pem
    #[arg(long, value_name = "FILE", value_parser = local_path())]
    out: Option<PathBuf>,
}

pub(crate) async fn run(call: &Call, args: Args) -> Outcome {
    let mut members = Members::of(call).await?;
    match args {
        Args::Issue(_) => dry_runs::warn_without(call, v1::UserRole::Administer).await,
        Args::Rotate => dry_runs::warn_without(call, v1::UserRole::Operate).await,
        Args::List => {}
    }
    match args {
        Args::Issue(args) => return issue(call, &members, args).await,
        Args::Rotate if !call.options.dry_run => {
            for member in &mut members.answered {
                match member.service.rotate().await {
                    Ok(state) => member.state = state,
                    Err(refusal) if refusal.code() == Code::Denied => return Err(refusal.into()),
                    Err(refusal) => call.failed(&refusal.into()),
                }
            }
        }
        Args::Rotate => call.messages.note("these certificates would be replaced"),
        Args::List => {}
    }
    let columns = ["NAME", "ADDRESS", "SERIAL", "EXPIRES", "RENEWS", "CA"].map(Column::text);
    let mut list = call.output.list("CertificateList", columns.to_vec());
    for member in &members.answered {
        list.push(0, item(member))?;
    }
    list.end(0, false)?;
    for silent in members.silent {
        let what = format!("cannot read the certificate of {}", silent.name);
        call.failed(&silent.refusal.naming(what).into());
    }
    Ok(())
}

fn item(member: &Member) -> Item {
    let state = &member.state;
    let time = |us: u64| match us {
        0 => "-".to_owned(),
        us => calendar::format(us),
    };
    let ca = if state.serial.is_empty() {
        "none"
    } else if state.is_external {
        "external"
    } else if state.has_ca_key {
        "own, has its key"
    } else {
        "own"
    };
    let serial = state.serial.get(..16).unwrap_or(&state.serial);
    let serial = if serial.is_empty() { "-" } else { serial };
    Item {
        json: json!({
            "name": member.name, "address": member.address, "serial": state.serial,
            "expires_us": state.expires_us, "renews_us": state.renews_us,
            "ca_fingerprint": state.ca_fingerprint, "external": state.is_external,
            "has_ca_key": state.has_ca_key,
        }),
        name: member.name.clone().into_bytes(),
        cells: vec![
            member.name.clone(),
            member.address.clone(),
            serial.to_owned(),
            time(state.expires_us),
            time(state.renews_us),
            ca.to_owned(),
        ],
    }
}

async fn issue(call: &Call, members: &Members, args: Issue) -> Outcome {
    let user = args.user;
    let what = format!("cannot issue a certificate for {user}");
    let path = args.out.unwrap_or_else(|| format!("{user}.pem").into());
    let file = path.display().to_string();
    if path.exists() {
        let (why, advice) = (format!("{file} exists"), "Name another file with --out");
        return Err(Failure::new(Exit::Conflict, what, why, advice));
    }
    let issuer = members.issuer(&what)?;
    if call.options.dry_run {
        access::user(&access::read(call).await?.value, &user)?;
        let fields = json!({ "user": user, "file": file, "dry_run": true });
        let line = format!("would write {file}");
        return call.output.result("Certificate", 0, fields, b"", &line);
    }
    let key = SigningRequest::new()?;
    let request = v1::UserCertificateRequest {
        user: user.clone(),
        signing_request: Bytes::copy_from_slice(key.der()),
        lifetime_us: args.lifetime.as_micros() as u64,
        access_lsn: members.newest()?.access_lsn,
    };
    let deadline = call.env.now() + call.options.timeout();
    let issued = loop {
        match issuer.service.user_certificate(request.clone()).await {
            Err(refusal) if refusal.code() == Code::NotYet && call.env.now() < deadline => {}
            issued => break issued?,
        }
        call.env.sleep(ASK_EVERY).await;
    };
    let written = write_private(&path, &(issued.certificate + key.key()));
    written.map_err(|error| Failure::local("write", &path, &error))?;
    let expires_us = issued.expires_us;
    let until = calendar::format(expires_us);
    let line = format!("wrote {file}: it signs in {user} until {until}");
    let fields = json!({ "user": user, "file": file, "expires_us": expires_us, "dry_run": false });
    call.output
        .result("Certificate", 0, fields, file.as_bytes(), &line)
}
