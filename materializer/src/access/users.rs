//! The rules for users, their groups and their roles.
use super::rights::{require_added, user_named};
use super::{Draft, shown};
use dfs_wire::access::{GROUPS_OF_USER_MAX, NAME_BYTES_MAX, USER_POLICY_BYTES_MAX, USERS_MAX};
use dfs_wire::v1::UserRole;
use dfs_wire::v1::access_changed::Fact;
use dfs_wire::{Code, Refusal, v1};
use std::collections::BTreeSet;

/// The first number that the cluster chooses. Existing files have numbers of machines, and these are lower, also
/// those of containers (systemd) and of directory services (sssd). It still fits a signed number of 32 bits.
pub(super) const FIRST_ID: u32 = 2_100_000_000;
/// The names that one request may add: enough for an ACL and a default ACL.
const NAMES_MAX: usize = 64;

impl Draft<'_> {
    pub(super) fn administrators(&self) -> impl Iterator<Item = &v1::User> {
        let users = self.table.users.iter();
        users.filter(|user| is_administrator(user))
    }

    pub(super) fn is_last_administrator(&self, uid: u32) -> bool {
        self.administrators().map(|user| user.uid).eq([uid])
    }

    pub(super) fn add_user(&mut self, add: &v1::AddUser) -> Result<(), Refusal> {
        let known = self.table.users.iter().find(|user| user.name == add.name);
        let mut user = match known.cloned() {
            None => self.new_user(&add.name, add.uid)?,
            Some(user) if user.is_only_name() && add.uid.is_none_or(|uid| uid == user.uid) => user,
            Some(user) => {
                let why = format!("the name exists already, with the uid {}", user.uid);
                let advice = format!("`dfsctl user get {}` shows it", user.name);
                return Err(self.refuse(Code::Exists, why).advice(advice));
            }
        };
        user.role = self.known_role(add.role)?;
        if self.administrators().next().is_none() {
            user.set_role(UserRole::Administer);
        }
        user.is_disabled = false;
        match add.groups.is_empty() {
            true => self.join(&mut user, std::slice::from_ref(&add.name))?,
            false => self.join(&mut user, &add.groups)?,
        }
        self.facts.push(Fact::User(user));
        Ok(())
    }

    pub(super) fn set_user(&mut self, set: &v1::SetUser) -> Result<(), Refusal> {
        let mut user = user_named(&self.table, &set.name, &self.what)?.clone();
        require_added(&user, &self.what)?;
        if let Some(role) = set.role {
            user.role = self.known_role(role)?;
        }
        user.is_disabled = set.is_disabled.unwrap_or(user.is_disabled);
        if !is_administrator(&user) {
            self.keep_administrator(&user)?;
        }
        if !set.groups.is_empty() {
            user.gids.clear();
        }
        self.join(&mut user, &set.groups)?;
        self.join(&mut user, &set.join)?;
        for name in &set.leave {
            let left = self.gid_of(name).ok_or_else(|| self.no_group(name))?;
            user.gids.retain(|gid| *gid != left);
        }
        if user.gids.is_empty() {
            let advice = format!(
                "Choose another one with `dfsctl user set {} --groups GROUP`",
                user.name
            );
            let refusal = self.refuse(Code::Invalid, "a user needs at least one group");
            return Err(refusal.advice(advice));
        }
        self.facts.push(Fact::User(user));
        Ok(())
    }

    /// The text is not parsed here. A gateway takes one that it cannot read for a denial of everything (FOLD-O7).
    pub(super) fn set_policy(&mut self, set: &v1::SetUserPolicy) -> Result<(), Refusal> {
        let mut user = user_named(&self.table, &set.name, &self.what)?.clone();
        require_added(&user, &self.what)?;
        if set.policy.len() > USER_POLICY_BYTES_MAX {
            let why = format!("a policy can have at most {USER_POLICY_BYTES_MAX} bytes");
            return Err(self.refuse(Code::Invalid, why));
        }
        if set.policy.is_empty() && user.policy.is_empty() {
            let refusal = self.refuse(Code::NotFound, "the user has no policy");
            return Err(refusal.advice("`dfsctl policy list` shows the users who have one"));
        }
        if set.policy.len() > user.policy.len() {
            self.check_room()?;
        }
        user.policy = set.policy.clone();
        self.facts.push(Fact::User(user));
        Ok(())
    }

    pub(super) fn revoke_user(&mut self, name: &str) -> Result<(), Refusal> {
        let mut user = user_named(&self.table, name, &self.what)?.clone();
        if self.table.security() == v1::Security::Required {
            self.keep_administrator(&user)?;
        }
        user.generation = user.generation.wrapping_add(1);
        self.remove_keys_of(user.uid);
        self.facts.push(Fact::User(user));
        Ok(())
    }

    pub(super) fn remove_user(&mut self, name: &str) -> Result<(), Refusal> {
        let user = user_named(&self.table, name, &self.what)?;
        self.keep_administrator(user)?;
        let uid = user.uid;
        self.remove_keys_of(uid);
        self.facts.push(Fact::UserRemoved(uid));
        Ok(())
    }

    pub(super) fn add_group(&mut self, add: &v1::AddUserGroup) -> Result<(), Refusal> {
        if let Some(gid) = self.gid_of(&add.name) {
            let why = format!("the name exists already, with the gid {gid}");
            let advice = "`dfsctl user group list` shows all groups";
            return Err(self.refuse(Code::Exists, why).advice(advice));
        }
        self.new_group(&add.name, add.gid).map(drop)
    }

    pub(super) fn remove_group(&mut self, name: &str) -> Result<(), Refusal> {
        let gid = self.gid_of(name).ok_or_else(|| self.no_group(name))?;
        if let Some(member) = self.table.users.iter().find(|it| it.gids.contains(&gid)) {
            let member = &member.name;
            let advice = format!("Run `dfsctl user set {member} --leave {name}` first");
            let refusal = self.refuse(Code::NotEmpty, format!("{member} is a member of it"));
            return Err(refusal.advice(advice));
        }
        self.facts.push(Fact::GroupRemoved(gid));
        Ok(())
    }

    pub(super) fn add_names(&mut self, names: &v1::OwnerNames) -> Result<(), Refusal> {
        if names.users.len() + names.groups.len() > NAMES_MAX {
            let why = format!("at most {NAMES_MAX} names can be added at once");
            return Err(self.refuse(Code::Invalid, why));
        }
        for name in &names.users {
            if self.table.users.iter().all(|user| user.name != *name) {
                let user = self.new_user(name, None)?;
                self.table.users.push(user.clone());
                self.facts.push(Fact::User(user));
            }
        }
        for name in &names.groups {
            if self.gid_of(name).is_none() {
                self.new_group(name, None)?;
            }
        }
        Ok(())
    }

    /// Returns a user that is only a name so far.
    fn new_user(&self, name: &str, uid: Option<u32>) -> Result<v1::User, Refusal> {
        self.check_name(name)?;
        self.check_room()?;
        if self.table.users.len() >= USERS_MAX {
            let why = format!("the cluster has {USERS_MAX} users, which is the limit");
            let advice = "Remove users that are no longer needed with `dfsctl user remove NAME`";
            return Err(self.refuse(Code::State, why).advice(advice));
        }
        let uids = self.table.users.iter().map(|user| user.uid);
        let taken = uids.chain(self.table.removed_uids.iter().copied());
        Ok(v1::User {
            name: name.to_owned(),
            uid: self.free_id(&taken.collect(), uid)?,
            is_disabled: true,
            ..v1::User::default()
        })
    }

    fn new_group(&mut self, name: &str, gid: Option<u32>) -> Result<u32, Refusal> {
        self.check_name(name)?;
        self.check_room()?;
        let gids = self.table.groups.iter().map(|group| group.gid);
        let taken = gids.chain(self.table.removed_gids.iter().copied());
        let gid = self.free_id(&taken.collect(), gid)?;
        let name = name.to_owned();
        let group = v1::UserGroup { name, gid };
        self.table.groups.push(group.clone());
        self.facts.push(Fact::Group(group));
        Ok(gid)
    }

    /// Adds groups to a user, and missing ones to the table.
    fn join(&mut self, user: &mut v1::User, groups: &[String]) -> Result<(), Refusal> {
        if !groups.is_empty() {
            self.check_room()?;
        }
        for name in groups {
            let gid = match self.gid_of(name) {
                Some(gid) => gid,
                None => self.new_group(name, None)?,
            };
            if !user.gids.contains(&gid) {
                user.gids.push(gid);
            }
            if user.gids.len().max(groups.len()) > GROUPS_OF_USER_MAX {
                let why = format!("a user can be in at most {GROUPS_OF_USER_MAX} groups");
                return Err(self.refuse(Code::Invalid, why));
            }
        }
        Ok(())
    }

    fn free_id(&self, taken: &BTreeSet<u32>, wanted: Option<u32>) -> Result<u32, Refusal> {
        let id = wanted.or_else(|| (FIRST_ID..u32::MAX).find(|id| !taken.contains(id)));
        match id {
            // To chown(2), the largest number means "no change".
            None | Some(u32::MAX) => {
                let why = format!("the number must be below {}", u32::MAX);
                Err(self.refuse(Code::Invalid, why))
            }
            Some(id) if taken.contains(&id) => {
                let why = format!("the number {id} belongs to another name, or once did");
                let advice = "Choose another number, or leave the choice to the cluster";
                Err(self.refuse(Code::Exists, why).advice(advice))
            }
            Some(id) => Ok(id),
        }
    }

    /// A name must not look like a number or an option, nor contain the separators of owners and ACLs.
    fn check_name(&self, name: &str) -> Result<(), Refusal> {
        let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'_';
        let is_good = name.len() <= NAME_BYTES_MAX
            && name.bytes().next().is_some_and(is_plain)
            && name
                .bytes()
                .all(|it| is_plain(it) || b".-@+$".contains(&it))
            && !name.bytes().all(|it| it.is_ascii_digit());
        if is_good {
            return Ok(());
        }
        let why = format!("`{}` is not a valid name", shown(name));
        let advice = format!(
            "Use up to {NAME_BYTES_MAX} letters, digits and _ . - @ + $; begin with a letter"
        );
        Err(self.refuse(Code::Invalid, why).advice(advice))
    }

    fn known_role(&self, role: i32) -> Result<i32, Refusal> {
        match UserRole::try_from(role) {
            Ok(_) => Ok(role),
            Err(_) => Err(self.refuse(Code::Invalid, "this build does not know the role")),
        }
    }

    fn gid_of(&self, name: &str) -> Option<u32> {
        let group = self.table.groups.iter().find(|group| group.name == name);
        group.map(|group| group.gid)
    }

    fn no_group(&self, name: &str) -> Refusal {
        let why = format!("the cluster has no group `{}`", shown(name));
        let refusal = self.refuse(Code::NotFound, why);
        refusal.advice("`dfsctl user group list` shows all groups")
    }

    fn keep_administrator(&self, user: &v1::User) -> Result<(), Refusal> {
        if !self.is_last_administrator(user.uid) {
            return Ok(());
        }
        let why = format!("{} is the last enabled administrator", user.name);
        let advice = "First make another one with `dfsctl role set NAME administer`";
        Err(self.refuse(Code::State, why).advice(advice))
    }

    fn remove_keys_of(&mut self, uid: u32) {
        let own = self.table.keys.iter().filter(|key| key.uid == uid);
        let removed = own.map(|key| Fact::KeyRemoved(key.id.clone()));
        self.facts.extend(removed);
    }
}

fn is_administrator(user: &v1::User) -> bool {
    user.role() == UserRole::Administer && !user.is_disabled
}
