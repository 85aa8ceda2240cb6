//! Backup URLs.

use std::fmt;
use std::path::PathBuf;
use std::str::FromStr;

use object_store::ObjectStoreScheme as Scheme;
use object_store::path::Path;
use url::Url;

const EXPECTED: &str = "expected file:///DIRECTORY, s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, az://CONTAINER/PREFIX, or https:// for WebDAV";

/// A checked backup URL. It holds no credentials, so it may be shown.
#[derive(Clone, Debug)]
pub struct Location {
    pub(super) url: Url,
    pub(super) scheme: Scheme,
    pub(super) prefix: Path,
}

/// A slash at the end of a URL makes no difference.
impl PartialEq for Location {
    fn eq(&self, other: &Location) -> bool {
        self.url.as_str().trim_end_matches('/') == other.url.as_str().trim_end_matches('/')
    }
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.url.fmt(f)
    }
}

impl FromStr for Location {
    /// The message does not repeat the URL, which may hold a password.
    type Err = String;

    fn from_str(text: &str) -> Result<Location, String> {
        let text = text.trim();
        let url = if text.starts_with('/') {
            Url::from_file_path(text).map_err(|()| EXPECTED.to_owned())?
        } else {
            Url::parse(text).map_err(|why| format!("{why}; {EXPECTED}"))?
        };
        // In `file://backups/synod`, the first directory would be read as a host.
        let is_local_path = url.host().is_none() && url.path() != "/";
        if url.scheme() == "file" && !is_local_path {
            return Err(
                "a file URL has three slashes and an absolute path: file:///var/backups/synod"
                    .to_owned(),
            );
        }
        let parsed = Scheme::parse(&url).ok().filter(|(scheme, _)| *scheme != Scheme::Memory);
        let (scheme, prefix) =
            parsed.ok_or_else(|| format!("unsupported scheme or path; {EXPECTED}"))?;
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
    /// Whether this is a bucket of S3, Azure or Google. Only those have conditional writes.
    #[must_use]
    pub fn is_cloud(&self) -> bool {
        matches!(
            self.scheme,
            Scheme::AmazonS3 | Scheme::MicrosoftAzure | Scheme::GoogleCloudStorage
        )
    }

    /// The path of a file URL.
    #[must_use]
    pub fn local_path(&self) -> Option<PathBuf> {
        if self.scheme != Scheme::Local {
            return None;
        }
        self.url.to_file_path().ok()
    }
}
