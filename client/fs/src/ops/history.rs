//! Reads the versions of a path, newest first.

use dfs_wire::v1::answer::Body;
use dfs_wire::v1::request::Op;
use dfs_wire::{Refusal, v1};

use crate::address::Address;
use crate::entry::Seen;
use crate::fs::Fs;
use crate::when::When;

const WHAT: &str = "the history of a path";

/// The versions of a path. All its pages are of the same LSN.
pub struct History {
    fs: Fs,
    /// The request for the next page; `None` after the last one.
    request: Option<v1::PathHistoryRequest>,
}

impl Fs {
    /// Begins to list the versions of a path up to `when`: those of every entry that had this path, also under its
    /// earlier names. The address must begin at the root. Symlinks are not followed.
    pub fn history(&self, at: &Address, when: When) -> History {
        let request = v1::PathHistoryRequest {
            path: Some(at.to_wire()),
            view: self.view(when),
            ..v1::PathHistoryRequest::default()
        };
        History {
            fs: self.clone(),
            request: Some(request),
        }
    }
}

impl History {
    /// Returns the next page, or `None` after the last one. A page has at most `limit` versions, and may have none.
    /// With the limit 0, the materializer chooses it.
    pub async fn next_page(
        &mut self,
        limit: u32,
    ) -> Result<Option<Seen<v1::PathHistory>>, Refusal> {
        let Some(request) = &mut self.request else {
            return Ok(None);
        };
        request.limit = limit;
        let op = Op::PathHistory(request.clone());
        let page = self.fs.ask(WHAT, op, |body| match body {
            Body::PathHistory(page) => Some(page),
            _ => None,
        });
        let mut page = page.await?;
        request.view = self.fs.view(When::Lsn(page.lsn));
        request.from = std::mem::take(&mut page.value.next);
        if request.from.is_empty() {
            self.request = None;
        }
        Ok(Some(page))
    }
}
