//! Mixes random changes with pins, moves of the floor, reaping and sweeps. Every pinned LSN reads as it did, with all its
//! extents, and nothing is left after the last pin is removed (FOLD-K2, K3, K8).
use super::{Rig, copy, create, history, pin_op, remove, to, unpin};
use crate::alone::{make, op, path};
use crate::read::{self, At};
use crate::state::keys::{self, letter};
use crate::state::{self, pins};
use crate::view::{Keyspace, Read, STAMP_KEY};
use dfs_wire::v1;
use dfs_wire::v1::change_pin::Change;
use dfs_wire::v1::mutate::Op;
use std::collections::{BTreeMap, BTreeSet};

const DIRECTORIES: [&str; 4] = ["a", "a/b", "c", "c/d"];

/// All entries with their contents, by path.
type Tree = BTreeMap<String, v1::Entry>;

struct Run {
    rig: Rig,
    chance: u64,
    /// The tree after each step.
    states: BTreeMap<u64, Tree>,
}

impl Run {
    fn below(&mut self, bound: usize) -> usize {
        self.chance = xxhash_rust::xxh3::xxh3_64(&self.chance.to_le_bytes());
        (self.chance % bound as u64) as usize
    }

    fn directory(&mut self) -> &'static str {
        DIRECTORIES[self.below(DIRECTORIES.len())]
    }

    fn file(&mut self) -> String {
        format!("{}/f{}", self.directory(), self.below(2))
    }

    fn tree(&self, lsn: u64) -> Tree {
        let at = At::lsn(self.rig.alone.snapshot(), lsn).unwrap();
        let (mut tree, mut left) = (Tree::new(), vec![String::new()]);
        while let Some(directory) = left.pop() {
            let request = v1::ListRequest {
                path: path(&directory),
                with_content: true,
                ..v1::ListRequest::default()
            };
            for entry in read::list(at, &request).unwrap().entries {
                let name = format!("{directory}/{}", String::from_utf8_lossy(&entry.name));
                if entry.kind() == v1::Kind::Directory {
                    left.push(name.clone());
                }
                tree.insert(name, entry);
            }
        }
        tree
    }

    /// Returns the LSNs of point pins, and those of the known states from the oldest range pin on.
    fn pinned(&self) -> (Vec<u64>, Vec<u64>) {
        let read = self.rig.alone.snapshot();
        let ranged = self.states.range(pins::oldest_cursor(read).unwrap()..);
        let points = pins::points(read).unwrap().unwrap_or_default();
        (points, ranged.map(|(lsn, _)| *lsn).collect())
    }

    /// Returns 0, which means the present, if nothing is pinned.
    fn any_pinned(&mut self) -> u64 {
        let (points, ranged) = self.pinned();
        let all = [points, ranged].concat();
        all.get(self.below(all.len() + 1)).copied().unwrap_or(0)
    }

    fn change(&mut self) -> Op {
        let (file, other, directory) = (self.file(), self.file(), self.directory());
        match self.below(16) {
            0..=2 => make(directory),
            3..=7 => self.rig.file(&file, 2),
            8 => self.rig.file(&file, 130),
            9 => remove(&file),
            10 => remove(directory),
            11 => copy(&file, &other),
            12 => Op::Truncate(v1::Truncate {
                path: path(&file),
                size: 5,
            }),
            13 => Op::Link(v1::Link {
                from: path(&file),
                to: path(&other),
            }),
            14 => Op::Rename(v1::Rename {
                from: path(&file),
                to: path(&other),
                no_replace: false,
            }),
            _ => history(directory, ["on", "off", "off"][self.below(3)]),
        }
    }

    fn change_of_pins(&mut self) -> Op {
        let (snapshot, lsn) = (format!("snapshot/{}", self.below(3)), self.any_pinned());
        match self.below(8) {
            0 | 1 => create(&snapshot, 0),
            2 => create(&snapshot, lsn),
            3 => unpin(&snapshot),
            4 => create("consumer/c", 0),
            5 => unpin("consumer/c"),
            _ => pin_op("consumer/c", Change::Advance(to(lsn))),
        }
    }

    fn restore(&mut self) {
        let (lsn, from, onto) = (self.any_pinned(), self.file(), self.file());
        if let Ok(source) = self.rig.source(&from, lsn)
            && let Ok(planned) = self
                .rig
                .alone
                .plan(&op(copy(&from, &onto)), Some(&source), None)
        {
            assert!(self.rig.apply(planned));
        }
    }

    /// Many requests are refused, for example because their directory is missing.
    fn step(&mut self) {
        match self.below(12) {
            0..=5 => {
                let request = self.change();
                let _refused = self.rig.alone.act(request);
            }
            6 | 7 => {
                let request = self.change_of_pins();
                let _refused = self.rig.alone.act(request);
            }
            8 => self.restore(),
            9 => _ = self.rig.alone.release(),
            _ => {
                let back = self.below(3) as u64 * 4;
                self.rig.move_floor(self.rig.last().saturating_sub(back));
                self.rig.collect();
                self.check();
            }
        }
        let last = self.rig.last();
        self.states.insert(last, self.tree(last));
    }

    /// Returns the number of LSNs below the floor that were compared.
    fn check(&self) -> usize {
        let (points, ranged) = self.pinned();
        let stored: BTreeSet<u64> = self.rig.stored().into_iter().collect();
        assert!(named(&self.tree(self.rig.last())).is_subset(&stored));
        for lsn in points.iter().chain(ranged.iter().step_by(8)) {
            let tree = self.tree(*lsn);
            assert_eq!(tree, self.states[lsn], "at {lsn}");
            assert!(named(&tree).is_subset(&stored), "at {lsn}");
        }
        points.iter().filter(|lsn| **lsn < self.rig.floor()).count()
    }

    fn check_that_all_is_collected(&mut self) {
        for pin in pins::of_kinds(self.rig.alone.snapshot(), |_| true).unwrap() {
            self.rig.act(unpin(&pin.id().to_string()));
        }
        for _ in 0..3 {
            while self.rig.alone.release() {}
            self.rig.forget_all();
        }
        let stored: BTreeSet<u64> = self.rig.stored().into_iter().collect();
        assert_eq!(stored, named(&self.tree(self.rig.last())));
        let read = self.rig.alone.snapshot();
        assert_eq!(read.scan(Keyspace::History, &[], STAMP_KEY).count(), 0);
        let (from, end) = keys::all(letter::PLACE_HISTORY);
        assert_eq!(read.scan(Keyspace::Control, &from, &end).count(), 0);
        let floor = keys::control(letter::TIME_OF, &[state::floor(read).unwrap() + 1]);
        assert_eq!(
            read.scan(Keyspace::Control, &[letter::TIME_OF], &floor)
                .count(),
            1
        );
    }
}

/// Returns the counters of the extents of all files.
fn named(tree: &Tree) -> BTreeSet<u64> {
    let contents = tree.values().filter_map(|entry| entry.content.as_ref());
    let extents = contents.flat_map(|content| &content.extents);
    extents.filter_map(|it| Some(it.extent?.counter)).collect()
}

#[test]
fn every_pinned_lsn_reads_as_it_did_and_nothing_is_left_afterwards() {
    let mut below_floor = 0;
    for seed in 0..12 {
        println!("seed {seed}");
        let mut run = Run {
            rig: Rig::new(),
            chance: seed,
            states: BTreeMap::new(),
        };
        run.rig.act(make("a/b"));
        run.rig.act(make("c/d"));
        for step in 0..120 {
            if seed % 2 == 1 && step == 5 * seed {
                run.rig.divide_block_map();
            }
            run.step();
        }
        below_floor += run.check();
        run.check_that_all_is_collected();
    }
    assert!(below_floor > 0);
}
