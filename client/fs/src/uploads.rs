//! Gives the uploads of a client that runs for long a new session every hour, because the extents of an open session are never
//! deleted (FOLD-B10). Changes, locks and held files stay in the client's own session (FOLD-S1).

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use dfs_extents::Extents;
use dfs_wire::Refusal;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::fs::{Fs, Shared};
use crate::placing::Placing;
use crate::session::Session;

/// Uploads begin in one session for this time. Each session costs two records, and delays the deletion of its extents.
const BEGIN_FOR: Duration = Duration::from_secs(3600);
/// They do so only for this time after an upload was abandoned, because conversions and repairs wait for its extents.
const BEGIN_AFTER_ABANDONED: Duration = Duration::from_secs(30);

/// A session that only stores extents. Its first extent opens it, and it ends with its lease after it was dropped.
struct UploadSession {
    session: Arc<Session>,
    /// Each session has its own placements, because their capabilities name it (FOLD-B20).
    extents: Extents,
    abandoned: Notify,
}

/// The use of such a session by one upload.
pub(crate) struct Upload {
    session: Arc<UploadSession>,
    /// It may have stored extents since its last change.
    is_pending: AtomicBool,
    /// It may have stored extents at any time.
    has_stored: AtomicBool,
}

impl Drop for Upload {
    fn drop(&mut self) {
        if *self.is_pending.get_mut() {
            self.session.abandoned.notify_one();
        }
    }
}

pub(crate) struct Uploads {
    newest: Arc<Mutex<Newest>>,
}

struct Newest {
    /// Empty while uploads use the client's own session.
    session: Weak<UploadSession>,
    until: Instant,
}

impl Uploads {
    pub(crate) fn new(now: Instant) -> Uploads {
        let newest = Arc::new(Mutex::new(Newest {
            session: Weak::new(),
            until: now + BEGIN_FOR,
        }));
        Uploads { newest }
    }

    /// Returns the session for an upload that begins now. `None`: the client's own.
    fn current(&self, shared: &Shared) -> Option<Arc<UploadSession>> {
        let mut newest = self.newest.lock();
        let now = shared.env.now(); // under the lock, because a task may end the period
        if now < newest.until {
            return newest.session.upgrade();
        }
        let session = Arc::new(Session::new(shared.dialog.clone()));
        let placing = Placing::new(shared.dialog.clone(), shared.session.clone());
        let placing = Arc::new(placing.storing_in(session.clone()));
        let extents = shared.extents.with_placer(placing);
        let next = Arc::new(UploadSession {
            session,
            extents,
            abandoned: Notify::new(),
        });
        (newest.session, newest.until) = (Arc::downgrade(&next), now + BEGIN_FOR);
        // The session also ends if no further upload begins.
        let (env, kept, newest) = (shared.env.clone(), next.clone(), self.newest.clone());
        shared.env.spawn("uploads", async move {
            if env
                .timeout(BEGIN_FOR, kept.abandoned.notified())
                .await
                .is_ok()
            {
                env.sleep(BEGIN_AFTER_ABANDONED).await;
                let mut newest = newest.lock();
                if newest.session.ptr_eq(&Arc::downgrade(&kept)) {
                    newest.until = env.now();
                }
            }
        });
        Some(next)
    }

    pub(crate) async fn close(&self) -> Result<(), Refusal> {
        let newest = self.newest.lock().session.upgrade();
        match newest {
            Some(newest) => Box::pin(newest.session.close()).await,
            None => Ok(()),
        }
    }
}

impl Fs {
    /// Says that this client will run for long, as a mount or a gateway does. Call it before the first write. Otherwise
    /// the bytes that the client stores in its first hour keep their space until it ends, even if they are overwritten.
    pub fn will_run_for_long(&self) {
        self.shared.uploads.newest.lock().until = self.shared.env.now();
    }

    /// Returns the client for one upload. The session of its extents stays open as long as this client or a clone of it
    /// exists, so keep it until the change that names them is answered. Operations that both store and commit, such as
    /// [`Fs::write`], call this themselves. Without it, extents are stored in the client's own session.
    pub fn for_upload(mut self) -> Fs {
        if self.upload.is_none() {
            let session = self.shared.uploads.current(&self.shared);
            self.upload = session.map(|session| {
                Arc::new(Upload {
                    session,
                    is_pending: AtomicBool::new(false),
                    has_stored: AtomicBool::new(false),
                })
            });
        }
        self
    }

    /// Returns the part of the client that stores new extents.
    pub(crate) fn storing(&self) -> &Extents {
        let Some(upload) = &self.upload else {
            return &self.shared.extents;
        };
        upload.is_pending.store(true, Ordering::Relaxed);
        upload.has_stored.store(true, Ordering::Relaxed);
        &upload.session.extents
    }

    /// Notes how a part of an upload has ended. A failed part may have abandoned extents, even if other parts succeed.
    pub(crate) fn note_upload(&self, has_succeeded: bool) {
        let Some(upload) = &self.upload else { return };
        if has_succeeded {
            upload.is_pending.store(false, Ordering::Relaxed);
        } else if upload.has_stored.load(Ordering::Relaxed) {
            upload.session.abandoned.notify_one();
        }
    }
}
