//! What a member's decisions (`synod-node`) and its transport (`synod-net`) both know of the
//! connections between members. It is here so that neither crate depends on the other.

mod events;
mod greeting;
mod rejection;
mod routes;
pub mod timers;

pub use events::{DialProgress, LinkEvent};
pub use greeting::{Call, Credentials, DialledUrl, ExchangeCounts, Greeting};
pub use rejection::Rejection;
pub use routes::RouteTable;
