//! Finds the last record that two clusters have in common.
//!
//! A cluster that was set back to a copy of its disks keeps its lineage, and gives its LSNs to other records (LOG-Y3).
//! So the log times are compared too.
use super::{Peer, unusable};
use dfs_cli::failure::Outcome;
use dfs_fs::{Consistency, Fs, When};

/// Returns the last common LSN, which is at most the one that the lineages have in common. 0 means that all records which
/// can still be compared differ. `None` means that nothing contradicts the lineages, but that their LSN is no longer kept.
pub(super) async fn find(own: &Fs, peer: &Peer, by_lineage: u64) -> Outcome<Option<u64>> {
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
) -> Outcome<Option<u64>> {
    let mut high = by_lineage.min(shorter_end);
    match is_common(high).await? {
        Some(true) => return Ok(Some(high)),
        None if high == by_lineage => return Ok(None),
        _ => {}
    }
    let (mut low, mut common) = (0, 0);
    while low + 1 < high {
        let middle = low.midpoint(high);
        match is_common(middle).await? {
            Some(true) => (low, common) = (middle, middle),
            Some(false) => high = middle,
            None => low = middle,
        }
    }
    Ok(Some(common))
}

#[cfg(test)]
mod tests {
    use super::search;

    #[tokio::test]
    async fn only_a_record_that_was_compared_counts_as_common_if_the_lineages_are_wrong() {
        // The lineages name LSN 100. The logs are equal up to `equal`, and are kept from `floor` on.
        for (shorter_end, equal, floor, expected) in [
            (200, 100, 1, Some(100)),
            (200, 100, 101, None),
            (70, 70, 1, Some(70)),
            (200, 99, 1, Some(99)),
            (200, 1, 1, Some(1)),
            (70, 60, 60, Some(60)),
            (200, 60, 61, Some(0)),
            (70, 70, 80, Some(0)),
        ] {
            let is_common = async |lsn: u64| Ok((lsn >= floor).then_some(lsn <= equal));
            let found = search(100, shorter_end, is_common).await.ok();
            assert_eq!(found, Some(expected), "{shorter_end} {equal} {floor}");
        }
    }
}
