//! `synod simulate generals`: the paper's theorems, and the page about them.

use std::process::{Command, Output};

use serde_json::Value;

use crate::common::SYNOD;

fn generals(arguments: &[&str]) -> Output {
    let command = ["simulate", "generals"];
    let output = Command::new(SYNOD).args(command).args(arguments).output();
    output.expect("the binary was built")
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

/// Without flags, the command plays all settings, and every row matches the paper.
#[test]
fn the_full_report_matches_the_paper() {
    let output = generals(&[]);
    assert!(output.status.success(), "{}", text(&output.stdout));
    let report = text(&output.stdout);
    assert_eq!(report.matches("| 0 | 0 | holds |").count(), 13, "{report}");
    assert_eq!(report.matches("| no promise |").count(), 14, "{report}");
    assert!(
        report.contains("| 7 | 2 | 1 | all 13824 | 1800 | 0 | no promise | 36 | 36 |"),
        "{report}"
    );
}

/// A violation is described, and the printed command reproduces it, for exhaustive and for random
/// games.
#[test]
fn a_broken_game_is_replayed() {
    for arguments in [
        &["--generals", "3", "--exhaustive"][..],
        &["--generals", "6", "--traitors", "2", "--seeds", "500"],
        &[
            "--generals",
            "4",
            "--traitors",
            "2",
            "--rounds",
            "1",
            "--algorithm",
            "signed",
            "--exhaustive",
        ],
        &[
            "--generals",
            "5",
            "--traitors",
            "3",
            "--rounds",
            "2",
            "--algorithm",
            "signed",
            "--seeds",
            "500",
        ],
    ] {
        let output = generals(arguments);
        let said = text(&output.stdout);
        assert_eq!(output.status.code(), Some(1), "{said}");
        let (_, rest) =
            said.split_once("The first game that the traitors won:\n").expect("a game is told");
        let (story, command) = rest
            .split_once("\nTo replay it:\n  synod simulate generals ")
            .expect("with its command");
        // A long command is continued on a second line.
        let again: Vec<&str> = command.split_whitespace().filter(|word| *word != "\\").collect();
        let replayed = generals(&again);
        let replayed_text = text(&replayed.stdout);
        let (replayed_story, _) =
            replayed_text.split_once("\nThe traitors won: ").expect("a conclusion");
        assert_eq!(replayed_story, story, "{arguments:?}");
        assert_eq!(replayed.status.code(), Some(1), "{arguments:?}");
    }
}

/// A run without violations reports the number of messages, in JSON too; a run of one seed reports
/// whether there was a violation.
#[test]
fn what_holds_is_counted() {
    let output = generals(&["--generals", "7", "--traitors", "2", "--exhaustive", "--json"]);
    assert!(output.status.success(), "{}", text(&output.stderr));
    let found: Value = serde_json::from_slice(&output.stdout).expect("it is JSON");
    assert_eq!(found["is_broken"], false);
    assert_eq!(found["promised"], true);
    assert_eq!(found["messages"]["counted"], 6 + 6 * 5 + 6 * 5 * 4);
    assert_eq!(found["messages"]["formula"], found["messages"]["counted"]);
    assert_eq!(found["messages"]["deepest"], 6 * 5 * 4);
    let one = text(&generals(&["--generals", "4", "--seed", "7"]).stdout);
    assert!(
        one.starts_with("OM(1), 4 generals, 1 traitor: ")
            && one.contains("IC1 and IC2 hold\n\nThe loyal lieutenants"),
        "{one}"
    );
    let folder = tempfile::tempdir().expect("a temporary folder can be made");
    let page = folder.path().join("page.md");
    let into = generals(&["--generals", "4", "--seed", "7", "--into", &page.to_string_lossy()]);
    assert_eq!(text(&into.stdout).trim_end(), page.to_string_lossy());
    assert_eq!(std::fs::read_to_string(page).expect("it was written"), one);
}
