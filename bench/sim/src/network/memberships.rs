//! The faults of `Broken::VotingLearners` and `Broken::NoJointConsensus`: changes the voters in the entries that a
//! leader sends to the other sequencers.
use bytes::Bytes;
use dfs_wire::v1;
use prost::Message;
use serde_json::{Value, json};

/// The moment at which all learners become voters in a single step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Voting {
    /// As soon as they are added.
    WhenAdded,
    /// When one of them is promoted. The entry names only the new voters, and not the old ones beside them.
    WhenPromoted,
}

/// The fields of an entry of the sequencer's journal that a change of members has.
#[derive(Clone, PartialEq, Message)]
struct Entry {
    #[prost(bytes = "vec", tag = "1")]
    place: Vec<u8>,
    /// JSON: `configs` has one set of voters, or two in joint consensus, and `nodes` has all members by id.
    #[prost(bytes = "vec", tag = "4")]
    membership: Vec<u8>,
}

impl Voting {
    pub(super) fn alter(self, request: &mut v1::ReplicateRequest) {
        for entry in &mut request.entries {
            if let Some(altered) = self.altered(entry) {
                *entry = altered;
            }
        }
    }

    /// Returns `None` for an entry that stays unchanged.
    fn altered(self, entry: &[u8]) -> Option<Bytes> {
        let mut entry = Entry::decode(entry).ok()?;
        let mut membership: Value = serde_json::from_slice(&entry.membership).ok()?;
        let is_joint = membership["configs"].as_array()?.len() > 1;
        if self == Voting::WhenPromoted && !is_joint {
            return None;
        }
        let ids = membership["nodes"].as_object()?.keys();
        let all: Vec<u64> = ids.filter_map(|id| id.parse().ok()).collect();
        membership["configs"] = json!([all]);
        entry.membership = membership.to_string().into_bytes();
        Some(entry.encode_to_vec().into())
    }
}
