//! The first impression of the command line: help that says what a command does, clear errors,
//! colours only when wanted, and a live view that restores the terminal. The commands work with
//! etcd, too.

use std::io::{Read, Write};
use std::process::{Command, Stdio};

use rustix::pty::{grantpt, ptsname, unlockpt};
use rustix::termios::{Winsize, tcsetwinsize};
use synod_rig::Program;

use crate::common::{
    Cluster, PATIENCE, Process, SYNOD, ended, free_ports, installed_or_skip, synod,
};

const COMMANDS: [&str; 22] = [
    "demo",
    "check",
    "simulate",
    "contract",
    "keygen",
    "bench",
    "put",
    "get",
    "del",
    "txn",
    "watch",
    "lease",
    "compact",
    "lock",
    "elect",
    "status",
    "hashkv",
    "member",
    "snapshot",
    "top",
    "completions",
    "man",
];

/// The program describes itself, lists every command, and describes each.
#[test]
fn help_helps() {
    let (good, all) = synod(&["--help"]);
    assert!(good && all.starts_with("Run, break and prove consensus"), "{all}");
    for command in COMMANDS {
        assert!(all.contains(&format!("\n  {command} ")), "{command} is not in the list");
        let (good, help) = synod(&[command, "--help"]);
        let first = help.lines().next().unwrap_or_default();
        assert!(good && first.len() > 10 && first.contains(' '), "{command}: {help}");
        assert!(help.contains("Usage: synod "), "{command}: {help}");
    }
}

/// Each flag of `serve --help` is also in `help serve`, in the man page and in the completions.
#[test]
fn the_servers_flags_are_listed_everywhere() {
    let (_, help) = synod(&["serve", "--help"]);
    assert_eq!(synod(&["help", "serve"]).1.trim_end(), help.trim_end());
    let listed = help.lines().filter_map(|line| line.strip_prefix("  --")?.split(' ').next());
    let flags: Vec<&str> = listed.collect();
    assert!(flags.contains(&"listen-client-urls") && flags.contains(&"replication"), "{help}");

    let directory = tempfile::tempdir().expect("a directory");
    assert!(synod(&["man", &directory.path().to_string_lossy()]).0);
    let page = std::fs::read_to_string(directory.path().join("synod-serve.1")).expect("a page");
    let page = page.replace("\\-", "-");
    let (_, completions) = synod(&["completions", "fish"]);
    let of_serve = |line: &&str| line.contains("using_subcommand serve\"");
    let completions: String = completions.lines().filter(of_serve).collect();
    for flag in flags {
        assert!(page.contains(&format!("--{flag}\\fR")), "the man page lacks --{flag}");
        assert!(completions.contains(&format!(" -l {flag} ")), "the completions lack --{flag}");
    }
}

/// The experiments are listed under one command, to which their bare names lead.
#[test]
fn experiments_are_found_by_their_names() {
    let (_, commands) = synod(&["--help"]);
    let (_, experiments) = synod(&["experiment", "--help"]);
    assert!(commands.contains("\n  experiment "), "{commands}");
    for name in
        ["cap", "flp", "tickets", "nines", "agreement", "window", "slots", "spam", "generals"]
    {
        let line = format!("\n  {name} ");
        assert!(experiments.contains(&line) && !commands.contains(&line), "{name}");
        let (is_success, output) = synod(&[name]);
        assert!(!is_success && output.contains("synod experiment --help"), "{output}");
    }
}

/// One error for each command: it fails with a message that names the fault or the remedy.
#[test]
fn wrong_arguments_are_explained() {
    let nobody = free_ports(1)[0];
    let endpoint = format!("--endpoints=127.0.0.1:{nobody}");
    let silent = format!("is a member running at 127.0.0.1:{nobody}? (see --endpoints)");
    let (endpoint, silent) = (endpoint.as_str(), silent.as_str());
    let table: &[(&[&str], &str)] = &[
        (&["put", "a", "b", endpoint], silent),
        (&["get", "a", endpoint], silent),
        (&["get", "a", "--endpoints=nonsense"], "--endpoints: 'nonsense' is not HOST:PORT"),
        (
            &["get", "a", "--write-out=xml"],
            "[possible values: simple, json, table, fields, protobuf]",
        ),
        (&["del"], "<KEY>"),
        (&["txn", endpoint], silent),
        (&["watch", "a", "--rev=x"], "invalid value 'x' for '--rev"),
        (&["lease", "grant", "x"], "invalid value 'x' for '<TTL>'"),
        (&["lease", "revoke", "zz"], "'zz' is not an id: up to 16 hexadecimal digits"),
        (&["compact", "x"], "invalid value 'x' for '<REVISION>'"),
        (&["lock"], "<NAME>"),
        (&["elect", "a", "b", endpoint], silent),
        (&["status", endpoint], silent),
        (&["hashkv", endpoint], silent),
        (&["member", "add"], "<PEER_URLS>"),
        (&["member", "remove", "zz", endpoint], silent),
        (&["snapshot", "save"], "<FILE>"),
        (&["top", endpoint], "standard output is not a terminal; --once prints one table"),
        (&["bench", "load", "nonsense"], "[possible values: put,"),
        (&["bench", "load", "put", "--rate=-5", endpoint], "rate"),
        (&["check", "/nowhere/at-all"], "/nowhere/at-all: No such file"),
        (&["simulate", "--protocol=nope"], "there is no protocol `nope`"),
        (&["contract", "--protocol=nope"], "--protocol=nope: expected raft"),
        (&["keygen"], "--into <DIR>"),
        (&["demo", "--protocol=nope"], "--protocol=nope: expected raft"),
        (&["completions", "nope"], "[possible values: bash"),
        (&["man"], "<DIR>"),
        (&["serve", "--nmae=x"], "did you mean --name?"),
        (&["frobnicate"], "unrecognized subcommand 'frobnicate'"),
    ];
    for (words, expected) in table {
        let (good, said) = synod(words);
        assert!(!good && said.contains(expected), "{words:?} said: {said}");
        assert!(!said.contains("panicked"), "{words:?} said: {said}");
    }
}

/// A pseudo-terminal: a program's output, and input from a user.
struct Terminal {
    master: std::fs::File,
    process: Process,
    seen: String,
}

impl Terminal {
    fn run(command: &mut Command) -> Terminal {
        let master = crate::common::open_terminal();
        grantpt(&master).and_then(|()| unlockpt(&master)).expect("a terminal");
        let size = Winsize { ws_row: 30, ws_col: 140, ws_xpixel: 0, ws_ypixel: 0 };
        tcsetwinsize(&master, size).expect("a size");
        let name = ptsname(&master, Vec::new()).expect("a name").into_string().expect("a path");
        let slave =
            || std::fs::File::options().read(true).write(true).open(&name).expect("the other end");
        let process = Process::start(command.stdin(slave()).stdout(slave()).stderr(slave()));
        Terminal { master: master.into(), process, seen: String::new() }
    }

    /// Reads until this text has appeared; returns all output so far.
    fn shows(&mut self, wanted: &str) -> &str {
        let begun = std::time::Instant::now();
        let mut buffer = [0; 4096];
        while !self.seen.contains(wanted) {
            assert!(begun.elapsed() < PATIENCE, "it never shows {wanted}: {}", self.seen);
            match self.master.read(&mut buffer) {
                Ok(read @ 1..) => self.seen.push_str(&String::from_utf8_lossy(&buffer[..read])),
                _ => panic!("it ended without showing {wanted}: {}", self.seen),
            }
        }
        &self.seen
    }

    fn types(&mut self, keys: &str) {
        self.master.write_all(keys.as_bytes()).expect("typed");
    }
}

/// On a terminal, `synod status` has a header and the members' names. A pipe gets plain rows.
#[test]
fn status_is_a_table_on_a_terminal() {
    let cluster = Cluster::start(1, &[]);
    let status = || {
        let mut command = Command::new(SYNOD);
        command.args(["status", "--endpoints", &cluster.endpoints()]);
        command
    };
    let mut terminal = Terminal::run(&mut status());
    let table = terminal.shows("| raft ");
    assert!(table.contains("| NAME | ENDPOINT ") && table.contains("| m0   | "), "{table}");
    assert!(table.contains("| leader |"), "{table}");
    let piped = String::from_utf8(status().output().expect("it runs").stdout).expect("text");
    assert!(piped.lines().count() == 1 && piped.split(", ").count() == 12, "{piped}");
}

/// `synod top` shows the members on a terminal, in colour unless NO_COLOR is set; `q` ends it and
/// restores the screen.
#[test]
fn top_in_a_terminal() {
    let cluster = Cluster::start(1, &[]);
    for no_colour in ["", "1"] {
        let mut command = Command::new(SYNOD);
        command.args(["top", "--every=0.2", "--endpoints", &cluster.endpoints()]);
        command
            .env("TERM", "xterm-256color")
            .env("NO_COLOR", no_colour)
            .env_remove("CLICOLOR_FORCE");
        let mut terminal = Terminal::run(&mut command);
        let shown = terminal.shows("leads").to_owned();
        assert!(shown.contains("watchers"), "{shown}");
        // The escape sequence for green.
        let coloured = shown.contains("\x1b[32") || shown.contains("\x1b[38;5;2");
        assert_eq!(coloured, no_colour.is_empty(), "{shown:?}");
        terminal.types("q");
        // Leaves the alternate screen.
        terminal.shows("\x1b[?1049l");
        assert!(terminal.process.wait().success());
    }
}

/// `lock` and `elect` with a real etcd, if one is installed: one holder at a time, the exit status
/// of the command, and no key left afterwards.
#[test]
fn lock_and_elect_on_a_real_etcd() {
    if !installed_or_skip("etcd", "--version") {
        return;
    }
    let etcd = Cluster::of(Program::etcd("etcd".as_ref()).expect("etcd"), 1);
    etcd.revive(0);
    let endpoint = &format!("--endpoints={}", etcd.endpoints())[..];
    let log = etcd.directory().join("holders");
    let line = format!("echo in >>{0}; cat {0} >/dev/null; echo out >>{0}", log.display());
    let holders: Vec<_> = (0..4)
        .map(|_| {
            let mut command = Command::new(SYNOD);
            command.args([endpoint, "lock", "gate", "--", "sh", "-c", &line]).stdin(Stdio::null());
            Process::start(command.stdout(Stdio::null()))
        })
        .collect();
    for mut holder in holders {
        assert!(holder.wait().success());
    }
    assert_eq!(
        std::fs::read_to_string(&log).expect("a log"),
        "in\nout\n".repeat(4),
        "one at a time"
    );
    let (status, _) =
        ended(Command::new(SYNOD).args([endpoint, "lock", "gate", "--", "sh", "-c", "exit 7"]));
    assert_eq!(status.code(), Some(7));
    assert_eq!(synod(&[endpoint, "get", "gate/", "--prefix", "--keys-only"]).1.trim(), "");
    let mut elected = Process::piped(Command::new(SYNOD).args([endpoint, "elect", "chair", "me"]));
    assert!(elected.line().starts_with("chair/"));
    assert!(synod(&[endpoint, "get", "chair/", "--prefix"]).1.contains("me"));
}
