//! Asks a cluster for its names of users and groups, once for each command, and adds the names of new owners.
use super::{Name, Names};
use crate::call::Call;
use crate::failure::Outcome;
use crate::place::ResolvedAddress;
use dfs_wire::v1::access_change::Change;
use dfs_wire::{Code, Refusal, v1};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// The names that a command has read, by the profile of their cluster.
#[derive(Default)]
pub(crate) struct KnownNames(Mutex<BTreeMap<Option<String>, Arc<Names>>>);

/// The names in the arguments of a command, without numbers.
#[derive(Clone, Debug, Default)]
pub struct Wanted {
    users: BTreeSet<String>,
    groups: BTreeSet<String>,
}

/// The treatment of a name that a cluster with users does not have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unknown {
    /// The name is added, which needs an administrator.
    Added,
    /// [`Names::id`] reports it.
    Left,
}

impl Wanted {
    /// Notes a name. Returns its number if it is one, and else 0.
    pub fn note(&mut self, name: Name<'_>) -> u32 {
        let (all, text) = match name {
            Name::User(text) => (&mut self.users, text),
            Name::Group(text) => (&mut self.groups, text),
        };
        text.parse().unwrap_or_else(|_| {
            all.insert(text.to_owned());
            0
        })
    }

    fn missing_in(&self, names: &Names) -> v1::OwnerNames {
        let users = self.users.iter();
        let users = users.filter(|name| names.id(Name::User(name)).is_err());
        let groups = self.groups.iter();
        let groups = groups.filter(|name| names.id(Name::Group(name)).is_err());
        v1::OwnerNames {
            users: users.cloned().collect(),
            groups: groups.cloned().collect(),
        }
    }
}

impl KnownNames {
    fn all(&self) -> MutexGuard<'_, BTreeMap<Option<String>, Arc<Names>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn get(&self, place: &ResolvedAddress) -> Option<Arc<Names>> {
        self.all().get(&place.profile).cloned()
    }

    fn keep(&self, place: &ResolvedAddress, table: v1::Access) -> Arc<Names> {
        let names = Arc::new(Names::new(table));
        self.all().insert(place.profile.clone(), names.clone());
        names
    }
}

/// An older cluster does not know the request, and has no users.
fn or_empty(table: Result<v1::Access, Refusal>) -> Result<v1::Access, Refusal> {
    match table {
        Err(refusal) if refusal.code() == Code::Invalid => Ok(v1::Access::default()),
        table => table,
    }
}

impl Call {
    /// Returns the names with which owners at this place are shown. Call it after the first read.
    pub async fn names(&self, place: &ResolvedAddress) -> Outcome<Arc<Names>> {
        if let Some(names) = self.known_names.get(place) {
            return Ok(names);
        }
        let table = or_empty(Box::pin(place.fs.access_so_far()).await)?;
        Ok(self.known_names.keep(place, table))
    }

    /// Returns the names with which arguments are parsed. Numbers alone need no request.
    pub async fn names_for(
        &self,
        place: &ResolvedAddress,
        wanted: &Wanted,
        unknown: Unknown,
    ) -> Outcome<Arc<Names>> {
        let names = match self.known_names.get(place) {
            Some(names) => names,
            None if wanted.users.is_empty() && wanted.groups.is_empty() => Arc::default(),
            None => {
                let table = or_empty(Box::pin(place.fs.access()).await)?;
                self.known_names.keep(place, table)
            }
        };
        let Some(cluster) = names.cluster.as_ref().filter(|_| unknown == Unknown::Added) else {
            return Ok(names);
        };
        let missing = wanted.missing_in(&names);
        if missing == v1::OwnerNames::default() {
            return Ok(names);
        }
        let change = Some(Change::AddNames(missing.clone()));
        // The condition of the command is about the file.
        let fs = place.fs.with_if_lsn(None);
        Box::pin(fs.change_access(v1::AccessChange { change })).await?;
        if fs.is_dry_run() {
            let table = with_unused_numbers(cluster.table().clone(), missing);
            return Ok(self.known_names.keep(place, table));
        }
        for name in &missing.users {
            self.messages
                .note(&format!("added the name of the user {name} to the cluster"));
        }
        for name in &missing.groups {
            self.messages
                .note(&format!("added the group {name} to the cluster"));
        }
        let table = Box::pin(fs.access_so_far()).await?;
        Ok(self.known_names.keep(place, table))
    }
}

/// Lets a dry run go on as if the names had been added.
fn with_unused_numbers(mut table: v1::Access, missing: v1::OwnerNames) -> v1::Access {
    for (name, uid) in missing.users.into_iter().zip((0..u32::MAX).rev()) {
        table.users.push(v1::User {
            name,
            uid,
            ..v1::User::default()
        });
    }
    for (name, gid) in missing.groups.into_iter().zip((0..u32::MAX).rev()) {
        table.groups.push(v1::UserGroup { name, gid });
    }
    table
}
