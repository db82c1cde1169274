//! The rules for the table of users: they turn a request into facts or a refusal (FOLD-A2).
//!
//! - `users.rs`: users, their groups and roles; `keys.rs`: access keys, signing keys, tokens and their issuers
//! - `rights.rs`: who may change and see what
mod keys;
mod rights;
#[cfg(test)]
mod tests;
mod users;

pub(crate) use rights::{holder, lender, require_gateway, revealed, visible};

use dfs_rpc::caller::Caller;
use dfs_wire::access::{NAME_BYTES_MAX, TABLE_BYTES_MAX};
use dfs_wire::v1::access_change::Change;
use dfs_wire::v1::access_changed::Fact;
use dfs_wire::{Code, Refusal, v1};
use prost::Message;

/// The caller of a change, and its time.
#[derive(Clone, Copy)]
pub(crate) struct Asking<'a> {
    pub(crate) caller: &'a Caller,
    pub(crate) now_us: u64,
}

/// A change that is being decided.
struct Draft<'a> {
    /// The table before the change, with the users and groups that the change has added so far.
    table: v1::Access,
    asking: Asking<'a>,
    /// The first line of refusals, such as "cannot remove the user etl".
    what: String,
    facts: Vec<Fact>,
}

/// Returns the facts of a change. There are none if all names of `add_names` exist.
pub(crate) fn decide(
    table: v1::Access,
    request: &v1::ChangeAccess,
    asking: Asking<'_>,
) -> Result<Vec<Fact>, Refusal> {
    let Some(change) = request.change.as_ref().and_then(|it| it.change.as_ref()) else {
        let why = "this build does not know the change";
        return Err(Refusal::new(
            Code::Invalid,
            "cannot change users or keys",
            why,
        ));
    };
    let mut draft = Draft {
        table,
        asking,
        what: format!("cannot {}", action(change)),
        facts: Vec::new(),
    };
    // Users may change their own keys, so the rules for keys check the caller themselves.
    if !matches!(change, Change::CreateKey(_) | Change::DeleteKey(_)) {
        rights::require_administrator(&draft.table, asking.caller, &draft.what)?;
    }
    match change {
        Change::SetSecurity(security) => draft.set_security(*security)?,
        Change::AuditReads(audits) => draft.facts.push(Fact::AuditsReads(*audits)),
        Change::AddUser(add) => draft.add_user(add)?,
        Change::SetUser(set) => draft.set_user(set)?,
        Change::SetPolicy(set) => draft.set_policy(set)?,
        Change::RevokeUser(name) => draft.revoke_user(name)?,
        Change::RemoveUser(name) => draft.remove_user(name)?,
        Change::AddGroup(add) => draft.add_group(add)?,
        Change::RemoveGroup(name) => draft.remove_group(name)?,
        Change::AddNames(names) => draft.add_names(names)?,
        Change::CreateKey(create) => draft.create_key(create)?,
        Change::DeleteKey(id) => draft.delete_key(id)?,
        Change::RevokeToken(id) => draft.revoke_token(id)?,
        Change::AddIssuer(issuer) => draft.add_issuer(issuer)?,
        Change::RemoveIssuer(url) => draft.remove_issuer(url)?,
        Change::RotateSigningKey(_) => draft.add_signing_key(&request.salt)?,
    }
    if draft.facts.is_empty() {
        return Ok(Vec::new());
    }
    if draft.table.signing_keys.is_empty() && !matches!(change, Change::RotateSigningKey(_)) {
        draft.add_signing_key(&request.salt)?;
    }
    draft.drop_expired();
    Ok(draft.facts)
}

fn action(change: &Change) -> String {
    let with = |verb: &str, name: &str| format!("{verb} {}", shown(name));
    match change {
        Change::SetSecurity(_) => "change the mode of security".into(),
        Change::AuditReads(_) => "change the audit of reads".into(),
        Change::AddUser(add) => with("add the user", &add.name),
        Change::SetUser(set) => with("change the user", &set.name),
        Change::SetPolicy(set) => with("change the policy of", &set.name),
        Change::RevokeUser(name) => with("revoke the user", name),
        Change::RemoveUser(name) => with("remove the user", name),
        Change::AddGroup(add) => with("add the group", &add.name),
        Change::RemoveGroup(name) => with("remove the group", name),
        Change::AddNames(names) => {
            let all = [names.users.as_slice(), names.groups.as_slice()].concat();
            with("add the unknown owner", &all.join(", "))
        }
        Change::CreateKey(_) => "create a key".into(),
        // A person may type a secret in place of an id, so these two are not repeated.
        Change::DeleteKey(_) => "delete the key".into(),
        Change::RevokeToken(_) => "revoke the token".into(),
        Change::AddIssuer(issuer) => with("add the issuer", &issuer.url),
        Change::RemoveIssuer(url) => with("remove the issuer", url),
        Change::RotateSigningKey(_) => "rotate the signing key".into(),
    }
}

/// Returns the text of a client as one short line, because a refusal may be recorded.
fn shown(text: &str) -> String {
    text.escape_debug().take(2 * NAME_BYTES_MAX).collect()
}

impl Draft<'_> {
    fn refuse(&self, code: Code, why: impl Into<String>) -> Refusal {
        Refusal::new(code, &self.what, why)
    }

    fn set_security(&mut self, security: i32) -> Result<(), Refusal> {
        let Ok(known) = v1::Security::try_from(security) else {
            return Err(self.refuse(Code::Invalid, "this build does not know the mode"));
        };
        if known == v1::Security::Required && self.administrators().next().is_none() {
            let why = "the cluster has no administrator, so nobody could manage it afterwards";
            let advice = "Add one with `dfsctl user add NAME`";
            return Err(self.refuse(Code::State, why).advice(advice));
        }
        self.facts.push(Fact::Security(security));
        Ok(())
    }

    /// Refuses additions to a full table. Changes that take rights away never call this.
    fn check_room(&self) -> Result<(), Refusal> {
        if self.table.encoded_len() < TABLE_BYTES_MAX {
            return Ok(());
        }
        let why =
            format!("users, groups and keys have reached their limit of {TABLE_BYTES_MAX} bytes");
        let advice = "Remove users that are no longer needed with `dfsctl user remove NAME`";
        Err(self.refuse(Code::State, why).advice(advice))
    }
}
