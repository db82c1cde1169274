//! Reads a page of some buckets from one store, and joins the pages of several stores (FOLD-H3).
use crate::state::buckets;
use crate::state::keys::BUCKETS_END;
use crate::view::{Buckets, Keyspace, Part, ROWS_MAX, ViewError, Wanted};
use bytes::Bytes;
use dfs_wire::v1;

/// Returns the first rows of those wanted buckets that the part has. It must be the state of the wanted LSN.
pub(crate) fn page(part: &Part, wanted: &Wanted, of: &Buckets) -> Result<v1::RowsPage, ViewError> {
    let (covered, end) = (
        of & &part.buckets,
        wanted.keys.end.clone().min(Bytes::from_static(BUCKETS_END)),
    );
    let rows = part
        .rows
        .stored()
        .scan(Keyspace::Blocks, &wanted.keys.start, &end);
    let mut page = v1::RowsPage {
        end,
        buckets: buckets::encode(&covered),
        ..v1::RowsPage::default()
    };
    if covered.is_empty() {
        return Ok(page);
    }
    for (seen, row) in (0..).zip(rows) {
        let (key, value) = row?;
        if seen == ROWS_MAX || page.rows.len() >= wanted.rows_max.max(1) as usize {
            page.end = key;
            break;
        }
        if covered.contains(&buckets::of_key(&key)) {
            page.rows.push(v1::StoredRow { key, value });
        }
    }
    Ok(page)
}

/// Joins the answers to one request, up to the end of the shortest.
///
/// # Errors
/// A bucket for which they have different rows (FOLD-H6).
pub(crate) fn join(pages: Vec<v1::RowsPage>) -> Result<v1::RowsPage, u8> {
    let end = pages
        .iter()
        .map(|it| &it.end)
        .min()
        .cloned()
        .unwrap_or_default();
    let (mut stores, mut rows) = ([0; 256], Vec::new());
    for page in pages {
        page.buckets
            .iter()
            .for_each(|bucket| stores[usize::from(*bucket)] += 1);
        rows.extend(page.rows.into_iter().take_while(|row| row.key < end));
    }
    rows.sort_by(|one, other| one.key.cmp(&other.key));
    let mut joined = v1::RowsPage {
        end,
        ..v1::RowsPage::default()
    };
    for equal in rows.chunk_by(|one, other| one == other) {
        let (row, bucket) = (&equal[0], buckets::of_key(&equal[0].key));
        if equal.len() != stores[usize::from(bucket)] {
            return Err(bucket);
        }
        joined.bytes += (row.key.len() + row.value.len()) as u64;
        joined.rows.push(row.clone());
    }
    Ok(joined)
}
