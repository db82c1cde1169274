//! Verifies tokens of the issuers of OpenID Connect that the table lists, and keeps their public keys.
use super::discovery::{PublicKey, public_keys};
use super::refused;
use super::rejected::{Rejected, malformed, wrong};
use crate::access::{Access, Gate};
use crate::caller::Proof;
use dfs_env::Env;
use dfs_wire::{Code, Refusal, v1};
use jsonwebtoken::dangerous::insecure_decode_claims;
use jsonwebtoken::errors::ErrorKind;
use jsonwebtoken::{Algorithm, Header, Validation};
use parking_lot::Mutex;
use serde_json::Value;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// Only algorithms with public keys: with HMAC, everybody who can verify a token can also sign one.
const ALGORITHMS: [Algorithm; 9] = [
    Algorithm::RS256,
    Algorithm::RS384,
    Algorithm::RS512,
    Algorithm::PS256,
    Algorithm::PS384,
    Algorithm::PS512,
    Algorithm::ES256,
    Algorithm::ES384,
    Algorithm::EdDSA,
];
/// The clock of an issuer may differ this much from that of the cluster.
const LEEWAY_US: u64 = 5 * 60 * 1_000_000;
/// Keys are fetched again after this time, so that a key that the issuer has withdrawn stops working.
const REFRESH_AFTER: Duration = Duration::from_secs(300);
/// Only a token starts a fetch, so keys can be weeks old. After this time, tokens wait until the fetch has ended.
const STALE_AFTER: Duration = Duration::from_secs(600);
/// The shortest time between two fetches. Everybody can send a token that names an unknown key.
const FETCH_PAUSE: Duration = Duration::from_secs(10);
/// Shorter than the pause, so that only one fetch runs for each issuer.
const FETCH_TIMEOUT: Duration = Duration::from_secs(8);
/// A token that names no key is tried with this many. Issuers have two or three while they rotate them.
const KEYS_TRIED_MAX: usize = 4;

/// The keys of each issuer, by its URL. They are fetched when its first token arrives.
#[derive(Default)]
pub(super) struct Issuers(Arc<Mutex<BTreeMap<String, Known>>>);

#[derive(Default)]
struct Known {
    keys: Vec<PublicKey>,
    /// The start of the last fetch.
    asked: Option<Instant>,
    /// True if the last fetch has ended, and has brought the keys.
    is_current: bool,
    /// Tokens wait for the running fetch, because the keys are older than [`STALE_AFTER`].
    is_stale: bool,
}

impl Known {
    /// Notes the start of a fetch, unless the last one began less than `pause` ago. Returns true if it starts.
    fn begin_fetch(&mut self, now: Instant, pause: Duration) -> bool {
        let age = self.asked.map(|asked| now - asked);
        if age.is_some_and(|age| age < pause) {
            return false;
        }
        (self.asked, self.is_current) = (Some(now), false);
        self.is_stale = age.is_some_and(|age| age >= STALE_AFTER);
        true
    }

    /// `None`: the fetch has failed, and the old keys stay in use.
    fn end_fetch(&mut self, keys: Option<Vec<PublicKey>>) {
        self.is_stale = false;
        if let Some(keys) = keys {
            (self.keys, self.is_current) = (keys, true);
        }
    }
}

impl Issuers {
    /// Returns the user that a token names. The caller checks the expiry.
    pub(super) fn verify<'a>(
        &self,
        gate: &Gate,
        access: &'a Access,
        header: &Header,
        text: &str,
    ) -> Result<(&'a v1::User, Proof), Rejected> {
        // These claims only select one of the configured issuers. Its key then verifies them.
        let unverified: Value = insecure_decode_claims(text).map_err(|_| malformed())?;
        let mut issuers = access.table().issuers.iter();
        let issuer = issuers.find(|it| unverified["iss"].as_str() == Some(it.url.as_str()));
        let issuer = issuer.filter(|_| ALGORITHMS.contains(&header.alg));
        let issuer = issuer.ok_or_else(|| wrong("the issuer or algorithm is not accepted"))?;
        let mut validation = Validation::new(header.alg);
        validation.validate_exp = false; // the library would use the clock of this machine
        validation.set_required_spec_claims(&["exp", "iss", "aud"]);
        validation.set_issuer(&[&issuer.url]);
        validation.set_audience(&[&issuer.audience]);
        let keys = self.keys(gate.env(), &issuer.url, header.kid.as_deref())?;
        let claims = verified_claims(text, &keys, &validation)?;
        // The library checks the type of `nbf` only if it also checks the time.
        if !claims["nbf"].is_null() && !claims["nbf"].is_number() {
            return Err(wrong("`nbf` in the token is not a number"));
        }
        let name = user_name(issuer, &claims);
        let time_us = |claim: &str| (claims[claim].as_f64().unwrap_or(0.0) * 1e6) as u64;
        if time_us("nbf") > gate.now_us().saturating_add(LEEWAY_US) {
            let advice = "Check the clocks of the issuer and of the cluster";
            return Err(refused("the token is not valid yet").advice(advice).into());
        }
        let proof = Proof::Issuer {
            url: issuer.url.clone(),
            issuer: issuer.clone(),
            expires_us: time_us("exp").saturating_add(LEEWAY_US),
        };
        let name = name.map_err(wrong)?;
        let unknown = || wrong(format!("the token names {name}, who is no user"));
        Ok((access.user_named(name).ok_or_else(unknown)?, proof))
    }

    /// Returns the keys that may have signed a token. Starts a fetch if there are none, or if they are old.
    fn keys(&self, env: &Env, url: &str, id: Option<&str>) -> Result<Vec<PublicKey>, Refusal> {
        let mut all = self.0.lock();
        let known = all.entry(url.to_owned()).or_default();
        let fitting = known.keys.iter();
        let fitting = fitting.filter(|key| id.is_none() || key.id.as_deref() == id);
        let keys: Vec<PublicKey> = fitting.take(KEYS_TRIED_MAX).cloned().collect();
        let pause = match known.is_current && !keys.is_empty() {
            true => REFRESH_AFTER,
            false => FETCH_PAUSE,
        };
        if known.begin_fetch(env.now(), pause) {
            self.fetch(env, url.to_owned());
        }
        if known.is_stale || (keys.is_empty() && !known.is_current) {
            let why = format!("the cluster has not yet been able to fetch the key from {url}");
            let advice = "Try again. If it lasts, check that the issuer runs; the logs of the cluster have the reason";
            return Err(Refusal::new(Code::NotYet, "cannot check the token", why)
                .because(v1::StateCause::IssuerAway)
                .advice(advice));
        }
        Ok(keys)
    }

    /// Fetches the keys in the background. If that fails, the old ones stay in use.
    fn fetch(&self, env: &Env, url: String) {
        let (all, own) = (self.0.clone(), env.clone());
        env.spawn("keys of an issuer", async move {
            let fetched = own.timeout(FETCH_TIMEOUT, public_keys(&own, &url)).await;
            let fetched = fetched.unwrap_or_else(|_| Err("it did not answer in time".to_owned()));
            if let Err(why) = &fetched {
                tracing::warn!("cannot fetch the keys of the issuer {url}: {why}");
            }
            all.lock().entry(url).or_default().end_fetch(fetched.ok());
        });
    }
}

fn verified_claims(
    text: &str,
    keys: &[PublicKey],
    validation: &Validation,
) -> Result<Value, Rejected> {
    let mut cause = "no key of the issuer has signed the token".to_owned();
    for public in keys {
        let decoded = jsonwebtoken::decode::<Value>(text, &public.key, validation);
        match decoded.map_err(jsonwebtoken::errors::Error::into_kind) {
            Ok(token) => return Ok(token.claims),
            Err(ErrorKind::InvalidAudience) => cause = "the token has another audience".into(),
            Err(ErrorKind::MissingRequiredClaim(claim)) => {
                cause = format!("the token has no valid `{claim}`")
            }
            Err(_) => {}
        }
    }
    Err(wrong(cause))
}

fn user_name<'a>(issuer: &v1::Issuer, claims: &'a Value) -> Result<&'a str, String> {
    let (claim, verified) = (issuer.claim(), &claims["email_verified"]);
    // Many issuers let their users enter any address. Some send the flag as text.
    if claim == "email" && *verified != true && *verified != "true" {
        return Err("`email_verified` in the token is missing or not true".to_owned());
    }
    let name = claims[claim].as_str();
    name.ok_or_else(|| format!("the token has no name in the claim `{claim}`"))
}

#[cfg(test)]
mod tests {
    use super::{Env, Known, REFRESH_AFTER, STALE_AFTER};

    #[test]
    fn an_address_counts_only_if_it_is_verified() {
        let issuer = dfs_wire::v1::Issuer {
            name_claim: "email".into(),
            ..Default::default()
        };
        for (flag, counts) in [
            ("true", true),
            ("\"true\"", true),
            ("\"false\"", false),
            ("null", false),
        ] {
            let claims = format!(r#"{{"email": "a@b", "email_verified": {flag}}}"#);
            let claims = serde_json::from_str(&claims).expect("JSON");
            assert_eq!(super::user_name(&issuer, &claims).is_ok(), counts, "{flag}");
        }
    }

    #[tokio::test]
    async fn tokens_wait_for_a_fetch_only_after_a_long_pause() {
        let (mut known, mut now) = (Known::default(), Env::real().now());
        assert!(known.begin_fetch(now, REFRESH_AFTER));
        known.end_fetch(Some(Vec::new()));
        assert!(!known.begin_fetch(now, REFRESH_AFTER));
        for (pause, waits) in [(REFRESH_AFTER, false), (STALE_AFTER, true)] {
            now += pause;
            assert!(known.begin_fetch(now, REFRESH_AFTER));
            assert_eq!(known.is_stale, waits);
            known.end_fetch(None);
            assert!(!known.is_stale, "the old keys stay in use");
        }
    }
}
