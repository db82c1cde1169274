//! `dfsctl doctor`: checks for common problems, and advises what to do.
use super::encrypt::{self, Ask};
use super::security::members::Members;
use crate::doctor::{self, Finding, Verdict, certificates, encryption, local};
use crate::status::gather;
use crate::tellers::ask_all;
use dfs_cli::call::Call;
use dfs_cli::exit::Exit;
use dfs_cli::failure::{Failure, Outcome};
use dfs_cli::options::local_path;
use dfs_cli::output::{Column, Item};
use dfs_rpc::connector::NodeConnector;
use serde_json::json;
use std::cmp::Reverse;
use std::path::PathBuf;
use std::time::Duration;

/// Other checks report a member that does not answer, so the checks of certificates and keys do not wait longer.
const PATIENCE: Duration = Duration::from_secs(2);

#[derive(clap::Args, Debug)]
#[command(
    after_help = "The checks are: health (the problems that dfsctl status reports), version, clock (of \
        each process, compared with this machine), reach (whether each port answers), disk (fsync times), \
        lag, limits (open files), memory, space, certificate (when it expires) and encryption (a process \
        without a master key while others have one, and lost or damaged key files). \
        Checks without a problem are only counted, unless you \
        give -o wide or -o json.

Exit code 0: no problem, or only warnings. 1: there is a problem. 6: no cluster answers.

Examples:
  dfsctl doctor
  dfsctl doctor -o wide                also shows checks without a problem
  dfsctl doctor -o json
  dfsctl doctor --local /var/lib/dfs   checks this machine before you start a process here"
)]
pub struct Args {
    /// Check this machine and the disk of this directory, without a cluster
    #[arg(long, value_name = "DIR", value_parser = local_path())]
    local: Option<PathBuf>,
}

pub(crate) async fn run(call: &Call, args: Args) -> Outcome {
    let (lsn, findings) = match &args.local {
        Some(dir) => (0, local::examine(&call.env, dir)?),
        None => cluster(call).await?,
    };
    tell(call, lsn, &findings)?;
    if findings.iter().any(|it| it.verdict != Verdict::Ok) && call.output.is_table() {
        call.messages.advised_in_output();
    }
    if findings
        .iter()
        .any(|finding| finding.verdict == Verdict::Bad)
    {
        call.exit.add(Exit::Other);
    }
    Ok(())
}

async fn cluster(call: &Call) -> Outcome<(u64, Vec<Finding>)> {
    let connector = call.connections.connector().await?;
    let (seen, answers, expiring, of_keys) = futures::join!(
        gather::gather(&call.env, &connector),
        ask_all(&call.env, &connector),
        Box::pin(of_certificates(call, &connector)),
        Box::pin(of_encryption(call))
    );
    let (seen, answers) = (
        seen.map_err(Failure::from)?,
        answers.map_err(Failure::from)?,
    );
    let mut findings = doctor::examine(&seen, &answers, of_keys, env!("CARGO_PKG_VERSION"));
    findings.extend(expiring);
    findings.sort_by_key(|finding| Reverse(finding.verdict));
    Ok((seen.last_lsn(), findings))
}

async fn of_certificates(call: &Call, connector: &NodeConnector) -> Vec<Finding> {
    let Ok(Ok(members)) = call.env.timeout(PATIENCE, Members::behind(connector)).await else {
        return Vec::new();
    };
    let now_us = call.env.wall_us();
    let all = Vec::from_iter(
        members
            .answered
            .iter()
            .map(|it| (it.name.as_str(), &it.state)),
    );
    let expiring = all
        .iter()
        .filter_map(|(name, state)| certificates::finding(name, state, now_us));
    expiring
        .chain(certificates::of_keys(&all, members.silent.is_empty()))
        .collect()
}

async fn of_encryption(call: &Call) -> Vec<Finding> {
    // The outer limit is longer, so that one silent process does not hide the answers of the others.
    let asked = Box::pin(encrypt::ask_all_within(call, Ask::State, PATIENCE));
    let Ok(Ok(processes)) = call.env.timeout(PATIENCE * 2, asked).await else {
        return Vec::new();
    };
    let addresses = encrypt::lacking_keys(&processes).into_iter();
    let damaged = encrypt::endangered(&processes)
        .map(|(address, it)| encryption::damaged_keys(address, &it.path));
    addresses
        .map(encryption::missing_key)
        .chain(damaged)
        .collect()
}

fn tell(call: &Call, lsn: u64, findings: &[Finding]) -> Outcome {
    let columns = ["VERDICT", "CHECK", "OF", "SEEN", "DO"].map(Column::text);
    let mut list = call.output.list("FindingList", columns.to_vec());
    let all = !call.output.is_table() || call.output.is_wide();
    let fine = |finding: &&Finding| finding.verdict == Verdict::Ok;
    for finding in findings.iter().filter(|finding| all || !fine(finding)) {
        list.push(lsn, item(finding))?;
    }
    list.end(lsn, false)?;
    let fine = findings.iter().filter(fine).count();
    if call.output.is_table() {
        call.messages.note(&format!(
            "{fine} of {} checks found no problem",
            findings.len()
        ));
    }
    Ok(())
}

fn item(finding: &Finding) -> Item {
    let verdict = finding.verdict.word();
    Item {
        json: json!({
            "check": finding.check, "of": finding.of, "verdict": verdict,
            "seen": finding.seen, "do": finding.act,
        }),
        name: format!("{verdict} {} {}", finding.check, finding.of).into_bytes(),
        cells: vec![
            verdict.into(),
            finding.check.into(),
            finding.of.clone(),
            finding.seen.clone(),
            finding.act.clone(),
        ],
    }
}
