//! The claims' commands, run small: each holds, says so in every form, and ends with the status
//! that scripts look at.

use std::path::Path;
use std::process::{Command, Output};

use crate::common::SYNOD;

fn experiment(arguments: &[&str]) -> Output {
    Command::new(SYNOD).arg("experiment").args(arguments).output().expect("it runs")
}

/// Runs a claim, and checks its JSON, its page and its Markdown.
fn holds(arguments: &[&str]) -> serde_json::Value {
    let folder = tempfile::tempdir().expect("a folder");
    let (page, text) = (folder.path().join("page.html"), folder.path().join("page.md"));
    let path = |path: &Path| path.display().to_string();
    let (into_page, into_text) = (path(&page), path(&text));
    let all = [arguments, &["--json", "--html", &into_page, "--into", &into_text]].concat();
    let output = experiment(&all);
    let said = String::from_utf8_lossy(&output.stdout);
    let complaint = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{arguments:?}: {complaint}");
    let json: serde_json::Value = serde_json::from_str(&said)
        .unwrap_or_else(|error| panic!("{arguments:?}: {error}: {said}"));
    assert_eq!(json["holds"], true, "{arguments:?}");
    let page = std::fs::read_to_string(page).expect("a page");
    assert!(
        page.contains("<svg") && page.contains("prefers-color-scheme:dark"),
        "{arguments:?}: a picture, light and dark"
    );
    assert!(
        !page.contains("http://") && !page.contains("https://") && !page.contains("<script"),
        "{arguments:?}: nothing from elsewhere"
    );
    let text = std::fs::read_to_string(text).expect("a page");
    let prose = text.lines().filter(|line| !line.starts_with('|'));
    let words: usize = prose.map(|line| line.split_whitespace().count()).sum();
    assert!(
        text.starts_with("# ") && text.contains("\n|---|") && words <= 300,
        "{arguments:?}: {words} words"
    );
    json
}

fn found(told: &serde_json::Value) -> &str {
    told["found"].as_str().expect("a verdict")
}

fn number(value: &serde_json::Value) -> f64 {
    value.as_f64().expect("a number")
}

/// One protocol at every level. With a second network it loses nothing, but only if its members
/// switch.
#[test]
fn cap_gives_something_up() {
    let told = holds(&["cap", "--protocol", "raft", "--members", "5"]);
    let rows = told["data"]["rows"].as_array().expect("rows");
    let weakened: Vec<&str> = rows.iter().filter_map(|row| row["weakened"].as_str()).collect();
    assert_eq!(weakened[..4], ["availability"; 4]);
    assert_eq!(weakened[4..], ["partition", "availability"]);
    assert!(told.to_string().contains("avoids the partition"), "{told}");
    // Both directions of the seven pairs of members on different sides.
    assert!(rows[4]["switches"] == 14 && rows[5]["switches"] == 0, "{}", rows[4]["switches"]);
    assert!(rows.iter().all(|row| row["lost"] == 0));
}

/// A run that loses acknowledged writes is not linearizable, even if it refuses the reads that
/// would show it.
#[test]
fn cap_judges_the_final_reads() {
    let told = holds(&["cap", "--protocol", "primary-backup async"]);
    let rows = told["data"]["rows"].as_array().expect("rows");
    assert!(rows[0]["reading"] == "linearizable" && rows[0]["lost"] != 0, "{}", rows[0]["lost"]);
    for row in rows {
        assert_eq!(
            row["linearizable"],
            row["lost"] == 0,
            "{}, {}",
            row["protocol"],
            row["reading"]
        );
    }
    assert!(found(&told).contains("0 consistency and 5 both"), "{}", found(&told));
}

/// The schedules are loops in which everybody hears something, and the coin takes the rounds that
/// it should.
#[test]
fn flp_has_its_schedule() {
    let told = holds(&["flp", "--laps", "20", "--runs", "100", "--replicas", "5"]);
    for schedule in told["data"]["schedules"].as_array().expect("two of them") {
        let lasso = &schedule["lasso"];
        assert!(
            lasso["cycle"].as_array().is_some_and(|cycle| !cycle.is_empty()) && lasso["laps"] == 20,
            "{schedule}"
        );
    }
}

/// One log, and readers who see the past.
#[test]
fn agreement_is_not_consistency() {
    let told = holds(&["agreement", "--seconds", "4"]);
    let rows = told["data"]["rows"].as_array().expect("four levels");
    let linearizable: Vec<bool> =
        rows.iter().filter_map(|row| row["linearizable"].as_bool()).collect();
    assert_eq!(linearizable, [true, false, false, false]);
    assert_eq!(told["data"]["agree"], true);
}

/// Writers count up, so the value that a stale read returned is lower than the one that had
/// replaced it.
#[test]
fn agreement_accuses_the_stale_read() {
    let told = holds(&["agreement"]);
    for row in &told["data"]["rows"].as_array().expect("four levels")[1..] {
        let why = row["why"].as_str().expect("a violation");
        let (read, write) = why.split_once(" after ").expect("a read after a write");
        let value = |part: &str| {
            let (_, value) = part.split_once('=').expect("a key and its value");
            // A key that was never written reads as nil.
            value.split(' ').next().and_then(|number| number.parse::<u64>().ok()).unwrap_or(0)
        };
        assert!(write.contains("had replaced it") && value(read) < value(write), "{why}");
    }
}

/// Windows close, and a year has its nines.
#[test]
fn windows_and_nines() {
    holds(&["window", "--seconds", "3", "--protocol", "causal"]);
    let told = holds(&["nines", "--years", "1", "--rate", "pause=2", "--rate", "upgrade=1"]);
    let four = &told["data"]["nines"][3];
    assert!((four["seconds"].as_f64().expect("a figure") / 60.0 - 52.56).abs() < 1e-6, "{four}");
}

/// The headline names the worst lag of any read, and says nothing of linearizable reads where there
/// were none.
#[test]
fn the_window_is_the_worst_lag() {
    let told = holds(&["window", "--seconds", "3", "--protocol", "raft"]);
    let runs = told["data"].as_array().expect("runs");
    let rows = runs.iter().flat_map(|run| run["rows"].as_array().expect("rows"));
    let worst = rows.map(|row| number(&row["staleness"]["behind_ms"][3])).fold(0.0, f64::max);
    let [healthy, faulty] = [0, 1].map(|run| number(&runs[run]["settled_ms"]));
    assert!(
        faulty > healthy && runs[1]["cuts"] == 4,
        "the last cut delays the convergence: {faulty} ms"
    );
    assert!(
        found(&told).starts_with(&format!("reads were up to {worst:.0} ms behind")),
        "{}",
        found(&told)
    );
    assert!(found(&told).ends_with("No linearizable read was stale."));
    let told = holds(&["window", "--seconds", "1", "--protocol", "causal"]);
    assert!(!found(&told).contains("linearizable"), "{}", found(&told));
}

/// Simulates a year whose faults do not overlap: there is always a majority, and no outage is
/// longer than a few elections.
fn has_short_outages(arguments: &[&str], broken_machines: u64) {
    let told = holds(&[&["nines", "--years", "1"], arguments].concat());
    let year = &told["data"]["years"][0];
    assert!(year["causes"]["machine"] == broken_machines && year["down_skipped"] == 0.0, "{year}");
    let outages = year["outages"].as_array().expect("outages");
    assert!(!outages.is_empty() && outages.iter().all(|seconds| number(seconds) < 10.0), "{year}");
}

/// A pause does not reach into the failure of another machine, which is days later.
#[test]
fn faults_that_are_days_apart_do_not_overlap() {
    let rates = ["crash=0", "upgrade=0", "cut=0", "common=0", "pause=10", "machine=10"];
    let mut arguments = vec!["--seed", "4"];
    arguments.extend(rates.into_iter().flat_map(|rate| ["--rate", rate]));
    has_short_outages(&arguments, 16);
}

/// At the usual rates, seed 4 pauses one follower for 4.2 s, and 28 hours later breaks the machine
/// of the other for 8 hours.
#[test]
#[ignore = "long run: just prove"]
fn faults_that_are_hours_apart_do_not_overlap() {
    has_short_outages(&["--seed", "4"], 5);
}

/// Downtime is skipped only without a majority: while a broken machine leaves one of two members,
/// but not two of three.
#[test]
fn only_time_without_a_majority_is_skipped() {
    let year = |members: &str| {
        let rates = ["crash=0", "upgrade=0", "pause=0", "cut=0", "common=0", "machine=3"];
        let mut arguments = vec!["nines", "--years", "1", "--members", members];
        arguments.extend(rates.into_iter().flat_map(|rate| ["--rate", rate]));
        holds(&arguments)["data"]["years"][0].clone()
    };
    let (two, three) = (year("2"), year("3"));
    let (faults, skipped) = (number(&two["causes"]["machine"]), number(&two["down_skipped"]));
    assert!(skipped > 1790.0 * faults, "each lasts half an hour at least: {two}");
    assert!(
        (0.0..number(&two["simulated"])).contains(&(number(&two["down"]["machine"]) - skipped)),
        "{two}"
    );
    assert!(number(&three["causes"]["machine"]) > 0.0 && three["down_skipped"] == 0.0, "{three}");
}

/// The wrong ways sell a seat twice, which is what is claimed of them.
#[test]
fn tickets_are_sold_once() {
    let told = holds(&["tickets", "--seats", "60", "--seeds", "5", "--way", "third-party"]);
    assert_eq!(told["data"]["ways"][0]["large"]["customers"], 60);
    let told = holds(&["tickets", "--seats", "60", "--way", "weak-read"]);
    let sales =
        told["data"]["ways"][0]["first_sold_twice"]["twice"].as_array().expect("sales").clone();
    assert!(sales.len() > 1 && sales.iter().all(|sale| sale["seat"] == sales[0]["seat"]));
}

/// Stamps cost the sender about 2^bits hashes and the server one, and neither guessing nor copying
/// avoids the price.
#[test]
fn stamps_limit_a_spammer() {
    let told = holds(&["spam", "--bits", "8", "--budget", "51200"]);
    let runs = told["data"]["runs"].as_array().expect("runs");
    let [free, paying, guessing, copying] = &runs[..] else { panic!("four runs: {told}") };
    assert!(free["spammer"]["accepted"] == 10_000 && free["server_hashes"] == 0, "{free}");
    // 200 stamps are expected for the budget, and 39 lucky guesses. The bounds are four standard
    // deviations.
    assert!((143.0..257.0).contains(&number(&paying["spammer"]["accepted"])), "{paying}");
    assert!((14.0..64.0).contains(&number(&guessing["spammer"]["accepted"])), "{guessing}");
    assert_eq!(copying["spammer"]["accepted"], 1);
    for run in [paying, guessing, copying] {
        assert_eq!(run["user"]["accepted"], 10);
        assert_eq!(number(&run["server_hashes"]), number(&run["spammer"]["sent"]) + 10.0);
    }
    assert_eq!(
        experiment(&["spam", "--bits", "2"]).status.code(),
        Some(1),
        "such cheap stamps stop no spam"
    );
}

/// Independent slots gain nothing on a healthy network, and save time and bytes when messages
/// overtake each other.
#[test]
fn independent_slots_help_against_reordering() {
    let told = holds(&["slots", "--seeds", "2"]);
    let ratio = |row: usize, field: &str| {
        let row = &told["data"]["rows"][row];
        number(&row["multipaxos"][field]) / number(&row["raft"][field])
    };
    assert!((0.95..1.05).contains(&ratio(0, "mean_ms")), "{told}");
    assert!(ratio(1, "mean_ms") < 0.95 && ratio(1, "bytes") < 1.0, "{told}");
    assert!(found(&told).contains("With lost messages"), "{}", found(&told));
}

/// What cannot be run is refused by a sentence that names what is possible.
#[test]
fn bad_input_is_named() {
    for (arguments, why) in [
        (&["cap", "--members", "6"][..], "5, 7 or 9"),
        (&["cap", "--protocol", "zab"], "one of raft"),
        (&["cap", "--real", "--protocol", "zab"], "zab"),
        (&["flp", "--replicas", "2"], "3 to 15"),
        (&["nines", "--rate", "flood=3"], "crash, upgrade"),
        (&["nines", "--rate", "crash=often"], "0 to 10000"),
        (&["nines", "--history", "/nowhere/at/all"], "/nowhere/at/all"),
        (&["tickets", "--way", "luck"], "ask-the-other"),
        (&["tickets", "--seats", "0"], "1 to"),
        (&["window", "--protocol", "luck"], "one of raft"),
        (&["agreement", "--seconds", "0"], "1 to 600"),
        (&["spam", "--bits", "21"], "1 to 20"),
        (&["spam", "--budget", "0"], "1 to 100000000"),
        (&["slots", "--loss", "0"], "1 to 20"),
        (&["slots", "--seeds", "0"], "1 to 1000"),
        (&["slots", "--seed", "18446744073709551615"], "2^64"),
        (&["tickets", "--seed", "18446744073709551615"], "2^64"),
    ] {
        let output = experiment(arguments);
        let said = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.code() == Some(2) && said.contains(why), "{arguments:?}: {said}");
    }
}

/// A recorded run has its nines, too; and what a file holds stays text on the page.
#[test]
fn recorded_runs_are_counted() {
    let folder = tempfile::tempdir().expect("a folder");
    let path = folder.path().join("<b>run & co.json").display().to_string();
    let line = |n: u64| {
        format!(
            "{{\"process\":1,\"f\":\"write\",\"key\":\"k\",\"value\":{n},\"start\":{},\"end\":{}}}\n",
            n * 1_000_000,
            n * 1_000_000 + 500
        )
    };
    std::fs::write(&path, (0..50).map(line).collect::<String>()).expect("a file");
    let told = holds(&["nines", "--history", &path]);
    assert_eq!(
        (told["data"]["requests"].as_u64(), told["data"]["failed"].as_u64()),
        (Some(50), Some(0))
    );
    let page = folder.path().join("page.html").display().to_string();
    assert!(experiment(&["nines", "--history", &path, "--html", &page]).status.success());
    assert!(!std::fs::read_to_string(page).expect("a page").contains("<b>run"));
}

/// The experiments with real members run, and judge each level.
#[test]
fn real_members_fall_apart() {
    let output = experiment(&["agreement", "--real", "--operations", "1500"]);
    let said = String::from_utf8_lossy(&output.stderr);
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(text.contains("linearizable") && text.contains("causal"), "{said}{text}");
}
