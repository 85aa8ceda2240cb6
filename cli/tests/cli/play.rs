//! The playground in a real browser, and its server's guards.

mod course;
mod games;

use std::fs;
use std::process::{Command, Output};

use serde_json::json;

use crate::common::browser::Browser;
use crate::common::{Client, Process, SYNOD, eventually, installed_or_skip};

/// A running `synod play`.
struct Playground {
    _process: Process,
    address: String,
}

impl Playground {
    fn start() -> Playground {
        Playground::start_with("")
    }

    /// With the name of a lesson, or the options of a simulated run.
    fn start_with(run: &str) -> Playground {
        let mut command = Command::new(SYNOD);
        let command = command.args(["play", "--port", "0"]).args(run.split_whitespace());
        let mut process = Process::piped(command);
        let address = eventually("it prints its address", || {
            let line = process.line();
            let address = line.split_whitespace().find(|word| word.starts_with("http://"))?;
            Some(address.trim_end_matches('/').to_owned())
        });
        Playground { _process: process, address }
    }

    fn client(&self) -> Client {
        Client::at(
            self.address.rsplit(':').next().and_then(|port| port.parse().ok()).expect("a port"),
        )
    }
}

/// Runs `synod simulate script` on a file with this text.
fn simulate_script(protocol: &str, script: &str) -> Output {
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("game.trace");
    fs::write(&file, script).expect("a file");
    let output = Command::new(SYNOD)
        .args(["simulate", "script", "--protocol", protocol])
        .arg(&file)
        .output();
    output.expect("synod runs")
}

/// The digest that `synod simulate script` gives this script.
fn replayed(protocol: &str, script: &str) -> String {
    let output = simulate_script(protocol, script);
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{errors}");
    errors.split("trace hash ").nth(1).expect("a hash").trim().to_owned()
}

/// A playground, and a window of this size; `None` where there is no browser.
fn visit(width: u32, height: u32) -> Option<(Playground, Browser)> {
    if !installed_or_skip("chromium", "--version") {
        return None;
    }
    Some((Playground::start(), Browser::start(width, height)))
}

const SETTLED: &str = "queue.then(() => game.at === game.lines.length && !$('problem').textContent && !$('violation').textContent)";

/// The text of the first element that matches the selector, once the page is idle. A hidden element
/// has no text.
fn text_of(browser: &mut Browser, selector: &str) -> String {
    let element = format!("document.querySelector({})", json!(selector));
    let text = browser
        .eval(&format!("queue.then(() => {element}.offsetWidth ? {element}.textContent : '')"));
    text.as_str().expect("a text").trim().to_owned()
}

/// Does what "Open script" does after the user has chosen a file with this text.
fn open_file(browser: &mut Browser, script: &str) {
    browser.eval(&format!("openFile({}).then(() => true)", json!(script)));
}

/// A visitor finds the leader, cuts it off, sees the logs differ and agree again, goes back in
/// time, and passes the game on by its address; `synod simulate script` sees the same run.
#[test]
fn a_visitor_plays_with_raft() {
    let Some((playground, mut browser)) = visit(1400, 1000) else { return };
    browser.open(&playground.address);
    browser.until("Boolean(stage.frame)");
    browser.click("#sandbox", "");
    browser.until("queue.then(() => !game.lesson && stage.drawn.length > 0 && !stage.moving)");
    let leader = browser.eval("document.querySelector('.node.leads').dataset.id");
    let leader = leader.as_str().expect("a name").to_owned();
    let of = |selector: &str| format!("[data-id={leader}] {selector}");

    // A message is delivered by clicking on it.
    let first = browser.eval("(() => { const edge = $('stage').getBoundingClientRect(), it = stage.drawn[0]; return [it.flight.n, edge.left + it.x, edge.top + it.y]; })()");
    browser.click_at(&first[1], &first[2]);
    browser.click("#menu button", "Deliver");
    browser.until(SETTLED);
    assert_eq!(browser.eval("game.lines.at(-1).text"), json!(format!("deliver #{}", first[0])));
    assert_eq!(
        browser.eval(&format!("stage.frame.flights.some((it) => it.n === {})", first[0])),
        json!(false)
    );

    browser.click(&of("button"), "");
    browser.click("#menu button", "Cut off");
    browser.until(SETTLED);
    browser.until("stage.links.filter((it) => it.ways[0] && it.ways[1]).length === 4");
    browser.click(&of("button"), "");
    browser.click("#menu button", "Write…");
    browser.call("Input.insertText", json!({"text": "<b>lost</b>"}));
    browser.click("#menu button", "Write");
    browser.until(SETTLED);
    let other = format!(".node:not([data-id={leader}]) button");
    browser.eval("act('run 1s')");
    browser.until(SETTLED);
    browser.click(&other, "");
    browser.click("#menu button", "Write…");
    browser.call("Input.insertText", json!({"text": "kept"}));
    browser.click("#menu button", "Write");
    browser.eval("act('run 200ms')");
    browser.until(SETTLED);
    // What a user typed is text, and it is about to be lost: the others have decided something else
    // there.
    let doomed = format!(
        "[...document.querySelectorAll('{}')].map((it) => it.firstChild.data)",
        of(".doomed")
    );
    assert!(browser.eval(&doomed).as_array().expect("a list").contains(&json!("<b>lost</b>")));
    assert_eq!(
        browser.eval("document.querySelectorAll('#logs b, #requests span b').length"),
        json!(0)
    );

    let parted = browser.eval("game.at");
    browser.click("#heal", "");
    browser.eval("act('run 1s')");
    browser.until(SETTLED);
    assert_eq!(browser.eval("document.querySelectorAll('#logs .doomed').length"), json!(0));
    let logs = "new Set(stage.frame.nodes.map((node) => JSON.stringify(node.log.map((it) => [it.at, it.mark, it.text])))).size";
    assert_eq!(browser.eval(logs), json!(1), "the logs agree again");

    let (hash, address) = (browser.eval("stage.frame.hash"), browser.eval("location.href"));
    let script = browser.eval("write(game.lines)");
    assert_eq!(json!(replayed("raft", script.as_str().expect("a text"))), hash);
    for _ in 0..2 {
        browser.click("#back", "");
    }
    browser.until(&format!("queue.then(() => game.at === {parted})"));
    assert_ne!(browser.eval("stage.frame.hash"), hash);
    browser.open(address.as_str().expect("an address"));
    browser.until(&format!("stage.frame?.hash === {hash}"));
}

/// The command that a failed simulation ends with opens its run at the moment before the violation;
/// it can be watched to the end and backwards, and left for a game.
#[test]
fn a_failed_run_opens_before_its_violation() {
    if !installed_or_skip("chromium", "--version") {
        return;
    }
    // Fewer than one seed in a hundred fails; the search begins near one that does.
    let simulate = |first: u32| {
        let run = format!(
            "--protocol pbft --nodes 4 --liars 2 --seed {first} --seeds 25 --faults none --seconds 1"
        );
        Command::new(SYNOD).arg("simulate").args(run.split(' ')).output().expect("synod runs")
    };
    let failed = (250..2250).step_by(25).map(simulate).find(|output| !output.status.success());
    let output = failed.expect("two liars of four replicas break agreement");
    let said = String::from_utf8_lossy(&output.stderr);
    let command = said.split("synod play ").nth(1).expect("a command for the playground").trim();
    let playground = Playground::start_with(command);
    let mut browser = Browser::start(1400, 1000);
    browser.open(&playground.address);
    browser.until("stage.frame && game.at === game.lines.length - 1");
    assert_eq!(
        browser.eval("$('verdict').textContent"),
        json!("In the next step this run violates: agreement")
    );
    assert_eq!(browser.eval("$('evidence').textContent"), json!(""));
    assert_eq!(browser.eval("document.querySelectorAll('.node').length"), json!(4));
    assert_eq!(browser.eval("document.querySelectorAll('#logs .decided').length > 0"), json!(true));
    // What only a game can do is not offered.
    assert_eq!(browser.eval("document.querySelectorAll('.node button').length"), json!(0));
    assert_eq!(browser.eval("$('heal').offsetWidth"), json!(0));

    browser.click("#step", "");
    browser.until("queue.then(() => game.at === game.lines.length)");
    let evidence = browser.eval("$('evidence').textContent");
    let reported = String::from_utf8_lossy(&output.stdout);
    // The terminal's report wraps long lines.
    let reported = reported.split_whitespace().collect::<Vec<_>>().join(" ");
    assert!(
        evidence.as_str().is_some_and(|text| !text.is_empty() && reported.contains(text)),
        "{evidence}\n{reported}"
    );
    assert!(text_of(&mut browser, ".why p").starts_with("This step violates a property"));
    assert_eq!(browser.eval("$('step').disabled && $('run').disabled"), json!(true));
    for _ in 0..2 {
        browser.click("#back", "");
    }
    browser.until("queue.then(() => game.at === game.lines.length - 2)");
    // It runs to its end, and stops there.
    browser.eval("$('speed').value = 10");
    browser.click("#run", "");
    browser.until("game.at === game.lines.length && !game.running");

    browser.click("#new", "");
    browser.until("!game.film && document.querySelectorAll('.node button').length > 0");
    browser.until(SETTLED);
    browser.click("#rerun", "");
    browser.until("queue.then(() => game.film && game.at === game.lines.length - 1)");
}

/// A counter-example in the format of the search: the old leader n1 serves a stale read.
const STALE_READ: &str = "\
# protocol: raft
# A stale read.
cluster 3 election_timeout=1s election_jitter=0s heartbeat=500ms clock_drift_max=0s lease_reads=on mutant=lease-by-old-clock
timeout n1
settle
timeout n1
settle

# <b>n2</b> replaces n1.
partition n1 / n2 n3
timeout n2
settle
submit n2 a
settle

# A client reads at n1.
read n1
";

/// An opened counter-example selects its protocol, names its mutant, and shows its comments. The
/// violation is shown on the violating step only.
#[test]
fn a_counter_example_explains_itself() {
    let Some((playground, mut browser)) = visit(1280, 800) else { return };
    browser.open(&format!("{}/#protocol=pbft", playground.address));
    browser.until("stage.frame && game.protocol === 'pbft'");
    open_file(&mut browser, STALE_READ);
    assert_eq!(browser.eval("$('protocol').value"), json!("raft"));
    let violation = text_of(&mut browser, "#violation");
    assert!(violation.contains("linearizable reads is violated"), "{violation}");
    assert_eq!(text_of(&mut browser, "#comment"), "A client reads at n1.");
    browser.click("#steps [aria-current] button", "Why?");
    let why = text_of(&mut browser, ".why");
    assert!(
        why.starts_with("This step violates a property") && !why.contains("it is linearizable"),
        "{why}"
    );

    browser.click("#back", "");
    assert_eq!(text_of(&mut browser, "#violation"), "");
    assert_eq!(text_of(&mut browser, "#problem"), "");
    assert_eq!(text_of(&mut browser, "#comment"), "<b>n2</b> replaces n1.");
    browser.click("#step", "");
    assert_eq!(text_of(&mut browser, "#violation"), violation);
    browser.click("#first", "");
    assert_eq!(text_of(&mut browser, "#comment"), "A stale read.");
    assert!(text_of(&mut browser, "#mutant").contains("lease-by-old-clock"));

    // Stopping a run keeps the rest of the script.
    let length = browser.eval("game.lines.length");
    browser.eval(
        "(() => { const running = run(); stop(); return running.then(() => queue).then(() => true); })()",
    );
    assert_eq!(browser.eval("game.lines.length"), length);

    browser.click("#new", "");
    assert_eq!(text_of(&mut browser, "#mutant"), "");
    assert_eq!(text_of(&mut browser, "#comment"), "");
}

/// Only an error in the `cluster` line of a file suggests that the wrong protocol is selected.
#[test]
fn a_file_for_another_protocol_gets_a_hint() {
    let Some((playground, mut browser)) = visit(1280, 800) else { return };
    browser.open(&format!("{}/#protocol=pbft", playground.address));
    browser.until("stage.frame && game.protocol === 'pbft'");
    open_file(&mut browser, "cluster 4 append_bytes_max=1\n");
    let problem = text_of(&mut browser, "#problem");
    assert!(
        problem.contains("no such option") && problem.contains("selected protocol, pbft"),
        "{problem}"
    );
    open_file(&mut browser, "cluster 4\njump\n");
    let problem = text_of(&mut browser, "#problem");
    assert!(problem.contains("`jump`") && !problem.contains("selected protocol"), "{problem}");
}

/// A byte order mark and CRLF line ends change neither the output nor the trace hash.
#[test]
fn a_script_from_windows_is_replayed() {
    let script = "# An election.\ncluster 3\n\ntimeout n1\nsettle\n";
    let clean = simulate_script("raft", script);
    assert!(clean.status.success(), "{clean:?}");
    let from_windows = format!("\u{feff}{}", script.replace('\n', "\r\n"));
    assert_eq!(simulate_script("raft", &from_windows), clean);
}

#[test]
fn a_script_without_commands_is_refused() {
    for script in ["", "\u{feff}\r\n", "# Only a comment.\n"] {
        let output = simulate_script("raft", script);
        let errors = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(2), "{script:?}: {errors}");
        assert!(errors.contains("game.trace: the script has no commands"), "{script:?}: {errors}");
    }
}

/// One story of each protocol comes to its end, with the digest of `synod simulate script`.
#[test]
fn every_protocol_tells_a_story() {
    let Some((playground, mut browser)) = visit(500, 900) else { return };
    let stories = [
        "raft/figure-8",
        "multipaxos/gap",
        "paxos/duel",
        "pbft/four-generals",
        "primary-backup/blocked",
        "causal/two-cinemas",
        "pow/reorganisation",
    ];
    for story in stories {
        browser.open(&format!("{}/#lesson={story}&at=100000", playground.address));
        browser.until(&format!(
            "stage.frame && game.lesson?.story === {story:?} && game.at === game.lines.length"
        ));
        let script = browser.eval("game.lines.map((line) => line.text).join('\\n')");
        let protocol = story.split('/').next().expect("a protocol");
        let hash = browser.eval("stage.frame.hash");
        assert_eq!(json!(replayed(protocol, script.as_str().expect("a text"))), hash, "{story}");
        browser.click("#reveal", "");
        assert_ne!(browser.eval("$('answer').textContent"), json!(""));
        // Nothing is wider than the screen.
        assert_eq!(
            browser.eval("document.documentElement.scrollWidth <= 500"),
            json!(true),
            "{story}"
        );
    }
}

/// The server answers its own page alone, and says what is wrong with a request.
#[test]
fn the_server_guards_itself() {
    let playground = Playground::start();
    let page = playground.client().get("/").expect("a response");
    assert_eq!(page.status, 200);
    let page = page.text();
    assert!(page.len() < 300_000, "the page has {} bytes", page.len());
    assert!(!page.contains("src=\"") && !page.contains("@import"), "the page loads something");
    for (header, value, status) in
        [("Host", "rebound.example", 421), ("Origin", "http://other.example", 403)]
    {
        let response = playground.client().with_header(header, value).get("/");
        assert_eq!(response.expect("a response").status, status, "{header}");
    }
    let post = |body: &str| playground.client().post("/play", body).expect("a response");
    for (body, status, word) in [
        ("{", 400, "EOF"),
        (r#"{"protocol": "zab", "script": ""}"#, 400, "`zab`"),
        (r#"{"protocol": "raft"}"#, 400, "`script`"),
        (r#"{"protocol": "raft", "script": "cluster 3\njump"}"#, 200, "`jump` is not a command"),
        (
            r#"{"protocol": "raft", "script": "cluster 3\nrun 100000s"}"#,
            200,
            "the script is too long",
        ),
        (r#"{"protocol": "raft", "script": "cluster 3\nliar n1"}"#, 200, "tolerates no liars"),
    ] {
        let answer = post(body);
        assert!(
            answer.status == status && answer.text().contains(word),
            "{body}: {}",
            answer.text()
        );
    }
    let long =
        format!(r#"{{"protocol": "raft", "script": "cluster 3\n{}"}}"#, "step\\n".repeat(6_000));
    assert!(post(&long).text().contains("at most 5000 commands"));
    let wide = format!(
        r#"{{"protocol": "raft", "script": "cluster 3\nsubmit n1 {}"}}"#,
        "x".repeat(2_000)
    );
    assert!(post(&wide).text().contains("at most 1000 bytes"));
}

/// The site is small and needs no server. The tour leads to its lessons, and each ends with the
/// native trace hash.
#[test]
#[ignore = "long run: just prove"]
fn the_static_site_plays_every_lesson() {
    let site = tempfile::tempdir().expect("a directory");
    let build = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../lab/play/site"))
        .arg(SYNOD)
        .arg(site.path())
        .status();
    assert!(build.expect("the script starts").success());
    let bytes: u64 = fs::read_dir(&site)
        .expect("files")
        .flatten()
        .map(|file| file.metadata().expect("a size").len())
        .sum();
    assert!(bytes < 5_000_000, "{bytes} bytes");

    let mut browser = Browser::start(1400, 900);
    browser.call("Network.enable", json!({}));
    browser.open(&format!("file://{}/index.html", site.path().display()));
    let linked = browser.eval(
        "[...document.querySelectorAll('a[href^=\"play.html#lesson=\"]')].map((it) => it.hash.split('=')[1])",
    );
    browser.click("a[href='play.html#lesson=flp']", "");
    browser.until("document.getElementById('course-title')?.textContent.startsWith('FLP')");
    assert_eq!(
        browser.eval(&format!(
            "{linked}.filter((story) => !lessons().some((it) => it.story === story))"
        )),
        json!([])
    );

    let lessons = browser.eval("lessons()");
    let lessons = lessons.as_array().expect("lessons");
    // Some lessons end with a violation, for which `synod simulate script` prints no hash. The
    // server gives one.
    let playground = Playground::start();
    for lesson in lessons {
        let story = &lesson["story"];
        let script = browser.eval(&format!("fetch('story/' + {story}).then((it) => it.text())"));
        let request = json!({"protocol": lesson["protocol"], "script": script}).to_string();
        let response = playground.client().post("/play", request.as_str()).expect("a response");
        let played: serde_json::Value = serde_json::from_str(&response.text()).expect("JSON");
        let last_frame =
            played["frames"].as_array().and_then(|frames| frames.last()).expect("a frame");
        let native = last_frame["hash"].as_str().expect("a hash");
        let shown = browser.eval(&format!(
            "learn({story}, Infinity).then(() => [$('problem').textContent, $('hash').textContent])"
        ));
        assert_eq!(shown, json!(["", format!("Trace hash {native}")]), "{story}");
    }
    games::save_and_open_each_protocol(
        &mut browser,
        &format!("file://{}/play.html", site.path().display()),
    );
    games::open_bad_files(&mut browser);
    let mut requests =
        browser.events.iter().filter_map(|event| event["params"]["request"]["url"].as_str());
    assert_eq!(requests.find(|url| url.starts_with("http")), None);
    println!("{} lessons have their native hashes; the site has {bytes} bytes", lessons.len());
}
