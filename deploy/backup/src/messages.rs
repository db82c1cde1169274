//! The contents of the files of an archive, and of the pin of a schedule, as protobuf messages (FORMAT.md). Numbers of
//! fields are never reused.
use bytes::Bytes;
use dfs_wire::v1;
use prost::Message;

/// `ARCHIVE` and `ARCHIVE.copy`.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Label {
    #[prost(bytes = "bytes", tag = "1")]
    pub(crate) cluster_id: Bytes,
    /// The id of the user's key; empty if the archive is not encrypted.
    #[prost(string, tag = "2")]
    pub(crate) key_id: String,
}

/// The beginning of a backup.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Base {
    #[prost(message, required, tag = "1")]
    pub(crate) snapshot: v1::SnapshotRow,
    #[prost(uint64, tag = "2")]
    pub(crate) log_time_us: u64,
    #[prost(message, required, tag = "3")]
    pub(crate) lineage: v1::LogLineage,
    /// The writer's clock.
    #[prost(uint64, tag = "4")]
    pub(crate) created_us: u64,
    /// The files with the places of all extents of the snapshot and of its state.
    #[prost(fixed64, repeated, tag = "5")]
    pub(crate) indexes: Vec<u64>,
    /// The stored bytes of the extents of the state.
    #[prost(uint64, tag = "6")]
    pub(crate) bytes: u64,
    /// The number of those that the cluster had lost.
    #[prost(uint64, tag = "7")]
    pub(crate) lost_extents: u64,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Index {
    #[prost(message, repeated, tag = "1")]
    pub(crate) places: Vec<Place>,
}

/// The block of a pack that has an extent.
#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct Place {
    #[prost(uint64, tag = "1")]
    pub(crate) session: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) counter: u64,
    #[prost(fixed32, tag = "3")]
    pub(crate) crc32c: u32,
    /// The backup for which the pack was written. 0: the cluster no longer had the extent, and no pack has it.
    #[prost(uint64, tag = "4")]
    pub(crate) backup: u64,
    #[prost(fixed64, tag = "5")]
    pub(crate) pack: u64,
    #[prost(uint32, tag = "6")]
    pub(crate) pack_bytes: u32,
    #[prost(uint32, tag = "7")]
    pub(crate) offset: u32,
    /// With the length and the checksum of the block.
    #[prost(uint32, tag = "8")]
    pub(crate) bytes: u32,
    /// Only without a pack: the cluster still needed the extent, and had no intact copy.
    #[prost(bool, tag = "9")]
    pub(crate) is_lost: bool,
}

/// Consecutive frames of the log.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Chunk {
    #[prost(uint64, tag = "1")]
    pub(crate) last_lsn: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) last_time_us: u64,
    /// BLAKE3 of the message of the chunk before it, or of the base.
    #[prost(bytes = "bytes", tag = "3")]
    pub(crate) previous: Bytes,
    /// The digest that the cluster had after `last_lsn`. Absent if the writer was catching up.
    #[prost(fixed64, optional, tag = "4")]
    pub(crate) digest: Option<u64>,
    /// The last LSN of the backup so far at which a user changed something; 0: there is none after the base.
    #[prost(uint64, tag = "5")]
    pub(crate) changed_lsn: u64,
    /// Has each extent that the frames name.
    #[prost(message, repeated, tag = "6")]
    pub(crate) places: Vec<Place>,
    #[prost(message, repeated, tag = "7")]
    pub(crate) frames: Vec<StoredFrame>,
    /// The number of lost extents in the base, and in the chunks up to this one.
    #[prost(uint64, tag = "8")]
    pub(crate) lost_extents: u64,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct StoredFrame {
    #[prost(uint64, tag = "1")]
    pub(crate) log_time_us: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) cut_seq: u64,
    /// As the log units have stored it.
    #[prost(bytes = "bytes", tag = "3")]
    pub(crate) bytes: Bytes,
}

/// The result of a verification.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Check {
    #[prost(uint64, tag = "1")]
    pub(crate) time_us: u64,
    /// The newest backup that was verified.
    #[prost(uint64, tag = "2")]
    pub(crate) backup: u64,
    /// The first damage that was found; empty if there is none.
    #[prost(string, tag = "3")]
    pub(crate) damage: String,
}

/// The settings in the pin of an archive. The pin has the target.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Schedule {
    /// Differs each time that a schedule is stored.
    #[prost(fixed64, tag = "1")]
    pub(crate) id: u64,
    /// A restored cluster has the pins of the former one, and must not write to its archives.
    #[prost(bytes = "bytes", tag = "2")]
    pub(crate) cluster_id: Bytes,
    #[prost(uint64, tag = "3")]
    pub(crate) base_every_us: u64,
    #[prost(uint32, tag = "4")]
    pub(crate) keep: u32,
    /// 0: never.
    #[prost(uint64, tag = "5")]
    pub(crate) verify_every_us: u64,
    /// The path of the key on the machines of the materializers; empty: the archive is not encrypted.
    #[prost(string, tag = "6")]
    pub(crate) key_file: String,
}

impl Place {
    /// Returns the place of an extent that no pack has.
    pub(crate) fn absent(extent: &v1::ExtentRef) -> Place {
        let id = extent.extent.unwrap_or_default();
        Place {
            session: id.session,
            counter: id.counter,
            crc32c: extent.crc32c,
            ..Place::default()
        }
    }

    pub(crate) fn is_absent(&self) -> bool {
        self.backup == 0
    }

    /// Returns whether the cluster had freed the extent before it could be archived.
    pub(crate) fn is_deleted(&self) -> bool {
        self.is_absent() && !self.is_lost
    }

    pub(crate) fn pack_name(&self) -> String {
        crate::catalog::pack_name(self.backup, self.pack)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Compares a message with its bytes in version 1 of the format.
    fn golden<M: Message + Default + PartialEq + std::fmt::Debug>(message: &M, hex: &str) {
        let bytes = dfs_env::hex::decode(hex.replace(' ', "")).unwrap();
        assert_eq!(message.encode_to_vec(), bytes);
        assert_eq!(&M::decode(&bytes[..]).unwrap(), message);
    }

    #[test]
    fn the_bytes_of_labels_indexes_and_bases_never_change() {
        let (a, b) = (Bytes::from_static(b"a"), String::from("b"));
        golden(
            &Label {
                cluster_id: a.clone(),
                key_id: b.clone(),
            },
            "0a0161 120162",
        );
        let place = Place {
            session: 1,
            counter: 2,
            crc32c: 3,
            backup: 4,
            pack: 5,
            pack_bytes: 6,
            offset: 7,
            bytes: 8,
            is_lost: true,
        };
        let places = "0a1c 0801 1002 1d03000000 2004 290500000000000000 3006 3807 4008 4801";
        golden(
            &Index {
                places: vec![place],
            },
            places,
        );
        let base = Base {
            snapshot: v1::SnapshotRow {
                lsn: 1,
                ..v1::SnapshotRow::default()
            },
            log_time_us: 2,
            lineage: v1::LogLineage::default(),
            created_us: 4,
            indexes: vec![5],
            bytes: 6,
            lost_extents: 7,
        };
        golden(
            &base,
            "0a021001 1002 1a00 2004 2a080500000000000000 3006 3807",
        );
    }

    #[test]
    fn the_bytes_of_chunks_checks_and_schedules_never_change() {
        let (a, b) = (Bytes::from_static(b"a"), String::from("b"));
        let chunk = Chunk {
            last_lsn: 1,
            last_time_us: 2,
            previous: a.clone(),
            digest: Some(4),
            changed_lsn: 5,
            places: vec![Place::default()],
            frames: vec![StoredFrame {
                log_time_us: 1,
                cut_seq: 2,
                bytes: a.clone(),
            }],
            lost_extents: 8,
        };
        golden(
            &chunk,
            "0801 1002 1a0161 210400000000000000 2805 3200 3a07080110021a0161 4008",
        );
        golden(
            &Check {
                time_us: 1,
                backup: 2,
                damage: b.clone(),
            },
            "0801 1002 1a0162",
        );
        let schedule = Schedule {
            id: 1,
            cluster_id: a,
            base_every_us: 3,
            keep: 4,
            verify_every_us: 5,
            key_file: b,
        };
        golden(&schedule, "090100000000000000 120161 1803 2004 2805 320162");
    }
}
