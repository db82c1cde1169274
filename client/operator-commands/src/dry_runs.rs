//! Warns a user whose role allows a dry run, but not the change. Requests to sequencers have no dry run that could say so.
use crate::roles::user_without;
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
        let connector = call.connections.connector().await.ok()?;
        user_without(&connector, role).await
    };
    if let Ok(Some(name)) = call.env.timeout(PATIENCE, Box::pin(asked)).await {
        let (name, role) = (quote::one_line(&name), role.word());
        call.messages.warning(&format!(
            "warning: without --dry-run, this command needs the role `{role}`, which {name} does not have"
        ));
    }
}
