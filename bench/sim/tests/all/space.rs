//! The space of deleted files is freed, and everything that can still be read is kept (FOLD-B3, FOLD-B5).
#![allow(clippy::unwrap_used, reason = "a test fails by it")]

use dfs_fs::v1::{self, Setting, SettingChanged};
use dfs_fs::{Address, Fs, When, WriteOptions, source_of};
use dfs_sim::{Processes, quiet_with};
use std::collections::BTreeMap;
use std::time::Duration;

const RETENTION_S: u64 = 60;
/// Too large for a record, so each file is one extent.
const BYTES: usize = 40_000;
const COPIES: u64 = 3;
/// The floor must first pass the removal of a directory, and then the removal of the files below it. The lists of units
/// are compared once a minute.
const PATIENCE_S: u64 = 1_200;
const MINUTE: Duration = Duration::from_secs(60);

/// The content of each existing file by its path: the byte that is repeated.
type Files = BTreeMap<String, u8>;

fn at(path: &str) -> Address {
    Address::new(path).unwrap()
}

async fn put(fs: &Fs, files: &mut Files, path: String, byte: u8) {
    let options = WriteOptions::default();
    let source = source_of(vec![byte; BYTES]);
    fs.write(&at(&path), source, options).await.unwrap();
    files.insert(path, byte);
}

async fn read(fs: &Fs, path: &str, when: When) -> Result<Vec<u8>, String> {
    let told = |refusal| format!("{path}: {refusal:?}");
    let reading = fs.read(&at(path), when, None).await.map_err(told)?;
    let read = reading.collect().await.map_err(told)?;
    Ok(read.to_vec())
}

/// Checks that no extent of a file was deleted on any unit, even if another unit could replace the copy.
async fn files_are_whole(processes: &Processes, fs: &Fs, files: &Files) -> Result<(), String> {
    for (path, byte) in files {
        let entry = fs.stat_with_content(&at(path), When::Head).await.unwrap();
        let content = entry.value.content.clone().unwrap_or_default();
        let deleted = processes.deleted();
        let is_deleted = |id: v1::ExtentId| deleted.contains(&(id.session, id.counter));
        let mut ids = content.extents.iter().filter_map(|extent| extent.extent);
        if let Some(id) = ids.find(|id| is_deleted(*id)) {
            return Err(format!("{path}: units were to delete {id:?}"));
        }
        if read(fs, path, When::Head).await? != vec![*byte; BYTES] {
            return Err(format!("{path} has other bytes"));
        }
    }
    Ok(())
}

/// Waits until all extents that no file refers to are deleted.
async fn nothing_else_stays(processes: &Processes, fs: &Fs, files: &Files) -> Result<(), String> {
    let wanted = files.len() as u64 * COPIES;
    for _ in 0..PATIENCE_S / 60 {
        files_are_whole(processes, fs, files).await?;
        if processes.extents().await == wanted {
            return Ok(());
        }
        processes.sleep(MINUTE).await;
    }
    let held = processes.extents().await;
    Err(format!("units hold {held} copies, and files need {wanted}"))
}

async fn shorten_retention(processes: &Processes, fs: &Fs) {
    processes.until_newest_format().await;
    let retention = SettingChanged {
        setting: Setting::RetentionSeconds as u32,
        value: Some(RETENTION_S),
    };
    fs.set_settings(vec![retention]).await.unwrap();
}

/// Two clients write, overwrite and remove files, and close their sessions. A third client reads.
async fn story(processes: &Processes, [first, second, reader]: &[Fs; 3]) -> Result<(), String> {
    shorten_retention(processes, first).await;
    let mut files = Files::new();
    for directory in ["/kept", "/gone", "/gone/below"] {
        first.mkdir(&at(directory), None, false).await.unwrap();
    }
    for number in 0..12 {
        let path = format!("/kept/{number}");
        put(first, &mut files, path, number).await;
        put(second, &mut files, format!("/gone/{number}"), number).await;
        put(first, &mut files, format!("/gone/below/{number}"), number).await;
    }
    for number in (0..12).step_by(3) {
        let path = format!("/kept/{number}");
        first.remove(&at(&path), false).await.unwrap();
        files.remove(&path);
        put(second, &mut files, format!("/kept/{}", number + 1), 99).await;
    }
    let removed = first.remove(&at("/gone"), true).await.unwrap();
    files.retain(|path, _| !path.starts_with("/gone"));
    processes.sleep(Duration::from_secs(RETENTION_S / 2)).await;
    // The removed files can be read at an earlier LSN until the retention time has passed.
    let before = When::Lsn(removed.lsn - 1);
    assert_eq!(read(reader, "/gone/below/7", before).await?, vec![7; BYTES]);
    for fs in [first, second] {
        fs.close().await.unwrap();
    }
    // A unit is down during deletions, and the primary crashes before everything is deleted.
    processes.crash_units(&[1]);
    processes.sleep(MINUTE * 3).await;
    processes.crash_primary().await;
    processes.start_units(&[1]);
    nothing_else_stays(processes, reader, &files).await
}

#[test]
fn deleted_files_give_their_space_back_and_others_keep_it() {
    quiet_with(31, |processes, clients| async move {
        story(&processes, &clients).await.unwrap();
    });
}

/// The checks must detect a build that deletes extents of existing files.
#[test]
fn a_build_that_deletes_neighbours_is_caught() {
    quiet_with(31, |processes, clients| async move {
        processes.delete_neighbours();
        let caught = story(&processes, &clients).await;
        let why = caught.expect_err("nobody noticed");
        assert!(why.starts_with("/kept/"), "{why}");
    });
}

/// A file of one extent that can still be read after its name was removed.
struct Pinned {
    /// Says what needs the extent.
    by: &'static str,
    at: Address,
    when: When,
    extent: (u64, u64),
    byte: u8,
}

impl Pinned {
    /// Stores a file. Later it is read by its path, at the LSN of this moment.
    async fn put(fs: &Fs, path: &str, byte: u8) -> Pinned {
        put(fs, &mut Files::new(), path.into(), byte).await;
        let entry = fs.stat_with_content(&at(path), When::Head).await.unwrap();
        let content = entry.value.content.as_ref().unwrap();
        let id = content.extents[0].extent.unwrap();
        Pinned {
            by: "the history",
            at: at(path),
            when: When::Lsn(entry.value.lsn),
            extent: (id.session, id.counter),
            byte,
        }
    }

    /// Checks that no unit was asked to delete the extent, and that the file has its bytes.
    async fn is_kept(&self, processes: &Processes, fs: &Fs) -> Result<(), String> {
        let by = self.by;
        if processes.deleted().contains(&self.extent) {
            return Err(format!("units were to delete an extent that {by} needs"));
        }
        let failed = |refusal| format!("{by} cannot be read: {refusal:?}");
        let reading = fs.read(&self.at, self.when, None).await.map_err(failed)?;
        match reading.collect().await.map_err(failed)? == vec![self.byte; BYTES] {
            true => Ok(()),
            false => Err(format!("{by} has other bytes")),
        }
    }

    async fn until_deleted(&self, processes: &Processes) -> Result<(), String> {
        for _ in 0..PATIENCE_S / 10 {
            if processes.deleted().contains(&self.extent) {
                return Ok(());
            }
            processes.sleep(Duration::from_secs(10)).await;
        }
        Err(format!("an extent stays that {} no longer needs", self.by))
    }
}

/// Two files are removed, and one of them is held. Each extent must stay while it is needed, and not for ever.
async fn pins(processes: &Processes, [writer, holder, reader]: &[Fs; 3]) -> Result<(), String> {
    shorten_retention(processes, writer).await;
    let past = Pinned::put(writer, "/past", 1).await;
    let held = Pinned::put(writer, "/held", 2).await;
    let inode = holder.hold(&held.at).await.unwrap().inode;
    let held = Pinned {
        by: "a held file",
        at: Address::below(0, inode, "").unwrap(),
        when: When::Head,
        ..held
    };
    // The session of the writer would keep the extents, too.
    writer.close().await.unwrap();
    processes.sleep(Duration::from_secs(RETENTION_S / 6)).await;
    for path in ["/past", "/held"] {
        holder.remove(&at(path), false).await.unwrap();
    }
    processes.sleep(Duration::from_secs(RETENTION_S / 3)).await;
    past.is_kept(processes, reader).await?;
    // After this, the history no longer has the names of both files.
    past.until_deleted(processes).await?;
    processes.sleep(MINUTE * 2).await;
    held.is_kept(processes, holder).await?;
    holder.release(0, inode).await.unwrap();
    held.until_deleted(processes).await
}

#[test]
fn the_history_and_held_files_keep_their_extents() {
    quiet_with(32, |processes, clients| async move {
        pins(&processes, &clients).await.unwrap();
    });
}

/// The first broken build deletes at once. The second waits for the retention, and only overlooks held files.
#[test]
fn a_build_that_collects_without_looking_at_pins_is_caught() {
    for (delay_s, by) in [(0, "the history"), (RETENTION_S + 10, "a held file")] {
        quiet_with(32, |processes, clients| async move {
            processes.collect_without_pins(&clients[2], Duration::from_secs(delay_s));
            let why = pins(&processes, &clients)
                .await
                .expect_err("nobody noticed");
            assert_eq!(
                why,
                format!("units were to delete an extent that {by} needs")
            );
        });
    }
}
