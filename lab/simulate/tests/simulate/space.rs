//! Members on nearly full volumes free space, catch up, and keep their memory bounded.

use synod_sim::faults::FaultKind;
use synod_sim::trace::{self, Filter, Recorder};
use synod_store_sim::protocols::RAFT;

/// The trials end early in a run that does not suit them, so this also checks that many get to the
/// last one.
#[test]
fn nearly_full_volumes_have_a_way_out() {
    let options = crate::run_options("nearly-full,snapshots", 2);
    let is_drawn = |seed: &u64| {
        RAFT.draw(*seed, &options).is_ok_and(|it| it.faults.has(FaultKind::NearlyFull))
    };
    let (faults, mut complete) =
        (Filter { kinds: vec!["fault".to_owned()], ..Filter::default() }, 0);
    let wanted = if crate::is_full_run() { 3 } else { 1 };
    for (done, seed) in (1..).zip((1..).filter(is_drawn)) {
        let outcome = RAFT.run(seed, &options, Recorder::recording()).expect("it was drawn");
        assert_eq!(outcome.violation, None, "seed {seed}");
        complete += usize::from(
            trace::text(&outcome.happenings, &faults).matches("free bytes\n").count() == 3,
        );
        if crate::is_enough(done, 100, complete >= wanted) {
            break;
        }
    }
    assert!(complete >= wanted, "{complete} runs with all trials");
}
