//! Where a cluster of two members keeps its witness: the object that says whether one of them may
//! decide alone.
//!
//! [`Config::witness`](crate::Config::witness) uses a `synod witness` server.
//! [`Config::witness_store`](crate::Config::witness_store) takes any [`Store`], such as a `Bucket`.

pub(crate) mod options;

#[cfg(feature = "witness-bucket")]
pub use synod_engine::witness::Bucket;
pub use synod_engine::witness::{OBJECT_BYTES_MAX, Object, Response, Store, SwapOutcome};
