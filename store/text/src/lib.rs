//! Reads a file that a user has saved as text: a configuration, a key, a password or a script.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

/// Reads a text file of at most `bytes_max` bytes.
///
/// # Errors
/// If the file is unreadable or longer, or as [`decode`]. The message does not name the file.
#[allow(clippy::disallowed_methods, reason = "callers run before a server is ready")]
pub fn read(path: impl AsRef<Path>, bytes_max: u64) -> io::Result<String> {
    let mut bytes = Vec::new();
    File::open(path)?.take(bytes_max + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > bytes_max {
        return Err(io::Error::other(format!("it is longer than the limit of {bytes_max} bytes")));
    }
    decode(&bytes)
}

/// Decodes UTF-8, or UTF-16 with a byte order mark as PowerShell writes it. The text has no mark.
///
/// # Errors
/// If the bytes are not such text. Replacing a character would silently change a password.
pub fn decode(bytes: &[u8]) -> io::Result<String> {
    let (text, _, is_malformed) = encoding_rs::UTF_8.decode(bytes);
    if is_malformed {
        return Err(io::Error::other("it is not text in UTF-8 or UTF-16; save it as UTF-8"));
    }
    Ok(text.into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "pä$$ 🔑\r\n";

    fn utf16(unit: fn(u16) -> [u8; 2]) -> Vec<u8> {
        format!("\u{feff}{TEXT}").encode_utf16().flat_map(unit).collect()
    }

    /// Each encoding that an editor offers gives the same text.
    #[test]
    fn encodings_give_the_same_text() {
        let with_mark = format!("\u{feff}{TEXT}").into_bytes();
        for bytes in [TEXT.into(), with_mark, utf16(u16::to_le_bytes), utf16(u16::to_be_bytes)] {
            assert_eq!(decode(&bytes).expect("text"), TEXT);
        }
    }

    /// Latin-1, half a UTF-16 unit and half a surrogate pair are refused, not replaced.
    #[test]
    fn no_character_is_replaced() {
        for bytes in [&b"p\xe4ss"[..], b"\xff\xfea\0\n", b"\xff\xfe\x3d\xd8a\0"] {
            let error = decode(bytes).expect_err("malformed");
            assert!(error.to_string().contains("save it as UTF-8"), "{error}");
        }
    }
}
