//! Where etcd applies the name constraints of a CA more strictly than RFC 5280 and AWS-LC. These
//! rules only refuse.

use std::mem::discriminant;
use std::net::IpAddr;

use x509_parser::prelude::{GeneralName, NameConstraints, X509Certificate};

use crate::refusal::Refusal;
use crate::x509::{address, refuse, uri_host};

/// Checks the alternative names of the certificate at `depth` in a path against the constraints of
/// all CAs above it. The leaf has depth 0.
pub(crate) fn check(path: &[&X509Certificate<'_>], depth: usize) -> Result<(), Refusal> {
    let certificate = path[depth];
    let Ok(Some(listed)) = certificate.subject_alternative_name() else { return Ok(()) };
    for limits in path[depth + 1..].iter().filter_map(|ca| ca.name_constraints().ok().flatten()) {
        // AWS-LC does not apply constraints to a self-issued CA, so its names would go unchecked.
        if depth > 0 && certificate.subject().as_raw() == certificate.issuer().as_raw() {
            let why = "is a self-issued CA with alternative names below name constraints, which is not supported";
            return Err(refuse(certificate, why));
        }
        for name in &listed.value.general_names {
            let Some(domain) = domain(name) else { continue };
            // An excluded domain excludes its subdomains, also for mail addresses and URIs.
            let is_excluded =
                limits.value.excluded_subtrees.iter().flatten().any(|subtree| match subtree.base {
                    GeneralName::RFC822Name(parent) | GeneralName::URI(parent) => {
                        discriminant(name) == discriminant(&subtree.base)
                            && is_within(domain, parent)
                    }
                    _ => false,
                });
            if is_excluded || !is_domain(domain) {
                return Err(not_allowed(certificate));
            }
        }
    }
    Ok(())
}

/// Whether there is at least one constraint, and all of them are well formed.
pub(crate) fn are_well_formed(limits: &NameConstraints<'_>) -> bool {
    let mut subtrees =
        limits.permitted_subtrees.iter().chain(&limits.excluded_subtrees).flatten().peekable();
    subtrees.peek().is_some() && subtrees.all(|subtree| is_valid_constraint(&subtree.base))
}

/// Whether one constraint is well formed. Kinds of name other than domains, mail addresses, URIs
/// and networks pass unchecked.
fn is_valid_constraint(base: &GeneralName<'_>) -> bool {
    let is_suffix =
        |text: &str| text.is_empty() || is_domain(text.strip_prefix('.').unwrap_or(text));
    match *base {
        GeneralName::RFC822Name(text) if text.contains('@') => domain(base).is_some_and(is_domain),
        GeneralName::DNSName(text) | GeneralName::RFC822Name(text) => is_suffix(text),
        GeneralName::URI(text) => is_suffix(text) && text.parse::<IpAddr>().is_err(),
        GeneralName::IPAddress(bytes) => {
            // An IPv4 or IPv6 address is followed by its mask, in which all ones must precede all
            // zeros.
            let (network, mask) = bytes.split_at(bytes.len() / 2);
            let bit_is_zero =
                mask.iter().flat_map(|byte| (0..8).map(move |bit| byte & (0x80 >> bit) == 0));
            address(network).is_some() && network.len() == mask.len() && bit_is_zero.is_sorted()
        }
        GeneralName::Invalid(..) => false,
        _ => true,
    }
}

pub(crate) fn not_allowed(certificate: &X509Certificate<'_>) -> Refusal {
    refuse(certificate, "has a name that the name constraints of its CA do not allow")
}

/// The domain in a host name, mail address or URI; `None` for other kinds of name. If the name has
/// no usable domain, the result is empty, which [`is_domain`] refuses.
fn domain<'a>(name: &GeneralName<'a>) -> Option<&'a str> {
    Some(match *name {
        GeneralName::DNSName(host) => host,
        GeneralName::RFC822Name(address) => {
            let is_plain = |(local, _): &(&str, &str)| {
                is_domain(local)
                    && !local.contains(['"', '\\', '(', ')', ',', ':', ';', '<', '>', '[', ']'])
            };
            address.split_once('@').filter(is_plain).map_or("", |(_, domain)| domain)
        }
        GeneralName::URI(uri) => uri_host(uri)
            .filter(|host| host.parse::<IpAddr>().is_err() && !host.starts_with('['))
            .unwrap_or(""),
        _ => return None,
    })
}

fn is_domain(text: &str) -> bool {
    text.split('.')
        .all(|label| !label.is_empty() && label.bytes().all(|byte| byte.is_ascii_graphic()))
}

/// Whether `domain` is `parent` or one of its subdomains. An empty `parent` covers all domains.
fn is_within(domain: &str, parent: &str) -> bool {
    let parent = parent.to_ascii_lowercase();
    parent.is_empty()
        || format!(".{}", domain.to_ascii_lowercase()).ends_with(&format!(".{parent}"))
}

#[cfg(test)]
mod tests {
    use std::net::Ipv6Addr;

    use super::*;

    #[test]
    fn an_ipv4_network_in_the_form_of_ipv6_is_malformed() {
        let is_valid = |network: &str| {
            let bytes = [network.parse::<Ipv6Addr>().unwrap().octets(), [0xff; 16]].concat();
            is_valid_constraint(&GeneralName::IPAddress(&bytes))
        };
        assert!(is_valid("2001:db8::1"));
        assert!(!is_valid("::ffff:192.0.2.1"));
    }
}
