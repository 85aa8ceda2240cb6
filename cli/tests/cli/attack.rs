//! `synod simulate attack`: the races converge to the exact probability, which differs from the
//! paper's.

use std::process::{Command, Output};

use serde_json::Value;

use crate::common::SYNOD;

fn attack(arguments: &[&str]) -> Output {
    let command = ["simulate", "attack"];
    let output = Command::new(SYNOD).args(command).args(arguments).output();
    output.expect("the binary was built")
}

/// The paper's tables with an additional column of exact values (`fixtures/nakamoto.json`).
fn tables() -> Value {
    let text = include_str!("../fixtures/nakamoto.json");
    serde_json::from_str(text).expect("it is JSON")
}

/// The formulas give both columns of the tables to the printed precision. The races are within five
/// standard deviations of the exact value in every row, and far from the paper's value where the
/// two differ. The replica agrees in every repeated race.
#[test]
fn races_converge_to_the_exact_column() {
    let output = attack(&["--trials", "200000", "--json"]);
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stdout));
    let found: Value = serde_json::from_slice(&output.stdout).expect("it is JSON");
    let rows = found["rows"].as_array().expect("rows");
    assert_eq!(rows.len(), 22);
    let tables = tables();
    let number = |value: &Value| value.as_f64().expect("a number");
    let mut beside = 0;
    for row in rows {
        let table = &tables[&format!("q{}", row["share"])][row["confirmations"].to_string()];
        assert!((number(&row["exact"]) - number(&table["exact"])).abs() < 5.1e-8, "{row} {table}");
        assert!(
            (number(&row["nakamoto"]) - number(&table["poisson"])).abs() < 5.1e-8,
            "{row} {table}"
        );
        assert_eq!(row["agreed"], row["replays"], "{row}");
        let (exact, simulated) = (number(&table["exact"]), number(&row["simulated"]));
        let sigma = (exact * (1.0 - exact) / number(&row["trials"])).sqrt();
        assert!((simulated - exact).abs() <= 5.0 * sigma, "{row}");
        beside += u32::from((simulated - number(&table["poisson"])).abs() > 5.0 * sigma.max(1e-9));
    }
    assert!(beside >= 10, "the paper's column would do as well: {beside}");
    for row in found["confirmations_for_one_in_a_thousand"].as_array().expect("rows") {
        for (ours, theirs) in
            [("exact", "z_for_0.1pct_exact"), ("nakamoto", "z_for_0.1pct_poisson")]
        {
            assert_eq!(row[ours], tables[theirs][&row["share"].to_string()], "{row}");
        }
    }
}

/// Without flags, the command compares the races with both formulas, and replays some of them.
#[test]
fn the_full_report_compares_races_and_formulas() {
    let output = attack(&[]);
    let report = String::from_utf8_lossy(&output.stdout);
    let six_confirmations =
        "| 0.1 | 6 | 0.0004600 | 0.0005914 | -1.7 | 0.0002428 | +4.4 | 100 of 100 |";
    assert!(report.contains(six_confirmations), "{report}");
    let confirmations_needed = "| 0.45 | 539 | 340 |";
    assert!(report.contains(confirmations_needed), "{report}");
}

/// Values out of range are refused by name, with the allowed range.
#[test]
fn mistakes_are_named() {
    for (arguments, why) in [
        (["--share", "0.5"], "--share 0.5: a number between 0 and 0.5 expected"),
        (["--share", "0"], "--share 0: a number between 0 and 0.5 expected"),
        (["--share", "half"], "--share half: a number"),
        (["--share", "NaN"], "--share NaN: a number"),
        (["--confirmations", "1001"], "--confirmations 1001: a whole number from 0 to 1000"),
        (["--confirmations", "six"], "--confirmations six: a whole number"),
        (["--trials", "0"], "--trials 0: 1 to 10000000 are possible"),
        (["--trials", "many"], "invalid value 'many'"),
    ] {
        let output = attack(&arguments);
        let said = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(2), "{arguments:?}: {said}");
        assert!(said.contains(why) && !said.contains("panicked"), "{arguments:?}: {said}");
    }
}
