//! Warns a user whose role allows a dry run, but not the change. Requests to sequencers have no dry run that could say so.
use crate::status::gather::PATIENCE;
use dfs_cli::call::Call;
use dfs_cli::quote;
use dfs_wire::v1::UserRole;

/// Says nothing if the cluster does not say who the user is.
pub(crate) async fn warn_without(call: &Call, role: UserRole) {
    if !call.options.dry_run {
        return;
    }
    let asked = async {
        call.connections
            .connector()
            .await
            .ok()?
            .identified()
            .await
            .ok()
    };
    if let Ok(Some(user)) = call.env.timeout(PATIENCE, Box::pin(asked)).await
        && !user.name.is_empty()
        && !user.role().includes(role)
    {
        let (name, role) = (quote::one_line(&user.name), role.word());
        call.messages.warning(&format!(
            "warning: without --dry-run, this command needs the role `{role}`, which {name} does not have"
        ));
    }
}
