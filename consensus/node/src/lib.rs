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
//! Start with `node`, which takes the inputs and owns the replica and the host. It leaves the hard
//! decisions to *parts*: state machines that read a `view` and return `effects`. Each part can be
//! read and tested alone.
//!
//! | part | decides |
//! |---|---|
//! | `history` | what follows a wiped, copied or restored data directory |
//! | `liveness` | which peers are reachable, when to elect early, whether the member is isolated |
//! | `pace`, `placement` | how long elections wait for slow disks and links; when leadership moves |
//! | `leases` | when a renewal is acknowledged, and when leases may be revoked |
//! | `succession` | how members are replaced, promoted and scaled |
//! | `witness` | when one of two voters may decide alone |
//!
//! | other modules | what |
//! |---|---|
//! | `host`, `settings`, `status`, `failure` | what a node needs, and what it reports |
//! | `quorum` | whether a set of members is a quorum |
//! | `roster`, `vacancy`, `checks` | members, addresses and feature levels; which changes are allowed |
//! | `machine_watch` | how far the members' state machines have come |
//! | `waiters`, `numbered`, `command_numbers` | waiting clients |
//! | `message`, `beat`, `claim`, `exchanges` | what members send each other |
//! | [`start`], `caller` | whether and how a process begins, before it has a node |
//! | `started_run`, `runs`, `forced`, `run_files` | what a directory records of its starts |
//! | `workers`, `disk_watch` | what the log and the snapshots write, and how long that takes |
//!
//! It knows core, replica and the log, and of the state machine only [`Application`].

mod beat;
mod caller;
mod checks;
mod claim;
mod command_numbers;
mod disk_watch;
mod effects;
mod exchanges;
mod failure;
#[cfg(test)]
mod fixture;
mod forced;
mod history;
mod host;
mod leases;
mod liveness;
pub mod machine_mutants;
mod machine_watch;
mod message;
pub mod mutants;
mod node;
mod numbered;
mod pace;
mod placement;
mod quorum;
mod read_replicas;
mod roster;
mod run_files;
mod runs;
mod settings;
pub mod start;
mod started_run;
mod status;
mod succession;
mod vacancy;
mod view;
mod waiters;
mod witness;
pub mod workers;

pub use beat::Beat;
pub use caller::{Caller, LoneFounder, PeerReport};
pub use checks::MEMBERS_MAX;
pub use claim::{Claim, name_digest};
pub use failure::{Cause, Exclusion, Failure, Stop};
pub use forced::ForcedRecovery;
pub use host::{Application, Callers, DiskEvent, FoundingStep, Host, Report};
pub use machine_watch::{MachineBacklog, MachineProgress};
pub use message::{
    Applicant, Decline, Edit, Envelope, Guard, MemberChange, MemberReply, MemberRequest,
};
pub use node::{Node, Place};
pub use quorum::Quorum;
pub use roster::KnownPeers;
pub use run_files::{RunWrite, read_peer_records};
pub use runs::{PeerRecord, PromisedPosition, RunId};
pub use settings::{Detection, Settings};
pub use started_run::{DirectoryState, RunError, StartedRun, first_command_number};
pub use status::NodeStatus;
pub use succession::manages_members;
pub use synod_core::link::{
    Credentials, DialProgress, DialledUrl, ExchangeCounts, Greeting, LinkEvent, Rejection,
    RouteTable, timers,
};
pub use vacancy::Vacancy;
pub use witness::carrier::{WitnessAnswer, WitnessOperation, WitnessPurpose, WitnessRequest};
pub use witness::holder::{HolderActivity, HolderWatch};
pub use witness::record::WitnessRecord;
pub use witness::rules::WitnessRules;
pub use witness::status::{
    ProofNote, WitnessFault, WitnessNote, WitnessObstacle, WitnessState, WitnessStatus,
};
