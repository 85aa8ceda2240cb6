//! The algorithms for the levels below linearizability agree with the definitions on random tiny
//! histories. A history on which they disagree is shrunk and printed.
//!
//! The algorithms look for the patterns that characterize a violation. `synod_check::brute` knows
//! no patterns: it tries the orders whose existence the definition of a level demands. So a pattern
//! that is missing or too wide shows as a disagreement.

use synod_check::brute;
use synod_check::budget::Budget;
use synod_check::causal;
use synod_check::eventual;
use synod_check::generate::{Random, Script, tiny};
use synod_check::history::{Call, History, NEVER, Outcome};
use synod_check::reads_from::ReadsFrom;
use synod_check::sequential;
use synod_check::verdict::Level;

use crate::common::shrunk;

/// The number of histories in a test. Debug builds are slow, and take fewer.
const HISTORIES: u64 = if cfg!(debug_assertions) { 3_000 } else { 100_000 };

/// How many histories must hold, and how many must not, so that both verdicts are tested. With the
/// few histories of a debug build, a rare verdict need only occur once.
const OF_EACH_MIN: u64 = if cfg!(debug_assertions) { 1 } else { 200 };

/// The verdict of an algorithm on a level; `None` if it does not decide.
type Judge = fn(&History, Level) -> Option<bool>;

/// The verdict on a causal level, PRAM or a session guarantee. `ReadsFrom` has the write that each
/// read saw, and exists only if the values show that.
fn by_patterns(history: &History, level: Level) -> Option<bool> {
    let reads_from = ReadsFrom::of(history).ok()?;
    causal::violates(&reads_from, level, &Budget::default()).ok().map(|violates| !violates)
}

/// The verdict on sequential consistency. The algorithm is called gradual because it tries cheap
/// checks before a search (Zennou et al., CAV'19).
fn by_gradual_checking(history: &History, _: Level) -> Option<bool> {
    let reads_from = ReadsFrom::of(history).ok()?;
    sequential::violates(&reads_from, &Budget::default()).ok().map(|violates| !violates)
}

/// The verdict on eventual consistency: whether the processes' last reads after all writes agree.
/// The variant that ignores the times of the writes is no level, so it is compared here too.
fn by_last_reads(history: &History, _: Level) -> Option<bool> {
    assert_eq!(brute::last_reads_agree(history), Some(eventual::last_reads_agree(history)));
    eventual::check(history, &Budget::default()).0.decided()
}

/// The operations, one on each line, for the message of a failed test.
fn listing(history: &History) -> String {
    let mut out = String::new();
    for op in &history.operations {
        let what = match &op.call {
            Call::Read => {
                let value = op.value_read().map(|value| history.value(value).to_string());
                format!("read {}", value.unwrap_or_default())
            }
            Call::Write(value) => format!("write {}", history.value(*value)),
            Call::Cas { expected, new } => {
                format!("cas {} {}", history.value(*expected), history.value(*new))
            }
            other => format!("{other:?}"),
        };
        let (process, key) = (history.process(op.process), history.key(op.key));
        out += &format!("  {process} {key} {what}   [{}, {}]\n", op.invoked, op.completed);
    }
    out
}

/// Compares an algorithm with the definition. A history that either leaves undecided is skipped.
fn assert_agreement(level: Level, judge: Judge) {
    let mut holding = 0;
    for seed in 0..HISTORIES {
        let history = tiny(&mut Random::new(seed));
        let disagree = |history: &History| {
            let found = judge(history, level);
            let expected = brute::holds(history, level);
            found.is_some() && expected.is_some() && found != expected
        };
        if disagree(&history) {
            let small = shrunk(&history, disagree);
            panic!(
                "{}: the algorithm says {:?}, the definition {:?}, for seed {seed}:\n{}",
                level.name(),
                judge(&small, level),
                brute::holds(&small, level),
                listing(&small)
            );
        }
        holding += u64::from(brute::holds(&history, level) == Some(true));
    }
    let fewest = holding.min(HISTORIES - holding);
    assert!(
        fewest >= OF_EACH_MIN,
        "{}: {holding} of {HISTORIES} hold; see both sides",
        level.name()
    );
}

/// A test for each line: its name, the level, and the algorithm.
macro_rules! agreement {
    ($($name:ident $level:ident $judge:ident;)*) => { $(
        #[test]
        fn $name() {
            assert_agreement(Level::$level, $judge);
        }
    )* };
}

agreement! {
    sequential_consistency_agrees_with_its_definition Sequential by_gradual_checking;
    convergence_at_rest_agrees_with_its_definition Eventual by_last_reads;
    weak_causal_agrees_with_its_definition Causal by_patterns;
    causal_memory_agrees_with_its_definition CausalMemory by_patterns;
    causal_convergence_agrees_with_its_definition CausalConvergence by_patterns;
    pipelined_memory_agrees_with_its_definition Pram by_patterns;
    read_your_writes_agrees_with_its_definition ReadYourWrites by_patterns;
    monotonic_reads_agrees_with_its_definition MonotonicReads by_patterns;
    monotonic_writes_agrees_with_its_definition MonotonicWrites by_patterns;
    writes_follow_reads_agrees_with_its_definition WritesFollowReads by_patterns;
}

/// A compare-and-set that timed out has not seen the value that it expected.
#[test]
fn an_unanswered_compare_and_set_is_no_last_read() {
    let mut history =
        Script::new().write("p", "x", 1).cas("q", "x", 0, 2).read("r", "x", 1).history();
    history.operations[1].outcome = Outcome::Unknown;
    history.operations[1].completed = NEVER;
    assert_eq!(by_last_reads(&history, Level::Eventual), Some(true));
    assert_eq!(brute::holds(&history, Level::Eventual), Some(true));
}
