//! Commits a file whose list of extents is longer than a record (FS-F15).

use dfs_wire::contents::checksum_of;
use dfs_wire::limits::RECORD_BYTES_MAX;
use dfs_wire::{Code, Refusal, v1};
use prost::Message;

use crate::address::Address;
use crate::entry::Committed;
use crate::fs::Fs;
use crate::when::{Consistency, When};

/// A piece takes at most this part of a record, so that it does not delay the changes of other clients for long.
const PIECES_PER_RECORD: usize = 8;
/// The mode of the unnamed file.
const PRIVATE: u32 = 0o600;

impl Fs {
    /// Returns the same client, which writes a file in pieces if its list of extents has more bytes. So tests need no
    /// files of 200 GiB.
    #[doc(hidden)]
    pub fn with_listed_bytes_max(&self, bytes: usize) -> Fs {
        Fs {
            listed_bytes_max: bytes.min(RECORD_BYTES_MAX),
            ..self.clone()
        }
    }

    /// Refuses if the client may not make the unnamed file for a write of `at`. A writer asks before it stores the rest.
    pub(super) async fn check_pieces(&self, at: &Address) -> Result<(), Refusal> {
        let trial = self.for_pieces().with_dry_run(true);
        Box::pin(trial.make_beside(at)).await.map(drop)
    }

    pub(super) async fn commit_in_pieces(
        &self,
        at: &Address,
        mut commit: v1::Commit,
    ) -> Result<Committed, Refusal> {
        let content = commit.content.take().unwrap_or_default();
        // Appended extents stay for the retention, even if the copy is refused.
        Box::pin(self.try_commit(at, commit.clone(), content.size)).await?;

        // The unnamed file is deleted when its session ends, so all steps must use that session.
        let preparing = self.for_pieces();
        let session = Box::pin(preparing.session()).await?;
        let preparing = preparing.in_session(session);
        let inode = Box::pin(preparing.make_beside(at)).await?;
        let unnamed = &Address::below(at.tree(), inode, "")?;
        let copying = Fs {
            if_lsn: self.if_lsn.or(commit.if_lsn),
            // Unlike a copy, a commit that must create its file keeps its attributes.
            makes_new: self.makes_new && commit.mode() != v1::CommitMode::Create,
            ..self.in_session(session)
        };
        let copy = v1::Copy {
            mode: commit.mode,
            attr: commit.attr,
            ..v1::Copy::default()
        };
        let done = match Box::pin(preparing.append_pieces(unnamed, 0, &content.extents)).await {
            Ok(_) => Box::pin(copying.copy_as(unnamed, When::Head, at, copy)).await,
            Err(refusal) => Err(unprepared(at, refusal)),
        };
        let released = Box::pin(preparing.release(at.tree(), inode)).await;
        if released.is_err_and(|it| !it.is_final()) {
            preparing.release_later(at.tree(), inode);
        }
        done
    }

    /// Returns the client for the records that prepare a write. Only the last one is the change of the caller.
    pub(crate) fn for_pieces(&self) -> Fs {
        Fs {
            if_lsn: None,
            operation: None,
            stream_step: None,
            makes_new: false,
            copies_owners: false,
            consistency: Consistency::Linearizable,
            ..self.for_mode(Some(PRIVATE))
        }
    }

    /// Makes an unnamed file in the directory of `at`, and returns its inode.
    pub(crate) async fn make_beside(&self, at: &Address) -> Result<u64, Refusal> {
        let attr = v1::Attr {
            mode: PRIVATE,
            uid: self.config().uid,
            gid: self.config().gid,
            mtime_ns: self.now_ns(),
        };
        let parent = at.parent().unwrap_or_else(|| Address::root(at.tree()));
        let (parent, _) = Box::pin(self.follow_links(&parent, When::Head)).await?;
        let made = Box::pin(self.make_unnamed(&parent, attr)).await;
        Ok(made.map_err(|refusal| unprepared(at, refusal))?.inode)
    }

    /// Appends extents to a file of this size. Returns the LSN of the last record.
    pub(crate) async fn append_pieces(
        &self,
        file: &Address,
        mut size: u64,
        extents: &[v1::ExtentRef],
    ) -> Result<u64, Refusal> {
        let longest = extents.iter().map(Message::encoded_len).max().unwrap_or(1);
        let per_piece = (self.listed_bytes_max / PIECES_PER_RECORD / longest).max(1);
        let mut lsn = 0;
        for piece in extents.chunks(per_piece) {
            let content = v1::Content {
                size: piece.iter().map(|it| u64::from(it.length)).sum(),
                crc32c: checksum_of(piece, 0, &[]).expect("a writer uses its extents as a whole"),
                extents: piece.to_vec(),
                ..v1::Content::default()
            };
            let if_size = Some(size);
            size += content.size;
            lsn = Box::pin(self.join(file, content, if_size)).await?.lsn;
        }
        Ok(lsn)
    }
}

/// Explains a refusal about the unnamed file, which the caller does not know.
fn unprepared(at: &Address, refusal: Refusal) -> Refusal {
    let what = format!("cannot make the temporary file that the many extents of {at} need");
    let again = "The file is unchanged. Write it again";
    match refusal.code() {
        Code::SessionGone => {
            Refusal::new(Code::SessionGone, what, "its session has ended").advice(again)
        }
        Code::TimedOut => refusal.naming(what).advice(again),
        Code::Denied => refusal
            .naming(what)
            .advice("Write it to a directory of the main tree in which you may create files"),
        _ => refusal.naming(what),
    }
}
