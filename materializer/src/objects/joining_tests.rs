//! Tests uploads whose extents are joined in several steps (FOLD-O4).
use super::tests::{Rig, request};
use crate::alone::{Alone, make, path};
use dfs_wire::v1::change_object::Change;
use dfs_wire::v1::mutate::Op;
use dfs_wire::v1::object_request::Wanted;
use dfs_wire::v1::put_object::Source;
use dfs_wire::{Code, format, v1};
use std::ops::Range;

const EXTENT_BYTES: u32 = 10;

/// An upload of the key `k`, which has the object `old`.
struct Upload {
    rig: Rig,
    number: u64,
}

impl Upload {
    /// Its parts have the extents 1 to 700: in an entry, in the rows of several steps, none, and in a few rows.
    fn new(quota_bytes: u64) -> Upload {
        let mut alone = Alone::in_format(format::FORMAT);
        alone.act(make("/b")).unwrap();
        let quota = v1::QuotaChange {
            bytes_max: Some(quota_bytes),
            entries_max: None,
        };
        let rules = v1::ChangeRules {
            path: path("/b"),
            change: Some(v1::change_rules::Change::Quota(quota)),
        };
        alone.act(Op::ChangeRules(Box::new(rules))).unwrap();
        let mut rig = Rig { alone };
        rig.put("k", "old");
        let number = rig.begin_upload("k");
        let mut upload = Upload { rig, number };
        for (number, counters) in [(1, 1..31), (2, 31..601), (3, 0..0), (4, 601..701)] {
            upload.put_part(number, counters);
        }
        upload
    }

    fn put_part(&mut self, number: u32, counters: Range<u64>) {
        let extent = |counter| self.rig.alone.extent(counter, EXTENT_BYTES);
        let extents: Vec<_> = counters.map(extent).collect();
        let content = Some(v1::Content {
            size: extents.len() as u64 * u64::from(EXTENT_BYTES),
            extents,
            ..v1::Content::default()
        });
        let part = v1::PutPart {
            upload: self.number,
            number,
            etag: "part".to_owned(),
            ..v1::PutPart::default()
        };
        let part = request("k", Change::PutPart(part));
        let part = v1::ChangeObject { content, ..part };
        self.rig.change(part).unwrap();
    }

    /// Returns the bytes that are joined so far, or `None` if the object is made.
    fn step(&mut self, numbers: &[u32]) -> Result<Option<u64>, Code> {
        let parts = numbers.iter().map(|number| v1::UploadedPart {
            number: *number,
            etag: "part".to_owned(),
        });
        let put = v1::PutObject {
            etag: "new".to_owned(),
            source: Some(Source::PartsOf(v1::UploadedParts {
                upload: self.number,
                parts: parts.collect(),
                may_take_steps: true,
            })),
            ..v1::PutObject::default()
        };
        let done = self.rig.change(request("k", Change::Put(put)))?;
        Ok(done.is_unfinished.then_some(done.number))
    }

    /// Returns the number of steps. Each must advance, and must leave the old object in place.
    fn complete(&mut self, numbers: &[u32]) -> usize {
        let (mut steps, mut before) = (0, 0);
        while let Some(joined_bytes) = self.step(numbers).unwrap() {
            assert!(joined_bytes > before);
            assert_eq!(self.rig.etag("k", None).unwrap().unwrap(), "eold");
            (steps, before) = (steps + 1, joined_bytes);
        }
        assert_eq!(self.rig.etag("k", None).unwrap().unwrap(), "new");
        steps
    }

    fn counters(&self, at: &str) -> Vec<u64> {
        let (head, at) = (self.rig.alone.head(), path(at).unwrap());
        let content = crate::read::stat(head, &at, true).unwrap().content.unwrap();
        let bytes = content.extents.len() as u64 * u64::from(EXTENT_BYTES);
        assert_eq!(content.size, bytes);
        let ids = content.extents.iter().map(|it| it.extent.unwrap());
        ids.map(|id| id.counter).collect()
    }
}

#[test]
fn a_large_upload_is_joined_in_steps_and_appears_at_once() {
    // The quota has room for the parts only once.
    let mut upload = Upload::new(8000);
    assert!(upload.complete(&[1, 2, 3, 4]) >= 3);
    assert_eq!(upload.rig.tree("/b"), ["/b/k"]);
    let all: Vec<u64> = (1..701).collect();
    assert_eq!(upload.counters("/b/k"), all);
    while upload.rig.alone.release() {}
    assert_eq!(upload.counters("/b/k"), all);
}

#[test]
fn steps_begin_again_for_other_parts() {
    let mut upload = Upload::new(100_000);
    assert_eq!(upload.step(&[2, 2]), Err(Code::Invalid));
    assert!(upload.step(&[2, 4]).unwrap().is_some());
    assert!(upload.step(&[1, 2]).unwrap().is_some());
    let asked = v1::ListParts {
        upload: upload.number,
        after: 0,
        limit: 10,
    };
    let page = upload.rig.ask("k", Wanted::Parts(asked)).unwrap();
    let listed: Vec<u64> = page.objects[1..].iter().map(|it| it.order).collect();
    assert_eq!(listed, [1, 2, 3, 4]);
    // This part has the same ETag and the same size as the one that was collected.
    upload.put_part(1, 801..831);
    upload.complete(&[1, 2]);
    let all: Vec<u64> = (801..831).chain(31..601).collect();
    assert_eq!(upload.counters("/b/k"), all);

    while upload.rig.alone.release() {}
    let copied = v1::CopiedObject {
        bucket: "/b".into(),
        key: "k".to_owned(),
        version: None,
        etag: "new".to_owned(),
    };
    let put = v1::PutObject {
        source: Some(Source::CopyOf(copied)),
        ..v1::PutObject::default()
    };
    let copy = request("copy", Change::Put(put));
    upload.rig.change(copy).unwrap();
    assert_eq!(upload.counters("/b/copy"), all);
}
