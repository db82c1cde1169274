//! TLS over loopback: joining, renewing, both kinds of connections on one port, and what is refused.
use dfs_env::Env;
use dfs_rpc::access::Gate;
use dfs_rpc::connector::NodeConnector;
use dfs_rpc::serve::{SharedRoles, serve};
use dfs_rpc::tls::{
    Authority, CertificateFiles, Holder, JoinToken, Keyring, KeyringConfig, RemoteCertificates,
    SecurityDirectory, SigningRequest, Validity,
};
use dfs_wire::{Code, Refusal, v1};
use std::os::unix::fs::PermissionsExt;
use std::sync::Arc;
use std::time::Duration;
use tempfile::TempDir;
use tokio::io::AsyncReadExt;
use tokio::net::{TcpListener, TcpStream};

const HOUR: Duration = Duration::from_secs(3600);

/// A process without roles.
struct Member {
    dir: TempDir,
    address: String,
    roles: SharedRoles,
    connector: Arc<NodeConnector>,
}

async fn start(config: KeyringConfig, sequencers: Vec<String>) -> Result<Member, Refusal> {
    start_in(
        tempfile::tempdir().expect("a directory"),
        config,
        sequencers,
    )
    .await
}

async fn start_in(
    dir: TempDir,
    config: KeyringConfig,
    sequencers: Vec<String>,
) -> Result<Member, Refusal> {
    let (env, roles) = (Env::real(), SharedRoles::default());
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let address = listener.local_addr().expect("bound").to_string();
    let connector = NodeConnector::new(env.clone(), roles.clone(), sequencers);
    let config = KeyringConfig {
        dir: dir.path().into(),
        address: address.clone(),
        lifetime: HOUR,
        ..config
    };
    Keyring::open(&env, config, &roles, &connector).await?;
    let serving = serve(listener, roles.clone(), std::future::pending());
    env.spawn("serve", serving);
    Ok(Member {
        dir,
        address,
        roles,
        connector,
    })
}

async fn founder() -> Member {
    let config = KeyringConfig {
        is_sequencer: true,
        needs_tls: true,
        is_founder: true,
        ..KeyringConfig::default()
    };
    start(config, Vec::new()).await.expect("it founds")
}

async fn without_certificate() -> Member {
    let started = start(KeyringConfig::default(), Vec::new()).await;
    started.expect("it starts")
}

fn for_an_hour(now_us: u64) -> Validity {
    let lifetime = HOUR;
    Validity { now_us, lifetime }
}

fn client(files: Option<CertificateFiles>) -> Arc<NodeConnector> {
    let connector = NodeConnector::new(Env::real(), SharedRoles::default(), Vec::new());
    if let Some(files) = files {
        connector.tls().set(files.of_client().expect("usable"));
    }
    connector
}

fn why<T>(result: Result<T, Refusal>) -> String {
    result.err().expect("it is refused").get().why.clone()
}

impl Member {
    fn directory(&self) -> SecurityDirectory {
        SecurityDirectory::of(self.dir.path())
    }

    fn only_ca(&self) -> CertificateFiles {
        CertificateFiles {
            certificate: None,
            ..self.directory().files()
        }
    }

    fn gate(&self) -> Gate {
        self.roles.read().gate.clone().expect("it has one")
    }

    fn token(&self) -> String {
        let validity = for_an_hour(Env::real().wall_us());
        self.directory().join_token(validity).expect("issued").token
    }

    async fn joined_by(&self, token: String) -> Result<Member, Refusal> {
        let config = KeyringConfig {
            token: Some(JoinToken::from(token)),
            ..KeyringConfig::default()
        };
        start(config, vec![self.address.clone()]).await
    }

    async fn asked_by(&self, connector: &NodeConnector) -> Result<RemoteCertificates, Refusal> {
        connector.certificates(&self.address).await
    }
}

#[tokio::test]
async fn a_member_joins_and_renews_while_its_connections_stay_open() {
    let first = founder().await;
    let second = first.joined_by(first.token()).await.expect("it joins");
    let secret = |member: &Member| *member.gate().secret().expect("it has it").expose();
    assert_eq!(secret(&first), secret(&second));
    let mode = |name: &str| {
        let found = std::fs::metadata(second.dir.path().join(name));
        found.expect("there").permissions().mode() & 0o777
    };
    assert_eq!((mode("security"), mode("security/secret")), (0o700, 0o600));

    let open = second.asked_by(&first.connector).await.expect("connected");
    let before = open.state().await.expect("shown");
    assert!(open.is_encrypted() && !before.has_ca_key);
    let after = open.rotate().await.expect("renewed");
    assert_ne!(before.serial, after.serial);
    assert_eq!(open.state().await.expect("still open").serial, after.serial);
    assert!(second.asked_by(&first.connector).await.is_ok());
}

fn copy_without(member: &Member, lost: &[&str]) -> tempfile::TempDir {
    let dir = tempfile::tempdir().expect("a directory");
    std::fs::create_dir(dir.path().join("security")).expect("made");
    let files = member.directory().own_files().into_iter();
    for file in files.filter(|it| !lost.iter().any(|name| it.ends_with(name))) {
        let name = file.strip_prefix(member.dir.path()).expect("it is there");
        std::fs::copy(&file, dir.path().join(name)).expect("copied");
    }
    dir
}

#[tokio::test]
async fn a_lost_secret_is_fetched_and_never_made_again() {
    let first = founder().await;
    let second = first.joined_by(first.token()).await.expect("it joins");
    let without = async |member: &Member, lost: &[&str], sequencers| {
        let dir = copy_without(member, lost);
        let started = start_in(dir, KeyringConfig::default(), sequencers).await;
        started.expect("it starts")
    };
    let asked = async |member: &Member| member.asked_by(&first.connector).await.expect("connected");
    let right = asked(&first)
        .await
        .state()
        .await
        .expect("shown")
        .secret_fingerprint;
    assert!(!right.is_empty());

    let member = without(&second, &["secret"], vec![first.address.clone()]).await;
    let (service, env) = (asked(&member).await, Env::real());
    let fetched =
        async { while service.state().await.expect("shown").secret_fingerprint != right {} };
    env.timeout(Duration::from_secs(30), Box::pin(fetched))
        .await
        .expect("it is fetched");
    assert!(member.dir.path().join("security/secret").is_file());

    for lost in [&["secret"][..], &["secret", "member.pem"]] {
        let issuer = without(&first, lost, Vec::new()).await;
        let state = asked(&issuer).await.rotate().await.expect("renewed");
        assert!(!state.has_secret, "{lost:?}");
    }
}

#[tokio::test]
async fn a_missing_or_damaged_ca_is_named_by_its_path() {
    let first = founder().await;
    for text in [None, Some("no certificate")] {
        let dir = copy_without(&first, &["ca.pem"]);
        let path = dir.path().join("security/ca.pem");
        if let Some(text) = text {
            std::fs::write(&path, text).expect("written");
        }
        let started = start_in(dir, KeyringConfig::default(), Vec::new()).await;
        let said = started.err().expect("refused").to_string();
        assert!(said.contains(&path.display().to_string()), "{said}");
    }
}

#[tokio::test]
async fn a_new_member_requires_credentials_before_it_has_registered() {
    let first = founder().await;
    first.gate().hear(v1::Access {
        lsn: 1,
        security: v1::Security::Required as i32,
        ..v1::Access::default()
    });
    let second = first.joined_by(first.token()).await.expect("it joins");
    let stranger = client(Some(first.only_ca()));
    let asked = second.asked_by(&stranger).await.expect("connected");
    assert!(why(asked.state().await).contains("requires them"));
}

#[tokio::test]
async fn a_promoted_sequencer_inherits_the_ca_or_is_refused() {
    let first = founder().await;
    let second = first.joined_by(first.token()).await.expect("it joins");
    let dir = tempfile::tempdir().expect("a directory");
    let heir = SecurityDirectory::of(dir.path());
    assert!(why(heir.inherit(&[second.directory()])).contains("the key of its CA"));
    assert!(!dir.path().join("security").exists());
    let both = [first.directory(), second.directory()];
    heir.inherit(&both).expect("one has the key");
    for name in ["security/ca.pem", "security/ca-key.pem", "security/secret"] {
        let read = |dir: &TempDir| std::fs::read(dir.path().join(name)).expect("there");
        assert!(read(&dir) == read(&first.dir), "{name}");
    }
}

#[tokio::test]
async fn wrong_used_and_expired_tokens_have_different_reasons() {
    let first = founder().await;
    let token = first.token();
    let mut wrong = token.clone();
    let at = wrong.len() - 5;
    let other = if wrong[at..].starts_with('A') {
        "B"
    } else {
        "A"
    };
    wrong.replace_range(at..=at, other);
    assert!(why(first.joined_by(wrong).await).contains("it is wrong"));
    assert!(why(first.joined_by("dfsjoin1.".into()).await).contains("incomplete"));
    let old = first.directory().join_token(for_an_hour(0));
    assert!(why(first.joined_by(old.expect("issued").token).await).contains("expired"));
    assert!(first.joined_by(token.clone()).await.is_ok());
    assert!(why(first.joined_by(token).await).contains("has used it"));
}

#[tokio::test]
async fn a_refused_join_token_is_audited_without_its_text() {
    let first = founder().await;
    let (gate, dir) = (first.gate(), first.dir.path().join("audit"));
    gate.hear(v1::Access {
        lsn: 1,
        security: v1::Security::Required as i32,
        ..v1::Access::default()
    });
    dfs_rpc::audit::start(gate.env(), &gate, dir.clone()).await;
    let old = first.directory().join_token(for_an_hour(0));
    let old = old.expect("issued").token;
    assert!(why(first.joined_by(old.clone()).await).contains("expired"));
    dfs_rpc::audit::flush(&gate).await;
    let text = std::fs::read_to_string(dir.join("refused-000001.jsonl")).expect("written");
    assert!(
        text.contains("join the cluster") && text.contains("expired"),
        "{text}"
    );
    assert!(!text.contains(&old), "{text}");
}

#[tokio::test]
async fn certificates_of_another_cluster_are_refused_on_both_sides() {
    let (one, other) = (founder().await, founder().await);
    let refusal = one.asked_by(&other.connector).await.err().expect("refused");
    assert_eq!(refusal.code(), Code::Mismatch);
    assert!(refusal.get().why.contains("another cluster"), "{refusal}");
    let mixed = client(Some(CertificateFiles {
        ca: one.only_ca().ca,
        ..other.directory().files()
    }));
    let refusal = one.asked_by(&mixed).await.err().expect("refused");
    assert_eq!(refusal.code(), Code::Denied);
    assert!(refusal.get().why.contains("another cluster"), "{refusal}");
}

#[tokio::test]
async fn a_user_signs_in_with_a_certificate_and_never_gets_the_secret() {
    let first = founder().await;
    let alice = v1::User {
        name: "alice".into(),
        uid: 7,
        gids: vec![7],
        role: v1::UserRole::Administer as i32,
        ..v1::User::default()
    };
    first.gate().hear(v1::Access {
        lsn: 1,
        security: v1::Security::Required as i32,
        users: vec![alice],
        ..v1::Access::default()
    });
    let key = SigningRequest::new().expect("a key");
    let request = v1::UserCertificateRequest {
        user: "alice".into(),
        signing_request: key.der().to_vec().into(),
        lifetime_us: HOUR.as_micros() as u64,
        access_lsn: 1,
    };
    let member = first.asked_by(&first.connector).await.expect("connected");
    let issued = member.user_certificate(request).await.expect("issued");
    let file = first.dir.path().join("alice.pem");
    std::fs::write(&file, issued.certificate + key.key()).expect("written");
    let alice = client(Some(CertificateFiles {
        certificate: Some(file),
        ..first.only_ca()
    }));
    let alice = first.asked_by(&alice).await.expect("connected");
    assert!(alice.state().await.expect("shown").caller_has_signed_in);
    let secret = alice.renew(v1::EnrolmentRequest::default()).await;
    assert!(why(secret).contains("certificate of a member"));
}

#[tokio::test]
async fn plain_text_is_used_only_until_it_is_ruled_out() {
    let (first, late) = (founder().await, without_certificate().await);
    let (plain, trusting) = (client(None), client(Some(first.only_ca())));
    let open = first.asked_by(&plain).await.expect("connected");
    assert!(!open.is_encrypted() && open.state().await.is_ok());
    for connector in [&trusting, &first.connector] {
        assert!(why(late.asked_by(connector).await).contains("does not speak TLS"));
    }

    let second = first.joined_by(first.token()).await.expect("it joins");
    let fallen_back = late.asked_by(&second.connector).await.expect("connected");
    assert!(!fallen_back.is_encrypted());
    second.gate().hear(v1::Access {
        lsn: 1,
        security: v1::Security::Required as i32,
        ..v1::Access::default()
    });
    let closed = async { while fallen_back.state().await.is_ok() {} };
    let env = Env::real();
    let closed = env.timeout(Duration::from_secs(30), Box::pin(closed)).await;
    assert!(closed.is_ok());
    assert!(why(late.asked_by(&second.connector).await).contains("does not speak TLS"));

    let request = v1::EnrolRequest {
        token: first.token(),
        secret_from: String::new(),
    };
    let running = late.asked_by(&plain).await.expect("connected");
    assert!(running.enrol(request).await.expect("enrolled").has_secret);
    let now = late.asked_by(&second.connector).await.expect("connected");
    assert!(now.is_encrypted());
}

#[tokio::test]
async fn the_files_of_an_external_ca_are_read_again() {
    let now_us = Env::real().wall_us();
    let authority = Authority::create(now_us).expect("a CA");
    let dir = tempfile::tempdir().expect("a directory");
    let write = |name: &str, text: &str| {
        std::fs::write(dir.path().join(name), text).expect("written");
        dir.path().join(name)
    };
    let issue = || {
        let request = SigningRequest::new().expect("a key");
        let signed = authority.sign(request.der(), &Holder::Member, for_an_hour(now_us));
        CertificateFiles {
            ca: write("ca", authority.certificate()),
            certificate: Some(write("own", &signed.expect("signed"))),
            key: Some(write("key", request.key())),
        }
    };
    let config = KeyringConfig {
        external: Some(issue()),
        is_sequencer: true,
        ..KeyringConfig::default()
    };
    let one = start(config.clone(), Vec::new()).await.expect("it starts");
    let other = start(config, Vec::new()).await.expect("it starts");
    let asked = one.asked_by(&other.connector).await.expect("connected");
    let before = asked.create_authority().await.expect("it has a secret");
    assert!(before.is_external && before.has_secret && !before.has_ca_key);
    let request = v1::EnrolRequest {
        token: String::new(),
        secret_from: one.address.clone(),
    };
    let second = other.asked_by(&one.connector).await.expect("connected");
    assert!(second.enrol(request).await.expect("enrolled").has_secret);

    issue();
    assert_ne!(asked.rotate().await.expect("read").serial, before.serial);
    write("key", "half of a file");
    assert!(why(asked.rotate().await).contains("key"));
    assert!(one.asked_by(&other.connector).await.is_ok());
}

#[tokio::test]
async fn one_address_has_a_limited_number_of_handshakes_in_flight() {
    let first = founder().await;
    let mut waiting = Vec::new();
    for _ in 0..=128 {
        waiting.push(TcpStream::connect(&first.address).await.expect("connected"));
    }
    let ends = waiting.iter_mut().map(|socket| Box::pin(socket.read_u8()));
    let env = Env::real();
    // The others end only after their time of 5 s.
    let ended = env.timeout(Duration::from_secs(4), futures::future::select_all(ends));
    assert!(ended.await.expect("one is closed").0.is_err());
}
