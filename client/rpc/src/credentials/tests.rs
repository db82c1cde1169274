//! Tests which credentials prove a user, and when they stop doing so.
use super::{Credentials, Verifier, issue_token, new_access_key, user_of_certificate};
use crate::access::Gate;
use crate::tls::Presented;
use dfs_env::Env;
use dfs_keys::Secret;
use dfs_wire::{Code, Refusal, v1};
use jsonwebtoken::jwk::Jwk;
use jsonwebtoken::{Algorithm, EncodingKey, Header};
use serde_json::{Value, json};
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpListener;

const HOUR: Duration = Duration::from_secs(3600);
const HOUR_US: u64 = 3_600_000_000;

fn wrong() -> Refusal {
    super::rejected::malformed().answer
}

/// A cluster with the user alice.
struct Rig {
    gate: Gate,
    verifier: Verifier,
}

impl Rig {
    fn new() -> Rig {
        let rig = Rig {
            gate: Gate::new(Env::real()),
            verifier: Verifier::default(),
        };
        rig.gate.set_secret(Secret::random());
        rig.change(|table| {
            table.signing_keys.push(v1::SigningKey::default());
            table.users.push(v1::User {
                name: "alice".into(),
                uid: 7,
                ..v1::User::default()
            });
        });
        rig
    }

    fn change(&self, change: impl FnOnce(&mut v1::Access)) {
        let mut table = self.gate.access().table().clone();
        table.lsn += 1;
        change(&mut table);
        assert!(self.gate.hear(table));
    }

    fn key(&self, expires_us: u64) -> Credentials {
        let (key, secret) = new_access_key(&self.gate, 7, expires_us).expect("a key");
        let id = key.id.clone();
        assert_eq!((id.len(), secret.len()), (20, 40));
        self.change(|table| table.keys.push(key));
        Credentials::AccessKey { id, secret }
    }

    fn token(&self) -> Credentials {
        let issued = issue_token(&self.gate, &self.gate.access().table().users[0], HOUR);
        Credentials::Token(issued.expect("a token").text)
    }

    fn name(&self, credentials: &Credentials) -> Result<String, Refusal> {
        let header = credentials.to_header();
        let caller = self.verifier.user_of(&self.gate, header.as_encoded_bytes());
        Ok(caller.map_err(|it| it.answer)?.name().to_owned())
    }

    /// Returns the user and the cause that administrators learn.
    fn cause(&self, credentials: &Credentials) -> String {
        let header = credentials.to_header();
        let caller = self.verifier.user_of(&self.gate, header.as_encoded_bytes());
        let rejected = caller.expect_err("they are wrong");
        format!("{}: {}", rejected.user.unwrap_or_default(), rejected.cause)
    }

    #[track_caller]
    fn accepts(&self, credentials: &Credentials) {
        assert_eq!(self.name(credentials), Ok("alice".to_owned()));
    }

    #[track_caller]
    fn refuses(&self, credentials: &Credentials) {
        assert_eq!(self.name(credentials), Err(wrong()));
    }
}

#[tokio::test]
async fn wrong_credentials_all_get_the_same_answer() {
    let (rig, other) = (Rig::new(), Rig::new());
    let key = rig.key(0);
    rig.accepts(&key);
    let id = rig.gate.access().table().keys[0].id.clone();
    let secret = "0".repeat(40);
    rig.refuses(&Credentials::AccessKey { id, secret });
    rig.refuses(&other.key(0));
    rig.refuses(&other.token());
    for text in ["", "a.b.c", "two\nlines"] {
        rig.refuses(&Credentials::Token(text.into()));
    }
    rig.change(|table| table.users[0].is_disabled = true);
    rig.refuses(&key);
    assert_eq!(rig.cause(&key), "alice: the user is disabled");
}

#[tokio::test]
async fn the_cause_names_a_revoked_key_and_never_its_secret() {
    let rig = Rig::new();
    let key = rig.key(0);
    rig.change(|table| table.keys.clear());
    let Credentials::AccessKey { id, secret } = key.clone() else {
        panic!("it is a key")
    };
    assert!(rig.cause(&key).contains(&id));
    let swapped = Credentials::AccessKey {
        id: secret.clone(),
        secret: id,
    };
    assert!(!rig.cause(&swapped).contains(&secret));
}

#[tokio::test]
async fn cached_credentials_end_with_the_table_that_allowed_them() {
    let changes: [fn(&mut v1::Access); 3] = [
        |table| table.users[0].generation += 1,
        |table| table.users.clear(),
        |table| table.signing_keys[0].id += 1,
    ];
    for change in changes {
        let rig = Rig::new();
        let token = rig.token();
        rig.accepts(&token);
        rig.change(change);
        rig.refuses(&token);
    }
    let rig = Rig::new();
    let issued = issue_token(&rig.gate, &rig.gate.access().table().users[0], HOUR);
    let issued = issued.expect("a token");
    let (key, token) = (rig.key(0), Credentials::Token(issued.text));
    rig.accepts(&key);
    rig.accepts(&token);
    let (id, expires_us) = (issued.id, issued.expires_us);
    rig.change(|table| {
        table
            .revoked_tokens
            .push(v1::RevokedToken { id, expires_us })
    });
    rig.change(|table| table.keys.clear());
    rig.refuses(&key);
    rig.refuses(&token);
    rig.accepts(&rig.token());
}

#[tokio::test]
async fn the_time_of_the_sequencer_decides_about_expiry() {
    let rig = Rig::new();
    rig.gate.hear_time(HOUR_US); // in 1970, long before the time of this machine
    let both = [rig.key(2 * HOUR_US), rig.token()];
    both.iter().for_each(|it| rig.accepts(it));
    rig.gate.hear_time(3 * HOUR_US);
    for credentials in &both {
        let refusal = rig.name(credentials).expect_err("expired");
        assert_eq!(refusal.get().why, "they have expired");
    }
}

#[tokio::test]
async fn a_certificate_proves_one_generation_of_a_user() {
    let rig = Rig::new();
    let uid = |presented: Presented| {
        user_of_certificate(&rig.gate, &presented)
            .map(|user| user.map(|it| it.uid()))
            .map_err(|it| it.answer)
    };
    let expires_us = u64::MAX;
    let user = |generation| Presented::User {
        uid: 7,
        generation,
        expires_us,
    };
    let named = |name: &str| Presented::Named {
        name: name.into(),
        expires_us,
    };
    assert_eq!(uid(user(0)), Ok(Some(7)));
    assert_eq!(uid(user(1)), Err(wrong()));
    assert_eq!(uid(named("alice")), Ok(Some(7)));
    assert_eq!(uid(named("bob")), Err(wrong()));
    assert_eq!(uid(Presented::Anonymous), Ok(None));
}

fn issuer_key() -> EncodingKey {
    let pair = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).expect("a key");
    EncodingKey::from_ec_der(&pair.serialize_der())
}

/// Starts an issuer on loopback, and returns its URL. It answers both questions with the same document.
async fn start_issuer(env: &Env, key: &EncodingKey) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let url = format!("http://{}", listener.local_addr().expect("bound"));
    let key = Jwk::from_encoding_key(key, Algorithm::ES256).expect("a public key");
    let keys = json!([{ "kty": "unknown" }, key]);
    let body =
        json!({ "issuer": url, "jwks_uri": format!("{url}/keys"), "keys": keys }).to_string();
    let answer = format!(
        "HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n{body}",
        body.len()
    );
    env.spawn("issuer", async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            let (reading, mut writing) = stream.split();
            let mut lines = BufReader::new(reading).lines();
            let mut has_agent = false;
            loop {
                match lines.next_line().await.expect("a line") {
                    Some(line) if !line.is_empty() => has_agent |= line.starts_with("user-agent:"),
                    _ => break,
                }
            }
            let answer = match has_agent {
                true => answer.as_str(),
                false => "HTTP/1.1 403 Forbidden\r\ncontent-length: 0\r\n\r\n",
            };
            writing.write_all(answer.as_bytes()).await.expect("sent");
        }
    });
    url
}

#[tokio::test]
async fn tokens_of_a_configured_issuer_are_accepted() {
    let (rig, key) = (Rig::new(), issuer_key());
    let env = rig.gate.env();
    let url = start_issuer(env, &key).await;
    let now = rig.gate.now_us() / 1_000_000;
    let signed = |key: &EncodingKey, claim: &str, value: Value| {
        let mut claims = json!({ "iss": url, "aud": "dfs", "sub": "alice", "exp": now + 600 });
        claims[claim] = value;
        let text = jsonwebtoken::encode(&Header::new(Algorithm::ES256), &claims, key);
        Credentials::Token(text.expect("signed"))
    };
    let right = signed(&key, "nbf", json!(now));
    rig.refuses(&right);
    rig.change(|table| {
        table.issuers.push(v1::Issuer {
            url: url.clone(),
            audience: "dfs".into(),
            ..v1::Issuer::default()
        });
    });
    let fetched = async {
        while rig.name(&right).is_err_and(|it| it.code() == Code::NotYet) {
            env.sleep(Duration::from_millis(5)).await;
        }
    };
    env.timeout(Duration::from_secs(10), fetched)
        .await
        .expect("in time");
    rig.accepts(&right);
    rig.accepts(&signed(&key, "exp", json!(now - 120)));
    rig.accepts(&signed(&key, "nbf", json!(now + 120)));
    for (claim, time) in [("exp", now - 900), ("nbf", now + 900)] {
        let refusal = rig.name(&signed(&key, claim, json!(time)));
        assert_eq!(
            refusal.map_err(|it| it.code()),
            Err(Code::Denied),
            "{claim}"
        );
    }
    for claim in ["iss", "aud", "sub", "exp"] {
        rig.refuses(&signed(&key, claim, json!("other")));
        rig.refuses(&signed(&key, claim, Value::Null));
    }
    let cause = |claim| rig.cause(&signed(&key, claim, json!("other")));
    assert_eq!(cause("aud"), ": the token has another audience");
    assert_eq!(cause("sub"), ": the token names other, who is no user");
    rig.refuses(&signed(&key, "nbf", json!("tomorrow")));
    rig.refuses(&signed(&issuer_key(), "nbf", json!(now)));
    // A stream that is open renews its caller, and sends no token again.
    let header = right.to_header();
    let open = rig
        .verifier
        .user_of(&rig.gate, header.as_bytes())
        .expect("accepted");
    rig.change(|table| table.issuers[0].name_claim = "sub".into());
    open.renewed().expect("this is the default");
    rig.change(|table| table.issuers[0].audience = "other".into());
    assert!(open.renewed().is_err_and(|it| it.is_of_sign_in()));
    rig.change(|table| table.issuers.clear());
    rig.refuses(&right);
}
