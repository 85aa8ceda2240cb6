//! A cluster member without input or output.
//!
//! A [`Node`] wraps a replica and makes every decision of a member: which peers it admits, which
//! commands the cluster may use, whether a membership change is allowed, when a request is retried
//! or times out, when a lease expires. The server and the simulator both drive it, and differ only
//! in their [`Host`]: sockets, files, threads and clocks.
//!
//! ```text
//! propose / read / request / receive / admit / link / disk / tick     any number, in any order
//! flush(now)                                                          once: effects go to the host
//! deadline()                                                          when to tick and flush at the latest
//! ```
//!
//! | module | what |
//! |---|---|
//! | `node`, `outside` | inputs, the order of a flush, and the replica's effects |
//! | `host`, `settings` | what a node needs |
//! | `waiters`, `requests` | waiting clients, and their retries |
//! | `status` | the leader, the coordinator, a stalled disk |
//! | `liveness`, `detector`, `beat`, `placement` | failure detection, early elections, isolation, moving the leader |
//! | `routes` | which of a peer's several addresses to use |
//! | `roster`, `peers`, `rejection`, `gate` | addresses, admission, feature levels, removed members |
//! | `start`, `runs`, `run_files`, `history`, `claim` | wiped, copied and restored data directories |
//! | `exchanges`, `command_numbers` | machines that are reverted or cloned with their memory |
//! | `changes`, `checks` | membership changes |
//! | `arrival`, `succession`, `scaling`, `vacancy` | replacing members that lost their data, promoting learners, scaling |
//! | `leases`, `handover`, `sessions`, `publishing` | one task each |
//! | `space` | a data volume that runs out of space |
//! | `workers` | what the log and the snapshots write, and what follows a failure |
//! | `message` | what members send each other |
//!
//! It knows core, replica and the log, and of the state machine only [`Application`].

mod arrival;
mod beat;
mod changes;
mod checks;
mod claim;
mod command_numbers;
mod detector;
mod exchanges;
mod failure;
mod gate;
mod handover;
mod history;
mod host;
mod leases;
mod liveness;
mod message;
pub mod mutants;
mod node;
mod numbered;
mod outside;
mod pace;
mod peers;
mod placement;
mod publishing;
mod rejection;
mod requests;
mod roster;
mod routes;
mod run_files;
mod runs;
mod scaling;
mod sessions;
mod settings;
mod space;
mod start;
mod status;
mod succession;
mod vacancy;
mod waiters;
pub mod workers;

pub use arrival::{Arrival, Caller, Listing, LoneFounder, Past, PeerReport};
pub use beat::Beat;
pub use checks::MEMBERS_MAX;
pub use claim::{Claim, Credentials, name_digest};
pub use exchanges::ExchangeCounts;
pub use failure::{Cause, Exclusion, Failure, Stop};
pub use host::{Application, Callers, DiskEvent, Host, Report};
pub use message::{
    Applicant, Decline, Edit, Envelope, Guard, MemberChange, MemberReply, MemberRequest,
};
pub use node::Node;
pub use rejection::Rejection;
pub use roster::{Greeting, KnownPeers, LinkEvent};
pub use routes::RouteTable;
pub use run_files::{RunWrite, read_witnessed};
pub use runs::{Promise, RunId, Witnessed};
pub use sessions::Place;
pub use settings::{Detection, Settings};
pub use start::{DirectoryState, Run, RunError, first_command_number};
pub use status::NodeStatus;
pub use succession::manages_members;
pub use vacancy::Vacancy;
