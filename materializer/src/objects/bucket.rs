//! Finds the entries that hold the versions and uploads of a key (FOLD-O1, FOLD-O4).
use super::names::{self, Area, Ending, HiddenPath, KeyPath};
use super::{info_of, is_implied};
use crate::permit::Rights;
use crate::state::keys;
use crate::state::rows::Row;
use crate::state::values::EntryValue;
use crate::state::walk::{self, Located, Names, Operation};
use bytes::Bytes;
use dfs_wire::objects::{EMPTY_ETAG, ENABLED, LIFECYCLE, SUSPENDED, VERSIONING, may_use_hidden};
use dfs_wire::{Code, v1};
use xxhash_rust::xxh3::xxh3_128;

/// Marks the number of a delete marker that has no entry. The counter of inodes and versions never gets this far.
const IMPLIED_MARKER: u64 = 1 << 62;

/// A state in which directories can be read too.
pub(crate) trait Entries: Names {
    /// Returns the first names in a range of keys of head.
    fn names(&self, from: Vec<u8>, to: Vec<u8>, most: usize) -> Result<Vec<Bytes>, Self::Stop>;
    fn has_no_entries(&self, tree: u64, directory: u64) -> Result<bool, Self::Stop>;
}

/// An entry with its place.
#[derive(Clone)]
pub(crate) struct Spot {
    pub(crate) parent: u64,
    pub(crate) name: Bytes,
    pub(crate) row: Row<EntryValue>,
}

impl Spot {
    pub(crate) fn entry(&self) -> &EntryValue {
        &self.row.value
    }

    pub(crate) fn inode(&self) -> u64 {
        self.row.value.inode
    }

    pub(crate) fn attr(&self) -> v1::Attr {
        self.row.value.attr.unwrap_or_default()
    }

    pub(crate) fn size(&self) -> u64 {
        self.entry().content.as_ref().map_or(0, |it| it.size)
    }

    pub(crate) fn is_directory(&self) -> bool {
        self.entry().kind() == v1::Kind::Directory
    }

    pub(crate) fn is_regular(&self) -> bool {
        self.entry().kind() == v1::Kind::File && self.entry().special.is_none()
    }

    /// Returns the place without the entry.
    pub(crate) fn located(&self, tree: u64) -> Located {
        Located {
            tree,
            parent: self.parent,
            name: self.name.clone(),
            entry: None,
            above: None,
        }
    }

    /// FOLD-O3: returns the ETag of a file that has none stored. The dash tells clients that it is no MD5.
    fn derived_etag(&self) -> String {
        let Some(content) = self.entry().content.as_ref().filter(|it| it.size > 0) else {
            return EMPTY_ETAG.to_owned();
        };
        let mtime = self.attr().mtime_ns.cast_unsigned();
        let facts = [self.inode(), content.size, mtime, content.crc32c.into()];
        let hash = xxh3_128(facts.map(u64::to_le_bytes).as_flattened());
        format!("{hash:032x}-1")
    }
}

/// A version of an object, an upload or a part.
pub(crate) struct Version {
    /// The directories between the bucket and the entry.
    pub(crate) above: Vec<Spot>,
    pub(crate) spot: Spot,
    /// `None`: it is at the path of its key.
    pub(crate) area: Option<Area>,
    /// It always has an ETag.
    pub(crate) info: v1::ObjectInfo,
}

impl Version {
    pub(crate) fn new(above: Vec<Spot>, spot: Spot, area: Option<Area>) -> Version {
        let mut info = info_of(spot.entry()).unwrap_or_default();
        if info.etag.is_empty() {
            info.etag = spot.derived_etag();
        }
        // Somebody may have moved the file here, or written to it. The name decides.
        match area {
            Some(Area::Versions) => {
                info.version = match names::parse(&spot.name) {
                    Some((_, Ending::Order(order))) => !order,
                    _ => 0,
                };
            }
            _ => info.is_delete_marker = false,
        }
        Version {
            above,
            spot,
            area,
            info,
        }
    }

    /// Returns its place among the versions of its key. Inodes and versions are counted together.
    pub(crate) fn order(&self) -> u64 {
        match (self.info.version, self.info.null_number) {
            (0, 0) => !self.spot.inode(),
            (0, number) | (number, _) => !number,
        }
    }

    /// Returns true if both are the same entry. Hard links have the same inode, so that does not show it.
    pub(crate) fn is_at(&self, other: &Version) -> bool {
        self.spot.parent == other.spot.parent && self.spot.name == other.spot.name
    }

    /// FOLD-O4: returns the delete marker that is shown before this version, which is from [`Bucket::left_behind`].
    pub(crate) fn implied_marker(&self) -> Version {
        let mut spot = self.spot.clone();
        // The time of the removal is not stored. It was not before the last change of this entry.
        let mtime_ns = spot.row.log_time_us.cast_signed().saturating_mul(1000);
        spot.row.value.attr = Some(v1::Attr {
            mtime_ns,
            ..self.spot.attr()
        });
        spot.row.value.content = None;
        Version {
            above: Vec::new(),
            spot,
            area: Some(Area::Versions),
            info: v1::ObjectInfo {
                etag: EMPTY_ETAG.to_owned(),
                version: IMPLIED_MARKER | self.spot.inode(),
                is_delete_marker: true,
                ..v1::ObjectInfo::default()
            },
        }
    }

    pub(crate) fn is_implied_marker(&self) -> bool {
        self.info.is_delete_marker && self.info.version == (IMPLIED_MARKER | self.spot.inode())
    }

    /// A file that was written in another way may have brought an old time from its machine, so its entry counts too.
    pub(crate) fn age(&self) -> v1::ObjectAge {
        let stored = info_of(self.spot.entry()).unwrap_or_default();
        let is_put =
            !stored.etag.is_empty() || stored.is_delete_marker || self.area == Some(Area::Uploads);
        let mtime_us = self.spot.attr().mtime_ns.max(0).cast_unsigned() / 1000;
        let changed_us = self.spot.row.log_time_us;
        v1::ObjectAge {
            inode: self.spot.inode(),
            created_us: mtime_us.max(if is_put { stored.put_us } else { changed_us }),
            changed_us,
            is_exempt: !is_put && self.spot.is_directory(),
        }
    }

    pub(crate) fn describe(self, key: String, order: u64) -> v1::Object {
        let v1::Attr { uid, mtime_ns, .. } = self.spot.attr();
        v1::Object {
            key,
            order,
            size: self.spot.size(),
            mtime_ns,
            uid,
            is_latest: false,
            info: Some(self.info),
        }
    }
}

/// The directory of a bucket in one state, for one caller.
pub(crate) struct Bucket<'a, N> {
    pub(crate) state: &'a N,
    /// Present if permissions limit the caller.
    pub(crate) rights: Option<Rights<'a, N>>,
    /// Names the bucket and the key.
    pub(crate) operation: Operation<'a>,
    pub(crate) root: Spot,
    /// The number of names in the path of the bucket.
    depth: usize,
}

impl<'a, N: Entries> Bucket<'a, N> {
    pub(crate) fn open(
        state: &'a N,
        rights: Option<Rights<'a, N>>,
        operation: Operation<'a>,
        path: Option<&v1::Path>,
    ) -> Result<Bucket<'a, N>, N::Stop> {
        let unnamed = v1::Path::default();
        let path = path.unwrap_or(&unnamed);
        let verb = operation.verb;
        let located = match &rights {
            Some(rights) => rights.locate(Operation { verb, path })?,
            None => walk::locate(state, Operation { verb, path })?,
        };
        let (parent, name) = (located.parent, located.name);
        let root = located.entry.map(|row| Spot { parent, name, row });
        let missing = || operation.refuse(Code::NotFound, "there is no such bucket");
        let root = root.filter(Spot::is_directory).ok_or_else(missing)?;
        let names = path.path.split(|byte| *byte == b'/');
        let depth = names.filter(|name| !name.is_empty()).count();
        if let Some(rights) = &rights {
            rights.need_search(root.parent, root.entry(), depth)?;
        }
        Ok(Bucket {
            state,
            rights,
            operation,
            root,
            depth,
        })
    }

    pub(crate) fn tree(&self) -> u64 {
        self.operation.path.tree
    }

    pub(crate) fn versioning(&self) -> v1::Versioning {
        let xattrs = &self.root.entry().xattrs;
        match xattrs.iter().find(|xattr| xattr.name == VERSIONING) {
            Some(xattr) if xattr.value == ENABLED => v1::Versioning::Enabled,
            Some(xattr) if xattr.value == SUSPENDED => v1::Versioning::Suspended,
            _ => v1::Versioning::Off,
        }
    }

    /// FOLD-O6: a gateway may list and expire only in a bucket that has lifecycle rules.
    pub(crate) fn need_rules(&self) -> Result<(), N::Stop> {
        if self
            .root
            .entry()
            .xattrs
            .iter()
            .any(|it| it.name == LIFECYCLE)
        {
            return Ok(());
        }
        let why = "the bucket has no lifecycle rules";
        Err(self.operation.refuse(Code::NotFound, why).into())
    }

    pub(crate) fn child(&self, parent: u64, name: &[u8]) -> Result<Option<Spot>, N::Stop> {
        let row = self.state.entry(self.tree(), parent, name)?;
        Ok(row.map(|row| Spot {
            parent,
            name: Bytes::copy_from_slice(name),
            row,
        }))
    }

    /// Returns the last of these directories, or the bucket.
    pub(crate) fn deepest<'s>(&'s self, above: &'s [Spot]) -> &'s Spot {
        above.last().unwrap_or(&self.root)
    }

    /// Returns the directories on the path of a key, as far as they exist. The caller must be able to search them.
    pub(crate) fn descend(&self, path: &KeyPath<'_>) -> Result<Vec<Spot>, N::Stop> {
        let mut above: Vec<Spot> = Vec::new();
        for name in &path.directories {
            let next = self.child(self.deepest(&above).inode(), name.as_bytes())?;
            let Some(next) = next.filter(Spot::is_directory) else {
                break;
            };
            if let Some(rights) = &self.rights {
                rights.need_search(next.parent, next.entry(), self.depth + above.len() + 1)?;
            }
            above.push(next);
        }
        Ok(above)
    }

    /// Checks that the caller may list a directory that is `levels` below the bucket.
    pub(crate) fn need_list(&self, directory: &Spot, levels: usize) -> Result<(), N::Stop> {
        self.rights.as_ref().map_or(Ok(()), |rights| {
            rights.need_list(directory.parent, directory.entry(), self.depth + levels)
        })
    }

    /// Checks that the caller may write a key below these directories, and end the entry `ended`.
    pub(crate) fn need_change(&self, above: &[Spot], ended: Option<&Spot>) -> Result<(), N::Stop> {
        let Some(rights) = &self.rights else {
            return Ok(());
        };
        let (directory, depth) = (self.deepest(above).entry(), self.depth + above.len());
        Ok(rights.need_change(directory, depth, ended.map(Spot::entry))?)
    }

    /// Returns true if the file has left its place since the past state that is read.
    pub(crate) fn need_read(&self, spot: &Spot) -> Result<bool, N::Stop> {
        self.rights.as_ref().map_or(Ok(false), |rights| {
            rights.need_read(spot.parent, &spot.name, spot.entry())
        })
    }

    /// FOLD-O2: returns whether a directory is an object. An empty one is, so that no listing hides it.
    pub(crate) fn is_object(&self, directory: &Spot) -> Result<bool, N::Stop> {
        Ok(!is_implied(directory.entry())
            || self.state.has_no_entries(self.tree(), directory.inode())?)
    }

    /// Returns the object at the path of a key. `above` is from [`Bucket::descend`].
    pub(crate) fn at_path(
        &self,
        path: &KeyPath<'_>,
        above: &[Spot],
    ) -> Result<Option<Version>, N::Stop> {
        let Some(name) = path.name.filter(|_| above.len() == path.directories.len()) else {
            return Ok(None);
        };
        let Some(spot) = self.child(self.deepest(above).inode(), name.as_bytes())? else {
            return Ok(None);
        };
        let is_it = match path.is_directory {
            true => spot.is_directory() && self.is_object(&spot)?,
            false => spot.is_regular(),
        };
        let found = is_it.then(|| Version::new(above.to_vec(), spot, None));
        found.map(|it| self.identify(path.key, it)).transpose()
    }

    /// Returns the object of a key that cannot be at its path. It is current unless there is one at the path too.
    pub(crate) fn displaced(&self, key: &str) -> Result<Option<Version>, N::Stop> {
        let found = self.in_area(Area::Keys, key, Ending::Plain)?;
        found.map(|it| self.identify(key, it)).transpose()
    }

    /// FOLD-O4: gives an object that is not in `.s3/versions` its inode as its number, if an earlier version has its own.
    pub(crate) fn identify(&self, key: &str, mut object: Version) -> Result<Version, N::Stop> {
        if self.versioning() == v1::Versioning::Off {
            return Ok(object);
        }
        let number = object.info.version;
        let mut other = self.in_area(Area::Versions, key, Ending::of_version(number))?;
        if other.is_none() && object.area.is_none() {
            other = self.in_area(Area::Keys, key, Ending::Plain)?;
        }
        if other.is_some_and(|other| other.info.version == number) {
            object.info.version = object.spot.inode();
        }
        Ok(object)
    }

    /// Returns the newest version of a key whose current file was removed without a delete marker.
    pub(crate) fn left_behind(
        &self,
        path: &KeyPath<'_>,
        above: &[Spot],
    ) -> Result<Option<Version>, N::Stop> {
        if self.versioning() == v1::Versioning::Off
            || self.at_path(path, above)?.is_some()
            || self.displaced(path.key)?.is_some()
        {
            return Ok(None);
        }
        let newest = self.newest_earlier(path.key)?.into_iter().next();
        Ok(newest.filter(|newest| !newest.info.is_delete_marker))
    }

    /// Returns the version behind the implied delete marker with this number.
    pub(crate) fn behind_marker(
        &self,
        path: &KeyPath<'_>,
        above: &[Spot],
        number: u64,
    ) -> Result<Option<Version>, N::Stop> {
        if number & IMPLIED_MARKER == 0 {
            return Ok(None);
        }
        let newest = self.left_behind(path, above)?;
        Ok(newest.filter(|newest| newest.implied_marker().info.version == number))
    }

    /// Returns the directories of a hidden path, if all of them exist.
    pub(crate) fn hidden(&self, path: &HiddenPath) -> Result<Option<Vec<Spot>>, N::Stop> {
        let mut above: Vec<Spot> = Vec::new();
        for name in &path.directories {
            let next = self.child(self.deepest(&above).inode(), name)?;
            let Some(next) = next.filter(Spot::is_directory) else {
                return Ok(None);
            };
            self.check_hidden(&next)?;
            above.push(next);
        }
        Ok(Some(above))
    }

    /// Refuses a `.s3` that another user may have made in a sticky bucket.
    pub(crate) fn check_hidden(&self, directory: &Spot) -> Result<(), N::Stop> {
        let is_top = directory.parent == self.root.inode();
        if !is_top || may_use_hidden(self.root.attr(), directory.attr().uid) {
            return Ok(());
        }
        let why = "the directory `.s3` does not belong to the owner of the bucket";
        let advice = "Look at its contents, and give it to that owner with `dfsctl chown -R`";
        let refusal = self.operation.refuse(Code::State, why);
        Err(refusal.advice(advice).into())
    }

    /// Returns an entry in the hidden directory.
    pub(crate) fn in_area(
        &self,
        area: Area,
        key: &str,
        ending: Ending,
    ) -> Result<Option<Version>, N::Stop> {
        let path = HiddenPath::of(area, key);
        let Some(above) = self.hidden(&path)? else {
            return Ok(None);
        };
        let spot = self.child(self.deepest(&above).inode(), &ending.after(&path.stem))?;
        let spot = spot.filter(|spot| match area {
            Area::Uploads => spot.is_directory(),
            Area::Keys | Area::Versions => spot.is_regular(),
        });
        Ok(spot.map(|spot| Version::new(above, spot, Some(area))))
    }

    /// Returns the two newest versions that are not current, the newest first.
    pub(crate) fn newest_earlier(&self, key: &str) -> Result<Vec<Version>, N::Stop> {
        self.earlier_above(key, 0)
    }

    /// Does the same among the version "null" and those with a higher number than this one.
    pub(crate) fn earlier_above(&self, key: &str, number: u64) -> Result<Vec<Version>, N::Stop> {
        let path = HiddenPath::of(Area::Versions, key);
        let Some(above) = self.hidden(&path)? else {
            return Ok(Vec::new());
        };
        let directory = self.deepest(&above).inode();
        let mut range = names::numbered(&path.stem);
        if number > 0 {
            range[1] = Ending::of_version(number).after(&path.stem).to_vec();
        }
        let [from, to] = range.map(|name| keys::entry(self.tree(), directory, &name));
        let mut versions = Vec::new();
        // The first name may be that of the version "null", which can have any age.
        for name in self.state.names(from, to, 3)? {
            let spot = self.child(directory, &name)?.filter(Spot::is_regular);
            versions.extend(spot.map(|it| Version::new(above.clone(), it, Some(Area::Versions))));
        }
        versions.sort_by_key(Version::order);
        versions.truncate(2);
        Ok(versions)
    }

    /// Returns a version of a key. Without a number, this is the latest one, which may be a delete marker.
    pub(crate) fn version(
        &self,
        path: &KeyPath<'_>,
        above: &[Spot],
        number: Option<u64>,
    ) -> Result<Option<Version>, N::Stop> {
        let is_it = |found: &Version| number.is_none_or(|number| number == found.info.version);
        if let Some(found) = self.at_path(path, above)?.filter(is_it) {
            return Ok(Some(found));
        }
        if let Some(found) = self.displaced(path.key)?.filter(is_it) {
            return Ok(Some(found));
        }
        if let Some(number) = number {
            return self.in_area(Area::Versions, path.key, Ending::of_version(number));
        }
        let newest = self.newest_earlier(path.key)?.into_iter().next();
        Ok(newest.filter(|newest| newest.info.is_delete_marker))
    }

    /// Returns the directory of an upload, if the caller may use it.
    pub(crate) fn upload(&self, key: &str, number: u64) -> Result<Option<Version>, N::Stop> {
        let upload = self.in_area(Area::Uploads, key, Ending::Order(number))?;
        if let (Some(rights), Some(upload)) = (&self.rights, &upload) {
            rights.need_upload(self.root.entry(), upload.spot.entry())?;
        }
        Ok(upload)
    }
}
