//! The continuous backup against a simulated bucket.

use std::time::Duration;

use synod_backup_sim::cost::{Load, measure};
use synod_backup_sim::run;

/// What members report can be restored, under all faults, and so can times.
#[test]
fn reported_revisions_are_restorable() {
    let mut times = 0;
    let wanted = crate::seeds(100) / 4;
    for seed in 1.. {
        let outcome = run(seed);
        assert_eq!(outcome.violation, None, "synod simulate backup --seed {seed} --trace");
        times += outcome.counts.get("times restored").unwrap_or(&0);
        if crate::is_enough(seed, 100, times >= wanted) {
            break;
        }
    }
    assert!(times >= wanted, "only {times} times were restored");
}

/// A seed gives the same faults, status lines and objects again.
#[test]
fn a_seed_repeats() {
    (1..=crate::seeds(5)).for_each(|seed| assert_eq!(run(seed), run(seed)));
}

/// With an interval of a second, a month costs less than $14, or $0.50 when idle; a restore lists
/// only the last chain.
#[test]
fn requests_stay_within_their_budget() {
    for (rate, dollars) in [(0, 0.5), (2, 14.0)] {
        let load = Load { rate, seconds: 5 * 3600, interval: Duration::from_secs(1) };
        let cost = measure(load, &std::env::temp_dir());
        assert!(cost.upload.dollars() * 30.0 * 24.0 / 5.0 < dollars, "{:?}", cost.upload);
        assert!(cost.restore.lists <= 8, "{:?}", cost.restore);
    }
}
