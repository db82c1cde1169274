//! `dfsctl user`: adds, shows, changes and removes the users of the cluster.
mod group;

use super::access::{self, Report, Role};
use clap::Subcommand;
use dfs_cli::ask;
use dfs_cli::call::Call;
use dfs_cli::failure::Outcome;
use dfs_cli::output::{Column, Item};
use dfs_rpc::access::Access;
use dfs_wire::v1;
use dfs_wire::v1::access_change::Change;
use serde_json::json;

#[derive(Subcommand, Debug)]
pub enum Args {
    /// Add a user
    ///
    /// The first user becomes the administrator. From then on, owners of files are names of the cluster, and not of the
    /// machine where a command runs.
    #[command(after_help = "Examples:
  dfsctl user add admin
  dfsctl user add alice --groups analysts,staff --role observe
  dfsctl user add bob --uid 1234          bob owns the files that have this number")]
    Add(AddArgs),
    /// List the users
    #[command(after_help = "Examples:\n  dfsctl user list\n  dfsctl user list -o json")]
    List,
    /// Show one user
    #[command(after_help = "Examples:\n  dfsctl user get alice")]
    Get(Named),
    /// Change the groups or the role of a user
    #[command(after_help = "Examples:
  dfsctl user set alice --join finance --leave staff
  dfsctl user set bob --groups analysts")]
    Set(SetArgs),
    /// Refuse all requests of a user until the user is enabled again
    #[command(after_help = "Examples:\n  dfsctl user disable bob")]
    Disable(Named),
    /// Accept a disabled user again, with the same keys
    #[command(after_help = "Examples:\n  dfsctl user enable bob")]
    Enable(Named),
    /// End all keys, tokens and certificates that the cluster has given to a user
    ///
    /// The user keeps files, groups and role, and can get new credentials. Tokens and certificates of other issuers are
    /// still accepted at the next sign-in: disable the user to refuse them.
    #[command(after_help = "Examples:\n  dfsctl user revoke bob -y")]
    Revoke(Named),
    /// Remove a user and the user's keys
    ///
    /// The files of the user remain, and show the number as their owner. No other user can get this number.
    #[command(after_help = "Examples:\n  dfsctl user remove bob -y")]
    Remove(Named),
    /// Add, list and remove groups of users
    #[command(subcommand)]
    Group(group::Args),
}

#[derive(clap::Args, Debug)]
pub struct Named {
    /// The name of the user
    #[arg(value_name = "USER")]
    name: String,
}

#[derive(clap::Args, Debug)]
pub struct AddArgs {
    /// The name of the user
    #[arg(value_name = "USER")]
    name: String,
    /// The groups, the primary one first; missing ones are added. Default: a group with the name of the user
    #[arg(long, value_name = "GROUP", value_delimiter = ',')]
    groups: Vec<String>,
    /// The role, which decides about commands for the cluster
    #[arg(long, value_enum, default_value = "none")]
    role: Role,
    /// The number that files store. Default: one that machines do not use
    #[arg(long, value_name = "N")]
    uid: Option<u32>,
}

#[derive(clap::Args, Debug)]
#[command(group(clap::ArgGroup::new("what").required(true).multiple(true)))]
pub struct SetArgs {
    /// The name of the user
    #[arg(value_name = "USER")]
    name: String,
    /// Replace all groups, the primary one first; missing ones are added
    #[arg(long, group = "what", value_name = "GROUP", value_delimiter = ',')]
    groups: Vec<String>,
    /// Put the user into these groups, too
    #[arg(long, group = "what", value_name = "GROUP", value_delimiter = ',')]
    join: Vec<String>,
    /// Take the user out of these groups
    #[arg(long, group = "what", value_name = "GROUP", value_delimiter = ',')]
    leave: Vec<String>,
    /// The role, which decides about commands for the cluster
    #[arg(long, group = "what", value_enum)]
    role: Option<Role>,
}

const COLUMNS: [Column; 5] = [
    Column::text("USER"),
    Column::figure("UID"),
    Column::text("ROLE"),
    Column::text("STATE"),
    Column::text("GROUPS"),
];

pub(crate) async fn run(call: &Call, args: Args) -> Outcome {
    let is_confirmed = call.options.yes || call.options.dry_run;
    match args {
        Args::Add(args) => add(call, args).await,
        Args::List => list(call).await,
        Args::Get(Named { name }) => {
            let seen = access::read(call).await?;
            let item = item(&seen.value, access::user(&seen.value, &name)?);
            call.output.shown("User", seen.lsn, item, &COLUMNS)
        }
        Args::Set(args) => {
            let set = Change::SetUser(v1::SetUser {
                name: args.name.clone(),
                role: args.role.map(|role| role.on_wire().into()),
                is_disabled: None,
                groups: args.groups,
                join: args.join,
                leave: args.leave,
            });
            report("changed", &args.name).after(call, set).await
        }
        Args::Disable(Named { name }) => {
            let set = set_disabled(&name, true);
            report("disabled", &name).after(call, set).await
        }
        Args::Enable(Named { name }) => {
            let set = set_disabled(&name, false);
            report("enabled", &name).after(call, set).await
        }
        Args::Revoke(Named { name }) => {
            let question =
                format!("End all keys, tokens and certificates that the cluster gave to {name}?");
            ask::confirm(&question, is_confirmed)?;
            let revoke = Change::RevokeUser(name.clone());
            report("revoked", &name).after(call, revoke).await?;
            call.messages.note(&format!(
                "certificates of an external CA and tokens of an OpenID issuer are still accepted; \
                to refuse them: dfsctl user disable {name}"
            ));
            Ok(())
        }
        Args::Remove(Named { name }) => {
            ask::confirm(&format!("Remove the user {name}?"), is_confirmed)?;
            let remove = Change::RemoveUser(name.clone());
            report("removed", &name).after(call, remove).await
        }
        Args::Group(args) => group::run(call, args).await,
    }
}

fn report<'a>(did: &str, name: &'a str) -> Report<'a> {
    Report {
        kind: "UserChanged",
        name,
        did: format!("{did} the user {name}"),
        fields: json!({ "name": name, "change": did }),
    }
}

fn set_disabled(name: &str, is_disabled: bool) -> Change {
    Change::SetUser(v1::SetUser {
        name: name.to_owned(),
        is_disabled: Some(is_disabled),
        ..v1::SetUser::default()
    })
}

async fn add(call: &Call, args: AddArgs) -> Outcome {
    let add = Change::AddUser(v1::AddUser {
        name: args.name.clone(),
        role: args.role.on_wire().into(),
        groups: args.groups,
        uid: args.uid,
    });
    let lsn = access::change(call, add).await?.lsn;
    let mut report = report("added", &args.name);
    // The cluster chooses the number, and the role of the first user.
    let fs = call.connections.cluster().await?.fs;
    let table = fs.access_so_far().await?;
    let added = table.users.iter().find(|user| user.name == args.name);
    if let Some(user) = added.filter(|_| !call.options.dry_run) {
        let role = user.role().word();
        report.did += &format!(" with uid {} and role {role}", user.uid);
        report.fields["uid"] = user.uid.into();
        report.fields["role"] = role.into();
    }
    report.print(call, lsn)
}

async fn list(call: &Call) -> Outcome {
    let seen = access::read(call).await?;
    let mut users: Vec<&v1::User> = seen.value.table().users.iter().collect();
    users.sort_by(|a, b| a.name.cmp(&b.name));
    let mut list = call.output.list("UserList", COLUMNS.to_vec());
    for user in users {
        list.push(seen.lsn, item(&seen.value, user))?;
    }
    list.end(seen.lsn, false)
}

fn item(access: &Access, user: &v1::User) -> Item {
    let groups = user.gids.iter().filter_map(|gid| access.group(*gid));
    let groups: Vec<&str> = groups.map(|group| group.name.as_str()).collect();
    let state = match user.is_disabled {
        _ if user.is_only_name() => "name-only",
        true => "disabled",
        false => "enabled",
    };
    let role = user.role().word();
    Item {
        json: json!({
            "name": user.name, "uid": user.uid, "role": role, "state": state, "groups": groups, "gids": user.gids,
            "generation": user.generation,
        }),
        name: user.name.clone().into_bytes(),
        cells: vec![
            user.name.clone(),
            user.uid.to_string(),
            role.into(),
            state.into(),
            groups.join(", "),
        ],
    }
}
