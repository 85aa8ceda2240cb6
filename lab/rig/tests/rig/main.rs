//! The rig by itself. With real servers it is tested by its users, the tests of the `synod`
//! command.

#[cfg(target_os = "linux")]
mod disk;
mod http;
#[cfg(target_os = "linux")]
mod processes;
