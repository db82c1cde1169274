//! Answers the look-ups of one message with one round trip to other materializers, in which no thread waits (FOLD-D3).
use std::collections::VecDeque;
use std::sync::Arc;

use dfs_wire::v1::request::Op as Asked;
use futures::future::join_all;

use super::gathered::Read;
use super::hub::RoleHub;
use super::open::view_failed;
use super::slices::ask;
use super::views::Seen;
use crate::slices::{Borrowed, Fetch, joined};

/// Returns the reads that need more than one entry of another store.
pub(super) async fn serve(
    hub: &Arc<RoleHub>,
    seen: &Seen,
    reads: VecDeque<Read>,
) -> VecDeque<Read> {
    let is_look_up = |it: &Read| it.may_be_cached() && !matches!(it.asked, Asked::List(_));
    let (look_ups, mut rest): (VecDeque<_>, _) = reads.into_iter().partition(is_look_up);
    let borrowed = Arc::new(Borrowed::for_reads());
    let pass = Pass {
        hub: hub.clone(),
        seen: seen.within(joined(seen.snapshot.part(), borrowed.clone())),
        borrowed,
    };
    let mut lacking = Vec::new();
    for (read, fetch) in pass.run(look_ups).await {
        match fetch {
            Some(fetch) => lacking.push((read, fetch)),
            None => rest.push_back(read),
        }
    }
    let pages: Vec<_> = lacking
        .iter()
        .map(|(_, fetch)| ask::pages(hub, &fetch.wanted))
        .collect();
    let (pages, mut ready) = (join_all(pages).await, VecDeque::new());
    for ((read, fetch), pages) in lacking.into_iter().zip(pages) {
        match pages {
            Ok(pages) => {
                pass.borrowed.add(&fetch, pages);
                ready.push_back(read);
            }
            Err(error) => read.answer(seen, Err(view_failed(error))),
        }
    }
    rest.extend(pass.run(ready).await.into_iter().map(|(read, _)| read));
    rest
}

/// Tries reads with the entries that are fetched so far.
#[derive(Clone)]
struct Pass {
    hub: Arc<RoleHub>,
    seen: Seen,
    borrowed: Arc<Borrowed>,
}

impl Pass {
    /// Returns the reads that are not answered, each with the entries that it lacks.
    async fn run(&self, reads: VecDeque<Read>) -> Vec<(Read, Option<Fetch>)> {
        if reads.is_empty() {
            return Vec::new();
        }
        let pass = self.clone();
        let all = move || {
            reads
                .into_iter()
                .filter_map(|read| pass.one(read))
                .collect()
        };
        // If the role has ended, the dropped replies report that.
        self.hub
            .on_store(|| dfs_env::keep_during(all))
            .await
            .unwrap_or_default()
    }

    fn one(&self, read: Read) -> Option<(Read, Option<Fetch>)> {
        if !read.reply.is_drained() {
            return Some((read, None));
        }
        let body = read.body(&self.hub, &self.seen);
        let fetch = self.borrowed.take_missed(0);
        if fetch.is_some() || read.is_elsewhere(&body) {
            return Some((read, fetch));
        }
        read.answer(&self.seen, body);
        None
    }
}
