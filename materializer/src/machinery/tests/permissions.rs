//! Tests grants, sessions, roles and the past for verified users, through streams (FOLD-M4 to FOLD-M7).
use super::*;
use crate::permit::tests::commands::{change, gate, user};
use dfs_rpc::access::Gate;
use dfs_wire::v1::view::View as Wanted;

/// A user with a stream and a session.
struct User {
    client: Client,
    seq: u64,
}

impl User {
    async fn new(node: &Node, gate: &Gate, name: &str) -> User {
        let (requests, incoming) = mpsc::channel(64);
        let caller = user(gate, name);
        let answers = node.role.requests(&caller, tokio_stream(incoming)).await;
        let mut client = Client {
            requests,
            answers: answers.unwrap(),
            ..node.client().await
        };
        client.open_session(name.as_bytes()[0]).await;
        User { client, seq: 0 }
    }

    async fn run(&mut self, command: &str) -> Result<v1::Answer, Refusal> {
        self.send(change(command), &[]).await
    }

    async fn send(
        &mut self,
        op: v1::mutate::Op,
        grants: &[v1::Grant],
    ) -> Result<v1::Answer, Refusal> {
        self.seq += 1;
        let mut request = self.client.mutation(0, self.seq, op);
        request.grants = grants.to_vec();
        self.client.ask(request).await
    }

    async fn read(&mut self, path: &str, lsn: u64) -> Result<v1::Answer, Refusal> {
        let stat = v1::StatRequest {
            path: Some(at(path)),
            view: Some(then(lsn)),
            with_content: true,
            ..v1::StatRequest::default()
        };
        self.client.ask(request(Op::Stat(stat))).await
    }
}

fn then(lsn: u64) -> v1::View {
    v1::View {
        view: Some(Wanted::AtLsn(lsn)),
    }
}

/// Starts a primary whose root directory is open to all.
async fn start(cluster: &mut Cluster) -> (Node, Gate) {
    let node = cluster.start(1).await;
    node.is("primary").await;
    let gate = gate(cluster.world.node("users"));
    let mut root = User::new(&node, &gate, "root").await;
    root.run("chmod / 777").await.unwrap();
    (node, gate)
}

const DENIED: Option<Code> = Some(Code::Denied);

#[test]
fn a_grant_outlasts_the_mode_but_serves_only_its_user_and_its_file() {
    SimWorld::run(230, |world| async move {
        let mut cluster = Cluster::new(&world);
        let (node, gate) = start(&mut cluster).await;
        let mut alice = User::new(&node, &gate, "alice").await;
        let mut bob = User::new(&node, &gate, "bob").await;
        alice.run("put /other 444").await.unwrap();
        let grants = alice.run("put /f 444").await.unwrap().grants;
        alice.seq -= 1;
        let retried = alice.run("put /f 444").await.unwrap().grants;
        assert_eq!((grants.len(), retried[0].inode), (1, grants[0].inode));
        let append = || change("append /f");
        assert_eq!(code(&alice.send(append(), &[]).await), DENIED);
        assert_eq!(code(&alice.send(append(), &grants).await), None);
        assert_eq!(code(&bob.send(append(), &grants).await), DENIED);
        let other = alice.send(change("append /other"), &grants).await;
        assert_eq!(code(&other), DENIED);
        // It is renewed when it is used, and ends when it is not.
        let hours = |hours: u64| grants[0].expires_us - 12 * 3_600_000_000 + hours * 3_600_000_000;
        gate.hear_time(hours(11));
        let renewed = alice.send(append(), &grants).await.unwrap().grants;
        gate.hear_time(hours(13));
        assert_eq!(code(&alice.send(append(), &grants).await), DENIED);
        assert_eq!(code(&alice.send(append(), &renewed).await), None);
        let dry_run = Op::Plan(Box::new(crate::alone::op(change("put /new"))));
        let planned = alice.client.ask(request(dry_run)).await.unwrap();
        assert!(planned.grants.is_empty());
    });
}

#[test]
fn a_grant_is_accepted_after_a_failover() {
    SimWorld::run(233, |world| async move {
        let mut cluster = Cluster::new(&world);
        let (first, gate) = start(&mut cluster).await;
        let second = cluster.start(2).await;
        let mut alice = User::new(&first, &gate, "alice").await;
        let made = alice.run("put /f 444").await.unwrap();
        second.applied(made.lsn).await;
        first.env.sleep(std::time::Duration::from_secs(1)).await; // the second becomes a replica
        world.crash("node 1");
        cluster.set_gone(1, true);
        second.is("primary").await;
        // The same nonce gives the same session, so its slot goes on.
        let seq = alice.seq;
        let mut alice = User::new(&second, &gate, "alice").await;
        alice.seq = seq;
        let append = || change("append /f");
        assert_eq!(code(&alice.send(append(), &[]).await), DENIED);
        assert_eq!(code(&alice.send(append(), &made.grants).await), None);
    });
}

#[test]
fn sessions_and_roles_are_checked_and_a_revoked_stream_ends() {
    SimWorld::run(231, |world| async move {
        let mut cluster = Cluster::new(&world);
        let (node, gate) = start(&mut cluster).await;
        let mut alice = User::new(&node, &gate, "alice").await;
        let mut bob = User::new(&node, &gate, "bob").await;
        alice.run("put /f").await.unwrap();
        let session = alice.client.session.session;
        let client_nonce = vec![b'a'; 16].into();
        for asked in [
            alice.client.mutation(0, 1, change("put /f")),
            alice.client.mutation(1, 1, change("put /g")),
            request(Op::KeepSession(v1::KeepSession { session })),
            request(Op::CloseSession(v1::CloseSession { session })),
            request(Op::OpenSession(v1::OpenSession { client_nonce })),
            request(Op::Digest(v1::DigestRequest::default())),
            request(Op::Search(Box::default())),
            request(Op::TakeSnapshot(v1::TakeSnapshot::default())),
            request(Op::ForgetHistory(v1::ForgetHistory { until_lsn: 1 })),
        ] {
            let answer = bob.client.ask(asked.clone()).await;
            assert_eq!(code(&answer), DENIED, "{asked:?}");
        }
        let caller = user(&gate, "bob");
        let mut table = gate.access().table().clone();
        table.lsn += 1;
        table.users[1].generation += 1;
        gate.hear(table);
        assert_eq!(code(&bob.run("put /b").await), Some(Code::Unavailable));
        let again = node
            .role
            .requests(&caller, futures::stream::empty().boxed());
        assert_eq!(again.await.err().map(|it| it.code()), DENIED);
        assert_eq!(code(&alice.run("put /a").await), None);
    });
}

#[test]
fn the_feed_has_only_the_names_that_its_user_may_list() {
    SimWorld::run(234, |world| async move {
        let mut cluster = Cluster::new(&world);
        let (node, gate) = start(&mut cluster).await;
        let mut alice = User::new(&node, &gate, "alice").await;
        let mut bob = User::new(&node, &gate, "bob").await;
        let lsn = alice.run("mkdir /own 700").await.unwrap().lsn;
        alice.run("put /own/f").await.unwrap();
        let feed = |path: &str| {
            request(Op::Feed(Box::new(v1::FeedRequest {
                path: Some(at(path)),
                from: Some(v1::FeedCursor {
                    lsn,
                    ..v1::FeedCursor::default()
                }),
                ..v1::FeedRequest::default()
            })))
        };
        assert_eq!(code(&bob.client.ask(feed("/own")).await), DENIED);
        for (reader, count) in [(&mut alice, 2), (&mut bob, 1)] {
            let answer = reader.client.ask(feed("/")).await.unwrap();
            let Some(Body::Feed(page)) = answer.body else {
                panic!("{answer:?}");
            };
            assert_eq!(page.events.len(), count);
        }
    });
}

#[test]
fn the_past_of_a_renamed_file_needs_its_permissions_of_today() {
    SimWorld::run(232, |world| async move {
        let mut cluster = Cluster::new(&world);
        let (node, gate) = start(&mut cluster).await;
        let mut alice = User::new(&node, &gate, "alice").await;
        let mut bob = User::new(&node, &gate, "bob").await;
        for command in ["put /open", "put /closed", "put /hidden", "put /removed"] {
            alice.run(command).await.unwrap();
        }
        let lsn = alice.run("mkdir /own 700").await.unwrap().lsn;
        for command in [
            "mv /open /open2",
            "mv /closed /closed2",
            "chmod /closed2 600",
            "mv /hidden /own/hidden",
            "rm /removed",
        ] {
            alice.run(command).await.unwrap();
        }
        for (file, expected) in [
            ("/open", None),
            ("/closed", DENIED),
            ("/hidden", DENIED),
            ("/removed", None),
        ] {
            let mut copy = change(&format!("cp {file} /copy"));
            if let v1::mutate::Op::Copy(copy) = &mut copy {
                copy.from_view = Some(then(lsn));
            }
            assert_eq!(code(&bob.send(copy, &[]).await), expected, "{file}");
            assert_eq!(code(&bob.read(file, lsn).await), expected, "{file}");
        }
    });
}
