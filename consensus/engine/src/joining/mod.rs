//! How a process without data becomes a member: the requests around the decisions of
//! [`synod_node::start`] and of the leader. The library's node and the store's member both use
//! them.
//!
//! | module | what |
//! |---|---|
//! | [`question`] | a question to a peer: an answer, certain absence, or nothing known |
//! | [`page`] | a member's description of its cluster |
//! | [`remote`] | the requests of a process that is not a member |
//! | [`survey`] | repeats those requests |
//! | [`inquiry`] | asks until the start is decided |
//! | `alias` | a place under another spelling of the same address |
//! | [`log_owner`] | whose log it is, if the identity file is lost |
//! | [`admission`] | the leader's answer |

pub mod admission;
mod alias;
mod holder;
pub mod inquiry;
pub mod log_owner;
pub mod page;
pub mod question;
pub mod remote;
pub mod survey;
