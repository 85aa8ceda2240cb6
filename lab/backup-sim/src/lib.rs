//! The shipped uploader, retention and restore of the continuous backup, against a simulated
//! bucket.
//!
//! Members have real stores and journals. Consensus is a model, one list of committed batches,
//! which makes a seed cheap.
//!
//! | module | contents |
//! |---|---|
//! | `scheduler` | simulated time, tasks, and each member's clock |
//! | `bucket` | the object store, and the faults of a link to it |
//! | `cluster` | members, elections, restarts and copies |
//! | `scenario` | the writes and faults of a seed |
//! | `oracle` | what must hold |
//! | [`cost`] | requests at a steady rate of writes |

mod bucket;
mod cluster;
pub mod cost;
mod oracle;
mod scenario;
mod scheduler;

pub use bucket::Requests;
pub use scenario::{Outcome, run};
pub use synod_backup::mutants::Mutant;
