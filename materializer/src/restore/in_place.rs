//! Plans what the promotion of a mirror adds to the first record of a restore (FOLD-Y6).
use std::collections::{BTreeMap, BTreeSet};

use dfs_wire::v1;
use dfs_wire::v1::access_changed::Fact;
use dfs_wire::v1::mutation::Kind;

/// More than the revocations of any user. The table does not have the last generation of a removed one.
const GENERATIONS_SKIPPED: u32 = 1 << 16;

/// A cluster whose log units already hold the extents of a state.
#[derive(Clone, Debug, Default)]
pub struct InPlace {
    /// The groups of the state that have extents, with the units and the redundancy that they have here.
    pub groups: BTreeMap<u64, v1::Group>,
    /// The table of users that is in force here.
    pub access: v1::Access,
}

impl InPlace {
    /// `theirs` is the table of the state. Security never becomes weaker than it was on either side.
    pub(super) fn kinds(&self, theirs: &v1::Access) -> Vec<Kind> {
        // The source was in safe mode if it was demoted.
        let mut kinds = vec![Kind::SettingChanged(v1::SettingChanged {
            setting: v1::Setting::SafeMode as u32,
            value: Some(0),
        })];
        let own = &self.access;
        let mut facts = facts_of_users(own, theirs);
        if theirs.signing_keys.is_empty() {
            facts.extend(own.signing_keys.iter().cloned().map(Fact::SigningKey));
        }
        // This also makes the table of the state newer than the one in force (FOLD-A4).
        if own.lsn > 0 {
            facts.push(Fact::Security(own.security.max(theirs.security)));
        }
        let changed = |fact| Kind::AccessChanged(v1::AccessChanged { fact: Some(fact) });
        kinds.extend(facts.into_iter().map(changed));
        kinds
    }
}

/// The CA of the mirror stays, and its certificates name users by their numbers. So no number may pass to another user in
/// a generation that it had here.
fn facts_of_users(own: &v1::Access, theirs: &v1::Access) -> Vec<Fact> {
    let is_administrator = |user: &v1::User| user.role() == v1::UserRole::Administer;
    let keeps_administrators = !theirs.users.iter().any(is_administrator);
    let stays = |user: &v1::User| {
        keeps_administrators
            && is_administrator(user)
            && theirs.users.iter().all(|it| it.name != user.name)
    };
    let by_uid = BTreeMap::from_iter(theirs.users.iter().map(|user| (user.uid, user)));
    let added = own.users.iter().filter(|user| !user.is_only_name());
    let removed = own.removed_uids.iter().map(|uid| (*uid, None));
    let (mut facts, mut gids) = (Vec::new(), BTreeSet::<u32>::new());
    for (uid, former) in added.map(|user| (user.uid, Some(user))).chain(removed) {
        match (former, by_uid.get(&uid)) {
            (_, Some(next)) => facts.extend(with_later_generation(next, former).map(Fact::User)),
            (Some(user), None) if stays(user) => {
                facts.push(Fact::User(user.clone()));
                let keys = own.keys.iter().filter(|key| key.uid == uid);
                facts.extend(keys.cloned().map(Fact::Key));
                gids.extend(&user.gids);
            }
            (_, None) if theirs.removed_uids.contains(&uid) => {}
            (_, None) => facts.push(Fact::UserRemoved(uid)),
        }
    }
    gids.retain(|gid| theirs.groups.iter().all(|it| it.gid != *gid));
    for group in own.groups.iter().filter(|it| gids.contains(&it.gid)) {
        facts.push(match theirs.groups.iter().any(|it| it.name == group.name) {
            true => Fact::GroupRemoved(group.gid),
            false => Fact::Group(group.clone()),
        });
    }
    facts
}

/// Returns `None` if the generation of `next` can stay. `former` had the same number here; `None`: it was removed.
fn with_later_generation(next: &v1::User, former: Option<&v1::User>) -> Option<v1::User> {
    let generation = match former {
        Some(former) if former.name == next.name && !former.is_disabled => former.generation,
        Some(former) => former.generation.saturating_add(1),
        None => next.generation.saturating_add(GENERATIONS_SKIPPED),
    };
    (generation > next.generation).then(|| v1::User {
        generation,
        ..next.clone()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn table(name: &str, security: v1::Security) -> v1::Access {
        let user = v1::User {
            name: name.into(),
            uid: 7,
            role: v1::UserRole::Administer as i32,
            ..v1::User::default()
        };
        let key = v1::AccessKey {
            uid: 7,
            ..v1::AccessKey::default()
        };
        v1::Access {
            lsn: 5,
            security: security as i32,
            users: vec![user],
            keys: vec![key],
            ..v1::Access::default()
        }
    }

    fn facts(own: v1::Access, theirs: &v1::Access) -> Vec<Fact> {
        let in_place = InPlace {
            access: own,
            ..InPlace::default()
        };
        let fact = |kind| match kind {
            Kind::AccessChanged(changed) => changed.fact,
            _ => None,
        };
        let kinds = in_place.kinds(theirs).into_iter();
        kinds.filter_map(fact).collect()
    }

    #[test]
    fn a_promotion_neither_opens_a_cluster_nor_locks_its_administrators_out() {
        let (own, none) = (table("own", v1::Security::Required), v1::Access::default());
        let required = Fact::Security(v1::Security::Required as i32);
        let (user, key) = (own.users[0].clone(), own.keys[0].clone());
        assert_eq!(
            facts(own.clone(), &none),
            [Fact::User(user), Fact::Key(key), required.clone()]
        );
        let theirs = table("own", v1::Security::Optional);
        assert_eq!(facts(own, &theirs), [required]);
        assert!(facts(none, &theirs).is_empty());
    }

    #[test]
    fn a_number_passes_to_another_user_only_in_a_new_generation() {
        let theirs = table("ann", v1::Security::Required);
        let ann = |generation| {
            let user = theirs.users[0].clone();
            [Fact::User(v1::User { generation, ..user })]
        };
        let mut own = table("ann", v1::Security::Required);
        own.users[0].generation = 2;
        assert_eq!(facts_of_users(&own, &theirs), ann(2));
        own.users[0].name = "bob".into();
        assert_eq!(facts_of_users(&own, &theirs), ann(3));
        own.users[0].uid = 8;
        assert_eq!(facts_of_users(&own, &theirs), [Fact::UserRemoved(8)]);
        (own.users, own.removed_uids) = (Vec::new(), vec![7]);
        assert_eq!(facts_of_users(&own, &theirs), ann(GENERATIONS_SKIPPED));
    }

    #[test]
    fn an_administrator_who_stays_keeps_the_groups() {
        let mut own = table("own", v1::Security::Required);
        let (name, gid) = ("own".into(), 9);
        (own.users[0].gids, own.groups) = (vec![gid], vec![v1::UserGroup { name, gid }]);
        let facts = facts_of_users(&own, &v1::Access::default());
        assert_eq!(facts.last(), Some(&Fact::Group(own.groups[0].clone())));
    }
}
