//! The hook through which `synod demo` records the calls of clients, and makes a member lie to
//! them.
//!
//! No flag sets an interceptor, so a member of `synod serve` never has one.

use std::fmt::Debug;

use bytes::Bytes;
use synod_api::Method;

use crate::call::metadata::Metadata;
use crate::call::payload::Payload;
use crate::status::Status;

/// Sees the reads and writes of keys at one client port, and may change their responses.
pub trait Interceptor: Debug + Send + Sync {
    /// Whether calls should be intercepted now. Intercepted calls cannot take the fast path of the
    /// client port.
    fn is_active(&self) -> bool;

    /// Sees a put, range, deletion or transaction before it is checked or executed.
    fn begin(
        &self,
        method: Method,
        metadata: &Metadata,
        request: &Bytes,
    ) -> Box<dyn InterceptedCall>;

    /// Returns the reply that a PBFT member signs for `synod proxy`, given the true
    /// [`Reply`](synod_kv::op::Reply) in its wire encoding.
    fn reply_to_sign(&self, reply: Bytes) -> Bytes;

    /// The page to which `/dashboard` redirects.
    fn dashboard_url(&self) -> &str;
}

/// A call in flight. It is dropped without [`InterceptedCall::end`] if its client leaves or its
/// deadline passes.
pub trait InterceptedCall: Send {
    /// Sees the true result of the call, and returns the result that the client gets.
    ///
    /// # Errors
    /// The status that the client gets.
    fn end(self: Box<Self>, result: Result<Payload, Status>) -> Result<Payload, Status>;
}
