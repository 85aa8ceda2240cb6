//! Golden traces: the figures of the papers, and a script for each feature, replayed step by step.
//!
//! A trace is a script with its effects; see `synod_sim::script` for the format. `SYNOD_UPDATE=1`
//! updates the traces: check the difference before you commit it.

use std::path::Path;

use synod_core::{Described, ProtocolType};
use synod_protocols::backup::PrimaryBackup;
use synod_protocols::causal::Causal;
use synod_protocols::pbft::Pbft;
use synod_protocols::raft::Raft;
use synod_protocols::{multipaxos, paxos, pow};
use synod_sim::script::{Order, check_folder};

/// Replays the traces of a folder, of which there are at least so many.
fn replay<P: Described + 'static>(folder: &str, order: Order, traces_min: usize) {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden").join(folder);
    assert!(check_folder(&folder, ProtocolType::of::<P>(), order) >= traces_min);
}

/// A test for each folder: its traces have the recorded effects.
macro_rules! traces {
    ($($(#[$about:meta])* $test:ident: $folder:literal of $protocol:ty, $order:ident, $min:literal;)+) => {$(
        $(#[$about])*
        #[test]
        fn $test() {
            replay::<$protocol>($folder, Order::$order, $min);
        }
    )+};
}

traces! {
    /// Raft.
    raft: "raft" of Raft, Total, 15;
    /// PBFT.
    pbft: "pbft" of Pbft, Total, 14;
    /// Synchronous primary-backup.
    primary_backup: "primary-backup" of PrimaryBackup, Total, 15;
    /// Asynchronous primary-backup. A failover may undo applied commands, so positions are not
    /// compared.
    primary_backup_async: "primary-backup-async" of PrimaryBackup, Causal, 5;
    /// Multi-Paxos.
    multipaxos: "multipaxos" of multipaxos::MultiPaxos, Total, 20;
    /// Paxos.
    paxos: "paxos" of paxos::Paxos, Total, 20;
    /// Causal broadcast.
    causal: "causal" of Causal, Causal, 15;
    /// Proof of work. A reorganisation undoes applied commands, so positions are not compared.
    pow: "pow" of pow::Pow, Causal, 20;
}
