//! `dfsctl policy set`, `get`, `list` and `remove`: manage the policies that users have for S3.
use bytes::Bytes;
use dfs_cli::Call;
use dfs_cli::exit::Exit;
use dfs_cli::failure::{Failure, Outcome};
use dfs_cli::output::{Column, Item};
use dfs_fs::v1;
use dfs_fs::v1::access_change::Change;
use dfs_policy::{Holder, Policy};
use serde_json::json;
use std::path::Path;

pub(super) fn user<'a>(table: &'a v1::Access, name: &str) -> Outcome<&'a v1::User> {
    let found = table.users.iter().find(|user| user.name == name);
    found.ok_or_else(|| {
        let what = format!("cannot find the user {name}");
        let why = "the cluster has no user with this name";
        Failure::new(
            Exit::NotFound,
            what,
            why,
            "dfsctl user list shows all users",
        )
    })
}

pub(super) async fn set(call: &Call, name: &str, file: &Path) -> Outcome {
    let text = dfs_env::text::read(file).map_err(|error| Failure::local("read", file, &error))?;
    if let Err(why) = Policy::parse(&text, Holder::User) {
        let what = format!("cannot use {} as a policy", file.display());
        let advice = "Correct the file; deploy/docs/s3-policies.md has examples";
        return Err(Failure::usage(what, why, advice));
    }
    change(call, name, text.into()).await
}

/// An empty policy removes the one that the user has.
pub(super) async fn change(call: &Call, name: &str, policy: Bytes) -> Outcome {
    let (kind, verb) = match policy.is_empty() {
        true => ("UserPolicyRemoved", "removed"),
        false => ("UserPolicySet", "set"),
    };
    let (fs, dry_run) = (call.connections.cluster().await?.fs, call.options.dry_run);
    let fs = fs.with_if_lsn(call.options.if_lsn).with_dry_run(dry_run);
    let change = Some(Change::SetPolicy(v1::SetUserPolicy {
        name: name.to_owned(),
        policy,
    }));
    let done = Box::pin(fs.change_access(v1::AccessChange { change })).await?;
    for warning in done.warnings() {
        call.messages.note(&warning);
    }
    let line = match dry_run {
        true => format!("would have {verb} the policy of {name}"),
        false => format!("{verb} the policy of {name}  lsn {}", done.lsn),
    };
    let fields = json!({ "name": name, "dry_run": dry_run });
    call.output
        .result(kind, done.lsn, fields, name.as_bytes(), &line)
}

pub(super) async fn get(call: &Call, name: &str) -> Outcome {
    let fs = call.connections.cluster().await?.fs;
    let seen = fs.access_seen().await?;
    let text = String::from_utf8_lossy(&user(&seen.value, name)?.policy);
    if text.is_empty() {
        let what = format!("cannot show the policy of {name}");
        let why = match fs.is_restricted() {
            true => "the user has none, or only that user and administrators may see it",
            false => "the user has none",
        };
        let advice = "dfsctl policy list shows the policies that you may see";
        return Err(Failure::new(Exit::NotFound, what, why, advice));
    }
    let fields = json!({ "name": name, "policy": text });
    call.output.data(
        "UserPolicy",
        seen.lsn,
        fields,
        name.as_bytes(),
        text.trim_end(),
    )
}

pub(super) async fn list(call: &Call) -> Outcome {
    let fs = call.connections.cluster().await?.fs;
    let seen = fs.access_seen().await?;
    let mut users = seen.value.users;
    users.retain(|user| !user.policy.is_empty());
    users.sort_by(|one, other| one.name.cmp(&other.name));
    let columns = vec![Column::text("USER"), Column::text("BYTES")];
    let mut list = call.output.list("UserPolicyList", columns);
    for v1::User { name, policy, .. } in users {
        let item = Item {
            json: json!({ "name": name, "policy": String::from_utf8_lossy(&policy) }),
            name: name.clone().into_bytes(),
            cells: vec![name, policy.len().to_string()],
        };
        list.push(seen.lsn, item)?;
    }
    list.end(seen.lsn, false)
}
