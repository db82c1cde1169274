//! Stores the ring of a directory, wrapped by a master key, in two files with the same text.
use super::error::KeyError;
use super::master::{MasterKeys, id_of};
use super::ring::KeyRing;
use crate::{SECRET_BYTES, Secret};
use dfs_env::{Disk, DiskFailure, hex};
use std::io;

/// There are two files, so that one bad sector does not lose the directory. They are written in this order.
pub const KEY_FILES: [&str; 2] = ["KEYS", "KEYS.copy"];
const FORMAT: &str = "1";
const CHECK: &str = "check = ";
const BOUND_TO: &[u8] = b"key ring";

/// The content of an intact file.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Wrapped {
    /// The id of the master key.
    pub(super) master: String,
    sealed: Vec<u8>,
}

impl Wrapped {
    /// `keys`: all keys of a ring, one after the other.
    pub(super) fn new(keys: &[u8], master: &Secret) -> Wrapped {
        Wrapped {
            master: hex::encode(&id_of(master)),
            sealed: master.derive("wrap", &[]).seal(keys, BOUND_TO),
        }
    }

    pub(super) fn open(&self, masters: &MasterKeys) -> Result<KeyRing, KeyError> {
        let wrapper = masters.find(&self.master)?.derive("wrap", &[]);
        let keys = wrapper.open(&self.sealed, BOUND_TO).unwrap_or_default();
        let (keys, _) = keys.as_chunks::<SECRET_BYTES>();
        let (first, later) = keys.split_first().ok_or(KeyError::RingIsLost)?;
        let ring = KeyRing::new(Secret::from_bytes(*first));
        for key in later {
            ring.add(Secret::from_bytes(*key));
        }
        Ok(ring)
    }

    /// Writes both files. After a crash, each has either its old or its new content.
    pub(super) async fn save(&self, disk: &dyn Disk) -> io::Result<()> {
        let (master, keys) = (&self.master, hex::encode(&self.sealed));
        let fields = format!("format = {FORMAT}\nmaster = {master}\nkeys = {keys}\n");
        let text = format!("{fields}{CHECK}{}\n", check_of(&fields));
        for name in KEY_FILES {
            disk.replace_small(name, text.clone().into()).await?;
        }
        Ok(())
    }
}

fn check_of(fields: &str) -> String {
    hex::encode(blake3::hash(fields.as_bytes()).as_bytes())
}

/// Returns the text before the checksum, if it is intact.
fn checked(bytes: &[u8]) -> Option<&str> {
    let (fields, check) = std::str::from_utf8(bytes).ok()?.rsplit_once(CHECK)?;
    (check.trim_end() == check_of(fields)).then_some(fields)
}

fn parse(fields: &str) -> Option<Wrapped> {
    let field = |name: &str| {
        let mut lines = fields.lines();
        lines.find_map(|line| line.strip_prefix(name)?.strip_prefix(" = "))
    };
    field("format").filter(|format| *format == FORMAT)?;
    Some(Wrapped {
        master: field("master")?.to_owned(),
        sealed: hex::decode(field("keys")?)?,
    })
}

/// The state of the two files.
#[derive(Default)]
pub(super) struct Copies {
    pub(super) intact: Vec<Wrapped>,
    has_damaged: bool,
}

impl Copies {
    pub(super) async fn read(disk: &dyn Disk) -> io::Result<Copies> {
        let mut copies = Copies::default();
        for name in KEY_FILES {
            let bytes = match disk.read_small(name).await {
                Ok(None) => continue,
                Ok(Some(bytes)) => bytes,
                Err(e) if is_damage(&e) => Default::default(),
                Err(e) => return Err(e),
            };
            let Some(fields) = checked(&bytes) else {
                copies.has_damaged = true;
                continue;
            };
            let wrapped = parse(fields).ok_or(KeyError::UnknownFormat)?;
            copies.intact.push(wrapped);
        }
        Ok(copies)
    }

    /// Returns the copy with the most keys; `None` if there is no file. The other copy never takes its place, even if
    /// only its master key is given: it may lack keys that are in use.
    pub(super) fn newest(&self) -> Result<Option<&Wrapped>, KeyError> {
        let newest = self.intact.iter().max_by_key(|copy| copy.sealed.len());
        match newest {
            None if self.has_damaged => Err(KeyError::RingIsLost),
            newest => Ok(newest),
        }
    }

    pub(super) fn are_equal(&self) -> bool {
        matches!(&self.intact[..], [one, other] if one == other)
    }
}

fn is_damage(error: &io::Error) -> bool {
    let failure = DiskFailure::of(error);
    matches!(failure, DiskFailure::Unreadable | DiskFailure::Damaged)
}

/// Reads the ring of a directory, and changes nothing there. Returns `None` if it has none.
///
/// # Errors
/// A [`KeyError`] if the ring cannot be opened, or the error of the disk.
pub async fn read_ring(
    disk: &dyn Disk,
    masters: Option<&MasterKeys>,
) -> io::Result<Option<KeyRing>> {
    let copies = Copies::read(disk).await?;
    let Some(newest) = copies.newest()? else {
        return Ok(None);
    };
    Ok(Some(newest.open(masters.ok_or(KeyError::NoMasterKey)?)?))
}
