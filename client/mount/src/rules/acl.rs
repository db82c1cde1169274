//! Encodes ACLs as the extended attributes of Linux, and evaluates them.

use dfs_fs::Entry;
use dfs_wire::v1::{AclEntry, AclTag};

use super::owners::{Numbers, Owners};

const VERSION: [u8; 4] = 2u32.to_le_bytes();
/// A tag and permissions of two bytes each, and an id of four.
const ENTRY_BYTES: usize = 8;
/// The tag of Linux is the bit with the position in this list.
const TAGS: [AclTag; 6] = [
    AclTag::UserObj,
    AclTag::User,
    AclTag::GroupObj,
    AclTag::Group,
    AclTag::Mask,
    AclTag::Other,
];

fn numbers_of(tag: AclTag, owners: &Owners) -> Option<&Numbers> {
    match tag {
        AclTag::User => Some(&owners.user),
        AclTag::Group => Some(&owners.group),
        _ => None,
    }
}

pub(crate) fn encode(entries: &[AclEntry], owners: &Owners) -> Vec<u8> {
    let mut bytes = VERSION.to_vec();
    for (bit, tag) in TAGS.into_iter().enumerate() {
        for entry in entries.iter().filter(|entry| entry.tag() == tag) {
            let id = numbers_of(tag, owners).map_or(u32::MAX, |it| it.shown(entry.id));
            bytes.extend((1u16 << bit).to_le_bytes());
            bytes.extend((entry.perms as u16).to_le_bytes());
            bytes.extend(id.to_le_bytes());
        }
    }
    bytes
}

/// Returns `None` if the bytes are no ACL, or have a number that the cluster uses for somebody else.
pub(crate) fn decode(bytes: &[u8], owners: &Owners) -> Option<Vec<AclEntry>> {
    let (entries, rest) = bytes.strip_prefix(&VERSION)?.as_chunks::<ENTRY_BYTES>();
    let entry = |it: &[u8; ENTRY_BYTES]| {
        let bit = u16::from_le_bytes([it[0], it[1]]).trailing_zeros();
        let tag = *TAGS.get(bit as usize)?;
        let id = u32::from_le_bytes([it[4], it[5], it[6], it[7]]);
        let numbers = numbers_of(tag, owners);
        if numbers.is_some_and(|numbers| numbers.is_taken(id)) {
            return None;
        }
        Some(AclEntry {
            tag: tag as i32,
            id: numbers.map_or(0, |numbers| numbers.meant(id)),
            perms: it[2].into(),
        })
    };
    if !rest.is_empty() {
        return None;
    }
    entries.iter().map(entry).collect()
}

/// Returns whether the mode and the ACL give all `wanted` bits (4, 2 and 1) to an ordinary user of the cluster.
pub(crate) fn permits(entry: &Entry, uid: u32, gids: &[u32], wanted: u32) -> bool {
    let has = |perms: u32| perms & wanted == wanted;
    if uid == entry.uid {
        return has(entry.mode >> 6);
    }
    // Without an ACL, these bits are those of the group itself.
    let (mask, acl) = (entry.mode >> 3, entry.access_acl());
    let is_user = |it: &&AclEntry| it.tag() == AclTag::User && it.id == uid;
    if let Some(named) = acl.iter().find(is_user) {
        return has(named.perms & mask);
    }
    let is_member = |it: &&AclEntry| match it.tag() {
        AclTag::GroupObj => gids.contains(&entry.gid),
        AclTag::Group => gids.contains(&it.id),
        _ => false,
    };
    let mut groups = acl.iter().filter(is_member).peekable();
    if groups.peek().is_none() {
        return has(entry.mode);
    }
    groups.any(|group| has(group.perms & mask))
}

#[cfg(test)]
mod tests {
    use dfs_wire::v1;

    use super::*;
    use crate::rules::owners::Named;

    fn named(tag: AclTag, id: u32, perms: u32) -> AclEntry {
        let tag = tag as i32;
        AclEntry { tag, id, perms }
    }

    /// Returns a file of 1:2 with the mode 0654, whose ACL names the user 7.
    fn file() -> Entry {
        let wire = v1::Entry {
            kind: v1::Kind::File as i32,
            ..v1::Entry::default()
        };
        let mut file = Entry::from_wire(wire).unwrap();
        (file.uid, file.gid, file.mode) = (1, 2, 0o654);
        let entries = vec![named(AclTag::User, 7, 7), named(AclTag::GroupObj, 0, 0)];
        file.acl = Some(v1::Acl { entries });
        file
    }

    #[test]
    fn the_first_class_that_fits_decides_within_the_mask() {
        assert!(permits(&file(), 1, &[2], 6) && !permits(&file(), 1, &[], 1));
        assert!(permits(&file(), 7, &[2], 5) && !permits(&file(), 7, &[], 2));
        assert!(permits(&file(), 8, &[3], 4) && !permits(&file(), 8, &[2], 4));
    }

    #[test]
    fn linux_gets_its_own_tags_and_the_local_numbers() {
        let owners = &Owners {
            user: Numbers::pairing(9, 7),
            ..Owners::default()
        };
        let bytes = encode(&file().access_acl(), owners);
        assert_eq!(bytes[4..12], [1, 0, 6, 0, 255, 255, 255, 255]);
        assert_eq!(bytes[12..20], [2, 0, 7, 0, 9, 0, 0, 0]);
        assert_eq!(decode(&bytes, owners), Some(file().access_acl()));
        assert_eq!(decode(&bytes[..9], owners), None);
    }

    #[test]
    fn an_entry_without_a_local_number_is_not_given_to_somebody_else() {
        let (cluster, local) = (7, None);
        let owners = &Owners {
            user: Numbers::by_names(&[Named { cluster, local }]),
            ..Owners::default()
        };
        assert_eq!(decode(&encode(&file().access_acl(), owners), owners), None);
    }
}
