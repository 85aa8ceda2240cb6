//! Operators' accidents with data directories.

use std::collections::BTreeSet;

use synod_sim::faults::FaultKind;
use synod_sim::sweep::Proceed;
use synod_store_sim::protocols::ALL;

use crate::{is_enough, run_options, seeds};

/// Every accident happens, among crashes, partitions and growth, and none splits a cluster or
/// stalls it.
#[test]
fn a_cluster_keeps_one_history() {
    let accidents = "rollback,late-mount,clone,missed-restore,revert,volume-snapshots";
    let options = run_options(&format!("{accidents},growth,kill,power,partition,snapshots"), 8);
    let mut missing: BTreeSet<_> =
        FaultKind::ALL.iter().copied().filter(|kind| kind.is_accident()).collect();
    for simulator in ALL {
        let report =
            simulator.campaign(&mut (0..seeds(40).max(40)), &options, &mut |seed, outcome| {
                missing.retain(|kind| !outcome.counts.faults.contains_key(kind));
                if is_enough(seed + 1, 40, missing.is_empty()) { Proceed::No } else { Proceed::Yes }
            });
        let report = report.expect("it runs");
        assert!(report.failures.is_empty(), "{}", report.table());
    }
    assert!(missing.is_empty(), "these never happened: {missing:?}");
}
