//! Tests the promises for locks of files.
use super::{SEED, at, filled, put, rename};
use dfs_fs::v1::{FileLock, LockMode};
use dfs_fs::{Fs, MAIN_TREE, Writes};
use dfs_sim::quiet_with;
use futures::future::{join, join_all};
use std::future::pending;
use std::ops::Range;
use std::time::Duration;

/// This seed gives three materializers.
const SEED_OF_THREE: u64 = 70;
/// More than a session has slots.
const WAITERS: u64 = 70;

fn exclusive(range: Range<u64>) -> FileLock {
    FileLock {
        mode: LockMode::Exclusive as i32,
        start: range.start,
        end: range.end,
        ..FileLock::default()
    }
}

async fn takes(fs: &Fs, path: &str, range: Range<u64>) -> bool {
    let locked = fs.try_lock(&at(path), exclusive(range)).await;
    locked.unwrap().is_some()
}

/// A lock is advisory. It belongs to the file under all of its names, and it stays when the primary fails. Its ranges are divided and joined as POSIX says.
#[test]
fn a_lock_outlives_the_primary() {
    quiet_with(SEED_OF_THREE, |processes, [owner, other, _]| async move {
        processes.until_newest_format().await;
        let inode = put(&other, "/a", "bytes").await.unwrap().inode;
        assert!(takes(&owner, "/a", 0..100).await);
        let session = owner.session().await.unwrap();
        let middle = exclusive(10..20);
        owner.unlock(MAIN_TREE, inode, middle).await.unwrap();
        rename(&other, "/a", "/b").await.unwrap();
        processes.crash_primary().await;
        let found = other.test_lock(&at("/b"), exclusive(15..25)).await;
        let rest = FileLock {
            session,
            ..exclusive(20..100)
        };
        assert_eq!(found.unwrap(), Some(rest));
        assert!(!takes(&other, "/b", 9..20).await);
        assert!(takes(&other, "/b", 10..20).await);
        for fs in [owner.in_session(session), other] {
            let writes = Writes::at(0, filled(1, 1));
            fs.write_ranges(&at("/b"), writes).await.unwrap();
        }
        assert!(!owner.has_session_ended(session));
    });
}

/// A client that waits for locks can still make changes. It can give up, and otherwise it gets a lock soon after the one in its way has ended.
#[test]
fn waiters_block_nothing_and_wake_soon() {
    quiet_with(SEED, |processes, [owner, waiter, _]| async move {
        processes.until_newest_format().await;
        let (file, all) = (at("/f"), exclusive(0..u64::MAX));
        let inode = put(&owner, "/f", "bytes").await.unwrap().inode;
        assert!(takes(&owner, "/f", 0..u64::MAX).await);
        let patience = processes.sleep(Duration::from_millis(200));
        assert_eq!(waiter.lock(&file, all, patience).await.unwrap(), None);
        let one = |byte: u64| waiter.lock(&file, exclusive(byte..byte + 1), pending());
        let unlocking = async {
            processes.sleep(Duration::from_millis(300)).await;
            let other = put(&waiter, "/g", "bytes").await.unwrap();
            owner.unlock(MAIN_TREE, inode, all).await.unwrap();
            (other.lsn, waiter.env().now())
        };
        let (locked, (lsn, since)) = join(join_all((0..WAITERS).map(one)), unlocking).await;
        let waited = waiter.env().now().saturating_duration_since(since);
        assert!(waited < Duration::from_millis(500), "{waited:?}");
        for locked in locked {
            assert!(locked.unwrap().unwrap().lsn > lsn);
        }
    });
}

/// Locks end with the session of their client. From then on, changes that are bound to this session are refused.
#[test]
fn locks_end_with_their_session() {
    quiet_with(SEED, |processes, [owner, waiter, _]| async move {
        processes.until_newest_format().await;
        let file = at("/f");
        put(&waiter, "/f", "bytes").await.unwrap();
        assert!(takes(&owner, "/f", 0..10).await);
        let session = owner.session().await.unwrap();
        // Sessions without locks wait 10 s for others that end too.
        let patience = processes.sleep(Duration::from_secs(8));
        let waiting = waiter.lock(&file, exclusive(0..10), patience);
        let (locked, closed) = join(waiting, owner.close()).await;
        closed.unwrap();
        assert!(locked.unwrap().is_some());
        assert!(owner.has_session_ended(session));
        let (bound, writes) = (owner.in_session(session), Writes::at(0, filled(1, 1)));
        bound.write_ranges(&file, writes).await.unwrap_err();
    });
}
