//! Histories in textbook notation: the shipped examples, the spellings of different books, and
//! mistakes.
//!
//! `P1: w(x,1) r(y,0)` says that the process P1 wrote 1 to x and then read 0 from y. Keys start
//! with 0, unless the text reads nil or declares another value. An operation may have times, as in
//! `w(x,1)[0,2]`. Without times, linearizability is unknown unless a weaker level is violated.

use synod_check::budget::Budget;
use synod_check::verdict::Property::{Causal, Eventual, Linearizable, Pram, Sequential};
use synod_check::{Wanted, check};

use crate::common::read;

/// A letter for each of linearizable, sequential, causal, PRAM and eventual: `y` if it holds, `n`
/// if it is violated, and `?` if that is unknown.
fn verdicts(text: &str) -> String {
    let report = check(&read(text).expect(text), Wanted::All, &Budget::default());
    let letter = |level| report.decided(level).map_or('?', |holds| if holds { 'y' } else { 'n' });
    [Linearizable, Sequential, Causal, Pram, Eventual].map(letter).iter().collect()
}

/// Every shipped example has the levels that its file name promises.
#[test]
fn each_example_has_the_levels_of_its_name() {
    let examples = [
        ("linearizable", "yyyyy"),
        ("linearizable-overlap", "yyyyy"),
        ("sequential", "?yyyy"),
        ("sequential-not-linearizable", "nyyyy"),
        ("causal", "nnyy?"),
        ("causal-not-sequential", "nnyyy"),
        ("pram-not-causal", "nnny?"),
        ("eventual", "nnnny"),
        ("eventual-not-causal", "nnnny"),
        ("not-eventual", "nyyyn"),
    ];
    let directory = concat!(env!("CARGO_MANIFEST_DIR"), "/histories/textbook");
    assert_eq!(std::fs::read_dir(directory).expect("the examples").count(), examples.len());
    for (name, expected) in examples {
        assert_eq!(
            verdicts(&std::fs::read_to_string(format!("{directory}/{name}.txt")).expect(name)),
            expected,
            "{name}"
        );
    }
}

/// Different notations of one history are read as the same operations. The comparison uses the
/// numbers that the importer gives to processes, keys and values, so their names may differ.
#[test]
fn all_spellings_give_the_same_operations() {
    let operations = |text| {
        let history = read(text).expect(text);
        let all: Vec<_> = history
            .operations
            .iter()
            .map(|it| (it.process, it.key, &it.call, &it.outcome))
            .collect();
        format!("{all:?} from {:?}", history.initial)
    };
    let plain = operations("P1: write(x,-3) -> read(y,0)\nP2: read(x,-3)");
    for text in [
        "\u{feff}#title\r\n\r\n P1 : Write( x , -3 )->Read(y, 0) // why\r\nP2:\tREAD(x,-3).\r\n",
        "P1: W(x)a R(y)0\nP2:      R(x)a",
        "P1：写（x，３）→ 读（y，0）\nP2：读（x，3）",
        "- Client A: w1(x=1), r1(y)=0\n- Client B: r₂(x) -> 1",
        "```\nP1: put(x, “a b”)\nP1: get(y): 0; P2: get(x,'a b')\n```",
        "Initial: 9\nP1: w(x,1) r(y,9)\nP2: r(x,1)",
        "P1: w(x,1)@1, r(y,0)@2-3\nP2: r(x,1) [4..5]",
    ] {
        assert_eq!(operations(text), plain, "{text}");
    }
    assert_eq!(verdicts("P1: W(x)a\nP2: R(x)NIL R(x)a"), "?yyyy");
}

/// Sequential consistency is decided even if a write repeats the initial value.
#[test]
fn repeated_values_leave_sequential_consistency_decidable() {
    assert_eq!(verdicts("A: w(flag,1) w(flag,0)\nB: r(flag,1) r(flag,0)"), "?yyyy");
    assert!(verdicts("A: w(flag,1) w(flag,0)\nB: r(flag,1) r(flag,0) r(flag,1)").starts_with("nn"));
}

/// Eventual consistency demands that the last reads of all processes agree once the writes have
/// ended. Without times, A's read may have preceded B's write, so the difference refutes nothing.
#[test]
fn last_reads_without_times_refute_nothing() {
    assert_eq!(verdicts("A: r(k,None) | B: W(k)a--R(k)a"), "?yyy?");
}

/// An operation that starts when another ends comes after it, as in a drawing. In a recorded
/// history the two overlap, because a clock can show the same time for events in either order.
#[test]
fn intervals_that_touch_do_not_overlap() {
    assert_eq!(verdicts("P1: w(x,1)[0,2]\nP2: r(x,0)[1,3]"), "yyyyy");
    assert!(verdicts("P1: w(x,1)[0,1]\nP2: r(x,0)[1,2]").starts_with("ny"));
    assert!(verdicts("P1: w(x,1)[0,1] r(x,0)[1,2]").starts_with("nn"));
}

/// A mistake is refused with its place and with what was expected there.
#[test]
fn mistakes_are_named_with_their_place() {
    for (text, expected) in [
        (
            "P1: w(x,1)\nP2: r(x) -> w(y,1)",
            "line 2, column 5: expected write(KEY,VALUE) or read(KEY,VALUE)",
        ),
        ("P1: w(x,1) cas(x,1,2)", "column 12: expected write("),
        ("P1: w(x,1", "expected write("),
        ("Figure 3\nP1: w(x,1)", "line 1, column 1: expected a process"),
        ("P1: w(x,1)[0,1] r(x,1)", "times for every operation"),
        ("P1: w(x,1)[0,5] r(x,1)[3,9]", "a start after the previous"),
        ("P1: w(x,1)[5,1]", "an end that is not before"),
        ("P1: w(x,1)@0.5", "whole numbers"),
        ("initial: x=1, y=2\nP1: r(x,1)", "one value for all keys"),
    ] {
        let error = read(text).expect_err(text).to_string();
        assert!(error.contains(expected), "{text}: {error}");
    }
}
