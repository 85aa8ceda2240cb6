//! Decodes an input to UTF-8 text.

use std::io::Read;

use encoding_rs_io::DecodeReaderBytesBuilder;

/// What an error says it expected, if a text is not valid UTF-8.
pub(super) const NOT_UTF8: &str = "text in UTF-8 (this looks like a Windows code page: save the \
    file as UTF-8, or run it through iconv)";

/// Converts UTF-16 with a byte-order mark to UTF-8, and removes the mark. Other bytes are passed on
/// unchanged, so that the parsers can name the place of invalid text.
pub(super) fn decoded(input: impl Read) -> impl Read {
    DecodeReaderBytesBuilder::new().utf8_passthru(true).strip_bom(true).build(input)
}
