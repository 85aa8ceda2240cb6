//! The commands that a newcomer copies work as printed: those of the start and tour pages, and the demo's hints.

use std::path::Path;
use std::process::{Command, Stdio};

use synod_member::protocol::PROTOCOLS;
use tempfile::TempDir;

use crate::common::{Process, SYNOD, eventually, free_ports, installed_or_skip, quiet, until};

/// A user's terminals: an empty directory, `synod` on the PATH, and at most one cluster.
struct Shell {
    server: Option<Process>,
    endpoints: String,
    directory: TempDir,
}

impl Shell {
    fn new() -> Shell {
        Shell { server: None, endpoints: String::new(), directory: tempfile::tempdir().expect("a directory") }
    }

    fn command(&self, line: &str) -> Command {
        let programs = Path::new(SYNOD).parent().expect("a directory").display();
        let mut command = Command::new("sh");
        command.args(["-c", line]).current_dir(&self.directory).env("XDG_DATA_HOME", self.directory.path());
        command.env("PATH", format!("{programs}:{}", std::env::var("PATH").expect("a PATH")));
        command.envs((!self.endpoints.is_empty()).then_some(("ETCDCTL_ENDPOINTS", &self.endpoints)));
        quiet(&mut command);
        command
    }

    /// Runs a line that must succeed, and returns its output. A comment `# prints TEXT` is checked.
    fn run(&self, line: &str) -> String {
        let output = self.command(line).output().expect("a shell");
        let text = String::from_utf8_lossy(&output.stdout).into_owned();
        assert!(output.status.success(), "{line}: {text}{}", String::from_utf8_lossy(&output.stderr));
        assert!(
            line.split_once("# prints ").is_none_or(|(_, expected)| text.contains(expected)),
            "{line}: {text}"
        );
        text
    }

    fn run_until_it_prints(&self, line: &str, expected: &str) {
        until(line, || {
            String::from_utf8_lossy(&self.command(line).output().expect("a shell").stdout).contains(expected)
        });
    }

    /// Replaces the cluster by a demo, and returns the lines of its greeting.
    fn demo(&mut self, line: &str) -> Vec<String> {
        self.server = None;
        let mut demo = Process::piped(&mut self.command(&format!("exec {line}")));
        let greeting: Vec<String> = std::iter::repeat_with(|| demo.line())
            .take_while(|line| !line.starts_with("Ctrl-C stops"))
            .collect();
        self.endpoints = after(&greeting, "export ETCDCTL_ENDPOINTS=").to_owned();
        self.server = Some(demo);
        greeting
    }

    /// Replaces the cluster by one member.
    fn serve(&mut self, line: &str) {
        let urls: Vec<String> = free_ports(2).iter().map(|port| format!("http://127.0.0.1:{port}")).collect();
        let line = format!(
            "exec {line} --listen-client-urls {0} --advertise-client-urls {0} --listen-peer-urls {1}",
            urls[0], urls[1]
        );
        self.server = Some(Process::start(self.command(&line).stderr(Stdio::null())));
        self.endpoints.clone_from(&urls[0]);
        self.run_until_it_prints("synod get any && echo serving", "serving");
    }
}

fn after<'a>(lines: &'a [String], mark: &str) -> &'a str {
    lines.iter().find_map(|line| line.split_once(mark)).expect(mark).1
}

/// The lines of a page's `sh` blocks.
fn commands(page: &str) -> Vec<&str> {
    let blocks = page.split("```").filter_map(|block| block.strip_prefix("sh\n"));
    let lines: Vec<&str> = blocks.flat_map(str::lines).collect();
    assert!(!lines.is_empty(), "the page has commands");
    lines
}

/// Only the ports differ from the page.
#[test]
fn the_start_page_works() {
    let mut shell = Shell::new();
    for line in commands(include_str!("../../../docs/start.md")) {
        match line.split(' ').nth(1) {
            Some("demo") => drop(shell.demo(&format!("{line} --any-ports"))),
            Some("serve") => shell.serve(line),
            _ => drop(shell.run(line)),
        }
    }
}

/// The page's commands succeed, and its table has the tour's stops in order, with the same terms and commands.
#[test]
fn the_tour_page_works() {
    let page = include_str!("../../../docs/tour.md");
    let shell = Shell::new();
    let outputs: Vec<String> = commands(page).into_iter().map(|line| shell.run(line)).collect();
    let mut stops = String::new();
    for row in page.lines().filter(|line| line.contains("| `synod tour ")) {
        let cells: Vec<String> =
            row.split(" | ").map(|cell| cell.trim_matches(['|', ' ', '`']).replace("\\|", "|")).collect();
        let [_, chinese, _, stop, deeper] = &cells[..] else { panic!("five cells: {row}") };
        let text = shell.run(stop);
        assert!(text.contains(chinese) && text.contains(&format!("More: {deeper}\n")), "{row}\n{text}");
        shell.run(deeper);
        stops += &text;
    }
    assert_eq!(stops, outputs[0]);
    let html = std::fs::read_to_string(shell.directory.path().join("tour.html")).expect("the page");
    assert_eq!(html.matches("<figure>").count(), stops.matches("More: ").count());
}

/// Under every protocol each hint works, and the one with `--lose` starts the same cluster again.
#[test]
fn the_hints_of_the_demo_work() {
    if !installed_or_skip("etcdctl", "version") {
        return;
    }
    for protocol in PROTOCOLS.iter().map(|served| served.row.name) {
        let mut shell = Shell::new();
        let flags = if protocol == "pow" { "--block-spacing 250ms" } else { "" };
        let greeting = shell
            .demo(&format!("synod demo --protocol {protocol} {flags} --data-dir \"it's here\" --any-ports"));
        let mut proxy = None;
        for hint in greeting
            .iter()
            .skip_while(|line| !line.starts_with("Try"))
            .filter_map(|line| line.strip_prefix("  "))
        {
            if let Some(line) = hint.strip_suffix(" &") {
                proxy = Some(Process::start(shell.command(line).stderr(Stdio::null())));
            } else if hint.contains(" get ") {
                shell.run_until_it_prints(hint, "hello");
            } else if hint.contains(" watch ") {
                let _watch = Process::start(&mut shell.command(&format!("{hint} >events")));
                shell.run_until_it_prints("synod put gate open; cat events", "open");
            } else {
                shell.run(hint);
            }
        }
        assert_eq!(proxy.is_some(), protocol == "pbft");
        shell.run(after(&greeting, "what it promises: "));
        let again = shell.demo(after(&greeting, "Ctrl-C, then "));
        assert_eq!(after(&again, "Ctrl-C, then "), after(&greeting, "Ctrl-C, then "));
        shell.run_until_it_prints("synod get greeting --consistency eventual", "hello");
    }
}

/// The demo ends with the error of any member, also while the first one runs.
#[test]
fn the_demo_reports_a_member_that_fails() {
    let script = "mkdir data; touch data/m2; timeout 60 synod demo --data-dir data --any-ports";
    let output = Shell::new().command(script).output().unwrap();
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    assert!(String::from_utf8_lossy(&output.stderr).contains("data/m2"), "{output:?}");
}

/// An experiment that would take days prints its claim and its computed tables, and then its progress, also into a pipe.
#[test]
fn a_long_experiment_is_not_silent() {
    let shell = Shell::new();
    let mut nines = Process::piped(&mut shell.command("exec synod nines --years 100000 2>&1"));
    assert_eq!(nines.line(), "Nines");
    for expected in ["99.999 %", "/100000 years"] {
        eventually(expected, || nines.line().contains(expected).then_some(()));
    }
}
