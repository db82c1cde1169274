//! Tests rings on a simulated disk: wrong keys, damage, and power losses during a rotation.
use super::{KEY_FILES, KeyError, KeyRing, MasterKeys, Vault, read_ring};
use dfs_env::sim::{SimDisk, SimWorld};
use dfs_env::{Disk, DiskFailure};
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

const DIR: &str = "log";

/// Returns one key for each digit.
fn masters(digits: &str) -> MasterKeys {
    let keys = digits.chars().map(|digit| digit.to_string().repeat(64));
    MasterKeys::parse(&keys.collect::<Vec<_>>().join("\n")).expect("keys")
}

async fn unlock(vault: &Vault, disk: &Arc<dyn Disk>) -> io::Result<KeyRing> {
    let ring = vault.unlock(Path::new(DIR), disk, false).await?;
    Ok(ring.expect("encryption is on"))
}

fn reason<T>(result: io::Result<T>) -> KeyError {
    let error = result.map(drop).expect_err("it is refused");
    assert_eq!(DiskFailure::of(&error), DiskFailure::Unavailable);
    KeyError::behind(&error).expect("a key is missing").clone()
}

fn seal(ring: &KeyRing) -> Vec<u8> {
    ring.new_data_key().seal(7, b"here", &[&b"data"[..]])
}

fn opens(ring: &KeyRing, sealed: &[u8]) -> bool {
    let key = ring.data_key(sealed);
    key.is_ok_and(|key| key.open(7, b"here", sealed) == Some(b"data".to_vec()))
}

#[test]
fn the_text_of_keys_is_checked_and_never_shown() {
    let (one, two) = (MasterKeys::generate(), MasterKeys::generate());
    let keys = MasterKeys::parse(&format!("# keys\n{one} # new\n\n{two},")).expect("two");
    assert_eq!(keys.ids().len(), 2);
    assert!(!format!("{keys:?}").contains(&one));
    let why = MasterKeys::parse(&format!("{one}\n{}", &two[2..])).expect_err("too short");
    assert_eq!(why, "line 2 is no key of 64 hex digits");
    assert!(MasterKeys::parse("# nothing\n").is_err());
    assert!(MasterKeys::parse(&format!("\u{feff}{one}\r\n")).is_ok());
}

#[test]
fn a_file_of_keys_may_be_utf_16_but_not_binary() {
    let key = MasterKeys::generate();
    let text = format!("\u{feff}# keys\r\n{key}\r\n");
    let wide: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
    let ids = MasterKeys::parse(&key).expect("a key").ids();
    assert_eq!(MasterKeys::decode(&wide).expect("a key").ids(), ids);
    let why = MasterKeys::decode(b"# keys\n\xfc").expect_err("binary");
    assert_eq!(why, "line 2 is neither UTF-8 nor UTF-16");
}

#[test]
fn a_piece_opens_only_at_its_place() {
    let ring = KeyRing::new(crate::Secret::random());
    let sealed = seal(&ring);
    assert!(opens(&ring, &sealed));
    assert_ne!(sealed, seal(&ring));
    let key = ring.data_key(&sealed).expect("known");
    assert_eq!(key.open(8, b"here", &sealed), None);
    assert_eq!(key.open(7, b"there", &sealed), None);
    for at in 0..sealed.len() {
        let mut changed = sealed.clone();
        changed[at] ^= 1;
        assert!(!opens(&ring, &changed) && !opens(&ring, &sealed[..at]));
    }
}

#[test]
fn a_missing_key_is_named_and_one_damaged_file_is_repaired() {
    SimWorld::run(1, |_| async {
        let platter = SimDisk::new(1);
        let (disk, vault) = (platter.open_disk(), Vault::new(masters("a")));
        let lost = vault.unlock(Path::new(DIR), &disk, true).await;
        assert_eq!(reason(lost), KeyError::RingIsLost);
        assert!(platter.files().is_empty());
        let sealed = seal(&unlock(&vault, &disk).await.expect("a new ring"));

        assert_eq!(reason(read_ring(&*disk, None).await), KeyError::NoMasterKey);
        let wrong = KeyError::WrongMasterKey {
            needed: masters("a").current_id(),
            given: masters("b").ids(),
        };
        let other = Vault::new(masters("b"));
        assert_eq!(reason(unlock(&other, &disk).await), wrong);

        for name in KEY_FILES {
            platter.flip_bit(name, 50, 1);
            let ring = unlock(&vault, &disk).await.expect("the other is intact");
            assert!(opens(&ring, &sealed));
        }
        for name in KEY_FILES {
            platter.flip_bit(name, 50, 1);
        }
        let restarted = Vault::new(masters("a"));
        assert_eq!(
            reason(unlock(&restarted, &disk).await),
            KeyError::RingIsLost
        );
    });
}

async fn rotate(vault: &Vault, to: &str) {
    vault.set_masters(masters(to));
    let unlocked = vault.unlocked(Path::new(DIR)).expect("it is open");
    unlocked.rotate(&masters(to)).await.expect("rotated");
}

async fn stored(disk: &Arc<dyn Disk>, master: &str) -> KeyRing {
    let ring = read_ring(&**disk, Some(&masters(master))).await;
    ring.expect("the master key fits").expect("a ring")
}

#[test]
fn a_directory_that_has_missed_a_rotation_opens_with_its_former_master_key() {
    SimWorld::run(1, |_| async {
        let (disk, vault) = (SimDisk::new(1).open_disk(), Vault::new(masters("a")));
        let sealed = seal(&unlock(&vault, &disk).await.expect("a new ring"));
        for lost_and_replaced in ["b", "c"] {
            vault.set_masters(masters(lost_and_replaced));
        }
        assert_eq!(vault.masters().expect("keys").ids(), masters("c").ids());
        unlock(&vault, &disk).await.expect("the first key is kept");
        rotate(&vault, "c").await;
        assert!(opens(&stored(&disk, "c").await, &sealed));
    });
}

#[test]
fn a_directory_that_is_opened_again_gets_its_lost_keys_back() {
    SimWorld::run(1, |_| async {
        let (disk, vault) = (SimDisk::new(1).open_disk(), Vault::new(masters("a")));
        let ring = unlock(&vault, &disk).await.expect("a new ring");
        let before = seal(&ring);
        let outdated = disk.read_small(KEY_FILES[0]).await.expect("read");
        rotate(&vault, "b").await;
        let after = seal(&ring);
        // The files are outdated, damaged, or missing.
        for text in [outdated, Some("damaged".into()), None] {
            let disk = SimDisk::new(1).open_disk();
            for (name, text) in KEY_FILES.into_iter().zip(text.iter().cycle()) {
                disk.replace_small(name, text.clone())
                    .await
                    .expect("written");
            }
            let former_bytes = ring.expose().len();
            let opened = vault.unlock(Path::new(DIR), &disk, true).await;
            let opened = opened.expect("the vault has the keys").expect("a ring");
            assert!(opened.expose().len() > former_bytes, "no key was added");
            for ring in [opened, stored(&disk, "b").await] {
                assert!(opens(&ring, &before) && opens(&ring, &after));
            }
        }
    });
}

#[test]
fn a_directory_in_the_place_of_another_one_keeps_its_own_keys() {
    SimWorld::run(1, |_| async {
        let (disk, vault) = (SimDisk::new(1).open_disk(), Vault::new(masters("a")));
        let own = seal(&unlock(&vault, &disk).await.expect("a new ring"));
        let (disk, other) = (SimDisk::new(2).open_disk(), Vault::new(masters("a")));
        let foreign = seal(&unlock(&other, &disk).await.expect("a new ring"));
        unlock(&vault, &disk).await.expect("the master key fits");
        let ring = stored(&disk, "a").await;
        assert!(!opens(&ring, &own) && opens(&ring, &foreign));
    });
}

#[test]
fn a_directory_gets_its_lost_keys_back_after_another_one_was_in_its_place() {
    for is_outdated in [false, true] {
        SimWorld::run(1, |_| async move {
            let (disk, vault) = (SimDisk::new(1).open_disk(), Vault::new(masters("a")));
            let ring = unlock(&vault, &disk).await.expect("a new ring");
            let outdated = disk.read_small(KEY_FILES[0]).await.expect("read");
            rotate(&vault, "b").await;
            let own = seal(&ring);
            let other = SimDisk::new(2).open_disk();
            let foreign = seal(&unlock(&vault, &other).await.expect("a new ring"));

            let text = outdated.filter(|_| is_outdated);
            for (disk, sealed, text) in [(disk, own, text), (other, foreign, None)] {
                for name in KEY_FILES {
                    let text = text.clone().unwrap_or("damaged".into());
                    disk.replace_small(name, text).await.expect("written");
                }
                let opened = vault.unlock(Path::new(DIR), &disk, true).await;
                opened.expect("the vault has the keys");
                assert!(opens(&stored(&disk, "b").await, &sealed));
            }
        });
    }
}

#[test]
fn a_power_loss_during_a_rotation_loses_no_key() {
    for seed in 0..40 {
        SimWorld::run(seed, |world| async move {
            let platter = SimDisk::new(seed);
            platter.set_sync_us(500, 2000);
            let (disk, vault) = (platter.open_disk(), Vault::new(masters("a")));
            let ring = unlock(&vault, &disk).await.expect("a new ring");
            let before = seal(&ring);
            let unlocked = vault.unlocked(Path::new(DIR)).expect("it is open");
            let (both, env) = (masters("ba"), dfs_env::current());
            let until = Duration::from_micros(world.below(8000));
            let _ = env.timeout(until, unlocked.rotate(&both)).await;
            let after = seal(&ring);
            platter.power_loss();

            let (disk, vault) = (platter.open_disk(), Vault::new(both.clone()));
            unlock(&vault, &disk).await.expect("one of the two fits");
            let unlocked = vault.unlocked(Path::new(DIR)).expect("it is open");
            unlocked.rotate(&both).await.expect("rotated");
            let wrapping = unlocked.wrapping().await.expect("read");
            assert!(wrapping.is_whole && wrapping.masters == masters("b").ids());
            let new = read_ring(&*disk, Some(&masters("b"))).await;
            let new = new.expect("the new key is enough").expect("a ring");
            assert!(opens(&new, &before) && opens(&new, &after), "seed {seed}");
            assert_ne!(seal(&new)[..8], before[..8], "new data gets a new key");
        });
    }
}
