//! `dfsctl whoami`: shows the user whom the credentials of the command prove.
use dfs_cli::call::Call;
use dfs_cli::failure::Outcome;
use serde_json::json;

#[derive(clap::Args, Debug)]
#[command(after_help = "Example:\n  dfsctl whoami")]
pub struct Args {}

pub(crate) async fn run(call: &Call) -> Outcome {
    let user = call.connections.connector().await?.identified().await?;
    let role = user.role().word();
    if user.name.is_empty() {
        let line = "not signed in: the cluster does not check who this caller is";
        let fields = json!({ "signed_in": false });
        return call.output.data("Identity", 0, fields, b"", line);
    }
    let (name, uid, groups) = (&user.name, user.uid, user.groups.join(","));
    let line = format!(
        "{name}  uid {uid}  groups {groups}  role {role}  by {}",
        user.proof
    );
    let fields = json!({
        "signed_in": true, "name": name, "uid": uid, "groups": user.groups, "role": role, "proof": user.proof,
    });
    call.output
        .data("Identity", 0, fields, name.as_bytes(), &line)
}
