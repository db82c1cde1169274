//! Tests the search for files that lack copies or shards (FOLD-B19).
use super::*;

/// Returns all pages as one.
async fn search(client: &mut Client) -> Result<v1::Found, Refusal> {
    let mut all = v1::Found::default();
    loop {
        let asked = v1::SearchRequest {
            from: all.next.take(),
            ..v1::SearchRequest::default()
        };
        let answer = client.ask(request(Op::Search(Box::new(asked)))).await?;
        let Some(Body::Found(mut page)) = answer.body else {
            panic!("files")
        };
        all.files.append(&mut page.files);
        all.unknown_files += page.unknown_files;
        (all.next, all.doubts) = (page.next, page.doubts);
        if all.next.is_none() {
            return Ok(all);
        }
    }
}

async fn until_found(depot: &Depot, what: &str, is: impl Fn(&v1::Found) -> bool) -> v1::Found {
    let found = async |depot: &Depot| search(&mut depot.node.client().await).await.unwrap();
    depot
        .until(what, async |it: &Depot| is(&found(it).await))
        .await;
    found(depot).await
}

#[test]
fn exactly_the_files_that_lack_copies_are_found() {
    SimWorld::run(2201, |world| async move {
        let mut depot = Depot::with(&world, replicated(2), 2).await;
        let mut ids = Vec::new();
        for _ in 0..9 {
            ids.push(depot.put().await);
        }
        let healthy = until_found(&depot, "known", |it| it.doubts.is_empty()).await;
        assert_eq!(healthy, v1::Found::default());
        // Reading these files would take several pages, so no file was read.
        let first = depot.client.ask(request(Op::Search(Box::default()))).await;
        assert_eq!(first.unwrap().body, Some(Body::Found(Box::default())));

        *depot.stocks.mends.lock() = false;
        depot.stocks.set(1, ids[2], LENGTH, Damaged);
        depot.stocks.set(2, ids[7], LENGTH, Gone);
        let found = until_found(&depot, "two files", |it| it.files.len() == 2).await;
        let (damaged, missing) = (&found.files[0], &found.files[1]);
        assert_eq!([&damaged.path[..], &missing.path[..]], [b"f3", b"f8"]);
        assert_eq!(damaged.damaged_units, [1]);
        assert_eq!(missing.missing_units, [2]);
        assert_eq!((missing.intact, missing.wanted, missing.to_read), (1, 2, 1));

        let away = v1::UnitRef {
            live: false,
            ..unit(1)
        };
        depot.cluster.set_units(vec![away, unit(2)]);
        // A new leader of the sequencers may only not have heard the unit yet.
        let members = depot.cluster.members.clone();
        let set_new = |is_new| members.send_modify(|it| Arc::make_mut(it).awaits_members = is_new);
        set_new(true);
        let refused = search(&mut depot.client).await.unwrap_err();
        assert_eq!(refused.code(), Code::Busy);
        set_new(false);
        let found = search(&mut depot.client).await.unwrap();
        let intact: Vec<u32> = found.files.iter().map(|it| it.intact).collect();
        assert_eq!(intact, [1, 1, 1, 1, 1, 1, 1, 0, 1]);
        assert!(found.files.iter().all(|it| it.away_units == [1]));

        let replica = depot.cluster.start(2).await;
        replica.applied(depot.node.digest().await.0).await;
        let refused = search(&mut replica.client().await).await.unwrap_err();
        assert_eq!(refused.code(), Code::Moved);
    });
}

/// The list of a unit names 100 extents in tests.
#[test]
fn files_beyond_the_list_of_lacking_extents_are_not_called_healthy() {
    SimWorld::run(2202, |world| async move {
        let mut depot = Depot::with(&world, replicated(2), 2).await;
        for _ in 0..120 {
            depot.put().await;
        }
        depot.is_compared().await;
        *depot.stocks.mends.lock() = false;
        depot.stocks.restart(1, Stock::new());
        let found = until_found(&depot, "listed", |it| it.files.len() == 100).await;
        assert_eq!(found.unknown_files, 20);
        assert!(found.doubts[0].starts_with("unit 1 lacks 20 more extents"));
    });
}
