//! Warns if a move or a removal takes the directory of a stream away, which ends that stream permanently.
use dfs_cli::{Call, ResolvedAddress, pins};
use dfs_fs::{Address, MAIN_TREE, When};
use dfs_wire::v1::{NamedPin, PinState};
use futures::future::{Either, select};
use std::time::Duration;

/// The longest wait for the streams after the change. Their read needs no sync, so it usually ends first.
const LATE_MAX: Duration = Duration::from_millis(500);

/// Runs a change that moves, replaces or removes the entry at `place`, and warns if it succeeds. The streams are read in parallel, and
/// only if the entry `may_be_directory`. A failed read only omits the warning.
pub async fn warn_after<T, E>(
    call: &Call,
    place: &ResolvedAddress,
    may_be_directory: bool,
    change: impl Future<Output = Result<T, E>> + Unpin,
) -> Result<T, E> {
    if !may_be_directory || call.options.quiet || place.at.tree() != MAIN_TREE {
        return change.await;
    }
    let (done, streams) = match select(change, Box::pin(at_or_below(call, place))).await {
        // The read also ends after a failed change, because the next paths of the command need its result.
        Either::Left((done, reading)) => (
            done,
            call.env
                .timeout(LATE_MAX, reading)
                .await
                .unwrap_or_default(),
        ),
        Either::Right((streams, change)) => (change.await, streams),
    };
    let done = done?;
    for pin in streams {
        call.messages.note(&warning(&pin, call.options.dry_run));
    }
    Ok(done)
}

/// Returns the streams that this user may see, and whose directory is at or below a place.
async fn at_or_below(call: &Call, place: &ResolvedAddress) -> Vec<NamedPin> {
    let mut streams = pins::streams(call, place).await;
    streams.retain(|pin| pin.state() == PinState::Active);
    let top = |pin: &NamedPin| Address::new(&pin.path).unwrap_or_default();
    // No symlink changes the last name, so other names need no further request.
    streams.retain(|pin| top(pin).names().any(|name| Some(name) == place.at.name()));
    if !streams.is_empty() {
        let real = Box::pin(place.fs.without_links(&place.at, When::Head)).await;
        streams.retain(|pin| real.as_ref().unwrap_or(&place.at).contains(&top(pin)));
    }
    streams
}

fn warning(pin: &NamedPin, dry_run: bool) -> String {
    let (name, path) = (&pin.name, pins::path(pin));
    let ends = if dry_run { "would end" } else { "ends" };
    format!(
        "warning: this {ends} stream/{name}, which replicates {path}. The other cluster keeps its directory, and an undo \
         does not continue the stream\n  \
         do: to see the steps for a new stream, run in its source: dfsctl repl delete {name} --dry-run"
    )
}
