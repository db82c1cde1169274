//! Opens the stream to a materializer once for all requests that wait for it.

use std::sync::{Arc, OnceLock};

use dfs_wire::Refusal;
use tokio::sync::OnceCell;

use super::link::Link;

#[derive(Default)]
pub(super) struct LinkCell {
    link: OnceCell<Arc<Link>>,
    /// A server delays its answers to wrong credentials, so the waiting requests must not try them one after the other.
    denial: OnceLock<Refusal>,
}

impl LinkCell {
    pub(super) fn get(&self) -> Option<&Arc<Link>> {
        self.link.get()
    }

    /// Returns whether the credentials were refused. A later request needs another cell, because they may be new.
    pub(super) fn is_denied(&self) -> bool {
        self.denial.get().is_some()
    }

    /// After any other failure, the next request that waits calls its own `open`.
    pub(super) async fn get_or_open<F>(
        &self,
        open: impl FnOnce() -> F,
    ) -> Result<&Arc<Link>, Refusal>
    where
        F: Future<Output = Result<Arc<Link>, Refusal>>,
    {
        let unless_denied = || async {
            if let Some(denial) = self.denial.get() {
                return Err(denial.clone());
            }
            match open().await {
                Err(it) if it.is_of_sign_in() => Err(self.denial.get_or_init(|| it).clone()),
                opened => opened,
            }
        };
        self.link.get_or_try_init(unless_denied).await
    }
}
