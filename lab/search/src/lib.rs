//! A bounded search over the schedules of the real Raft and Multi-Paxos. It is test code: no
//! shipped program uses it.
//!
//! The simulator draws schedules at random, and so it almost never draws the few that defeat a
//! subtle mistake, such as figure 8 of the Raft paper. This search tries *every* schedule of a
//! small cluster, up to [`Bounds`] such as "three elections and one write". The protocols do no
//! input or output, so the search can copy a replica, give each copy a different input, and skip
//! the states that it has seen before.
//!
//! It checks four properties:
//!
//! | property | meaning |
//! |---|---|
//! | election safety | No term has two leaders. |
//! | agreement | No two members ever apply different values at one position. |
//! | durability | If all members lose power, any quorum that elects a leader still has every committed value. |
//! | linearizable reads | A read sees every write that some member had applied before the read began. |
//!
//! A violation comes with a script that `synod simulate script` and the playground can play.
//!
//! A search that passes is not a proof. It says nothing about schedules beyond its bounds, or
//! between its large steps. `docs/reference/search.md` says what the bounds leave out.
//!
//! Read the files in this order:
//!
//! | file | contents |
//! |---|---|
//! | `bounds` | the size of the cluster, and how often each kind of step may occur |
//! | `search` | the breadth-first search |
//! | `step` | the large steps, and which of them are possible in a state |
//! | `election` | the largest step: a whole election |
//! | `cluster`, `member` | the small steps, each of which is one command of a script |
//! | `oracle`, `blackout` | the properties |
//! | `fingerprint` | when two states count as the same |
//! | `protocol` | what the search needs from a protocol |
//! | `pair` | another search, of two voters with a witness |

mod blackout;
mod bounds;
mod cluster;
mod election;
mod fingerprint;
mod member;
mod oracle;
mod pair;
mod protocol;
mod search;
mod step;

pub use bounds::{Bounds, Budget, Deliveries};
pub use oracle::{Property, Violation};
pub use pair::{PairBudget, search_pair};
pub use protocol::Searchable;
pub use search::{CounterExample, Report, search};
