//! Where a cluster of two members keeps its witness: the object that says whether one of them may
//! decide alone.
//!
//! [`Config::witness`](crate::Config::witness) uses a `synod witness` server.
//! [`Config::witness_store`](crate::Config::witness_store) takes any [`Store`], such as a `Bucket`.
//! This module only carries bytes: the rules are in the crate `synod-node`.

#[cfg(feature = "witness-bucket")]
mod bucket;
mod client;
pub(crate) mod options;
pub(crate) mod race;
pub(crate) mod request;
pub(crate) mod store;
mod stores;

#[cfg(feature = "witness-bucket")]
pub use self::bucket::Bucket;
pub use self::store::{OBJECT_BYTES_MAX, Object, Response, Store, SwapOutcome};
// The store's server and members use these.
#[doc(hidden)]
pub use self::client::{OBJECTS_PATH, SERVER_HEADER};
#[doc(hidden)]
pub use self::race::RACE_SUFFIX;
#[doc(hidden)]
pub use self::stores::Stores;
