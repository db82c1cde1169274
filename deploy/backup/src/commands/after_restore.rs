//! Says what an operator must know or do after a restore or a salvage.
use std::path::Path;

use dfs_cli::{figures, quote};
use dfs_rpc::access::Access;
use dfs_wire::v1;

/// Returns the commands that make a new cluster usable. `dir` is its directory, unless it runs already.
pub fn first_steps(
    dir: Option<&Path>,
    key_file: Option<&Path>,
    security: v1::Security,
) -> Vec<String> {
    let (dir, mut steps) = (dir.map(quote::path_for_shell), Vec::new());
    if let Some(dir) = &dir {
        let key = key_file.map(|file| format!(" --key-file {}", quote::path_for_shell(file)));
        let key = key.unwrap_or_default();
        steps.push(format!("start it: dfsctl dev up --dir {dir}{key}"));
    }
    if security != v1::Security::Off {
        let dir = dir.as_deref().unwrap_or("DATA_DIR --name restored");
        let recover = format!("dfsctl security recover admin --dir {dir}");
        steps.push(format!(
            "no earlier key or certificate is valid there; get a new key: {recover}"
        ));
    }
    steps
}

/// Entries keep the numbers of their owners and groups. Returns a warning if the cluster has given some of these to others.
pub(super) fn other_owners(archived: &v1::Access, present: &Access) -> Option<String> {
    let users = archived.users.iter();
    let users = users.filter_map(|it| Some(("user", &it.name, &present.user(it.uid)?.name)));
    let groups = archived.groups.iter();
    let groups = groups.filter_map(|it| Some(("group", &it.name, &present.group(it.gid)?.name)));
    let others: Vec<_> = users
        .chain(groups)
        .filter(|(_, then, now)| then != now)
        .collect();
    let (kind, then, now) = others.first()?;
    let ids = figures::count(others.len() as u64, "id", "ids");
    Some(format!(
        "warning: this cluster has given {ids} to other users or groups, so entries of the {kind} {then} will belong to {now}\n  \
         do: restore into a private directory, and correct the owners with dfsctl chown"
    ))
}
