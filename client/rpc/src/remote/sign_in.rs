//! Asks another process who the caller is.
use super::Connection;
use crate::caller::Caller;
use dfs_wire::v1::sign_in_client::SignInClient;
use dfs_wire::{Refusal, v1};

pub(crate) async fn identified(connection: &Connection) -> Result<v1::Identified, Refusal> {
    let mut client = SignInClient::new(connection.channel.clone());
    let request = connection.call(Caller::own(), v1::IdentifyRequest {});
    connection.answer(client.identify_caller(request).await)
}
