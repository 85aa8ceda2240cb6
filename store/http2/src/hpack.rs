//! HPACK, the header compression of HTTP/2 (RFC 7541): a complete decoder, and an encoder for the
//! few forms that are used here.
//!
//! A field is sent either as a literal or as an index into a table. Indices 1 to 61 name the fixed
//! *static table*. Higher ones name the *dynamic table*, to which the sender adds literals that it
//! expects to repeat. Both sides must therefore process every block, in order.
//!
//! Numbers in parentheses are sections of that RFC.

use std::collections::VecDeque;

use bytes::{BufMut, Bytes, BytesMut};

use crate::huffman;

/// A header field; names are in lower case, as they are sent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Field {
    /// Its name; pseudo-headers begin with a colon.
    pub name: Bytes,
    /// Its value.
    pub value: Bytes,
}

impl Field {
    /// Returns the bytes that the field counts in the dynamic table or in a header list: its text
    /// and a fixed overhead (4.1).
    #[must_use]
    pub fn size(&self) -> usize {
        self.name.len() + self.value.len() + 32
    }
}

/// Why a header block is invalid. It is a connection error, because the following blocks depend on
/// the table.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum HpackError {
    /// The block ends within a field.
    #[error("a header block ends inside a field")]
    Cut,
    /// An integer exceeds the limit.
    #[error("a number in a header block is too large")]
    Number,
    /// An index is not in the table.
    #[error("a header block names an entry that the table does not have")]
    Index,
    /// A table size update exceeds the agreed size, or follows a field of its block.
    #[error("a header block makes the table larger than agreed, or says so too late")]
    TableSize,
    /// A string has an invalid Huffman code.
    #[error("{0}")]
    Huffman(#[from] huffman::Malformed),
}

/// The result of decoding a block, other than its fields.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Decoded {
    /// Whether the fields exceeded `list_max` bytes; further ones are dropped.
    pub cut: bool,
    /// Whether the block has left the dynamic table unchanged. If so, the same bytes decode to the
    /// same fields until another block changes the table.
    pub repeatable: bool,
}

/// The default size of the dynamic table, in bytes.
pub const TABLE_SIZE: usize = 4096;

/// A decoder with its dynamic table; one for each connection and direction.
#[derive(Debug)]
pub struct Decoder {
    /// The dynamic table, the newest entry first.
    table: VecDeque<Field>,
    /// The sum of [`Field::size`] over the table. It never exceeds `size_max`.
    size: usize,
    /// The table's capacity in bytes, as the sender has last set it.
    size_max: usize,
    /// The limit agreed in SETTINGS, which `size_max` never exceeds.
    agreed: usize,
}

impl Default for Decoder {
    fn default() -> Self {
        Decoder::with_table(TABLE_SIZE)
    }
}

impl Decoder {
    /// A decoder whose table is limited to this size, as announced in SETTINGS.
    #[must_use]
    pub fn with_table(agreed: usize) -> Decoder {
        Decoder { table: VecDeque::new(), size: 0, size_max: agreed, agreed }
    }

    /// Appends the fields of a block, up to `list_max` bytes by their size in a header list. Pass
    /// every block of the connection, in order.
    ///
    /// # Errors
    /// The reason why the block is invalid.
    pub fn decode(
        &mut self,
        block: &[u8],
        list_max: usize,
        fields: &mut Vec<Field>,
    ) -> Result<Decoded, HpackError> {
        let mut from = Input(block);
        let mut list_bytes = 0;
        let mut is_at_start = true;
        let mut decoded = Decoded { cut: false, repeatable: true };
        while let Some(first) = from.0.first().copied() {
            // The leading bits select the representation, and the others begin an integer.
            let field = match first {
                // An indexed field (6.1).
                0b1000_0000.. => self.entry(from.number(7)?)?,
                // A literal that is added to the table (6.2.1).
                0b0100_0000.. => {
                    let field = self.literal(&mut from, 6)?;
                    self.insert(field.clone());
                    decoded.repeatable = false;
                    field
                }
                // A table size update (6.3), which is allowed only before the first field (4.2).
                0b0010_0000.. => {
                    let size = from.number(5)?;
                    if !is_at_start || size > self.agreed {
                        return Err(HpackError::TableSize);
                    }
                    self.size_max = size;
                    self.evict(0);
                    decoded.repeatable = false;
                    continue;
                }
                // A literal that is not added (6.2.2 and 6.2.3).
                _ => self.literal(&mut from, 4)?,
            };
            is_at_start = false;
            list_bytes += field.size();
            // One byte can stand for a large entry, so the block's length does not limit the list.
            // Decoding continues beyond the limit, to keep the table in sync.
            if list_bytes > list_max {
                decoded.cut = true;
            } else {
                fields.push(field);
            }
        }
        Ok(decoded)
    }

    /// Reads a literal field. Its name is an index, or a string if the index is 0.
    fn literal(&self, from: &mut Input<'_>, prefix_bits: u8) -> Result<Field, HpackError> {
        let name = match from.number(prefix_bits)? {
            0 => from.string()?,
            index => self.entry(index)?.name,
        };
        Ok(Field { name, value: from.string()? })
    }

    /// Looks up an index, which counts from 1 through the static and then the dynamic table
    /// (2.3.3).
    fn entry(&self, index: usize) -> Result<Field, HpackError> {
        if index == 0 {
            return Err(HpackError::Index);
        }
        if let Some((name, value)) = STATIC.get(index - 1) {
            return Ok(Field {
                name: Bytes::from_static(name.as_bytes()),
                value: Bytes::from_static(value.as_bytes()),
            });
        }
        self.table.get(index - 1 - STATIC.len()).cloned().ok_or(HpackError::Index)
    }

    fn insert(&mut self, field: Field) {
        let size = field.size();
        self.evict(size);
        // An entry larger than the table empties it (4.4).
        if size <= self.size_max {
            self.size += size;
            self.table.push_front(field);
        }
    }

    /// Evicts entries to make room for this many bytes.
    fn evict(&mut self, room: usize) {
        while self.size + room > self.size_max
            && let Some(oldest) = self.table.pop_back()
        {
            self.size -= oldest.size();
        }
    }
}

/// The unread rest of a block.
struct Input<'a>(&'a [u8]);

impl Input<'_> {
    fn byte(&mut self) -> Result<u8, HpackError> {
        let (first, rest) = self.0.split_first().ok_or(HpackError::Cut)?;
        self.0 = rest;
        Ok(*first)
    }

    /// Reads an integer that begins in the low `prefix_bits` of the next byte. If those are all
    /// ones, further bytes add seven bits each (5.1).
    fn number(&mut self, prefix_bits: u8) -> Result<usize, HpackError> {
        let mask = (1usize << prefix_bits) - 1;
        let first = usize::from(self.byte()?) & mask;
        if first < mask {
            return Ok(first);
        }
        let mut number = mask;
        // Three more bytes reach two million, more than any value here.
        for shift in [0, 7, 14] {
            let byte = self.byte()?;
            number += usize::from(byte & 0x7f) << shift;
            if byte & 0x80 == 0 {
                return Ok(number);
            }
        }
        Err(HpackError::Number)
    }

    /// Reads a string: a bit that says whether it is Huffman-coded, its length, and its bytes
    /// (5.2).
    fn string(&mut self) -> Result<Bytes, HpackError> {
        let coded = self.0.first().is_some_and(|first| first & 0x80 != 0);
        let length = self.number(7)?;
        let (string, rest) = self.0.split_at_checked(length).ok_or(HpackError::Cut)?;
        self.0 = rest;
        if !coded {
            return Ok(Bytes::copy_from_slice(string));
        }
        let mut out = Vec::with_capacity(string.len() * 8 / 5);
        huffman::decode(string, &mut out)?;
        Ok(out.into())
    }
}

/// Appends a field by its index in the static table or the peer's dynamic one. The index must be
/// from 1 to 126.
pub fn put_indexed(out: &mut BytesMut, index: u8) {
    debug_assert!((1..0x7f).contains(&index), "one byte holds it");
    out.put_u8(0x80 | index);
}

/// Appends a literal field without indexing.
pub fn put_literal(out: &mut BytesMut, name: &[u8], value: &[u8]) {
    out.put_u8(0);
    put_string(out, name);
    put_string(out, value);
}

/// Appends a literal field that becomes the newest entry of the peer's table.
pub fn put_remembered(out: &mut BytesMut, name: &[u8], value: &[u8]) {
    out.put_u8(0x40);
    put_string(out, name);
    put_string(out, value);
}

/// Appends a table size update that sets the capacity of the peer's table to 0, so that the table
/// is emptied and takes no new entries. It is valid only before the first field of a block.
pub fn put_table_emptied(out: &mut BytesMut) {
    out.put_u8(0x20);
}

/// Appends a string without Huffman coding, after its length as an integer with a 7-bit prefix.
fn put_string(out: &mut BytesMut, string: &[u8]) {
    let mut rest = string.len();
    if rest < 0x7f {
        out.put_u8(rest as u8);
    } else {
        out.put_u8(0x7f);
        rest -= 0x7f;
        while rest >= 0x80 {
            out.put_u8(0x80 | rest as u8);
            rest >>= 7;
        }
        out.put_u8(rest as u8);
    }
    out.put_slice(string);
}

/// The static table (appendix A).
const STATIC: [(&str, &str); 61] = [
    (":authority", ""),
    (":method", "GET"),
    (":method", "POST"),
    (":path", "/"),
    (":path", "/index.html"),
    (":scheme", "http"),
    (":scheme", "https"),
    (":status", "200"),
    (":status", "204"),
    (":status", "206"),
    (":status", "304"),
    (":status", "400"),
    (":status", "404"),
    (":status", "500"),
    ("accept-charset", ""),
    ("accept-encoding", "gzip, deflate"),
    ("accept-language", ""),
    ("accept-ranges", ""),
    ("accept", ""),
    ("access-control-allow-origin", ""),
    ("age", ""),
    ("allow", ""),
    ("authorization", ""),
    ("cache-control", ""),
    ("content-disposition", ""),
    ("content-encoding", ""),
    ("content-language", ""),
    ("content-length", ""),
    ("content-location", ""),
    ("content-range", ""),
    ("content-type", ""),
    ("cookie", ""),
    ("date", ""),
    ("etag", ""),
    ("expect", ""),
    ("expires", ""),
    ("from", ""),
    ("host", ""),
    ("if-match", ""),
    ("if-modified-since", ""),
    ("if-none-match", ""),
    ("if-range", ""),
    ("if-unmodified-since", ""),
    ("last-modified", ""),
    ("link", ""),
    ("location", ""),
    ("max-forwards", ""),
    ("proxy-authenticate", ""),
    ("proxy-authorization", ""),
    ("range", ""),
    ("referer", ""),
    ("refresh", ""),
    ("retry-after", ""),
    ("server", ""),
    ("set-cookie", ""),
    ("strict-transport-security", ""),
    ("transfer-encoding", ""),
    ("user-agent", ""),
    ("vary", ""),
    ("via", ""),
    ("www-authenticate", ""),
];

/// The table indices that callers pass to `put_indexed`.
pub mod place {
    /// `:method: POST`.
    pub const POST: u8 = 3;
    /// `:scheme: http`.
    pub const HTTP: u8 = 6;
    /// `:status: 200`.
    pub const OK: u8 = 8;
    /// The newest entry of the dynamic table, which follows the 61 static entries.
    pub const NEWEST: u8 = 62;
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn text(fields: &[Field]) -> Vec<String> {
        let words = |bytes: &Bytes| String::from_utf8_lossy(bytes).into_owned();
        fields
            .iter()
            .map(|field| format!("{}: {}", words(&field.name), words(&field.value)))
            .collect()
    }

    fn decode(decoder: &mut Decoder, block: &[u8]) -> Result<Vec<String>, HpackError> {
        let mut fields = Vec::new();
        decoder.decode(block, 1 << 16, &mut fields).map(|_| text(&fields))
    }

    /// The Huffman-coded requests of RFC 7541, appendix C.4, each of which depends on the table
    /// that the one before built.
    #[test]
    fn requests_of_the_rfc() {
        let mut decoder = Decoder::default();
        let first = [
            0x82, 0x86, 0x84, 0x41, 0x8c, 0xf1, 0xe3, 0xc2, 0xe5, 0xf2, 0x3a, 0x6b, 0xa0, 0xab,
            0x90, 0xf4, 0xff,
        ];
        let site = ":authority: www.example.com";
        let common = [":method: GET", ":scheme: http", ":path: /", site];
        assert_eq!(decode(&mut decoder, &first).unwrap(), common);
        let second = [0x82, 0x86, 0x84, 0xbe, 0x58, 0x86, 0xa8, 0xeb, 0x10, 0x64, 0x9c, 0xbf];
        assert_eq!(decode(&mut decoder, &second).unwrap()[3..], [site, "cache-control: no-cache"]);
        let third = [
            0x82, 0x87, 0x85, 0xbf, 0x40, 0x88, 0x25, 0xa8, 0x49, 0xe9, 0x5b, 0xa9, 0x7d, 0x7f,
            0x89, 0x25, 0xa8, 0x49, 0xe9, 0x5b, 0xb8, 0xe8, 0xb4, 0xbf,
        ];
        let third = decode(&mut decoder, &third).unwrap();
        assert_eq!(third[3..], [site, "custom-key: custom-value"]);
        assert_eq!(decoder.size, 164);
    }

    /// The oldest entries are evicted first, and one that is too large empties the table.
    #[test]
    fn the_table_evicts() {
        let mut decoder = Decoder::with_table(100);
        let mut block = BytesMut::new();
        for name in [b"a", b"b", b"c"] {
            put_remembered(&mut block, name, b"0123456789");
        }
        decode(&mut decoder, &block).unwrap();
        let newest = |decoder: &mut Decoder, index: u8| decode(decoder, &[0x80 | index]);
        assert_eq!(newest(&mut decoder, 62).unwrap(), ["c: 0123456789"]);
        assert_eq!(newest(&mut decoder, 63).unwrap(), ["b: 0123456789"]);
        assert_eq!(newest(&mut decoder, 64), Err(HpackError::Index));
        let mut block = BytesMut::new();
        put_remembered(&mut block, b"d", &[b'x'; 100]);
        decode(&mut decoder, &block).unwrap();
        assert_eq!((decoder.size, decoder.table.len()), (0, 0));
    }

    /// The table's size may change only at the beginning of a block, and never above the agreed
    /// limit.
    #[test]
    fn table_sizes() {
        assert_eq!(decode(&mut Decoder::default(), &[0x20, 0x82]).unwrap(), [":method: GET"]);
        assert_eq!(decode(&mut Decoder::default(), &[0x82, 0x20]), Err(HpackError::TableSize));
        assert_eq!(decode(&mut Decoder::with_table(10), &[0x2b]), Err(HpackError::TableSize));
    }

    /// A header list that is too long is cut and reported, and the table stays in sync.
    #[test]
    fn long_lists_are_cut() {
        let mut decoder = Decoder::default();
        let mut block = BytesMut::new();
        put_literal(&mut block, b"long", &[b'x'; 300]);
        put_remembered(&mut block, b"k", b"v");
        let mut fields = Vec::new();
        let decoded = decoder.decode(&block, 320, &mut fields).unwrap();
        assert_eq!((decoded.cut, decoded.repeatable, fields.len()), (true, false, 0));
        assert_eq!(decode(&mut decoder, &[0x80 | place::NEWEST]).unwrap(), ["k: v"]);
    }

    proptest! {
        /// Encoded fields survive a round trip; any other bytes give an error or fields, never a
        /// panic.
        #[test]
        fn any_bytes(block: Vec<u8>, name in "[a-z-]{1,40}", value in proptest::collection::vec(any::<u8>(), 0..400)) {
            let _ = decode(&mut Decoder::default(), &block);
            let mut written = BytesMut::new();
            put_literal(&mut written, name.as_bytes(), &value);
            put_remembered(&mut written, name.as_bytes(), &value);
            let mut fields = Vec::new();
            Decoder::default().decode(&written, 1 << 16, &mut fields).unwrap();
            prop_assert_eq!(fields.len(), 2);
            for field in fields {
                prop_assert_eq!(&field.name[..], name.as_bytes());
                prop_assert_eq!(&field.value[..], &value[..]);
            }
        }
    }
}
