//! Tests that a flipped bit in any written part of a segment is found at its place.

use dfs_env::sim::SimWorld;

use super::{Machine, entry, options};
use crate::layout::{BATCH_HEADER_BYTES, DATA_AT};
use crate::{Opened, Position, ReadError, Verified};

async fn verify(machine: &Machine, opened: &Opened, at: Position) -> Verified {
    let verified = opened.reader.verify(&*machine.disk, at).await;
    verified.expect("a readable disk").expect("a segment")
}

#[test]
fn a_flipped_bit_is_found_in_headers_marks_batches_padding_and_the_footer() {
    SimWorld::run(1, |world| async move {
        let machine = Machine::start(&world);
        let mut opened = machine.open(&options(None)).await.unwrap();
        for n in 0..40u8 {
            opened.writer.append(entry(1, vec![n; 1801])).unwrap();
            opened.writer.commit().await.unwrap();
            opened.writer.idle().await.unwrap();
        }
        let first = verify(&machine, &opened, Position(0)).await;
        let second = verify(&machine, &opened, first.positions.end).await;
        assert!(!first.is_last && second.is_last);
        assert!(first.flaws.is_empty() && second.flaws.is_empty());

        let footer = DATA_AT + first.positions.end.0;
        let spread = (0..footer).step_by(499);
        let special = [5, 2050, 4100, footer - 65, footer - 1];
        let in_footer = (footer..footer + 2 * BATCH_HEADER_BYTES as u64).step_by(5);
        for offset in spread.chain(special).chain(in_footer) {
            let bit = (offset % 8) as u8;
            machine.platter().flip_bit(&first.file, offset, bit);
            let flaws = verify(&machine, &opened, Position(0)).await.flaws;
            assert_eq!(flaws.len(), 1, "at {offset}: {flaws:?}");
            assert!(flaws[0].offsets.contains(&offset), "{offset}: {flaws:?}");
            machine.platter().flip_bit(&first.file, offset, bit);
        }
    });
}

#[test]
fn an_entry_is_read_from_its_place_on_the_device() {
    SimWorld::run(2, |world| async move {
        let machine = Machine::start(&world);
        let mut opened = machine.open(&options(None)).await.unwrap();
        let written = entry(1, vec![7u8; 100]);
        let at = opened.writer.append(written.clone()).unwrap();
        opened.writer.commit().await.unwrap();
        assert_eq!(opened.reader.on_device().read(at).await.unwrap(), written);
        let (file, offset) = opened.reader.place(at).unwrap();
        machine.platter().flip_bit(&file, offset + 50, 0);
        let read = opened.reader.on_device().read(at).await;
        assert!(matches!(read, Err(ReadError::Corrupt { .. })), "{read:?}");
    });
}
