//! Recognizes the requests that a browser sends for a page of another site.
//!
//! A browser reaches loopback and private networks on behalf of any page that it shows. It names
//! that page's site in `Origin`. With *DNS rebinding* (CVE-2018-1099), the site points its own name
//! at the server, so `Origin` and `Host` agree, and only the name in `Host` reveals the attack.

use std::net::IpAddr;

/// The top-level domains under which no site can register a name.
const PRIVATE_DOMAINS: [&str; 4] = ["localhost", "local", "internal", "svc"];

/// Returns whether a browser has sent a request. `header` looks up a header by its lower-case name.
pub fn has_sent<'a>(method: &str, header: impl Fn(&str) -> Option<&'a str>) -> bool {
    if header("origin").is_some() {
        return true;
    }
    // A browser omits `Origin` only for these methods.
    if !matches!(method, "GET" | "HEAD") {
        return false;
    }
    // PowerShell and monitoring services also begin with "Mozilla/".
    let agent = header("user-agent").unwrap_or_default();
    let is_imitation = agent.contains("PowerShell") || agent.contains("compatible;");
    // In Firefox, a script can replace the agent, but cannot remove `Accept-Language`. Node.js sends
    // that header too, but with `Sec-Fetch-Mode`, which no browser sends to a name without TLS.
    let has_language = header("accept-language").is_some() && header("sec-fetch-mode").is_none();
    (agent.starts_with("Mozilla/") && !is_imitation) || has_language
}

/// Returns whether a site could point this host at any server. That is impossible for an IP address,
/// a name without a domain, and a name in a private domain.
#[must_use]
pub fn can_be_rebound(host: &str) -> bool {
    let Some((_, domain)) = host.rsplit_once('.') else { return false };
    let is_private = PRIVATE_DOMAINS.iter().any(|private| domain.eq_ignore_ascii_case(private));
    !is_private && host.parse::<IpAddr>().is_err()
}

/// Splits the value of a `Host` header into the host, without brackets, and the port.
#[must_use]
pub fn split_port(authority: &str) -> (&str, Option<&str>) {
    // An IPv6 address is in brackets, because it contains colons itself.
    if let Some((host, rest)) = authority.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
        return (host, rest.strip_prefix(':'));
    }
    match authority.split_once(':') {
        Some((host, port)) => (host, Some(port)),
        None => (authority, None),
    }
}

/// Returns whether a port that serves no web page must refuse a request. The arguments are those of
/// [`has_sent`].
pub fn is_from_a_page<'a>(method: &str, header: impl Fn(&str) -> Option<&'a str>) -> bool {
    let (host, _) = split_port(header("host").unwrap_or_default());
    header("origin").is_some() || (can_be_rebound(host) && has_sent(method, header))
}
