//! The Huffman code of RFC 7541, appendix B.
//!
//! It is a canonical code: the codes of one length are consecutive numbers in the order of their
//! symbols, and each length continues the one before, shifted by a bit. The lengths alone therefore
//! define the whole table.

use std::sync::LazyLock;

/// The length of each symbol's code in bits; the last symbol is the end of the string.
const LENGTHS: [u8; 257] = [
    13, 23, 28, 28, 28, 28, 28, 28, 28, 24, 30, 28, 28, 30, 28, 28, 28, 28, 28, 28, 28, 28, 30, 28,
    28, 28, 28, 28, 28, 28, 28, 28, 6, 10, 10, 12, 13, 6, 8, 11, 10, 10, 8, 11, 8, 6, 6, 6, 5, 5,
    5, 6, 6, 6, 6, 6, 6, 6, 7, 8, 15, 6, 12, 10, 13, 6, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7,
    7, 7, 7, 7, 7, 7, 7, 7, 8, 7, 8, 13, 19, 13, 14, 6, 15, 5, 6, 5, 6, 5, 6, 6, 6, 5, 7, 7, 6, 6,
    6, 5, 6, 7, 6, 5, 5, 6, 7, 7, 7, 7, 7, 15, 11, 14, 13, 28, 20, 22, 20, 20, 22, 22, 22, 23, 22,
    23, 23, 23, 23, 23, 24, 23, 24, 24, 22, 23, 24, 23, 23, 23, 23, 21, 22, 23, 22, 23, 23, 24, 22,
    21, 20, 22, 22, 23, 23, 21, 23, 22, 22, 24, 21, 22, 23, 23, 21, 21, 22, 21, 23, 22, 23, 23, 20,
    22, 22, 22, 23, 22, 22, 23, 26, 26, 20, 19, 22, 23, 22, 25, 26, 26, 26, 27, 27, 26, 24, 25, 19,
    21, 26, 27, 27, 26, 27, 24, 21, 21, 26, 26, 28, 27, 27, 27, 20, 24, 20, 21, 22, 21, 21, 23, 22,
    22, 25, 25, 24, 24, 26, 23, 26, 27, 26, 26, 27, 27, 27, 27, 27, 28, 27, 27, 27, 27, 27, 26, 30,
];

/// The length of the longest Huffman code, in bits.
const LENGTH_MAX: usize = 30;
/// The length of the shortest code, in bits.
const SHORTEST: usize = 5;
/// The end-of-string symbol. It must not occur in a string (RFC 7541, 5.2).
const END: u16 = 256;

/// The table for decoding. Its arrays are indexed by the length of a code.
struct DecodingTable {
    /// The lowest code of each length.
    first: [u32; LENGTH_MAX + 1],
    /// The number of codes of each length.
    count: [u32; LENGTH_MAX + 1],
    /// The position in `symbols` that belongs to `first`.
    offset: [usize; LENGTH_MAX + 1],
    /// All symbols, in the order of their codes.
    symbols: Vec<u16>,
}

impl DecodingTable {
    /// Finds the code with which the low `bit_count` bits of `bits` begin. Returns its length and
    /// its symbol.
    fn lookup(&self, bits: u64, bit_count: usize) -> Option<(usize, u16)> {
        for length in SHORTEST..=bit_count.min(LENGTH_MAX) {
            let code = (bits >> (bit_count - length)) as u32 & ((1 << length) - 1);
            let rank = code.wrapping_sub(self.first[length]);
            if rank < self.count[length] {
                return Some((length, self.symbols[self.offset[length] + rank as usize]));
            }
        }
        None
    }
}

static TABLE: LazyLock<DecodingTable> = LazyLock::new(|| {
    let mut symbols: Vec<u16> = (0..=END).collect();
    symbols.sort_by_key(|symbol| (LENGTHS[*symbol as usize], *symbol));
    let mut table = DecodingTable {
        first: [0; LENGTH_MAX + 1],
        count: [0; LENGTH_MAX + 1],
        offset: [0; LENGTH_MAX + 1],
        symbols,
    };
    let mut code = 0;
    let mut offset = 0;
    for length in 1..=LENGTH_MAX {
        let count = LENGTHS.iter().filter(|own| **own as usize == length).count();
        code <<= 1;
        table.first[length] = code;
        table.count[length] = count as u32;
        table.offset[length] = offset;
        code += count as u32;
        offset += count;
    }
    table
});

/// An invalid encoding: an unknown code, the end symbol, or wrong padding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a Huffman-coded string is malformed")]
pub struct Malformed;

/// Appends the decoded string to `out`. The shortest code has five bits, so the string has at most
/// 8/5 of the encoded length.
///
/// # Errors
/// [`Malformed`]; the data appended so far is meaningless.
pub fn decode(coded: &[u8], out: &mut Vec<u8>) -> Result<(), Malformed> {
    let table = &*TABLE;
    // The low `bit_count` bits of `bits` are read and not decoded yet.
    let mut bits = 0u64;
    let mut bit_count = 0usize;
    let mut rest = coded.iter();
    loop {
        // With at most 56 bits in use, another byte fits into `bits`.
        while bit_count <= 56
            && let Some(byte) = rest.next()
        {
            bits = bits << 8 | u64::from(*byte);
            bit_count += 8;
        }
        if bit_count == 0 {
            return Ok(());
        }
        match table.lookup(bits, bit_count) {
            Some((_, END)) => return Err(Malformed),
            Some((length, symbol)) => {
                out.push(symbol as u8);
                bit_count -= length;
            }
            // The padding is less than a byte of ones (RFC 7541, 5.2).
            None if bit_count < 8 && bits & ((1 << bit_count) - 1) == (1 << bit_count) - 1 => {
                return Ok(());
            }
            None => return Err(Malformed),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn encode(text: &[u8]) -> Vec<u8> {
        let table = &*TABLE;
        let (mut bits, mut bit_count, mut out) = (0u64, 0, Vec::new());
        for byte in text {
            let length = LENGTHS[*byte as usize] as usize;
            let run = &table.symbols[table.offset[length]..][..table.count[length] as usize];
            let place = run.iter().position(|symbol| *symbol == u16::from(*byte)).unwrap();
            bits = bits << length | u64::from(table.first[length] + place as u32);
            bit_count += length;
            while bit_count >= 8 {
                bit_count -= 8;
                out.push((bits >> bit_count) as u8);
            }
            bits &= (1 << bit_count) - 1;
        }
        if bit_count > 0 {
            out.push(((bits << (8 - bit_count)) | ((1 << (8 - bit_count)) - 1)) as u8);
        }
        out
    }

    /// The examples of RFC 7541, appendix C.4.
    #[test]
    fn examples_of_the_rfc() {
        let plain = |coded: &[u8]| {
            let mut out = Vec::new();
            decode(coded, &mut out).map(|()| String::from_utf8(out).unwrap())
        };
        let coded = [0xf1, 0xe3, 0xc2, 0xe5, 0xf2, 0x3a, 0x6b, 0xa0, 0xab, 0x90, 0xf4, 0xff];
        assert_eq!(plain(&coded).as_deref(), Ok("www.example.com"));
        assert_eq!(plain(&[0xa8, 0xeb, 0x10, 0x64, 0x9c, 0xbf]).as_deref(), Ok("no-cache"));
        assert_eq!(plain(&[]).as_deref(), Ok(""));
    }

    /// Every byte survives a round trip, and truncated or wrongly padded strings are refused.
    #[test]
    fn every_byte_and_bad_padding() {
        let all: Vec<u8> = (0..=255).collect();
        let mut out = Vec::new();
        decode(&encode(&all), &mut out).unwrap();
        assert_eq!(out, all);
        for bad in [&[0xff][..], &[0xff, 0xff, 0xff, 0xff], &[0b0000_0000], &[0x07, 0xff]] {
            assert_eq!(decode(bad, &mut Vec::new()), Err(Malformed), "{bad:?}");
        }
    }
}
