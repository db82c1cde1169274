//! Reads the audit stream of another process.
use super::Connection;
use crate::caller::Caller;
use dfs_wire::v1::audit_client::AuditClient;
use dfs_wire::{Refusal, v1};

pub(crate) async fn audit_page(
    connection: &Connection,
    request: v1::AuditRequest,
) -> Result<v1::AuditPage, Refusal> {
    let asked = connection.call(Caller::own(), request);
    let mut client = AuditClient::new(connection.channel.clone());
    connection.answer(client.read_audit(asked).await)
}
