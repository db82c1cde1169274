//! `dfsctl security on`: creates the CA, enrols all members, and creates the first administrator.
//!
//! Each step first looks whether it was done, so the command can be repeated. The profile gets the CA only when all
//! members speak TLS, because it connects only with TLS from then on.
use super::administrator::{Operator, OperatorFlags};
use super::members::{Member, Members};
use super::word;
use crate::commands::access::change_in;
use crate::doctor::certificates::copy_secret;
use dfs_cli::call::Call;
use dfs_cli::exit::Exit;
use dfs_cli::failure::{Failure, Outcome};
use dfs_fs::Fs;
use dfs_wire::v1::access_change::Change;
use dfs_wire::v1::{self, Security};
use serde_json::json;

const WHAT: &str = "cannot turn security on";
/// The token of a member is redeemed at once.
const TOKEN_VALID_US: u64 = 60_000_000;

pub(super) async fn run(call: &Call, user: &str, flags: OperatorFlags) -> Outcome {
    let (mut operator, members) = Operator::find(call, flags).await?;
    members.all_answer(WHAT)?;
    let founder = founder(&members)?;
    if call.options.dry_run {
        // Otherwise it only enrols members, which a mirror allows.
        let newest = members.newest()?;
        if newest.security() == Security::Off || operator.needs_key(newest) {
            members.warn_if_mirror(call);
        }
        let lacking = members.answered.iter().filter(|it| !it.state.has_secret);
        let count = lacking.count();
        let line = format!("security would be turned on; members to enrol: {count}");
        let fields = json!({ "members_to_enrol": count, "dry_run": true });
        return call.output.result("Security", 0, fields, b"", &line);
    }
    let founded = founder.service.create_authority().await?;
    enrol(call, &members, founder).await?;
    // Members reconnect in turn, so that only a part of the cluster is opening connections at any time.
    for member in &members.answered {
        member.service.reconnect().await?;
    }
    operator.trust(call, &founded)?;
    if members.newest()?.security() == Security::Off {
        Box::pin(operator.forget_ended_key(call)).await?;
    }
    let needs_key = operator.needs_key(members.newest()?);
    let fs = operator.open(call).await?;
    let user = needs_key.then_some(user);
    let done = Box::pin(admit(call, &fs, &mut operator, user)).await;
    let _ = fs.close().await; // otherwise the session ends with its lease
    let (mode, lsn) = done?;
    if mode != Security::Required {
        call.messages.note(
            "callers without credentials are still admitted: give all clients credentials, then run dfsctl security require",
        );
    }
    let (mode, ca) = (word(mode), founded.ca_fingerprint);
    let line = format!("security is {mode}  CA {ca}  lsn {lsn}");
    let fields = json!({ "mode": mode, "ca_fingerprint": ca, "dry_run": false });
    call.output
        .result("Security", lsn, fields, mode.as_bytes(), &line)
}

/// Returns the member from which the others get certificates and the secret. Two commands at the same time choose the
/// same one.
fn founder(members: &Members) -> Outcome<&Member> {
    let all = &members.answered;
    let refused = |why: String, advice: &str| Failure::new(Exit::State, WHAT, why, advice);
    let external = all.iter().find(|it| it.state.is_external);
    if let (Some(one), Some(other)) = (external, all.iter().find(|it| !it.state.is_external)) {
        let why = format!("{} has an external CA, and {} not", one.name, other.name);
        let advice = "Set tls.ca_file and tls.certificate_file for all processes or for none, and restart them";
        return Err(refused(why, advice));
    }
    let mut enrolled = all.iter().filter(|it| it.state.has_secret);
    let Some(first) = enrolled.next() else {
        let sequencer = all.iter().find(|it| it.is_sequencer);
        return sequencer.ok_or_else(|| refused("no sequencer has registered".into(), "Try again"));
    };
    if external.is_some() {
        return Ok(first);
    }
    if let Some(other) = enrolled.find(|it| it.state.ca_fingerprint != first.state.ca_fingerprint) {
        let why = format!("{} and {} have different CAs", first.name, other.name);
        let advice = "Stop the process that has the wrong one, move `security` out of its data directory, and start it again";
        return Err(refused(why, advice));
    }
    let issuer = members.issuer(WHAT)?;
    if !issuer.state.has_secret {
        let why = format!("{} has lost the secret of the cluster", issuer.name);
        return Err(refused(why, &copy_secret(&first.name)));
    }
    Ok(issuer)
}

async fn enrol(call: &Call, members: &Members, founder: &Member) -> Outcome {
    for member in members.answered.iter().filter(|it| !it.state.has_secret) {
        if member.address != founder.address {
            let token = match member.state.is_external {
                true => String::new(),
                false => founder.service.join_token(TOKEN_VALID_US).await?.token,
            };
            let secret_from = founder.address.clone();
            let request = v1::EnrolRequest { token, secret_from };
            member.service.enrol(request).await?;
        }
        call.messages.note(&format!("{} is enrolled", member.name));
    }
    Ok(())
}

/// Gives `user` the role and a key, and has credentials checked. Returns the mode in force, and the last LSN.
async fn admit(
    call: &Call,
    fs: &Fs,
    operator: &mut Operator,
    user: Option<&str>,
) -> Outcome<(Security, u64)> {
    if let Some(user) = user {
        operator.appoint(call, fs, user).await?;
    }
    let access = fs.access().await?;
    if access.security() != Security::Off {
        return Ok((access.security(), access.lsn));
    }
    let done = change_in(call, fs, Change::SetSecurity(Security::Optional as i32)).await?;
    Ok((Security::Optional, done.lsn))
}
