//! Asks the primary of shard 0 on behalf of `dfs-extents`: for open groups, members of groups, and ids.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use async_trait::async_trait;
use dfs_extents::Placer;
use dfs_wire::v1::answer::Body;
use dfs_wire::v1::request::Op;
use dfs_wire::{Refusal, v1};

use crate::dialog::Dialog;
use crate::ops::unexpected_answer;
use crate::session::Session;

pub(crate) struct Placing {
    dialog: Arc<Dialog>,
    session: Arc<Session>,
    /// The session of new extents, if it is not that of the client.
    storing: Option<Arc<Session>>,
}

impl Placing {
    pub(crate) fn new(dialog: Arc<Dialog>, session: Arc<Session>) -> Placing {
        Placing {
            dialog,
            session,
            storing: None,
        }
    }

    pub(crate) fn storing_in(self, session: Arc<Session>) -> Placing {
        let storing = Some(session);
        Placing { storing, ..self }
    }

    async fn placement(&self, op: Op) -> Result<v1::Placement, Refusal> {
        match self.dialog.read(op).await?.body {
            Some(Body::Placement(placement)) => Ok(placement),
            _ => Err(unexpected_answer("a placement")),
        }
    }
}

#[async_trait]
impl Placer for Placing {
    async fn place(
        &self,
        redundancy: Option<v1::Redundancy>,
        failed_groups: Vec<u64>,
    ) -> Result<v1::Placement, Refusal> {
        let storing = self.storing.as_ref().unwrap_or(&self.session);
        self.placement(Op::Place(v1::Place {
            redundancy,
            failed_groups,
            is_question: false,
            session: storing.open().map_or(0, |(session, _)| session),
        }))
        .await
    }

    async fn groups(&self, groups: Vec<u64>) -> Result<v1::Placement, Refusal> {
        self.placement(Op::Groups(v1::GroupsRequest { groups }))
            .await
    }

    fn epoch(&self) -> u64 {
        self.session.settings_lsn()
    }

    async fn next_extent(&self) -> Result<v1::ExtentId, Refusal> {
        let deadline = self.dialog.deadline();
        let grant = match &self.storing {
            // No change is made in this session, so only a question shows that it has ended.
            Some(storing) => storing.confirmed(deadline).await?,
            // FOLD-S6: another client may have this session now.
            None if self.dialog.continuity.is_broken() => self.session.confirmed(deadline).await?,
            None => self.session.grant(deadline).await?,
        };
        let counter = grant.extents.fetch_add(1, Ordering::Relaxed) + 1;
        Ok(v1::ExtentId {
            session: grant.session,
            counter,
        })
    }
}
