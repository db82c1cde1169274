//! Tests undo with real roles: pages from a replica, steps to the primary (FOLD-U2, FOLD-U3).
use super::formats::{in_force, says, uses};
use super::*;
use dfs_wire::format::FORMAT;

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
