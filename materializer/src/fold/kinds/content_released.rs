//! `ContentReleased`: the next extents of a content that was removed or replaced are released (FOLD-W4).
use super::file_content;
use super::history_off;
use super::holds::{self, Holder};
use crate::fold::Stage;
use crate::state::values::RemainsValue;
use crate::state::{content, keys};
use crate::view::{Keyspace, ViewError};
use dfs_wire::v1;

pub(crate) fn apply(
    stage: &mut Stage<'_>,
    released: &v1::ContentReleased,
) -> Result<(), ViewError> {
    // Plans do not read these rows.
    if stage.is_overlay() {
        return Ok(());
    }
    let (tree, inode) = (released.tree, released.content_id);
    let key = keys::control(keys::letter::REMAINS, &[tree, inode]);
    let noted = stage.value::<RemainsValue>(Keyspace::Control, &key)?;
    let Some(noted) = noted else {
        return Ok(());
    };
    history_off::decide(stage, noted.is_forgotten)?;
    let remains = content::remains(&stage.read(), tree, inode)?;
    let rows = remains.rows.values();
    let extents: Vec<v1::ExtentRef> = rows.flat_map(|row| row.extents.clone()).collect();
    let of = Holder { tree, inode };
    holds::change(stage, of, &extents, &[])?;
    file_content::replace_rows(stage, of, &remains.rows, 0, &[])?;
    if remains.more {
        return Ok(());
    }
    stage.put::<RemainsValue>(Keyspace::Control, &key, None)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::alone::{Alone, path};
    use crate::state::keys::HOLDS_END;
    use crate::view::Read;
    use dfs_wire::format::FORMAT;
    use dfs_wire::v1::mutate::Op;

    fn stored(alone: &Alone, counters: std::ops::Range<u64>) -> v1::Content {
        let extents: Vec<_> = counters.map(|counter| alone.extent(counter, 10)).collect();
        v1::Content {
            size: extents.len() as u64 * 10,
            extents,
            ..v1::Content::default()
        }
    }

    fn put(alone: &mut Alone, content: v1::Content) {
        let commit = v1::Commit {
            path: path("f"),
            content: Some(content),
            mode: v1::CommitMode::Replace as i32,
            ..v1::Commit::default()
        };
        alone.act(Op::Commit(commit)).unwrap();
    }

    /// Returns how many extents are held, and how many are released.
    fn holds(alone: &Alone) -> (usize, usize) {
        let rows = alone.snapshot().scan(Keyspace::Blocks, &[], HOLDS_END);
        let is_held = |row: Result<(_, bytes::Bytes), ViewError>| {
            let hold: crate::state::values::HoldValue =
                crate::state::rows::value_of(row.unwrap().1).unwrap();
            hold.released == 0
        };
        let (held, released): (Vec<bool>, Vec<bool>) = rows.map(is_held).partition(|held| *held);
        (held.len(), released.len())
    }

    /// FOLD-W4: a removal or an overwrite releases only a limited number of extents, and so does each record after
    /// it.
    #[test]
    fn many_extents_are_released_little_by_little() {
        for remove in [true, false] {
            let mut alone = Alone::in_format(FORMAT);
            let many = stored(&alone, 0..3000);
            put(&mut alone, many);
            let before = alone.snapshot().stamp.lsn;
            if remove {
                let (path, recursive) = (path("f"), false);
                alone
                    .act(Op::Remove(v1::Remove { path, recursive }))
                    .unwrap();
            } else {
                // The new content has some of the same extents again.
                let few = stored(&alone, 10..20);
                put(&mut alone, few);
            }
            let kept = if remove { 0 } else { 10 };
            assert_eq!(holds(&alone), (3000 + kept, 0));
            let mut released = 0;
            while alone.release() {
                let now = holds(&alone).1;
                assert!(now > released && now <= released + 1024, "{released} {now}");
                released = now;
            }
            assert_eq!(holds(&alone), (kept, 3000));
            let then = crate::read::At::lsn(alone.snapshot(), before).unwrap();
            let read = crate::read::stat(then, &path("f").unwrap(), true).unwrap();
            assert_eq!(read.content, Some(stored(&alone, 0..3000)));
        }
    }
}
