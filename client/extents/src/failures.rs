//! Explains why no holder serves a piece, and whether a retry can help.

use dfs_wire::{Code, Refusal, v1};

use crate::load::Piece;

/// Why no unit served a piece.
pub(crate) struct Unserved {
    pub(crate) refusal: Refusal,
    /// All units that may have the piece are away, so a person has to start them.
    pub(crate) away: bool,
    /// Every unit of the group answered, and no intact copy is left.
    pub(crate) is_damaged: bool,
    /// Several copies or shards are damaged, so smaller ranges may be served (`halves.rs`).
    pub(crate) may_halve: bool,
}

impl From<Refusal> for Unserved {
    fn from(refusal: Refusal) -> Unserved {
        Unserved {
            refusal,
            away: false,
            is_damaged: false,
            may_halve: false,
        }
    }
}

/// Collects the answers of the holders.
#[derive(Default)]
pub(crate) struct Failures {
    /// Holders that will never serve the piece.
    gone: Vec<String>,
    /// Holders that may serve the piece later.
    unserved: Vec<String>,
    last: Option<Refusal>,
    /// A holder has refused the capability. It may serve the piece with a new one.
    denied: Option<Refusal>,
    /// The number of holders whose copy or shard is damaged.
    damaged: usize,
    is_any_there: bool,
    is_any_dead: bool,
    is_any_reaped: bool,
}

impl Failures {
    /// LOG-D1: a Dead unit does not count until the same unit says Hello again.
    pub(crate) fn dead(&mut self, unit_id: u64) {
        self.gone.push(format!("unit {unit_id} is Dead"));
        self.is_any_dead = true;
    }

    /// Notes a copy that was never stored.
    pub(crate) fn never(&mut self, what: String) {
        self.gone.push(what);
    }

    pub(crate) fn add(&mut self, member: &v1::UnitRef, refusal: Refusal) {
        let id = member.unit_id;
        if matches!(refusal.code(), Code::Corrupt) {
            tracing::warn!(unit = id, %refusal, "a copy is damaged");
            self.damaged += 1;
        }
        if refusal.code() == Code::Denied {
            self.denied = Some(refusal);
            return;
        }
        self.is_any_reaped |= refusal.code() == Code::Reaped;
        let never = [Code::Corrupt, Code::Absent, Code::Lost, Code::Reaped];
        if never.contains(&refusal.code()) {
            self.gone.push(refusal.to_string());
            return;
        }
        self.is_any_there |= member.live;
        self.unserved.push(match member.live {
            true => format!("unit {id}: {}", refusal.get().why),
            false => format!("unit {id} is away"),
        });
        self.last = Some(refusal);
    }

    /// Returns how many holders will never serve the piece.
    pub(crate) fn gone(&self) -> usize {
        self.gone.len()
    }

    /// Returns whether smaller ranges may be served. If only one holder is damaged, the half with its damage fails too.
    fn may_halve(&self) -> bool {
        self.damaged > 1
    }

    /// Explains that no holder may serve the piece later.
    pub(crate) fn lost(self, piece: &Piece) -> Unserved {
        if self.is_any_reaped {
            // Units delete an extent only when it can no longer be read, except by a read that began earlier
            // (FOLD-B4).
            let why =
                "it was deleted while it was read, because its file is older than the retention";
            let advice =
                "Read the file again, or use a later moment. A snapshot keeps it for a long read";
            let refusal = Refusal::new(Code::Trimmed, piece.name(), why);
            return refusal.advice(advice).into();
        }
        Unserved {
            refusal: Refusal::new(Code::Lost, piece.name(), self.gone.join("; ")),
            away: false,
            is_damaged: !self.is_any_dead,
            may_halve: self.may_halve(),
        }
    }

    /// Explains that a holder may serve the piece later, unless a holder said that waiting does not help.
    /// `all_listed`: each holder has an address.
    pub(crate) fn unserved(mut self, piece: &Piece, all_listed: bool) -> Unserved {
        if let Some(denied) = self.denied.take() {
            return denied.into();
        }
        let last = match self.last.take() {
            None if all_listed => return self.lost(piece),
            None => {
                let why = format!(
                    "the address of a unit that has it is not known; {}",
                    self.gone.join("; ")
                );
                let refusal = Refusal::new(Code::Unavailable, piece.name(), why);
                return Unserved {
                    may_halve: self.may_halve(),
                    ..Unserved::from(refusal)
                };
            }
            Some(last) => last,
        };
        if !last.is_retryable() {
            return last.into();
        }
        self.unserved.append(&mut self.gone);
        let why = format!(
            "no unit that has it can send it now: {}",
            self.unserved.join("; ")
        );
        let refusal = Refusal::new(Code::Unavailable, piece.name(), why);
        let away = !self.is_any_there;
        Unserved {
            refusal: match away {
                true => refusal.advice("Start these units, then try again"),
                false => refusal,
            },
            away,
            is_damaged: false,
            may_halve: self.may_halve(),
        }
    }
}
