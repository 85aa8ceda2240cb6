//! Backup URLs, and the object stores behind them with their usual environment variables.

use std::fmt;
use std::path::PathBuf;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use object_store::aws::AmazonS3Builder;
use object_store::azure::MicrosoftAzureBuilder;
use object_store::gcp::GoogleCloudStorageBuilder;
use object_store::http::HttpBuilder;
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::{BackoffConfig, ClientConfigKey, ObjectStore, ObjectStoreScheme as Scheme, RetryConfig};
use url::Url;

use crate::Error;

const EXPECTED: &str = "expected file:///DIRECTORY, s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, az://CONTAINER/PREFIX, or https:// for WebDAV";
/// How long a request to the backup's bucket is retried before its error is reported.
const RETRY_MAX: Duration = Duration::from_secs(10);
/// Characters of an object store's error that are shown.
const MESSAGE_CHARS_MAX: usize = 600;

/// A checked backup URL. It holds no credentials, so it may be shown.
#[derive(Clone, Debug)]
pub struct Location {
    url: Url,
    scheme: Scheme,
    pub(crate) prefix: Path,
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.url.fmt(f)
    }
}

impl FromStr for Location {
    /// It does not repeat the text, which may hold a password.
    type Err = String;

    fn from_str(text: &str) -> Result<Location, String> {
        let url = match text.starts_with('/') {
            true => Url::from_file_path(text).map_err(|()| EXPECTED.to_owned())?,
            false => Url::parse(text).map_err(|why| format!("{why}; {EXPECTED}"))?,
        };
        if url.scheme() == "file" && (url.host().is_some() || url.path() == "/") {
            return Err(
                "a file URL has three slashes and an absolute path: file:///var/backups/synod".to_owned()
            );
        }
        let parsed = Scheme::parse(&url).ok().filter(|(scheme, _)| *scheme != Scheme::Memory);
        let (scheme, prefix) = parsed.ok_or_else(|| format!("unsupported scheme or path; {EXPECTED}"))?;
        // Azure has the container in the place of the user.
        let has_user = !url.username().is_empty() && scheme != Scheme::MicrosoftAzure;
        if has_user || url.password().or(url.query()).or(url.fragment()).is_some() {
            return Err(
                "the URL cannot hold credentials or options; set variables such as AWS_ACCESS_KEY_ID, \
                AWS_SECRET_ACCESS_KEY, AWS_REGION and AWS_ENDPOINT"
                    .to_owned(),
            );
        }
        Ok(Location { url, scheme, prefix })
    }
}

impl Location {
    /// The directory of a file URL.
    pub(crate) fn directory(&self) -> Option<PathBuf> {
        self.url.to_file_path().ok().filter(|_| self.scheme == Scheme::Local)
    }

    /// Creates the client; sends no request.
    pub(crate) fn client(&self) -> Result<Arc<dyn ObjectStore>, Error> {
        let backoff = BackoffConfig { max_backoff: Duration::from_secs(1), ..BackoffConfig::default() };
        let retry = RetryConfig { backoff, max_retries: 10, retry_timeout: RETRY_MAX };
        macro_rules! cloud {
            ($builder:ident, $prefix:literal) => {{
                let mut builder = $builder::from_env().with_url(self.url.as_str()).with_retry(retry);
                for (name, value) in options($prefix)? {
                    if let Ok(key) = name.parse() {
                        builder = builder.with_config(key, value);
                    }
                }
                Arc::new(builder.build()?)
            }};
        }
        Ok(match self.scheme {
            Scheme::Local => Arc::new(LocalFileSystem::new().with_fsync(true).with_automatic_cleanup(true)),
            Scheme::AmazonS3 => cloud!(AmazonS3Builder, "AWS_"),
            Scheme::GoogleCloudStorage => cloud!(GoogleCloudStorageBuilder, "GOOGLE_"),
            Scheme::MicrosoftAzure => cloud!(MicrosoftAzureBuilder, "AZURE_"),
            _ => {
                let builder = HttpBuilder::new().with_url(&self.url[..url::Position::BeforePath]);
                let is_plain = (self.url.scheme() == "http").to_string();
                Arc::new(builder.with_retry(retry).with_config(ClientConfigKey::AllowHttp, is_plain).build()?)
            }
        })
    }
}

/// The environment, trimmed: a secret that was made from a file often ends with a newline.
fn variables() -> impl Iterator<Item = (String, String)> {
    std::env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.to_str()?.trim().to_owned())))
}

/// A provider's variables as options. An `http://` endpoint allows plain text, unless a variable forbids it.
fn options(prefix: &str) -> Result<Vec<(String, String)>, Error> {
    let mut options = Vec::new();
    for (name, value) in variables().filter(|(name, _)| name.starts_with(prefix)) {
        if ["ENDPOINT", "ENDPOINT_URL", "ENDPOINT_URL_S3", "STORAGE_ENDPOINT"]
            .contains(&&name[prefix.len()..])
        {
            match Url::parse(&value).ok().filter(|url| url.password().is_none()).as_ref().map(Url::scheme) {
                Some("https") => {}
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

impl From<object_store::Error> for Error {
    fn from(error: object_store::Error) -> Error {
        let mut text = error.to_string();
        let causes = std::iter::successors(std::error::Error::source(&error), |cause| cause.source());
        if let Some(cause) = causes.last().map(ToString::to_string).filter(|cause| !text.contains(cause)) {
            text = format!("{text}: {cause}");
        }
        Error::Bucket(redact(&text))
    }
}

/// One line without queries, which may be signed, and with only the code of a response, which may repeat the request.
fn redact(text: &str) -> String {
    let (request, response) = text.split_once('<').unwrap_or((text, ""));
    let code = response.split_once("<Code>").and_then(|(_, rest)| rest.split('<').next());
    let words: Vec<_> =
        request.split_whitespace().filter_map(|word| word.split('?').next()).chain(code).collect();
    words.join(" ").chars().take(MESSAGE_CHARS_MAX).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Neither a refused URL nor a server's response brings a secret into a message.
    #[test]
    fn messages_have_no_secrets() {
        for url in
            ["s3://id:hush@bucket/x", "az://c/x?sig=hush", "ftp://a:hush@b", "file://hush/x", "memory:///"]
        {
            assert!(!url.parse::<Location>().unwrap_err().contains("hush"), "{url}");
        }
        let error =
            "PUT https://b/x?sig=hush 403:\n<Error><Code>ExpiredToken</Code><Token-0>hush</Token-0></Error>";
        assert_eq!(redact(error), "PUT https://b/x 403: ExpiredToken");
    }
}
