//! `dfsctl key`: creates, lists and deletes access keys, and replaces the key with which the cluster signs.
use super::access::{self, Report, parse_lifetime};
use clap::Subcommand;
use dfs_cli::calendar;
use dfs_cli::call::Call;
use dfs_cli::failure::Outcome;
use dfs_cli::output::{Column, Item};
use dfs_wire::v1;
use dfs_wire::v1::access_change::Change;
use serde_json::json;

#[derive(Subcommand, Debug)]
pub enum Args {
    /// Create an access key, and show its secret once
    ///
    /// Users create their own keys, and administrators those of everybody. The secret cannot be shown again.
    #[command(after_help = "Examples:
  dfsctl key create alice
  dfsctl key create alice --lifetime 90days -o json")]
    Create {
        /// The user who signs in with it. Default: you
        #[arg(value_name = "USER")]
        user: Option<String>,
        /// The key expires after this time. Default: never
        #[arg(long, value_name = "D", value_parser = parse_lifetime)]
        lifetime: Option<u64>,
    },
    /// List your keys; administrators see those of all users
    #[command(after_help = "Examples:\n  dfsctl key list\n  dfsctl key list alice -o name")]
    List {
        /// Show only the keys of this user
        #[arg(value_name = "USER")]
        user: Option<String>,
    },
    /// Delete an access key; requests with it are refused within a second
    #[command(
        after_help = "Examples:\n  dfsctl key delete $(dfsctl key list alice -o name | head -n 1)"
    )]
    Delete {
        /// The id of the key, from dfsctl key list
        #[arg(value_name = "ID")]
        id: String,
    },
    /// Replace the key with which the cluster signs tokens, grants and capabilities
    ///
    /// No request fails, because the old key is still accepted. The first change of users or keys after 25 hours
    /// removes it.
    #[command(after_help = "Examples:\n  dfsctl key rotate-signing")]
    RotateSigning,
}

pub(crate) async fn run(call: &Call, args: Args) -> Outcome {
    match args {
        Args::Create { user, lifetime } => create(call, user.unwrap_or_default(), lifetime).await,
        Args::List { user } => list(call, user.as_deref()).await,
        Args::Delete { id } => {
            let report = Report {
                kind: "KeyDeleted",
                name: &id,
                did: format!("deleted the key {id}"),
                fields: json!({ "access_key": id }),
            };
            report.after(call, Change::DeleteKey(id.clone())).await
        }
        Args::RotateSigning => {
            let report = Report {
                kind: "SigningKeyRotated",
                name: "",
                did: "replaced the signing key".into(),
                fields: json!({}),
            };
            report.after(call, Change::RotateSigningKey(true)).await
        }
    }
}

async fn create(call: &Call, user: String, lifetime_us: Option<u64>) -> Outcome {
    let create = Change::CreateKey(v1::CreateKey {
        user,
        lifetime_us: lifetime_us.unwrap_or(0),
        drawn: None,
    });
    let done = access::change(call, create).await?;
    if call.options.dry_run {
        let report = Report {
            kind: "KeyCreated",
            name: "",
            did: "created a key".into(),
            fields: json!({}),
        };
        return report.print(call, 0);
    }
    let expires_us = (done.expires_us != 0).then_some(done.expires_us);
    let (lsn, id, secret) = (done.lsn, done.key_id, done.secret);
    let fields = json!({
        "access_key": id, "secret_key": secret, "expires_us": expires_us, "dry_run": false,
    });
    let text =
        format!("created a key  lsn {lsn}\naccess_key = \"{id}\"\nsecret_key = \"{secret}\"");
    // Every format has the secret, even with --quiet, because it cannot be asked for later.
    let name = format!("{id} {secret}");
    call.output
        .data("KeyCreated", lsn, fields, name.as_bytes(), &text)?;
    call.messages
        .note("store the secret now: it cannot be shown again");
    Ok(())
}

async fn list(call: &Call, only: Option<&str>) -> Outcome {
    let seen = access::read(call).await?;
    let only = only
        .map(|name| access::user(&seen.value, name))
        .transpose()?;
    let mut keys: Vec<&v1::AccessKey> = seen.value.table().keys.iter().collect();
    keys.retain(|key| only.is_none_or(|user| user.uid == key.uid));
    keys.sort_by_key(|key| (key.uid, key.created_us));
    let columns = ["ID", "USER", "CREATED", "EXPIRES"].map(Column::text);
    let mut list = call.output.list("KeyList", columns.to_vec());
    for key in keys {
        let user = seen.value.user(key.uid).map(|user| user.name.clone());
        let expires_us = (key.expires_us != 0).then_some(key.expires_us);
        let item = Item {
            json: json!({
                "access_key": key.id, "user": user, "created_us": key.created_us, "expires_us": expires_us,
            }),
            name: key.id.clone().into_bytes(),
            cells: vec![
                key.id.clone(),
                user.unwrap_or_default(),
                calendar::format(key.created_us),
                expires_us.map_or_else(|| "never".into(), calendar::format),
            ],
        };
        list.push(seen.lsn, item)?;
    }
    list.end(seen.lsn, false)
}
