//! Tests a unit that returns with an older copy of its directory, without one of its extent files, or with damage in
//! one. The status names the missing extents, and the unit fetches them from the other one.
#![allow(clippy::unwrap_used, reason = "tests")]

use dfs_env::Env;
use dfs_fs::{Address, Fs, FsConfig, When, WriteOptions, source_of};
use dfs_node::config::NodeConfig;
use dfs_node::process::Node;
use dfs_wire::v1;
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

const FILES: u8 = 12;
/// This is too large for a record.
const BYTES: usize = 200_000;

async fn start(env: &Env, dir: &Path, roles: &str, sequencers: &[String]) -> Node {
    let text = format!(
        "dir = {dir:?}\nlisten = \"127.0.0.1:0\"\nroles = {roles}\nsequencers = {sequencers:?}\n\
         [cluster]\nlog_replicas = 2\nlog_write_quorum = 1\nfile_copies = 2\nshard_replicas = 1"
    );
    let config: NodeConfig = toml::from_str(&text).unwrap();
    Node::start(env, config).await.unwrap()
}

fn at(file: u8) -> Address {
    Address::new(format!("/f{file}")).unwrap()
}

fn content(file: u8) -> Vec<u8> {
    (0..BYTES)
        .map(|i| (i * 31 + i / 251) as u8 ^ file)
        .collect()
}

fn copy(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).unwrap();
    for entry in std::fs::read_dir(from).unwrap() {
        let (path, name) = entry
            .map(|it| (it.path(), to.join(it.file_name())))
            .unwrap();
        match path.is_dir() {
            true => copy(&path, &name),
            false => drop(std::fs::copy(&path, &name).unwrap()),
        }
    }
}

fn files_of_extents(dir: &Path) -> Vec<PathBuf> {
    let listed = std::fs::read_dir(dir.join("unit-1/extents")).unwrap();
    let paths = listed.map(|entry| entry.unwrap().path());
    let name = |path: &PathBuf| path.file_name().unwrap().to_string_lossy().into_owned();
    paths
        .filter(|path| name(path).starts_with("extents-"))
        .collect()
}

struct Pair {
    env: Env,
    dir: tempfile::TempDir,
    main: Node,
    units: [Option<Node>; 2],
    fs: Fs,
}

impl Pair {
    async fn new() -> Pair {
        let (env, dir) = (Env::real(), tempfile::tempdir().unwrap());
        let roles = "[\"sequencer\", \"materializer\"]";
        let main = start(&env, &dir.path().join("main"), roles, &[]).await;
        let fs = Fs::connect(env.clone(), main.connector(), FsConfig::default());
        let mut pair = Pair {
            fs: fs.await.unwrap(),
            env,
            dir,
            main,
            units: [None, None],
        };
        pair.start(0).await;
        pair.start(1).await;
        pair
    }

    fn dir(&self, unit: usize) -> PathBuf {
        self.dir.path().join(format!("u{unit}"))
    }

    async fn start(&mut self, unit: usize) {
        let known = [self.main.address().to_string()];
        let dir = self.dir(unit);
        self.units[unit] = Some(start(&self.env, &dir, "[\"unit\"]", &known).await);
    }

    async fn stop(&mut self, unit: usize) {
        self.units[unit].take().unwrap().stop().await;
    }

    async fn put(&self, files: std::ops::Range<u8>) {
        for file in files {
            let (at, source) = (at(file), source_of(content(file)));
            let written = self.fs.write(&at, source, WriteOptions::default()).await;
            written.unwrap();
        }
    }

    /// Waits until both units hold at least this many extents, have been compared since they started, and lack
    /// nothing.
    async fn whole(&self, extents: u8) {
        for _ in 0..3_000 {
            self.env.sleep(Duration::from_millis(20)).await;
            let Ok(status) = self.fs.status().await else {
                continue;
            };
            let units = status.units.iter().filter_map(|(_, it)| it.as_ref().ok());
            let is_whole = |it: &&v1::UnitStatusAnswer| {
                let damage = it.damaged_extents + it.nameless_damage;
                it.extents >= u64::from(extents) && damage == 0
            };
            let whole = units.filter(is_whole).count();
            let answers = status.materializers.iter();
            let answers = answers.filter_map(|(_, it)| it.as_ref().ok());
            let holdings: Vec<_> = answers.flat_map(|it| &it.holdings).collect();
            let is_compared = |it: &&&v1::UnitHoldings| {
                let lacks = [it.missing, it.damaged].map(Option::unwrap_or_default);
                let lacks = lacks.iter().any(|amount| amount.extents > 0);
                it.state() == v1::HoldingsState::Compared && !lacks
            };
            if whole == 2 && holdings.iter().filter(is_compared).count() == 2 {
                return;
            }
        }
        panic!("not whole: {:#?}", self.fs.status().await);
    }

    /// Checks that everything can be read from the first unit alone.
    async fn check(&mut self) {
        self.stop(1).await;
        for file in 0..FILES {
            let reading = self.fs.read(&at(file), When::Head, None).await.unwrap();
            let read = reading.collect().await.unwrap();
            assert!(read == content(file), "file {file} has other bytes");
        }
        self.start(1).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_unit_gets_back_what_its_directory_lacks() {
    let mut pair = Pair::new().await;
    pair.put(0..FILES / 2).await;
    let (dir, older) = (pair.dir(0), pair.dir.path().join("older"));
    pair.stop(0).await;
    copy(&dir, &older);
    pair.start(0).await;
    pair.whole(FILES / 2).await;
    pair.put(FILES / 2..FILES).await;

    pair.stop(0).await;
    std::fs::remove_dir_all(&dir).unwrap();
    std::fs::rename(&older, &dir).unwrap();
    pair.start(0).await;
    pair.whole(FILES).await;
    pair.check().await;

    pair.stop(0).await;
    std::fs::remove_file(&files_of_extents(&dir)[0]).unwrap();
    pair.start(0).await;
    pair.whole(FILES).await;
    pair.check().await;

    // This part of the file has the headers, data and checksums of several extents.
    pair.stop(0).await;
    let path = files_of_extents(&dir).pop().unwrap();
    let file = File::options().write(true).open(path).unwrap();
    let middle = file.metadata().unwrap().len() / 2;
    file.write_all_at(&vec![0xa5; 2 * BYTES], middle).unwrap();
    pair.start(0).await;
    pair.whole(FILES).await;
    pair.check().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn files_that_are_removed_from_all_running_units_come_back() {
    let mut pair = Pair::new().await;
    pair.put(0..FILES).await;
    let mut removed = Vec::new();
    for unit in 0..2 {
        // After a restart, no sync of a file is due.
        pair.stop(unit).await;
        pair.start(unit).await;
        pair.whole(FILES).await;
        for path in files_of_extents(&pair.dir(unit)) {
            removed.push((std::fs::read(&path).unwrap(), path));
        }
    }
    assert_eq!(removed.len(), 2);
    for (_, path) in &removed {
        std::fs::remove_file(path).unwrap();
    }
    let written = async {
        for (bytes, path) in &removed {
            while !std::fs::read(path).is_ok_and(|found| found == *bytes) {
                pair.env.sleep(Duration::from_millis(100)).await;
            }
        }
    };
    let written = pair.env.timeout(Duration::from_secs(60), written);
    written.await.expect("the units write them again");
    pair.stop(0).await;
    pair.start(0).await;
    pair.whole(FILES).await;
    pair.check().await;
}

/// The role ends before its next look for removed files: at a stop, or because the next sync fails.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn removed_files_are_saved_before_their_unit_ends() {
    for is_written in [false, true] {
        let mut pair = Pair::new().await;
        pair.put(0..FILES).await;
        for path in (0..2).flat_map(|unit| files_of_extents(&pair.dir(unit))) {
            std::fs::remove_file(path).unwrap();
        }
        if is_written {
            pair.put(FILES..FILES + 1).await;
        }
        for unit in 0..2 {
            pair.stop(unit).await;
        }
        for unit in 0..2 {
            pair.start(unit).await;
        }
        pair.whole(FILES).await;
        pair.check().await;
    }
}
