//! Decodes an input to UTF-8 text, from the encodings that editors, Windows and spreadsheets
//! produce.
//!
//! A file may be in UTF-16, or have the line ends of old Macs. It may begin with a *byte-order
//! mark*, an invisible character whose bytes show the encoding. The first bytes of a file reveal
//! all of that. A national code page cannot be detected, so the parsers refuse such text where it
//! occurs, with [`NOT_UTF8`].
//!
//! UTF-16 consists of *units* of two bytes, in little-endian or big-endian order. A character is
//! one unit, or two *halves* of one unit each. The input is decoded in chunks, so a chunk may end
//! inside a unit or between two halves. Those bytes wait for the next chunk.

use std::io::{BufRead, Read};
use std::ops::Range;

/// What an error says it expected, if a text is not valid UTF-8.
pub(super) const NOT_UTF8: &str = "text in UTF-8 (this looks like a Windows code page: save the \
    file as UTF-8, or run it through iconv)";

/// The byte-order mark in UTF-8.
pub(super) const UTF8_BOM: &[u8] = b"\xef\xbb\xbf";

/// The UTF-16 units that are the first half of a character.
const HIGH_SURROGATES: Range<u16> = 0xd800..0xdc00;

/// How many bytes are decoded at a time. Larger chunks need fewer reads and more memory.
const CHUNK_BYTES: usize = 1 << 16;

/// The encoding of an input. `mark` is the length of its byte-order mark in bytes, or 0 for none.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Encoding {
    Utf8 {
        mark: usize,
    },
    Utf16Little {
        mark: usize,
    },
    Utf16Big {
        mark: usize,
    },
    /// UTF-8 whose lines end with a carriage return alone. The parsers end a line only at a line
    /// feed, and would see one long line. Such line ends are not looked for in UTF-16.
    OldMac {
        mark: usize,
    },
}

impl Encoding {
    /// Detects the encoding from the first bytes of an input.
    pub(super) fn of(head: &[u8]) -> Encoding {
        match head {
            // The byte-order mark is U+FEFF.
            [0xff, 0xfe, ..] => return Encoding::Utf16Little { mark: 2 },
            [0xfe, 0xff, ..] => return Encoding::Utf16Big { mark: 2 },
            // Without a mark, the zero bytes show UTF-16 and its order. A history begins with ASCII
            // characters, and `{` is `7b 00` in little-endian order and `00 7b` in big-endian.
            [1..=0xff, 0, 1..=0xff, 0, ..] => return Encoding::Utf16Little { mark: 0 },
            [0, 1..=0xff, 0, 1..=0xff, ..] => return Encoding::Utf16Big { mark: 0 },
            _ => {}
        }
        let mark = if head.starts_with(UTF8_BOM) { UTF8_BOM.len() } else { 0 };
        // A carriage return at the very end does not count: the head may have cut `\r\n` in two.
        let first_return = head.iter().position(|byte| *byte == b'\r');
        let has_return = first_return.is_some_and(|at| at + 1 < head.len());
        // Any line feed rules out an old Mac: the carriage returns then belong to `\r\n`.
        if has_return && !head.contains(&b'\n') {
            return Encoding::OldMac { mark };
        }
        Encoding::Utf8 { mark }
    }

    /// The length of the byte-order mark.
    pub(super) fn mark_bytes(self) -> usize {
        match self {
            Encoding::Utf8 { mark }
            | Encoding::OldMac { mark }
            | Encoding::Utf16Little { mark }
            | Encoding::Utf16Big { mark } => mark,
        }
    }
}

/// A reader that yields an input as UTF-8. It turns the line ends of old Macs into line feeds, and
/// leaves `\r\n` as it is.
pub(super) struct Decoded<R> {
    input: R,
    encoding: Encoding,
    /// The decoded text of the current chunk.
    decoded: Vec<u8>,
    /// How many bytes of `decoded` the caller has consumed.
    consumed: usize,
    /// The first bytes of a UTF-16 character whose other bytes are in the next chunk.
    partial: Vec<u8>,
}

impl<R: BufRead> Decoded<R> {
    /// The caller must have skipped the input's byte-order mark.
    pub(super) fn new(input: R, encoding: Encoding) -> Decoded<R> {
        Decoded { input, encoding, decoded: Vec::new(), consumed: 0, partial: Vec::new() }
    }

    /// Decodes the next chunk. `decoded` is empty afterwards only at the end of the input.
    fn refill(&mut self) -> std::io::Result<()> {
        self.decoded.clear();
        self.consumed = 0;
        // A chunk may hold only a part of a character, and then decodes to nothing.
        while self.decoded.is_empty() {
            let mut chunk = std::mem::take(&mut self.partial);
            let count = self.input.by_ref().take(CHUNK_BYTES as u64).read_to_end(&mut chunk)?;
            if count == 0 {
                // The input has ended. `chunk` is empty, unless the input was cut off inside a
                // UTF-16 character. Then an odd byte is dropped, and a lone first half becomes the
                // replacement character U+FFFD.
                self.decoded = self.decode(chunk);
                return Ok(());
            }
            let complete = chunk.len() - self.partial_bytes(&chunk);
            self.partial = chunk.split_off(complete);
            self.decoded = self.decode(chunk);
        }
        Ok(())
    }

    /// How many bytes at the end of a chunk cannot be decoded without the next chunk.
    fn partial_bytes(&self, chunk: &[u8]) -> usize {
        let (units, odd_byte) = chunk.as_chunks::<2>();
        let last_unit = match self.encoding {
            // UTF-8 is copied byte by byte, so it does no harm if a chunk ends inside a character.
            Encoding::Utf8 { .. } | Encoding::OldMac { .. } => return 0,
            Encoding::Utf16Little { .. } => units.last().copied().map(u16::from_le_bytes),
            Encoding::Utf16Big { .. } => units.last().copied().map(u16::from_be_bytes),
        };
        let ends_with_first_half = last_unit.is_some_and(|unit| HIGH_SURROGATES.contains(&unit));
        // The first half of a character is one unit of 2 bytes, and must wait for the second half.
        if ends_with_first_half { 2 + odd_byte.len() } else { odd_byte.len() }
    }

    fn decode(&self, mut chunk: Vec<u8>) -> Vec<u8> {
        match self.encoding {
            Encoding::Utf8 { .. } => chunk,
            Encoding::OldMac { .. } => {
                for byte in chunk.iter_mut().filter(|byte| **byte == b'\r') {
                    *byte = b'\n';
                }
                chunk
            }
            Encoding::Utf16Little { .. } => decode_utf16(&chunk, u16::from_le_bytes),
            Encoding::Utf16Big { .. } => decode_utf16(&chunk, u16::from_be_bytes),
        }
    }
}

fn decode_utf16(chunk: &[u8], to_unit: fn([u8; 2]) -> u16) -> Vec<u8> {
    let (pairs, _odd_byte) = chunk.as_chunks::<2>();
    let units: Vec<u16> = pairs.iter().copied().map(to_unit).collect();
    String::from_utf16_lossy(&units).into_bytes()
}

impl<R: BufRead> Read for Decoded<R> {
    fn read(&mut self, out: &mut [u8]) -> std::io::Result<usize> {
        let ready = self.fill_buf()?;
        let count = ready.len().min(out.len());
        out[..count].copy_from_slice(&ready[..count]);
        self.consume(count);
        Ok(count)
    }
}

impl<R: BufRead> BufRead for Decoded<R> {
    fn fill_buf(&mut self) -> std::io::Result<&[u8]> {
        if self.consumed >= self.decoded.len() {
            self.refill()?;
        }
        Ok(&self.decoded[self.consumed..])
    }

    fn consume(&mut self, count: usize) {
        self.consumed += count;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn decoded(bytes: &[u8]) -> String {
        let encoding = Encoding::of(bytes);
        let mut text = String::new();
        Decoded::new(&bytes[encoding.mark_bytes()..], encoding)
            .read_to_string(&mut text)
            .expect("text");
        text
    }

    /// Every way of saving gives the same text.
    #[test]
    fn what_is_saved_in_other_ways_is_the_same_text() {
        let text = "{:process 0, :f :write, :value \"größer 🦀\"}\n";
        let wide: Vec<u16> = text.encode_utf16().collect();
        let little: Vec<u8> = wide.iter().flat_map(|unit| unit.to_le_bytes()).collect();
        let big: Vec<u8> = wide.iter().flat_map(|unit| unit.to_be_bytes()).collect();
        assert_eq!(decoded(text.as_bytes()), text);
        assert_eq!(decoded(&[b"\xef\xbb\xbf", text.as_bytes()].concat()), text);
        assert_eq!(decoded(&[b"\xff\xfe", &little[..]].concat()), text);
        assert_eq!(decoded(&[b"\xfe\xff", &big[..]].concat()), text);
        assert_eq!(decoded(&little), text);
        assert_eq!(decoded(&big), text);
        assert_eq!(decoded(b"one\rtwo\r"), "one\ntwo\n");
        assert_eq!(decoded(b"one\r\ntwo\r\n"), "one\r\ntwo\r\n");
    }

    /// A character whose halves fall into two chunks is one character.
    #[test]
    fn a_character_over_a_chunks_end_is_whole() {
        let text = format!("x{}", "🦀".repeat(CHUNK_BYTES));
        let little: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        assert_eq!(decoded(&[b"\xff\xfe", &little[..]].concat()), text);
    }
}
