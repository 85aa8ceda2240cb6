//! Fair admission: under overload, capacity is shared between users, their connections, and the key
//! prefixes of each.
//!
//! Nothing is classified or queued while there is room, and no rate is configured.
//!
//! | file | what |
//! |---|---|
//! | `flow` | the user, connection and prefixes of a request |
//! | `queue` | a queue that serves flows in equal shares |
//! | `window` | how many writes the node gets at a time |
//! | `writes` | the writes beyond the window: which goes next, and which is refused |
//! | `reads` | which reads are refused |
//! | `turns` | a fair semaphore, for large reads and for the event loop |

mod flow;
mod queue;
mod reads;
mod turns;
mod window;
mod writes;

pub use self::flow::{ClientId, Flow};
pub(crate) use self::queue::FairQueue;
pub(crate) use self::reads::{AdmittedRead, ReadAdmission};
pub use self::turns::Turn;
pub(crate) use self::turns::Turns;
pub use self::writes::{Admission, Cost, Decision};
