//! Adds up the current entries of a slice. The result does not depend on where pages end (FOLD-D9).
use crate::state::row_sum;
use crate::view::Keyspace;
use dfs_wire::v1;

/// Adds a page, which may have entries or their digest.
pub(crate) fn add_page(total: &mut v1::EntriesDigest, page: &v1::RowsPage) {
    let v1::EntriesDigest { entries, sum } = page.digest.unwrap_or_default();
    let hashes = page
        .rows
        .iter()
        .map(|row| row_sum::share(Keyspace::Head, &row.key, &row.value));
    total.entries += entries + page.rows.len() as u64;
    total.sum = hashes.chain([sum]).fold(total.sum, u64::wrapping_add);
}

/// Replaces the entries of a page with their digest.
pub(super) fn shorten(page: &mut v1::RowsPage) {
    let mut digest = v1::EntriesDigest::default();
    add_page(&mut digest, page);
    (page.digest, page.rows) = (Some(digest), Vec::new());
}
