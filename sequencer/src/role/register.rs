//! Register: gives ids to a process and its units.
use super::SequencerRole;
use crate::order::Outcome;
use crate::order::command::{Kind, Register, RegisterUnit};
use dfs_rpc::caller::Caller;
use dfs_wire::format::admit;
use dfs_wire::{Code, Refusal, v1};

/// The length of nonces and request ids.
pub(crate) const NONCE_BYTES: usize = 16;
/// The number of units of one process. A registration must stay small.
const UNITS_MAX: usize = 64;
const TEXT_BYTES_MAX: usize = 1_024;

impl SequencerRole {
    pub(super) async fn register_process(
        &self,
        caller: &Caller,
        request: v1::RegisterRequest,
    ) -> Result<v1::Registered, Refusal> {
        check(&request)?;
        let who = format!("the process at {}", request.address);
        let is_client = request.roles.is_empty() && request.units.is_empty();
        let understood = request.format;
        self.leading("registration", |seen| match is_client {
            true => Ok(()),
            false => admit(who, seen.order.format, understood),
        })?;
        let is_new = request.node_id == 0 && !is_client;
        let new = is_new.then(|| format!("at {} as {}", request.address, request.roles.join(", ")));
        let register = Register {
            node_nonce: request.node_nonce.to_vec(),
            node_id: request.node_id,
            incarnation: request.incarnation,
            roles: request.roles,
            address: request.address,
            rack: request.rack,
            rank: request.rank,
            units: request
                .units
                .into_iter()
                .map(|unit| RegisterUnit {
                    slot: unit.slot,
                    nonce: unit.nonce.to_vec(),
                })
                .collect(),
        };
        match self
            .propose("registration", Kind::Register(register))
            .await?
        {
            Outcome::Registered { node_id, unit_ids } => {
                if let Some(new) = new {
                    self.audit(caller, "join", &format!("node/{node_id} {new}"));
                }
                let access = self.table_for(caller).filter(|_| !is_client);
                self.board.with(|seen| {
                    // A newer format may have come into force since the first check.
                    seen.order.admit_build(node_id, understood)?;
                    Ok(v1::Registered {
                        cluster_id: seen.order.cluster_id.clone().into(),
                        node_id,
                        unit_ids,
                        format: seen.order.format,
                        access,
                        renewals: seen.order.renewals.clone(),
                        is_mirror: seen.order.mirror.is_some(),
                    })
                })
            }
            other => unreachable!("Register was answered by {other:?}"),
        }
    }
}

fn check(request: &v1::RegisterRequest) -> Result<(), Refusal> {
    let texts = request
        .roles
        .iter()
        .chain([&request.address, &request.rack]);
    let text_bytes: usize = texts.map(String::len).sum();
    let nonces = request
        .units
        .iter()
        .map(|unit| &unit.nonce)
        .chain([&request.node_nonce]);
    let why = if nonces.into_iter().any(|nonce| nonce.len() != NONCE_BYTES) {
        "a nonce does not have 16 bytes"
    } else if request.units.len() > UNITS_MAX || text_bytes > TEXT_BYTES_MAX {
        "too many units, or texts that are too long"
    } else {
        return Ok(());
    };
    Err(Refusal::new(Code::Invalid, "registration", why))
}
