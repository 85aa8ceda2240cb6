//! Carries the witness's object to and from its [`Store`]: a `synod witness` server, a bucket, or a
//! store of the program. The rules are in the crate `synod-node`.

#[cfg(feature = "witness-bucket")]
mod bucket;
mod client;
pub(crate) mod race;
pub(crate) mod request;
pub(crate) mod store;
mod stores;

#[cfg(feature = "witness-bucket")]
pub use self::bucket::Bucket;
pub use self::client::{OBJECTS_PATH, SERVER_HEADER};
pub use self::race::RACE_SUFFIX;
pub use self::store::{OBJECT_BYTES_MAX, Object, Response, Store, SwapOutcome};
pub use self::stores::Stores;
