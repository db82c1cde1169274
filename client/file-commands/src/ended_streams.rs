//! Warns if a move or a removal takes the directory of a stream away, which ends that stream permanently.
use crate::comparison::Comparison;
use dfs_cli::{Call, ResolvedAddress, pins};
use dfs_fs::{Address, Fs, MAIN_TREE, When};
use dfs_transfer::SyncOptions;
use dfs_transfer::compare::{Keep, Side};
use dfs_wire::v1::{NamedPin, PinState, UndoKind, UndoOutcome, UndoStep};
use futures::future::{Either, join_all, select};
use std::sync::Arc;
use std::time::Duration;

/// The longest wait for the streams after the change. Their read needs no sync, so it usually ends first.
const LATE_MAX: Duration = Duration::from_millis(500);
/// The longest wait for them before a change, so that an outage does not cost the time-out twice.
const READ_MAX: Duration = Duration::from_secs(5);

/// Runs a change that moves, replaces or removes the entry at `place`, and warns if it succeeds. The streams are read in parallel, and
/// only if the entry `may_be_directory`. A failed read only omits the warning.
pub async fn warn_after<T, E>(
    call: &Call,
    place: &ResolvedAddress,
    may_be_directory: bool,
    change: impl Future<Output = Result<T, E>> + Unpin,
) -> Result<T, E> {
    if !may_be_directory || place.at.tree() != MAIN_TREE {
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
        warn(call, &pin);
    }
    Ok(done)
}

/// Warns of the streams whose directories a sync to `to` is going to remove. It compares only the ways to them.
pub(crate) async fn warn_before_sync(
    call: &Call,
    from: Side,
    to: &ResolvedAddress,
    options: SyncOptions,
) {
    let streams = Box::pin(at_or_below(call, to)).await;
    if streams.is_empty() {
        return;
    }
    let Ok(root) = Box::pin(to.fs.without_links(&to.at, When::Head)).await else {
        return;
    };
    let tops: Vec<Address> = streams.iter().map(top).collect();
    let (start, chosen) = (root.clone(), options.keep.clone());
    let is_on_way = move |path: &[u8], is_directory: bool| {
        let is_above = |at: Address| tops.iter().any(|top| at.contains(top));
        start.join(path).is_ok_and(is_above)
            && chosen.as_ref().is_none_or(|it| (it.0)(path, is_directory))
    };
    let options = SyncOptions {
        keep: Some(Keep(Arc::new(is_on_way))),
        checksum: false,
        ..options
    };
    let side = Side::Remote(to.fs.clone(), to.at.clone(), to.when);
    let mut comparison = Comparison::of_sync(&call.env, from, side, options);
    while let Ok(Some(path)) = Box::pin(comparison.next_removal()).await {
        let removed = root.join(path).ok();
        for pin in streams.iter().filter(|pin| Some(top(pin)) == removed) {
            warn(call, pin);
        }
    }
}

/// The streams that an undo may end. Its steps have the paths of the past, so each stream has the inodes on the way to its
/// directory.
pub(crate) struct Endangered(Vec<(NamedPin, Vec<u64>)>);

impl Endangered {
    /// Call it before the first step.
    pub(crate) async fn read(call: &Call, place: &ResolvedAddress) -> Endangered {
        let streams = active(call, place).await;
        let ways = streams.iter().map(|pin| inodes_to(&place.fs, top(pin)));
        let ways = join_all(ways).await;
        Endangered(streams.into_iter().zip(ways).collect())
    }

    /// Warns once of each stream whose directory a step has moved or removed.
    pub(crate) fn warn_after(&mut self, call: &Call, step: &UndoStep, outcome: UndoOutcome) {
        if !matches!(outcome, UndoOutcome::Undone | UndoOutcome::Depends)
            || !matches!(step.kind(), UndoKind::Create | UndoKind::Rename)
            || step.tree != MAIN_TREE
        {
            return;
        }
        let is_taken = |inode: &u64| *inode == step.inode || Some(*inode) == step.other_inode;
        for (pin, _) in self.0.extract_if(.., |(_, way)| way.iter().any(is_taken)) {
            warn(call, &pin);
        }
    }
}

/// Returns the inodes of a directory and of those above it, as far as this user may read them.
async fn inodes_to(fs: &Fs, directory: Address) -> Vec<u64> {
    let (mut inodes, mut at) = (Vec::new(), directory);
    while let Some(parent) = at.parent() {
        let found = Box::pin(fs.stat(&at, When::Head)).await;
        inodes.extend(found.map(|it| it.value.inode));
        at = parent;
    }
    inodes
}

/// Returns the streams that this user may see and that can continue. With `-q`, it returns none.
async fn active(call: &Call, place: &ResolvedAddress) -> Vec<NamedPin> {
    if call.options.quiet {
        return Vec::new();
    }
    let reading = Box::pin(pins::streams(call, place));
    let mut streams = call
        .env
        .timeout(READ_MAX, reading)
        .await
        .unwrap_or_default();
    streams.retain(|pin| pin.state() == PinState::Active);
    streams
}

fn top(pin: &NamedPin) -> Address {
    Address::new(&pin.path).unwrap_or_default()
}

/// Returns the active streams whose directory is at or below a place.
async fn at_or_below(call: &Call, place: &ResolvedAddress) -> Vec<NamedPin> {
    let mut streams = active(call, place).await;
    // No symlink changes the last name, so other names need no further request.
    if let Some(last) = place.at.name() {
        streams.retain(|pin| top(pin).names().any(|name| name == last));
    }
    if !streams.is_empty() {
        let real = Box::pin(place.fs.without_links(&place.at, When::Head)).await;
        streams.retain(|pin| real.as_ref().unwrap_or(&place.at).contains(&top(pin)));
    }
    streams
}

fn warn(call: &Call, pin: &NamedPin) {
    let (name, path) = (&pin.name, pins::path(pin));
    let ends = if call.options.dry_run {
        "would end"
    } else {
        "ends"
    };
    call.messages.note(&format!(
        "warning: this {ends} stream/{name}, which replicates {path}. The other cluster keeps its directory, and an undo \
         does not continue the stream\n  \
         do: to see the steps for a new stream, run in its source: dfsctl repl delete {name} --dry-run"
    ));
}
