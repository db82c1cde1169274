//! Lets a read on a thread for blocking work wait for the entries of other materializers (FOLD-D3).
use std::sync::{Arc, Weak};

use dfs_wire::v1;

use super::ask;
use crate::machinery::hub::RoleHub;
use crate::machinery::store_call;
use crate::slices::{RecentPages, joined};
use crate::state::slices;
use crate::view::{Lender, Part, Snapshot, ViewError, Wanted, all_keys};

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
    let hub = Arc::downgrade(hub);
    joined(part, Arc::new(RecentPages::of(Others { hub, is_patient })))
}

/// The stores of the other materializers.
struct Others {
    hub: Weak<RoleHub>,
    is_patient: bool,
}

impl Lender for Others {
    fn page(&self, wanted: &Wanted) -> Result<v1::RowsPage, ViewError> {
        Ok(self.fetch(std::slice::from_ref(wanted))?.remove(0))
    }

    fn pages(&self, all: &[Wanted]) -> Result<Vec<v1::RowsPage>, ViewError> {
        store_call::optional(|| self.fetch(all))
    }

    fn has_waited_long(&self) -> bool {
        store_call::has_waited_long()
    }
}

impl Others {
    fn fetch(&self, all: &[Wanted]) -> Result<Vec<v1::RowsPage>, ViewError> {
        let hub = self.hub.upgrade().ok_or_else(store_call::interrupted)?;
        let (all, is_patient) = (all.to_vec(), self.is_patient);
        store_call::fetch(hub.env.clone(), async move {
            match is_patient {
                true => ask::patiently(&hub, || ask::pages(&hub, &all)).await,
                false => ask::pages(&hub, &all).await,
            }
        })
    }
}
