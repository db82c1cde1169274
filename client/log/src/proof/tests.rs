//! Tests checkpoints and proofs. `golden.txt` was made by another program, from the description in deploy/docs/proofs.md.
use std::ops::Range;

use bytes::Bytes;
use dfs_keys::{Secret, Signer, sha256};
use dfs_wire::v1;

use super::{Checkpoint, Effect, Effects, Leaf, Proof, Statement, Unsigned, tree};

const GOLDEN: &str = include_str!("golden.txt");
/// A tick by the user "ada".
const RECORD: Bytes = Bytes::from_static(b"\x0a\x02\x3a\x00\x12\x03ada");

fn signer(byte: u8) -> Signer {
    Signer::new(&Secret::from_bytes([byte; 32]))
}

fn leaves(lsns: Range<u64>) -> Vec<Leaf> {
    let leaf = |lsn| Leaf {
        lsn,
        log_time_us: 1_800_000_000_000_000 + lsn,
        record_hash: sha256(&RECORD),
    };
    lsns.map(leaf).collect()
}

/// The record at LSN 2 is void.
fn effects() -> Effects {
    let void = v1::VoidRun {
        first_lsn: 2,
        records: 1,
    };
    Effects {
        known_from_lsn: 1,
        voids: vec![void],
    }
}

fn sign(lsns: Range<u64>, previous: Option<&Statement>) -> Checkpoint {
    let unsigned = Unsigned {
        cluster_id: &[0x11; 16],
        previous,
        leaves: &leaves(lsns),
        effects: effects(),
    };
    unsigned.sign(&signer(7)).expect("there are records")
}

#[test]
fn a_proof_has_the_documented_bytes() {
    let proof = sign(1..6, None).prove(&leaves(3..4), 3, RECORD).unwrap();
    assert_eq!(proof.to_string(), GOLDEN);
    assert_eq!(Proof::parse(GOLDEN).as_ref(), Some(&proof));
    let from_windows = GOLDEN.replace('\n', "\r\n");
    assert_eq!(Proof::parse(&from_windows).as_ref(), Some(&proof));
    assert_eq!(proof.check(&[signer(7).public_key()]), Ok(()));
    assert!(proof.check(&[signer(8).public_key()]).is_err());
}

#[test]
fn a_proof_with_any_changed_byte_is_refused() {
    let trusted = [signer(7).public_key()];
    for at in 0..GOLDEN.len() {
        let mut changed = GOLDEN.as_bytes().to_vec();
        changed[at] ^= 1;
        let proof = Proof::parse(std::str::from_utf8(&changed).unwrap());
        assert!(proof.is_none_or(|it| it.check(&trusted).is_err()), "{at}");
    }
    let void = Proof::parse(&GOLDEN.replace("applied", "void")).unwrap();
    assert!(void.check(&trusted).is_err());
}

#[test]
fn every_part_proves_its_records_and_refuses_altered_ones() {
    let trusted = [signer(7).public_key()];
    for end in [2, 65, 66, 300] {
        let checkpoint = sign(1..end, None);
        let hash = |leaf: &Leaf| leaf.hash(effects().at(leaf.lsn));
        let all: Vec<_> = leaves(1..end).iter().map(hash).collect();
        assert_eq!(checkpoint.statement().root, tree::root(&all));
        assert!(checkpoint.parts().into_iter().flatten().eq(1..end));
        for part in checkpoint.parts() {
            let (lsn, mut part) = (part.end - 1, leaves(part));
            let proof = checkpoint.prove(&part, lsn, RECORD).unwrap();
            assert_eq!(proof.check(&trusted), Ok(()));
            assert_eq!(proof.effect == Effect::Void, lsn == 2);
            assert_eq!(checkpoint.prove(&part, lsn, Bytes::new()), None);
            assert!(!checkpoint.has_signed(&part[1..]));
            part[0].log_time_us += 1;
            assert!(!checkpoint.has_signed(&part));
        }
    }
}

#[test]
fn a_checkpoint_is_bound_to_its_fields_and_to_the_one_before() {
    let first = sign(1..100, None);
    let second = sign(100..130, Some(first.statement()));
    assert!(second.follows(first.statement()));
    assert!(!second.follows(sign(1..99, None).statement()));
    assert_eq!(Checkpoint::from_wire(&second.to_wire()), Ok(second.clone()));
    let changes: [fn(&mut v1::Checkpoint); 6] = [
        |it| it.cluster_id = Bytes::from_static(b"another cluster!"),
        |it| it.number += 1,
        |it| it.last_lsn = u64::MAX,
        |it| it.previous = vec![0; 32].into(),
        |it| it.part_roots = it.part_roots.slice(32..),
        |it| it.signature.clear(),
    ];
    for change in changes {
        let mut wire = second.to_wire();
        change(&mut wire);
        assert!(Checkpoint::from_wire(&wire).is_err(), "{wire:?}");
    }
}
