//! The command `synod simulate`.
//!
//! | part | contents |
//! |---|---|
//! | [`generals`] | the Byzantine generals problem |
//! | [`Options`], [`run`] | the command; its simulators are those of `synod-store-sim` |

mod command;
pub mod generals;

pub use command::generals::Options as GeneralsOptions;
pub use command::run_args::RunArgs;
pub use command::{Options, messages, run, run_generals};
