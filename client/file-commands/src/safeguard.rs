//! Protects files where history is off, and tells the user about a snapshot that stays for this (FOLD-U10).
use crate::target;
use dfs_cli::{Call, Outcome, ResolvedAddress};
use dfs_fs::{Safeguard, When};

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

/// Runs a copy of a tree. If it comes from the past, it may need the bytes of a renamed file that it replaces first.
pub(crate) async fn around_copy<T>(
    call: &Call,
    from: &ResolvedAddress,
    to: &ResolvedAddress,
    copy: impl Future<Output = Outcome<T>>,
    is_whole: impl Fn(&T) -> bool,
) -> Outcome<T> {
    if from.when == When::Head || !target::are_in_one_cluster(call, from, to).await? {
        return copy.await;
    }
    let mut safeguard = Box::pin(Safeguard::of_copy(&to.fs, "copy", &to.at)).await?;
    let mut left = LeftSnapshot::new(call);
    left.set(safeguard.name());
    let copied = copy.await?;
    if is_whole(&copied) {
        Box::pin(safeguard.end(&to.fs)).await?;
        left.set(None);
    }
    Ok(copied)
}
