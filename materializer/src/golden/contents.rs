//! Samples of records that change a part of a file's content.
use super::{content, extent, name};
use crate::alone::{Alone, inline, path};
use crate::state::content::SPLICED;
use crate::state::extent_groups::PLACED;
use crate::state::values::{
    CopyingValue, EntryValue, ExtentGroupsValue, GroupAt, HoldValue, RemainsValue,
};
use dfs_wire::v1;
use dfs_wire::v1::mutate::Op;
use dfs_wire::v1::mutation::Kind;
use prost::Message;

/// Samples of groups that change, and of extents that leave a group.
pub(super) fn records_of_groups() -> Vec<(&'static str, Kind)> {
    let frozen = v1::GroupFrozen {
        group: 5,
        generation: 2,
    };
    let moved = v1::ExtentsMoved {
        from_group: 5,
        to_group: 6,
        to_generation: 1,
        extents: vec![v1::ExtentRun {
            session: 2,
            first_counter: 300,
            extents: 40,
        }],
    };
    let chosen = v1::UnitsChosen {
        group: 5,
        generation: 1,
        unit_ids: vec![1, 2, 4],
        balances: false,
    };
    let balanced = v1::UnitsChosen {
        balances: true,
        ..chosen.clone()
    };
    let changed = v1::UnitsChanged {
        group: 5,
        generation: 2,
        unit_ids: vec![1, 2, 4],
    };
    [
        ("units_chosen", Kind::UnitsChosen(chosen)),
        ("units_balanced", Kind::UnitsChosen(balanced)),
        ("units_changed", Kind::UnitsChanged(changed)),
        ("group_frozen", Kind::GroupFrozen(frozen)),
        ("extents_moved", Kind::ExtentsMoved(moved)),
    ]
    .into_iter()
    .chain(records_of_conversions())
    .collect()
}

fn records_of_conversions() -> [(&'static str, Kind); 5] {
    let begun = v1::ConversionBegun {
        tree: 1,
        parent: 2,
        name: name(),
        inode: 3,
        path: name(),
        redundancy: Some(v1::Redundancy {
            rule: Some(v1::redundancy::Rule::Replicated(2)),
        }),
        only_copies: true,
        ..v1::ConversionBegun::default()
    };
    let cold = v1::ConversionBegun {
        modified_before_ns: Some(-5),
        ..begun.clone()
    };
    let merge = v1::ConversionBegun {
        inode: 3,
        merges: true,
        ..v1::ConversionBegun::default()
    };
    let ended = |is_cancelled| v1::ConversionEnded {
        begun_lsn: 9,
        is_cancelled,
    };
    [
        ("cold_conversion_begun", Kind::ConversionBegun(cold)),
        ("merge_begun", Kind::ConversionBegun(merge)),
        ("conversion_cancelled", Kind::ConversionEnded(ended(true))),
        ("conversion_begun", Kind::ConversionBegun(begun)),
        ("conversion_ended", Kind::ConversionEnded(ended(false))),
    ]
}

pub(super) fn records() -> Vec<(&'static str, Kind)> {
    let spliced = v1::Spliced {
        tree: 1,
        parent: 2,
        name: name(),
        inode: 3,
        offset: 300,
        length: 400,
        content: Some(content()),
        size: 1200,
        crc32c: 8,
        mtime_ns: Some(-3),
        keeps_bytes: false,
    };
    let replaced = v1::ContentSet {
        tree: 1,
        parent: 2,
        name: name(),
        inode: 3,
        content: Some(content()),
        content_id: 9,
        source: None,
    };
    let source = v1::ContentSource {
        tree: 1,
        content_id: 8,
        lsn: 300,
        bytes: 6400,
        extents: 640,
    };
    let copied_from = v1::ContentSet {
        source: Some(source),
        ..replaced.clone()
    };
    let released = v1::ContentReleased {
        tree: 1,
        content_id: 9,
    };
    let copied = v1::ContentCopied {
        tree: 1,
        content_id: 9,
    };
    let mut records = vec![
        ("spliced", Kind::Spliced(spliced)),
        ("content_set_with_an_id", Kind::ContentSet(replaced)),
        ("content_released", Kind::ContentReleased(released)),
        ("content_set_from", Kind::ContentSet(copied_from)),
        ("content_copied", Kind::ContentCopied(copied)),
    ];
    records.extend(garbage());
    records
}

fn garbage() -> [(&'static str, Kind); 2] {
    let run = v1::ExtentRun {
        session: 2,
        first_counter: 300,
        extents: 40,
    };
    let reaped = v1::ExtentsReaped {
        extents: vec![run],
        with_snapshots: true,
    };
    let ended = v1::DirectoryEnded { tree: 1, inode: 3 };
    [
        ("extents_reaped", Kind::ExtentsReaped(reaped)),
        ("directory_ended", Kind::DirectoryEnded(ended)),
    ]
}

pub(super) fn values() -> Vec<(&'static str, Vec<u8>)> {
    let entry = EntryValue {
        inode: 3,
        content_id: 9,
        ..EntryValue::default()
    };
    let hold = HoldValue {
        made: 8,
        further: 1,
        ..HoldValue::default()
    };
    let remains = RemainsValue {
        since: 8,
        is_forgotten: false,
    };
    let copying = CopyingValue {
        source: Some(v1::ContentSource {
            content_id: 8,
            lsn: 300,
            ..v1::ContentSource::default()
        }),
        copied_bytes: 6400,
        since: 301,
        since_log_time_us: 9,
    };
    let groups = [0, 5, 5, 5, 6, 5].map(|group| GroupAt {
        group,
        generation: u32::from(group > 0),
    });
    let groups = ExtentGroupsValue::encode_runs(&groups);
    let frozen = v1::Group {
        frozen: true,
        ..v1::Group::default()
    };
    let changing = v1::Group {
        next_unit_ids: vec![1, 2, 4],
        chosen_lsn: 7,
        changed_lsn: 6,
        ..v1::Group::default()
    };
    let balancing = v1::Group {
        balances: true,
        ..changing.clone()
    };
    let compressed = v1::ExtentRef {
        codec: v1::Codec::Lz4 as i32,
        storage_class: 1,
        whole_length: 2000,
        whole_crc32c: 0x0403_0201,
        ..extent()
    };
    vec![
        ("compressed_extent", compressed.encode_to_vec()),
        ("group_that_changes", changing.encode_to_vec()),
        ("group_that_balances", balancing.encode_to_vec()),
        ("extent_groups", groups.encode_to_vec()),
        ("group_that_is_frozen", frozen.encode_to_vec()),
        ("entry_with_a_content_id", entry.encode_to_vec()),
        ("hold_of_two_places", hold.encode_to_vec()),
        ("remains", remains.encode_to_vec()),
        ("copying", copying.encode_to_vec()),
    ]
}

fn append(alone: &mut Alone, at: &str, content: v1::Content) {
    let (path, content) = (path(at), Some(content));
    let append = v1::Append {
        path,
        content,
        if_size: None,
    };
    alone.act(Op::Append(append)).unwrap();
}

fn splice(alone: &mut Alone, offset: u64, length: u64, counters: std::ops::Range<u64>) {
    let extents: Vec<_> = counters.map(|counter| alone.extent(counter, 10)).collect();
    let splice = v1::Splice {
        path: path("extents"),
        offset,
        length,
        content: Some(v1::Content {
            size: extents.len() as u64 * 10,
            extents,
            ..v1::Content::default()
        }),
        if_extents: Vec::new(),
    };
    alone.act(Op::Splice(splice)).unwrap();
}

pub(super) fn story_of_splices() -> u64 {
    story(SPLICED)
}

pub(super) fn story_of_extent_groups() -> u64 {
    story(PLACED)
}

/// Appends enough extents to fill every kind of row and begin the next one. Then divides extents, ends rows, and
/// releases the extents. Returns the digest.
fn story(format: u32) -> u64 {
    let mut alone = Alone::in_format(format);
    for at in ["bytes", "extents"] {
        let mode = v1::CommitMode::Create as i32;
        let (path, content) = (path(at), Some(v1::Content::default()));
        let commit = v1::Commit {
            path,
            content,
            mode,
            ..v1::Commit::default()
        };
        alone.act(Op::Commit(commit)).unwrap();
    }
    append(&mut alone, "bytes", inline(b"one"));
    append(&mut alone, "bytes", inline(b"two"));
    for counter in 1..100 {
        let added = v1::Content {
            size: 10,
            crc32c: 9,
            extents: vec![alone.extent(counter, 10)],
            ..v1::Content::default()
        };
        append(&mut alone, "extents", added);
    }
    splice(&mut alone, 25, 20, 100..102);
    splice(&mut alone, 605, 90, 102..111);
    splice(&mut alone, 20, 10, 111..112);
    splice(&mut alone, 700, 500, 0..0);
    splice(&mut alone, 700, 0, 112..250);
    let truncate = v1::Truncate {
        path: path("extents"),
        size: 0,
    };
    alone.act(Op::Truncate(truncate)).unwrap();
    while alone.release() {}
    alone.snapshot().stamp.digest
}
