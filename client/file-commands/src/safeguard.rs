//! Protects files where history is off, and tells the user about a snapshot that stays for this (FOLD-U10).
use crate::target;
use dfs_cli::moment::Moment;
use dfs_cli::{Call, Exit, Outcome, ResolvedAddress};
use dfs_fs::{Fs, Safeguard};
use serde_json::Value;

/// Prints its note when it is dropped, so also after an error or an interruption.
pub(crate) struct LeftSnapshot<'a> {
    call: &'a Call,
    name: Option<String>,
}

impl<'a> LeftSnapshot<'a> {
    pub(crate) fn new(call: &'a Call) -> LeftSnapshot<'a> {
        LeftSnapshot { call, name: None }
    }

    pub(crate) fn set(&mut self, name: Option<&str>) {
        self.name = name.map(str::to_owned);
    }

    /// Names the snapshot in a result for scripts.
    pub(crate) fn add_to(&self, mut fields: Value) -> Value {
        if let Some(name) = &self.name {
            fields["snapshot"] = name.as_str().into();
        }
        fields
    }
}

impl Drop for LeftSnapshot<'_> {
    fn drop(&mut self) {
        if let Some(name) = &self.name {
            self.call.messages.warning(&format!(
                "history is off, so the snapshot {name} keeps what was removed or overwritten; read it as PATH@snap/{name}, \
                 and delete the snapshot when you no longer need it"
            ));
        }
    }
}

/// Protects the copies of one command. A copy from the past may need the bytes of a renamed file that was replaced before it.
pub struct Copies<'a> {
    safeguard: Safeguard,
    left: LeftSnapshot<'a>,
    /// The number of copies without a result.
    open: u64,
}

impl<'a> Copies<'a> {
    pub fn new(call: &'a Call) -> Copies<'a> {
        Copies {
            safeguard: Safeguard::default(),
            left: LeftSnapshot::new(call),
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
        let call = self.left.call;
        let is_kept = matches!(
            from.typed.moment.or(call.options.at),
            None | Some(Moment::Head | Moment::Snapshot(_))
        );
        if !is_kept && target::are_in_one_cluster(call, from, to).await? {
            Box::pin(self.safeguard.cover_copy(&to.fs, &to.at, is_directory)).await?;
            self.left.set(self.safeguard.name());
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
        let has_failed = self.left.call.exit.worst() != Exit::Done;
        self.safeguard.count(0, u64::from(has_failed));
        if self.open == 0 {
            Box::pin(self.safeguard.end(fs)).await?;
            self.left.set(self.safeguard.name());
        }
        Ok(())
    }
}
