//! Changes attributes of one entry, or of everything below it, for chmod and chown.
use dfs_cli::failure::{Failure, Outcome};
use dfs_cli::{Call, ResolvedAddress};
use dfs_fs::{Address, AttrChange, Code, Entry, Fs, Kind, Refusal, When};
use futures::{StreamExt, TryStreamExt};

/// The number of changes in flight: each waits for the log, and many share one write of it.
const IN_FLIGHT: usize = 64;

/// The result of the changes.
#[derive(Clone, Copy, Debug, Default)]
pub struct Changed {
    pub entries: u64,
    pub lsn: u64,
}

/// The entries below a directory that are changed with it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Below {
    Nothing,
    AllButSymlinks,
    All,
}

/// Applies the change that `wanted` returns to `root`, which stands at `place`, and to entries below it.
/// In a tree, it passes each lack of permission to `report`, and goes on.
pub async fn change(
    call: &Call,
    place: &ResolvedAddress,
    root: &Entry,
    below: Below,
    wanted: impl Fn(&Entry) -> AttrChange,
    report: impl Fn(Failure),
) -> Outcome<Changed> {
    if below != Below::Nothing {
        call.options.one_record("-R changes many entries")?;
    }
    let first = place
        .fs
        .set_attr(&place.at, wanted(root))
        .await
        .map(|done| done.lsn);
    if below == Below::Nothing || !root.is_directory() {
        let lsn = first?;
        return Ok(Changed { entries: 1, lsn });
    }
    let mut changed = Changed::default();
    match first {
        Ok(lsn) => changed = Changed { entries: 1, lsn },
        Err(refusal) if refusal.denies_object() => report(refusal.into()),
        Err(refusal) => return Err(refusal.into()),
    }
    let when = moment_of(call, place, changed.lsn);
    let walk = place.fs.walk_deep(&place.at, when, usize::MAX);
    let sent = walk.map_ok(|it| it.walked).try_filter_map(async |walked| {
        let left_out = walked.entry.kind == Kind::Symlink && below != Below::All;
        Ok((!left_out).then_some(walked))
    });
    // Each refusal is a value in the stream, so that it does not end the stream.
    let set = &async |fs: &Fs, at: &Address, entry: &Entry| fs.set_attr(at, wanted(entry)).await;
    let sent = sent.map_ok(|walked| async move {
        let done = place.fs.change_walked(&walked, set).await;
        Ok::<_, Refusal>(done.map(|done| done.lsn))
    });
    let mut done = std::pin::pin!(sent.try_buffer_unordered(IN_FLIGHT));
    while let Some(lsn) = done.next().await {
        match lsn {
            Ok(Ok(lsn)) => {
                changed.lsn = changed.lsn.max(lsn);
                changed.entries += 1;
            }
            // The entry was removed after it was listed.
            Ok(Err(refusal)) if refusal.code() == Code::NotFound => {}
            Ok(Err(refusal)) | Err(refusal) if refusal.denies_object() => report(refusal.into()),
            Ok(Err(refusal)) | Err(refusal) => return Err(refusal.into()),
        }
    }
    Ok(changed)
}

/// Returns the moment at which a tree is listed after its top was changed at `lsn`. Later, another tree may have its path.
pub(crate) fn moment_of(call: &Call, place: &ResolvedAddress, lsn: u64) -> When {
    match call.options.dry_run || lsn == 0 {
        true => place.when,
        false => When::Lsn(lsn),
    }
}
