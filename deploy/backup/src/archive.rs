//! Opens an archive, and reads and creates its files.
use bytes::Bytes;
use dfs_env::hex;
use dfs_keys::MasterKeys;
use dfs_wire::{Code, Refusal, v1};
use prost::Message;

use crate::envelope::{Block, Envelope, Flaw, Header};
use crate::messages::Label;
use crate::store::{IfMissing, Store};

/// The label is stored twice, because no backup can be read without it.
pub(crate) const LABELS: [&str; 2] = ["ARCHIVE", "ARCHIVE.copy"];
/// A message is cut into blocks of this size, so that damage has a precise place.
const BLOCK_BYTES: usize = 64 << 10;

/// An open archive. It is cheap to clone.
#[derive(Clone)]
pub(crate) struct Archive {
    pub(crate) store: Store,
    pub(crate) envelope: Envelope,
    /// The id of the lineage that new files carry.
    pub(crate) lineage: u64,
    pub(crate) cluster_id: Bytes,
}

/// The message of a file, and its hash for the chain.
pub(crate) struct Hashed<M> {
    pub(crate) message: M,
    pub(crate) hash: Bytes,
}

impl Archive {
    /// Opens an archive to read it, or to prune it.
    pub(crate) async fn open(store: Store, keys: Option<&MasterKeys>) -> Result<Archive, Refusal> {
        let Some((header, label)) = read_label(&store).await? else {
            let what = format!("no archive in {}", store.target);
            let refusal = Refusal::new(Code::NotFound, what, "there is no file ARCHIVE");
            return Err(refusal.advice("Check the address, and that its disk is mounted"));
        };
        let refuse = |why: String, advice: &str| {
            Refusal::new(Code::Denied, format!("cannot open {}", store.target), why).advice(advice)
        };
        let (needed, salt) = (&label.key_id, header.archive.to_le_bytes());
        let give = "Name the file with its key: --key-file FILE";
        let key = match keys {
            None if needed.is_empty() => None,
            None => {
                return Err(refuse(
                    format!("it is encrypted with the key {needed}"),
                    give,
                ));
            }
            Some(_) if needed.is_empty() => {
                let why = "a key is given, but the archive is not encrypted".to_owned();
                return Err(refuse(
                    why,
                    "Omit --key-file, or begin a new archive elsewhere",
                ));
            }
            Some(keys) => {
                let key = keys.derive(needed, "archive", &salt);
                Some(key.map_err(|error| refuse(error.to_string(), give))?)
            }
        };
        Ok(Archive {
            store,
            envelope: Envelope {
                archive: header.archive,
                key,
            },
            lineage: header.lineage,
            cluster_id: label.cluster_id,
        })
    }

    /// Opens an archive to write the log with this lineage into it.
    pub(crate) async fn open_for(
        store: Store,
        keys: Option<&MasterKeys>,
        lineage: &v1::LogLineage,
        if_missing: IfMissing,
    ) -> Result<Archive, Refusal> {
        let (cluster_id, part) = (lineage.cluster_id(), lineage.id_at(u64::MAX));
        if if_missing == IfMissing::Create && read_label(&store).await?.is_none() {
            let label = Label {
                cluster_id: Bytes::copy_from_slice(cluster_id),
                key_id: keys.map(MasterKeys::current_id).unwrap_or_default(),
            };
            found(&store, &label, part).await?;
        }
        let archive = Archive::open(store, keys).await?;
        if archive.cluster_id != cluster_id {
            let what = format!("cannot write to {}", archive.store.target);
            let why = format!(
                "it is the archive of cluster {}",
                hex::encode(&archive.cluster_id)
            );
            let advice = "Name a new directory or prefix; a restored cluster needs an archive of its own, too";
            return Err(Refusal::new(Code::Mismatch, what, why).advice(advice));
        }
        archive.complete_labels().await?;
        archive.store.check_creates_once(LABELS[1]).await?;
        Ok(Archive {
            lineage: part,
            ..archive
        })
    }

    /// Writes the second label, or one that is missing.
    async fn complete_labels(&self) -> Result<(), Refusal> {
        for name in LABELS {
            if self.store.size(name).await?.is_none()
                && let Some((header, label)) = read_label(&self.store).await?
            {
                write_label(&self.store, name, header.archive, header.lineage, &label).await?;
            }
        }
        Ok(())
    }

    /// Refuses if the archive has gone, as when its disk is no longer mounted. New files would be written elsewhere.
    pub(crate) async fn check_present(&self) -> Result<(), Refusal> {
        let found = read_label(&self.store).await?;
        if found.is_some_and(|(header, _)| header.archive == self.envelope.archive) {
            return Ok(());
        }
        let what = format!("cannot write to {}", self.store.target);
        let advice = "Mount its disk again. If it is lost, begin a new one: dfsctl backup schedule TARGET --name NAME";
        Err(Refusal::new(Code::Unavailable, what, "the archive is no longer there").advice(advice))
    }

    /// Returns the verified blocks of a file; `None` if it does not exist.
    pub(crate) async fn blocks(&self, name: &str) -> Result<Option<Vec<Block>>, Refusal> {
        let Some(file) = self.store.get(name, None).await? else {
            return Ok(None);
        };
        let (mut envelope, own) = (self.envelope.clone(), name.to_owned());
        if LABELS.contains(&name) {
            envelope.key = None;
        }
        let decoded = self
            .store
            .env
            .blocking(move || envelope.decode(&own, &file))
            .await;
        decoded
            .map(Some)
            .map_err(|flaw| flawed(&self.store, name, flaw))
    }

    /// Reads a file that must exist. It takes its arguments by value, so that many can be read at the same time.
    pub(crate) async fn read<M: Message + Default>(
        self,
        name: String,
    ) -> Result<Hashed<M>, Refusal> {
        let blocks = self
            .blocks(&name)
            .await?
            .ok_or_else(|| self.missing(&name))?;
        let bytes = joined(&blocks);
        let hash = hash_of(&bytes);
        let message =
            M::decode(bytes).map_err(|error| self.store.damaged(&name, error.to_string()))?;
        Ok(Hashed { message, hash })
    }

    /// Creates a file with a message, and returns its hash; `None` if the name is taken.
    pub(crate) async fn create(
        &self,
        name: &str,
        message: &impl Message,
    ) -> Result<Option<Bytes>, Refusal> {
        let bytes = Bytes::from(message.encode_to_vec());
        let (envelope, own, lineage) = (self.envelope.clone(), name.to_owned(), self.lineage);
        let encoding = self.store.env.blocking(move || {
            let blocks = bytes
                .chunks(BLOCK_BYTES)
                .map(|block| bytes.slice_ref(block));
            (
                envelope.encode(&own, lineage, blocks.collect()),
                hash_of(&bytes),
            )
        });
        let (encoded, hash) = encoding.await;
        Ok(self
            .store
            .create(name, encoded.parts)
            .await?
            .then_some(hash))
    }

    pub(crate) fn missing(&self, name: &str) -> Refusal {
        self.store.damaged(name, "it is missing")
    }

    /// Returns the refusal for a random name that is taken.
    pub(crate) fn taken(&self, name: &str) -> Refusal {
        let what = format!("cannot write {}", self.store.shown(name));
        Refusal::new(Code::Unavailable, what, "the store says that it exists")
    }
}

pub(crate) fn flawed(store: &Store, name: &str, flaw: Flaw) -> Refusal {
    match flaw {
        Flaw::Damage(why) => store.damaged(name, why),
        Flaw::Newer(version) => {
            let why =
                format!("it has version {version} of the format, which this build does not know");
            Refusal::new(Code::Mismatch, store.shown(name), why).advice("Run a newer build")
        }
    }
}

fn joined(blocks: &[Block]) -> Bytes {
    let parts: Vec<&[u8]> = blocks.iter().map(|block| &block.bytes[..]).collect();
    Bytes::from(parts.concat())
}

fn hash_of(bytes: &[u8]) -> Bytes {
    Bytes::copy_from_slice(blake3::hash(bytes).as_bytes())
}

/// Returns the first label that is intact; `None` if both are missing.
async fn read_label(store: &Store) -> Result<Option<(Header, Label)>, Refusal> {
    let mut damage = None;
    for name in LABELS {
        let Some(file) = store.get(name, None).await? else {
            continue;
        };
        match parse_label(name, &file) {
            Ok(found) => return Ok(Some(found)),
            Err(flaw) => damage = damage.or(Some(flawed(store, name, flaw))),
        }
    }
    damage.map_or(Ok(None), Err)
}

fn parse_label(name: &str, file: &Bytes) -> Result<(Header, Label), Flaw> {
    let header = Header::parse(file)?;
    let envelope = Envelope {
        archive: header.archive,
        key: None,
    };
    let label = Label::decode(joined(&envelope.decode(name, file)?));
    Ok((
        header,
        label.map_err(|error| Flaw::Damage(error.to_string()))?,
    ))
}

/// Writes the first label. If two writers do this at the same time, the first one decides.
async fn found(store: &Store, label: &Label, lineage: u64) -> Result<(), Refusal> {
    if let Some(other) = store.any_file().await?
        && read_label(store).await?.is_none()
    {
        let what = format!("cannot begin an archive in {}", store.target);
        let why = format!("it has other files, such as {other}, and no file ARCHIVE");
        return Err(Refusal::new(Code::Exists, what, why).advice("Name a new directory or prefix"));
    }
    write_label(store, LABELS[0], store.env.random_u128(), lineage, label).await
}

async fn write_label(
    store: &Store,
    name: &str,
    archive: u128,
    lineage: u64,
    label: &Label,
) -> Result<(), Refusal> {
    let blocks = vec![Bytes::from(label.encode_to_vec())];
    let encoded = Envelope { archive, key: None }.encode(name, lineage, blocks);
    store.create(name, encoded.parts).await.map(drop)
}
