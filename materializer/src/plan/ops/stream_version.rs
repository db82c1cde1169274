//! Recognizes the step of a stream that moves a locked version as a request for objects does (FOLD-Q8).
use super::Plan;
use crate::objects::info_of;
use crate::objects::names::{Area, Ending, HiddenPath, parse_path};
use crate::plan::Unplanned;
use crate::plan::totals::Bound;
use crate::state::totals;
use crate::state::values::EntryValue;
use crate::state::walk::{self, Located, Names};
use bytes::Bytes;
use dfs_wire::objects::HIDDEN;

/// Returns whether a stream moves a locked version so that it keeps its bucket, its key and its number.
pub(super) fn is_kept(
    plan: &Plan<'_>,
    entry: &EntryValue,
    from: &Located,
    to: &Located,
) -> Result<bool, Unplanned> {
    if plan.stream.is_none() || from.tree != 0 {
        return Ok(false);
    }
    let Some(info) = info_of(entry).filter(|it| it.lock.is_some()) else {
        return Ok(false);
    };
    let object_at = |place| -> Result<_, Unplanned> {
        let found = in_bucket(plan, place)?;
        Ok(found.and_then(|(bucket, names)| Some((bucket, key_at(&names, info.version)?))))
    };
    let before = object_at(from)?;
    Ok(before.is_some() && before == object_at(to)?)
}

/// Returns the bucket with object lock above a place, and the names from there down to the place.
fn in_bucket(plan: &Plan<'_>, place: &Located) -> Result<Option<(u64, Vec<Bytes>)>, Unplanned> {
    let planning = &plan.planning;
    let (Some(above), Some(mut names)) = (
        walk::above(planning, 0, place.parent)?,
        walk::names_to(place.parent, |it| planning.place(0, it))?,
    ) else {
        return Ok(None);
    };
    names.push(place.name.clone());
    let seen = planning.overlay.bounded(planning.folded, Bound::Most);
    for (depth, directory) in above.into_iter().rev().enumerate() {
        if totals::lock_rule(&seen, directory)?.is_some() {
            return Ok(Some((directory, names.split_off(depth))));
        }
    }
    Ok(None)
}

/// Returns the key for which requests find the version `number` at this path in a bucket.
fn key_at(names: &[Bytes], number: u64) -> Option<String> {
    if names.first()? != HIDDEN {
        return String::from_utf8(names.join(&b'/')).ok();
    }
    let (key, _) = parse_path(names.get(2..)?)?;
    let is_at = |area, ending: Ending| {
        let path = HiddenPath::of(area, &key);
        names.split_last() == Some((&ending.after(&path.stem), &path.directories))
    };
    let is_found =
        is_at(Area::Keys, Ending::Plain) || is_at(Area::Versions, Ending::of_version(number));
    is_found.then_some(key)
}

#[cfg(test)]
mod tests {
    use super::{Bytes, key_at};

    #[test]
    fn a_version_has_a_key_only_where_requests_find_it() {
        for (path, key) in [
            ("p/k", Some("p/k")),
            (".s3/keys/p%2Fk", Some("p/k")),
            (".s3/versions/p%2Fk!fffffffffffffffd", Some("p/k")),
            (".s3/versions/p%2Fk!fffffffffffffffc", None),
            (".s3/versions/p%2Fk!-null", None),
            (".s3/versions/p%2Fk", None),
            (".s3/uploads/p%2Fk!fffffffffffffffd", None),
            (".s3/keys", None),
            (".s3", None),
        ] {
            let names = Vec::from_iter(path.split('/').map(Bytes::from));
            assert_eq!(key_at(&names, 2).as_deref(), key, "{path}");
        }
    }
}
