//! Tests the audit stream on a simulated disk.
use super::files::{FILES_MAX, Files, name, numbers};
use super::queue::QUEUE_BYTES_MAX;
use super::{Read, address_of, event, page, read, read_page, refused, start, verified_actor};
use crate::access::Gate;
use crate::caller::{Caller, Proof, Verified};
use dfs_env::sim::SimWorld;
use dfs_env::{Env, OpenMode};
use dfs_wire::v1::{self, AuditEvent, AuditKind, AuditPage, AuditRequest};
use dfs_wire::{Code, Refusal};
use prost::Message;

const KEY: &str = "ABCDEFGHIJ0123456789";

fn table(lsn: u64, security: v1::Security, audits_reads: bool) -> v1::Access {
    v1::Access {
        lsn,
        security: security as i32,
        audits_reads,
        ..v1::Access::default()
    }
}

async fn started(env: &Env) -> Gate {
    let gate = Gate::new(env.clone());
    gate.hear(table(1, v1::Security::Required, false));
    start(env, &gate, "audit".into()).await;
    gate
}

fn alice(gate: &Gate, address: &str) -> Caller {
    let verified = Verified {
        user: v1::User {
            name: "alice".into(),
            ..v1::User::default()
        },
        proof: Proof::AccessKey { id: KEY.into() },
        gate: gate.clone(),
        lsn: 1,
    };
    Caller::of_user(verified, address.parse().ok())
}

fn denied(what: &str) -> Refusal {
    Refusal::new(Code::Denied, what, "mode 0700")
}

/// Reads all pages as one.
async fn all(gate: &Gate, kind: AuditKind) -> AuditPage {
    let mut request = AuditRequest {
        kind: kind as i32,
        ..AuditRequest::default()
    };
    let mut all = AuditPage::default();
    loop {
        let page = read_page(gate, &request).await.unwrap();
        all.events.extend(page.events);
        all.lost += page.lost;
        request.from = page.next;
        if request.from.is_none() {
            return all;
        }
    }
}

#[test]
fn a_record_names_proof_and_address_in_few_bytes() {
    SimWorld::run(1, |world| async move {
        let gate = Gate::new(world.node("a"));
        for address in ["10.0.0.7:40312", "[2001:db8::1]:7", ""] {
            let actor = verified_actor(&alice(&gate, address)).unwrap();
            assert_eq!(address_of(&actor), address.parse().ok());
            assert_eq!(actor.proof(), v1::ProofKind::AccessKey);
            assert_eq!(actor.key_id, KEY);
            assert!(actor.encoded_len() <= 46);
        }
        assert_eq!(verified_actor(&Caller::asserted("alice", 1, 1)), None);
    });
}

#[test]
fn the_table_decides_which_events_are_written() {
    SimWorld::run(1, |world| async move {
        let gate = started(&world.node("a")).await;
        let caller = alice(&gate, "10.0.0.7:4");
        let modes = [
            table(2, v1::Security::Off, true),
            table(3, v1::Security::Optional, false),
            table(4, v1::Security::Required, true),
        ];
        for table in modes {
            let (lsn, path) = (table.lsn, &v1::Path::default());
            gate.hear(table);
            refused(&gate, &caller, "stat", &denied(&format!("/{lsn}")));
            let action = "list";
            read(&gate, &caller, Read { action, path, lsn });
        }
        let refusals = all(&gate, AuditKind::Refused).await.events;
        let objects: Vec<&str> = refusals.iter().map(|it| it.object.as_str()).collect();
        assert_eq!(objects, ["/3", "/4"]);
        let first = &refusals[0];
        let who = [&first.user, &first.proof, &first.key_id, &first.address];
        assert_eq!(who.map(String::as_str), ["alice", "key", KEY, "10.0.0.7:4"]);
        let reads = all(&gate, AuditKind::Read).await.events;
        assert_eq!(reads.iter().map(|it| it.lsn).collect::<Vec<_>>(), [4]);
    });
}

#[test]
fn text_from_users_stays_text() {
    SimWorld::run(1, |world| async move {
        let gate = started(&world.node("a")).await;
        let odd = "x\"}\n{\"time_us\":1,\"dropped\":9}\n\u{1b}[2J";
        let long = "é\0".repeat(10_000);
        refused(&gate, &Caller::asserted(odd, 1, 1), "stat", &denied(&long));
        let page = all(&gate, AuditKind::Refused).await;
        assert_eq!((page.events.len(), page.lost), (1, 0));
        let event = &page.events[0];
        assert_eq!((&*event.user, &*event.proof), (odd, "claimed"));
        assert!(event.object.len() < 5000 && event.object.ends_with('…'));
    });
}

#[test]
fn events_that_find_no_room_are_counted() {
    SimWorld::run(1, |world| async move {
        let gate = started(&world.node("a")).await;
        let (caller, large) = (alice(&gate, ""), denied(&"x".repeat(4096)));
        let count = QUEUE_BYTES_MAX / 4096;
        for _ in 0..count {
            refused(&gate, &caller, "stat", &large);
        }
        let page = all(&gate, AuditKind::Refused).await;
        assert!(page.lost > 0 && page.events.len() > count / 2);
        assert_eq!(page.events.len() + page.lost as usize, count);
    });
}

#[test]
fn a_full_disk_loses_events_and_says_so_later() {
    SimWorld::run(1, |world| async move {
        let gate = started(&world.node("a")).await;
        let caller = alice(&gate, "");
        world.disk("a", "audit").set_capacity(1 << 20);
        refused(&gate, &caller, "stat", &denied("/a"));
        let page = all(&gate, AuditKind::Refused).await;
        assert_eq!((page.events.len(), page.lost), (0, 1));
        world.disk("a", "audit").set_capacity(1 << 30);
        refused(&gate, &caller, "stat", &denied("/b"));
        let page = all(&gate, AuditKind::Refused).await;
        assert_eq!((page.events.len(), page.lost), (1, 1));
    });
}

fn line(time_us: u64) -> String {
    let event = AuditEvent {
        time_us,
        ..AuditEvent::default()
    };
    event::to_line(AuditKind::Refused, &event)
}

fn times(page: &AuditPage) -> Vec<u64> {
    page.events.iter().map(|event| event.time_us).collect()
}

#[test]
fn old_files_are_deleted_and_a_reader_hears_of_it() {
    SimWorld::run(1, |world| async move {
        let kind = AuditKind::Refused;
        let two_lines = 2 * line(10).len() as u64;
        let mut files = Files::new(world.node("a"), "audit".into(), two_lines);
        let lines: Vec<String> = (10..30).map(line).collect();
        files.append(kind, &lines).await.unwrap();
        let disk = files.existing().await.unwrap().unwrap();
        assert_eq!(numbers(&*disk, kind).await.unwrap().len() as u64, FILES_MAX);
        let since = |since_us| AuditRequest {
            since_us,
            ..AuditRequest::default()
        };
        let first = page::read(&*disk, &since(11), 99).await.unwrap();
        assert_eq!((first.kept_since_us, times(&first)), (14, vec![14, 15]));
        let later = page::read(&*disk, &since(25), 99).await.unwrap();
        assert_eq!((later.kept_since_us, times(&later)), (0, vec![25]));
        let short = page::read(&*disk, &since(0), 14).await.unwrap();
        assert_eq!((times(&short), short.next), (vec![14], None));
    });
}

#[test]
fn half_a_line_does_not_damage_the_next() {
    SimWorld::run(1, |world| async move {
        let kind = AuditKind::Refused;
        let mut files = Files::new(world.node("a"), "audit".into(), 1 << 20);
        files.append(kind, &[line(1), line(2)]).await.unwrap();
        let disk = files.existing().await.unwrap().unwrap();
        let file = disk.open(&name(kind, 1), OpenMode::Existing).await.unwrap();
        file.set_len(line(1).len() as u64 + 9).await.unwrap();
        files.append(kind, &[line(3)]).await.unwrap();
        let request = AuditRequest::default();
        let page = page::read(&*disk, &request, 99).await.unwrap();
        assert_eq!((times(&page), page.lost), (vec![1, 3], 1));
    });
}
