//! Commands that run to their end, and processes that are killed with their test.

use std::fs::File;
use std::io::{BufRead, BufReader, Read, Seek, Write};
use std::process::{ChildStdout, Command, ExitStatus, Stdio};

use synod_rig::Signal;

/// The program under test.
pub(crate) const SYNOD: &str = env!("CARGO_BIN_EXE_synod");

/// Keeps a command from inheriting the variables that configure etcd, etcdctl and Synod.
pub(crate) fn quiet(command: &mut Command) -> &mut Command {
    for (name, _) in
        std::env::vars().filter(|(name, _)| name.starts_with("ETCD") || name == "SYNOD_LOG")
    {
        if !command.get_envs().any(|(own, _)| *own == *name) {
            command.env_remove(name);
        }
    }
    command
}

/// Runs a command to its end, without input; returns its status, and its standard output followed
/// by its errors.
#[track_caller]
pub(crate) fn ended(command: &mut Command) -> (ExitStatus, String) {
    // Unlike pipes, files need no reader while this thread waits.
    let files = [(); 2].map(|()| tempfile::tempfile().expect("a temporary file"));
    let handle = |file: &File| file.try_clone().expect("a second handle");
    command.stdin(Stdio::null()).stdout(handle(&files[0])).stderr(handle(&files[1]));
    let status = Process::start(command).wait();
    let mut output = Vec::new();
    for mut file in files {
        file.rewind().and_then(|()| file.read_to_end(&mut output)).expect("the output");
    }
    (status, String::from_utf8_lossy(&output).into_owned())
}

/// Runs `synod` to its end; returns whether it succeeded, and its output.
#[track_caller]
pub(crate) fn synod(words: &[&str]) -> (bool, String) {
    let (status, output) = ended(Command::new(SYNOD).args(words));
    (status.success(), output)
}

/// A running process. Dropping it kills it.
pub(crate) struct Process {
    pub(crate) rig: synod_rig::Process,
    output: Option<BufReader<ChildStdout>>,
}

impl Process {
    /// Starts a command with the redirections that it has.
    #[track_caller]
    pub(crate) fn start(command: &mut Command) -> Process {
        let mut rig = synod_rig::Process::spawn(quiet(command)).expect("the program starts");
        let output = rig.child.stdout.take().map(BufReader::new);
        Process { rig, output }
    }

    /// Starts a command with pipes for its input and output.
    #[track_caller]
    pub(crate) fn piped(command: &mut Command) -> Process {
        Process::start(command.stdin(Stdio::piped()).stdout(Stdio::piped()))
    }

    /// Writes to its standard input.
    pub(crate) fn write(&mut self, text: &str) {
        self.rig
            .child
            .stdin
            .as_mut()
            .expect("a pipe")
            .write_all(text.as_bytes())
            .expect("it reads");
    }

    /// The next line of its output, without the line feed.
    #[track_caller]
    pub(crate) fn line(&mut self) -> String {
        self.output.as_mut().expect("a pipe").lines().next().expect("another line").expect("text")
    }

    /// The next lines of its output, joined by spaces.
    pub(crate) fn lines(&mut self, count: usize) -> String {
        (0..count).map(|_| self.line()).collect::<Vec<_>>().join(" ")
    }

    /// Closes its input and waits for its exit; returns its status and the rest of its output.
    #[track_caller]
    pub(crate) fn finish(&mut self) -> (ExitStatus, String) {
        drop(self.rig.child.stdin.take());
        let mut rest = String::new();
        self.output.as_mut().expect("a pipe").read_to_string(&mut rest).expect("text");
        (self.wait(), rest)
    }

    #[track_caller]
    pub(crate) fn signal(&mut self, signal: Signal) {
        self.rig.signal(signal).expect("it runs");
    }

    pub(crate) fn has_exited(&mut self) -> bool {
        self.rig.exit_status().is_some()
    }

    #[track_caller]
    pub(crate) fn wait(&mut self) -> ExitStatus {
        self.rig.await_exit().expect("it exits")
    }
}
