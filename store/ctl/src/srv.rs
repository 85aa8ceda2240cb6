//! Looks up DNS SRV records with etcd's service names.

use anyhow::{Context, Result, bail};
use hickory_resolver::TokioResolver;
use hickory_resolver::proto::rr::RData;
use synod_front::flag_values::Address;

/// The SRV service names for clients, each with the scheme of its URLs.
const CLIENT_SERVICES: [(&str, &str); 2] = [("etcd-client-ssl", "https"), ("etcd-client", "http")];

/// The result of one lookup of both services.
pub struct Records {
    /// The records' URLs. They are sorted, because DNS servers return records in any order.
    pub urls: Vec<Address>,
    /// The error of one of the two lookups, if it failed. `urls` may then be incomplete.
    pub failure: Option<String>,
    /// The two names that were looked up.
    names: [String; 2],
}

impl Records {
    /// The URLs, of which there is at least one.
    ///
    /// # Errors
    /// If no record was found.
    pub fn into_urls(self) -> Result<Vec<Address>> {
        let [first, second] = self.names;
        match self.failure {
            _ if !self.urls.is_empty() => Ok(self.urls),
            Some(failure) => bail!(failure),
            None => bail!("there are no SRV records for {first} or {second}"),
        }
    }
}

/// The endpoints for clients, as etcdctl finds them.
pub(crate) async fn endpoints(domain: &str, suffix: &str) -> Result<Vec<String>> {
    let records = look_up(&system_resolver()?, domain, suffix, CLIENT_SERVICES).await?;
    Ok(records.into_urls()?.iter().map(Address::to_string).collect())
}

/// A resolver with the system's configuration.
///
/// # Errors
/// If `/etc/resolv.conf` cannot be read.
pub fn system_resolver() -> Result<TokioResolver> {
    let resolver = TokioResolver::builder_tokio().and_then(|builder| builder.build());
    resolver.context("cannot read the DNS configuration (/etc/resolv.conf)")
}

/// Looks up `_SERVICE-SUFFIX._tcp.DOMAIN` for both `services`, each given with its URL scheme. An
/// empty `suffix` is left out. Unless the domain ends with a dot, the resolver's search list
/// applies.
///
/// # Errors
/// If a record does not give a valid URL.
pub async fn look_up(
    resolver: &TokioResolver,
    domain: &str,
    suffix: &str,
    services: [(&str, &str); 2],
) -> Result<Records> {
    let suffix = if suffix.is_empty() { String::new() } else { format!("-{suffix}") };
    let names = services
        .map(|(service, scheme)| (format!("_{service}{suffix}._tcp.{}", domain.trim()), scheme));
    let mut urls = Vec::new();
    let mut failure = None;
    for (name, scheme) in &names {
        match resolver.srv_lookup(name.as_str()).await {
            Ok(found) => {
                for record in found.answers() {
                    // The target "." says that the service is not offered (RFC 2782).
                    if let RData::SRV(srv) = &record.data
                        && !srv.target.is_root()
                    {
                        let host = srv.target.to_ascii();
                        let url = format!("{scheme}://{}:{}", host.trim_end_matches('.'), srv.port);
                        urls.push(Address::parse("discovery-srv", &url)?);
                    }
                }
            }
            Err(error) if error.is_no_records_found() => {}
            Err(error) => failure = Some(format!("the lookup of {name} failed: {error}")),
        }
    }
    urls.sort();
    urls.dedup();
    Ok(Records { urls, failure, names: names.map(|(name, _)| name) })
}
