//! Decodes an input to UTF-8 text, from the encodings that editors, Windows and spreadsheets
//! produce.
//!
//! A file may be in UTF-16, begin with a byte-order mark, or have the line ends of old Macs. Its
//! first bytes reveal all of that. A national code page cannot be detected, so the parsers refuse
//! such text where it occurs, with [`NOT_UTF8`].

use std::io::{self, BufRead, BufReader, Cursor, Read};

use encoding_rs_io::DecodeReaderBytesBuilder;

/// What an error says it expected, if a text is not valid UTF-8.
pub(super) const NOT_UTF8: &str = "text in UTF-8 (this looks like a Windows code page: save the \
    file as UTF-8, or run it through iconv)";

/// The byte-order mark in UTF-8.
pub(super) const UTF8_BOM: &[u8] = b"\xef\xbb\xbf";

/// The input that begins with `head` and continues with `rest`, in UTF-8 without a byte-order mark.
pub(super) fn decoded<'a>(head: Vec<u8>, rest: impl BufRead + 'a) -> Box<dyn BufRead + 'a> {
    // The decoder learns the byte order from the mark, so a text without one gets one. Its zero
    // bytes show the order: a history begins with ASCII, and `{` is `7b 00` or `00 7b`.
    let missing_utf16_mark: Option<&[u8]> = match head[..] {
        [0xff, 0xfe, ..] | [0xfe, 0xff, ..] => Some(b""),
        [1..=0xff, 0, 1..=0xff, 0, ..] => Some(b"\xff\xfe"),
        [0, 1..=0xff, 0, 1..=0xff, ..] => Some(b"\xfe\xff"),
        _ => None,
    };
    if let Some(mark) = missing_utf16_mark {
        let units = BufReader::new(WholeUnits(mark.chain(Cursor::new(head)).chain(rest)));
        let decoder = DecodeReaderBytesBuilder::new().strip_bom(true).build(units);
        return Box::new(BufReader::new(decoder));
    }
    // A carriage return at the very end does not count: the head may have cut `\r\n` in two.
    let has_return = head.split_last().is_some_and(|(_, before)| before.contains(&b'\r'));
    // Any line feed rules out an old Mac: the carriage returns then belong to `\r\n`.
    let is_old_mac = has_return && !head.contains(&b'\n');
    let text = Cursor::new(head.strip_prefix(UTF8_BOM).unwrap_or(&head).to_vec()).chain(rest);
    if is_old_mac { Box::new(BufReader::new(OldMac(text))) } else { Box::new(text) }
}

/// Drops an odd last byte from UTF-16, such as the line feed that another tool has appended.
struct WholeUnits<R>(R);

impl<R: Read> Read for WholeUnits<R> {
    fn read(&mut self, mut out: &mut [u8]) -> io::Result<usize> {
        // `copy` stops short of this even length only at the end of the input.
        let length = (out.len() / 2 * 2) as u64;
        let count = io::copy(&mut self.0.by_ref().take(length), &mut out)?;
        Ok(count as usize / 2 * 2)
    }
}

/// Turns carriage returns into line feeds. The parsers would otherwise see one long line.
struct OldMac<R>(R);

impl<R: Read> Read for OldMac<R> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let count = self.0.read(out)?;
        for byte in out[..count].iter_mut().filter(|byte| **byte == b'\r') {
            *byte = b'\n';
        }
        Ok(count)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text_of(bytes: &[u8]) -> String {
        io::read_to_string(decoded(bytes.to_vec(), io::empty())).expect("text")
    }

    /// Every way of saving gives the same text, also if it is longer than the buffers.
    #[test]
    fn what_is_saved_in_other_ways_is_the_same_text() {
        let text = format!("{{:value \"größer {}\"}}\n", "🦀x".repeat(10_000));
        for text_with_mark in [text.clone(), format!("\u{feff}{text}")] {
            assert_eq!(text_of(text_with_mark.as_bytes()), text);
            for to_bytes in [u16::to_le_bytes, u16::to_be_bytes] {
                let wide: Vec<u8> = text_with_mark.encode_utf16().flat_map(to_bytes).collect();
                assert_eq!(text_of(&wide), text);
                assert_eq!(text_of(&[&wide[..], b"\n"].concat()), text);
            }
        }
        assert_eq!(text_of(b"one\rtwo\r"), "one\ntwo\n");
        assert_eq!(text_of(b"one\r\ntwo\r\n"), "one\r\ntwo\r\n");
    }
}
