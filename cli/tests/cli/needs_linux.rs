//! Reports the groups of tests that are compiled only for Linux, so that none is left out unseen.

use crate::common::skip;

#[test]
fn abuse_and_blocking() {
    skip("they read a member's memory and threads from Linux's /proc");
}

#[cfg(feature = "lab")]
#[test]
fn bench() {
    skip("it reads the CPU time of members from Linux's /proc");
}

#[cfg(feature = "lab")]
#[test]
fn test_of_clients_clusters_and_servers() {
    skip("their faults need Linux's /proc, namespaces and seccomp");
}
