//! A user's terminals, for the tests that type the commands of the manual.

use std::path::Path;
use std::process::Command;

use tempfile::{NamedTempFile, TempDir};

use super::{Process, SYNOD, ended, quiet, until};

/// A user's terminals: an empty directory, `synod` on the PATH, and at most one cluster.
pub(crate) struct Shell {
    pub(crate) server: Option<Process>,
    pub(crate) endpoints: String,
    pub(crate) directory: TempDir,
    demo_log: Option<DemoLog>,
}

/// The warnings of a demo's members. A failed test prints them, because its commands alone do not
/// tell a stalled disk from a stalled protocol.
struct DemoLog(NamedTempFile);

impl Drop for DemoLog {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let log = std::fs::read_to_string(&self.0).unwrap_or_default();
            eprintln!("the log of the demo:\n{log}");
        }
    }
}

impl Shell {
    pub(crate) fn new() -> Shell {
        Shell {
            server: None,
            endpoints: String::new(),
            directory: tempfile::tempdir().expect("a directory"),
            demo_log: None,
        }
    }

    pub(crate) fn command(&self, line: &str) -> Command {
        let programs = Path::new(SYNOD).parent().expect("a directory").display();
        let mut command = Command::new("sh");
        command
            .args(["-c", line])
            .current_dir(&self.directory)
            .env("XDG_DATA_HOME", self.directory.path());
        command.env("XDG_STATE_HOME", self.directory.path());
        command.env("PATH", format!("{programs}:{}", std::env::var("PATH").expect("a PATH")));
        command
            .envs((!self.endpoints.is_empty()).then_some(("ETCDCTL_ENDPOINTS", &self.endpoints)));
        quiet(&mut command);
        command
    }

    /// Runs a line that must succeed, and returns its output. A comment `# prints TEXT` is checked.
    pub(crate) fn run(&self, line: &str) -> String {
        let output = self.command(line).output().expect("a shell");
        let text = String::from_utf8_lossy(&output.stdout).into_owned();
        assert!(
            output.status.success(),
            "{line}: {text}{}",
            String::from_utf8_lossy(&output.stderr)
        );
        assert!(
            line.split_once("# prints ").is_none_or(|(_, expected)| text.contains(expected)),
            "{line}: {text}"
        );
        text
    }

    /// Runs a line that must fail, and returns its output.
    #[track_caller]
    pub(crate) fn fail(&self, line: &str) -> String {
        let (status, output) = ended(&mut self.command(line));
        assert!(!status.success(), "{line}: {output}");
        output
    }

    pub(crate) fn run_until_it_prints(&self, line: &str, expected: &str) {
        until(line, || {
            String::from_utf8_lossy(&self.command(line).output().expect("a shell").stdout)
                .contains(expected)
        });
    }

    /// Replaces the cluster by a demo, and returns the lines of its greeting.
    pub(crate) fn demo(&mut self, line: &str) -> Vec<String> {
        self.server = None;
        let log = NamedTempFile::new().expect("a file");
        let mut command = self.command(&format!("exec {line}"));
        command.env("SYNOD_LOG", "warn").stderr(log.reopen().expect("the log"));
        self.demo_log = Some(DemoLog(log));
        let mut demo = Process::piped(&mut command);
        let greeting: Vec<String> = std::iter::repeat_with(|| demo.line())
            .take_while(|line| !line.starts_with("Ctrl-C stops"))
            .collect();
        self.endpoints = after(&greeting, "export ETCDCTL_ENDPOINTS=").to_owned();
        self.server = Some(demo);
        greeting
    }
}

/// The rest of the first line that contains a mark.
pub(crate) fn after<'a>(lines: &'a [String], mark: &str) -> &'a str {
    lines.iter().find_map(|line| line.split_once(mark)).expect(mark).1
}
