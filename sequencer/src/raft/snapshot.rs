//! Stores snapshots of the order in a file: writes a temporary file, syncs it and renames it.
use crate::raft::journal::invalid;
use crate::raft::record::LogIdRecord;
use crate::raft::{LogId, StoredMembership};
use bytes::Bytes;
use dfs_env::{Disk, Env, OpenMode, is_full};
use dfs_keys::{KeyError, KeyRing};
use dfs_wire::frame::crc32c;
use prost::Message;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Mutex;
use tracing::warn;

const NAME: &str = "snapshot";
/// The prefix for the names of unfinished snapshots.
const NAME_ASIDE: &str = "snapshot.new";
/// The interval at which a snapshot is tried again while the disk is full.
const FULL_AGAIN: Duration = Duration::from_millis(500);
const MAGIC: &[u8; 8] = b"dfsRaft\x01";
const ENCRYPTED_MAGIC: &[u8; 8] = b"dfsRaft\x02";
/// The header: magic, crc32c of the body, and length of the body.
const HEADER_BYTES: usize = 8 + 4 + 8;

/// The snapshot file of one voter. Clones publish under one lock.
#[derive(Clone)]
pub(crate) struct Snapshots {
    disk: Arc<dyn Disk>,
    keys: Option<KeyRing>,
    published: Arc<Mutex<Published>>,
}

/// The state of the file. Each snapshot is first written under a unique name, because a cancelled write may still be
/// running.
#[derive(Default)]
struct Published {
    last_index: Option<u64>,
    begun: u64,
}

/// The order at one Raft index. Field numbers are never reused.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Picture {
    #[prost(message, optional, tag = "1")]
    last: Option<LogIdRecord>,
    /// openraft's own type as JSON.
    #[prost(bytes = "vec", tag = "2")]
    membership: Vec<u8>,
    /// The output of `Order::encode`.
    #[prost(bytes = "vec", tag = "3")]
    pub(crate) order: Vec<u8>,
}

impl Picture {
    pub(crate) fn of(
        last: Option<&LogId>,
        membership: &StoredMembership,
        order: Vec<u8>,
    ) -> io::Result<Picture> {
        let membership = serde_json::to_vec(membership)?;
        Ok(Picture {
            last: last.map(LogIdRecord::from),
            membership,
            order,
        })
    }

    pub(crate) fn last(&self) -> Option<LogId> {
        self.last.map(LogId::from)
    }

    pub(crate) fn membership(&self) -> io::Result<StoredMembership> {
        Ok(serde_json::from_slice(&self.membership)?)
    }
}

impl Snapshots {
    /// Removes unfinished snapshots of an earlier incarnation, and reads the published one.
    pub(crate) async fn open(
        disk: Arc<dyn Disk>,
        keys: Option<KeyRing>,
    ) -> io::Result<(Snapshots, Option<Picture>)> {
        for file in disk.list().await? {
            if file.name.starts_with(NAME_ASIDE) {
                disk.remove(&file.name).await?;
            }
        }
        let published = Arc::default();
        let snapshots = Snapshots {
            disk,
            keys,
            published,
        };
        let newest = snapshots.load().await?;
        // Only a snapshot in clear can be read without the keys. It is encrypted now, because the next one may be far.
        if snapshots.keys.is_some()
            && let Ok(Some(clear)) = load(&*snapshots.disk, None).await
            && let Err(error) = snapshots.publish(&clear).await
        {
            warn!(%error, "the snapshot of the sequencer's state cannot be encrypted");
        }
        let last = newest.as_ref().and_then(Picture::last);
        snapshots.published.lock().await.last_index = last.map(|id| id.index);
        Ok((snapshots, newest))
    }

    /// Saves a snapshot, which is durable when this returns. After an earlier crash, the former snapshot is still
    /// there. If the published snapshot is newer, writes nothing, because the journal may already be purged up to it.
    ///
    /// Waits while the disk is full, like the journal: an error would stop this voter.
    pub(crate) async fn save(&self, env: &Env, picture: &Picture) -> io::Result<()> {
        let mut reported = false;
        loop {
            match self.publish(picture).await {
                Err(e) if is_full(&e) => {
                    if !std::mem::replace(&mut reported, true) {
                        warn!(
                            "no space for a snapshot of the sequencer's state; it is written once there is free space"
                        );
                    }
                    env.sleep(FULL_AGAIN).await;
                }
                done => return done,
            }
        }
    }

    async fn publish(&self, picture: &Picture) -> io::Result<()> {
        let mut published = self.published.lock().await;
        let last_index = picture.last().map(|id| id.index);
        if published.last_index.is_some() && published.last_index >= last_index {
            return Ok(());
        }
        published.begun += 1;
        let aside = format!("{NAME_ASIDE}-{}", published.begun);
        let written = async {
            self.write(&aside, picture).await?;
            self.disk.rename(&aside, NAME).await
        };
        if let Err(e) = written.await {
            // Removes the file, because its space is needed.
            let _no_file = self.disk.remove(&aside).await;
            return Err(e);
        }
        self.disk.sync_dir().await?;
        published.last_index = last_index;
        Ok(())
    }

    async fn write(&self, name: &str, picture: &Picture) -> io::Result<()> {
        let body = picture.encode_to_vec();
        let (magic, body) = match &self.keys {
            Some(keys) => {
                let sealed = keys.new_data_key().seal(0, ENCRYPTED_MAGIC, &[&body[..]]);
                (ENCRYPTED_MAGIC, sealed)
            }
            None => (MAGIC, body),
        };
        let mut header = Vec::with_capacity(HEADER_BYTES);
        header.extend_from_slice(magic);
        header.extend_from_slice(&crc32c(&body).to_le_bytes());
        header.extend_from_slice(&(body.len() as u64).to_le_bytes());
        let file = self.disk.open(name, OpenMode::OpenOrCreate).await?;
        file.write_and_sync(0, vec![Bytes::from(header), Bytes::from(body)])
            .await
    }

    pub(crate) async fn load(&self) -> io::Result<Option<Picture>> {
        load(&*self.disk, self.keys.as_ref()).await
    }
}

/// Returns `None` if no snapshot was ever saved. A damaged snapshot is an error, because the journal has no entries
/// below it.
pub(crate) async fn load(disk: &dyn Disk, keys: Option<&KeyRing>) -> io::Result<Option<Picture>> {
    let file = match disk.open(NAME, OpenMode::Existing).await {
        Ok(file) => file,
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(e) => return Err(e),
    };
    let bytes = file.read_at(0, file.len().await? as usize).await?;
    let body = match body_of(&bytes, ENCRYPTED_MAGIC) {
        Some(sealed) => {
            let key = keys.ok_or(KeyError::NoMasterKey)?.data_key(sealed)?;
            key.open(0, ENCRYPTED_MAGIC, sealed)
        }
        None => body_of(&bytes, MAGIC).map(<[u8]>::to_vec),
    };
    let body = body.ok_or_else(|| invalid("the snapshot of the sequencer's state is damaged"))?;
    Picture::decode(&body[..])
        .map(Some)
        .map_err(|e| invalid(e.to_string()))
}

fn body_of<'a>(bytes: &'a [u8], expected: &[u8; 8]) -> Option<&'a [u8]> {
    let (header, body) = bytes.split_at_checked(HEADER_BYTES)?;
    let (magic, rest) = header.split_at(MAGIC.len());
    let (crc, len) = rest.split_at(4);
    let whole = magic == expected
        && len == (body.len() as u64).to_le_bytes()
        && crc == crc32c(body).to_le_bytes();
    whole.then_some(body)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::wire::log_id_of;
    use dfs_env::sim::SimWorld;
    use dfs_wire::v1;

    fn picture(index: u64) -> Picture {
        let last = log_id_of(v1::RaftPlace {
            term: 1,
            voter: 1,
            index,
        });
        let membership = StoredMembership::default();
        Picture::of(Some(&last), &membership, vec![7; 10_000]).expect("it has an encoding")
    }

    async fn index_on_disk(snapshots: &Snapshots) -> u64 {
        let picture = snapshots.load().await.expect("it is whole");
        picture.and_then(|it| it.last()).map_or(0, |id| id.index)
    }

    /// The builder may still be writing when a snapshot of another voter is installed, and then finish later.
    #[test]
    fn an_older_snapshot_never_replaces_a_newer_one() {
        for seed in 0..20 {
            SimWorld::run(seed, |world| async move {
                let env = world.node("n");
                let disk = env.disk("sequencer-1".as_ref()).expect("it is free");
                let (snapshots, none) = Snapshots::open(disk, None).await.expect("it is empty");
                assert!(none.is_none());
                let saves = [30, 80, 50].map(|index| {
                    let (env, snapshots) = (env.clone(), snapshots.clone());
                    async move { snapshots.save(&env, &picture(index)).await }
                });
                for saved in futures::future::join_all(saves).await {
                    saved.expect("the disk is well");
                }
                assert_eq!(index_on_disk(&snapshots).await, 80);
            });
        }
    }

    #[test]
    fn a_snapshot_in_clear_is_encrypted_at_the_start() {
        SimWorld::run(1, |world| async move {
            let env = world.node("n");
            let disk = env.disk("sequencer-1".as_ref()).expect("it is free");
            let (clear, _) = Snapshots::open(disk.clone(), None).await.expect("empty");
            clear.save(&env, &picture(9)).await.expect("saved");
            let keys = Some(KeyRing::new(dfs_keys::Secret::random()));
            let (encrypted, _) = Snapshots::open(disk, keys).await.expect("it is well");
            assert_eq!(index_on_disk(&encrypted).await, 9);
            let error = clear.load().await.map(drop).expect_err("it has no key");
            assert_eq!(KeyError::behind(&error), Some(&KeyError::NoMasterKey));
        });
    }

    #[test]
    fn a_full_disk_is_waited_for_and_leftovers_are_removed() {
        SimWorld::run(1, |world| async move {
            let env = world.node("n");
            let platter = world.disk("n", "sequencer-1");
            let disk = env.disk("sequencer-1".as_ref()).expect("it is free");
            let leftover = disk.open("snapshot.new", OpenMode::OpenOrCreate).await;
            let leftover = leftover.expect("a name");
            let written = leftover.write_at(0, vec![Bytes::from("x")]).await;
            written.expect("there is room");
            let (snapshots, _) = Snapshots::open(disk, None).await.expect("it is well");
            assert!(platter.files().is_empty());
            platter.set_capacity(platter.used() + 100);
            let ninth = picture(9);
            let saving = snapshots.save(&env, &ninth);
            let making_room = async {
                env.sleep(Duration::from_millis(3_100)).await;
                let names: Vec<_> = platter.files().into_iter().map(|it| it.name).collect();
                assert!(names.is_empty(), "{names:?} take room");
                platter.set_capacity(1 << 30);
            };
            let (saved, ()) = futures::join!(saving, making_room);
            saved.expect("there is room");
            assert_eq!(index_on_disk(&snapshots).await, 9);
        });
    }
}
