//! `dfsctl node add` without an address: prints a join token, in the command that starts the new process.
use super::members::Members;
use dfs_cli::calendar;
use dfs_cli::call::Call;
use dfs_cli::failure::Outcome;
use dfs_cli::options::{local_path, parse_timeout};
use dfs_rpc::tls::{LIFETIME_MAX, SecurityDirectory, Validity};
use serde_json::json;
use std::path::PathBuf;
use std::time::Duration;

#[derive(clap::Args, Debug)]
pub(in crate::commands) struct TokenFlags {
    /// How long the join token is valid: 10m, 2h
    #[arg(long, value_name = "D", default_value = "1h", value_parser = parse_lifetime, conflicts_with = "address")]
    lifetime: Duration,
    /// Issue the join token from the data directory of a sequencer; this works before the cluster does
    #[arg(long, value_name = "DIR", value_parser = local_path(), conflicts_with = "address")]
    dir: Option<PathBuf>,
}

pub(in crate::commands) fn parse_lifetime(text: &str) -> Result<Duration, String> {
    let lifetime = parse_timeout(text).ok().filter(|it| *it <= LIFETIME_MAX);
    lifetime.ok_or_else(|| "write a time such as 10m or 30d, of at most 10 years".into())
}

pub(in crate::commands) async fn run(call: &Call, flags: TokenFlags) -> Outcome {
    if call.options.dry_run {
        let (fields, line) = (json!({ "dry_run": true }), "a join token would be issued");
        return call.output.result("JoinToken", 0, fields, b"", line);
    }
    let issued = match &flags.dir {
        Some(dir) => SecurityDirectory::of(dir).join_token(Validity {
            now_us: call.env.wall_us(),
            lifetime: flags.lifetime,
        })?,
        None => {
            let members = Members::of(call).await?;
            let issuer = members.issuer("cannot issue a join token")?;
            let valid_us = flags.lifetime.as_micros() as u64;
            issuer.service.join_token(valid_us).await?
        }
    };
    let until = calendar::format(issued.expires_us);
    call.messages.note(&format!(
        "run this on the new machine, with its configuration; the token admits one process until {until}"
    ));
    let token = issued.token;
    let command = format!("dfsctl serve --config node.toml --token {token}");
    let fields = json!({ "token": token, "expires_us": issued.expires_us, "command": command });
    call.output
        .data("JoinToken", 0, fields, token.as_bytes(), &command)
}
