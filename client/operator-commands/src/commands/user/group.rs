//! `dfsctl user group`: adds, lists and removes groups of users.
use crate::commands::access::{self, Report};
use clap::Subcommand;
use dfs_cli::ask;
use dfs_cli::call::Call;
use dfs_cli::failure::Outcome;
use dfs_cli::output::{Column, Item};
use dfs_wire::v1;
use dfs_wire::v1::access_change::Change;
use serde_json::json;
use std::collections::BTreeMap;

#[derive(Subcommand, Debug)]
pub enum Args {
    /// Add a group; `dfsctl user set --join` puts users into it
    #[command(after_help = "Examples:
  dfsctl user group add interns
  dfsctl user group add backup --gid 1234          the files that have this number belong to it")]
    Add {
        /// The name of the group
        #[arg(value_name = "GROUP")]
        name: String,
        /// The number that files store. Default: one that machines do not use
        #[arg(long, value_name = "N")]
        gid: Option<u32>,
    },
    /// List the groups with their members
    #[command(after_help = "Examples:\n  dfsctl user group list")]
    List,
    /// Remove a group that has no members
    ///
    /// Its files remain, and show the number as their group. No other group can get this number.
    #[command(after_help = "Examples:\n  dfsctl user group remove interns -y")]
    Remove {
        /// The name of the group
        #[arg(value_name = "GROUP")]
        name: String,
    },
}

pub(super) async fn run(call: &Call, args: Args) -> Outcome {
    match args {
        Args::Add { name, gid } => {
            let add = Change::AddGroup(v1::AddUserGroup {
                name: name.clone(),
                gid,
            });
            report("added", &name).after(call, add).await
        }
        Args::List => list(call).await,
        Args::Remove { name } => {
            let is_confirmed = call.options.yes || call.options.dry_run;
            ask::confirm(&format!("Remove the group {name}?"), is_confirmed)?;
            let remove = Change::RemoveGroup(name.clone());
            report("removed", &name).after(call, remove).await
        }
    }
}

fn report<'a>(did: &str, name: &'a str) -> Report<'a> {
    Report {
        kind: "UserGroupChanged",
        name,
        did: format!("{did} the group {name}"),
        fields: json!({ "name": name, "change": did }),
    }
}

async fn list(call: &Call) -> Outcome {
    let seen = access::read(call).await?;
    let table = seen.value.table();
    let mut members = BTreeMap::<u32, Vec<&str>>::new();
    for user in &table.users {
        for gid in &user.gids {
            members.entry(*gid).or_default().push(&user.name);
        }
    }
    let mut groups: Vec<&v1::UserGroup> = table.groups.iter().collect();
    groups.sort_by(|a, b| a.name.cmp(&b.name));
    let columns = vec![
        Column::text("GROUP"),
        Column::figure("GID"),
        Column::text("MEMBERS"),
    ];
    let mut list = call.output.list("UserGroupList", columns);
    for group in groups {
        let mut members = members.remove(&group.gid).unwrap_or_default();
        members.sort_unstable();
        let item = Item {
            json: json!({ "name": group.name, "gid": group.gid, "members": members }),
            name: group.name.clone().into_bytes(),
            cells: vec![
                group.name.clone(),
                group.gid.to_string(),
                members.join(", "),
            ],
        };
        list.push(seen.lsn, item)?;
    }
    list.end(seen.lsn, false)
}
