//! Compares objects with a map from keys to versions, for keys that are paths and for keys that are not.
use super::names::{self, Area, Ending, HiddenPath};
use super::tests::Rig;
use crate::read::At;
use crate::slices::counted::distant;
use dfs_wire::objects::{self, ENABLED, SUSPENDED};
use dfs_wire::v1::object_request::Wanted;
use dfs_wire::v1::{self, ObjectSet};
use proptest::collection::vec;
use proptest::prelude::{Strategy, any};
use proptest::test_runner::{Config, RngAlgorithm, TestRng, TestRunner};
use std::collections::BTreeMap;

/// Keys are made of these pieces. The last one stands for a long name.
const PIECES: [&str; 12] = [
    "a", "a", "/", "/", "/", "-", "b", ".", ".s3", "\0", "é", "L",
];

fn key() -> impl Strategy<Value = String> {
    let pieces = vec(proptest::sample::select(PIECES.to_vec()), 1..5);
    pieces.prop_map(|pieces| pieces.concat().replace('L', &"x".repeat(191)))
}

fn runner(cases: u32) -> TestRunner {
    let config = Config {
        cases,
        failure_persistence: None,
        ..Config::default()
    };
    TestRunner::new_with_rng(config, TestRng::deterministic_rng(RngAlgorithm::ChaCha))
}

/// The versions of each key, the newest first: the number, and the ETag unless it is a delete marker.
#[derive(Default)]
struct Model {
    keys: BTreeMap<String, Vec<(u64, Option<String>)>>,
    has_versions: bool,
}

impl Model {
    fn add(&mut self, key: &str, number: u64, etag: Option<String>) {
        self.remove(key, number);
        if etag.is_some() || self.has_versions {
            self.keys
                .entry(key.to_owned())
                .or_default()
                .insert(0, (number, etag));
        }
    }

    fn remove(&mut self, key: &str, number: u64) {
        let versions = self.keys.entry(key.to_owned()).or_default();
        versions.retain(|version| version.0 != number);
    }

    fn listed(&self, set: ObjectSet, prefix: &str, delimiter: &str) -> Vec<String> {
        let mut lines: Vec<String> = Vec::new();
        for (key, versions) in self.keys.iter().filter(|it| it.0.starts_with(prefix)) {
            for (age, (number, etag)) in versions.iter().enumerate() {
                if set == ObjectSet::Current && (age > 0 || etag.is_none()) {
                    continue;
                }
                let is_latest = set == ObjectSet::Versions && age == 0;
                lines.push(
                    match objects::common_prefix(key.as_bytes(), prefix, delimiter) {
                        Some(common) => String::from_utf8_lossy(common).into_owned(),
                        None => format!("{key} {number} {etag:?} {is_latest}"),
                    },
                );
            }
        }
        lines.dedup();
        lines
    }
}

/// Also checks the pages that end early, because other stores are slow.
fn listed(rig: &Rig, set: ObjectSet, prefix: &str, delimiter: &str) -> Vec<String> {
    let list = |state| listed_in(rig, At::head(state), set, prefix, delimiter);
    let (lines, late) = (list(rig.alone.snapshot()), distant(rig.alone.snapshot()));
    assert_eq!(list(&late), lines);
    lines
}

/// Lists with one line in each page, so that every position is also a beginning.
fn listed_in(rig: &Rig, at: At<'_>, set: ObjectSet, prefix: &str, delimiter: &str) -> Vec<String> {
    let (mut lines, mut from) = (Vec::<String>::new(), None);
    loop {
        let asked = v1::ListObjects {
            set: set.into(),
            delimiter: delimiter.to_owned(),
            from,
            limit: 1,
        };
        let page = rig.ask_at(at, prefix, Wanted::List(asked)).unwrap();
        // A gateway goes on behind the last prefix that its client has seen. Every second page does so here.
        let last = page
            .prefixes
            .last()
            .filter(|_| lines.len().is_multiple_of(2));
        let behind = last.map(|last| v1::ObjectPosition {
            key: objects::behind(last.as_bytes()).into(),
            order: 0,
        });
        lines.extend(page.prefixes);
        for object in page.objects {
            let (info, key) = (object.info.unwrap(), object.key);
            let etag = (!info.is_delete_marker).then_some(info.etag);
            lines.push(format!(
                "{key} {} {etag:?} {}",
                info.version, object.is_latest
            ));
        }
        from = page.next.map(|next| behind.unwrap_or(next));
        if from.is_none() {
            return lines;
        }
    }
}

/// Returns all keys in one page.
fn keys_at_once(rig: &Rig, delimiter: &str) -> Vec<String> {
    let asked = v1::ListObjects {
        delimiter: delimiter.to_owned(),
        limit: 1000,
        ..v1::ListObjects::default()
    };
    let page = rig.ask("", Wanted::List(asked)).unwrap();
    let mut keys: Vec<String> = page.objects.into_iter().map(|it| it.key).collect();
    assert!(keys.is_sorted() && page.prefixes.is_sorted());
    keys.extend(page.prefixes);
    keys
}

fn step(rig: &mut Rig, model: &mut Model, key: &str, choice: u8) {
    match choice % 16 {
        0 => {
            rig.set_versioning(if choice < 192 { ENABLED } else { SUSPENDED });
            model.has_versions = true;
        }
        1..=3 => model.add(key, rig.delete(key, None).number, None),
        4..=6 => {
            let versions = model.keys.get(key).cloned().unwrap_or_default();
            let chosen = versions.get(usize::from(choice / 128));
            let number = chosen.map_or(0, |version| version.0);
            rig.delete(key, Some(number));
            model.remove(key, number);
        }
        _ => {
            let text = if choice < 128 {
                String::new()
            } else {
                choice.to_string()
            };
            model.add(key, rig.put(key, &text), Some(format!("e{text}")));
        }
    }
}

#[test]
fn any_keys_behave_as_in_a_map() {
    let cases = (vec(key(), 8), vec((0..8usize, any::<u8>()), 1..40));
    let run = runner(48).run(&cases, |(keys, steps)| {
        let (mut rig, mut model) = (Rig::new(), Model::default());
        for (index, choice) in steps {
            let key = &keys[index];
            step(&mut rig, &mut model, key, choice);
            let latest = model.keys.get(key).and_then(|versions| versions.first());
            assert_eq!(rig.etag(key, None), Ok(latest.and_then(|it| it.1.clone())));
        }
        for set in [ObjectSet::Current, ObjectSet::Versions] {
            for (prefix, delimiter) in [
                ("", ""),
                ("", "/"),
                ("a", "-"),
                ("a/", "/"),
                (keys[0].as_str(), ""),
            ] {
                let wanted = model.listed(set, prefix, delimiter);
                assert_eq!(listed(&rig, set, prefix, delimiter), wanted);
            }
        }
        for delimiter in ["", "/", "a"] {
            let wanted = model.listed(ObjectSet::Current, "", delimiter);
            assert_eq!(keys_at_once(&rig, delimiter).len(), wanted.len());
        }
        for (key, versions) in &model.keys {
            for (number, _) in versions {
                rig.delete(key, Some(*number));
            }
        }
        assert_eq!(rig.tree("/b"), Vec::<String>::new());
        Ok(())
    });
    run.unwrap();
}

#[test]
fn hidden_names_have_the_order_of_their_keys_and_lead_back_to_them() {
    let path = |key: &str| {
        let mut path = HiddenPath::of(Area::Keys, key);
        path.directories.push(Ending::Plain.after(&path.stem));
        path.directories.split_off(2)
    };
    let run = runner(256).run(&(key(), key()), |(one, other)| {
        assert_eq!(path(&one).cmp(&path(&other)), one.cmp(&other));
        let names = path(&one);
        let pieces = names.iter().map(|name| names::parse(name).unwrap().0);
        assert_eq!(pieces.collect::<String>(), one);
        Ok(())
    });
    run.unwrap();
}
