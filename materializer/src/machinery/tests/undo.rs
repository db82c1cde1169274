//! Tests undo with real roles: pages from a replica, steps to the primary (FOLD-U2, FOLD-U3).
use super::formats::{in_force, says, uses};
use super::*;
use dfs_log::SharedLog;
use dfs_wire::format::FORMAT;
use std::time::Duration;

const OPERATION: v1::OperationId = v1::OperationId {
    after_lsn: 0,
    nonce: 7,
};

/// Returns all steps of `OPERATION`, and the number of their pages.
async fn list(client: &mut Client) -> Result<(Vec<v1::UndoStep>, usize), Refusal> {
    let (mut steps, mut before) = (Vec::new(), None);
    let mut pages = 0;
    loop {
        let asked = v1::UndoListRequest {
            from_lsn: 1,
            before,
            records: 1,
            operation: Some(OPERATION),
            ..v1::UndoListRequest::default()
        };
        let answer = client.ask(request(Op::UndoList(Box::new(asked)))).await?;
        let Some(Body::UndoPage(page)) = answer.body else {
            panic!("{answer:?}");
        };
        steps.extend(page.steps);
        (before, pages) = (page.next, pages + 1);
        if before.is_none() {
            return Ok((steps, pages));
        }
    }
}

async fn send(client: &mut Client, seq: u64, steps: &[v1::UndoStep]) -> Result<v1::Done, Refusal> {
    let steps = steps.iter().filter_map(|step| step.id).collect();
    let undo = v1::mutate::Op::Undo(v1::Undo { steps });
    match client.mutate(1, seq, undo).await?.body {
        Some(Body::Done(done)) => Ok(done),
        other => panic!("{other:?}"),
    }
}

#[test]
fn only_the_records_of_the_operation_are_undone() {
    SimWorld::run(2451, |world| async move {
        let mut cluster = Cluster::new(&world);
        let primary = cluster.start(1).await;
        primary.is("primary").await;
        let replica = cluster.start(2).await;
        says(&cluster, 1, FORMAT);
        says(&cluster, 2, FORMAT);
        in_force(&cluster, FORMAT);
        uses(&primary, FORMAT).await;
        let mut client = primary.client().await;
        client.open_session(7).await;
        for seq in 1..=80 {
            let mut asked = client.mutation(0, seq, create(&format!("f{seq}"), b"x"));
            if let Some(Op::Mutate(mutate)) = &mut asked.op {
                mutate.operation = (seq != 40).then_some(OPERATION);
            }
            client.ask(asked).await.unwrap();
        }
        replica.applied(primary.digest().await.0).await;
        let mut reader = replica.client().await;
        let (steps, pages) = list(&mut reader).await.unwrap();
        assert_eq!((steps.len(), pages), (79, 2));
        assert_eq!(steps[0].path_after, "/f80");

        let oldest_first = [steps[1].clone(), steps[0].clone()];
        let refusal = send(&mut client, 1, &oldest_first).await.unwrap_err();
        assert_eq!(refusal.code(), Code::Invalid);
        for (seq, outcome) in [(2, v1::UndoOutcome::Undone), (3, v1::UndoOutcome::Already)] {
            let done = send(&mut client, seq, &steps).await.unwrap();
            assert_eq!((done.entries, done.undo_outcome()), (79, outcome));
        }
        assert_eq!(reader.names("", None).await.unwrap(), ["f40"]);
        let (steps, _) = list(&mut reader).await.unwrap();
        assert!(steps.iter().all(|step| step.is_undone));

        cluster.log.trim(3);
        let trimmed = list(&mut reader).await.unwrap_err();
        assert_eq!(trimmed.code(), Code::Trimmed);
        assert!(trimmed.get().advice.contains("--at"), "{trimmed}");
    });
}

/// FOLD-X9
#[test]
fn the_log_is_kept_from_the_floor_on_until_a_person_or_a_full_disk_needs_the_trim() {
    SimWorld::run(2452, |world| async move {
        let (mut cluster, _shelf) = super::snapshots::cluster(&world, 0);
        cluster.snapshots = SnapshotPolicy::default();
        let node = cluster.start(1).await;
        node.is("primary").await;
        says(&cluster, 1, FORMAT);
        in_force(&cluster, FORMAT);
        uses(&node, FORMAT).await;
        let log = cluster.log.clone();
        let pinned = async || log.history().await.unwrap().pins.first().map(|it| it.lsn);
        let reaches = async |lsn: u64| {
            for _ in 0..600 {
                if pinned().await == Some(lsn) {
                    return;
                }
                node.env.sleep(Duration::from_millis(100)).await;
            }
            panic!("the pin is at {:?}, not at {lsn}", pinned().await);
        };
        let mut client = node.client().await;
        client.open_session(7).await;
        // FOLD-B6b: the unit reports no extents, so the start must be over before it has any.
        let forget = |until_lsn| request(Op::ForgetHistory(v1::ForgetHistory { until_lsn }));
        let mut attempts = 0;
        while let Err(refusal) = client.ask(forget(1)).await {
            attempts += 1;
            assert!(attempts < 600, "{refusal}");
            node.env.sleep(Duration::from_millis(100)).await;
        }
        let mut lsns = Vec::new();
        for seq in 1..=3 {
            let made = create(&format!("f{seq}"), b"x");
            client.mutate(0, seq, made).await.unwrap();
            let asked = Op::TakeSnapshot(v1::TakeSnapshot { keeps_log: true });
            match client.ask(request(asked)).await.unwrap().body {
                Some(Body::Snapshot(made)) => lsns.push(made.lsn),
                other => panic!("{other:?}"),
            }
            assert_eq!(pinned().await, (seq > 1).then_some(1));
        }
        client.ask(forget(lsns[0])).await.unwrap();
        reaches(lsns[0]).await;

        let asked = client.snapshot().await.unwrap();
        assert_eq!(pinned().await, Some(lsns[2]));
        let kept = Op::TakeSnapshot(v1::TakeSnapshot { keeps_log: true });
        client.ask(request(kept)).await.unwrap();
        assert_eq!(pinned().await, Some(lsns[2]));
        cluster.set_units(vec![v1::UnitRef {
            total_bytes: 1 << 30,
            available_bytes: 1 << 20,
            ..super::shelf::unit()
        }]);
        reaches(asked.lsn).await;
    });
}
