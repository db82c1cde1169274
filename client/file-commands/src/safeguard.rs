//! Protects files where history is off, and tells the user about a snapshot that stays for this (FOLD-U10).
use crate::target;
use dfs_cli::moment::Moment;
use dfs_cli::{Call, Exit, Outcome, ResolvedAddress};
use dfs_fs::{Fs, Safeguard};
use serde_json::Value;
use std::ops::{Deref, DerefMut};

/// Work that may make a snapshot. It prints its note when it is dropped, so also after an error or an interruption.
pub(crate) struct Guarded<'a, T> {
    call: &'a Call,
    work: T,
    snapshot_of: fn(&T) -> Option<&str>,
}

impl<'a, T> Guarded<'a, T> {
    pub(crate) fn new(call: &'a Call, work: T, snapshot_of: fn(&T) -> Option<&str>) -> Self {
        Guarded {
            call,
            work,
            snapshot_of,
        }
    }

    /// Names the snapshot in a result for scripts.
    pub(crate) fn add_to(&self, mut fields: Value) -> Value {
        if let Some(name) = (self.snapshot_of)(&self.work) {
            fields["snapshot"] = name.into();
        }
        fields
    }
}

impl<T> Deref for Guarded<'_, T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.work
    }
}

impl<T> DerefMut for Guarded<'_, T> {
    fn deref_mut(&mut self) -> &mut T {
        &mut self.work
    }
}

impl<T> Drop for Guarded<'_, T> {
    fn drop(&mut self) {
        if let Some(name) = (self.snapshot_of)(&self.work) {
            self.call.messages.warning(&format!(
                "history is off, so the snapshot {name} keeps what was removed or overwritten; read it as PATH@snap/{name}, \
                 and delete the snapshot when you no longer need it"
            ));
        }
    }
}

/// Protects the copies of one command. A copy from the past may need the bytes of a renamed file that was replaced before it.
pub struct Copies<'a> {
    safeguard: Guarded<'a, Safeguard>,
    /// The number of copies without a result.
    open: u64,
}

impl<'a> Copies<'a> {
    pub fn new(call: &'a Call) -> Copies<'a> {
        Copies {
            safeguard: Guarded::new(call, Safeguard::default(), Safeguard::name),
            open: 0,
        }
    }

    /// Must come before each copy that may replace something.
    pub async fn begin(
        &mut self,
        from: &ResolvedAddress,
        to: &ResolvedAddress,
        is_directory: bool,
    ) -> Outcome {
        let call = self.safeguard.call;
        let is_kept = matches!(
            from.typed.moment.or(call.options.at),
            None | Some(Moment::Head | Moment::Snapshot(_))
        );
        if !is_kept && target::are_in_one_cluster(call, from, to).await? {
            Box::pin(self.safeguard.cover_copy(&to.fs, &to.at, is_directory)).await?;
        }
        self.open += 1;
        Ok(())
    }

    /// Notes the numbers of entries that a copy has changed, and of those that have failed.
    pub fn count(&mut self, changed: u64, failed: u64) {
        self.open = self.open.saturating_sub(1);
        self.safeguard.count(changed, failed);
    }

    /// Deletes the snapshot, unless only a part was copied. Every failure that the command has reported counts, because a
    /// mistyped source may need the bytes that another copy has replaced.
    pub async fn end(mut self, fs: &Fs) -> Outcome {
        let has_failed = self.safeguard.call.exit.worst() != Exit::Done;
        self.safeguard.count(0, u64::from(has_failed));
        if self.open == 0 {
            Box::pin(self.safeguard.end(fs)).await?;
        }
        Ok(())
    }
}
