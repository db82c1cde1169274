//! Tests the promises about how appended bytes are stored, and when they are refused.
use super::{LARGE, SEED, append, at, filled, put};
use dfs_fs::{Address, AppendOptions, Code, When, source_of, v1};
use dfs_sim::quiet_with;
use std::time::Duration;

/// Appended bytes get the redundancy and the compression of the last extents of the file. A write of the whole file uses the present policies of its directory.
#[test]
fn appended_bytes_are_stored_like_the_rest() {
    quiet_with(SEED, |processes, [writer, other, _]| async move {
        processes.until_newest_format().await;
        let is_stored_as = async |copies: usize, codec: v1::Codec| {
            let stretches = other.locate(&at("/d/f"), When::Head).await.unwrap().value;
            assert!(!stretches.is_empty());
            stretches.iter().all(|stretch| {
                let units = &stretch.group.as_ref().unwrap().unit_ids;
                units.len() == copies && stretch.extent.codec() == codec
            })
        };
        writer.mkdir(&at("/d"), None, false).await.unwrap();
        for (copies, codec) in [(3, v1::Codec::Zstd), (2, v1::Codec::None)] {
            let policy = v1::Redundancy::by_name(&format!("replicated-{copies}")).unwrap();
            writer.set_policy(&at("/d"), Some(&policy)).await.unwrap();
            writer
                .set_compression(&at("/d"), Some(codec))
                .await
                .unwrap();
            if copies == 3 {
                put(&writer, "/d/f", filled(1, LARGE)).await.unwrap();
            }
            processes.sleep(Duration::from_secs(1)).await; // policies apply everywhere within a second
            append(&other, "/d/f", filled(2, LARGE)).await.unwrap();
            assert!(is_stored_as(3, v1::Codec::Zstd).await);
        }
        put(&writer, "/d/f", filled(3, LARGE)).await.unwrap();
        assert!(is_stored_as(2, v1::Codec::None).await);
    });
}

/// An empty file, and one whose bytes are in its record, has no extents: an append uses the present policies of its directory. If the last extents of a file were incompressible, appended bytes are not compressed either.
#[test]
fn the_last_extents_or_the_directory_decide() {
    quiet_with(SEED, |processes, [writer, other, _]| async move {
        processes.until_newest_format().await;
        let (directory, zstd) = (at("/d"), v1::Codec::Zstd);
        writer.mkdir(&directory, None, false).await.unwrap();
        put(&writer, "/d/empty", "").await.unwrap();
        put(&writer, "/d/inline", "bytes").await.unwrap();
        let policy = v1::Redundancy::by_name("replicated-2").unwrap();
        writer.set_policy(&directory, Some(&policy)).await.unwrap();
        writer
            .set_compression(&directory, Some(zstd))
            .await
            .unwrap();
        processes.sleep(Duration::from_secs(1)).await; // policies apply everywhere within a second
        let noise = (0..LARGE / 8).flat_map(|_| writer.env().random_u64().to_le_bytes());
        let noise: Vec<u8> = noise.collect();
        put(&writer, "/d/noise", noise).await.unwrap();
        for (path, codec) in [
            ("/d/empty", zstd),
            ("/d/inline", zstd),
            ("/d/noise", v1::Codec::None),
        ] {
            append(&other, path, filled(1, LARGE)).await.unwrap();
            let stretches = other.locate(&at(path), When::Head).await.unwrap().value;
            let last = stretches.last().unwrap();
            let copies = last.group.as_ref().unwrap().unit_ids.len();
            assert_eq!((copies, last.extent.codec()), (2, codec), "{path}");
        }
    });
}

/// A file that ends with a long hole keeps its redundancy. A file without a name uses the policies of the directory in which this client has made it.
#[test]
fn sparse_and_unnamed_files_get_their_redundancy() {
    quiet_with(SEED, |processes, [fs, ..]| async move {
        processes.until_newest_format().await;
        let (directory, sparse) = (at("/d"), at("/sparse"));
        let policy = v1::Redundancy::by_name("replicated-2").unwrap();
        fs.mkdir(&directory, None, false).await.unwrap();
        fs.set_policy(&directory, Some(&policy)).await.unwrap();
        put(&fs, "/d/f", filled(1, LARGE)).await.unwrap();
        fs.rename(&at("/d/f"), &sparse, true).await.unwrap();
        Box::pin(fs.truncate(&sparse, 1 << 40)).await.unwrap();
        let made = fs
            .make_unnamed(&directory, v1::Attr::default())
            .await
            .unwrap();
        for file in [sparse, Address::below(0, made.inode, "").unwrap()] {
            let bytes = source_of(filled(2, LARGE));
            Box::pin(fs.append(&file, bytes, AppendOptions::default()))
                .await
                .unwrap();
            let entry = fs.stat(&file, When::Head).await.unwrap();
            let found = fs.redundancy_of(&file, When::Head, &entry).await.unwrap();
            assert_eq!(found, Some(policy), "{file}");
        }
    });
}

/// Safe mode refuses appends and truncates, and their dry runs. If few bytes are appended, the refusal names the file.
#[test]
fn safe_mode_refuses_appends_and_truncates() {
    quiet_with(SEED, |processes, [writer, other, _]| async move {
        processes.until_newest_format().await;
        put(&writer, "/inline", "bytes").await.unwrap();
        put(&writer, "/large", filled(1, LARGE)).await.unwrap();
        writer.set_safe_mode(true).await.unwrap();
        for path in ["/inline", "/large"] {
            for fs in [other.with_dry_run(true), other.with_dry_run(false)] {
                let appended = append(&fs, path, "more").await;
                let truncated = fs.truncate(&at(path), 2 * LARGE as u64).await;
                for (verb, done) in [("append to", appended), ("truncate", truncated)] {
                    let refusal = done.unwrap_err();
                    assert_eq!(refusal.code(), Code::State);
                    assert_eq!(refusal.state_cause(), v1::StateCause::SafeMode);
                    assert_eq!(refusal.get().what, format!("{verb} {path}"));
                }
            }
        }
        writer.set_safe_mode(false).await.unwrap();
        let once = AppendOptions {
            one_record: true,
            ..AppendOptions::default()
        };
        let mixed = other.append(&at("/large"), source_of("more"), once).await;
        assert_eq!(
            mixed.unwrap_err().state_cause(),
            v1::StateCause::NeedsExtents
        );
    });
}
