//! The encryption key and its file.

use std::fmt;
use std::io::Read;
use std::path::Path;
use std::sync::Arc;

use aws_lc_rs::aead::{AES_256_GCM, RandomizedNonceKey};
use aws_lc_rs::hmac;
use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD;

const KEY_BYTES: usize = 32;
/// Bytes of a backup key file that are read.
const KEY_FILE_BYTES_MAX: u64 = 4096;

/// A key for AES-256-GCM.
#[derive(Clone)]
pub struct Key {
    pub(crate) cipher: Arc<RandomizedNonceKey>,
    /// A public fingerprint, which distinguishes a wrong key from damage.
    pub(crate) id: u64,
    /// Whether its 32 bytes are all printable: a password, which is easier to guess than random
    /// bytes.
    pub is_text: bool,
}

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Key({:016x})", self.id)
    }
}

impl Key {
    /// Reads a key file.
    ///
    /// # Errors
    /// What is wrong with the file, without its content.
    #[expect(
        clippy::disallowed_methods,
        reason = "only real hosts call it, before the backup starts"
    )]
    pub fn read(path: &Path) -> Result<Key, String> {
        let mut bytes = Vec::new();
        let read = std::fs::File::open(path)
            .and_then(|file| file.take(KEY_FILE_BYTES_MAX).read_to_end(&mut bytes));
        read.map_err(|error| format!("cannot read the key: {error}"))?;
        Key::parse(&bytes).ok_or_else(|| {
            "expected a key of 32 bytes: in hexadecimal, in base64, or raw; create one with `openssl rand -hex 32`"
                .to_owned()
        })
    }

    /// Parses the content of a key file: 32 bytes, raw, in hexadecimal or in base64. `None` for
    /// anything else.
    #[must_use]
    pub fn parse(file: &[u8]) -> Option<Key> {
        // A raw key need not be text.
        let text: String =
            synod_text::decode(file).unwrap_or_default().split_whitespace().collect();
        let hex = hex::decode(&text).ok();
        // Both alphabets of base64 are accepted, with or without padding.
        let base64 =
            STANDARD_NO_PAD.decode(text.trim_end_matches('=').replace('-', "+").replace('_', "/"));
        let forms = [Some(file.to_vec()), hex, base64.ok(), Some(file.trim_ascii_end().to_vec())];
        let secret = forms.into_iter().flatten().find(|form| form.len() == KEY_BYTES)?;
        // The ID is public, so it is derived separately, and reveals nothing of the cipher's key.
        let derive = |purpose: &str| {
            hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &secret), purpose.as_bytes())
        };
        let cipher =
            RandomizedNonceKey::new(&AES_256_GCM, derive("synod backup cipher").as_ref()).ok()?;
        let id = u64::from_be_bytes(*derive("synod backup key id").as_ref().first_chunk()?);
        let is_text =
            secret.iter().all(|byte| byte.is_ascii_graphic() || byte.is_ascii_whitespace());
        Some(Key { cipher: Arc::new(cipher), id, is_text })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// However a key was saved, it is the same key; a password or a cut key is none.
    #[test]
    fn key_files_as_people_save_them() {
        let id = |file: &[u8]| Key::parse(file).map(|key| key.id);
        let (hex, base64) = ("fb".repeat(32), STANDARD_NO_PAD.encode([0xfb; 32]));
        let expected = Some(id(&[0xfb; 32]).unwrap());
        let windows = format!("\u{feff}{}\r\n\r\n", hex.to_uppercase());
        for text in
            [&hex, &windows, &format!(" {base64}=\n"), &base64.replace('+', "-").replace('/', "_")]
        {
            assert_eq!(id(text.as_bytes()), expected, "{text}");
        }
        assert_eq!(
            id(&windows.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>()),
            expected
        );
        for text in ["", "password\n", &hex[1..]] {
            assert_eq!(id(text.as_bytes()), None);
        }
    }
}
