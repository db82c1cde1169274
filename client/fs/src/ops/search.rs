//! Lets a materializer search files by their extents. Only the files that it finds are sent.

use dfs_wire::v1::answer::Body;
use dfs_wire::v1::request::Op;
use dfs_wire::{Code, Refusal, v1};

use crate::address::Address;
use crate::entry::{Entry, Seen};
use crate::fs::Fs;
use crate::when::When;

/// A search at or below one entry. All its pages are of the same LSN.
pub struct Search {
    fs: Fs,
    /// The request for the next page; `None` after the last one.
    request: Option<v1::SearchRequest>,
}

impl Fs {
    /// Begins a search for the files that cannot be read now, or that lack copies or shards. `top` is an entry of this tree.
    pub fn search_affected(&self, tree: u64, top: &Seen<Entry>) -> Search {
        self.search_stored_in(tree, top, &[])
    }

    /// Begins a search for the files with extents in these groups, of which there must be at least one.
    pub fn search_stored_in(&self, tree: u64, top: &Seen<Entry>, groups: &[u64]) -> Search {
        let request = v1::SearchRequest {
            path: Some(Address::place_of(tree, top).to_wire()),
            view: self.view(When::Lsn(top.lsn)),
            stored_in: groups.to_vec(),
            from: None,
            is_deep: false,
        };
        Search {
            fs: self.clone(),
            request: Some(request),
        }
    }
}

impl Search {
    /// Reads all entries even if the log units lack nothing, to find files that lack a patch.
    pub fn make_deep(&mut self) {
        if let Some(request) = &mut self.request {
            request.is_deep = true;
        }
    }

    /// Returns the next page, which may have no files, or `None` after the last one. A materializer that does not know the
    /// request refuses it with `Mismatch`.
    pub async fn next_page(&mut self) -> Result<Option<v1::Found>, Refusal> {
        let Some(request) = &mut self.request else {
            return Ok(None);
        };
        let op = Op::Search(Box::new(request.clone()));
        let page = self.fs.ask("the search for files", op, |body| match body {
            Body::Found(found) => Some(*found),
            _ => None,
        });
        let mut page = page.await?.value;
        if request.is_deep && !page.is_deep {
            let why = "a materializer runs an older build, which does not check patches";
            return Err(Refusal::new(Code::Mismatch, "the search for files", why));
        }
        request.from = page.next.take();
        if request.from.is_none() {
            self.request = None;
        }
        Ok(Some(page))
    }
}
