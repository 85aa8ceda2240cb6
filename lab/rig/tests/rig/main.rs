//! The rig by itself. With real servers it is tested by its users, the tests of the `synod` command.

mod http;
#[cfg(target_os = "linux")]
mod processes;
