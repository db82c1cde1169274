//! Stops a stream before it continues a loop of conflicts.
//!
//! A conflict name is a new change, which all clusters must get. In a ring of streams, it reaches a cluster on two paths and
//! conflicts with its own copy. Settling that conflict would create the next name.

use dfs_wire::{Code, Refusal};

use super::end::{End, place_of};
use super::names::Decision;
use super::nodes::Node;
use super::obstacles::CONFLICT_MARK;
use super::overlap::have_further_clusters;

impl Decision<'_> {
    /// Refuses if `taken` has a conflict name, and its version has come from a cluster of this change on another path.
    pub(super) async fn check_ring(&self, taken: &Node) -> Result<(), Refusal> {
        let end = self.end(taken.side);
        // A version from before this stream may have come on a path that the stream has replaced.
        if let Some(entry) = taken.entry.as_ref().filter(|it| it.lsn > end.created_lsn)
            && String::from_utf8_lossy(&entry.name).contains(CONFLICT_MARK)
            && let other = Box::pin(end.via_of(entry.lsn)).await?
            && is_second_path(self.via, end.peer_cluster, &other)
            && Box::pin(have_further_clusters(&self.stream.ends)).await?
        {
            let path = Box::pin(self.stream.path_to(taken.side, &place_of(entry))).await;
            let why = format!(
                "{path} has reached the {} on two paths, as in a ring of streams, which would create \
                 conflict copies without end",
                taken.side.word()
            );
            let advice = "If the streams form a ring, delete one of them with dfsctl repl delete, preferably this \
                one; all files stay. If this stream remains and fails, give that entry a name without `.conflict-` there. \
                Then compare the directories with dfsctl diff";
            let what = format!("cannot continue stream/{}", end.name);
            return Err(Refusal::new(Code::State, what, why).advice(advice));
        }
        Ok(())
    }
}

impl End {
    /// Returns the clusters that the change of a record has passed, or none if the record is no longer kept.
    async fn via_of(&self, lsn: u64) -> Result<Vec<u64>, Refusal> {
        let mut feed = self.fs.feed(&self.top, lsn).until(lsn).limit(1);
        let events = match Box::pin(feed.next_page()).await {
            Err(refusal) if refusal.code() == Code::Trimmed => None,
            page => page?,
        };
        let origin = events.into_iter().flatten().find_map(|it| it.origin);
        Ok(origin.map(|it| it.via).unwrap_or_default())
    }
}

/// Returns whether the path through `via` and `sender` shares a cluster with `other`, which ends at another neighbour of the
/// receiver. That is impossible without a ring.
fn is_second_path(via: &[u64], sender: u64, other: &[u64]) -> bool {
    other.last() != Some(&sender) && other.iter().any(|it| *it == sender || via.contains(it))
}

#[cfg(test)]
mod tests {
    use super::is_second_path;

    #[test]
    fn only_a_ring_has_a_second_path() {
        for of_tree in [&[][..], &[2], &[1, 2], &[3, 2], &[3], &[4, 3]] {
            assert!(!is_second_path(&[1], 2, of_tree), "{of_tree:?}");
        }
        for of_ring in [&[1][..], &[1, 3], &[2, 3]] {
            assert!(is_second_path(&[1], 2, of_ring), "{of_ring:?}");
        }
    }
}
