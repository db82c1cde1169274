//! The table of users, groups and keys at one LSN, with indexes.
use dfs_wire::v1;
use std::collections::BTreeMap;

/// An immutable table. Each change makes a new one.
#[derive(Debug, Default)]
pub struct Access {
    table: v1::Access,
    /// Each index maps to a position in a list of the table.
    users_by_name: BTreeMap<String, usize>,
    users_by_uid: BTreeMap<u32, usize>,
    groups_by_gid: BTreeMap<u32, usize>,
    keys_by_id: BTreeMap<String, usize>,
}

fn index<T, K: Ord>(list: &[T], key: impl Fn(&T) -> K) -> BTreeMap<K, usize> {
    list.iter().map(key).zip(0..).collect()
}

impl Access {
    pub fn new(table: v1::Access) -> Access {
        Access {
            users_by_name: index(&table.users, |user| user.name.clone()),
            users_by_uid: index(&table.users, |user| user.uid),
            groups_by_gid: index(&table.groups, |group| group.gid),
            keys_by_id: index(&table.keys, |key| key.id.clone()),
            table,
        }
    }

    pub fn table(&self) -> &v1::Access {
        &self.table
    }

    pub fn lsn(&self) -> u64 {
        self.table.lsn
    }

    /// A value that this build does not know counts as the strictest one.
    pub fn security(&self) -> v1::Security {
        v1::Security::try_from(self.table.security).unwrap_or(v1::Security::Required)
    }

    pub fn user_named(&self, name: &str) -> Option<&v1::User> {
        self.table.users.get(*self.users_by_name.get(name)?)
    }

    pub fn user(&self, uid: u32) -> Option<&v1::User> {
        self.table.users.get(*self.users_by_uid.get(&uid)?)
    }

    pub fn group(&self, gid: u32) -> Option<&v1::UserGroup> {
        self.table.groups.get(*self.groups_by_gid.get(&gid)?)
    }

    pub fn key(&self, id: &str) -> Option<&v1::AccessKey> {
        self.table.keys.get(*self.keys_by_id.get(id)?)
    }
}
