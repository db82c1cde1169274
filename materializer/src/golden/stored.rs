//! Compares the keys and values of rows with their golden bytes.
use super::{
    Sample, attr, attributes, check, cluster, content, contents, done, extent, format_12, group,
    name, posix, sessions,
};
use crate::alone::owner;
use crate::state::{keys, linked, rows, values};
use bytes::Bytes;
use dfs_wire::v1;
use prost::Message;

const VALUES: &str = include_str!("../../tests/golden/v1/values.txt");
const KEYS: &str = include_str!("../../tests/golden/v1/keys.txt");

fn values_of_the_namespace() -> Vec<Sample> {
    let entry = values::EntryValue {
        inode: 3,
        kind: v1::Kind::File as i32,
        attr: Some(attr()),
        content: Some(content()),
        link_target: Bytes::from_static(b"to"),
        chunked_extents: 65,
        ..values::EntryValue::default()
    };
    let own = values::EntryValue {
        links: 2,
        ..entry.clone()
    };
    let directory = values::DirectoryValue {
        mtime_ns: -5,
        children: 6,
        ..values::DirectoryValue::default()
    };
    let chunk = values::ChunkValue {
        extents: vec![extent()],
    };
    let place = values::PlaceValue {
        parent: 2,
        name: name(),
        detached: true,
        is_forgotten: false,
    };
    let hold = values::HoldValue {
        group: 5,
        generation: 1,
        stored_length: 1000,
        made: 8,
        released: 9,
        ..values::HoldValue::default()
    };
    vec![
        ("entry", entry.encode_to_vec()),
        ("entry_linked", linked::name(&entry).encode_to_vec()),
        ("own_linked", own.encode_to_vec()),
        ("directory", directory.encode_to_vec()),
        ("chunk", chunk.encode_to_vec()),
        ("place", place.encode_to_vec()),
        ("hold", hold.encode_to_vec()),
    ]
}

fn agreed(lsn: u64, digest: u64) -> values::AgreedValue {
    values::AgreedValue { lsn, digest }
}

fn values_of_control() -> Vec<Sample> {
    let owner = Some(owner(2));
    let term = values::TermValue { term: 4, owner };
    let order = values::OrderValue { term: 4, frames: 5 };
    let outcome = v1::slot_result::Outcome::Done(v1::Done {
        inode: 3,
        entries: 4,
        ..v1::Done::default()
    });
    let slot = values::SlotValue {
        seq: 8,
        attempt: 2,
        lsn: 5,
        log_time_us: 6,
        result: done(outcome).result,
    };
    let digest = values::DigestValue {
        lsn: 4096,
        digest: 1,
    };
    let counts = values::CountsValue {
        largest_id: 9,
        entries: 8,
    };
    vec![
        ("term", term.encode_to_vec()),
        ("order", order.encode_to_vec()),
        ("slot", slot.encode_to_vec()),
        ("digest", digest.encode_to_vec()),
        ("agreed", agreed(4096, 0).encode_to_vec()),
        ("agreed_on", agreed(4096, 1).encode_to_vec()),
        ("counts", counts.encode_to_vec()),
        (
            "floor",
            values::FloorValue {
                lsn: 300,
                wanted_lsn: 0,
            }
            .encode_to_vec(),
        ),
        ("format", values::FormatValue { format: 2 }.encode_to_vec()),
        ("cluster", cluster().encode_to_vec()),
        ("group", group().encode_to_vec()),
        ("setting", setting(Some(0)).encode_to_vec()),
        ("setting_unset", setting(None).encode_to_vec()),
    ]
}

fn setting(value: Option<u64>) -> values::SettingValue {
    let actor = "who".to_owned();
    values::SettingValue { value, actor }
}

/// FOLD-X4: the digest is computed from these bytes.
#[test]
fn every_value_and_row_is_what_it_always_was() {
    let row = rows::encode(8, 9, b"value");
    let rows = [
        ("row", row.to_vec()),
        ("superseded", rows::superseded(&row, 10).to_vec()),
    ];
    let samples: Vec<Sample> = values_of_the_namespace()
        .into_iter()
        .chain(values_of_control())
        .chain(attributes::values())
        .chain(contents::values())
        .chain(posix::values())
        .chain(sessions::values())
        .chain(format_12::values())
        .chain(rows)
        .collect();
    check(VALUES, &samples);
}

#[test]
fn every_key_is_what_it_always_was() {
    let head = keys::entry(1, 2, &name());
    let id = v1::ExtentId {
        session: 2,
        counter: 300,
    };
    let samples = [
        ("entry", head.clone()),
        ("own", keys::own(1, 3)),
        ("chunk", keys::chunk(1, 3, 64)),
        ("history", keys::history(&head, 8)),
        ("control", keys::control(keys::letter::TERM, &[0])),
        ("nonce", keys::nonce(&[9; 2])),
        ("slot", keys::slot(7, 0, 63)),
        ("hold", keys::hold(&id, 1, 3)),
        ("extent_groups", keys::extent_groups(id.session, id.counter)),
        ("setting", crate::state::setting_key(2)),
    ];
    check(
        KEYS,
        &[samples.to_vec(), format_12::keys_of_rows()].concat(),
    );
}
