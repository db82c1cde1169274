//! Tests which part of an answer is cached if the settings changed after the question.
use super::*;
use std::sync::atomic::{AtomicU64, Ordering};
use tokio::sync::Notify;

/// The first answer waits until the test releases it. Each answer names another group.
#[derive(Default)]
struct Turning {
    epoch: AtomicU64,
    asked: AtomicU64,
    let_go: Notify,
}

#[async_trait::async_trait]
impl Placer for Turning {
    async fn place(
        &self,
        _: Option<v1::Redundancy>,
        _: Vec<u64>,
    ) -> Result<v1::Placement, Refusal> {
        let group = self.asked.fetch_add(1, Ordering::Relaxed) + 1;
        if group == 1 {
            self.let_go.notified().await;
        }
        let group = v1::Group {
            group,
            ..v1::Group::default()
        };
        Ok(v1::Placement {
            groups: vec![group],
            ..v1::Placement::default()
        })
    }

    async fn groups(&self, _: Vec<u64>) -> Result<v1::Placement, Refusal> {
        Ok(v1::Placement::default())
    }

    fn epoch(&self) -> u64 {
        self.epoch.load(Ordering::Relaxed)
    }

    async fn next_extent(&self) -> Result<v1::ExtentId, Refusal> {
        Ok(v1::ExtentId::default())
    }
}

#[tokio::test]
async fn an_answer_of_an_old_epoch_is_used_once_and_not_kept() {
    let placer = Arc::new(Turning::default());
    let cache = PlacementCache::new(Env::real(), placer.clone());
    let health = Health::new(Env::real());
    let open = async || {
        let found = cache.open(None, &[], &health).await;
        found.map(|found| found.group.group)
    };
    let meanwhile = async {
        placer.epoch.store(1, Ordering::Relaxed);
        let new = open().await;
        placer.let_go.notify_one();
        new
    };
    let (old, new) = futures::join!(open(), meanwhile);
    assert_eq!((old, new), (Ok(1), Ok(2)));
    assert_eq!(open().await, Ok(2), "what was asked for under the new one");
    assert_eq!(placer.asked.load(Ordering::Relaxed), 2);
}

/// A placer that knows every group.
struct All;

#[async_trait::async_trait]
impl Placer for All {
    async fn place(
        &self,
        _: Option<v1::Redundancy>,
        _: Vec<u64>,
    ) -> Result<v1::Placement, Refusal> {
        Ok(v1::Placement::default())
    }

    async fn groups(&self, groups: Vec<u64>) -> Result<v1::Placement, Refusal> {
        let groups = groups.into_iter().map(|group| v1::Group {
            group,
            ..v1::Group::default()
        });
        Ok(v1::Placement {
            groups: groups.collect(),
            ..v1::Placement::default()
        })
    }

    async fn next_extent(&self) -> Result<v1::ExtentId, Refusal> {
        Ok(v1::ExtentId::default())
    }
}

#[tokio::test]
async fn old_groups_are_found_however_many_newer_ones_are_known() {
    let cache = PlacementCache::new(Env::real(), Arc::new(All));
    for group in (1..=GROUPS_MAX as u64 + 2).rev() {
        let found = cache.holders(group, false).await;
        assert_eq!(found.map(|found| found.group.group), Ok(group));
    }
}

#[tokio::test]
async fn a_refused_capability_leaves_the_unit_well() {
    let health = Health::new(Env::real());
    let units = [v1::UnitRef {
        unit_id: 1,
        live: true,
        ..v1::UnitRef::default()
    }];
    for (code, unwell) in [(Code::Denied, 0), (Code::NotYet, 0), (Code::Unavailable, 1)] {
        health.refused(1, &Refusal::new(code, "a load", "a test"));
        assert_eq!(health.unwell(&units), unwell, "{code:?}");
    }
}

/// A placer that offers the groups 1 to 4.
struct Four;

#[async_trait::async_trait]
impl Placer for Four {
    async fn place(
        &self,
        _: Option<v1::Redundancy>,
        _: Vec<u64>,
    ) -> Result<v1::Placement, Refusal> {
        All.groups(vec![1, 2, 3, 4]).await
    }

    async fn groups(&self, groups: Vec<u64>) -> Result<v1::Placement, Refusal> {
        All.groups(groups).await
    }

    async fn next_extent(&self) -> Result<v1::ExtentId, Refusal> {
        All.next_extent().await
    }
}

/// The chance that no client begins with a certain group is 10^-25.
#[tokio::test(start_paused = true)]
async fn clients_begin_with_any_group_and_then_take_each_in_turn() {
    let health = Health::new(Env::real());
    let mut firsts = std::collections::BTreeSet::new();
    for _ in 0..200 {
        let cache = PlacementCache::new(Env::real(), Arc::new(Four));
        let first = cache.open(None, &[], &health).await.unwrap().group.group;
        let second = cache.open(None, &[], &health).await.unwrap().group.group;
        assert_eq!(second, first % 4 + 1);
        firsts.insert(first);
    }
    assert_eq!(firsts.len(), 4);
}

/// Offers each group once. Its unit is away when somebody asks for the group again.
#[derive(Default)]
struct Leaving(AtomicU64);

fn on_one_unit(group: u64, live: bool) -> v1::Placement {
    let unit_id = group;
    v1::Placement {
        groups: vec![v1::Group {
            group,
            unit_ids: vec![unit_id],
            ..v1::Group::default()
        }],
        units: vec![v1::UnitRef {
            unit_id,
            live,
            ..v1::UnitRef::default()
        }],
        ..v1::Placement::default()
    }
}

#[async_trait::async_trait]
impl Placer for Leaving {
    async fn place(
        &self,
        _: Option<v1::Redundancy>,
        _: Vec<u64>,
    ) -> Result<v1::Placement, Refusal> {
        Ok(on_one_unit(
            self.0.fetch_add(1, Ordering::Relaxed) + 1,
            true,
        ))
    }

    async fn groups(&self, groups: Vec<u64>) -> Result<v1::Placement, Refusal> {
        Ok(on_one_unit(groups[0], false))
    }

    async fn next_extent(&self) -> Result<v1::ExtentId, Refusal> {
        Ok(v1::ExtentId::default())
    }
}

#[tokio::test]
async fn a_writer_gets_no_group_in_which_a_reader_has_missed_a_unit() {
    let cache = PlacementCache::new(Env::real(), Arc::new(Leaving::default()));
    let health = Health::new(Env::real());
    let open = async || cache.open(None, &[], &health).await.unwrap().group.group;
    assert_eq!([open().await, open().await], [1, 1]);
    cache.holders(1, true).await.unwrap();
    assert_eq!(open().await, 2);
}
