//! What `synod simulate` tells a person: the number of members, sentences that fit a terminal, and
//! a page in words.

use std::process::Command;

use crate::common::{SYNOD, ended};

/// Standard output and standard error of a run that passes.
fn simulate(arguments: &[&str]) -> String {
    let (status, said) = ended(Command::new(SYNOD).arg("simulate").args(arguments));
    assert!(status.success(), "{said}");
    said
}

#[test]
fn the_number_of_members_is_named() {
    let chosen = simulate(&["--nodes", "4", "--seed", "8", "--seeds", "2", "--seconds", "1"]);
    assert!(chosen.contains("Seed 8 starts with 4 members, seed 9 with 4."), "{chosen}");
    let many = simulate(&["--nodes", "3", "--seeds", "6", "--seconds", "1", "--faults", "none"]);
    assert!(many.contains("Each seed starts with 3 members."), "{many}");
    let alone = simulate(&["--seed", "7", "--seconds", "1"]);
    assert!(
        alone.contains("Seed 7 starts with 1 member.") && alone.contains("--nodes 3"),
        "{alone}"
    );
}

/// A change to the debug text of a message needs a change to its phrase, and this test shows where.
#[test]
fn every_protocol_has_a_page_in_words() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let path = directory.path().join("run.html").display().to_string();
    for (protocol, phrase) in [
        ("raft", "RequestVote: asks for a vote in term"),
        ("multipaxos", "Prepare: asks for a promise to ballot"),
        ("paxos", "Chosen: a majority has accepted"),
        ("primary-backup", "Replicate: the primary of view"),
        ("causal", "in causal order"),
        ("pbft", "PrePrepare: the primary of view"),
        ("pow", "mined by"),
    ] {
        let said = simulate(&[
            "--protocol",
            protocol,
            "--seed",
            "3",
            "--nodes",
            "4",
            "--seconds",
            "3",
            "--trace",
            &path,
        ]);
        assert!(
            said.lines().all(|line| line.contains(&path) || line.chars().count() <= 100),
            "{said}"
        );
        let page = std::fs::read_to_string(&path).expect("the page");
        let (_, data) = page.split_once(r#"type="application/json">"#).expect("the data");
        let (data, _) = data.split_once("</script>").expect("the end of the data");
        let data: serde_json::Value = serde_json::from_str(data).expect("JSON");
        let texts: Vec<String> =
            serde_json::from_value(data["forms"].clone()).expect("the texts of the events");
        assert!(texts.iter().any(|text| text.contains(phrase)), "{protocol}: {texts:#?}");
        for text in texts {
            assert!(
                !text.contains(['{', '[', '@']) && !text.contains("Some("),
                "{protocol}: {text}"
            );
        }
    }
}
