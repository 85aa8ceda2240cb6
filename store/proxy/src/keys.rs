//! The key files of PBFT: a secret key of 64 hex digits, and the public keys of all members, one
//! line `NAME KEY` for each.

#![expect(clippy::disallowed_methods, reason = "it runs before a server is ready")]

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::fs;
use std::io::{Read as _, Write as _};
use std::os::unix::fs::{OpenOptionsExt as _, PermissionsExt as _};
use std::path::Path;

use hex::FromHex;
use synod_front::flag_values::ConfigError;
use synod_protocols::pbft::Keys;

/// Bytes of a key file; a larger one is refused.
const FILE_BYTES_MAX: u64 = 64 << 10;

/// Generates a key pair, and returns the secret key and the public key, in that order.
///
/// # Errors
/// If `/dev/urandom` cannot be read.
pub fn generate() -> std::io::Result<([u8; 32], [u8; 32])> {
    let mut secret = [0; 32];
    fs::File::open("/dev/urandom")?.read_exact(&mut secret)?;
    Ok((secret, Keys::public_of(secret)))
}

/// Writes a secret key, readable by its owner only. Never overwrites a file.
///
/// # Errors
/// If the file exists or cannot be written.
pub fn write_secret(path: &Path, secret: &[u8; 32]) -> std::io::Result<()> {
    let mut file = fs::OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)?;
    file.write_all((hex::encode(secret) + "\n").as_bytes())?;
    file.sync_all()
}

/// The content of a file with these public keys.
#[must_use]
pub fn public_text(keys: &BTreeMap<String, [u8; 32]>) -> String {
    let mut text =
        "# The public keys of all members, the same file for each. See `synod keygen`.\n"
            .to_owned();
    for (name, key) in keys {
        let _ = writeln!(text, "{name} {}", hex::encode(key));
    }
    text
}

/// Reads a member's secret key.
///
/// # Errors
/// If the file is unreadable, is malformed, or grants any access to its group or to other users.
pub fn read_secret(path: &Path) -> Result<[u8; 32], ConfigError> {
    let text = read(path, "the secret key")?;
    let mode = fs::metadata(path).map(|metadata| metadata.permissions().mode()).unwrap_or_default();
    if mode & 0o077 != 0 {
        return Err(ConfigError::new(format!(
            "{}: other users can read this secret key (mode {:03o}); expected 600",
            path.display(),
            mode & 0o777
        )));
    }
    FromHex::from_hex(text.trim()).map_err(|_| {
        ConfigError::new(format!("{}: a secret key of 64 hex digits was expected", path.display()))
    })
}

/// Reads the public keys of all members.
///
/// # Errors
/// If the file is unreadable, a line is malformed, or a name or key occurs twice.
pub fn read_public(path: &Path) -> Result<BTreeMap<String, [u8; 32]>, ConfigError> {
    let text = read(path, "the public keys of all members")?;
    let mut keys = BTreeMap::new();
    for (number, line) in text.lines().enumerate() {
        let line = line.trim();
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let wrong =
            |what: &str| ConfigError::new(format!("{}:{}: {what}", path.display(), number + 1));
        let (name, digits) = line.split_once(char::is_whitespace).unwrap_or_default();
        let Ok(key) = <[u8; 32]>::from_hex(digits.trim()) else {
            return Err(wrong("a member's name and 64 hex digits were expected"));
        };
        // Whoever has that key could vote twice.
        if keys.values().any(|known| *known == key) {
            return Err(wrong("two members have the same key; each needs its own"));
        }
        if keys.insert(name.to_owned(), key).is_some() {
            return Err(wrong(&format!("{name} is listed twice")));
        }
    }
    Ok(keys)
}

/// Reads a key file. `what` names its content in the error message.
fn read(path: &Path, what: &str) -> Result<String, ConfigError> {
    let wrong = |why: &str| {
        ConfigError::new(format!(
            "{}: {what} cannot be read: {why}; `synod keygen` creates both files",
            path.display()
        ))
    };
    let metadata = fs::metadata(path).map_err(|error| wrong(&error.to_string()))?;
    if !metadata.is_file() {
        return Err(wrong("it is not a regular file"));
    }
    synod_text::read(path, FILE_BYTES_MAX).map_err(|error| wrong(&error.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Keys survive a round trip; a file that is missing, readable by others or malformed is
    /// refused with the reason.
    #[test]
    fn key_files_are_read_back_or_refused() {
        let folder = tempfile::tempdir().expect("a folder");
        let path = folder.path().join("n1.key");
        let (secret, public) = generate().expect("the system has randomness");
        write_secret(&path, &secret).expect("it can be written");
        assert!(write_secret(&path, &secret).is_err(), "a key is never overwritten");
        assert_eq!(read_secret(&path).expect("it can be read"), secret);
        fs::set_permissions(&path, fs::Permissions::from_mode(0o644)).expect("it is ours");
        assert!(
            read_secret(&path).expect_err("others may read it").to_string().contains("mode 644")
        );
        let missing =
            read_secret(&folder.path().join("none")).expect_err("it is not there").to_string();
        assert!(missing.contains("synod keygen"), "{missing}");

        let all = folder.path().join("pbft.keys");
        let keys = BTreeMap::from([
            ("n1".to_owned(), public),
            ("n2".to_owned(), Keys::public_of([2; 32])),
        ]);
        fs::write(&all, public_text(&keys)).expect("it can be written");
        assert_eq!(read_public(&all).expect("it can be read"), keys);
        let from_windows = format!("\u{feff}{}", public_text(&keys).replace('\n', "\r\n"));
        let utf16: Vec<u8> = from_windows.encode_utf16().flat_map(u16::to_le_bytes).collect();
        for bytes in [from_windows.replace(' ', "\t").into_bytes(), utf16] {
            fs::write(&all, bytes).expect("it can be written");
            assert_eq!(read_public(&all).expect("it can be read"), keys);
        }
        let says = |text: &str| {
            fs::write(&all, text).expect("it can be written");
            read_public(&all).expect_err("it is malformed").to_string()
        };
        assert!(says("n1 abc").contains("pbft.keys:1: a member's name and 64 hex digits"));
        let twice = format!("n1 {0}\nn2 {0}\n", hex::encode(public));
        assert!(says(&twice).contains("pbft.keys:2: two members have the same key"));
    }
}
