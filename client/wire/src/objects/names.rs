//! Turns keys into names of entries and back (FOLD-O1). These names are stored, so they must never change.
use super::{HIDDEN, UPLOADS};
use crate::limits::NAME_BYTES_MAX;
use crate::shards;
use bytes::Bytes;

/// A name in the hidden directory ends with the character that makes it at least this long.
const CHUNK_BYTES: usize = 192;
/// Smaller bytes are written as `%XX`. That keeps the order, because `%` is one of them.
const FIRST_PLAIN: u8 = b'0';
/// Follows a key that has a number. It comes before `%`, so that a key comes before longer ones.
const NUMBERED: u8 = b'!';
/// Stands for the version "null". It comes before all numbers.
const NULL: &[u8] = b"-null";
/// Ends the name of a directory in which the rest of a long key follows.
const MORE: u8 = b'+';

/// A directory in the hidden directory of a bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Area {
    /// Current objects that cannot be at their path.
    Keys,
    /// Earlier versions, and delete markers.
    Versions,
    Uploads,
}

impl Area {
    pub fn name(self) -> &'static str {
        match self {
            Area::Keys => "keys",
            Area::Versions => "versions",
            Area::Uploads => UPLOADS,
        }
    }
}

/// A key as a path below its bucket.
pub struct KeyPath<'a> {
    pub key: &'a str,
    /// The names before the last one, as far as they are valid.
    pub directories: Vec<&'a str>,
    /// The last name, if all names are valid.
    pub name: Option<&'a str>,
    /// The key ends with a slash.
    pub is_directory: bool,
}

impl<'a> KeyPath<'a> {
    pub fn of(key: &'a str) -> KeyPath<'a> {
        let stem = key.strip_suffix('/');
        let mut names: Vec<&str> = stem.unwrap_or(key).split('/').collect();
        let is_valid = |name: &&&str| {
            !matches!(**name, "" | "." | "..")
                && name.len() <= NAME_BYTES_MAX
                && !name.contains('\0')
        };
        let valid = match names[0] {
            HIDDEN => 0,
            _ => names.iter().take_while(is_valid).count(),
        };
        let is_path = valid == names.len();
        let name = names.pop().filter(|_| is_path);
        names.truncate(valid);
        KeyPath {
            key,
            directories: names,
            name,
            is_directory: stem.is_some(),
        }
    }
}

/// A key as a path in the hidden directory.
pub struct HiddenPath {
    /// The directories from the bucket on.
    pub directories: Vec<Bytes>,
    /// The last name, without its ending.
    pub stem: Vec<u8>,
}

impl HiddenPath {
    pub fn of(area: Area, key: &str) -> HiddenPath {
        let mut directories = vec![Bytes::from(HIDDEN), Bytes::from(area.name())];
        let (mut stem, mut rest) = first_stem(key.as_bytes());
        while !rest.is_empty() {
            directories.push(Ending::More.after(&stem));
            (stem, rest) = first_stem(rest);
        }
        HiddenPath { directories, stem }
    }
}

/// Says what a name in the hidden directory stands for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ending {
    /// The key itself.
    Plain,
    /// A version or an upload, with its place among those of the key.
    Order(u64),
    Null,
    More,
}

impl Ending {
    /// Newer versions have greater numbers, and come first. The version "null" is 0.
    pub fn of_version(version: u64) -> Ending {
        match version {
            0 => Ending::Null,
            version => Ending::Order(!version),
        }
    }

    /// Returns the whole name.
    pub fn after(self, stem: &[u8]) -> Bytes {
        let name = match self {
            Ending::Plain => stem.to_vec(),
            Ending::Order(order) => {
                [stem, &[NUMBERED], format!("{order:016x}").as_bytes()].concat()
            }
            Ending::Null => [stem, &[NUMBERED], NULL].concat(),
            Ending::More => [stem, &[MORE]].concat(),
        };
        name.into()
    }
}

/// Returns the range of the names of all versions with this stem: [from, to).
pub fn numbered(stem: &[u8]) -> [Vec<u8>; 2] {
    [NUMBERED, NUMBERED + 1].map(|byte| [stem, &[byte]].concat())
}

/// The file in the directory of an upload that collects the extents of its parts. It is no number, so it is no part.
pub const JOINED: &[u8] = b"joined";

/// Returns the name of a part in the directory of its upload.
pub fn part(number: u32) -> Bytes {
    format!("{number:05}").into()
}

/// Encodes the beginning of a key. Returns it, and the bytes that belong into further names.
pub fn first_stem(key: &[u8]) -> (Vec<u8>, &[u8]) {
    let mut stem = Vec::with_capacity(key.len().min(CHUNK_BYTES));
    for (index, byte) in key.iter().enumerate() {
        let continues_character = byte & 0xc0 == 0x80 && stem.len() < CHUNK_BYTES + 3;
        if stem.len() >= CHUNK_BYTES && !continues_character {
            return (stem, &key[index..]);
        }
        match *byte {
            FIRST_PLAIN.. => stem.push(*byte),
            low => stem.extend_from_slice(format!("%{low:02X}").as_bytes()),
        }
    }
    (stem, &[])
}

/// Returns the part of a key that a name stands for. Returns `None` for a name that no key has.
pub fn parse(name: &[u8]) -> Option<(String, Ending)> {
    let text = std::str::from_utf8(name).ok()?;
    let (stem, ending) = match text.split_once(char::from(NUMBERED)) {
        Some((stem, number)) if number.as_bytes() == NULL => (stem, Ending::Null),
        Some((stem, number)) => (stem, Ending::Order(u64::from_str_radix(number, 16).ok()?)),
        None => match text.strip_suffix(char::from(MORE)) {
            Some(stem) if stem.len() >= CHUNK_BYTES => (stem, Ending::More),
            _ => (text, Ending::Plain),
        },
    };
    let mut pieces = stem.split('%');
    let mut key = pieces.next()?.to_owned();
    for piece in pieces {
        let (low, plain) = piece.split_at_checked(2)?;
        key.push(char::from(u8::from_str_radix(low, 16).ok()?));
        key.push_str(plain);
    }
    let (again, rest) = first_stem(key.as_bytes());
    let is_exact = !key.is_empty() && rest.is_empty() && ending.after(&again) == name;
    is_exact.then_some((key, ending))
}

/// Does the same for all names of a path below the directory of an [`Area`].
pub fn parse_path(names: impl IntoIterator<Item = impl AsRef<[u8]>>) -> Option<(String, Ending)> {
    let (mut key, mut ending) = (String::new(), Ending::More);
    for name in names {
        let (part, next) = parse(name.as_ref()).filter(|_| ending == Ending::More)?;
        key.push_str(&part);
        ending = next;
    }
    Some((key, ending))
}

/// Returns the key for which requests find an entry at this path in a bucket, and the ending of its name.
pub fn key_at(names: &[Bytes]) -> Option<(String, Ending)> {
    if names.first()? != HIDDEN {
        return Some((String::from_utf8(names.join(&b'/')).ok()?, Ending::Plain));
    }
    let (key, ending) = parse_path(names.get(2..)?)?;
    let area = match ending {
        Ending::Plain => Area::Keys,
        Ending::Order(_) | Ending::Null => Area::Versions,
        Ending::More => return None,
    };
    let path = HiddenPath::of(area, &key);
    let is_found = names.split_last() == Some((&ending.after(&path.stem), &path.directories));
    is_found.then_some((key, ending))
}

/// Returns the key of an entry in the hidden directory of any bucket. Other keys are paths below their buckets.
pub fn hidden_key(path: &[u8]) -> Option<String> {
    let names = Vec::from_iter(shards::names(path).map(Bytes::copy_from_slice));
    let hidden = names.iter().rposition(|name| name == HIDDEN)?;
    Some(key_at(&names[hidden..])?.0)
}

/// Returns the rest of a key after the directory `top`, if `path` has this key in [`Area::Keys`] of a bucket above `top`.
pub fn hidden_key_below(top: &[u8], path: &[u8]) -> Option<String> {
    let pairs = shards::names(top).zip(shards::names(path));
    let bucket_depth = pairs.take_while(|(one, other)| one == other).count();
    let mut names = shards::names(path).skip(bucket_depth);
    if names.next()? != HIDDEN.as_bytes() || names.next()? != Area::Keys.name().as_bytes() {
        return None;
    }
    let (key, ending) = parse_path(names)?;
    let mut rest = key.as_str();
    for name in shards::names(top).skip(bucket_depth) {
        rest = rest
            .strip_prefix(str::from_utf8(name).ok()?)?
            .strip_prefix('/')?;
    }
    let is_above = bucket_depth < shards::names(top).count();
    (is_above && ending == Ending::Plain).then(|| rest.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_entry_has_a_key_only_where_requests_find_it() {
        for (path, ending) in [
            ("p/k", Some(Ending::Plain)),
            (".s3/keys/p%2Fk", Some(Ending::Plain)),
            (
                ".s3/versions/p%2Fk!fffffffffffffffd",
                Some(Ending::of_version(2)),
            ),
            (".s3/versions/p%2Fk!-null", Some(Ending::Null)),
            (".s3/versions/p%2Fk", None),
            (".s3/keys/p%2Fk!fffffffffffffffd", None),
            (".s3/uploads/p%2Fk!fffffffffffffffd", None),
            (".s3/keys", None),
            (".s3", None),
        ] {
            let names = Vec::from_iter(path.split('/').map(Bytes::from));
            assert_eq!(
                key_at(&names),
                ending.map(|it| ("p/k".into(), it)),
                "{path}"
            );
        }
    }

    #[test]
    fn a_hidden_key_is_below_the_directories_of_its_own_path() {
        let below = |top: &str, area: Area, key: &str| {
            let hidden = HiddenPath::of(area, key);
            let directory = hidden.directories.join(&b'/');
            let path = [&b"/r/b"[..], &directory[..], &hidden.stem[..]].join(&b'/');
            hidden_key_below(top.as_bytes(), &path)
        };
        let long = "x".repeat(500);
        for rest in ["a", "/a", "", long.as_str()] {
            let found = below("r/b/p/q", Area::Keys, &format!("p/q/{rest}"));
            assert_eq!(found.as_deref(), Some(rest));
        }
        for top in ["", "r", "r/b", "r/b/p/q", "r/c/p", "r/b/.s3"] {
            assert_eq!(below(top, Area::Keys, "p/qq//a"), None, "{top}");
        }
        assert_eq!(below("r/b/p", Area::Versions, "p/a"), None);
    }
}
