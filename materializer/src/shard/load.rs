//! Measures the changes that this node plans for its shard, and finds a path at which a split would divide them (FOLD-L8).
use bytes::Bytes;
use dfs_wire::shards::{FIRST_PATH_BYTES_MAX, compare, names};
use dfs_wire::v1;
use std::collections::VecDeque;
use std::ops::Range;

/// The time over which changes are counted. A burst that is shorter than this is no reason for a split.
const WINDOW_US: u64 = 5_000_000;
/// The paths of one in this many changes are kept. It is a prime, so that writers who take turns are all seen.
const SAMPLE_EVERY: u64 = 7;
/// These samples are enough to find the middle within a few percent.
const SAMPLES_MAX: usize = 256;
/// A shard reports from this part of the load for a split on. So both halves of a split count as busy.
const BUSY_PART: u64 = 8;
/// Deeper paths are not tried, because each try looks at all samples.
const DEPTH_MAX: usize = 16;

#[derive(Default)]
pub(crate) struct Load {
    began_us: Option<u64>,
    changes: u64,
    /// The paths of each sampled change. The newest one is last.
    samples: VecDeque<Vec<Bytes>>,
}

impl Load {
    pub(crate) fn note(&mut self, paths: &[Bytes]) {
        self.changes += 1;
        if paths.is_empty() || !self.changes.is_multiple_of(SAMPLE_EVERY) {
            return;
        }
        if self.samples.len() == SAMPLES_MAX {
            self.samples.pop_front();
        }
        // A slice would keep the whole message of its request in memory.
        let copies = paths.iter().map(|path| Bytes::copy_from_slice(path));
        self.samples.push_back(copies.collect());
    }

    /// Returns a report at the end of each window in which the shard was busy.
    pub(crate) fn report(
        &mut self,
        shard: u64,
        split_per_s: u64,
        now_us: u64,
    ) -> Option<v1::ShardLoad> {
        let took_us = now_us.saturating_sub(*self.began_us.get_or_insert(now_us));
        if took_us < WINDOW_US {
            return None;
        }
        let window = std::mem::take(self);
        self.began_us = Some(now_us);
        let per_s = window.changes * 1_000_000 / took_us;
        if split_per_s == 0 || per_s * BUSY_PART < split_per_s {
            return None;
        }
        let split_path = (per_s >= split_per_s).then(|| window.split_path());
        Some(v1::ShardLoad {
            shard,
            per_s,
            split_path: split_path.flatten().unwrap_or_default(),
        })
    }

    /// Prefers a path near the root, because a change of a directory above it needs both shards.
    fn split_path(&self) -> Option<Bytes> {
        let mut sorted: Vec<&Bytes> = self.samples.iter().map(|paths| &paths[0]).collect();
        sorted.sort_by(|one, other| compare(one, other));
        for depth in 1..=DEPTH_MAX {
            for eighths in [4, 5, 3, 6] {
                let sample = sorted.get(sorted.len() * eighths / 8)?;
                let parts: Vec<&[u8]> = names(sample).take(depth).collect();
                let path = Bytes::from(parts.join(&b'/'));
                if path.len() <= FIRST_PATH_BYTES_MAX && self.is_divided_at(&path) {
                    return Some(path);
                }
            }
        }
        None
    }

    /// Returns true if each side would get a quarter of the changes, and at most one in twenty would need both.
    fn is_divided_at(&self, path: &Bytes) -> bool {
        let mut map = v1::ShardMap::undivided();
        map.shards.push(v1::Shard {
            id: 1,
            first_path: path.clone(),
            ..v1::Shard::default()
        });
        let only_in = |shard: u64, part: Range<usize>| {
            let is_in = |path: &Bytes| map.covering(path).only() == Some(shard);
            let samples = self.samples.range(part);
            samples.filter(|paths| paths.iter().all(is_in)).count()
        };
        let (all, mut before, mut after) = (self.samples.len(), 0, 0);
        for half in [0..all / 2, all / 2..all] {
            let [first, second] = [0, 1].map(|shard| only_in(shard, half.clone()));
            // With rising names, such as those of logs, all further changes would go to one side.
            if first.min(second) * 8 < half.len() {
                return false;
            }
            (before, after) = (before + first, after + second);
        }
        before.min(after) * 4 >= all && (all - before - after) * 20 <= all
    }
}

#[cfg(test)]
mod tests {
    use super::{Bytes, Load, WINDOW_US};

    /// Returns the path in the report of 1,000 changes.
    fn split_path(split_per_s: u64, paths: impl Fn(u64) -> Vec<String>) -> Option<String> {
        let mut load = Load::default();
        assert_eq!(load.report(1, split_per_s, 0), None);
        for n in 0..1000 {
            let paths: Vec<Bytes> = paths(n).into_iter().map(Bytes::from).collect();
            load.note(&paths);
        }
        let report = load.report(1, split_per_s, WINDOW_US)?;
        assert_eq!(report.per_s, 200);
        Some(String::from_utf8(report.split_path.to_vec()).unwrap())
    }

    #[test]
    fn a_split_is_as_near_to_the_root_as_possible() {
        let two = |n: u64| vec![format!("/home/u{}/f{n}", n % 2)];
        assert_eq!(split_path(200, two).unwrap(), "home/u1");
        assert_eq!(split_path(201, two).unwrap(), "");
        assert_eq!(split_path(1601, two), None);
        assert_eq!(split_path(0, two), None);
    }

    #[test]
    fn a_busy_directory_is_split_between_its_names() {
        let path = split_path(1, |n| vec![format!("/d/{:03}", n * 377 % 1000)]).unwrap();
        assert!(("d/450".."d/550").contains(&path.as_str()), "{path}");
    }

    #[test]
    fn no_split_is_proposed_that_would_not_help() {
        assert_eq!(split_path(1, |_| vec!["/bucket".into()]).unwrap(), "");
        assert_eq!(
            split_path(1, |n| vec![format!("/logs/{n:03}")]).unwrap(),
            ""
        );
        let renames = |n: u64| vec![format!("/a/{n}"), format!("/b/{n}")];
        assert_eq!(split_path(1, renames).unwrap(), "");
    }
}
