//! `dfsctl role`: shows and sets what users may do with the cluster.
use super::access::{self, Report, Role};
use clap::Subcommand;
use dfs_cli::call::Call;
use dfs_cli::failure::Outcome;
use dfs_cli::output::{Column, Item};
use dfs_wire::v1;
use dfs_wire::v1::access_change::Change;
use serde_json::json;

#[derive(Subcommand, Debug)]
pub enum Args {
    /// Give a user a role; each one up to administer includes the ones before it
    #[command(after_help = "Examples:\n  dfsctl role set alice operate")]
    Set {
        /// The name of the user
        #[arg(value_name = "USER")]
        name: String,
        /// The new role
        #[arg(value_name = "ROLE", value_enum)]
        role: Role,
    },
    /// List the roles with their users
    #[command(after_help = "Examples:\n  dfsctl role list")]
    List,
}

pub(crate) async fn run(call: &Call, args: Args) -> Outcome {
    let Args::Set { name, role } = args else {
        return list(call).await;
    };
    let role = role.on_wire();
    let set = Change::SetUser(v1::SetUser {
        name: name.clone(),
        role: Some(role.into()),
        ..v1::SetUser::default()
    });
    let report = Report {
        kind: "RoleSet",
        name: &name,
        did: format!("set the role of {name} to {}", role.word()),
        fields: json!({ "name": name, "role": role.word() }),
    };
    report.after(call, set).await
}

async fn list(call: &Call) -> Outcome {
    let seen = access::read(call).await?;
    let columns = vec![Column::text("ROLE"), Column::text("USERS")];
    let mut list = call.output.list("RoleList", columns);
    for role in [
        Role::Administer,
        Role::Operate,
        Role::Observe,
        Role::Gateway,
        Role::Machine,
    ]
    .map(Role::on_wire)
    {
        let users = seen.value.table().users.iter();
        let users = users.filter(|user| user.role() == role);
        let mut users: Vec<&str> = users.map(|user| user.name.as_str()).collect();
        if users.is_empty() && matches!(role, v1::UserRole::Gateway | v1::UserRole::Machine) {
            continue;
        }
        users.sort_unstable();
        let item = Item {
            json: json!({ "role": role.word(), "users": users }),
            name: role.word().into(),
            cells: vec![role.word().into(), users.join(", ")],
        };
        list.push(seen.lsn, item)?;
    }
    list.end(seen.lsn, false)
}
