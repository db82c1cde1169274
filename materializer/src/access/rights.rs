//! Decides who may change the table of users, get credentials, and see which part of the table.
use super::shown;
use crate::state::values::EntryValue;
use dfs_rpc::caller::{Caller, Proof};
use dfs_wire::{Code, Refusal, objects, v1};

/// Returns the calling user if it is no administrator. `None`: the caller may do everything.
///
/// The table decides, and not the caller's copy of its row: the user may have been revoked while the request waited.
pub(super) fn limited<'a>(
    table: &'a v1::Access,
    caller: &Caller,
    what: &str,
) -> Result<Option<&'a v1::User>, Refusal> {
    let Some(verified) = caller.verified() else {
        return Ok(None);
    };
    let user = table.users.iter().find(|it| it.uid == verified.user.uid);
    let is_valid = |it: &&v1::User| !it.is_disabled && it.generation == verified.user.generation;
    let has_key = match &verified.proof {
        Proof::AccessKey { id } => table.keys.iter().any(|key| key.id == *id),
        _ => true,
    };
    let is_limited =
        |it: &&v1::User| it.role() != v1::UserRole::Administer || verified.proof.is_lent();
    match user.filter(is_valid) {
        Some(user) if has_key => Ok(Some(user).filter(is_limited)),
        _ => {
            let refusal = Refusal::new(Code::Denied, what, "the credentials were revoked");
            let refusal = refusal.because(v1::StateCause::SignIn);
            Err(refusal.advice("Ask an administrator of the cluster for new ones"))
        }
    }
}

pub(super) fn require_administrator(
    table: &v1::Access,
    caller: &Caller,
    what: &str,
) -> Result<(), Refusal> {
    match limited(table, caller, what)? {
        Some(user) => Err(no_administrator(user, what)),
        None => Ok(()),
    }
}

fn no_administrator(user: &v1::User, what: &str) -> Refusal {
    let why = format!("{} does not have the role `administer`", user.name);
    Refusal::new(Code::Denied, what, why).advice("Ask an administrator of the cluster to do it")
}

/// Refuses a user who has only a token. Otherwise a stolen token could be exchanged for something that lasts.
pub(super) fn require_lasting_proof(caller: &Caller, what: &str) -> Result<(), Refusal> {
    match caller.verified().map(|verified| &verified.proof) {
        Some(Proof::Token { .. } | Proof::Issuer { .. }) => {
            let why = "a token is not enough to manage keys and tokens";
            let advice = "Sign in with an access key or a certificate, or ask an administrator";
            Err(Refusal::new(Code::Denied, what, why).advice(advice))
        }
        _ => Ok(()),
    }
}

pub(super) fn user_named<'a>(
    table: &'a v1::Access,
    name: &str,
    what: &str,
) -> Result<&'a v1::User, Refusal> {
    let user = table.users.iter().find(|user| user.name == name);
    user.ok_or_else(|| {
        let why = format!("the cluster has no user `{}`", shown(name));
        Refusal::new(Code::NotFound, what, why).advice("`dfsctl user list` shows all users")
    })
}

/// Refuses a user that is only the name of an owner.
pub(super) fn require_added(user: &v1::User, what: &str) -> Result<(), Refusal> {
    if !user.is_only_name() {
        return Ok(());
    }
    let why = format!("{} is only the name of an owner of files", user.name);
    let advice = format!("Make it a user with `dfsctl user add {}`", user.name);
    Err(Refusal::new(Code::State, what, why).advice(advice))
}

/// Returns the user for whom the caller gets a key or a token. An empty name means the caller.
pub(crate) fn holder<'a>(
    table: &'a v1::Access,
    caller: &Caller,
    name: &str,
    what: &str,
) -> Result<&'a v1::User, Refusal> {
    let name = match (name, caller.verified()) {
        ("", Some(verified)) => verified.user.name.as_str(),
        ("", None) => {
            let why = "no user is named, and the caller has not signed in";
            return Err(Refusal::new(Code::Invalid, what, why).advice("Add the name of the user"));
        }
        (name, _) => name,
    };
    if let Some(own) = limited(table, caller, what)? {
        if own.name != name {
            return Err(no_administrator(own, what));
        }
        require_lasting_proof(caller, what)?;
    }
    let user = user_named(table, name, what)?;
    require_added(user, what)?;
    if user.is_disabled {
        let advice = format!("Enable the user with `dfsctl user enable {name}`");
        return Err(Refusal::new(Code::State, what, format!("{name} is disabled")).advice(advice));
    }
    Ok(user)
}

/// Refuses callers who may not do the work of a gateway.
pub(crate) fn require_gateway(
    table: &v1::Access,
    caller: &Caller,
    what: &str,
) -> Result<(), Refusal> {
    let is_gateway = |user: &v1::User| user.role() == v1::UserRole::Gateway;
    if caller.verified().is_none() || !limited(table, caller, what)?.is_none_or(is_gateway) {
        let why = "only a user with the role `gateway` or `administer` may do that";
        let advice = "Sign in as such a user; see deploy/docs/s3.md";
        return Err(Refusal::new(Code::Denied, what, why).advice(advice));
    }
    require_lasting_proof(caller, what)
}

/// FOLD-O8: returns the owner of a bucket, if a policy can lend its permissions to the borrower.
pub(crate) fn lender<'a>(
    table: &'a v1::Access,
    bucket: &EntryValue,
    borrower: &str,
    what: &str,
) -> Result<&'a v1::User, Refusal> {
    let has_own_policy = match borrower {
        "" => false,
        name => !user_named(table, name, what)?.policy.is_empty(),
    };
    let has_policy = bucket.xattrs.iter().any(|it| it.name == objects::POLICY);
    if bucket.kind() != v1::Kind::Directory || !(has_policy || has_own_policy) {
        let why = "it is no bucket, or neither it nor the user has a policy";
        return Err(Refusal::new(Code::State, what, why));
    }
    let uid = bucket.attr.unwrap_or_default().uid;
    let owner = table
        .users
        .iter()
        .find(|it| it.uid == uid && !it.is_disabled);
    owner.ok_or_else(|| {
        let why = format!("its owner, the uid {uid}, is no enabled user");
        Refusal::new(Code::State, what, why).advice("Give it to a user with `dfsctl chown -R`")
    })
}

/// FOLD-O6: returns a key whose secret the caller may read, if the key can be used at this time.
pub(crate) fn revealed<'a>(
    table: &'a v1::Access,
    caller: &Caller,
    id: &str,
    now_us: u64,
) -> Result<&'a v1::AccessKey, Refusal> {
    let what = "cannot read the secret of a key";
    require_gateway(table, caller, what)?;
    let is_usable = |key: &&v1::AccessKey| {
        let mut users = table.users.iter();
        !key.has_expired(now_us) && users.any(|user| user.uid == key.uid && !user.is_disabled)
    };
    let key = table.keys.iter().find(|key| key.id == id);
    let why = "no key with this id can be used";
    key.filter(is_usable)
        .ok_or_else(|| Refusal::new(Code::NotFound, what, why))
}

/// Returns the table without sealed secrets and salts. Users who are no administrators see only their own keys and
/// their own policy.
pub(crate) fn visible(table: &v1::Access, caller: &Caller) -> Result<v1::Access, Refusal> {
    let mut seen = table.clone();
    if let Some(own) = limited(table, caller, "cannot read the users")? {
        seen.keys.retain(|key| key.uid == own.uid);
        seen.revoked_tokens.clear();
        for user in seen.users.iter_mut().filter(|user| user.uid != own.uid) {
            user.policy.clear();
        }
    }
    for key in &mut seen.keys {
        key.sealed_secret.clear();
    }
    for key in &mut seen.signing_keys {
        key.salt.clear();
    }
    Ok(seen)
}
