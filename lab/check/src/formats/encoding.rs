//! Decodes an input to UTF-8 text, from the encodings that editors, Windows and spreadsheets
//! produce.
//!
//! A file may begin with a byte-order mark, be in UTF-16 (with or without one), or have the line
//! ends of old Macs. Its first bytes show that; a plain file is passed through unchanged. A
//! national code page cannot be detected, so such text is refused where it occurs, and the message
//! contains the solution.

use std::io::{BufRead, Read};

/// What a text that is not UTF-8 is answered with.
pub(super) const NOT_UTF8: &str = "text in UTF-8 (this looks like a Windows code page: save the file as UTF-8, or run it through iconv)";

/// How a text is written down.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Encoding {
    /// As it should be; with so many bytes of a mark before it.
    Utf8 { mark: usize },
    /// Two bytes a unit, low one first.
    Utf16Little { mark: usize },
    /// Two bytes a unit, high one first.
    Utf16Big { mark: usize },
    /// UTF-8 whose lines end with a carriage return alone.
    OldMac { mark: usize },
}

impl Encoding {
    /// Told by the first bytes of an input.
    pub(super) fn of(head: &[u8]) -> Encoding {
        match head {
            [0xff, 0xfe, ..] => return Encoding::Utf16Little { mark: 2 },
            [0xfe, 0xff, ..] => return Encoding::Utf16Big { mark: 2 },
            // A history begins with a letter, digit or bracket, which has a zero byte next to it in
            // UTF-16.
            [first, 0, second, 0, ..] if *first != 0 && *second != 0 => {
                return Encoding::Utf16Little { mark: 0 };
            }
            [0, first, 0, second, ..] if *first != 0 && *second != 0 => {
                return Encoding::Utf16Big { mark: 0 };
            }
            _ => {}
        }
        let mark = if head.starts_with(b"\xef\xbb\xbf") { 3 } else { 0 };
        let returns = head.iter().position(|byte| *byte == b'\r');
        // Elsewhere a return comes with a line feed.
        let alone = returns.is_some_and(|at| at + 1 < head.len() && !head.contains(&b'\n'));
        if alone { Encoding::OldMac { mark } } else { Encoding::Utf8 { mark } }
    }

    /// How many bytes the mark has.
    pub(super) fn mark(self) -> usize {
        match self {
            Encoding::Utf8 { mark }
            | Encoding::OldMac { mark }
            | Encoding::Utf16Little { mark }
            | Encoding::Utf16Big { mark } => mark,
        }
    }
}

/// The text of an input in UTF-8 with lines that end with a line feed.
pub(super) struct Decoded<R> {
    input: R,
    encoding: Encoding,
    ready: Vec<u8>,
    at: usize,
    /// A first half of a character or unit, until the other half has been read.
    rest: Vec<u8>,
}

const CHUNK_BYTES: usize = 1 << 16;

impl<R: BufRead> Decoded<R> {
    /// Over an input whose mark has not been read yet.
    pub(super) fn new(input: R, encoding: Encoding) -> Decoded<R> {
        Decoded { input, encoding, ready: Vec::new(), at: 0, rest: Vec::new() }
    }

    fn refill(&mut self) -> std::io::Result<()> {
        self.ready.clear();
        self.at = 0;
        while self.ready.is_empty() {
            let mut raw = std::mem::take(&mut self.rest);
            let before = raw.len();
            self.input.by_ref().take(CHUNK_BYTES as u64).read_to_end(&mut raw)?;
            let end = raw.len() == before;
            if end && raw.is_empty() {
                return Ok(());
            }
            match self.encoding {
                Encoding::Utf8 { .. } => self.ready = raw,
                Encoding::OldMac { .. } => {
                    raw.iter_mut().filter(|byte| **byte == b'\r').for_each(|byte| *byte = b'\n');
                    self.ready = raw;
                }
                Encoding::Utf16Little { .. } => self.wide(&raw, u16::from_le_bytes, end),
                Encoding::Utf16Big { .. } => self.wide(&raw, u16::from_be_bytes, end),
            }
        }
        Ok(())
    }

    fn wide(&mut self, raw: &[u8], unit: fn([u8; 2]) -> u16, end: bool) {
        let mut units: Vec<u16> =
            raw.chunks_exact(2).map(|pair| unit([pair[0], pair[1]])).collect();
        let mut whole = units.len() * 2;
        if !end && units.last().is_some_and(|unit| (0xd800..0xdc00).contains(unit)) {
            units.pop();
            whole -= 2;
        }
        if !end {
            self.rest = raw[whole..].to_vec();
        }
        let text = char::decode_utf16(units).map(|one| one.unwrap_or(char::REPLACEMENT_CHARACTER));
        self.ready = text.collect::<String>().into_bytes();
    }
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
        if self.at >= self.ready.len() {
            self.refill()?;
        }
        Ok(&self.ready[self.at..])
    }

    fn consume(&mut self, count: usize) {
        self.at += count;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn decoded(bytes: &[u8]) -> String {
        let encoding = Encoding::of(bytes);
        let mut text = String::new();
        Decoded::new(&bytes[encoding.mark()..], encoding).read_to_string(&mut text).expect("text");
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
