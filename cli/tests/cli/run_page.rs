//! The page of a simulated run, in a real browser.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use serde_json::{Value, json};
use synod_core::{NodeId, Time};
use synod_sim::diagram::{RecordedRun, page};
use synod_sim::faults::FaultSet;
use synod_sim::swarm::RunOptions;
use synod_sim::trace::{Filter, Recorder, TraceEvent, TraceKind};
use synod_store_sim::protocols;

use crate::common::browser::Browser;
use crate::common::{SYNOD, ended, installed_or_skip};

/// A browser that reports errors and requests; `None`, with a word, where there is none.
fn browser(width: u32, height: u32) -> Option<Browser> {
    if !installed_or_skip("chromium", "--version") {
        return None;
    }
    let mut browser = Browser::start(width, height);
    for domain in ["Page", "Runtime", "Log", "Network"] {
        browser.call(&format!("{domain}.enable"), json!({}));
    }
    Some(browser)
}

/// Records a run, and opens its page. Returns what the terminal has shown.
fn record(browser: &mut Browser, folder: &Path, arguments: &[&str]) -> String {
    let file = folder.join("run.html");
    let mut command = Command::new(SYNOD);
    command.arg("simulate").args(arguments).arg("--trace").arg(&file);
    let said = ended(&mut command).1;
    assert!(file.exists(), "{said}");
    open(browser, &file);
    said
}

fn open(browser: &mut Browser, file: &Path) {
    browser.open(&format!("file://{}", file.display()));
    browser.until(
        "location.protocol === 'file:' && document.readyState === 'complete' && pending === 0",
    );
}

fn text(browser: &mut Browser, selector: &str) -> String {
    let text = browser.eval(&format!("document.querySelector({selector:?}).textContent"));
    text.as_str().unwrap_or_default().to_owned()
}

fn press(browser: &mut Browser, key: &str) {
    for kind in ["keyDown", "keyUp"] {
        browser.call("Input.dispatchKeyEvent", json!({ "type": kind, "key": key }));
    }
}

/// Sets what the reader prefers.
fn prefer(browser: &mut Browser, name: &str, value: &str) {
    browser.call(
        "Emulation.setEmulatedMedia",
        json!({ "features": [{ "name": name, "value": value }] }),
    );
}

/// Nothing was loaded from elsewhere, and nothing went wrong.
fn is_at_peace(browser: &mut Browser) {
    browser.eval("1"); // Whatever was reported up to now has arrived.
    for event in &browser.events {
        let method = event["method"].as_str().unwrap_or_default();
        assert!(!["Runtime.exceptionThrown", "Log.entryAdded"].contains(&method), "{event}");
        let url = event["params"]["request"]["url"].as_str().unwrap_or("file:");
        assert!(["file:", "data:", "about:"].iter().any(|own| url.starts_with(own)), "{event}");
    }
}

/// Pairs of labels in the picture that cover one another.
const OVERLAPS: &str = "written.filter((a, i) => written.some((b, j) => i < j && a[0] < b[0] + b[2] && b[0] < a[0] + a[2] \
                        && a[1] < b[1] + b[3] && b[1] < a[1] + a[3])).length";

/// A run that passed: verdict and story come first, the buttons lead to elections and faults, where
/// single events can be read, and no label covers another one at any scale.
#[test]
fn a_run_is_told_and_drawn() {
    let Some(mut browser) = browser(1400, 900) else { return };
    let folder = tempfile::tempdir().expect("a folder");
    prefer(&mut browser, "prefers-reduced-motion", "reduce");
    let run = ["--seed", "12", "--nodes", "5", "--seconds", "15", "--faults=-members"];
    record(&mut browser, folder.path(), &run);
    assert_eq!(text(&mut browser, "h1"), "Passed: the cluster kept every promise of raft.");
    let lines =
        browser.eval("document.querySelectorAll('#story li').length").as_u64().expect("a number");
    assert!((5..=10).contains(&lines), "{lines} lines");
    let story = text(&mut browser, "#story");
    assert!(
        ["The leader changed", "without a leader", "fault"].iter().all(|word| story.contains(word)),
        "{story}"
    );

    for jump in ["election", "fault", "election"] {
        browser.click(&format!("[data-to={jump}] [data-by='1']"), "");
        browser.until("pending === 0 && isNear()");
        let told = text(&mut browser, "#chosen");
        assert!(
            told.contains(if jump == "election" { "is the leader in term" } else { " s, " }),
            "{jump}: {told}"
        );
        assert!(browser.eval("written.length").as_u64() > Some(10), "events have names");
        assert_eq!(browser.eval(OVERLAPS), 0);
    }
    // The keys do the same, and step from one event to the next.
    browser.eval("picture.focus()");
    let before = text(&mut browser, "#chosen");
    press(&mut browser, "ArrowRight");
    assert_ne!(text(&mut browser, "#chosen"), before);
    for width in [1400, 500] {
        let size =
            json!({ "width": width, "height": 900, "deviceScaleFactor": 1, "mobile": false });
        browser.call("Emulation.setDeviceMetricsOverride", size);
        for part in [1.0, 0.3, 0.1, 0.03, 0.01, 0.001, 0.000_1] {
            browser.eval(&format!("look(END * .4, END * {part})"));
            browser.until("pending === 0");
            assert_eq!(browser.eval(OVERLAPS), 0, "{part} of the run on {width} pixels");
        }
        assert_eq!(
            browser.eval("document.documentElement.scrollWidth <= innerWidth"),
            true,
            "{width}"
        );
    }
    is_at_peace(&mut browser);
}

/// The terminal and the page count the same faults, also with a liar and with corrupted packets.
#[test]
fn faults_are_counted_as_in_the_terminal() {
    let Some(mut browser) = browser(1400, 900) else { return };
    let folder = tempfile::tempdir().expect("a folder");
    let mut runs = (2..30).map(|seed| {
        let run = format!(
            "--protocol pbft --nodes 4 --liars 1 --seed {seed} --seconds 1 --faults corrupt,kill"
        );
        record(&mut browser, folder.path(), &run.split(' ').collect::<Vec<_>>())
    });
    let said = runs.find(|said| said.contains("corrupted")).expect("a seed corrupts packets");
    let count = said.split("injected ").nth(1).and_then(|rest| rest.split(' ').next());
    let story = text(&mut browser, "#story");
    assert!(story.contains(&format!(".{} fault", count.expect("a count"))), "{said}\n{story}");
    assert!(story.contains("byzantine"), "{story}");
}

/// A run that failed says so first, with the evidence, and leads to the moment. More replicas lie
/// than PBFT tolerates.
#[test]
fn a_failure_is_told_first() {
    let Some(mut browser) = browser(1400, 900) else { return };
    let folder = tempfile::tempdir().expect("a folder");
    let wishes = RunOptions {
        nodes: Some(4),
        liars: Some(2),
        faults: FaultSet::NONE,
        safety: Duration::from_secs(1),
        ..RunOptions::default()
    };
    // The command would go on to look for the smallest failure.
    let pbft = protocols::find("pbft").expect("a protocol");
    let run = |seed| pbft.run(seed, &wishes, Recorder::recording()).expect("it runs");
    // Few seeds fail; the search begins near one that does.
    let failed = (250..2250).map(run).find(|outcome| outcome.violation.is_some());
    let outcome = failed.expect("two liars of four replicas break agreement");
    let run = RecordedRun {
        protocol: "pbft",
        command: "synod simulate",
        term: pbft.term_names(),
        violation: outcome.violation.as_ref(),
        happenings: &outcome.happenings,
    };
    let file = folder.path().join("run.html");
    std::fs::write(&file, page(&run, &Filter::default())).expect("a file");
    open(&mut browser, &file);
    let (verdict, evidence) = (text(&mut browser, "h1"), text(&mut browser, "#evidence"));
    assert!(verdict.starts_with("Failed after ") && !evidence.is_empty(), "{verdict} {evidence}");
    browser.click("button", "Violation");
    browser.until("document.querySelector('#chosen').textContent.includes('is violated')");
    is_at_peace(&mut browser);
}

/// What comes from a run or a command line is text, wherever the page shows it.
#[test]
fn texts_stay_texts() {
    let Some(mut browser) = browser(1400, 900) else { return };
    let folder = tempfile::tempdir().expect("a folder");
    let hostile = "</script><img src=x onerror=\"document.title='taken'\"> & {{data}} \u{2028}";
    let happenings: Vec<TraceEvent> = (0..3)
        .map(|n| TraceEvent {
            at: Time(n),
            node: Some(NodeId(1)),
            what: TraceKind::Note(format!("{n} {hostile}")),
        })
        .collect();
    let run = RecordedRun {
        protocol: hostile,
        command: hostile,
        term: |term| format!("term {term}"),
        violation: None,
        happenings: &happenings,
    };
    let file = folder.path().join("run.html");
    std::fs::write(&file, page(&run, &Filter::default())).expect("a file");
    open(&mut browser, &file);
    assert_eq!(text(&mut browser, "#command"), hostile);
    assert_eq!(
        text(&mut browser, "#events li:nth-child(2) span:last-child"),
        format!("1 {hostile}")
    );
    assert_eq!(browser.eval("document.images.length"), 0);
    assert_ne!(browser.eval("document.title"), "taken");
    is_at_peace(&mut browser);
}

/// Texts have the contrast that WCAG asks for, 4.5 to 1, on light and on dark pages; everything
/// that can be used has a name.
#[test]
fn the_page_can_be_read_by_all() {
    const CONTRASTS: &str = "(() => {
        const parts = (colour) => colour.match(/[\\d.]+/g).map(Number);
        const light = (colour) => parts(colour).slice(0, 3).map((c) => c / 255).map((c) => c <= .04045 ? c / 12.92 : ((c + .055) / 1.055) ** 2.4)
            .reduce((sum, c, i) => sum + c * [.2126, .7152, .0722][i], 0);
        const ground = (element) => { for (let e = element; e; e = e.parentElement) { const c = getComputedStyle(e).backgroundColor; if ((parts(c)[3] ?? 1) === 1) return c; } return 'rgb(255, 255, 255)'; };
        const bad = [];
        for (const element of document.querySelectorAll('body *')) {
            if (![...element.childNodes].some((node) => node.nodeType === 3 && node.data.trim()) || !element.offsetParent) continue;
            const [a, b] = [light(getComputedStyle(element).color), light(ground(element))];
            const ratio = (Math.max(a, b) + .05) / (Math.min(a, b) + .05);
            if (ratio < 4.5) bad.push(`${element.tagName} ${element.textContent.slice(0, 30)} ${ratio.toFixed(2)}`);
        }
        return bad;
    })()";
    const NAMELESS: &str = "[...document.querySelectorAll('button, input, canvas')].filter((it) => !it.getAttribute('aria-label') && !it.textContent.trim() \
                            && ![...it.labels ?? []].some((label) => label.textContent.trim())).length";
    let Some(mut browser) = browser(1400, 900) else { return };
    let folder = tempfile::tempdir().expect("a folder");
    record(&mut browser, folder.path(), &["--seed", "12", "--nodes", "3", "--seconds", "3"]);
    for scheme in ["light", "dark"] {
        prefer(&mut browser, "prefers-color-scheme", scheme);
        browser.eval("pick(5, true)");
        browser.until("pending === 0");
        assert_eq!(browser.eval(CONTRASTS), json!([]), "{scheme}");
        assert_eq!(browser.eval(NAMELESS), 0);
    }
    assert!(
        matches!(browser.eval("picture.getAttribute('aria-label')"), Value::String(told) if told.contains("leader") || told.contains("leads"))
    );
}
