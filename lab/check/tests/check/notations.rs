//! A history that a person has typed is either read exactly or refused, in whichever notation of a
//! course or book, and on whichever keyboard.
//!
//! In the plainest notation, `P1: w(x,5) r(y,0)` says that the process P1 wrote 5 to the key x, and
//! then read 0 from y.

use proptest::prelude::*;
use synod_check::formats::{Format, Options, Reader};
use synod_check::history::{Call, Clock};

use crate::common::read;

/// Every operation with its process, key, value and times, in the order of the text.
fn operations(text: &str) -> String {
    let mut history = read(text).unwrap_or_else(|error| panic!("{text}\n{error}"));
    history.operations.sort_by_key(|operation| operation.id);
    let mut all = Vec::new();
    for operation in &history.operations {
        let verb = if operation.call == Call::Read { 'r' } else { 'w' };
        let value = operation.value_read().or(operation.value_written()).expect("a value");
        let times = match history.clock {
            Clock::Shared => format!("[{},{}]", operation.invoked, operation.completed),
            Clock::PerProcess => String::new(),
        };
        let process = history.process(operation.process);
        all.push(format!(
            "{process}:{verb}({},{}){times}",
            history.key(operation.key),
            history.value(value)
        ));
    }
    all.join(" ")
}

/// The notations of courses and books are all read as the same operations.
#[test]
fn courses_and_books_give_the_same_operations() {
    for text in [
        "P1: Wx5 Ry0\nP2: Rx5",
        "P1: Wx5-Ry0; P2: Rx5",
        "P1: Wx=5, Ry:0 P2: Rx -> 5",
        "P1: Wx(5) Ry(0)\nP2: R_x(5)",
        "P₁: W₁(x)5 R₁(y)0\nP₂: Rₓ(5)",
        "P1: $W_{1}(x)5$ \\rightarrow $R^1(y)0$\n**P2**: `R(x)5`",
        "𝑃1: 𝑊(𝑥)5 𝑅(𝑦)0\n𝑃2: 𝑅(𝑥)5",
        "P1: ---w(x,5)------r(y,0)--->\nP2: ======r(x,5)==>\n    time ------->",
        "P1: __W(x)5__R(y)0__\nP2: ──R(x)5──►",
        "P1: |--W(x)5--|  [--R(y)0--]\nP2: R(x)5",
        "P1: write(x,5) => ok, read(y) => 0\nP2: read(x) returns 5",
        "P1: write(x, 5): OK then read(y): 0 || P2: read(x) ⇒ 5",
        "P1: x.write(5) -> void; y.read() -> 0\nP2: x.read(5)",
        "P1: ST x,5, read y = 0\nP2: load x -> 5",
        "P1: x := 5; r(y;0)\nP2: r[x=5]",
        "w1(x,5) r1(y,0) r2(x,5)",
        "P1  W(x)5  R(y)0\nP2  R(x)5",
        "| P1 | W(x)5 | R(y)0 |\n|----|---|---|\n| P2 | | R(x)5 |",
        "P1:\n  w(x,5)\n  r(y,0)\nP2:\n  r(x,5)",
        "initially x = y = 0; P1: w(x,5) r(y,0); P2: r(x,5)",
        "```P1: w(x,5) r(y,0); P2: r(x,5)```",
    ] {
        assert_eq!(operations(text), "P1:w(x,5) P1:r(y,0) P2:r(x,5)", "{text}");
    }
    // Further cases: letters as values, digits in a key, no key at all, and names of processes that
    // look like an operation or a keyword.
    assert_eq!(operations("A: Wxa\nB: R(x)NIL Rxa"), "A:w(x,a) B:r(x,nil) B:r(x,a)");
    assert_eq!(operations("A: Wx1=2 W(y)-3"), "A:w(x1,2) A:w(y,-3)");
    assert_eq!(operations("A: write(7) -> ok\nB: read() -> 7"), "A:w(register,7) B:r(register,7)");
    assert_eq!(operations("Rx1: w(x,1)\ninit: r(x,1)"), "Rx1:w(x,1) init:r(x,1)");
}

/// Chinese verbs and full-width punctuation are read like their ASCII counterparts. A Chinese
/// keyboard also types `——` for an underscore, `、` for a slash, `·` for a backtick, `￥` for a
/// dollar sign and `……` for a caret.
#[test]
fn a_chinese_keyboard_gives_the_same_operations() {
    for (text, expected) in [
        ("甲：写入（x，5）。读取（y）0。乙：读（x）—》5。", "甲:w(x,5) 甲:r(y,0) 乙:r(x,5)"),
        ("P1：W（x）a。R（x）a——R（x）a……R（x）a", "P1:w(x,a) P1:r(x,a) P1:r(x,a) P1:r(x,a)"),
        ("P——1：W——1（my——key，—2。5）", "P_1:w(my_key,-2.5)"),
        ("···\n、、注释\nP1：￥W……「1」（x、“是”）￥\n···", "P1:w(x,是)"),
        ("P1：w（x，1）【2，4】 ——》 r（x，1）＠6～8。", "P1:w(x,1)[2,4] P1:r(x,1)[6,8]"),
    ] {
        assert_eq!(operations(text), expected, "{text}");
    }
}

/// A part that is not understood is refused and quoted. Skipping it, or guessing, would make a
/// valid history of each of these texts.
#[test]
fn what_is_not_understood_is_quoted() {
    for (text, place, quoted) in [
        ("P1: Wx1 Qx2 P2: Rx1", "line 1, column 9", "Qx2 P2: Rx1"),
        ("P1: w(x,1) r(x) Ry0", "column 12", "r(x) Ry0"),
        ("P1: w(y,1) write(x) => ok", "column 12", "write(x) => ok"),
        ("P1: w(x,1) => failed", "column 15", "failed"),
        ("P1: w(x,1) Read1", "column 12", "Read1"),
        ("P1: w(x,1) x = 2", "column 12", "x = 2"),
        ("P1: w(x,1) r(1)", "column 12", "r(1)"),
        ("P1: w(x,1) || r(x,0)", "column 15", "r(x,0)"),
        ("P1: w(x,1) <- r(x,0)", "column 12", "<- r(x,0)"),
        ("P1: w(x,1)\n    r(x,0)", "line 2, column 5", "r(x,0)"),
        ("甲：写（x，1）删（x）", "column 9", "删（x）"),
        ("initial: x = 4\nP1: r(x,4) r(y,0)", "line 1, column 1", "initial: x = 4"),
        ("w(x,1) r(x,0)", "line 1, column 1: expected a process", "w(x,1) r(x,0)"),
        ("hello world", "line 1, column 1", "hello world"),
    ] {
        let error = read(text).expect_err(text).to_string();
        assert!(
            error.contains(place) && error.ends_with(&format!("but found \"{quoted}\"")),
            "{text}\n{error}"
        );
    }
}

/// Two names of processes that differ only in spelling get a warning.
#[test]
fn names_that_may_be_one_process_get_a_warning() {
    let warnings = |text: &str| {
        let history = read(text).expect(text);
        history.warnings.into_iter().map(|warning| warning.message).collect::<Vec<_>>().join("\n")
    };
    // The last name begins with a Cyrillic letter. The keys look alike too, and their warning must
    // not hide this one.
    for other in ["p1", "P 1", "P_1", "Pl", "Process 1", "\u{420}1"] {
        let said = warnings(&format!("P1: w(x,1) w(X,1)\n{other}: r(x,0)"));
        assert!(said.contains(&format!("the processes \"P1\" and \"{other}\"")), "{other}: {said}");
    }
    assert_eq!(warnings("P1: w(x,1)\nP10: r(x,0)\nQ1: r(x,0)"), "");
    // The indexes may number the operations of H, as is assumed, or name two processes.
    assert!(warnings("H: w1(x,1) r2(x,0)").contains("the indexes 1 and 2"));
}

/// The ways to write an operation. `V`, `K` and `N` stand for the verb, the key and the number.
const SPELLINGS: [&str; 12] = [
    "V(K,N)",
    "V(K=N)",
    "V(K)N",
    "V(K) = N",
    "V(K) -> N",
    "VKN",
    "VK=N",
    "VK(N)",
    "V K N",
    "K.V(N)",
    "V（K，N）",
    "V(K,N) => ok",
];
/// The texts that may stand between two operations.
const SEPARATORS: [&str; 12] =
    [" ", ", ", "; ", " -> ", "--", "-", "__", "。 ", "——", "——>", " | ", " … "];
/// Parts of the notation, from which texts are assembled at random. Most of those are malformed.
const FRAGMENTS: [&str; 24] = [
    "P1", ":", "w", "R", "x", "(", ")", "1", ",", "-", "——", "_", "[", "]", "@", "=", ">", "\"",
    "写", "\n", " ", "{", "initial", "ok",
];

proptest! {
    #![proptest_config(ProptestConfig::with_cases(500))]

    /// In any mixture of spellings and separators, every operation is read, with its own process,
    /// key and value.
    #[test]
    fn no_operation_is_dropped_or_misread(
        parts in prop::collection::vec((1..4_u8, any::<bool>(), 0..3_usize, 0..30_u8, 0..12_usize, 0..12_usize), 1..9),
    ) {
        let mut text = String::new();
        let mut expected = Vec::new();
        let mut current = 0;
        for (process, is_write, key, value, spelling, separator) in parts {
            if process != current {
                text += &format!(" P{process}: ");
                current = process;
            }
            let verb = if is_write { "w" } else { "r" };
            let key = ["x", "y", "z"][key];
            text += &SPELLINGS[spelling].replace('V', verb).replace('K', key).replace('N', &value.to_string());
            text += SEPARATORS[separator];
            expected.push(format!("P{process}:{verb}({key},{value})"));
        }
        prop_assert_eq!(operations(&text), expected.join(" "), "{}", text);
    }

    /// Any sequence of the notation's parts is read or refused at a place in the text, and never
    /// panics.
    #[test]
    fn an_error_points_into_the_text(parts in prop::collection::vec(prop::sample::select(&FRAGMENTS[..]), 0..24)) {
        let text = format!("P1: {}", parts.concat());
        // `Cases` is the format that includes this notation. Naming it keeps a text from being
        // detected as another format.
        let options = Options { format: Some(Format::Textbook), ..Options::default() };
        if let Err(error) = Reader::new(options.clone()).read_all(text.as_bytes(), "parts") {
            let line = text.lines().nth(error.place.line as usize - 1).expect("the line exists");
            prop_assert!(error.place.column as usize <= line.chars().count() + 1, "{}: {}", text, error);
        }
    }
}
