//! `synod tour`: its diagrams, its links to the playground, its terms, and the commands that it
//! recommends.

use std::collections::BTreeSet;
use std::io::Write as _;
use std::process::{Command, Output};
use std::sync::LazyLock;

use serde_json::{Value, json};

use crate::common::browser::Browser;
use crate::common::{Client, Process, SYNOD, eventually, installed_or_skip};

fn run(arguments: &[&str]) -> Output {
    Command::new(SYNOD).args(arguments).output().expect("synod runs")
}

/// The output of a command that must succeed.
fn printed(arguments: &[&str]) -> String {
    let output = run(arguments);
    assert!(output.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).expect("UTF-8")
}

/// The tour as a page. Writing it runs every experiment, so the tests share it.
static PAGE: LazyLock<String> = LazyLock::new(|| {
    let directory = tempfile::tempdir().expect("a directory");
    let path = directory.path().join("index.html").display().to_string();
    printed(&["tour", "--html", &path, "--playground", "play.html"]);
    std::fs::read_to_string(&path).expect("the page")
});

fn assert_fits(text: &str) {
    // The only wide characters of these texts are Chinese.
    let width = |line: &str| {
        line.chars().map(|letter| if letter >= '\u{2e80}' { 2 } else { 1 }).sum::<usize>()
    };
    for line in text.lines() {
        assert!(width(line) <= 100, "more than 100 columns: {line}");
    }
}

/// Asserts that a text has these parts in this order.
fn assert_in_order(text: &str, parts: &[&str]) {
    let mut rest = text;
    for part in parts {
        let Some((_, after)) = rest.split_once(part) else {
            panic!("`{part}` is missing or out of order:\n{text}")
        };
        rest = after;
    }
}

/// The tour, its help and its experiments fit 100 columns, and each experiment states its finding
/// first or last.
#[test]
fn the_tour_and_its_commands_fit_a_terminal() {
    let tour = printed(&["tour"]);
    assert_fits(&tour);
    let help = printed(&["tour", "--help"]);
    assert_fits(help.split_once("Topics:").expect("the list of topics").1);

    let recommended: BTreeSet<&str> =
        tour.lines().filter_map(|line| line.strip_prefix("   More: synod ")).collect();
    // The simulator's summary has tests of its own.
    let experiments: Vec<&str> =
        recommended.into_iter().filter(|line| !line.starts_with("simulate --")).collect();
    assert!(experiments.len() >= 12, "{experiments:?}");
    for line in experiments {
        let mut arguments: Vec<&str> = line.split(' ').collect();
        if arguments[1] == "nines" {
            // Fewer faults print the same tables sooner.
            arguments.extend(["--rate", "pause=2", "--rate", "upgrade=1"]);
        }
        let text = printed(&arguments);
        assert_fits(&text);
        let paragraphs: Vec<&str> =
            text.trim_end().split("\n\n").filter(|part| !part.starts_with('#')).collect();
        let first = paragraphs[0];
        let last = paragraphs[paragraphs.len() - 1];
        let has_finding = last.starts_with("The claim holds: ")
            || last.starts_with("In short: ")
            || first.contains("treason never won")
            || first.starts_with("An attacker with 20 % of the hashing power undid");
        assert!(has_finding, "{line}:\n{text}");
    }
}

/// The full reports of the papers, and a game that the traitors win, fit 100 columns too.
#[test]
fn long_accounts_of_the_generals_and_the_attack_fit_a_terminal() {
    assert_fits(&printed(&["simulate", "generals"]));
    assert_fits(&printed(&["simulate", "attack"]));
    let output =
        run(&["experiment", "generals", "--generals", "9", "--traitors", "3", "--seeds", "50"]);
    assert_eq!(output.status.code(), Some(1));
    assert_fits(&String::from_utf8_lossy(&output.stdout));
}

/// Each diagram shows the step of the protocol that decides its question, whatever the seed.
#[test]
fn diagrams_show_the_deciding_messages() {
    for seed in ["1", "2", "18446744073709551615"] {
        let stop = |topic| printed(&["tour", topic, "--seed", seed]);
        let adopted = [
            "Accept tea in ballot 1",
            "n3 crashes",
            "Promise: I accepted tea",
            "Accept tea in ballot 2",
        ];
        assert_in_order(&stop("paxos"), &adopted);
        let refused = [
            "my log ends at entry 1",
            "vote refused",
            "my log ends at entry 2",
            "n2 is the leader",
        ];
        assert_in_order(&stop("raft"), &refused);
        assert_in_order(
            &stop("log"),
            &["[no-op, x]", "[no-op, no-op]", "rejected", "[no-op, x, no-op]"],
        );
        assert_in_order(&stop("compaction"), &["InstallSnapshot", "n3 has applied 12 commands"]);
        assert_in_order(
            &stop("pbft"),
            &["A: Yes.", "PrePrepare", "(a lie)", "Prepare", "applies nothing"],
        );
        assert_in_order(
            &stop("generals"),
            &["(a lie)", "2 attack, 1 retreat: he attacks", "against the loyal"],
        );
        assert_in_order(
            &stop("pow"),
            &["honest #6", "the payment stands", "pay myself", "the payment is undone"],
        );
    }
}

/// The mark is under the read that breaks the level, and `synod check` accepts the marked history
/// as it is printed.
#[test]
fn histories_mark_the_offending_read() {
    for (topic, offender) in [("linearizable", "read(x,0)"), ("causal", "read(q,0)")] {
        let text = printed(&["tour", topic]);
        let lines: Vec<&str> = text.lines().collect();
        let marks: Vec<usize> =
            (0..lines.len()).filter(|number| lines[*number].contains('^')).collect();
        let [mark] = marks[..] else { panic!("only the control has an offending read:\n{text}") };
        assert_eq!(lines[mark].find('^'), lines[mark - 1].find(offender), "{text}");

        let first =
            lines[..mark].iter().rposition(|line| line.contains("P1: write")).expect("a history");
        let mut file = tempfile::NamedTempFile::new().expect("a file");
        file.write_all(lines[first..=mark].join("\n").as_bytes()).expect("it is written");
        let verdict = run(&["check", "--require", topic, &file.path().to_string_lossy()]);
        assert_eq!(verdict.status.code(), Some(1), "{verdict:?}");
    }
}

/// The values of all fields `name`, at any depth.
fn names(value: &Value) -> Vec<&str> {
    match value {
        Value::Array(items) => items.iter().flat_map(names).collect(),
        Value::Object(fields) => fields
            .get("name")
            .and_then(Value::as_str)
            .into_iter()
            .chain(fields.values().flat_map(names))
            .collect(),
        _ => Vec::new(),
    }
}

/// A stop links only to lessons that the playground has, and to none if no lesson has its topic.
#[test]
fn every_linked_lesson_exists() {
    let mut playground = Process::piped(Command::new(SYNOD).args(["play", "--port", "0"]));
    let port = eventually("it prints its address", || {
        let line = playground.line();
        let (_, rest) = line.split_once("http://127.0.0.1:")?;
        rest.split(|letter: char| !letter.is_ascii_digit()).next()?.parse::<u16>().ok()
    });
    let contents = Client::at(port).page("/contents").expect("the contents");
    let contents: Value = serde_json::from_str(&contents).expect("JSON");
    let lessons = names(&contents);

    let sections: Vec<&str> = PAGE.split("<section").skip(1).collect();
    assert!(sections.len() > 20, "{} stops", sections.len());
    let mut without_lesson = Vec::new();
    for section in &sections {
        let links: Vec<&str> = section.split("href=\"play.html#lesson=").skip(1).collect();
        for link in &links {
            let (lesson, _) = link.split_once('"').expect("the end of the link");
            assert!(lessons.contains(&lesson), "there is no lesson {lesson}: {lessons:?}");
        }
        if links.is_empty() {
            let (_, rest) = section.split_once("id=\"").expect("the stop's topic");
            without_lesson.extend(rest.split('"').next());
        }
    }
    assert_eq!(without_lesson, ["spam", "throughput", "nines"]);

    let directory = tempfile::tempdir().expect("a directory");
    let path = directory.path().join("log.html").display().to_string();
    printed(&["tour", "log", "--html", &path]);
    let page = std::fs::read_to_string(&path).expect("the page");
    assert!(page.contains("href=\"http://127.0.0.1:2400/#lesson=raft-log\""));
    assert!(printed(&["tour", "log"]).contains("Play: synod play raft-log\n"));

    // These topics have several lessons, and only one of them answers the stop's question.
    for (topic, lesson) in [
        ("paxos", "paxos-prepare"),
        ("raft", "raft-stale-candidate"),
        ("compaction", "raft-snapshot"),
        ("pbft", "pbft-quorum"),
        ("flp", "paxos-duel"),
        ("slots", "multipaxos-gaps"),
    ] {
        let section = sections.iter().find(|it| it.contains(&format!("id=\"{topic}\">")));
        assert!(section.expect(topic).contains(&format!("#lesson={lesson}\"")), "{topic}");
    }
}

/// On a phone and on a laptop, the page does not scroll sideways, and no label is cut off or too
/// small to read.
#[test]
fn the_pictures_are_readable() {
    if !installed_or_skip("chromium", "--version") {
        return;
    }
    let directory = tempfile::tempdir().expect("a directory");
    let path = directory.path().join("tour.html").display().to_string();
    std::fs::write(&path, &*PAGE).expect("the page is written");
    let unreadable = "[...document.querySelectorAll('svg text')].filter((text) => {
        const svg = text.ownerSVGElement, edge = svg.getBoundingClientRect(), box = text.getBoundingClientRect();
        const pixels = parseFloat(getComputedStyle(text).fontSize) * edge.width / svg.viewBox.baseVal.width;
        return text.textContent && (pixels < 11 || box.left < edge.left - 2 || box.right > edge.right + 2);
    }).map((text) => text.textContent)";
    for (width, height) in [(390, 844), (1280, 800)] {
        let mut browser = Browser::start(width, height);
        browser.call("Emulation.setScrollbarsHidden", json!({"hidden": true}));
        browser.open(&format!("file://{path}"));
        assert_eq!(browser.eval("document.querySelectorAll('svg text').length > 200"), json!(true));
        assert_eq!(browser.eval(unreadable), json!([]), "at {width} px");
        assert_eq!(browser.eval("document.documentElement.scrollWidth <= innerWidth"), json!(true));
    }
}

/// A term leads to the stop that explains it, and an unknown term to a suggestion.
#[test]
fn terms_are_found_or_suggested() {
    for (words, explanation) in [
        (&["basic", "paxos"][..], "12. Basic Paxos"),
        (&["Log-Compaction"], "snapshot"),
        (&["弱一致性"], "Weak consistency"),
        (&["严格一致性"], "strict"),
        (&["ＤｏＳ"], "denial"),
        (&["cap", "活锁"], "livelock"),
    ] {
        let text = printed(&[&["tour"], words].concat());
        assert!(text.contains(explanation), "{words:?}:\n{text}");
    }
    for (words, suggestion) in [
        (&["paxso"][..], "synod tour paxos"),
        (&["log", "compation"], "synod tour compaction"),
        (&["99"], "numbered 1 to"),
    ] {
        let output = run(&[&["tour"], words].concat());
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(
            output.status.code() == Some(2) && error.contains(suggestion),
            "{words:?}: {error}"
        );
        assert_fits(&error);
    }
}
