//! A witness in a bucket, through the conditional writes of the crate `object_store`.

use object_store::path::Path;
use object_store::{Error, ObjectStore, ObjectStoreExt, PutMode, UpdateVersion};

use super::store::{OBJECT_BYTES_MAX, Object, Response, Store, SwapOutcome};
use crate::BoxError;

/// A bucket of S3, Azure or Google as a [`Store`]. It needs the cargo feature `witness-bucket`.
#[derive(Debug)]
pub struct Bucket {
    client: Box<dyn ObjectStore>,
    prefix: Path,
    convert_error: fn(Error) -> BoxError,
}

impl Bucket {
    /// Keeps the objects under `prefix`. Build the client with `max_retries: 0`.
    pub fn new(client: impl ObjectStore, prefix: impl Into<Path>) -> Bucket {
        Bucket { client: Box::new(client), prefix: prefix.into(), convert_error: BoxError::from }
    }

    /// Converts the client's errors before they are logged, for example to remove signed URLs.
    #[must_use]
    pub fn map_errors(self, convert_error: fn(Error) -> BoxError) -> Bucket {
        Bucket { convert_error, ..self }
    }

    fn path(&self, name: &str) -> Path {
        self.prefix.parts().chain([name.into()]).collect()
    }
}

impl Store for Bucket {
    fn read<'a>(&'a self, name: &'a str) -> Response<'a, Option<Object>> {
        Box::pin(async move {
            let found = match self.client.get(&self.path(name)).await {
                Err(Error::NotFound { .. }) => return Ok(None),
                found => found.map_err(self.convert_error)?,
            };
            let version = join_version(found.meta.e_tag.clone(), found.meta.version.clone())?;
            // No member has written so large an object. The node treats empty bytes as foreign too.
            if found.meta.size > OBJECT_BYTES_MAX as u64 {
                return Ok(Some(Object { version, bytes: Vec::new() }));
            }
            let bytes = found.bytes().await.map_err(self.convert_error)?;
            Ok(Some(Object { version, bytes: bytes.into() }))
        })
    }

    fn swap<'a>(
        &'a self,
        name: &'a str,
        expected: Option<&'a str>,
        bytes: Vec<u8>,
    ) -> Response<'a, SwapOutcome> {
        Box::pin(async move {
            let mode = expected.map(split_version).map_or(PutMode::Create, PutMode::Update);
            match self.client.put_opts(&self.path(name), bytes.into(), mode.into()).await {
                Ok(put) => Ok(SwapOutcome::Written(join_version(put.e_tag, put.version)?)),
                Err(Error::Precondition { .. } | Error::AlreadyExists { .. }) => {
                    Ok(SwapOutcome::Conflict)
                }
                Err(error) => Err((self.convert_error)(error)),
            }
        })
    }

    fn delete<'a>(&'a self, name: &'a str) -> Response<'a, ()> {
        Box::pin(
            async move { self.client.delete(&self.path(name)).await.map_err(self.convert_error) },
        )
    }
}

/// S3 and Azure compare the ETag, and Google compares the generation, so a version holds both.
fn join_version(etag: Option<String>, generation: Option<String>) -> Result<String, BoxError> {
    let etag = etag.ok_or("the bucket returns no ETag, which conditional writes need")?;
    Ok(format!("{etag}\n{}", generation.unwrap_or_default()))
}

fn split_version(version: &str) -> UpdateVersion {
    let (etag, generation) = version.split_once('\n').unwrap_or((version, ""));
    let version = (!generation.is_empty()).then(|| generation.to_owned());
    UpdateVersion { e_tag: Some(etag.to_owned()), version }
}
