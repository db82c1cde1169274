//! Finds out whether the user of a command lacks a role, before a request is refused for it.
use dfs_rpc::connector::NodeConnector;
use dfs_wire::v1::UserRole;

/// Returns the name of the user if the cluster knows it, and says that it lacks the role.
pub(crate) async fn user_without(connector: &NodeConnector, role: UserRole) -> Option<String> {
    let user = connector.identified().await.ok()?;
    (!user.name.is_empty() && !user.role().includes(role)).then_some(user.name)
}
