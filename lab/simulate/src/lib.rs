//! The key-value store in the simulator, and the command `synod simulate`.
//!
//! | part | contents |
//! |---|---|
//! | [`store`] | the store as the subject of `synod-sim`: its workload, watchers and oracles |
//! | [`protocols`] | the simulator of the store for each protocol |
//! | [`generals`] | the Byzantine generals problem |
//! | [`Options`], [`run`] | the command |

mod command;
pub mod generals;
pub mod protocols;
pub mod store;

pub use command::run_args::RunArgs;
pub use command::{Options, messages, run};
