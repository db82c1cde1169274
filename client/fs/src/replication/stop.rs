//! Remembers that a refusal has stopped a stream (FS-F16).

use std::sync::Arc;
use std::time::Duration;

use dfs_wire::v1::StateCause;
use dfs_wire::v1::change_pin::Change;
use dfs_wire::{Code, Refusal, v1};
use prost::Message;

use super::retry::Hindrance;
use super::run::{Stepping, Turn};
use super::{Side, Stream, StreamOptions};
use crate::fs::Fs;
use crate::when::Consistency;

/// A target that accepts no record must not delay the report of the cause for long. The next attempt stores it again.
const STORE_END_WITHIN: Duration = Duration::from_secs(5);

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

/// Records in the pin of the target that a stream can never be opened again, and returns the refusal for the caller.
pub(super) async fn unopened(fs: &Fs, name: &str, peer: &Fs, refusal: Refusal) -> Refusal {
    if refusal.state_cause() != StateCause::StreamEnded {
        return refusal;
    }
    let storing = Box::pin(store_end(fs, name, peer));
    let stored = fs.env().timeout(STORE_END_WITHIN, storing).await;
    if !matches!(stored, Ok(Ok(()))) {
        tracing::debug!(
            ?stored,
            "the target does not show that its stream has ended"
        );
    }
    refusal
}

/// The pin of one end, which need not be active.
struct StoredEnd {
    fs: Fs,
    pin: v1::NamedPin,
    settings: v1::StreamSettings,
    position: Option<v1::StreamPosition>,
}

impl StoredEnd {
    async fn read(fs: &Fs, name: &str) -> Result<Box<StoredEnd>, Refusal> {
        let fs = fs.with_consistency(Consistency::Linearizable);
        let report = Box::pin(fs.pin(&v1::PinId::of_stream(name))).await?;
        let pin = report.value.pin.unwrap_or_default();
        Ok(Box::new(StoredEnd {
            fs: fs.with_if_lsn(None).with_operation(None),
            settings: Stream::settings_of(&pin)?,
            position: v1::StreamPosition::decode(&pin.position[..]).ok(),
            pin,
        }))
    }

    /// Returns true for a restored cluster or a promoted mirror. The original may still use the other end.
    async fn is_copy(&self) -> Result<bool, Refusal> {
        let lineage = Box::pin(self.fs.lineage()).await?;
        let original = self.settings.cluster.to_be_bytes();
        Ok(!lineage.cluster_id().starts_with(&original))
    }

    /// Replaces only the position, with a step that is refused if the pin has changed since it was read.
    async fn store(&self, position: v1::StreamPosition) -> Result<(), Refusal> {
        let to = v1::MovePin {
            lsn: self.pin.lsn,
            position: position.encode_to_vec().into(),
        };
        let origin = Some(v1::StreamOrigin {
            stream: self.pin.name.clone(),
            ..v1::StreamOrigin::default()
        });
        let step = v1::StreamStep {
            noted: Some(v1::StreamNoted {
                origin,
                ..v1::StreamNoted::default()
            }),
            version: self.pin.version,
            to: Some(to.clone()),
            ..v1::StreamStep::default()
        };
        let turn = Turn::alone();
        let fs = Fs {
            stream_step: Some(Arc::new(Stepping { step, turn })),
            ..self.fs.clone()
        };
        fs.change_pin(&self.pin.id(), Change::Advance(to)).await?;
        Ok(())
    }
}

async fn store_end(fs: &Fs, name: &str, peer: &Fs) -> Result<(), Refusal> {
    let own = StoredEnd::read(fs, name).await?;
    let other = StoredEnd::read(peer, &own.settings.peer_name).await?;
    let (source, target) = match (own.settings.is_target, other.settings.is_target) {
        (false, true) => (own, other),
        (true, false) => (other, own),
        _ => return Ok(()),
    };
    let (pin, is_active) = (&target.pin, target.pin.state() == v1::PinState::Active);
    let Some(mut position) = target.position.filter(|it| is_active && !it.is_stopped) else {
        return Ok(());
    };
    if source.settings.id != target.settings.id || source.is_copy().await? {
        return Ok(());
    }
    // The record gives the pin a new version, so the old one must not be the only sign that the target has lost records.
    if pin.version < source.position.map_or(0, |it| it.peer_version) {
        let options = StreamOptions::default();
        let stream = Box::new(Box::pin(Stream::load(fs, name, peer, &options)).await?);
        if Box::pin(stream.end(Side::Target).continues_cursor()).await? {
            return Ok(());
        }
    }
    position.is_stopped = true;
    Box::pin(target.store(position)).await
}

fn is_stop(refusal: &Refusal) -> bool {
    let needs_person = matches!(
        Hindrance::of(refusal),
        Hindrance::FullDisks | Hindrance::Lasting
    );
    needs_person && !refusal.is_retryable()
}
