//! Continues a CRC-32C over bytes of which only the length and the checksum are known. So `HashKV`
//! need not read values that are in files.
//!
//! Appending n bytes multiplies a checksum by x^(8n) modulo the polynomial, and adds the checksum
//! of those bytes. `crc32c::crc32c_combine` rebuilds its matrices for each call, which takes longer
//! than reading a value of 100 KB would.

/// The polynomial, with x^0 in the highest bit.
const POLYNOMIAL: u32 = 0x82f6_3b78;

/// Multiplies two polynomials over GF(2), modulo [`POLYNOMIAL`].
const fn multiply(mut one: u32, mut other: u32) -> u32 {
    let mut product = 0;
    while one != 0 {
        // Negating a bit gives a mask of all zeros or all ones, which avoids a branch.
        product ^= other & (one >> 31).wrapping_neg();
        one <<= 1;
        // Multiplies `other` by x.
        other = (other >> 1) ^ (POLYNOMIAL & (other & 1).wrapping_neg());
    }
    product
}

/// `POWERS[i][b]` is x^(8 * b * 256^i): the factor for a length whose byte number `i` is `b`.
static POWERS: [[u32; 256]; 4] = {
    let mut powers = [[1 << 31; 256]; 4]; // x^0
    let mut step = 1 << 23; // x^8
    let mut i = 0;
    while i < 4 {
        let mut byte = 1;
        while byte < 256 {
            powers[i][byte] = multiply(powers[i][byte - 1], step);
            byte += 1;
        }
        step = multiply(powers[i][255], step);
        i += 1;
    }
    powers
};

/// As `crc32c_append(crc, bytes)`, for `length` bytes whose own checksum is `theirs`.
pub(crate) fn append(crc: u32, theirs: u32, length: u32) -> u32 {
    let factors = POWERS.iter().zip(length.to_le_bytes()).filter(|(_, byte)| *byte != 0);
    factors.fold(crc, |crc, (powers, byte)| multiply(crc, powers[usize::from(byte)])) ^ theirs
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_equals_a_pass_over_the_bytes() {
        let bytes: Vec<u8> =
            (0..17_000_000u32).map(|at| (at.wrapping_mul(2_654_435_761) >> 13) as u8).collect();
        for length in [0, 1, 255, 256, 10_077, 65_536, 1_500_001, bytes.len()] {
            let (crc, part) = (crc32c::crc32c(b"key"), &bytes[..length]);
            assert_eq!(
                append(crc, crc32c::crc32c(part), length as u32),
                crc32c::crc32c_append(crc, part)
            );
        }
    }
}
