//! The first change of a client opens its session in the same record (FOLD-S1).
use super::{Context, Planning};
use crate::state;
use crate::view::ViewError;
use dfs_wire::v1;
use dfs_wire::v1::mutation::Kind;

/// Returns the mutation that opens the session of a new client, unless the session is open or about to be opened.
pub(crate) fn opening(
    planning: Planning<'_>,
    context: &Context<'_>,
) -> Result<Option<Kind>, ViewError> {
    let slot = context.slot.unwrap_or_default();
    let Some(newcomer) = slot.newcomer else {
        return Ok(None);
    };
    let seen = planning.overlay.over(planning.folded);
    if state::session(&seen, slot.session)?.is_some() {
        return Ok(None);
    }
    let owner = context.caller.signed_in();
    Ok(Some(Kind::SessionOpened(v1::SessionOpened {
        session: slot.session,
        actor: owner.name().to_owned(),
        client_nonce: newcomer.client_nonce(),
        uid: owner.verified().map(|verified| verified.user.uid),
    })))
}
