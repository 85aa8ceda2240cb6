//! The clients of `object_store`, configured by each provider's usual environment variables.

use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;

use object_store::aws::AmazonS3Builder;
use object_store::azure::MicrosoftAzureBuilder;
use object_store::client::{DnsFuture, DnsResolver};
use object_store::gcp::GoogleCloudStorageBuilder;
use object_store::http::HttpBuilder;
use object_store::local::LocalFileSystem;
use object_store::{
    Certificate, ClientOptions, ObjectStore, ObjectStoreScheme as Scheme, RetryConfig,
};
use url::Url;

use super::location::Location;
use crate::Error;

/// Resolves the bucket's name as all other names of the process. A lookup that takes longer than
/// one attempt to connect then still serves the next attempt.
#[derive(Debug)]
struct SharedLookups;

impl DnsResolver for SharedLookups {
    fn resolve(&self, host: &str) -> DnsFuture {
        let host = host.to_owned();
        Box::pin(async move {
            let mut sockets = synod_net::connect::lookup_or_earlier(&host, 0).await?;
            // A random order spreads the connections over a provider's servers.
            let order = RandomState::new();
            sockets.sort_by_key(|socket| order.hash_one(socket));
            Ok(sockets.iter().map(std::net::SocketAddr::ip).collect())
        })
    }
}

/// Creates the client; sends no request.
pub(super) fn client(location: &Location) -> Result<Box<dyn ObjectStore>, Error> {
    // This crate's `Client` sets the time limits and retries, so `object_store` must not.
    let mut options =
        ClientOptions::new().with_timeout_disabled().with_dns_resolver(Arc::new(SharedLookups));
    if location.scheme == Scheme::AmazonS3
        && let Some(path) = variable("AWS_CA_BUNDLE")
    {
        let invalid = |why: String| Error::Other(format!("AWS_CA_BUNDLE={path}: {why}"));
        let bundle = std::fs::read(&path).and_then(|bytes| synod_text::decode(&bytes));
        let bundle = bundle.map_err(|why| invalid(why.to_string()))?;
        let certificates = Certificate::from_pem_bundle(bundle.as_bytes());
        let certificates = certificates.ok().filter(|found| !found.is_empty());
        let certificates =
            certificates.ok_or_else(|| invalid("expected certificates in PEM".to_owned()))?;
        options = certificates.into_iter().fold(options, ClientOptions::with_root_certificate);
    }
    // On a system without CAs the first attempt fails, even for plain HTTP.
    build(location, options.clone())
        .or_else(|_| build(location, options.with_no_system_certificates(true)))
}

/// Builds the client of the URL's provider.
fn build(location: &Location, client: ClientOptions) -> Result<Box<dyn ObjectStore>, Error> {
    let url = &location.url;
    let retry = RetryConfig { max_retries: 0, ..RetryConfig::default() };
    // A macro, because the three builders have the same methods but no common trait.
    macro_rules! cloud {
        ($builder:ident, $prefix:literal, $defaults:expr) => {{
            let mut builder = $builder::from_env()
                .with_url(url.as_str())
                .with_retry(retry)
                .with_client_options(client);
            for (name, value) in options($prefix, $defaults)? {
                if let Ok(key) = name.parse() {
                    builder = builder.with_config(key, value);
                }
            }
            Box::new(builder.build()?)
        }};
    }
    Ok(match location.scheme {
        Scheme::Local => {
            Box::new(LocalFileSystem::new().with_fsync(true).with_automatic_cleanup(true))
        }
        Scheme::AmazonS3 => {
            // Object Lock needs a checksum, but some servers refuse one. Amazon's SDKs turn it off
            // with the same variable.
            let is_off = variable("AWS_REQUEST_CHECKSUM_CALCULATION")
                .is_some_and(|value| value.eq_ignore_ascii_case("when_required"));
            let checksum =
                (!is_off).then(|| ("AWS_CHECKSUM_ALGORITHM".to_owned(), "sha256".to_owned()));
            cloud!(AmazonS3Builder, "AWS_", Vec::from_iter(checksum))
        }
        Scheme::GoogleCloudStorage => cloud!(GoogleCloudStorageBuilder, "GOOGLE_", Vec::new()),
        Scheme::MicrosoftAzure => {
            let defaults =
                variable("AZURE_STORAGE_CONNECTION_STRING").map(|value| connection_string(&value));
            cloud!(MicrosoftAzureBuilder, "AZURE_", defaults.transpose()?.unwrap_or_default())
        }
        _ => {
            let builder =
                HttpBuilder::new().with_url(&url[..url::Position::BeforePath]).with_retry(retry);
            Box::new(
                builder
                    .with_client_options(client.with_allow_http(url.scheme() == "http"))
                    .build()?,
            )
        }
    })
}

/// The environment, trimmed: a secret that was made from a file often ends with a newline.
fn variables() -> impl Iterator<Item = (String, String)> {
    std::env::vars_os().filter_map(|(name, value)| {
        Some((name.into_string().ok()?, value.to_str()?.trim().to_owned()))
    })
}

fn variable(wanted: &str) -> Option<String> {
    variables().find(|(name, value)| name == wanted && !value.is_empty()).map(|(_, value)| value)
}

/// A provider's variables as options. An `http://` endpoint allows plain text, unless a variable
/// forbids it.
fn options(prefix: &str, defaults: Vec<(String, String)>) -> Result<Vec<(String, String)>, Error> {
    let mut options = Vec::new();
    for (name, value) in
        defaults.into_iter().chain(variables()).filter(|(name, _)| name.starts_with(prefix))
    {
        let endpoints = ["ENDPOINT", "ENDPOINT_URL", "ENDPOINT_URL_S3", "STORAGE_ENDPOINT"];
        if endpoints.contains(&&name[prefix.len()..]) {
            // Errors of requests quote the URL, so its password would reach the log.
            let url = Url::parse(&value).ok().filter(|url| url.password().is_none());
            match url.as_ref().map(Url::scheme) {
                Some("https") => {}
                // It comes first, so that a variable can override it.
                Some("http") => options.insert(0, ("allow_http".to_owned(), "true".to_owned())),
                _ => {
                    return Err(Error::Other(format!(
                        "{name}: expected https://HOST:PORT or http://HOST:PORT"
                    )));
                }
            }
        }
        options.push((name.to_lowercase(), value));
    }
    Ok(options)
}

/// The variables that an Azure connection string stands for.
pub(crate) fn connection_string(text: &str) -> Result<Vec<(String, String)>, Error> {
    let field = |wanted: &str| {
        let mut fields = text
            .trim_matches(['\u{feff}', '"', '\''])
            .split(';')
            .filter_map(|field| field.split_once('='));
        fields
            .find(|(name, _)| name.trim().eq_ignore_ascii_case(wanted))
            .map(|(_, value)| value.trim().to_owned())
    };
    let of_endpoint = || {
        Some(Url::parse(&field("BlobEndpoint")?).ok()?.host_str()?.split('.').next()?.to_owned())
    };
    let key = field("AccountKey");
    let signature = field("SharedAccessSignature");
    let account = field("AccountName").or_else(of_endpoint);
    let credential = key.as_ref().or(signature.as_ref());
    let (Some(account), Some(_)) = (account, credential) else {
        return Err(Error::Other(
            "AZURE_STORAGE_CONNECTION_STRING: expected AccountName or BlobEndpoint, and AccountKey or \
             SharedAccessSignature"
                .to_owned(),
        ));
    };
    let endpoint = field("BlobEndpoint")
        .or(field("EndpointSuffix").map(|suffix| format!("https://{account}.blob.{suffix}")));
    let all = [
        ("ACCOUNT_NAME", Some(account)),
        ("ACCOUNT_KEY", key),
        ("SAS_KEY", signature),
        ("ENDPOINT", endpoint),
    ];
    Ok(all
        .into_iter()
        .filter_map(|(name, value)| Some((format!("AZURE_STORAGE_{name}"), value?)))
        .collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Both forms of Azure's portal are read; an incomplete one is refused without its secret.
    #[test]
    fn connection_strings() {
        let values = |text| {
            connection_string(text).unwrap().into_iter().map(|(_, value)| value).collect::<Vec<_>>()
        };
        let with_key = "\"AccountName=a; accountkey=k==;EndpointSuffix=example.net;\"";
        assert_eq!(values(with_key), ["a", "k==", "https://a.blob.example.net"]);
        let signed = "BlobEndpoint=https://a.example.net/;SharedAccessSignature=sv=1&sig=s";
        assert_eq!(values(signed), ["a", "sv=1&sig=s", "https://a.example.net/"]);
        assert!(!connection_string("AccountKey=hush").unwrap_err().to_string().contains("hush"));
    }
}
