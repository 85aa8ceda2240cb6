//! The identity of a request, which makes a retry safe.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// Identifies a request of [`Node::propose_once`](crate::Node::propose_once) across retries, nodes
/// and restarts.
///
/// [`Node::new_client`](crate::Node::new_client) returns the first ID of a *client*, and
/// [`advance`](RequestId::advance) makes it the next one. A client has one request in flight at a time.
///
/// To hand an ID to another process, use serde, or its text: `CLIENT-SEQUENCE-ISSUED`. The last
/// number says when the client was created. Without it, an ID counts as old as the cluster.
///
/// ```
/// let mut id: synod::RequestId = "4711-1-20".parse()?;
/// id.advance();
/// assert_eq!(id.to_string(), "4711-2-20");
/// # Ok::<(), synod::BoxError>(())
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct RequestId {
    pub(crate) client: u64,
    pub(crate) sequence: u64,
    /// A number of requests that the cluster had recorded before the client's first request.
    #[serde(default)]
    pub(crate) issued: u64,
}

impl RequestId {
    /// Makes this the ID of the client's next request.
    ///
    /// # Panics
    /// After 2<sup>64</sup> requests.
    // It returns nothing. A method that returned the next ID would look like an iterator's, and two
    // equal commands with that ID would be applied once.
    pub fn advance(&mut self) {
        self.sequence = self.sequence.strict_add(1);
    }
}

impl fmt::Display for RequestId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}-{}", self.client, self.sequence, self.issued)
    }
}

/// The error for a text that is not a [`RequestId`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a request ID has the form CLIENT-SEQUENCE-ISSUED, and comes from `Node::new_client`")]
#[non_exhaustive]
pub struct ParseRequestIdError;

impl FromStr for RequestId {
    type Err = ParseRequestIdError;

    fn from_str(text: &str) -> Result<RequestId, ParseRequestIdError> {
        let numbers: Result<Vec<u64>, _> = text.trim().split('-').map(str::parse).collect();
        match numbers.as_deref() {
            Ok(&[client, sequence]) => Ok(RequestId { client, sequence, issued: 0 }),
            Ok(&[client, sequence, issued]) => Ok(RequestId { client, sequence, issued }),
            _ => Err(ParseRequestIdError),
        }
    }
}
