//! Adds capabilities to answers that name extents or groups (FOLD-B20). The rules have decided before whether the user
//! may have the answer. Capabilities have fields of their own in answers, so no record or row can contain one.
use dfs_rpc::access::capability::Signer;
use dfs_rpc::caller::{Caller, Verified};
use dfs_wire::v1::answer::Body;
use dfs_wire::v1::request::Op;
use dfs_wire::{Refusal, v1};

/// The user who needs capabilities with one answer.
pub(crate) struct Recipient {
    verified: Verified,
    /// The session that a placement is for.
    session: u64,
}

impl Recipient {
    /// Returns `None` if units do not ask this caller for capabilities, or the answer names nothing on units.
    pub(crate) fn of(caller: &Caller, request: &v1::Request) -> Option<Box<Recipient>> {
        let verified = caller.confined()?;
        let session = match request.op.as_ref()? {
            Op::Stat(stat) if stat.with_content => 0,
            Op::List(list) if list.with_content => 0,
            Op::Objects(_) => 0,
            Op::Place(place) if !place.is_question => place.session,
            _ => return None,
        };
        let verified = verified.clone();
        Some(Box::new(Recipient { verified, session }))
    }

    pub(crate) fn add_to(&self, body: &mut Body) -> Result<(), Refusal> {
        let entries = match body {
            Body::Entry(entry) => std::slice::from_mut(&mut **entry),
            Body::Listing(listing) => &mut listing.entries[..],
            Body::Objects(page) => page.file.as_mut_slice(),
            Body::Placement(placement) => {
                let groups = placement.groups.iter().map(|group| group.group).collect();
                placement.capability = Signer::new(&self.verified)?.writing(self.session, groups);
                return Ok(());
            }
            _ => return Ok(()),
        };
        if entries.iter().all(|entry| entry.extents == 0) {
            return Ok(());
        }
        let signer = Signer::new(&self.verified)?;
        for entry in entries {
            if let Some(content) = &entry.content {
                entry.capabilities = signer.reading(&content.extents);
            }
        }
        Ok(())
    }
}
