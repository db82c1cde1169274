//! Stores and loads extents for the role itself: those of snapshots, and merged ones. The node's own loop provides the
//! session and the groups. When a snapshot is loaded, its list names the groups.
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use dfs_env::Task;
use dfs_extents::{Extents, ExtentsConfig, Placer};
use dfs_wire::{Code, Refusal, v1};

use crate::control::Duty;
use crate::control::placing::{self, Units};
use crate::machinery::hub::RoleHub;
use crate::machinery::open::view_failed;
use crate::machinery::streams::Body;
use crate::shard::{Answered, Work};
use crate::state;
use crate::view::ViewError;

/// The time limit for a placement, which is a plan or an answer of the node's own loop.
const ASK_MAX: Duration = Duration::from_secs(30);
/// The maximum number of bytes that are being sent to units or received from them: two extents in each direction, in
/// addition to the chunk that is being made or read.
const BYTES_ON_THE_WAY: u64 = 16 << 20;

/// The session is renewed several times within the shortest useful lease.
const KEEP_EVERY: Duration = Duration::from_secs(3);

/// A session of the primary itself. It keeps the extents that are stored in it until a record names them.
pub(super) struct OwnSession {
    hub: Arc<RoleHub>,
    pub(super) id: u64,
    keeping: Task<()>,
}

impl OwnSession {
    pub(super) async fn open(hub: &Arc<RoleHub>) -> Result<OwnSession, Refusal> {
        let nonce = hub.env.random_u128().to_be_bytes().to_vec();
        let open = v1::OpenSession {
            client_nonce: nonce.into(),
        };
        let Body::Session(granted) = ask(hub, Work::OpenSession(open)).await?.body else {
            return Err(Refusal::new(Code::Unavailable, "session", "no answer"));
        };
        Ok(OwnSession {
            hub: hub.clone(),
            id: granted.session,
            keeping: hub
                .env
                .spawn("keep session", keep(hub.clone(), granted.session)),
        })
    }

    /// Call this only once, because it numbers the extents from 1. `in_reserve`: the units are full, so that their reserved
    /// space is used.
    pub(super) fn extents(&self, in_reserve: bool) -> Result<Extents, Refusal> {
        let placer = Own {
            hub: self.hub.clone(),
            session: self.id,
            given: AtomicU64::new(0),
            in_reserve,
        };
        extents(&self.hub, Arc::new(placer), in_reserve)
    }

    pub(super) async fn close(self) {
        self.keeping.abort();
        let _ = ask(&self.hub, Work::CloseSession(self.id)).await; // otherwise the session expires
    }
}

async fn keep(hub: Arc<RoleHub>, session: u64) {
    loop {
        hub.env.sleep(KEEP_EVERY).await;
        if ask(&hub, Work::KeepSession(session)).await.is_err() {
            return; // if the session expires, the record will be void
        }
    }
}

pub(super) async fn ask(hub: &RoleHub, work: Work) -> Result<Answered, Refusal> {
    hub.ask_loop(work, hub.env.now() + ASK_MAX).await
}

pub(super) fn extents(
    hub: &RoleHub,
    placer: Arc<dyn Placer>,
    privileged: bool,
) -> Result<Extents, Refusal> {
    let why = "this materializer knows no log units";
    let units = hub.units.clone();
    let units =
        units.ok_or_else(|| Refusal::new(Code::State, "storing or loading extents", why))?;
    let config = ExtentsConfig {
        write_bytes: BYTES_ON_THE_WAY,
        ahead_bytes: BYTES_ON_THE_WAY,
        privileged,
        ..ExtentsConfig::default()
    };
    Ok(Extents::new(hub.env.clone(), units, placer, config))
}

/// The groups that a primary writes to, in its own session.
struct Own {
    hub: Arc<RoleHub>,
    session: u64,
    given: AtomicU64,
    in_reserve: bool,
}

#[async_trait]
impl Placer for Own {
    async fn place(
        &self,
        redundancy: Option<v1::Redundancy>,
        failed_groups: Vec<u64>,
    ) -> Result<v1::Placement, Refusal> {
        if self.in_reserve {
            return place_in_reserve(&self.hub, redundancy, &failed_groups).await;
        }
        let place = v1::Place {
            redundancy,
            failed_groups,
            ..v1::Place::default()
        };
        match ask(&self.hub, Work::Place(place)).await?.body {
            Body::Placement(placement) => Ok(placement),
            _ => Err(Refusal::new(Code::Unavailable, "placement", "no answer")),
        }
    }

    async fn groups(&self, ids: Vec<u64>) -> Result<v1::Placement, Refusal> {
        Ok(placement(&self.hub, known(&self.hub, ids).await?))
    }

    async fn next_extent(&self) -> Result<v1::ExtentId, Refusal> {
        let counter = self.given.fetch_add(1, Ordering::Relaxed) + 1;
        let session = self.session;
        Ok(v1::ExtentId { session, counter })
    }
}

/// The groups as the list of a snapshot names them. The addresses come from Members.
pub(super) struct Listed {
    pub(super) hub: Arc<RoleHub>,
    pub(super) groups: Vec<v1::Group>,
}

#[async_trait]
impl Placer for Listed {
    async fn place(
        &self,
        _: Option<v1::Redundancy>,
        _: Vec<u64>,
    ) -> Result<v1::Placement, Refusal> {
        Err(only_loads())
    }

    async fn groups(&self, ids: Vec<u64>) -> Result<v1::Placement, Refusal> {
        let wanted = |group: &&v1::Group| ids.contains(&group.group);
        let groups = self.groups.iter().filter(wanted).cloned().collect();
        Ok(placement(&self.hub, groups))
    }

    async fn next_extent(&self) -> Result<v1::ExtentId, Refusal> {
        Err(only_loads())
    }
}

/// Finds open groups whose units are available, whether they are full or not. Opens a group if there is none.
pub(super) async fn place_in_reserve(
    hub: &RoleHub,
    rule: Option<v1::Redundancy>,
    failed: &[u64],
) -> Result<v1::Placement, Refusal> {
    let mut opened = false;
    loop {
        let newest = hub.published.newest()?;
        let read = hub.on_store(move || {
            let redundancy = state::settings(&*newest)?.redundancy;
            Ok::<_, ViewError>((state::groups(&*newest)?, redundancy))
        });
        let (groups, usual) = read.await?.map_err(view_failed)?;
        let Some(rule) = rule.or(usual) else {
            let why = "the cluster names no redundancy";
            return Err(Refusal::new(Code::Invalid, "placement", why));
        };
        let members = hub.members();
        let units = Units::new(&members).with_full();
        let usable = placing::offered(&groups, &rule, &units, failed);
        if !usable.is_empty() || opened {
            return Ok(placement(hub, usable));
        }
        let group = placing::new_group(&groups, &rule, &units)?;
        let open = Work::Control(Duty::OpenGroup(group));
        ask(hub, open).await?;
        opened = true;
    }
}

/// Reads these groups from the node's own state. Unknown groups are left out.
pub(super) async fn known(hub: &RoleHub, ids: Vec<u64>) -> Result<Vec<v1::Group>, Refusal> {
    let newest = hub.published.newest()?;
    let read = hub.on_store(move || {
        let groups = ids.into_iter().map(|id| state::group(&*newest, id));
        groups
            .filter_map(Result::transpose)
            .collect::<Result<_, _>>()
    });
    read.await?.map_err(view_failed)
}

pub(super) fn placement(hub: &RoleHub, groups: Vec<v1::Group>) -> v1::Placement {
    let units = Units::new(&hub.members()).of(&groups);
    v1::Placement {
        groups,
        units,
        ..v1::Placement::default()
    }
}

fn only_loads() -> Refusal {
    Refusal::new(Code::State, "placement", "a snapshot is only loaded here")
}
