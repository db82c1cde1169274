//! Lists a directory, page by page, or as a stream of all its entries at one LSN.

use bytes::Bytes;
use dfs_wire::compression::KNOWN;
use dfs_wire::v1::answer::Body;
use dfs_wire::v1::request::Op;
use dfs_wire::{Code, Refusal, limits, v1};
use futures::stream::{self, BoxStream, StreamExt, TryStreamExt};

use crate::address::Address;
use crate::entry::{Entry, Page, Seen};
use crate::fs::Fs;
use crate::links::Last;
use crate::ops::unexpected_answer;
use crate::when::When;

/// The number of entries in one page of a stream: about 200 KiB.
const STREAM_PAGE_ENTRIES: u32 = 2048;

/// Which contents a listing has. Files in thousands of extents always come without.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Contents {
    Nothing,
    /// The extents of files, but not the bytes that are in records. Older materializers return these too.
    Extents,
    All,
}

impl Fs {
    /// Returns the entries with names greater than `after_name`, at most `limit` (0: 1,000) of them. `WrongKind` if
    /// the path leads to no directory.
    pub async fn list(
        &self,
        at: &Address,
        when: When,
        after_name: &[u8],
        limit: u32,
    ) -> Result<Seen<Page>, Refusal> {
        let none = Contents::Nothing;
        self.list_with(at, when, after_name, limit, none).await
    }

    /// Does the same with [`Entry::content`]. Files in thousands of extents come without it: ask for each of them
    /// with [`Fs::stat_with_content`]. Ask for few entries at a time: the answer has contents of up to 64 KiB each.
    pub async fn list_with_content(
        &self,
        at: &Address,
        when: When,
        after_name: &[u8],
        limit: u32,
    ) -> Result<Seen<Page>, Refusal> {
        let all = Contents::All;
        self.list_with(at, when, after_name, limit, all).await
    }

    pub(crate) async fn list_with(
        &self,
        at: &Address,
        when: When,
        after_name: &[u8],
        limit: u32,
        contents: Contents,
    ) -> Result<Seen<Page>, Refusal> {
        let with_content = contents != Contents::Nothing;
        let request = |at: &Address, when| v1::ListRequest {
            with_content,
            without_large: with_content,
            without_inline: contents == Contents::Extents,
            codecs: if with_content { KNOWN } else { 0 },
            reads_patches: with_content,
            ..self.list_request(at, when, after_name, limit)
        };
        match self.list_there(request(at, when)).await {
            Err(refusal) if refusal.code() == Code::WrongKind => {
                let look = async |at, then| self.list_there(request(&at, then)).await;
                self.past_links(at, when, Last::Followed, refusal, look)
                    .await
            }
            answered => answered,
        }
    }

    /// Does the same in one request for any moment, and follows no symlink, neither on the way nor at the end. The
    /// answer has the LSN for the next page.
    pub async fn list_itself(
        &self,
        at: &Address,
        when: When,
        after_name: &[u8],
        limit: u32,
    ) -> Result<Seen<Page>, Refusal> {
        let request = self.list_request(at, when, after_name, limit);
        self.list_there(request).await
    }

    fn list_request(
        &self,
        at: &Address,
        when: When,
        after_name: &[u8],
        limit: u32,
    ) -> v1::ListRequest {
        v1::ListRequest {
            path: Some(at.to_wire()),
            view: self.view(when),
            after_name: Bytes::copy_from_slice(after_name),
            limit: limit.min(limits::LIST_ENTRIES_MAX),
            with_content: false,
            without_large: false,
            without_inline: false,
            codecs: 0,
            reads_patches: false,
            may_end_early: true,
        }
    }

    /// Continues a page that has ended early, unless it has contents already.
    async fn list_there(&self, mut request: v1::ListRequest) -> Result<Seen<Page>, Refusal> {
        let limit = if request.limit == 0 {
            limits::LIST_ENTRIES_DEFAULT
        } else {
            request.limit
        };
        let mut entries = Vec::new();
        loop {
            let answer = self.ask("a listing", Op::List(request.clone()), |body| match body {
                Body::Listing(listing) => Some(listing),
                _ => None,
            });
            let Seen {
                lsn,
                log_time_us,
                mut value,
            } = answer.await?;
            value.entries.splice(..0, entries);
            request.limit = limit.saturating_sub(value.entries.len() as u32);
            if value.searched_name.is_empty()
                || request.limit == 0
                || request.with_content && request.limit < limit
            {
                return Ok(Seen {
                    lsn,
                    log_time_us,
                    value: page(*value)?,
                });
            }
            (request.view, request.after_name) = (self.view(When::Lsn(lsn)), value.searched_name);
            entries = value.entries;
        }
    }

    /// Returns all entries in the order of their names, at the LSN at which the first page was read.
    pub fn list_all(
        &self,
        at: &Address,
        when: When,
    ) -> BoxStream<'static, Result<Seen<Entry>, Refusal>> {
        let first = Some((when, Bytes::new()));
        let (fs, at) = (self.clone(), at.clone());
        let pages = stream::try_unfold(first, move |next| {
            let (fs, at) = (fs.clone(), at.clone());
            async move {
                let Some((when, after)) = next else {
                    return Ok(None);
                };
                let page = fs.list(&at, when, &after, STREAM_PAGE_ENTRIES).await?;
                let last = page.entries.last().map(|entry| entry.name.clone());
                let next = last
                    .filter(|_| page.more)
                    .map(|last| (When::Lsn(page.lsn), last));
                Ok::<_, Refusal>(Some((page, next)))
            }
        });
        let entries = pages.map_ok(|page| {
            let (lsn, log_time_us) = (page.lsn, page.log_time_us);
            let seen = move |value| {
                Ok(Seen {
                    lsn,
                    log_time_us,
                    value,
                })
            };
            stream::iter(page.value.entries.into_iter().map(seen))
        });
        entries.try_flatten().boxed()
    }
}

fn page(listing: v1::Listing) -> Result<Page, Refusal> {
    let directory = listing
        .directory
        .ok_or_else(|| unexpected_answer("a listing"))?;
    let entries = listing.entries.into_iter().map(Entry::from_wire);
    Ok(Page {
        directory: Entry::from_wire(directory)?,
        entries: entries.collect::<Result<_, _>>()?,
        more: listing.more,
    })
}
