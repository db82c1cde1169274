//! Finds the bucket and the key that a path stands for (client/gateways/s3/SEMANTICS.md).
use dfs_wire::objects::HIDDEN;
use percent_encoding::percent_decode_str;

#[derive(Debug, PartialEq)]
pub(super) struct Place {
    pub(super) bucket: String,
    /// A directory has no slash at its end yet.
    pub(super) key: String,
    /// Present for an earlier version or a delete marker.
    pub(super) version: Option<u64>,
    pub(super) is_hidden: bool,
}

/// Returns `None` for a path that is not below a bucket of `root`, and for entries of `.s3` that are no versions of a key.
pub(super) fn of(root: &[u8], path: &[u8]) -> Option<Place> {
    let below = match root {
        [] => path,
        _ => path.strip_prefix(b"/")?.strip_prefix(root)?,
    };
    let below = std::str::from_utf8(below.strip_prefix(b"/")?).ok()?;
    let (bucket, key) = below.split_once('/')?;
    let mut place = Place {
        bucket: bucket.to_owned(),
        key: key.to_owned(),
        version: None,
        is_hidden: key.split('/').next() == Some(HIDDEN),
    };
    if !place.is_hidden {
        return Some(place);
    }
    let stem = match key
        .strip_prefix(HIDDEN)?
        .strip_prefix('/')?
        .split_once('/')?
    {
        ("keys", stem) => stem,
        ("versions", name) => {
            let (stem, number) = name.split_once('!')?;
            place.version = Some(match number {
                "-null" => 0,
                _ => !u64::from_str_radix(number, 16).ok()?,
            });
            stem
        }
        _ => return None,
    };
    let stem = stem.replace("+/", "");
    place.key = percent_decode_str(&stem).decode_utf8().ok()?.into_owned();
    Some(place)
}

/// Returns the bucket, and the directory with its hidden keys, if a directory at this path has some of them below it.
pub(super) fn hidden_keys(root: &[u8], path: &[u8]) -> Option<(String, Vec<u8>)> {
    let directories = [path.to_vec(), [path, b"/keys"].concat()];
    directories.into_iter().find_map(|directory| {
        let place = of(root, &[&directory[..], b"/key"].concat())?;
        (place.is_hidden && place.version.is_none()).then_some((place.bucket, directory))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_leads_back_to_its_key() {
        let key = |path: &str| of(b"r", path.as_bytes()).map(|it| (it.key, it.version));
        let found = |key: &str, version| Some((key.to_owned(), version));
        assert_eq!(key("/r/b/a/%2F+/c"), found("a/%2F+/c", None));
        assert_eq!(key("/r/b/.s3/keys/a%2F+/%2B%2F"), found("a/+/", None));
        assert_eq!(key("/r/b/.s3/versions/a%21!-null"), found("a!", Some(0)));
        assert_eq!(
            key("/r/b/.s3/versions/a!fffffffffffffffa"),
            found("a", Some(5))
        );
        for path in [
            "",
            "/r/b",
            "/rr/b/k",
            "/r/b/.s3",
            "/r/b/.s3/uploads/a!01/00001",
        ] {
            assert_eq!(key(path), None, "{path}");
        }
        assert_eq!(of(b"", b"/b/k").unwrap().bucket, "b");
    }
}
