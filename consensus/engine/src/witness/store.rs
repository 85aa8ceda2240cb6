//! What a witness needs of its storage: small objects with compare-and-swap.

use std::fmt::Debug;
use std::pin::Pin;
use std::time::Duration;

use tokio::time::timeout;

use crate::BoxError;

/// Bytes of a witness's object.
pub const OBJECT_BYTES_MAX: usize = 4096;
/// How long a request to a witness may take, connecting included. It then counts as failed, and the
/// node sends another one.
pub(crate) const REQUEST_MAX: Duration = Duration::from_secs(5);

/// The outcome of a request to a [`Store`]. After an error, a write may still take effect.
pub type Response<'a, T> = Pin<Box<dyn Future<Output = Result<T, BoxError>> + Send + 'a>>;

/// A stored object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Object {
    /// A text that changes whenever the bytes change, such as an ETag.
    pub version: String,
    /// The content.
    pub bytes: Vec<u8>,
}

/// The outcome of a conditional write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SwapOutcome {
    /// The bytes are durable, and have this version.
    Written(String),
    /// The object did not have the expected version, and was not changed.
    Conflict,
}

/// Named objects that both members reach. Reads and writes must be linearizable.
///
/// The futures run on the node's thread, so they must not block. The node sets the time limits and
/// repeats requests. A store must not repeat a write, which could conflict with itself.
pub trait Store: Debug + Send + Sync + 'static {
    /// Returns the object, or `None` if it does not exist.
    fn read<'a>(&'a self, name: &'a str) -> Response<'a, Option<Object>>;

    /// Writes the object if it has the version `expected`. With `None` it must not exist yet.
    fn swap<'a>(
        &'a self,
        name: &'a str,
        expected: Option<&'a str>,
        bytes: Vec<u8>,
    ) -> Response<'a, SwapOutcome>;

    /// Deletes the scratch object of a race test that had no result. By default it stays.
    fn delete<'a>(&'a self, _name: &'a str) -> Response<'a, ()> {
        Box::pin(async { Ok(()) })
    }

    /// Whether the members must race conditional writes before they rely on this store.
    fn needs_race_test(&self) -> bool {
        true
    }
}

/// Waits for a response, up to the time limit of a request.
pub(crate) async fn in_time<T>(response: Response<'_, T>) -> Result<T, BoxError> {
    timeout(REQUEST_MAX, response).await.map_err(|_| format!("no answer within {REQUEST_MAX:?}"))?
}
