//! The parts of a call that are the same for gRPC and for the JSON gateway.
//!
//! | file | what |
//! |---|---|
//! | `metadata`, `session` | the headers of a request, and session tokens |
//! | `payload` | an encoded response |
//! | `stream` | the requests and responses of a streaming call |
//! | `completions`, `wakers` | how the node notifies connections and handlers |
//! | `origin`, `clients`, `record` | the client of a call, its load, and the request log |
//! | `durations` | the histogram of request durations |

pub(crate) mod clients;
pub mod completions;
pub(crate) mod durations;
pub mod metadata;
pub(crate) mod origin;
pub mod payload;
pub(crate) mod record;
pub mod session;
pub mod stream;
pub mod wakers;
pub(crate) mod watch_holders;
