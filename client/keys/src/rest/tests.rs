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
        assert_eq!(reason(unlock(&vault, &disk).await), KeyError::RingIsLost);
    });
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
