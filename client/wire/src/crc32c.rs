//! Computes CRC-32C (Castagnoli) checksums, and combines the checksums of two runs of bytes into one.

use std::sync::LazyLock;

use crc_fast::CrcParams;

const ALGORITHM: crc_fast::CrcAlgorithm = crc_fast::CrcAlgorithm::Crc32Iscsi;
/// The reflected polynomial without its highest term: bit 31 is the coefficient of x^0.
const POLYNOMIAL: u32 = 0x82f6_3b78;
const ONE: u32 = 1 << 31;
/// x^(8 * 2^i) modulo the polynomial, for each bit i of a number of bytes.
const PAST_BYTES: [u32; u64::BITS as usize] = {
    let mut powers = [ONE >> 8; u64::BITS as usize];
    let mut bit = 1;
    while bit < powers.len() {
        powers[bit] = product(powers[bit - 1], powers[bit - 1]);
        bit += 1;
    }
    powers
};

/// Returns the checksum of `bytes`.
pub fn crc32c(bytes: &[u8]) -> u32 {
    append(0, bytes)
}

/// Returns the checksum of the bytes that have the checksum `before`, and of these.
pub fn append(before: u32, bytes: &[u8]) -> u32 {
    if cfg!(debug_assertions) {
        in_library(before, bytes)
    } else {
        inlined(before, bytes)
    }
}

/// Only this function of the library is not compiled into this crate, which tests do not optimize.
fn in_library(before: u32, bytes: &[u8]) -> u32 {
    static PARAMETERS: LazyLock<CrcParams> = LazyLock::new(|| {
        let (polynomial, ones) = (POLYNOMIAL.reverse_bits().into(), u32::MAX.into());
        CrcParams::new("CRC-32C", 32, polynomial, ones, true, ones, 0xe306_9283)
    });
    let mut parameters = *PARAMETERS;
    parameters.init_algorithm = (!before).into();
    crc_fast::checksum_with_params(parameters, bytes) as u32
}

fn inlined(before: u32, bytes: &[u8]) -> u32 {
    let mut digest = crc_fast::Digest::new_with_init_state(ALGORITHM, (!before).into());
    digest.update(bytes);
    digest.finalize() as u32
}

/// Returns the checksum of two runs of bytes, one after the other.
///
/// Takes well under a microsecond. `crc_fast::checksum_combine` takes 26 µs, more than to read 64 KiB.
pub fn combine(first: u32, second: u32, second_bytes: u64) -> u32 {
    let (mut moved, mut left) = (first, second_bytes);
    while moved != 0 && left != 0 {
        moved = product(moved, PAST_BYTES[left.trailing_zeros() as usize]);
        left &= left - 1;
    }
    moved ^ second
}

/// Returns the checksum of this many zeros.
pub fn of_zeros(bytes: u64) -> u32 {
    // The register is inverted before and after the bytes. In between, zeros only shift it.
    combine(!0, !0, bytes)
}

/// Multiplies two polynomials over GF(2), modulo that of the checksum.
const fn product(a: u32, mut b: u32) -> u32 {
    let (mut sum, mut bit) = (0, ONE);
    while bit != 0 {
        if a & bit != 0 {
            sum ^= b;
        }
        // Multiplies `b` by x.
        b = (b >> 1) ^ (POLYNOMIAL & 0u32.wrapping_sub(b & 1));
        bit >>= 1;
    }
    sum
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The values of RFC 3720, appendix B.4.
    #[test]
    fn the_published_values() {
        assert_eq!(crc32c(&[0; 32]), 0x8a91_36aa);
        assert_eq!(crc32c(&[0xff; 32]), 0x62a8_ab43);
        assert_eq!(crc32c(b"123456789"), 0xe306_9283);
        assert_eq!(crc32c(b""), 0);
    }

    #[test]
    fn combines_as_the_library_does() {
        let mut first = 0x1234_5678u32;
        for power in 0..64 {
            for bytes in [0, 1 << power, (1 << power) - 1, u64::MAX >> power] {
                first = first.rotate_left(5).wrapping_mul(0x9e37_79b9) ^ power;
                let second = first.rotate_left(13);
                let whole =
                    crc_fast::checksum_combine(ALGORITHM, first.into(), second.into(), bytes);
                assert_eq!(combine(first, second, bytes), whole as u32, "{bytes}");
            }
        }
    }

    #[test]
    fn zeros_need_not_be_read() {
        for bytes in [0, 1, 2, 3, 64, 100, 70_001] {
            assert_eq!(of_zeros(bytes), crc32c(&vec![0; bytes as usize]), "{bytes}");
        }
    }

    #[test]
    fn tests_and_releases_compute_the_same() {
        let bytes: Vec<u8> = (0..70_000u32).map(|at| (at % 251) as u8).collect();
        for length in (0..1100).chain([4096, 65_537]) {
            let part = &bytes[length % 9..][..length];
            let (first, second) = part.split_at(length / 3);
            let whole = crc_fast::checksum(ALGORITHM, part) as u32;
            for append in [in_library, inlined] {
                assert_eq!(append(append(0, first), second), whole, "{length}");
            }
        }
    }
}
