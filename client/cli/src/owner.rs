//! Parses and prints owners: `alice`, `1000`, `alice:staff`, `:staff`.
//!
//! Names are those of the cluster once it has any users or groups. Until then they are those of this machine.
mod lookup;

pub(crate) use lookup::KnownNames;
pub use lookup::{Unknown, Wanted};

use crate::failure::Failure;
use dfs_rpc::access::Access;
use dfs_wire::v1;
use nix::unistd::{Gid, Group, Uid, User};
use std::str::FromStr;

/// A name or a number, as a person has typed it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Name<'a> {
    User(&'a str),
    Group(&'a str),
}

/// Turns a name into its number, or says in words why it cannot.
pub type IdOf<'a> = dyn FnMut(Name<'_>) -> Result<u32, String> + 'a;

/// A new owner as it was typed. At least one of the two fields is set.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Owner {
    pub user: Option<String>,
    pub group: Option<String>,
}

/// The numbers of an [`Owner`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct OwnerIds {
    pub uid: Option<u32>,
    pub gid: Option<u32>,
}

impl FromStr for Owner {
    type Err = String;

    fn from_str(text: &str) -> Result<Owner, String> {
        let (user, group) = text.split_once(':').unwrap_or((text, ""));
        if user.is_empty() && group.is_empty() {
            return Err("write OWNER, OWNER:GROUP or :GROUP".into());
        }
        let wanted = |name: &str| (!name.is_empty()).then(|| name.to_string());
        Ok(Owner {
            user: wanted(user),
            group: wanted(group),
        })
    }
}

impl Owner {
    /// Returns the names that must be looked up.
    pub fn wanted(&self) -> Wanted {
        let mut wanted = Wanted::default();
        let user = self.user.as_deref().map(Name::User);
        let group = self.group.as_deref().map(Name::Group);
        for name in user.into_iter().chain(group) {
            wanted.note(name);
        }
        wanted
    }

    /// # Errors
    /// The unknown name, in words.
    pub fn ids(&self, names: &Names) -> Result<OwnerIds, String> {
        let user = self.user.as_deref().map(Name::User);
        let group = self.group.as_deref().map(Name::Group);
        Ok(OwnerIds {
            uid: user.map(|name| names.id(name)).transpose()?,
            gid: group.map(|name| names.id(name)).transpose()?,
        })
    }
}

impl std::fmt::Display for Owner {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.user.as_deref().unwrap_or_default())?;
        self.group
            .iter()
            .try_for_each(|group| write!(f, ":{group}"))
    }
}

/// The names of users and groups. The default has those of this machine.
#[derive(Debug, Default)]
pub struct Names {
    cluster: Option<Access>,
}

impl Names {
    pub fn new(table: v1::Access) -> Names {
        Names {
            cluster: table.has_names().then(|| Access::new(table)),
        }
    }

    pub fn are_of_cluster(&self) -> bool {
        self.cluster.is_some()
    }

    /// Returns the name of a user, or the number if there is none.
    pub fn user(&self, uid: u32) -> String {
        match &self.cluster {
            Some(cluster) => cluster
                .user(uid)
                .map_or_else(|| uid.to_string(), |it| it.name.clone()),
            None => user_name(uid),
        }
    }

    /// Returns the name of a group, or the number if there is none.
    pub fn group(&self, gid: u32) -> String {
        match &self.cluster {
            Some(cluster) => cluster
                .group(gid)
                .map_or_else(|| gid.to_string(), |it| it.name.clone()),
            None => group_name(gid),
        }
    }

    /// Returns `etl:analysts` with names of the cluster. Without them, returns numbers.
    pub fn owner(&self, uid: u32, gid: u32) -> String {
        match self.are_of_cluster() {
            true => format!("{}:{}", self.user(uid), self.group(gid)),
            false => format!("{uid}:{gid}"),
        }
    }

    /// # Errors
    /// The unknown name, in words.
    pub fn id(&self, name: Name<'_>) -> Result<u32, String> {
        let (kind, text) = match name {
            Name::User(text) => ("user", text),
            Name::Group(text) => ("group", text),
        };
        if let Ok(number) = text.parse() {
            return Ok(number);
        }
        let Some(cluster) = &self.cluster else {
            let id = match name {
                Name::User(_) => User::from_name(text)
                    .ok()
                    .flatten()
                    .map(|it| it.uid.as_raw()),
                Name::Group(_) => Group::from_name(text)
                    .ok()
                    .flatten()
                    .map(|it| it.gid.as_raw()),
            };
            return id
                .ok_or_else(|| format!("this machine knows no {kind} `{text}`: write the number"));
        };
        let mut groups = cluster.table().groups.iter();
        let id = match name {
            Name::User(_) => cluster.user_named(text).map(|it| it.uid),
            Name::Group(_) => groups.find(|it| it.name == text).map(|it| it.gid),
        };
        id.ok_or_else(|| format!("the cluster has no {kind} `{text}`"))
    }
}

/// Reports an unknown name like any other wrong value of an argument.
pub fn invalid(value: &str, argument: &str, why: &str) -> Failure {
    Failure::usage(
        format!("invalid value '{value}' for '{argument}'"),
        format!("{why}; nothing was done"),
        "Add --help to see the arguments of the command",
    )
}

/// Returns the name of a user on this machine, or the number if there is none.
pub fn user_name(uid: u32) -> String {
    let known = User::from_uid(Uid::from_raw(uid)).ok().flatten();
    known.map_or_else(|| uid.to_string(), |user| user.name)
}

/// Returns the name of a group on this machine, or the number if there is none.
fn group_name(gid: u32) -> String {
    let known = Group::from_gid(Gid::from_raw(gid)).ok().flatten();
    known.map_or_else(|| gid.to_string(), |group| group.name)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ids(text: &str, names: &Names) -> Result<OwnerIds, String> {
        text.parse::<Owner>()?.ids(names)
    }

    #[test]
    fn owners_as_chown_knows_them() {
        let names = &Names::new(v1::Access::default());
        let owner = |uid, gid| Ok(OwnerIds { uid, gid });
        assert_eq!(ids("7", names), owner(Some(7), None));
        assert_eq!(ids("7:8", names), owner(Some(7), Some(8)));
        assert_eq!(ids(":8", names), owner(None, Some(8)));
        assert_eq!(ids("7:", names), owner(Some(7), None));
        assert_eq!(ids("root", names), owner(Some(0), None));
        for bad in ["", ":", "no such user", "7:no such group", "-1"] {
            assert!(ids(bad, names).is_err(), "{bad}");
        }
        assert_eq!(names.user(0), "root");
        assert_eq!(names.group(3_999_999_999), "3999999999");
        assert_eq!(names.owner(0, 0), "0:0");
    }

    #[test]
    fn the_names_of_a_cluster_replace_those_of_the_machine() {
        let name = "analysts".to_owned();
        let names = &Names::new(v1::Access {
            groups: vec![v1::UserGroup { name, gid: 9 }],
            ..v1::Access::default()
        });
        let (uid, gid) = (Some(7), Some(9));
        assert_eq!(ids("7:analysts", names), Ok(OwnerIds { uid, gid }));
        assert!(ids("root", names).is_err());
        assert_eq!(names.owner(0, 9), "0:analysts");
    }
}
