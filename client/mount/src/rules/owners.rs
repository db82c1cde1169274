//! Translates between the numbers that users and groups have on this machine and in the cluster.

use std::collections::BTreeMap;

/// Stands for an owner who has no number on the other side. The usual 65534 would give the rights of this owner to the
/// account `nobody`, under which services run.
pub(crate) const NOBODY: u32 = u32::MAX - 1;

/// A name of the cluster.
#[derive(Clone, Copy)]
pub(crate) struct Named {
    pub(crate) cluster: u32,
    /// `None`: the machine lacks the name, and has given its number to another one.
    pub(crate) local: Option<u32>,
}

/// The numbers of users, or of groups. A number that is not listed stays the same.
#[derive(Default)]
pub(crate) struct Numbers {
    shown: BTreeMap<u32, u32>,
    meant: BTreeMap<u32, u32>,
}

impl Numbers {
    /// Shows one owner of the cluster with a local number. The owner who has that number in the cluster becomes [`NOBODY`].
    pub(crate) fn pairing(local: u32, cluster: u32) -> Numbers {
        if local == cluster {
            return Numbers::default();
        }
        Numbers {
            shown: BTreeMap::from([(cluster, local), (local, NOBODY)]),
            meant: BTreeMap::from([(local, cluster), (NOBODY, NOBODY)]),
        }
    }

    /// The same number with different meanings on both sides becomes [`NOBODY`]. 0 always stays the same.
    pub(crate) fn by_names(names: &[Named]) -> Numbers {
        // A program that passes on the number that it was shown must not give a file away.
        let (mut shown, mut meant) = (BTreeMap::new(), BTreeMap::from([(NOBODY, NOBODY)]));
        let names = names.iter().filter(|it| it.cluster != 0).map(|it| Named {
            cluster: it.cluster,
            local: it.local.filter(|local| *local != 0),
        });
        for named in names.clone() {
            shown.insert(named.cluster, named.local.unwrap_or(NOBODY));
            if let Some(local) = named.local {
                meant.entry(local).or_insert(named.cluster);
            }
        }
        for named in names {
            meant.entry(named.cluster).or_insert(NOBODY);
            if let Some(local) = named.local {
                shown.entry(local).or_insert(NOBODY);
            }
        }
        shown.retain(|cluster, local| *cluster != *local);
        Numbers { shown, meant }
    }

    /// Returns the number of this machine for one of the cluster.
    pub(crate) fn shown(&self, cluster: u32) -> u32 {
        self.shown.get(&cluster).copied().unwrap_or(cluster)
    }

    /// Returns the number of the cluster for one of this machine.
    pub(crate) fn meant(&self, local: u32) -> u32 {
        self.meant.get(&local).copied().unwrap_or(local)
    }

    /// Does the same for a caller. A number without a name is nobody, because the cluster may just have given it to a
    /// new user.
    pub(crate) fn of_caller(&self, local: u32) -> u32 {
        self.meant.get(&local).copied().unwrap_or(NOBODY)
    }

    /// Returns whether a number of this machine is 0, or stands for a name of the cluster.
    pub(crate) fn has_name(&self, local: u32) -> bool {
        local == 0 || self.meant.get(&local).is_some_and(|it| *it != NOBODY)
    }

    /// Returns whether the cluster uses a number of this machine for somebody else, or the number is [`NOBODY`].
    pub(crate) fn is_taken(&self, local: u32) -> bool {
        self.meant.get(&local) == Some(&NOBODY)
    }
}

/// The default changes no number.
#[derive(Default)]
pub(crate) struct Owners {
    pub(crate) user: Numbers,
    pub(crate) group: Numbers,
}

impl Owners {
    pub(crate) fn shows_same(&self, other: &Owners) -> bool {
        self.user.shown == other.user.shown && self.group.shown == other.group.shown
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_decide_and_a_number_never_stands_for_two_people() {
        let names = [
            (2001, Some(1000)),
            (2002, Some(2002)),
            (1005, None),
            (2003, Some(0)),
        ];
        let numbers = Numbers::by_names(&names.map(|(cluster, local)| Named { cluster, local }));
        let shown = [2001, 2002, 1005, 1000, 2003, 0, 7].map(|id| numbers.shown(id));
        assert_eq!(shown, [1000, 2002, NOBODY, NOBODY, NOBODY, 0, 7]);
        let meant = [1000, 2002, 1005, 2001, 0, 7].map(|id| numbers.meant(id));
        assert_eq!(meant, [2001, 2002, NOBODY, NOBODY, 0, 7]);
        assert!(numbers.has_name(2002) && !numbers.has_name(1005) && !numbers.has_name(7));
        assert!(numbers.is_taken(1005) && !numbers.is_taken(7));
        assert!(numbers.is_taken(NOBODY) && !Numbers::default().is_taken(NOBODY));
    }

    #[test]
    fn the_files_of_root_do_not_look_like_those_of_the_user() {
        let numbers = Numbers::pairing(0, 2001);
        assert_eq!([2001, 0, 7].map(|id| numbers.shown(id)), [0, NOBODY, 7]);
        assert_eq!([0, 2001, 7].map(|id| numbers.meant(id)), [2001, 2001, 7]);
        assert!(numbers.is_taken(NOBODY));
        assert_eq!(Numbers::pairing(7, 7).shown(7), 7);
    }

    #[test]
    fn a_caller_acts_only_as_the_user_with_the_same_name() {
        let names = [(2001, Some(1000)), (2003, Some(0)), (65_534, Some(65_534))];
        let numbers = Numbers::by_names(&names.map(|(cluster, local)| Named { cluster, local }));
        let callers = [1000, 65_534, 2001, 2003, 7].map(|id| numbers.of_caller(id));
        assert_eq!(callers, [2001, 65_534, NOBODY, NOBODY, NOBODY]);
        assert_ne!(numbers.shown(1000), numbers.shown(65_534));
    }
}
