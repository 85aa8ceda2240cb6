//! Where etcd applies the name constraints of a CA more strictly than RFC 5280 and AWS-LC. These
//! rules only refuse.

use std::mem::discriminant;
use std::net::IpAddr;

use x509_parser::prelude::{GeneralName, NameConstraints, X509Certificate};

use crate::refusal::Refusal;
use crate::x509::{refuse, uri_host};

/// Checks the alternative names of the certificate at `depth` in a path.
pub(crate) fn check(path: &[&X509Certificate<'_>], depth: usize) -> Result<(), Refusal> {
    let certificate = path[depth];
    let Ok(Some(listed)) = certificate.subject_alternative_name() else { return Ok(()) };
    for limits in path[depth + 1..].iter().filter_map(|ca| ca.name_constraints().ok().flatten()) {
        // AWS-LC does not apply constraints to such a CA at all.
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

/// Whether there is a constraint, and each is a domain, a mail address or a network with a
/// contiguous mask.
pub(crate) fn are_well_formed(limits: &NameConstraints<'_>) -> bool {
    let is_suffix =
        |text: &str| text.is_empty() || is_domain(text.strip_prefix('.').unwrap_or(text));
    let mut subtrees =
        limits.permitted_subtrees.iter().chain(&limits.excluded_subtrees).flatten().peekable();
    subtrees.peek().is_some()
        && subtrees.all(|subtree| match subtree.base {
            GeneralName::RFC822Name(text) if text.contains('@') => {
                domain(&subtree.base).is_some_and(is_domain)
            }
            GeneralName::DNSName(text) | GeneralName::RFC822Name(text) => is_suffix(text),
            GeneralName::URI(text) => is_suffix(text) && text.parse::<IpAddr>().is_err(),
            GeneralName::IPAddress(bytes) => {
                let bits = bytes[bytes.len() / 2..]
                    .iter()
                    .flat_map(|byte| (0..8).map(move |bit| byte & (0x80 >> bit) == 0));
                matches!(bytes.len(), 8 | 32) && bits.is_sorted()
            }
            GeneralName::Invalid(..) => false,
            _ => true,
        })
}

pub(crate) fn not_allowed(certificate: &X509Certificate<'_>) -> Refusal {
    refuse(certificate, "has a name that the name constraints of its CA do not allow")
}

/// The domain of a name whose kind has one; empty if it is missing.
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

fn is_within(domain: &str, parent: &str) -> bool {
    let parent = parent.to_ascii_lowercase();
    parent.is_empty()
        || format!(".{}", domain.to_ascii_lowercase()).ends_with(&format!(".{parent}"))
}
