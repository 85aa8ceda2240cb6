//! The names in a certificate (its common name and its hosts), and the time until it expires.

use std::net::IpAddr;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rustls::pki_types::CertificateDer;
use x509_parser::prelude::GeneralName;

use crate::refusal::Refusal;
use crate::x509::{self, text};

/// The certificate's common name, the last if there are several.
pub(crate) fn common_name(certificate: &CertificateDer<'_>) -> Option<String> {
    let parsed = x509::parse(certificate).ok()?;
    text(parsed.subject().iter_common_name().last()?).filter(|name| !name.is_empty())
}

/// The hosts that a certificate is for: names, and addresses.
pub(crate) fn hosts(certificate: &CertificateDer<'_>) -> (Vec<String>, Vec<IpAddr>) {
    let mut names = Vec::new();
    let mut addresses = Vec::new();
    let Ok(parsed) = x509::parse(certificate) else { return (names, addresses) };
    let listed = parsed.subject_alternative_name().ok().flatten();
    for name in listed.iter().flat_map(|listed| &listed.value.general_names) {
        match name {
            GeneralName::DNSName(name) => names.push((*name).to_owned()),
            GeneralName::IPAddress(bytes) => addresses.extend(x509::address(bytes)),
            _ => {}
        }
    }
    (names, addresses)
}

/// The time until a certificate expires: zero if it has expired, and `None` if it cannot be parsed.
pub(crate) fn time_left(certificate: &CertificateDer<'_>) -> Option<Duration> {
    let end = x509::parse(certificate).ok()?.validity().not_after.timestamp();
    let end = UNIX_EPOCH + Duration::from_secs(end.max(0).unsigned_abs());
    Some(end.duration_since(SystemTime::now()).unwrap_or_default())
}

/// The names that a certificate must have one of, besides a valid signature; an empty list allows
/// all.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AllowedNames {
    /// Common names, one of which must be the certificate's.
    pub common_names: Vec<String>,
    /// Hosts, at least one of which the certificate must be valid for.
    pub hosts: Vec<String>,
}

impl AllowedNames {
    /// Refuses a certificate unless it satisfies both lists.
    pub(crate) fn check(&self, certificate: &CertificateDer<'_>) -> Result<(), Refusal> {
        // In etcd's words, which alerting rules look for.
        let refuse =
            |why| Err(Refusal::Invalid(format!("client certificate authentication failed: {why}")));
        if !self.common_names.is_empty() {
            let name = common_name(certificate).unwrap_or_default();
            if !self.common_names.contains(&name) {
                let name = name.escape_debug();
                return refuse(format!("its common name '{name}' is not allowed"));
            }
        }
        if !self.hosts.is_empty() && !self.hosts.iter().any(|host| is_for(certificate, host)) {
            return refuse(format!(
                "it is valid for none of the allowed hosts ({})",
                self.hosts.join(", ")
            ));
        }
        Ok(())
    }
}

/// Whether a certificate is for this host. The common name does not count.
pub(crate) fn is_for(certificate: &CertificateDer<'_>, host: &str) -> bool {
    let (names, addresses) = hosts(certificate);
    let bare = host.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(host);
    match bare.parse::<IpAddr>() {
        Ok(address) => addresses.contains(&address.to_canonical()),
        Err(_) => names.iter().any(|name| covers(name, host)),
    }
}

/// Whether a name in a certificate covers a host. A wildcard stands for exactly one label, also
/// directly below a top-level name, as in `*.etcd`: libraries for the public web refuse that, and
/// Kubernetes' short names need it.
#[must_use]
pub fn covers(name: &str, host: &str) -> bool {
    let is_label = |label: &str| {
        label.starts_with(|first| first != '-')
            && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
    };
    let relative = host.strip_suffix('.').unwrap_or(host);
    // A host that is not a valid DNS name matches only literally, never through a wildcard.
    if !relative.split('.').all(is_label) {
        return !relative.is_empty() && name.eq_ignore_ascii_case(host);
    }
    match (name.strip_prefix("*."), relative.split_once('.')) {
        (Some(domain), Some((_, parent))) => domain.eq_ignore_ascii_case(parent),
        _ => name.eq_ignore_ascii_case(relative),
    }
}

/// Checks that a server's certificate is for the host that was dialled.
pub(crate) fn check_host(certificate: &CertificateDer<'_>, host: &str) -> Result<(), Refusal> {
    if is_for(certificate, host) {
        return Ok(());
    }
    let (mut names, addresses) = hosts(certificate);
    names.extend(addresses.iter().map(IpAddr::to_string));
    let listed = if names.is_empty() {
        "no host".to_owned()
    } else {
        names.join(", ").escape_debug().to_string()
    };
    Err(Refusal::Invalid(format!(
        "the certificate is valid for {listed}, not {host}: add that host to its subjectAltName"
    )))
}
