//! `AccessChanged`: sets or removes one row of the table of users (FOLD-A1).
use crate::fold::Stage;
use crate::state::access::AccessRow;
use crate::view::{Keyspace, ViewError};
use dfs_wire::v1;
use dfs_wire::v1::access_changed::Fact;

pub(crate) fn apply(stage: &mut Stage<'_>, changed: &v1::AccessChanged) -> Result<(), ViewError> {
    let Some(fact) = &changed.fact else {
        return Ok(()); // the fold has halted before
    };
    let key = AccessRow::Head.key();
    let head = stage.value::<v1::Access>(Keyspace::Control, &key)?;
    let mut head = head.unwrap_or_default();
    head.lsn = stage.lsn;
    let mut value = v1::Access::default();
    let row = match fact {
        Fact::Security(security) => {
            head.security = *security;
            None
        }
        Fact::AuditsReads(audits) => {
            head.audits_reads = *audits;
            None
        }
        Fact::User(user) => {
            value.users.push(user.clone());
            Some(AccessRow::User(user.uid))
        }
        Fact::UserRemoved(uid) => {
            value.removed_uids.push(*uid);
            Some(AccessRow::User(*uid))
        }
        Fact::Group(group) => {
            value.groups.push(group.clone());
            Some(AccessRow::Group(group.gid))
        }
        Fact::GroupRemoved(gid) => {
            value.removed_gids.push(*gid);
            Some(AccessRow::Group(*gid))
        }
        Fact::Key(key) => {
            value.keys.push(key.clone());
            Some(AccessRow::Key(&key.id))
        }
        Fact::SigningKey(key) => {
            value.signing_keys.push(key.clone());
            Some(AccessRow::SigningKey(key.id))
        }
        Fact::TokenRevoked(token) => {
            value.revoked_tokens.push(token.clone());
            Some(AccessRow::RevokedToken(&token.id))
        }
        Fact::Issuer(issuer) => {
            value.issuers.push(issuer.clone());
            Some(AccessRow::Issuer(&issuer.url))
        }
        Fact::KeyRemoved(id) => Some(AccessRow::Key(id)),
        Fact::SigningKeyRemoved(id) => Some(AccessRow::SigningKey(*id)),
        Fact::TokenForgotten(id) => Some(AccessRow::RevokedToken(id)),
        Fact::IssuerRemoved(url) => Some(AccessRow::Issuer(url)),
    };
    if let Some(row) = row {
        let value = (value != v1::Access::default()).then_some(&value);
        stage.put(Keyspace::Control, &row.key(), value)?;
    }
    stage.put(Keyspace::Control, &key, Some(&head))
}
