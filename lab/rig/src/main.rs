//! `synod-rig`: one cluster on loopback for a script in any language. `bench/rig.py` is its client
//! in Python.
//!
//! Each line of standard input is a [`Command`] in JSON, and is answered with a line of JSON; a
//! failure is `{"error": "..."}`. When the input closes, the members are killed and their temporary
//! directory is deleted.
//!
//! ```text
//! {"command": "create", "program": "target/release/synod", "members": 3}
//! {"command": "start", "member": 0}
//! {"command": "start", "member": 1, "flags": ["--leader-priority=1"]}
//! {"command": "leader"}
//! ```

use std::cell::RefCell;
use std::fs::File;
use std::io::{self, Read, Seek, Write};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use serde::Deserialize;
use serde_json::{Value, json};
use synod_rig::slow::Conditions;
use synod_rig::{
    Cluster, Latency, Member, Process, Program, SlowDisk, Supervisor, Tls, interrupted,
};

/// Members are numbered from 0.
#[derive(Deserialize)]
#[serde(tag = "command", rename_all = "kebab-case", deny_unknown_fields)]
enum Command {
    /// The first command. It starts nothing, and answers with each member's name, client and peer
    /// port, client and peer URL, data directory and log file. With TLS, `tls` has the files that a client needs:
    /// `cacert`, `cert` and `key`.
    Create(Settings),
    /// Prepares one more member, and describes it as `create` does. The caller announces it to the
    /// cluster, and starts it.
    Add,
    /// Starts a member and answers with its `pid`, without waiting until it serves. Another program
    /// and further flags stay in effect.
    Start {
        member: usize,
        program: Option<PathBuf>,
        #[serde(default)]
        flags: Vec<String>,
    },
    /// Waits until all started members are healthy.
    Ready,
    /// Waits for a leader, and answers with that `member`.
    Leader,
    /// Answers whether a member is `running`.
    Running { member: usize },
    /// Sends SIGTERM, and waits for the exit.
    Stop { member: usize },
    /// Sends SIGKILL, and waits for the exit.
    Kill { member: usize },
    /// Kills all members.
    KillAll,
    /// Sends SIGSTOP.
    Pause { member: usize },
    /// Sends SIGCONT.
    Resume { member: usize },
    /// Cuts a member off from its peers, and heals all other links.
    Cut { member: usize },
    /// Cuts the direction from one member to another, and heals all other links.
    CutOneWay { from: usize, to: usize },
    /// Delays each sync of a running member by so many seconds, until it exits.
    SlowDisk { member: usize, seconds: f64 },
    /// Replaces the certificate and the key of a cluster with TLS, in their files.
    RotateCertificate,
    /// Heals all links.
    Heal,
    /// Replaces the conditions of the network between machines.
    Network { conditions: Conditions },
    /// Runs a program to its end, and answers with its exit `status`, `stdout` and `stderr`. In the
    /// slow profile it runs on the machine of this `member`, or else on a distant client's machine.
    Run { program: PathBuf, arguments: Vec<String>, member: Option<usize> },
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Settings {
    /// Synod or etcd.
    program: PathBuf,
    members: usize,
    #[serde(default)]
    flags: Vec<String>,
    /// For the data, instead of a temporary directory. It is not deleted.
    directory: Option<PathBuf>,
    /// For the log files, instead of the directory of the data.
    logs: Option<PathBuf>,
    /// Whether peers connect through relays, which cuts need.
    #[serde(default)]
    relayed: bool,
    /// The round trip between relayed members, in milliseconds.
    #[serde(default)]
    round_trip_ms: u32,
    /// So many of the first members are at one site, without that round trip between them.
    #[serde(default)]
    local_members: usize,
    /// Whether clients and peers use mutual TLS.
    #[serde(default)]
    tls: bool,
    /// Whether to use the slow profile. It includes `tls`, and allows cuts without `relayed`.
    #[serde(default)]
    slow: bool,
    /// Whether each member has a machine as in the slow profile, but on a fast network without TLS.
    #[serde(default)]
    machines: bool,
}

/// A cluster that has been created.
struct Session {
    cluster: Cluster,
    is_relayed: bool,
    /// The slow disks in effect. Dropping one would end its fault.
    slow_disks: RefCell<Vec<SlowDisk>>,
}

impl Session {
    fn create(settings: Settings) -> Result<Session> {
        ensure!(settings.members > 0, "a cluster needs at least one member");
        ensure!(
            settings.relayed || settings.round_trip_ms == 0,
            "a round trip needs \"relayed\": true"
        );
        let program = identify(&settings.program)?.with_flags(settings.flags);
        let mut builder = Cluster::builder(&program, settings.members);
        if let Some(directory) = &settings.directory {
            builder = builder.directory(directory);
        }
        if let Some(logs) = &settings.logs {
            builder = builder.logs(logs);
        }
        if settings.relayed {
            let delay = Duration::from_millis(settings.round_trip_ms.into()) / 2;
            builder = builder.relayed(Latency { delay, ..Latency::default() });
        }
        if settings.tls {
            builder = builder.tls(Tls::Mutual);
        }
        if settings.slow {
            builder = builder.slow();
        }
        if settings.machines {
            builder = builder.on_machines();
        }
        let cluster = builder.prepare()?;
        if settings.relayed {
            cluster.set_local_members(settings.local_members);
        }
        Ok(Session { cluster, is_relayed: settings.relayed, slow_disks: RefCell::default() })
    }

    /// Returns the answer to `create`.
    fn describe(&self) -> Value {
        let mut description = json!({"members": self.cluster.members().iter().map(describe_member).collect::<Value>()});
        if let Some(certificate) = self.cluster.certificate() {
            description["tls"] = json!({
                "cacert": certificate.authority.to_string_lossy(),
                "cert": certificate.file.to_string_lossy(),
                "key": certificate.key.to_string_lossy(),
            });
        }
        description
    }

    fn member(&self, number: usize) -> Result<Arc<Member>> {
        let size = self.cluster.size();
        ensure!(number < size, "there is no member {number}; the members are 0 to {}", size - 1);
        Ok(self.cluster.member(number))
    }

    /// Returns the cluster, if its links can be cut.
    fn cuttable(&self) -> Result<&Cluster> {
        ensure!(
            self.is_relayed || self.cluster.is_slow(),
            "cuts need a cluster that was created with \"relayed\": true or \"slow\": true"
        );
        Ok(&self.cluster)
    }

    fn start(&self, number: usize, program: Option<PathBuf>, flags: Vec<String>) -> Result<Value> {
        let member = self.member(number)?;
        ensure!(!is_running(&member), "member {number} is running; stop or kill it first");
        if let Some(path) = program {
            member.configure(|launch| launch.path = path);
        }
        member.add_flags(flags);
        member.start()?;
        Ok(json!({"pid": member.pid()}))
    }

    fn run(&self, program: &Path, arguments: &[String], member: Option<usize>) -> Result<Value> {
        let mut command = match member {
            Some(number) => self.member(number)?.local_command(program),
            None => self.cluster.client_command(program),
        };
        // Unlike pipes, files need no reader while this thread waits.
        let mut stdout = tempfile::tempfile()?;
        let mut stderr = tempfile::tempfile()?;
        command.args(arguments).stdin(Stdio::null());
        command.stdout(stdout.try_clone()?).stderr(stderr.try_clone()?);
        let process = Process::spawn(&mut command);
        let status =
            process.with_context(|| format!("cannot run {}", program.display()))?.await_exit()?;
        Ok(json!({
            "status": status.code(),
            "stdout": read_from_start(&mut stdout)?,
            "stderr": read_from_start(&mut stderr)?,
        }))
    }

    fn execute(&self, command: Command) -> Result<Value> {
        match command {
            Command::Create(_) => bail!("the cluster exists already"),
            Command::Start { member, program, flags } => return self.start(member, program, flags),
            Command::Run { program, arguments, member } => {
                return self.run(&program, &arguments, member);
            }
            Command::Add => return Ok(describe_member(&self.cluster.add_member()?)),
            Command::Leader => return Ok(json!({"member": self.cluster.await_leader()?})),
            Command::Running { member } => {
                return Ok(json!({"running": is_running(&*self.member(member)?)}));
            }
            Command::Ready => self.cluster.await_ready()?,
            Command::Stop { member } => _ = self.member(member)?.terminate()?,
            Command::Kill { member } => _ = self.member(member)?.kill(),
            Command::KillAll => self.cluster.kill_all(),
            Command::Pause { member } => {
                ensure!(self.member(member)?.pause(), "member {member} is not running")
            }
            Command::Resume { member } => self.member(member)?.resume(),
            Command::Cut { member } => {
                self.member(member)?;
                self.cuttable()?.isolate(member);
            }
            Command::CutOneWay { from, to } => {
                self.member(from.max(to))?;
                self.cuttable()?.set_cuts([(from, to)]);
            }
            Command::SlowDisk { member, seconds } => {
                let slow = self.member(member)?.slow_disk(Duration::try_from_secs_f64(seconds)?)?;
                self.slow_disks.borrow_mut().push(slow);
            }
            Command::Network { conditions } => self.cluster.set_conditions(conditions)?,
            Command::RotateCertificate => self.cluster.rotate_certificate()?,
            Command::Heal => self.cuttable()?.heal(),
        }
        Ok(json!({}))
    }
}

fn describe_member(member: &Arc<Member>) -> Value {
    json!({
        "name": member.name,
        "port": member.client.port(),
        "peer_port": member.peer.port(),
        "client_url": member.client_url,
        "peer_url": member.peer_url,
        "data": member.data.to_string_lossy(),
        "log": member.log_file.to_string_lossy(),
    })
}

fn read_from_start(file: &mut File) -> io::Result<String> {
    let mut bytes = Vec::new();
    file.rewind()?;
    file.read_to_end(&mut bytes)?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

fn identify(path: &Path) -> Result<Program> {
    Program::identify(path)?
        .with_context(|| format!("{} is neither Synod nor etcd", path.display()))
}

/// Whether a member is running. It also notices a member that has exited by itself.
fn is_running(member: &Member) -> bool {
    member.take_exit().is_none() && member.is_running()
}

/// Executes one line of input. The first command creates the session.
fn answer(session: &mut Option<Session>, line: &str) -> Result<Value> {
    let command = serde_json::from_str(line).context("invalid command")?;
    match (&session, command) {
        (Some(session), command) => session.execute(command),
        (None, Command::Create(settings)) => {
            Ok(session.insert(Session::create(settings)?).describe())
        }
        (None, _) => bail!("the first command must be \"create\""),
    }
}

fn main() -> Result<()> {
    ensure!(
        std::env::args_os().len() == 1,
        "synod-rig takes no arguments; it reads commands in JSON from standard input, one on each line, such as \
         {{\"command\": \"create\", \"program\": \"synod\", \"members\": 3}}. bench/rig.py is its client"
    );
    let _supervisor = Supervisor::install()?;
    // Another thread reads, so that this one notices Ctrl-C while no command arrives.
    let (sender, lines) = mpsc::channel();
    std::thread::spawn(move || io::stdin().lines().try_for_each(|line| sender.send(line)));
    let mut session = None;
    while !interrupted() {
        let line = match lines.recv_timeout(Duration::from_millis(100)) {
            Ok(line) => line.context("read a command")?,
            Err(RecvTimeoutError::Timeout) => continue,
            Err(RecvTimeoutError::Disconnected) => break,
        };
        let answer = answer(&mut session, &line)
            .unwrap_or_else(|error| json!({"error": format!("{error:#}")}));
        writeln!(io::stdout(), "{answer}").context("write an answer")?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// One member that only sleeps.
    fn session() -> Option<Session> {
        let cluster = Cluster::builder(&Program::synod("/bin/sh"), 1).prepare().unwrap();
        cluster.member(0).configure(|launch| {
            launch.subcommand = Some("-c");
            launch.flags = vec!["exec sleep 600".to_owned()];
        });
        Some(Session { cluster, is_relayed: false, slow_disks: RefCell::default() })
    }

    #[test]
    fn a_member_is_started_paused_killed_and_given_another_program() {
        let mut session = session();
        let member = session.as_ref().unwrap().cluster.member(0);
        let mut send = |command: Value| answer(&mut session, &command.to_string()).unwrap();
        assert_eq!(send(json!({"command": "start", "member": 0}))["pid"], member.pid().unwrap());
        send(json!({"command": "pause", "member": 0}));
        assert!(member.is_paused());
        send(json!({"command": "resume", "member": 0}));
        assert!(!member.is_paused());
        assert_eq!(send(json!({"command": "running", "member": 0}))["running"], true);
        send(json!({"command": "kill", "member": 0}));
        assert!(!member.is_running());

        send(json!({"command": "start", "member": 0, "program": "echo", "flags": ["--more"]}));
        let has_exited =
            || (send(json!({"command": "running", "member": 0}))["running"] == false).then_some(());
        synod_rig::wait_for("its exit", has_exited).unwrap();
        assert_eq!(member.log(), "-c exec sleep 600 --more\n");
    }

    #[test]
    fn a_bad_command_is_an_error_and_no_panic() {
        let error = |mut session: Option<Session>, line| {
            format!("{:#}", answer(&mut session, line).unwrap_err())
        };
        assert!(error(None, r#"{"command": "leader"}"#).contains("first command"));
        assert!(
            error(None, r#"{"command": "create", "program": "sh", "members": 0}"#)
                .contains("at least one")
        );
        for (line, expected) in [
            ("kill 0", "invalid command"),
            (r#"{"command": "kill", "member": 0, "now": true}"#, "unknown field `now`"),
            (r#"{"command": "kill", "member": 1}"#, "there is no member 1"),
            (r#"{"command": "cut", "member": 0}"#, "relayed"),
            (r#"{"command": "heal"}"#, "relayed"),
            (r#"{"command": "create", "program": "sh", "members": 1}"#, "exists already"),
        ] {
            assert!(error(session(), line).contains(expected), "{line}");
        }
    }
}
