//! Lists the keys of a bucket in the order of their bytes (FOLD-O1). The cost of a page does not depend on the bucket.
//!
//! Names and keys have almost the same order. The difference is that the directory `a` comes before the file `a-b`, but
//! the key `a/b` comes after it. So everything that was read waits in one queue, sorted by the first key that it can
//! lead to: objects, directories that are not opened yet, and the rest of each directory that is open.
use super::names::{self, Area, Ending, HiddenPath, KeyPath};
use super::{Bucket, Spot, Version};
use crate::read::At;
use crate::state::keys;
use crate::state::rows::{self, Row};
use crate::state::scan_at::ScanAt;
use crate::state::walk::store_failed;
use bytes::Bytes;
use dfs_wire::limits::NAME_BYTES_MAX;
use dfs_wire::objects::{self, HIDDEN, KEY_BYTES_MAX, PAGE_OBJECTS_MAX};
use dfs_wire::v1::ObjectSet;
use dfs_wire::{Code, Refusal, v1};
use std::collections::BTreeMap;

/// A page ends after this many steps, even if they have found little.
const STEPS_MAX: usize = 8192;
/// A page for lifecycle rules ends after this many bytes of tags, so that it fits into a message.
const TAG_BYTES_MAX: usize = 512 << 10;

#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Position {
    key: Vec<u8>,
    order: u64,
}

impl Position {
    fn before(key: Vec<u8>) -> Position {
        Position { key, order: 0 }
    }
}

/// A directory, with the beginning that all its keys have.
struct Directory {
    inode: u64,
    prefix: Vec<u8>,
    area: Option<Area>,
}

enum Waiting<'a> {
    Rest(Directory, ScanAt<'a>),
    Unopened(Box<Spot>, Option<Area>),
    Object(Box<Version>),
}

struct Lister<'l, 'a> {
    bucket: &'l Bucket<'l, At<'a>>,
    prefix: &'l str,
    asked: &'l v1::ListObjects,
    /// Everything below it is done.
    floor: Position,
    /// By position, then by kind, then by arrival.
    queue: BTreeMap<(Position, u8, usize), Waiting<'a>>,
    arrivals: usize,
    with_ages: bool,
    tag_bytes: usize,
    /// The last key that was checked for an implied delete marker.
    checked_key: Vec<u8>,
    page: v1::ObjectPage,
}

/// `with_ages`: the page also has the ages and the tags of its objects.
pub(super) fn page(
    bucket: &Bucket<'_, At<'_>>,
    prefix: &str,
    asked: &v1::ListObjects,
    with_ages: bool,
) -> Result<v1::ObjectPage, Refusal> {
    let from = asked.from.clone().unwrap_or_default();
    let from = Position {
        key: from.key.to_vec(),
        order: from.order,
    };
    let mut lister = Lister {
        bucket,
        prefix,
        asked,
        floor: from.max(Position::before(prefix.into())),
        queue: BTreeMap::new(),
        arrivals: 0,
        with_ages,
        tag_bytes: 0,
        checked_key: Vec::new(),
        page: v1::ObjectPage::default(),
    };
    lister.begin()?;
    lister.run()?;
    Ok(lister.page)
}

/// Turns a denial into `None`.
fn if_allowed<T>(checked: Result<T, Refusal>) -> Result<Option<T>, Refusal> {
    match checked {
        Err(refusal) if refusal.code() == Code::Denied => Ok(None),
        checked => checked.map(Some),
    }
}

impl<'a> Lister<'_, 'a> {
    fn begin(&mut self) -> Result<(), Refusal> {
        let bucket = self.bucket;
        let shared = &self.prefix[..self.prefix.rfind('/').map_or(0, |at| at + 1)];
        let above = bucket.descend(&KeyPath::of(&format!("{shared}x")))?;
        let top = bucket.deepest(&above);
        bucket.need_list(top, above.len())?;
        let areas: &[Area] = match self.asked.set() {
            ObjectSet::Current => &[Area::Keys],
            ObjectSet::Versions => &[Area::Keys, Area::Versions],
            ObjectSet::Uploads => &[Area::Uploads],
        };
        if self.asked.set() != ObjectSet::Uploads && above.len() == shared.matches('/').count() {
            let top = Waiting::Unopened(Box::new(top.clone()), None);
            self.wait(Position::before(shared.into()), top);
        }
        for area in areas {
            let hidden = bucket.hidden(&HiddenPath::of(*area, ""))?;
            if let Some(top) = hidden.and_then(|mut above| above.pop()) {
                let top = Waiting::Unopened(Box::new(top), Some(*area));
                self.wait(Position::default(), top);
            }
        }
        Ok(())
    }

    fn run(&mut self) -> Result<(), Refusal> {
        let (begun, end) = (self.floor.clone(), objects::behind(self.prefix.as_bytes()));
        let mut steps = 0;
        while self.page.next.is_none() {
            let Some(((position, ..), waiting)) = self.queue.pop_first() else {
                break;
            };
            steps += 1;
            let is_long = steps > STEPS_MAX || self.bucket.state.snapshot.has_waited_long();
            match waiting {
                _ if position.key >= end => break,
                _ if is_long && position > begun && position >= self.floor => {
                    self.end_before(position);
                }
                Waiting::Rest(directory, rows) => self.read_next(directory, rows, position)?,
                Waiting::Unopened(spot, area) => self.open(&spot, area, position.key)?,
                Waiting::Object(version) => self.show(*version, position)?,
            }
        }
        Ok(())
    }

    fn wait(&mut self, position: Position, waiting: Waiting<'a>) {
        // An object at its path hides one with the same key in the hidden directory.
        let kind = match &waiting {
            Waiting::Rest(..) => 0,
            Waiting::Unopened(..) => 1,
            Waiting::Object(version) => 2 + u8::from(version.area.is_some()),
        };
        self.arrivals += 1;
        self.queue.insert((position, kind, self.arrivals), waiting);
    }

    /// Queues an object. `upload` is its number if it is an upload.
    fn wait_to_show(
        &mut self,
        key: Vec<u8>,
        mut version: Version,
        upload: u64,
    ) -> Result<(), Refusal> {
        if key.len() > KEY_BYTES_MAX {
            return Ok(());
        }
        if self.asked.set() == ObjectSet::Versions {
            if version.area == Some(Area::Versions) {
                self.wait_for_marker(&key)?;
            } else {
                version = self
                    .bucket
                    .identify(&String::from_utf8_lossy(&key), version)?;
            }
        }
        let order = match self.asked.set() {
            ObjectSet::Current => 0,
            ObjectSet::Versions => version.order(),
            ObjectSet::Uploads => upload,
        };
        self.wait(Position { key, order }, Waiting::Object(Box::new(version)));
        Ok(())
    }

    /// FOLD-O4: queues the implied delete marker of a key, if it has one. Lifecycle rules see only entries.
    fn wait_for_marker(&mut self, key: &[u8]) -> Result<(), Refusal> {
        if self.with_ages || self.checked_key == key {
            return Ok(());
        }
        self.checked_key = key.to_vec();
        let (bucket, text) = (self.bucket, String::from_utf8_lossy(key));
        let path = KeyPath::of(&text);
        let Some(above) = if_allowed(bucket.descend(&path))? else {
            return Ok(());
        };
        if let Some(newest) = bucket.left_behind(&path, &above)? {
            let marker = newest.implied_marker();
            let (key, order) = (key.to_vec(), marker.order());
            self.wait(Position { key, order }, Waiting::Object(Box::new(marker)));
        }
        Ok(())
    }

    fn end_before(&mut self, position: Position) {
        self.page.next = Some(v1::ObjectPosition {
            key: position.key.into(),
            order: position.order,
        });
    }

    fn is_full(&self) -> bool {
        let limit = self.asked.limit.min(PAGE_OBJECTS_MAX) as usize;
        self.page.objects.len() + self.page.prefixes.len() >= limit
            || self.tag_bytes >= TAG_BYTES_MAX
    }

    /// Returns what follows the prefix in the floor. Returns `None` if all keys with this prefix are below the floor.
    fn floor_in(&self, prefix: &[u8]) -> Option<&[u8]> {
        let floor = &self.floor.key[..];
        floor
            .strip_prefix(prefix)
            // No key has this byte: the floor is behind a common prefix that was shown.
            .filter(|rest| !rest.starts_with(&[0xff]))
            .or((floor < prefix).then_some(&[][..]))
    }

    /// Shows the common prefix of a key, if it has one, and skips all other keys with it.
    fn shows_prefix_of(&mut self, key: &[u8]) -> bool {
        let Some(common) = objects::common_prefix(key, self.prefix, &self.asked.delimiter) else {
            return false;
        };
        if self.is_full() {
            self.end_before(Position::before(common.to_vec()));
        } else {
            self.floor = Position::before(objects::behind(common));
            let common = String::from_utf8_lossy(common).into_owned();
            self.page.prefixes.push(common);
        }
        true
    }

    fn open(&mut self, spot: &Spot, area: Option<Area>, prefix: Vec<u8>) -> Result<(), Refusal> {
        if self.floor_in(&prefix).is_none() {
            return Ok(());
        }
        if area.is_none() && !prefix.is_empty() {
            // A directory is an object or has one below it, so it need not be read.
            if self.shows_prefix_of(&prefix) {
                return Ok(());
            }
            if prefix >= self.floor.key && self.bucket.is_object(spot)? {
                self.wait_to_show(
                    prefix.clone(),
                    Version::new(Vec::new(), spot.clone(), None),
                    0,
                )?;
            }
            if if_allowed(self.bucket.need_list(spot, 0))?.is_none() {
                return Ok(());
            }
        }
        let position = Position::before(prefix.clone());
        let directory = Directory {
            inode: spot.inode(),
            prefix,
            area,
        };
        let rows = self.skip_to_floor(&directory, &[])?;
        let rows = rows.unwrap_or_else(|| self.scan(&directory, &[]));
        self.wait(position, Waiting::Rest(directory, rows));
        Ok(())
    }

    fn scan(&self, directory: &Directory, first: &[u8]) -> ScanAt<'a> {
        let (from, to) = keys::names_from(self.bucket.tree(), directory.inode, first);
        self.bucket.state.scan(&from, &to)
    }

    /// Returns the rest of a directory from the floor on, unless that is no further than the name `read`. Queues the
    /// entries that are skipped although they reach above the floor.
    fn skip_to_floor(
        &mut self,
        directory: &Directory,
        read: &[u8],
    ) -> Result<Option<ScanAt<'a>>, Refusal> {
        let Some(rest) = self.floor_in(&directory.prefix) else {
            return Ok(Some(Box::new(std::iter::empty())));
        };
        let (first, skipped) = match directory.area {
            None => first_name(rest),
            Some(area) => first_hidden_name(rest, area, self.floor.order),
        };
        if &first[..] <= read {
            return Ok(None);
        }
        for name in skipped.iter().filter(|name| &name[..] > read) {
            if let Some(spot) = self.bucket.child(directory.inode, name)? {
                self.add(directory, spot)?;
            }
        }
        Ok(Some(self.scan(directory, &first)))
    }

    fn read_next(
        &mut self,
        directory: Directory,
        mut rows: ScanAt<'a>,
        position: Position,
    ) -> Result<(), Refusal> {
        let Some((key, row)) = rows.next().transpose().map_err(store_failed)? else {
            return Ok(());
        };
        let row = Row {
            lsn: row.lsn,
            log_time_us: row.log_time_us,
            value: rows::value_of(row.value).map_err(store_failed)?,
        };
        let row = self.bucket.state.whole(self.bucket.tree(), row);
        let name = Bytes::copy_from_slice(keys::name_of(&key));
        let spot = Spot {
            parent: directory.inode,
            name: name.clone(),
            row: row.map_err(store_failed)?,
        };
        let position = self.add(&directory, spot)?.unwrap_or(position);
        if position < self.floor {
            rows = self.skip_to_floor(&directory, &name)?.unwrap_or(rows);
        }
        self.wait(position, Waiting::Rest(directory, rows));
        Ok(())
    }

    /// Queues an entry. Returns a position that all later names of its directory are at or above, if the name shows one.
    fn add(&mut self, directory: &Directory, spot: Spot) -> Result<Option<Position>, Refusal> {
        let Some(area) = directory.area else {
            let key = [&directory.prefix[..], &spot.name[..]].concat();
            let is_key = std::str::from_utf8(&spot.name).is_ok() && key != HIDDEN.as_bytes();
            if is_key && spot.is_regular() {
                self.wait_to_show(key.clone(), Version::new(Vec::new(), spot, None), 0)?;
            } else if is_key && spot.is_directory() && key.len() < KEY_BYTES_MAX {
                let below = Position::before([&key[..], b"/"].concat());
                self.wait(below, Waiting::Unopened(Box::new(spot), None));
            }
            return Ok(Some(Position::before(key)));
        };
        let Some((rest, ending)) = names::parse(&spot.name) else {
            return Ok(None);
        };
        let key = [&directory.prefix[..], rest.as_bytes()].concat();
        let order = match ending {
            Ending::Order(order) => order,
            Ending::Plain | Ending::Null => 0,
            Ending::More => u64::MAX,
        };
        let is_object = match (area, ending) {
            (Area::Keys, Ending::Plain) => spot.is_regular(),
            (Area::Versions, Ending::Order(_) | Ending::Null) => spot.is_regular(),
            (Area::Uploads, Ending::Order(_)) => spot.is_directory(),
            _ => false,
        };
        let position = Position { key, order };
        if is_object {
            let version = Version::new(Vec::new(), spot, Some(area));
            self.wait_to_show(position.key.clone(), version, order)?;
        } else if ending == Ending::More && spot.is_directory() {
            let below = Waiting::Unopened(Box::new(spot), Some(area));
            self.wait(position.clone(), below);
        }
        Ok(Some(position))
    }

    fn show(&mut self, mut version: Version, position: Position) -> Result<(), Refusal> {
        let bucket = self.bucket;
        let key = String::from_utf8_lossy(&position.key).into_owned();
        if position < self.floor || !self.may_list(&version, &key)? {
            return Ok(());
        }
        if self.shows_prefix_of(&position.key) {
            return Ok(());
        }
        if self.is_full() {
            self.end_before(position);
            return Ok(());
        }
        let is_latest =
            self.asked.set() == ObjectSet::Versions && self.is_latest(&version, &key)?;
        if version.spot.size() > 0 && if_allowed(bucket.need_read(&version.spot))? != Some(false) {
            version.info.etag.clear();
        }
        (version.info.details, version.info.put_us) = (Bytes::new(), 0);
        if self.with_ages {
            self.page.ages.push(version.age());
            self.tag_bytes += version.info.tags.len();
        } else {
            version.info.tags = Bytes::new();
        }
        self.page.objects.push(v1::Object {
            is_latest,
            ..version.describe(key, position.order)
        });
        self.floor = Position {
            key: position.key,
            order: position.order.saturating_add(1),
        };
        Ok(())
    }

    /// FOLD-O5: an entry in the hidden directory is shown if the caller may list the place of its key.
    fn may_list(&self, version: &Version, key: &str) -> Result<bool, Refusal> {
        let bucket = self.bucket;
        if version.area.is_none() || bucket.rights.is_none() {
            return Ok(true);
        }
        let Some(above) = if_allowed(bucket.descend(&KeyPath::of(key)))? else {
            return Ok(false);
        };
        // Like a listing of directories, this one must not show the names behind a directory that is only searchable.
        let levels = self.prefix.matches('/').count().min(above.len());
        let all = std::iter::once(&bucket.root).chain(&above);
        for directory in all.skip(levels) {
            if if_allowed(bucket.need_list(directory, 0))?.is_none() {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn is_latest(&self, version: &Version, key: &str) -> Result<bool, Refusal> {
        match version.area {
            None => return Ok(true),
            Some(Area::Versions) if !version.info.is_delete_marker => return Ok(false),
            Some(_) if version.is_implied_marker() => return Ok(true),
            Some(_) => {}
        }
        let path = KeyPath::of(key);
        let latest = (self.bucket).version(&path, &self.bucket.descend(&path)?, None)?;
        Ok(latest.is_some_and(|latest| latest.spot.inode() == version.spot.inode()))
    }
}

/// Returns the first name whose key is not below `floor`, and the smaller names that may have such keys below them.
fn first_name(floor: &[u8]) -> (Bytes, Vec<Bytes>) {
    let mut first = floor[..floor.len().min(NAME_BYTES_MAX + 1)].to_vec();
    // No name has a zero byte, and a scan of the past must not begin with one.
    if let Some(zero) = floor.iter().take(first.len()).position(|byte| *byte == 0) {
        first.truncate(zero);
        first.push(1);
    }
    let first = Bytes::from(first);
    let slash = first.iter().position(|byte| *byte == b'/');
    let ends = (1..slash.map_or(first.len(), |at| at + 1)).filter(|end| first[*end] <= b'/');
    let skipped = ends.map(|end| first.slice(..end)).collect();
    (first, skipped)
}

/// Does the same in the hidden directory, where only the version "null" is out of order.
fn first_hidden_name(floor: &[u8], area: Area, order: u64) -> (Bytes, Vec<Bytes>) {
    let (stem, rest) = names::first_stem(floor);
    if !rest.is_empty() {
        return (Ending::More.after(&stem), Vec::new());
    }
    if order == 0 || stem.is_empty() || area == Area::Keys {
        return (stem.into(), Vec::new());
    }
    (
        Ending::Order(order).after(&stem),
        vec![Ending::Null.after(&stem)],
    )
}
