//! Lets a read on a thread for blocking work wait for the entries of other materializers (FOLD-D3).
use std::sync::{Arc, Weak};

use dfs_wire::v1;
use parking_lot::Mutex;

use super::ask;
use crate::machinery::hub::RoleHub;
use crate::machinery::store_call;
use crate::slices::{Lender, Wanted, joined};
use crate::state::slices;
use crate::view::{Keys, Part, Snapshot, ViewError, all_keys};

/// Returns the state that the tasks of the role read.
pub(crate) fn whole(hub: &Arc<RoleHub>, part: Part) -> Snapshot {
    with_others(hub, part, false)
}

/// Does the same for a snapshot, which would have to begin again after one failed request.
pub(crate) fn patient(hub: &Arc<RoleHub>, part: Part) -> Snapshot {
    with_others(hub, part, true)
}

fn with_others(hub: &Arc<RoleHub>, part: Part, is_patient: bool) -> Snapshot {
    if slices::covers(&part.held, &all_keys()) {
        return part.rows;
    }
    let (hub, last) = (Arc::downgrade(hub), Mutex::default());
    joined(
        part,
        Arc::new(Others {
            hub,
            is_patient,
            last,
        }),
    )
}

/// The other stores, at the LSN of one state.
struct Others {
    hub: Weak<RoleHub>,
    is_patient: bool,
    /// The last page of head and of history. Walks through a tree begin a new scan for each entry.
    last: Mutex<[(Keys, Vec<v1::StoredRow>); 2]>,
}

impl Others {
    fn in_last_page(&self, wanted: &Wanted) -> Option<v1::RowsPage> {
        let last = self.last.lock();
        let (keys, rows) = &last[wanted.space as usize];
        if !keys.contains(&wanted.keys.start) {
            return None;
        }
        let rest = &rows[rows.partition_point(|row| row.key < wanted.keys.start)..];
        let beyond = rest.get(wanted.rows_max as usize);
        let end = beyond
            .map_or(&keys.end, |row| &row.key)
            .min(&wanted.keys.end);
        Some(v1::RowsPage {
            rows: rest
                .iter()
                .take_while(|row| row.key < end)
                .cloned()
                .collect(),
            end: end.clone(),
            ..v1::RowsPage::default()
        })
    }
}

impl Lender for Others {
    fn page(&self, wanted: &Wanted) -> Result<v1::RowsPage, ViewError> {
        if let Some(page) = self.in_last_page(wanted) {
            return Ok(page);
        }
        let hub = self.hub.upgrade().ok_or_else(store_call::interrupted)?;
        let (env, request) = (hub.env.clone(), wanted.request());
        let is_patient = self.is_patient;
        let page = store_call::fetch(env, async move {
            match is_patient {
                true => ask::patiently(&hub, || ask::page(&hub, &request)).await,
                false => ask::page(&hub, &request).await,
            }
        })?;
        let keys = wanted.keys.start.clone()..page.end.clone();
        self.last.lock()[wanted.space as usize] = (keys, page.rows.clone());
        Ok(page)
    }
}
