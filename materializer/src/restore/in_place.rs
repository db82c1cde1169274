//! Plans what the promotion of a mirror adds to the first record of a restore (FOLD-Y6).
use std::collections::BTreeMap;

use dfs_wire::v1;
use dfs_wire::v1::access_changed::Fact;
use dfs_wire::v1::mutation::Kind;

/// The ids that a promotion leaves out. The source may have given them to sessions whose extents are on the units already.
pub(super) const IDS_SKIPPED: u64 = 1 << 26;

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
        let is_administrator = |user: &&v1::User| user.role() == v1::UserRole::Administer;
        let mut facts = Vec::new();
        if !theirs.users.iter().any(|user| is_administrator(&user)) {
            for user in own.users.iter().filter(is_administrator) {
                let is_taken = |it: &v1::User| it.uid == user.uid || it.name == user.name;
                if !theirs.users.iter().any(is_taken) {
                    facts.push(Fact::User(user.clone()));
                    let keys = own.keys.iter().filter(|key| key.uid == user.uid);
                    facts.extend(keys.cloned().map(Fact::Key));
                }
            }
        }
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
        let theirs = table("theirs", v1::Security::Optional);
        assert_eq!(facts(own, &theirs), [required]);
        assert!(facts(none, &theirs).is_empty());
    }
}
