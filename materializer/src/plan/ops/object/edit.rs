//! Collects the mutations for one key. Makes the directories that they need, and removes those that they leave empty
//! (FOLD-O2).
use crate::objects::names::{self, Area, Ending, HiddenPath, KeyPath};
use crate::objects::{self, Bucket, Entries, Spot, Version};
use crate::permit::SET_GID;
use crate::plan::draft::RecordDraft;
use crate::plan::ops::content::Given;
use crate::plan::ops::{DIRECTORY_MODE, FILE_MODE, Plan, commit, place, rules, stream_step};
use crate::plan::{Planned, Planning, Unplanned, carry};
use crate::state::keys;
use crate::state::rows::Row;
use crate::state::values::EntryValue;
use crate::state::walk::Located;
use crate::view::Keyspace;
use bytes::Bytes;
use dfs_wire::objects::{HIDDEN_MODE, ObjectDone};
use dfs_wire::v1::mutation::Kind;
use dfs_wire::{Code, v1};
use std::collections::BTreeMap;

const GROUP_BITS: u32 = 0o070;
const OTHER_BITS: u32 = 0o007;
const SEARCH_BITS: u32 = 0o111;

/// A place for an entry.
pub(super) struct Target {
    pub(super) directory: u64,
    pub(super) name: Bytes,
    /// It is in the hidden directory, where the directories of its key do not protect it.
    pub(super) is_exposed: bool,
}

impl Target {
    pub(super) fn new(directory: u64, name: Bytes) -> Target {
        Target {
            directory,
            name,
            is_exposed: false,
        }
    }
}

/// Directories that an entry has left.
struct Left {
    above: Vec<Spot>,
    name: Bytes,
    is_hidden: bool,
}

pub(super) struct Edit<'e, 'p> {
    pub(super) plan: &'e mut Plan<'p>,
    /// Shows the state before the record.
    pub(super) bucket: &'e Bucket<'e, Planning<'p>>,
    pub(super) path: &'e KeyPath<'e>,
    /// The directories on the path of the key that exist before the record.
    pub(super) above: Vec<Spot>,
    pub(super) draft: RecordDraft,
    /// The owner and the group of new entries.
    pub(super) uid: u32,
    pub(super) gid: u32,
    /// The entries that the record has added or removed so far, by directory and name.
    changed: BTreeMap<(u64, Bytes), Option<Spot>>,
    left: Vec<Left>,
}

impl<'e, 'p> Edit<'e, 'p> {
    pub(super) fn new(
        plan: &'e mut Plan<'p>,
        bucket: &'e Bucket<'e, Planning<'p>>,
        path: &'e KeyPath<'e>,
    ) -> Result<Edit<'e, 'p>, Unplanned> {
        Ok(Edit {
            uid: plan.context.caller.uid(),
            gid: plan.context.caller.gid(),
            plan,
            bucket,
            path,
            above: bucket.descend(path)?,
            draft: RecordDraft::default(),
            changed: BTreeMap::new(),
            left: Vec::new(),
        })
    }

    pub(super) fn refuse(&self, code: Code, why: impl Into<String>) -> Unplanned {
        self.bucket.operation.refuse(code, why).into()
    }

    /// Returns an entry as the mutations so far have left it.
    pub(super) fn get(&self, directory: u64, name: &[u8]) -> Result<Option<Spot>, Unplanned> {
        match self.changed.get(&(directory, Bytes::copy_from_slice(name))) {
            Some(changed) => Ok(changed.clone()),
            None => self.bucket.child(directory, name),
        }
    }

    fn note(&mut self, spot: &Spot) {
        let place = (spot.parent, spot.name.clone());
        self.changed.insert(place, Some(spot.clone()));
    }

    /// Returns the attributes of a new entry of the caller, as in this directory.
    pub(super) fn attr_in(&self, directory: &Spot, mode: u32) -> v1::Attr {
        let (context, above) = (self.plan.context, directory.attr());
        let inherits = above.mode & SET_GID != 0;
        v1::Attr {
            mode,
            uid: self.uid,
            gid: if inherits { above.gid } else { self.gid },
            mtime_ns: context.now_ns,
        }
    }

    /// FOLD-O5: returns the mode for a file in the hidden directory. It admits no class of users that the directories of
    /// the key keep out, because they may be removed or renamed while the file stays.
    fn closed_mode(&self, file: v1::Attr, has_acl: bool) -> u32 {
        let mut mode = file.mode;
        for directory in &self.above {
            let attr = directory.attr();
            let may_search = attr.mode & SEARCH_BITS;
            if may_search & OTHER_BITS != 0 {
                continue;
            }
            // With an ACL, the bits of the group are its mask.
            let has_same_group = match directory.entry().acl {
                Some(_) => has_acl,
                None => attr.gid == file.gid,
            };
            mode &= !OTHER_BITS;
            if may_search & GROUP_BITS == 0 || !has_same_group {
                mode &= !GROUP_BITS;
            }
        }
        mode
    }

    /// Returns a free place. A new entry inherits this default ACL there.
    fn vacant(&self, target: &Target, default_acl: Option<v1::Acl>) -> Located {
        let above = EntryValue {
            default_acl,
            ..EntryValue::default()
        };
        Located {
            tree: self.bucket.tree(),
            parent: target.directory,
            name: target.name.clone(),
            entry: None,
            above: Some(above.into()),
        }
    }

    /// Notes the entry that the last mutations have made.
    fn made(&mut self, target: Target, entry: EntryValue) -> Spot {
        let inode = self.draft.done.inode;
        let spot = Spot {
            parent: target.directory,
            name: target.name,
            row: Row {
                lsn: 0,
                log_time_us: 0,
                value: EntryValue { inode, ..entry },
            },
        };
        self.note(&spot);
        spot
    }

    pub(super) fn make_directory(
        &mut self,
        target: Target,
        attr: v1::Attr,
        default_acl: Option<v1::Acl>,
    ) -> Result<Spot, Unplanned> {
        let at = self.vacant(&target, default_acl.clone());
        let entry = EntryValue {
            kind: v1::Kind::Directory as i32,
            attr: Some(attr),
            default_acl,
            ..EntryValue::default()
        };
        let operation = self.bucket.operation;
        (self.plan).make(operation, &mut self.draft, &at, entry.clone())?;
        Ok(self.made(target, entry))
    }

    /// Makes a file in place of the entry that is there. It gets the permissions that it would get at the path of its key.
    pub(super) fn make_file(
        &mut self,
        target: Target,
        given: Given,
        info: &v1::ObjectInfo,
    ) -> Result<(), Unplanned> {
        self.clear(&target)?;
        let like = self.bucket.deepest(&self.above);
        let mut attr = self.attr_in(like, FILE_MODE);
        if target.is_exposed {
            attr.mode = self.closed_mode(attr, false);
        }
        let at = self.vacant(&target, like.entry().default_acl.clone());
        let operation = self.bucket.operation;
        commit::put(
            self.plan,
            operation,
            &at,
            &mut self.draft,
            Some(attr),
            given,
        )?;
        let entry = EntryValue {
            kind: v1::Kind::File as i32,
            ..EntryValue::default()
        };
        let spot = self.made(target, entry);
        self.set_info(&spot, info)
    }

    /// Must follow all other mutations of the entry, because they end its information.
    pub(super) fn set_info(&mut self, spot: &Spot, info: &v1::ObjectInfo) -> Result<(), Unplanned> {
        let xattr = objects::info_xattr(info).map_err(|why| self.refuse(Code::Invalid, why))?;
        self.draft.push(Kind::XattrSet(v1::XattrSet {
            tree: self.bucket.tree(),
            parent: spot.parent,
            name: spot.name.clone(),
            inode: spot.inode(),
            set: vec![xattr],
            removed: Vec::new(),
        }));
        Ok(())
    }

    pub(super) fn set_implied(&mut self, directory: &Spot) -> Result<(), Unplanned> {
        let info = v1::ObjectInfo {
            is_implied: true,
            ..v1::ObjectInfo::default()
        };
        self.set_info(directory, &info)
    }

    fn clear(&mut self, target: &Target) -> Result<(), Unplanned> {
        match self.get(target.directory, &target.name)? {
            Some(there) if there.is_regular() => self.remove(&there),
            Some(there) => Err(self.in_the_way(&there)),
            None => Ok(()),
        }
    }

    fn in_the_way(&self, spot: &Spot) -> Unplanned {
        let name = String::from_utf8_lossy(&spot.name);
        let why = format!("the entry `{name}` in the hidden directory of the bucket is in the way");
        let refusal = self.bucket.operation.refuse(Code::WrongKind, why);
        refusal.advice("Move it away with `dfsctl mv`").into()
    }

    fn remove(&mut self, spot: &Spot) -> Result<(), Unplanned> {
        let at = spot.located(self.bucket.tree());
        self.plan.unmake(&mut self.draft, &at, spot.entry())?;
        self.vacate(spot);
        Ok(())
    }

    fn vacate(&mut self, spot: &Spot) {
        let (tree, now_ns) = (self.bucket.tree(), self.plan.context.now_ns);
        self.draft.touch(tree, spot.parent, now_ns, -1);
        self.changed.insert((spot.parent, spot.name.clone()), None);
    }

    fn leave(&mut self, version: &Version) {
        self.left.push(Left {
            above: version.above.clone(),
            name: version.spot.name.clone(),
            is_hidden: version.area.is_some(),
        });
    }

    /// Removes a version or an upload, unless the record has already replaced it.
    pub(super) fn remove_version(&mut self, version: &Version) -> Result<(), Unplanned> {
        let spot = &version.spot;
        if self.changed.contains_key(&(spot.parent, spot.name.clone())) {
            return Ok(());
        }
        self.leave(version);
        self.remove(spot)
    }

    pub(super) fn move_version(&mut self, version: &Version, to: Target) -> Result<(), Unplanned> {
        self.leave(version);
        self.move_to(&version.spot, to)
    }

    fn move_to(&mut self, spot: &Spot, to: Target) -> Result<(), Unplanned> {
        self.clear(&to)?;
        place::check(self.plan, self.bucket.operation, &self.vacant(&to, None))?;
        let (tree, now_ns) = (self.bucket.tree(), self.plan.context.now_ns);
        let mode = self.closed_mode(spot.attr(), spot.entry().acl.is_some());
        // The other names of a file must keep their mode.
        if to.is_exposed && mode != spot.attr().mode && spot.entry().links <= 1 {
            self.draft.push(Kind::AttrSet(v1::AttrSet {
                tree,
                parent: spot.parent,
                name: spot.name.clone(),
                inode: spot.inode(),
                mode: Some(mode),
                ..v1::AttrSet::default()
            }));
        }
        self.draft.push(Kind::Moved(v1::Moved {
            tree,
            from_parent: spot.parent,
            from_name: spot.name.clone(),
            to_parent: to.directory,
            to_name: to.name.clone(),
            inode: spot.inode(),
            kind: spot.entry().kind,
        }));
        self.vacate(spot);
        self.draft.touch(tree, to.directory, now_ns, 1);
        self.note(&Spot {
            parent: to.directory,
            name: to.name,
            row: spot.row.clone(),
        });
        Ok(())
    }

    /// Returns a place in the hidden directory, and makes the directories above it.
    pub(super) fn hidden_target(
        &mut self,
        area: Area,
        key: &str,
        ending: Ending,
    ) -> Result<Target, Unplanned> {
        let path = HiddenPath::of(area, key);
        let attr = v1::Attr {
            mode: HIDDEN_MODE,
            mtime_ns: self.plan.context.now_ns,
            ..self.bucket.root.attr()
        };
        let mut directory = self.bucket.root.inode();
        for name in path.directories {
            let next = match self.get(directory, &name)? {
                Some(next) if next.is_directory() => next,
                Some(other) => return Err(self.in_the_way(&other)),
                None => self.make_directory(Target::new(directory, name), attr, None)?,
            };
            self.bucket.check_hidden(&next)?;
            directory = next.inode();
        }
        let name = ending.after(&path.stem);
        Ok(Target {
            directory,
            name,
            is_exposed: true,
        })
    }

    /// Does the same for the newest version or upload. After a fetch, the plan may have a higher number. So with
    /// slices it reads the names of all higher numbers at once; usually there are none (FOLD-D4).
    pub(super) fn numbered_target(
        &mut self,
        area: Area,
        ending: Ending,
    ) -> Result<Target, Unplanned> {
        let (target, planning) = (
            self.hidden_target(area, self.path.key, ending)?,
            self.plan.planning,
        );
        if carry::is_due(planning)? {
            let [first, end] = names::numbered(&HiddenPath::of(area, self.path.key).stem);
            let names = match area {
                Area::Versions => [first, [&target.name, keys::FIRST_NAME].concat()],
                Area::Uploads | Area::Keys => [target.name.to_vec(), end],
            };
            let [from, to] =
                names.map(|name| keys::entry(self.bucket.tree(), target.directory, &name));
            planning
                .folded
                .scan(Keyspace::Head, &from, &to)
                .try_for_each(|row| row.map(drop))?;
        }
        Ok(target)
    }

    /// Makes the missing directories among these first names of the key, and returns the last. Returns `None` if an entry
    /// is in the way. Nothing is made then, because only the first missing name can be taken.
    pub(super) fn directories(&mut self, names: &[&str]) -> Result<Option<Spot>, Unplanned> {
        let mut at = self.bucket.deepest(&self.above).clone();
        for (index, name) in names.iter().enumerate().skip(self.above.len()) {
            match self.get(at.inode(), name.as_bytes())? {
                Some(next) if next.is_directory() => {
                    at = next;
                    continue;
                }
                Some(other) if !self.moves_away(&other, &names[..=index].join("/"))? => {
                    return Ok(None);
                }
                _ => {}
            }
            let target = Target::new(at.inode(), Bytes::copy_from_slice(name.as_bytes()));
            // Users who may write in its parent may also write in it.
            let attr = self.attr_in(&at, at.attr().mode | DIRECTORY_MODE);
            at = self.make_directory(target, attr, at.entry().default_acl.clone())?;
            self.set_implied(&at)?;
        }
        Ok(Some(at))
    }

    /// FOLD-O1: an object gives its name to a directory. A file that was written in another way stays where it is.
    fn moves_away(&mut self, spot: &Spot, key: &str) -> Result<bool, Unplanned> {
        let is_object = objects::info_of(spot.entry()).is_some_and(|info| !info.etag.is_empty());
        if !is_object
            || self.bucket.need_change(&self.above, Some(spot)).is_err()
            || (self.bucket.in_area(Area::Keys, key, Ending::Plain)?).is_some()
        {
            return Ok(false);
        }
        let target = self.hidden_target(Area::Keys, key, Ending::Plain)?;
        self.move_to(spot, target).map(|()| true)
    }

    /// Returns the place for the current version of the key. The version before it must have been ended.
    pub(super) fn current_target(&mut self) -> Result<Target, Unplanned> {
        let path = self.path;
        if let Some(name) = path.name.filter(|_| !path.is_directory)
            && let Some(directory) = self.directories(&path.directories)?
            && self.get(directory.inode(), name.as_bytes())?.is_none()
        {
            let name = Bytes::copy_from_slice(name.as_bytes());
            return Ok(Target::new(directory.inode(), name));
        }
        self.hidden_target(Area::Keys, path.key, Ending::Plain)
    }

    /// Returns whether a directory is empty after the mutations so far. The search begins at the name `near`, because
    /// clients delete in the order of keys, and the store still has to skip the rows that were deleted.
    pub(super) fn is_empty(&self, directory: u64, near: &[u8]) -> Result<bool, Unplanned> {
        let changed = || {
            self.changed
                .iter()
                .filter(|((parent, _), _)| *parent == directory)
        };
        if changed().any(|(_, spot)| spot.is_some()) {
            return Ok(false);
        }
        let (tree, most) = (self.bucket.tree(), changed().count() + 1);
        let (first, end) = keys::names_from(tree, directory, &[]);
        let (middle, _) = keys::names_from(tree, directory, near);
        for (from, to) in [(middle.clone(), end), (first, middle)] {
            if from == to {
                continue;
            }
            for name in self.bucket.state.names(from, to, most)? {
                if self.get(directory, &name)?.is_some() {
                    return Ok(false);
                }
            }
        }
        Ok(true)
    }

    fn prune(&mut self, left: Left) -> Result<(), Unplanned> {
        let mut near = left.name;
        for directory in left.above.iter().rev() {
            let place = (directory.parent, directory.name.clone());
            let may_go = left.is_hidden || objects::is_implied(directory.entry());
            if !may_go
                || self.changed.contains_key(&place)
                || !self.is_empty(directory.inode(), &near)?
                || rules::has_any(self.plan, self.bucket.tree(), directory.inode())?
                || stream_step::is_top(self.plan, self.bucket.tree(), directory.inode())?
            {
                break;
            }
            self.remove(directory)?;
            near = place.1;
        }
        Ok(())
    }

    pub(super) fn finish(mut self, done: ObjectDone) -> Result<Planned, Unplanned> {
        for left in std::mem::take(&mut self.left) {
            self.prune(left)?;
        }
        self.draft.done = done.into();
        self.plan.finish(self.bucket.operation, self.draft)
    }
}
