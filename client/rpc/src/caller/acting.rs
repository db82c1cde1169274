//! Makes the caller of a request in which a trusted machine acts for a user (FOLD-M8).
use super::verified::LENT_TO_MACHINE;
use super::{Caller, Proof, Verified};
use dfs_wire::access::GROUPS_OF_PROCESS_MAX;
use dfs_wire::v1;
use std::sync::Arc;

/// The machine that acts for a user, and what it says about the request.
#[derive(Debug)]
pub struct Acting {
    machine: Caller,
    /// See [`v1::ActingFor`].
    pub has_opened: bool,
    pub opens: u32,
}

impl Caller {
    /// Returns `None` unless a machine acts for this caller.
    pub fn acting(&self) -> Option<&Acting> {
        self.acting.as_deref()
    }

    /// Returns the caller who has signed in: the machine, if one acts for this user. Sessions belong to this caller.
    pub fn signed_in(&self) -> &Caller {
        self.acting().map_or(self, |acting| &acting.machine)
    }

    /// Returns `None` if this caller may not act for others. A user whom the table lacks is returned as a disabled one.
    pub(super) fn act_for(&self, asked: &v1::ActingFor) -> Option<Caller> {
        let may_act = |it: &&Verified| it.user.role().includes(v1::UserRole::Machine);
        let machine = self.verified().filter(may_act)?;
        let access = machine.gate.access();
        let known = access.user(asked.uid);
        let gids: &[u32] = match known {
            Some(user) if asked.gids.is_empty() => &user.gids,
            _ => &asked.gids,
        };
        let user = v1::User {
            name: known.map_or_else(|| format!("uid {}", asked.uid), |it| it.name.clone()),
            uid: asked.uid,
            gids: gids.iter().copied().take(GROUPS_OF_PROCESS_MAX).collect(),
            is_disabled: known.is_none_or(|it| it.is_disabled),
            generation: known.map_or(0, |it| it.generation),
            ..v1::User::default()
        };
        let verified = Verified {
            user,
            proof: Proof::Token {
                id: format!("{LENT_TO_MACHINE}{}", machine.user.name),
                expires_us: 0,
            },
            gate: machine.gate.clone(),
            lsn: access.lsn(),
        };
        let acting = Acting {
            machine: self.clone(),
            has_opened: asked.has_opened,
            opens: asked.opens,
        };
        Some(Caller {
            acting: Some(Arc::new(acting)),
            ..Caller::of_user(verified, self.address)
        })
    }
}
