//! Tests of the built `synod` program, with real processes on loopback.
//!
//! They take a quarter of an hour, so they run only when they are named:
//! `cargo test --workspace --test cli`.
//!
//! Several tests run at once on each core. So a test waits for a condition, never for a fixed time,
//! and sets no upper bound on how long something takes. It changes nothing that the whole process
//! shares, such as the environment or the current directory, and uses no fixed port. `common` has
//! the clusters, clients and processes.

// Only the tests that need Linux use some helpers.
#![cfg_attr(not(target_os = "linux"), allow(dead_code, unused_imports))]

mod common;

#[cfg(target_os = "linux")]
mod abuse;
mod access;
mod as_etcdctl;
#[cfg(feature = "lab")]
mod attack;
mod auth;
mod bad_day;
mod bad_input;
#[cfg(all(feature = "lab", target_os = "linux"))]
mod bench;
#[cfg(target_os = "linux")]
mod blocking;
#[cfg(feature = "lab")]
mod check_page;
#[cfg(feature = "lab")]
mod check_report;
#[cfg(feature = "lab")]
mod claims;
mod crash;
mod ctl;
mod dashboard;
mod defaults;
#[cfg(feature = "lab")]
mod demo;
mod drop_in;
mod etcdctl;
#[cfg(feature = "lab")]
mod generals;
#[cfg(feature = "lab")]
mod histories;
mod levels;
mod members;
mod migrate;
#[cfg(not(target_os = "linux"))]
mod needs_linux;
#[cfg(feature = "lab")]
mod newcomer;
mod on_call;
mod packages;
#[cfg(feature = "lab")]
mod play;
mod pow;
mod primary_backup;
mod proxy;
mod quota_alarms;
mod release_0_2;
mod release_0_3;
mod release_0_4;
mod release_0_5;
mod releases_from_0_6;
mod restore;
#[cfg(feature = "lab")]
mod run_page;
mod serve;
#[cfg(feature = "lab")]
mod simulate;
#[cfg(feature = "lab")]
mod simulate_words;
mod survivors;
mod tenants;
#[cfg(all(feature = "lab", target_os = "linux"))]
mod test_client;
#[cfg(all(feature = "lab", target_os = "linux"))]
mod test_cluster;
#[cfg(all(feature = "lab", target_os = "linux"))]
mod test_coverage;
#[cfg(all(feature = "lab", target_os = "linux"))]
mod test_disks;
#[cfg(feature = "lab")]
mod test_nodes;
#[cfg(all(feature = "lab", target_os = "linux"))]
mod test_progress;
#[cfg(feature = "lab")]
mod test_referee;
#[cfg(all(feature = "lab", target_os = "linux"))]
mod test_servers;
#[cfg(all(feature = "lab", target_os = "linux"))]
mod test_verdicts;
mod tls;
#[cfg(feature = "lab")]
mod tour;
#[cfg(feature = "lab")]
mod tour_page;
mod traces;
mod transcripts;
mod undo;
mod unix_clients;
mod unix_peers;
