//! What the backup needs from outside: clocks and threads, an object store, and a member of a
//! cluster.

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::LocalBoxFuture;
use futures_util::stream::LocalBoxStream;
use synod_kv::Store;
use synod_kv::op::Op;

use crate::{Error, Timestamp};

/// Clocks, randomness and threads.
pub trait Host: Send + Sync {
    /// The wall clock, which may jump.
    fn now(&self) -> Timestamp;
    /// A monotonic clock.
    fn uptime(&self) -> Duration;
    /// Waits on the monotonic clock.
    fn sleep(&self, duration: Duration) -> LocalBoxFuture<'static, ()>;
    /// A random number.
    fn random(&self) -> u64;
    /// Starts work that blocks.
    ///
    /// # Errors
    /// If no thread can be started.
    fn spawn(&self, work: Box<dyn FnOnce() + Send>) -> Result<(), Error>;
    /// The capacity, in parts of a base, of a queue to or from work that `spawn` has started. A
    /// host that runs the work inline needs room for a whole base.
    fn queue_capacity(&self) -> usize;
}

/// Returns `None` if `work` takes longer than `limit`.
pub(crate) async fn timeout<T>(
    host: &dyn Host,
    limit: Duration,
    work: impl Future<Output = T>,
) -> Option<T> {
    tokio::select! {
        biased;
        outcome = work => Some(outcome),
        () = host.sleep(limit) => None,
    }
}

/// The entries in one page of a listing, as in S3.
pub const PAGE_ENTRIES: usize = 1000;

/// An object in a listing.
#[derive(Clone, Debug)]
pub struct Entry {
    /// Its name.
    pub name: String,
    /// Its size.
    pub bytes: u64,
    /// When it was written, by the object store's clock.
    pub modified: Timestamp,
}

/// The outcome of one request.
pub type Response<'a, T> = LocalBoxFuture<'a, Result<T, Error>>;
/// The bytes of an object, as they arrive.
pub type Download = LocalBoxStream<'static, Result<Bytes, Error>>;

/// The name of the object at the URL itself, which may have any size.
pub const OBJECT_AT_URL: &str = "";

/// An object store. Names are relative to the backup URL. A call is one attempt, and may never
/// return.
pub trait Storage: Send + Sync {
    /// Writes an object atomically.
    fn put<'a>(&'a self, name: &'a str, bytes: Bytes) -> Response<'a, ()>;
    /// Reads an object from an offset on.
    fn get<'a>(&'a self, name: &'a str, offset: u64) -> Response<'a, Download>;
    /// The size of an object.
    fn size<'a>(&'a self, name: &'a str) -> Response<'a, u64>;
    /// The objects below a directory whose names follow `after`, in order: all, or at least
    /// [`PAGE_ENTRIES`].
    fn list<'a>(&'a self, directory: &'a str, after: &'a str) -> Response<'a, Vec<Entry>>;
    /// The top-level directories.
    fn directories(&self) -> Response<'_, Vec<String>>;
    /// Deletes those of the objects that exist.
    fn delete<'a>(&'a self, names: &'a [String]) -> Response<'a, ()>;
}

/// The member whose store is backed up.
pub trait Source {
    /// The cluster ID.
    fn cluster(&self) -> u64;
    /// Resolves once this member is the leader.
    fn elected(&self) -> impl Future<Output = ()>;
    /// Resolves once this member is no longer the leader.
    fn deposed(&self) -> impl Future<Output = ()>;
    /// A read barrier: waits until every committed command is applied here. It fails on a deposed
    /// leader that is cut off.
    fn barrier(&self) -> impl Future<Output = Result<(), Error>>;
    /// Commits and applies an operation.
    fn commit(&self, op: Op) -> impl Future<Output = Result<(), Error>>;
    /// Reads the store.
    fn read<T>(&self, work: impl FnOnce(&Store) -> T) -> T;
    /// Reads the store when no batch (the commands of one log index) is partly applied.
    fn between_batches<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Store) -> T + Send + 'static,
    ) -> impl Future<Output = Result<T, Error>>;
}
