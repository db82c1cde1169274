//! The rules for access keys, signing keys, revoked tokens and the issuers of tokens.
use super::Draft;
use super::rights::{holder, limited, require_lasting_proof};
use dfs_rpc::caller::Proof;
use dfs_rpc::credentials::{is_token_id, may_fetch_keys_from};
use dfs_wire::access::{
    ISSUERS_MAX, KEYS_OF_USER_MAX, REVOKED_TOKENS_MAX, SALT_BYTES, SIGNING_KEYS_MAX, TOKEN_US_MAX,
};
use dfs_wire::v1::access_changed::Fact;
use dfs_wire::{Code, Refusal, v1};

/// Every token, grant and capability expires within this time. The hour allows for clocks that differ.
pub(super) const KEPT_US: u64 = TOKEN_US_MAX + 3600 * 1_000_000;
const KEY_ID_BYTES: usize = 20;
/// A sealed secret has less than half of this.
const SEALED_BYTES_MAX: usize = 256;
/// Each text of an issuer.
const ISSUER_BYTES_MAX: usize = 512;

impl Draft<'_> {
    pub(super) fn create_key(&mut self, create: &v1::CreateKey) -> Result<(), Refusal> {
        let user = holder(&self.table, self.asking.caller, &create.user, &self.what)?;
        let is_of_id = |byte: u8| byte.is_ascii_uppercase() || byte.is_ascii_digit();
        let is_good = |key: &&v1::AccessKey| {
            key.uid == user.uid
                && key.id.len() == KEY_ID_BYTES
                && key.id.bytes().all(is_of_id)
                && key.sealed_secret.len() <= SEALED_BYTES_MAX
        };
        let Some(drawn) = create.drawn.as_ref().filter(is_good) else {
            let why = "the request has no key that was drawn for this user";
            return Err(self.refuse(Code::Invalid, why));
        };
        if self.table.keys.iter().any(|key| key.id == drawn.id) {
            return Err(self.refuse(Code::Exists, "a key with this id exists already"));
        }
        if self.keys_of(user.uid).count() >= KEYS_OF_USER_MAX {
            let name = &user.name;
            let why = format!("{name} has {KEYS_OF_USER_MAX} keys, which is the limit");
            let advice = "Delete one with `dfsctl key delete ID`";
            return Err(self.refuse(Code::State, why).advice(advice));
        }
        self.check_room()?;
        self.facts.push(Fact::Key(v1::AccessKey {
            created_us: self.asking.now_us,
            expires_us: create.expires_us(),
            ..drawn.clone()
        }));
        Ok(())
    }

    pub(super) fn delete_key(&mut self, id: &str) -> Result<(), Refusal> {
        let caller = self.asking.caller;
        let own = limited(&self.table, caller, &self.what)?;
        if own.is_some() {
            require_lasting_proof(caller, &self.what)?;
        }
        // A user does not learn whether the key of another exists.
        let is_it = |key: &&v1::AccessKey| key.id == id && own.is_none_or(|it| it.uid == key.uid);
        let Some(key) = self.table.keys.iter().find(is_it) else {
            let refusal = self.refuse(Code::NotFound, "there is no key with this id");
            return Err(refusal.advice("`dfsctl key list` shows the ids"));
        };
        let proof = caller.verified().map(|verified| &verified.proof);
        let is_spare = |it: &v1::AccessKey| it.id != id && !it.has_expired(self.asking.now_us);
        let locks_out = self.table.security() == v1::Security::Required
            && self.is_last_administrator(key.uid)
            && !self.keys_of(key.uid).any(is_spare)
            && !matches!(proof, Some(Proof::Certificate { .. }));
        if locks_out {
            let why = "it is the last key of the last enabled administrator";
            let advice = "First create another one with `dfsctl key create`";
            return Err(self.refuse(Code::State, why).advice(advice));
        }
        self.facts.push(Fact::KeyRemoved(id.to_owned()));
        Ok(())
    }

    fn keys_of(&self, uid: u32) -> impl Iterator<Item = &v1::AccessKey> {
        self.table.keys.iter().filter(move |key| key.uid == uid)
    }

    pub(super) fn add_signing_key(&mut self, random: &[u8]) -> Result<(), Refusal> {
        if random.len() != SALT_BYTES {
            let why = format!("its salt does not have {SALT_BYTES} bytes");
            return Err(self.refuse(Code::Invalid, why));
        }
        let keys = &self.table.signing_keys;
        if keys.len() - self.outdated_signing_keys().len() >= SIGNING_KEYS_MAX {
            let why = format!("{SIGNING_KEYS_MAX} signing keys are in use, which is the limit");
            let advice = "Wait until the oldest one ends, 25 hours after it was replaced";
            return Err(self.refuse(Code::State, why).advice(advice));
        }
        let id = keys.last().map_or(1, |key| key.id + 1);
        self.facts.push(Fact::SigningKey(v1::SigningKey {
            id,
            // With the id, the key is new even if a client repeats its bytes.
            salt: [random, &id.to_be_bytes()[..]].concat().into(),
            created_us: self.asking.now_us,
        }));
        Ok(())
    }

    /// Returns the keys that were replaced so long ago that nothing valid has their signature.
    fn outdated_signing_keys(&self) -> Vec<u32> {
        let keys = &self.table.signing_keys;
        let replaced = keys.iter().zip(keys.iter().skip(1));
        replaced
            .filter(|(_, next)| next.created_us.saturating_add(KEPT_US) <= self.asking.now_us)
            .map(|(key, _)| key.id)
            .collect()
    }

    pub(super) fn revoke_token(&mut self, id: &str) -> Result<(), Refusal> {
        // No record lists tokens, so only the form of the id can reveal a mistake.
        if !is_token_id(id) {
            let advice = "Use the id that `dfsctl token issue` has shown, not the token itself. \
                To end all credentials of a user: `dfsctl user revoke NAME`";
            let why = "this is not the id of a token, which has 24 characters of 0-9 and a-f";
            return Err(self.refuse(Code::Invalid, why).advice(advice));
        }
        let now_us = self.asking.now_us;
        let tokens = self.table.revoked_tokens.iter();
        if tokens.filter(|token| token.expires_us > now_us).count() >= REVOKED_TOKENS_MAX {
            let why = format!("{REVOKED_TOKENS_MAX} tokens are revoked, which is the limit");
            let advice = "End all credentials of its user with `dfsctl user revoke NAME`";
            return Err(self.refuse(Code::State, why).advice(advice));
        }
        self.facts.push(Fact::TokenRevoked(v1::RevokedToken {
            id: id.to_owned(),
            expires_us: now_us.saturating_add(KEPT_US),
        }));
        Ok(())
    }

    pub(super) fn add_issuer(&mut self, issuer: &v1::Issuer) -> Result<(), Refusal> {
        let texts = [&issuer.url, &issuer.audience, &issuer.name_claim];
        let is_plain = |text: &&String| {
            text.len() <= ISSUER_BYTES_MAX && text.bytes().all(|byte| byte.is_ascii_graphic())
        };
        if !texts.iter().all(is_plain) || issuer.audience.is_empty() {
            let why = format!(
                "it needs a URL and an audience, each of up to {ISSUER_BYTES_MAX} characters without spaces"
            );
            return Err(self.refuse(Code::Invalid, why));
        }
        if !may_fetch_keys_from(&issuer.url) {
            let why = "the URL must begin with https://, unless its host is loopback";
            return Err(self.refuse(Code::Invalid, why));
        }
        let others = self.table.issuers.iter().filter(|it| it.url != issuer.url);
        if others.count() >= ISSUERS_MAX {
            let why = format!("the cluster has {ISSUERS_MAX} issuers, which is the limit");
            let advice = "Remove one with `dfsctl token issuer remove URL`";
            return Err(self.refuse(Code::State, why).advice(advice));
        }
        self.check_way_in(|own| own.url == issuer.url && !own.accepts_same(issuer))?;
        self.check_room()?;
        self.facts.push(Fact::Issuer(issuer.clone()));
        Ok(())
    }

    pub(super) fn remove_issuer(&mut self, url: &str) -> Result<(), Refusal> {
        if self.table.issuers.iter().all(|issuer| issuer.url != url) {
            let refusal = self.refuse(Code::NotFound, "the cluster has no such issuer");
            return Err(refusal.advice("`dfsctl token issuer list` shows all issuers"));
        }
        self.check_way_in(|own| own.url == url)?;
        self.facts.push(Fact::IssuerRemoved(url.to_owned()));
        Ok(())
    }

    /// Refuses to end the issuer of the caller's own token, unless an administrator can sign in with a key.
    fn check_way_in(&self, ends: impl Fn(&v1::Issuer) -> bool) -> Result<(), Refusal> {
        let proof = self.asking.caller.verified().map(|it| &it.proof);
        let mut keys = self.administrators().flat_map(|it| self.keys_of(it.uid));
        let locks_out = self.table.security() == v1::Security::Required
            && matches!(proof, Some(Proof::Issuer { issuer, .. }) if ends(issuer))
            && keys.all(|key| key.has_expired(self.asking.now_us));
        if !locks_out {
            return Ok(());
        }
        let why = "you have signed in through this issuer, and no enabled administrator has an access key";
        let advice = "First create one with `dfsctl key create`";
        Err(self.refuse(Code::State, why).advice(advice))
    }

    /// Removes the rows that no longer matter. These facts come first, because the change may set such a row again.
    pub(super) fn drop_expired(&mut self) {
        let keys = self.outdated_signing_keys().into_iter();
        let tokens = self.table.revoked_tokens.iter();
        let tokens = tokens.filter(|token| token.expires_us <= self.asking.now_us);
        let mut facts: Vec<Fact> = keys.map(Fact::SigningKeyRemoved).collect();
        facts.extend(tokens.map(|token| Fact::TokenForgotten(token.id.clone())));
        facts.append(&mut self.facts);
        self.facts = facts;
    }
}
