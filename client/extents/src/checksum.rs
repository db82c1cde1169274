//! Computes the checksum of a sequence of bytes and holes.

use dfs_wire::crc32c::{append, combine, of_zeros};

use crate::hole::Part;

/// The checksum of a sequence of bytes and holes.
#[derive(Clone, Default)]
pub struct Crc32c(u32);

impl Crc32c {
    pub fn update(&mut self, bytes: &[u8]) {
        self.0 = append(self.0, bytes);
    }

    /// Adds a hole of this length.
    pub fn skip(&mut self, zeros: u64) {
        self.0 = combine(self.0, of_zeros(zeros), zeros);
    }

    pub fn add(&mut self, part: &Part) {
        match part {
            Part::Bytes(bytes) => self.update(bytes),
            Part::Hole(zeros) => self.skip(*zeros),
        }
    }

    /// Returns the checksum of everything that was added.
    pub fn value(&self) -> u32 {
        self.0
    }
}

impl std::fmt::Debug for Crc32c {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Crc32c({:08x})", self.value())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use dfs_wire::crc32c::crc32c;

    #[test]
    fn holes_count_as_their_zeros() {
        for length in [0, 1, 2, 3, 4095, 4096, 1_000_003] {
            let zeros = vec![0; length];
            let mut sum = Crc32c::default();
            for part in [
                Part::Hole(length as u64),
                Part::Bytes("some bytes".into()),
                Part::Hole(length as u64),
                Part::Hole(1),
                Part::Bytes("and more".into()),
            ] {
                sum.add(&part);
            }
            let whole = [&zeros[..], b"some bytes", &zeros, &[0], b"and more"].concat();
            assert_eq!(sum.value(), crc32c(&whole), "{length}");
        }
    }

    #[test]
    fn combined_and_running_equal_the_whole() {
        let bytes: Vec<u8> = (0..200_000u32).map(|i| ((i * 7) >> 3) as u8).collect();
        for cut in [0, 1, 63, 65_536, 199_999, 200_000] {
            let (a, b) = bytes.split_at(cut);
            assert_eq!(
                combine(crc32c(a), crc32c(b), b.len() as u64),
                crc32c(&bytes)
            );
            let mut running = Crc32c::default();
            running.update(a);
            running.update(b);
            assert_eq!(running.value(), crc32c(&bytes));
        }
    }
}
