//! The command `synod simulate`.
//!
//! | part | contents |
//! |---|---|
//! | [`generals`] | the Byzantine generals problem |
//! | `hunt`, `scenarios` | the search for mutants, with the cargo feature `mutants` |
//! | [`Options`], [`run`] | the command; its simulators are those of `synod-store-sim` |

mod command;
pub mod generals;
#[cfg(feature = "mutants")]
pub mod hunt;
mod replay;
#[cfg(feature = "mutants")]
mod scenarios;

pub use command::generals::Options as GeneralsOptions;
pub use command::run_args::RunArgs;
pub use command::{Options, messages, run, run_generals};
