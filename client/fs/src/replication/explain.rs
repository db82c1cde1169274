//! Says why a stream has stopped, and what a person can do.

use dfs_wire::objects::names::hidden_key;
use dfs_wire::objects::version_text;
use dfs_wire::v1::{StateCause, StreamPlace};
use dfs_wire::{Code, Refusal, v1};

use super::end::{End, place_of};
use super::write::{Action, Write};
use super::{Side, Stream, is_of_limit_or_lock};

/// The parts of a write that explain its failure.
pub(super) struct Attempted {
    side: Side,
    place: StreamPlace,
    /// The file whose bytes it reads in the other cluster.
    read: Option<StreamPlace>,
    /// It is a rename or a link.
    gives_name: bool,
    /// The version of S3 that it sends, or 0.
    version_number: u64,
}

impl Attempted {
    pub(super) fn of(write: &Write) -> Attempted {
        let is_naming = matches!(write.action, Action::Rename { .. } | Action::Link { .. });
        let object = write.version().and_then(|it| it.object.as_ref());
        Attempted {
            side: write.side,
            place: write.place.clone(),
            read: write.version().map(|it| place_of(&it.entry)),
            gives_name: is_naming && !write.is_sent,
            version_number: object.map_or(0, |it| it.version),
        }
    }
}

impl Stream {
    /// Returns the advice for a stream that can never continue, and whose directories are not known.
    pub fn advice_at_end(name: &str) -> String {
        advice(name, None, None)
    }

    /// Lost bytes are those of the file that was read from the other side.
    pub(super) async fn explain_failed(&self, refusal: Refusal, failed: &Attempted) -> Refusal {
        let (side, is_lost) = (failed.side, refusal.is_data_loss());
        let is_over = refusal.state_cause() == StateCause::QuotaExceeded;
        if is_over && failed.gives_name {
            return with_side(refusal, side).advice(quota_advice_for_name(side));
        }
        let refusal = match is_lost {
            true => Box::pin(self.explain_lost(refusal, failed)).await,
            false => with_side(refusal, side),
        };
        if failed.version_number == 0 || !(is_lost || is_over) {
            return refusal;
        }
        let deletion = Box::pin(self.deletion_of(failed)).await;
        let advice = match is_lost {
            true => format!("A new put does not help; {deletion}"),
            false => format!(
                "Raise the quota in the {} with dfsctl quota set, or save the bytes elsewhere and {deletion}. {}",
                side.word(),
                keep_others(side)
            ),
        };
        refusal.advice(advice)
    }

    /// Names the file, because `fsck` also lists those that have arrived, and whose removal would be sent too.
    async fn explain_lost(&self, refusal: Refusal, failed: &Attempted) -> Refusal {
        let (sender, receiver) = (failed.side.other(), failed.side.word());
        let file = match &failed.read {
            Some(place) => self.path_to(sender, place).await,
            None => "a file that dfsctl fsck --unreadable lists".to_owned(),
        };
        let what = format!("{} of {file}", refusal.get().what);
        let advice = format!(
            "Write this file again, or remove it. Both are sent, so first save its version in the {receiver} if you need that. \
             The {receiver} may also have the only copies of other unreadable files: see deploy/docs/streams.md#when-a-copy-is-lost"
        );
        with_side(refusal.naming(what).advice(advice), sender)
    }

    /// Says how to delete the version that a write sends. Other changes of its key would keep it.
    async fn deletion_of(&self, failed: &Attempted) -> String {
        let (side, place) = (failed.side, &failed.place);
        let directory = self.path_of(side, place.parent).await;
        let at = directory.and_then(|it| it.join(&place.name).ok());
        let object = match at.and_then(|it| hidden_key(it.path())) {
            Some(key) => format!("the key {key:?}"),
            None => format!(
                "the object that arrives as {}",
                self.path_to(side, place).await
            ),
        };
        format!(
            "delete one version of {object} in the {}, with aws s3api delete-object --version-id {}. If it is locked, \
             wait until the lock ends",
            side.other().word(),
            version_text(failed.version_number)
        )
    }
}

impl End {
    /// `stale` is the cluster that has lost records.
    pub(super) fn advice_at_end(&self, stale: Option<Side>) -> String {
        let diff = diff_command(self.top.path(), &self.settings);
        advice(&self.name, diff, stale)
    }
}

/// Returns the advice for a stream that can never continue. No direction is safe by itself, because users may have written
/// in both clusters since. So it has a snapshot.
pub(super) fn advice(name: &str, diff: Option<String>, stale: Option<Side>) -> String {
    let diff = diff.unwrap_or_else(|| "dfsctl diff".to_owned());
    let (from, to) = match stale {
        Some(stale) => (stale.other().word(), stale.word()),
        None => ("cluster with the newer files", "other one"),
    };
    format!(
        "First compare both directories with {diff}. A new stream replaces files that differ, even newer ones, and forgets \
         removals that were waiting. So it should lead from the {from} to the {to}. Keep the present files of the {to} with \
         dfsctl snapshot create. Then run `dfsctl repl delete {name}` in the source, which leaves all files and prints the \
         steps for a new stream. If that reverses a one-way stream, let it copy the files, and then repeat these steps in the \
         old direction"
    )
}

/// Returns the command that compares `top` with the directory of the other end, and where to run it. `None`: the other
/// cluster has no profile, or a path needs quotes. The user then finds both in `dfsctl repl get`.
pub(super) fn diff_command(top: &[u8], settings: &v1::StreamSettings) -> Option<String> {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "-_./".contains(c);
    let (top, side) = (str::from_utf8(top).ok()?, Side::of(settings).word());
    let (profile, peer) = (&settings.peer_profile, &settings.peer_path);
    (!profile.is_empty() && top.chars().chain(peer.chars()).all(is_plain))
        .then(|| format!("`dfsctl diff /{top} {profile}:{peer}` in the {side}"))
}

/// Returns the refusal for a stream that can never continue.
pub(super) fn lost(name: &str, code: Code, why: impl Into<String>) -> Refusal {
    Refusal::new(code, format!("cannot continue stream/{name}"), why)
        .because(StateCause::StreamEnded)
        .advice(Stream::advice_at_end(name))
}

/// Returns the refusal for a stream whose cluster `stale` has lost records.
pub(super) fn lost_records(source: &End, stale: Side) -> Refusal {
    let why = format!(
        "the {} has lost records that the stream has seen, or their times, so the {} may have newer files",
        stale.word(),
        stale.other().word()
    );
    lost(&source.name, Code::Mismatch, why).advice(source.advice_at_end(Some(stale)))
}

/// Names the cluster that has refused, if a person can remove the cause there.
pub(super) fn with_side(refusal: Refusal, side: Side) -> Refusal {
    let is_of_state = matches!(refusal.code(), Code::State | Code::NoSpace);
    if !is_of_state && !is_of_limit_or_lock(&refusal) && !refusal.is_data_loss() {
        return refusal;
    }
    let what = format!("{} in the {}", refusal.get().what, side.word());
    let advice = match refusal.get().advice.as_str() {
        "" => String::new(),
        _ if refusal.state_cause() == StateCause::QuotaExceeded => quota_advice(side),
        advice if refusal.state_cause() == StateCause::ObjectLocked => format!(
            "In the {}: {advice}. Nobody can end a retention in compliance mode. If a rename was refused, you can instead move \
             the entry back in the {}. If other buckets of the stream cannot wait, give each a stream of its own; dfsctl repl \
             delete --dry-run in the source shows how to do that safely",
            side.word(),
            side.other().word()
        ),
        advice => format!("In the {}: {advice}", side.word()),
    };
    refusal.naming(what).advice(advice)
}

/// Replaces the usual advice to remove files there, which is not safe in the directory of a stream.
fn quota_advice(side: Side) -> String {
    let (full, sender) = (side.word(), side.other().word());
    format!(
        "Raise the quota in the {full} with dfsctl quota set, or remove or shorten this entry in the {sender}, which also \
         changes its earlier version in the {full}. {}",
        keep_others(side)
    )
}

/// Returns the advice for a rename or a link that exceeds a quota. A shorter file would not help, because that change waits
/// behind it.
fn quota_advice_for_name(side: Side) -> String {
    let (full, sender) = (side.word(), side.other().word());
    format!(
        "Raise the quota in the {full} with dfsctl quota set, or take the change back in the {sender}: move the entry to its \
         old place, or remove the new link. {}",
        keep_others(side)
    )
}

fn keep_others(side: Side) -> String {
    let (full, sender) = (side.word(), side.other().word());
    format!(
        "Do not remove other files in the {full} that you still need: a two-way stream removes them in the {sender} too, and a \
         one-way stream does not send them again"
    )
}
