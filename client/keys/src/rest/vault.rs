//! Opens the rings of the directories of a process, and wraps them again when the master key changes.
use super::error::KeyError;
use super::key_file::{Copies, Wrapped};
use super::master::MasterKeys;
use super::ring::KeyRing;
use crate::Secret;
use dfs_env::{Disk, is_full};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::fmt::{self, Debug, Formatter};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};

/// The master keys of a process, and the rings that its roles use. The default has no master key, so it encrypts
/// nothing. Clones share everything.
#[derive(Clone, Default)]
pub struct Vault(Arc<Mutex<Held>>);

#[derive(Default)]
struct Held {
    masters: Option<MasterKeys>,
    /// These, and then all earlier ones. A rotation leaves out closed directories, which still need their former key.
    known_masters: Option<MasterKeys>,
    /// The disk that was last opened at each path. Only the roles keep their disks open.
    directories: BTreeMap<PathBuf, (Weak<dyn Disk>, KeyRing)>,
    /// The rings of all disks that were opened at each path. A ring outlives its role, because it may be the last copy.
    rings: BTreeMap<PathBuf, Vec<KeyRing>>,
}

/// A directory that a role uses.
pub struct Unlocked {
    pub disk: Arc<dyn Disk>,
    ring: KeyRing,
    masters: Option<MasterKeys>,
}

/// The state of the files with the ring of a directory.
#[derive(Debug, PartialEq, Eq)]
pub struct Wrapping {
    /// The ids of the master keys that they need. There are two if a rotation was interrupted.
    pub masters: Vec<String>,
    /// Both files are intact and equal, and are not known to lack a key that is in use.
    pub is_whole: bool,
}

impl Vault {
    pub fn new(masters: MasterKeys) -> Vault {
        let vault = Vault::default();
        vault.set_masters(masters);
        vault
    }

    /// Returns `None` if encryption is off.
    pub fn masters(&self) -> Option<MasterKeys> {
        self.0.lock().masters.clone()
    }

    /// Sets the keys with which rings are wrapped from now on. Earlier keys still open rings.
    pub fn set_masters(&self, masters: MasterKeys) {
        let mut held = self.0.lock();
        let earlier = held.known_masters.take();
        held.known_masters = Some(masters.followed_by(earlier));
        held.masters = Some(masters);
    }

    /// Returns the ring of the directory `dir`, or `None` if encryption is off. Repairs one file of the ring from the
    /// other. A directory without a ring gets a new one, unless it is known to have encrypted data (`is_encrypted`).
    /// If this vault has opened the directory before, it writes the keys again that the files have lost since.
    ///
    /// # Errors
    /// A [`KeyError`], after which nothing was changed, or the error of the disk.
    pub async fn unlock(
        &self,
        dir: &Path,
        disk: &Arc<dyn Disk>,
        is_encrypted: bool,
    ) -> io::Result<Option<KeyRing>> {
        let known_masters = self.0.lock().known_masters.clone();
        let masters = match known_masters {
            Some(masters) => masters,
            None if is_encrypted => return Err(KeyError::NoMasterKey.into()),
            None => return Ok(None),
        };
        let copies = Copies::read(&**disk).await?;
        let ring = match (copies.newest(), self.used_at(dir, |_| true)) {
            (Ok(Some(newest)), _) => {
                let stored = newest.open(&masters)?;
                match self.used_at(dir, |it| it.has_grown_from(&stored)) {
                    Some(used) => renewed(used, &masters, &**disk).await?,
                    None if copies.are_equal() => stored,
                    None => match newest.save(&**disk).await {
                        // A full disk must stay readable. The next start or rotation tries again.
                        Err(e) if is_full(&e) && copies.intact.len() == 1 => stored,
                        saved => saved.map(|()| stored)?,
                    },
                }
            }
            (_, Some(used)) if is_encrypted => renewed(used, &masters, &**disk).await?,
            (Err(error), _) => return Err(error.into()),
            (Ok(None), _) if is_encrypted => return Err(KeyError::RingIsLost.into()),
            (Ok(None), _) => {
                let first = Secret::random();
                let wrapped = Wrapped::new(first.expose(), masters.current());
                wrapped.save(&**disk).await?;
                KeyRing::new(first)
            }
        };
        let open = (Arc::downgrade(disk), ring.clone());
        let mut held = self.0.lock();
        held.directories.insert(dir.to_path_buf(), open);
        let rings = held.rings.entry(dir.to_path_buf()).or_default();
        rings.retain(|it| !ring.includes(it));
        rings.push(ring.clone());
        Ok(Some(ring))
    }

    /// Returns the keys of all rings at this path that `fit`. Lost files do not show which of its disks has come back.
    fn used_at(&self, dir: &Path, fit: impl Fn(&KeyRing) -> bool) -> Option<KeyRing> {
        let rings = self.0.lock().rings.get(dir)?.clone();
        rings
            .into_iter()
            .filter(fit)
            .reduce(|all, next| all.joined(&next))
    }

    /// Returns `None` if no role has the directory open.
    pub fn unlocked(&self, dir: &Path) -> Option<Unlocked> {
        let (disk, ring) = self.0.lock().directories.get(dir)?.clone();
        let disk = disk.upgrade()?;
        Some(Unlocked {
            disk,
            ring,
            masters: self.masters(),
        })
    }
}

/// Stores a ring with one more key, so an old master key and an old copy of the files do not open future data. That key is
/// used only after both files have it.
async fn renewed(ring: KeyRing, masters: &MasterKeys, disk: &dyn Disk) -> io::Result<KeyRing> {
    let (mut keys, added) = (ring.expose(), Secret::random());
    keys.extend_from_slice(added.expose());
    Wrapped::new(&keys, masters.current()).save(disk).await?;
    ring.add(added);
    Ok(ring)
}

impl Unlocked {
    /// Reads which master keys the directory needs.
    pub async fn wrapping(&self) -> io::Result<Wrapping> {
        let used = self.ring.expose();
        let copies = Copies::read(&*self.disk).await?;
        let masters = copies.intact.iter().map(|copy| copy.master.clone());
        let mut masters: Vec<String> = masters.collect();
        masters.dedup();
        let stored = (copies.intact.first().zip(self.masters.as_ref()))
            .and_then(|(copy, masters)| copy.open(masters).ok());
        let is_whole = copies.are_equal() && stored.is_none_or(|it| it.expose().starts_with(&used));
        Ok(Wrapping { masters, is_whole })
    }

    /// Wraps the ring with the first master key, unless both files have that already. The ring also gets a new key.
    /// Calls for one directory must not overlap.
    pub async fn rotate(&self, masters: &MasterKeys) -> io::Result<()> {
        let wrapping = self.wrapping().await?;
        if wrapping.is_whole && wrapping.masters == [masters.current_id()] {
            return Ok(());
        }
        renewed(self.ring.clone(), masters, &*self.disk).await?;
        Ok(())
    }
}

impl Debug for Vault {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.debug_struct("Vault").finish_non_exhaustive()
    }
}
