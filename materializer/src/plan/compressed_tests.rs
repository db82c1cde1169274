//! Tests compressed extents: when they are accepted, and how clients see them that do not know their codec.
use crate::alone::{Alone, make, op, path, put};
use crate::plan::Unplanned;
use crate::read;
use dfs_wire::compression::{ATTRIBUTE, KNOWN};
use dfs_wire::format::{COMPRESSED, FORMAT};
use dfs_wire::frame::crc32c;
use dfs_wire::v1::mutate::Op;
use dfs_wire::v1::{Codec, ExtentRef};
use dfs_wire::{Code, v1};

/// Returns an extent of these bytes, as if they took 5 bytes less when they are stored.
fn compressed(alone: &Alone, counter: u64, bytes: &[u8]) -> ExtentRef {
    let length = bytes.len() as u32;
    ExtentRef {
        length,
        codec: Codec::Zstd as i32,
        whole_length: length,
        whole_crc32c: crc32c(bytes),
        ..alone.extent(counter, length - 5)
    }
}

fn of(extents: &[ExtentRef], bytes: &[u8]) -> v1::Content {
    v1::Content {
        size: bytes.len() as u64,
        crc32c: crc32c(bytes),
        extents: extents.to_vec(),
        ..v1::Content::default()
    }
}

fn code(alone: &mut Alone, request: Op) -> Option<Code> {
    match alone.plan(&op(request), None, None) {
        Err(Unplanned::Refused(refusal)) => Some(refusal.code()),
        _ => None,
    }
}

/// Returns the extents of `f` as a client sees them that decodes codecs up to this one.
fn seen(alone: &Alone, codecs: u32) -> Vec<ExtentRef> {
    let request = v1::StatRequest {
        path: path("f"),
        with_content: true,
        codecs,
        ..v1::StatRequest::default()
    };
    let entry = read::answer_stat(alone.head(), &request).unwrap();
    entry.content.unwrap().extents
}

#[test]
fn compressed_extents_need_a_format_that_every_process_understands() {
    let mut alone = Alone::in_format(COMPRESSED - 1);
    let set = |value: &'static str| {
        Op::SetXattr(v1::SetXattr {
            path: path("d"),
            set: vec![v1::Xattr {
                name: ATTRIBUTE.into(),
                value: value.into(),
            }],
            remove: Vec::new(),
        })
    };
    alone.act(make("d")).unwrap();
    let bytes = b"twenty bytes or more";
    let extent = compressed(&alone, 1, bytes);
    let file = |extent| put("f", of(&[extent], bytes));
    assert_eq!(code(&mut alone, file(extent)), Some(Code::State));
    assert_eq!(code(&mut alone, set("zstd")), Some(Code::State));
    alone.raise_format(FORMAT);
    for wrong in [
        ExtentRef {
            codec: 99,
            ..extent
        },
        ExtentRef {
            storage_class: 1,
            ..extent
        },
        ExtentRef { skip: 1, ..extent },
        ExtentRef {
            stored_length: 0,
            ..extent
        },
        ExtentRef { codec: 0, ..extent },
        extent.for_client(0),
    ] {
        assert_eq!(
            code(&mut alone, file(wrong)),
            Some(Code::Invalid),
            "{wrong:?}"
        );
    }
    assert_eq!(code(&mut alone, set("gzip")), Some(Code::Invalid));
    assert_eq!(code(&mut alone, set("lz4")), None);
    alone.act(file(extent)).unwrap();
}

/// A client of an older release stores short extents again, and names those that it has seen.
#[test]
fn a_client_without_the_codec_sees_and_exchanges_plain_extents() {
    let mut alone = Alone::in_format(FORMAT);
    let bytes = b"some bytes in a file with two extents";
    let extents = [
        compressed(&alone, 1, &bytes[..20]),
        compressed(&alone, 2, &bytes[20..]),
    ];
    alone.act(put("f", of(&extents, bytes))).unwrap();
    assert_eq!(seen(&alone, KNOWN), extents);
    let plain = seen(&alone, 0);
    for (plain, extent) in plain.iter().zip(&extents) {
        assert_eq!(plain.codec(), Codec::None);
        assert_eq!(plain.crc32c, extent.whole_crc32c);
        assert_eq!((plain.skip, plain.length), (0, plain.stored_length));
        let id = plain.extent.unwrap();
        assert_eq!(id.to_decode(), extent.extent);
    }
    let joined = ExtentRef {
        crc32c: crc32c(bytes),
        ..alone.extent(3, bytes.len() as u32)
    };
    let exchange = |if_extents: &[ExtentRef]| {
        Op::Splice(v1::Splice {
            path: path("f"),
            offset: 20,
            length: 17,
            content: Some(of(
                &[ExtentRef {
                    skip: 20,
                    length: 17,
                    ..joined
                }],
                &bytes[20..],
            )),
            if_extents: if_extents.to_vec(),
        })
    };
    assert_eq!(
        code(&mut alone, exchange(&plain[..1])),
        Some(Code::Conflict)
    );
    alone.act(exchange(&plain[1..])).unwrap();
    let after = alone.stat("f").unwrap();
    assert_eq!(
        after.crc32c,
        crc32c(bytes),
        "the checksum of the whole stays known"
    );
}

#[test]
fn directories_inherit_the_codec() {
    let mut alone = Alone::in_format(COMPRESSED - 1);
    for directory in ["a", "a/b", "a/b/c"] {
        alone.act(make(directory)).unwrap();
    }
    let compression = |alone: &Alone, at: &str| {
        let request = v1::StatRequest {
            path: path(at),
            with_policy: true,
            with_xattrs: true,
            ..v1::StatRequest::default()
        };
        let entry = read::answer_stat(alone.head(), &request).unwrap();
        assert!(entry.xattrs.is_empty());
        assert_eq!(entry.was_history_never_off, at.is_empty());
        entry.compression.map(|it| (it.codec(), it.above))
    };
    assert_eq!(compression(&alone, "a/b"), None);
    alone.raise_format(FORMAT);
    assert_eq!(compression(&alone, "a/b"), Some((Codec::None, None)));
    for (directory, codec) in [("a", "zstd"), ("a/b", "none")] {
        let value = codec.into();
        let set = v1::SetXattr {
            path: path(directory),
            set: vec![v1::Xattr {
                name: ATTRIBUTE.into(),
                value,
            }],
            remove: Vec::new(),
        };
        alone.act(Op::SetXattr(set)).unwrap();
    }
    assert_eq!(compression(&alone, ""), Some((Codec::None, None)));
    assert_eq!(compression(&alone, "a"), Some((Codec::Zstd, Some(0))));
    assert_eq!(compression(&alone, "a/b/c"), Some((Codec::None, Some(1))));
}
