//! Finds the last record that two clusters have in common.
//!
//! A cluster that was set back to a copy of its disks keeps its lineage, and gives its LSNs to other records (LOG-Y3).
//! So the log times are compared too.
use super::{Peer, unusable};
use dfs_cli::failure::Outcome;
use dfs_fs::{Consistency, Fs, When};

/// The place at which two logs part.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Fork {
    /// The last common record has this LSN.
    At(u64),
    /// All records that can still be compared differ.
    BeforeKept,
    /// The LSN that the lineages name is no longer kept, so it cannot be compared.
    Unchecked,
}

/// Returns the fork, which is at most at the last LSN that the lineages have in common.
pub(super) async fn find(own: &Fs, peer: &Peer, by_lineage: u64) -> Outcome<Fork> {
    let shorter_end = last_lsn(own).await?.min(last_lsn_of(peer).await?);
    let compare = async |lsn: u64| Box::pin(is_common(own, peer, lsn)).await;
    search(by_lineage, shorter_end, compare).await
}

/// Returns the last LSN of a mirror, if its source has no record there, or another one.
pub(super) async fn lacking_in_source(mirror: &Fs, source: &Peer) -> Outcome<Option<u64>> {
    let lsn = last_lsn(mirror).await?;
    let is_lacking = last_lsn_of(source).await? < lsn
        || Box::pin(is_common(mirror, source, lsn)).await? == Some(false);
    Ok(is_lacking.then_some(lsn))
}

async fn last_lsn(fs: &Fs) -> Result<u64, dfs_wire::Refusal> {
    let fs = fs.with_consistency(Consistency::Linearizable);
    Ok(Box::pin(fs.resolve(When::Head)).await?.lsn)
}

async fn last_lsn_of(peer: &Peer) -> Outcome<u64> {
    let lsn = last_lsn(&peer.fs).await;
    lsn.map_err(|refusal| unusable(&peer.address, refusal))
}

/// Returns `None` if one of the two no longer keeps this LSN.
async fn is_common(own: &Fs, peer: &Peer, lsn: u64) -> Outcome<Option<bool>> {
    let ours = own.log_time_of(lsn).await?;
    let theirs = peer.fs.log_time_of(lsn).await;
    let theirs = theirs.map_err(|refusal| unusable(&peer.address, refusal))?;
    Ok(ours.zip(theirs).map(|(ours, theirs)| ours == theirs))
}

async fn search(
    by_lineage: u64,
    shorter_end: u64,
    is_common: impl AsyncFn(u64) -> Outcome<Option<bool>>,
) -> Outcome<Fork> {
    let mut high = by_lineage.min(shorter_end);
    match is_common(high).await? {
        Some(true) if high > 0 => return Ok(Fork::At(high)),
        None if high == by_lineage => return Ok(Fork::Unchecked),
        _ => {}
    }
    let (mut low, mut fork) = (0, Fork::BeforeKept);
    while low + 1 < high {
        let middle = low.midpoint(high);
        match is_common(middle).await? {
            Some(true) => (low, fork) = (middle, Fork::At(middle)),
            Some(false) => high = middle,
            None => low = middle,
        }
    }
    Ok(fork)
}

#[cfg(test)]
mod tests {
    use super::{Fork, search};

    #[tokio::test]
    async fn only_a_record_that_was_compared_counts_as_common_if_the_lineages_are_wrong() {
        // The lineages name LSN 100. The logs are equal up to `equal`, and are kept from `floor` on.
        for (shorter_end, equal, floor, expected) in [
            (200, 100, 1, Fork::At(100)),
            (200, 100, 101, Fork::Unchecked),
            (70, 70, 1, Fork::At(70)),
            (200, 99, 1, Fork::At(99)),
            (200, 1, 1, Fork::At(1)),
            (70, 60, 60, Fork::At(60)),
            (200, 60, 61, Fork::BeforeKept),
            (70, 70, 80, Fork::BeforeKept),
        ] {
            let is_common = async |lsn: u64| Ok((lsn >= floor).then_some(lsn <= equal));
            let found = search(100, shorter_end, is_common).await.ok();
            assert_eq!(found, Some(expected), "{shorter_end} {equal} {floor}");
        }
    }
}
