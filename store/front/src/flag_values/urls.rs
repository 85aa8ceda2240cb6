//! Comma-separated lists of URLs in flags.

use synod_net::{Address, ConfigError};

/// Parses a comma-separated list of URLs; an empty text is an empty list. A URL may have port 0,
/// with which the operating system chooses a free port. As in etcd, a repeated URL counts once:
/// templates list a machine's address and 127.0.0.1, which may be the same.
///
/// # Errors
/// For the first invalid URL.
pub fn list(flag: &str, text: &str) -> Result<Vec<Address>, ConfigError> {
    let mut addresses = Vec::new();
    for part in text.split(',').map(str::trim).filter(|part| !part.is_empty()) {
        let address = Address::parse_with_any_port(flag, part)?;
        if !addresses.contains(&address) {
            addresses.push(address);
        }
    }
    Ok(addresses)
}

/// Parses a non-empty list of URLs to listen on.
///
/// # Errors
/// As [`list`], and for an empty list or a host that is a name.
pub fn bind_list(flag: &str, text: &str) -> Result<Vec<Address>, ConfigError> {
    let addresses = list(flag, text)?;
    if addresses.is_empty() {
        return Err(ConfigError::new(format!(
            "--{flag}: no address is listed; expected http://HOST:PORT,..."
        )));
    }
    for address in &addresses {
        address.to_listen(flag)?;
    }
    Ok(addresses)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Duplicates count once, and port 0 is allowed.
    #[test]
    fn lists_are_checked() {
        assert_eq!(
            list("f", "http://a:1,http://b:1,http://A:1"),
            list("f", "http://a:1,http://b:1")
        );
        assert_eq!(list("listen-peer-urls", "http://a:0").unwrap()[0].port, 0);
    }
}
