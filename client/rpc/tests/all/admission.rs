//! Tests over loopback which callers each call admits, and when streams end.
use async_trait::async_trait;
use bytes::Bytes;
use dfs_env::Env;
use dfs_keys::Secret;
use dfs_rpc::access::Gate;
use dfs_rpc::caller::Caller;
use dfs_rpc::connector::NodeConnector;
use dfs_rpc::credentials::{Credentials, issue_token};
use dfs_rpc::roles::{Answers, Connector, Materializer, Requests};
use dfs_rpc::serve::{Roles, SharedRoles, serve};
use dfs_rpc::status::{from_status, is_transport};
use dfs_rpc::tls::{Authority, Holder, Identity, SigningRequest, Tls, Validity};
use dfs_wire::v1::admin_request::Op;
use dfs_wire::v1::{Security, UserRole};
use dfs_wire::{Code, DESCRIPTORS, Refusal, v1};
use futures::{StreamExt, stream};
use http_body_util::Full;
use parking_lot::RwLock;
use prost::Message;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;
use tonic::Status;
use tonic::body::Body;
use tonic::transport::{Channel, Endpoint};
use tower::Service;

const HOUR: Duration = Duration::from_secs(3600);
/// The uid of each user is its place in this list.
const ROLES: [UserRole; 4] = [
    UserRole::None,
    UserRole::Observe,
    UserRole::Operate,
    UserRole::Administer,
];

/// The right that a call is expected to need.
#[derive(Clone, Copy, PartialEq)]
enum Needs {
    Nothing,
    SignedIn,
    Role(UserRole),
    Member,
}

const OBSERVE: Needs = Needs::Role(UserRole::Observe);
const OPERATE: Needs = Needs::Role(UserRole::Operate);
const ADMINISTER: Needs = Needs::Role(UserRole::Administer);

/// The right that each method needs if its message is empty.
#[rustfmt::skip]
const METHODS: &[(&str, Needs)] = &[
    ("Admin/Administer", Needs::Member),
    ("Admin/WatchGroup", OBSERVE),
    ("Audit/ReadAudit", ADMINISTER),
    ("Certificates/CreateAuthority", ADMINISTER),
    ("Certificates/Enrol", ADMINISTER),
    ("Certificates/IssueJoinToken", ADMINISTER),
    ("Certificates/IssueUserCertificate", ADMINISTER),
    ("Certificates/Reconnect", OPERATE),
    ("Certificates/RedeemJoinToken", Needs::Nothing),
    ("Certificates/RenewCertificate", Needs::Member),
    ("Certificates/RotateCertificate", OPERATE),
    ("Certificates/ShowCertificate", OBSERVE),
    ("Encryption/RotateMasterKey", ADMINISTER),
    ("Encryption/TellEncryption", OBSERVE),
    ("Figures/TellFigures", OBSERVE),
    ("Handshake/Greet", Needs::Nothing),
    ("LogUnit/Append", Needs::Member),
    ("LogUnit/DeleteExtents", Needs::Member),
    ("LogUnit/Fetch", Needs::Member),
    ("LogUnit/Load", Needs::SignedIn),
    ("LogUnit/MendExtents", Needs::Member),
    ("LogUnit/ReportExtents", Needs::Member),
    ("LogUnit/Scan", ADMINISTER),
    ("LogUnit/ScrubExtents", OPERATE),
    ("LogUnit/Store", Needs::SignedIn),
    ("LogUnit/UnitStatus", Needs::SignedIn),
    ("LogUnit/VerifyLog", ADMINISTER),
    ("Materializer/MaterializerStatus", Needs::SignedIn),
    ("Materializer/Requests", Needs::SignedIn),
    ("Peer/InstallSnapshot", Needs::Member),
    ("Peer/Replicate", Needs::Member),
    ("Peer/TransferLeader", Needs::Member),
    ("Peer/Vote", Needs::Member),
    ("Sequencer/ChangeHistory", Needs::Member),
    ("Sequencer/DrainUnit", OPERATE),
    ("Sequencer/End", Needs::SignedIn),
    ("Sequencer/Ends", Needs::SignedIn),
    ("Sequencer/History", OBSERVE),
    ("Sequencer/KeepAlive", Needs::Member),
    ("Sequencer/MoveLane", Needs::Member),
    ("Sequencer/OpenLane", Needs::Member),
    ("Sequencer/Register", Needs::Member),
    ("Sequencer/RemoveUnit", ADMINISTER),
    ("Sequencer/SequencerStatus", Needs::SignedIn),
    ("Sequencer/Subscribe", ADMINISTER),
    ("Sequencer/Unit", Needs::Member),
    ("SignIn/IdentifyCaller", Needs::SignedIn),
    ("Streams/FollowFeed", Needs::SignedIn),
    ("Streams/Watch", Needs::SignedIn),
    ("Traces/Keep", Needs::SignedIn),
    ("Traces/Spans", OBSERVE),
];

/// Returns all methods, and all kinds of requests that need something else than their method.
fn rows() -> Vec<(&'static str, Vec<u8>, Needs)> {
    let kinds = [
        (Op::GroupStatus(Default::default()), OBSERVE),
        (Op::CaughtUp(Default::default()), OBSERVE),
        (Op::UnitLoss(Default::default()), OBSERVE),
        (Op::NodeLoss(Default::default()), OBSERVE),
        (Op::MoveLeadership(Default::default()), OPERATE),
        (Op::SetRacks(Default::default()), OPERATE),
        (Op::DrainMaterializer(Default::default()), OPERATE),
        (Op::AddLearner(Default::default()), ADMINISTER),
        (Op::Promote(Default::default()), ADMINISTER),
        (Op::Demote(Default::default()), ADMINISTER),
        (Op::RemoveVoter(Default::default()), ADMINISTER),
        (Op::RemoveNode(Default::default()), ADMINISTER),
        (Op::RestoreUnit(Default::default()), ADMINISTER),
        (Op::ConfirmClocks(Default::default()), ADMINISTER),
        (Op::Seat(Default::default()), Needs::Member),
        (Op::ReportRun(Default::default()), Needs::Member),
    ];
    let mut rows: Vec<_> = METHODS.iter().map(|it| (it.0, Vec::new(), it.1)).collect();
    for (op, needs) in kinds {
        let message = v1::AdminRequest { op: Some(op) }.encode_to_vec();
        rows.push(("Admin/Administer", message, needs));
    }
    let progress = v1::DrainUnitRequest {
        only_progress: true,
        ..Default::default()
    };
    rows.push(("Sequencer/DrainUnit", progress.encode_to_vec(), OBSERVE));
    rows
}

/// Keeps each stream open, and never answers.
struct Silent;

#[async_trait]
impl Materializer for Silent {
    async fn requests(
        &self,
        _: &Caller,
        _: Requests<v1::RequestBatch>,
    ) -> Result<Answers<v1::AnswerBatch>, Refusal> {
        Ok(stream::pending().boxed())
    }

    async fn status(&self) -> Result<v1::MaterializerStatusAnswer, Refusal> {
        Ok(v1::MaterializerStatusAnswer::default())
    }
}

/// A process with a certificate, and with a user for each role.
struct Rig {
    gate: Gate,
    address: String,
    ca: String,
    /// The certificates of the process.
    member: Tls,
}

impl Rig {
    async fn without_table() -> Rig {
        let env = Env::real();
        let (gate, now_us) = (Gate::new(env.clone()), env.wall_us());
        gate.set_secret(Secret::random());
        let authority = Authority::create(now_us).expect("a CA");
        let request = SigningRequest::new().expect("a key");
        let validity = Validity {
            now_us,
            lifetime: HOUR,
        };
        let own = authority.sign(request.der(), &Holder::Member, validity);
        let own = own.expect("a certificate") + request.key();
        let (ca, member) = (authority.certificate().to_owned(), Tls::default());
        member.set(Identity::of_member(&ca, &own, now_us).expect("valid"));
        let roles = Roles {
            gate: Some(gate.clone()),
            tls: member.clone(),
            materializer: Some(Arc::new(Silent)),
            ..Roles::default()
        };
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let address = listener.local_addr().expect("bound").to_string();
        let roles = Arc::new(RwLock::new(roles));
        env.spawn("serve", serve(listener, roles, std::future::pending()));
        Rig {
            gate,
            address,
            ca,
            member,
        }
    }

    async fn start(security: Security) -> Rig {
        let rig = Rig::without_table().await;
        rig.change(|table| {
            table.set_security(security);
            table.signing_keys.push(v1::SigningKey::default());
            for (role, uid) in ROLES.into_iter().zip(0u32..) {
                table.users.push(v1::User {
                    name: format!("user{uid}"),
                    uid,
                    role: role as i32,
                    ..v1::User::default()
                });
            }
        });
        rig
    }

    fn change(&self, change: impl FnOnce(&mut v1::Access)) {
        let mut table = self.gate.access().table().clone();
        table.lsn += 1;
        change(&mut table);
        assert!(self.gate.hear(table));
    }

    fn token(&self, uid: usize) -> Credentials {
        let issued = issue_token(&self.gate, &self.gate.access().table().users[uid], HOUR);
        Credentials::Token(issued.expect("a token").text)
    }

    /// Returns a client with TLS.
    fn client(&self, credentials: Option<Credentials>) -> Arc<NodeConnector> {
        let sequencers = vec![self.address.clone()];
        let client = NodeConnector::new(Env::real(), SharedRoles::default(), sequencers);
        client
            .tls()
            .set(Identity::of_client(&self.ca, None).expect("a CA"));
        if let Some(credentials) = credentials {
            client.sign_in(credentials);
        }
        client
    }

    async fn channel(&self, tls: &Tls) -> Channel {
        let endpoint = Endpoint::from_shared(format!("http://{}", self.address));
        let dialled = tls.channel(endpoint.expect("an address"), &self.address);
        dialled.await.expect("it listens")
    }

    async fn stream(&self, client: &NodeConnector) -> Result<Answers<v1::AnswerBatch>, Refusal> {
        let role = client.materializer(&self.address).await?;
        role.requests(Caller::own(), stream::pending().boxed())
            .await
    }

    /// Returns the code with which a stream ends.
    async fn end_of(&self, mut answers: Answers<v1::AnswerBatch>) -> Code {
        let last = self
            .gate
            .env()
            .timeout(Duration::from_secs(5), answers.next());
        let last = last.await.expect("in time").expect("a reason");
        last.expect_err("a refusal").code()
    }
}

/// Sends one message. Returns the status if the call fails at once.
async fn call(
    mut channel: Channel,
    credentials: Option<&Credentials>,
    method: &str,
    message: &[u8],
) -> Option<Status> {
    let length = (message.len() as u32).to_be_bytes();
    let frame = Bytes::from([&[0u8][..], &length[..], message].concat());
    let mut request = hyper::Request::post(format!("/dfs.v1.{method}"))
        .header("content-type", "application/grpc");
    if let Some(credentials) = credentials {
        request = request.header("authorization", credentials.to_header().as_encoded_bytes());
    }
    let request = request
        .body(Body::new(Full::new(frame)))
        .expect("a request");
    let ready = std::future::poll_fn(|cx| channel.poll_ready(cx));
    ready.await.expect("connected");
    let response = channel.call(request).await.expect("an answer");
    Status::from_header_map(response.headers())
}

fn is_refused(method: &str, status: Option<Status>) -> bool {
    let Some(status) = status else { return false };
    assert_ne!(status.code(), tonic::Code::Unimplemented, "{method}");
    let is_denied = from_status(&status, method).code() == Code::Denied;
    if method.starts_with("Peer/") {
        assert!(!is_denied, "a voter would take itself for removed");
        return is_transport(&status);
    }
    is_denied
}

#[test]
fn each_method_has_a_row() {
    let set = prost_types::FileDescriptorSet::decode(DESCRIPTORS).expect("descriptors");
    let mut described = BTreeSet::new();
    for service in set.file.iter().flat_map(|file| &file.service) {
        let methods = service.method.iter();
        described.extend(methods.map(|it| format!("{}/{}", service.name(), it.name())));
    }
    let listed: BTreeSet<String> = METHODS.iter().map(|it| it.0.to_owned()).collect();
    assert_eq!(described, listed);
}

#[tokio::test]
async fn each_call_admits_exactly_the_callers_that_have_what_it_needs() {
    let rig = Rig::start(Security::Required).await;
    let client = rig.channel(&rig.client(None).tls()).await;
    // Each of them may do all that the ones before may do.
    let mut callers = vec![(client.clone(), None)];
    callers.extend((0..ROLES.len()).map(|uid| (client.clone(), Some(rig.token(uid)))));
    callers.push((rig.channel(&rig.member).await, None));
    for (method, message, needs) in rows() {
        let first_admitted = match needs {
            Needs::Nothing => 0,
            Needs::SignedIn => 1,
            Needs::Role(role) => 1 + role as usize,
            Needs::Member => 5,
        };
        for (place, (channel, credentials)) in callers.iter().enumerate() {
            let status = call(channel.clone(), credentials.as_ref(), method, &message).await;
            let refused = is_refused(method, status);
            assert_eq!(
                refused,
                place < first_admitted,
                "{method} {message:?}, caller {place}"
            );
        }
    }
}

#[tokio::test]
async fn the_mode_decides_about_missing_and_wrong_credentials() {
    let rig = Rig::start(Security::Off).await;
    let wrong = Credentials::Token("wrong".into());
    let clients = [None, Some(wrong), Some(rig.token(1))].map(|it| rig.client(it));
    clients[2].speak_for(&Caller::asserted("user3", 3, 3));
    let denied = Err(Code::Denied);
    for (security, expected) in [
        (Security::Off, [Ok(""), Ok(""), Ok("")]),
        (Security::Optional, [Ok(""), denied, Ok("user1")]),
        (Security::Required, [denied, denied, Ok("user1")]),
    ] {
        rig.change(|table| table.set_security(security));
        for (client, expected) in clients.iter().zip(expected) {
            let user = client.identified().await;
            let name = user.as_ref().map(|it| it.name.as_str());
            assert_eq!(name.map_err(Refusal::code), expected, "{security:?}");
        }
    }
}

#[tokio::test]
async fn a_joining_process_admits_only_members_until_it_knows_the_mode() {
    const STATUS: &str = "Materializer/MaterializerStatus";
    let rig = Rig::without_table().await;
    let stranger = rig.channel(&Tls::default()).await;
    let ask = || call(stranger.clone(), None, STATUS, &[]);
    rig.gate.set_joining(true);
    let refused = from_status(&ask().await.expect("refused"), STATUS);
    assert_eq!(refused.code(), Code::Unavailable);
    let member = rig.channel(&rig.member).await;
    assert!(call(member, None, STATUS, &[]).await.is_none());
    rig.gate.set_joining(false);
    assert!(ask().await.is_none(), "the cluster has no table");
    rig.gate.set_joining(true);
    rig.change(|table| table.set_security(Security::Optional));
    assert!(ask().await.is_none(), "the table admits strangers");
}

#[tokio::test]
async fn credentials_count_only_over_tls() {
    let rig = Rig::start(Security::Optional).await;
    let plain = NodeConnector::new(Env::real(), SharedRoles::default(), Vec::new());
    plain.sign_in(rig.token(3));
    let refusal = rig.stream(&plain).await.err().expect("refused");
    assert!(refusal.get().why.contains("never sent"), "{refusal}");
    let channel = rig.channel(&Tls::default()).await;
    let status = call(channel, Some(&rig.token(3)), "Sequencer/End", &[]).await;
    assert!(is_refused("Sequencer/End", status));
}

#[tokio::test]
async fn streams_end_when_their_callers_are_no_longer_admitted() {
    let rig = Rig::start(Security::Optional).await;
    let clients = [None, Some(rig.token(0)), Some(rig.token(1))].map(|it| rig.client(it));
    let stranger = rig.stream(&clients[0]).await.expect("admitted");
    let revoked = rig.stream(&clients[1]).await.expect("admitted");
    let expiring = rig.stream(&clients[2]).await.expect("admitted");
    rig.change(|table| table.users[0].generation += 1);
    assert_eq!(rig.end_of(revoked).await, Code::Denied);
    rig.change(|table| table.set_security(Security::Required));
    assert_eq!(rig.end_of(stranger).await, Code::Unavailable);
    let again = rig.stream(&clients[0]).await.err();
    assert_eq!(again.map(|it| it.code()), Some(Code::Denied));
    // A member without a certificate is asked to connect again.
    clients[0].speak_for(&Caller::member(2));
    let again = rig.stream(&clients[0]).await.err();
    assert_eq!(again.map(|it| it.code()), Some(Code::Unavailable));
    rig.gate
        .hear_time(rig.gate.now_us() + 2 * HOUR.as_micros() as u64);
    assert_eq!(rig.end_of(expiring).await, Code::Denied);
}

#[tokio::test]
async fn the_end_of_a_revoked_stream_and_the_next_attempt_are_audited() {
    let rig = Rig::start(Security::Required).await;
    let dir = tempfile::tempdir().expect("a directory");
    dfs_rpc::audit::start(rig.gate.env(), &rig.gate, dir.path().to_owned()).await;
    let client = rig.client(Some(rig.token(0)));
    let answers = rig.stream(&client).await.expect("admitted");
    rig.change(|table| table.users[0].generation += 1);
    assert_eq!(rig.end_of(answers).await, Code::Denied);
    let answer = client.identified().await.expect_err("revoked");
    assert_eq!(answer.get().why, "they are wrong, or were revoked");
    dfs_rpc::audit::flush(&rig.gate).await;
    let text = std::fs::read_to_string(dir.path().join("refused-000001.jsonl")).expect("written");
    assert_eq!(text.lines().count(), 2, "{text}");
    for line in text.lines() {
        assert!(line.contains("user0") && line.contains("revoked"), "{line}");
    }
    assert!(text.contains("the token "), "{text}");
}

#[tokio::test]
async fn a_caller_without_credentials_is_refused_before_its_message_is_read() {
    let rig = Rig::start(Security::Required).await;
    let channel = rig.channel(&Tls::default()).await;
    // These bytes are no valid message, so a service that read them would answer with another code.
    for (method, _) in METHODS.iter().filter(|it| it.1 != Needs::Nothing) {
        let status = call(channel.clone(), None, method, &[0xff; 64]).await;
        assert!(is_refused(method, status), "{method}");
    }
    for (length, is_greeted) in [(1 << 10, true), (20 << 10, false)] {
        let greeting = v1::Greeting {
            protocol: dfs_wire::limits::PROTOCOL_VERSION,
            role: "x".repeat(length),
            ..Default::default()
        };
        let status = call(
            channel.clone(),
            None,
            "Handshake/Greet",
            &greeting.encode_to_vec(),
        )
        .await;
        assert_eq!(status.is_none(), is_greeted, "{status:?}");
    }
}
