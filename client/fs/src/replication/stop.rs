//! Remembers that a refusal has stopped a stream (FS-F16).

use dfs_wire::v1::StateCause;
use dfs_wire::{Code, Refusal, v1};
use prost::Message;

use super::retry::Hindrance;
use super::{Side, Stream};

impl Stream {
    /// Returns true from a refusal that a person must remove, also in an earlier process, until the stream has sent another
    /// change or is idle.
    pub fn is_stopped(&self) -> bool {
        self.is_stopped
    }

    /// Returns true if a limit will probably refuse the next change, as it did before.
    pub(super) fn expects_refusal(&self) -> bool {
        self.is_stopped || self.has_met_limit
    }

    /// Notes that no change is refused any more.
    pub(super) fn forget_refusals(&mut self) {
        (self.is_stopped, self.has_met_limit) = (false, false);
    }

    /// Returns true for the pin in the target of a stream that has stopped. A dropped pin shows only that.
    pub fn shows_stop(pin: &v1::NamedPin) -> bool {
        let position = v1::StreamPosition::decode(&pin.position[..]);
        pin.state() == v1::PinState::Active && position.is_ok_and(|it| it.is_stopped)
    }

    /// Records the stop after a failed round in the pin of the target, and returns the refusal for the caller.
    pub(super) async fn stop(&mut self, refusal: Refusal) -> Refusal {
        let refusal = match refusal.code() {
            Code::Conflict | Code::Trimmed => {
                let checked = Box::pin(self.check_pins()).await;
                checked.err().unwrap_or(refusal)
            }
            _ => refusal,
        };
        if !is_stop(&refusal) {
            return refusal;
        }
        self.is_stopped = true;
        if let Err(refusal) = Box::pin(self.store_stop()).await {
            tracing::debug!(%refusal, "the target does not show that its stream has stopped");
        }
        let has_ended = refusal.state_cause() == StateCause::StreamEnded;
        if has_ended || !self.end(Side::Target).sends() {
            return refusal;
        }
        let advice = format!("Both directions wait. {}", refusal.get().advice);
        refusal.advice(advice.trim_end())
    }

    /// Keeps the stored cursors, because those of a failed round may be wrong.
    async fn store_stop(&self) -> Result<(), Refusal> {
        let stored = self.end(Side::Target).stored;
        if !stored.is_stopped {
            let position = v1::StreamPosition {
                is_stopped: true,
                ..stored
            };
            Box::pin(self.send_note(Side::Target, Vec::new(), position)).await?;
        }
        Ok(())
    }

    /// Refuses if a pin has another holder, or has exceeded its budget.
    async fn check_pins(&self) -> Result<(), Refusal> {
        for end in &self.ends {
            Box::pin(end.check_version()).await?;
        }
        Ok(())
    }
}

fn is_stop(refusal: &Refusal) -> bool {
    let needs_person = matches!(
        Hindrance::of(refusal),
        Hindrance::FullDisks | Hindrance::Lasting
    );
    needs_person && !refusal.is_retryable()
}
