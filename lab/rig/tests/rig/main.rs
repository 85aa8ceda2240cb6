//! The rig by itself. With real servers it is tested by its users, the tests of the `synod`
//! command.

#[cfg(target_os = "linux")]
mod disk;
mod http;
#[cfg(target_os = "linux")]
mod processes;

/// Reports the modules that are compiled only for Linux, so that they are not left out unseen.
#[cfg(not(target_os = "linux"))]
#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "they need Linux's /proc and seccomp")]
fn disk_and_processes() {
    panic!("these tests need Linux");
}
