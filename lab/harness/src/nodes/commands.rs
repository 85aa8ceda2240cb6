//! The faults that a server file defines: a command that runs on a node, and another that undoes
//! it.
//!
//! Commands run beside the load. A fault stays active until its commands have ended on all its
//! nodes, which may be after the time that the schedule gives.

use std::fs::File;
use std::io::{Read, Seek, SeekFrom};
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use anyhow::Context;
use synod_rig::log_tail;

use super::execution::{Execution, Progress};
use super::node::{describe_exit, spawn};
use super::run::{ProgramRun, Step};
use crate::events::{Kind, excerpt};
use crate::report::quoted;
use crate::schedule::FaultKind;

/// The wait before an `undo` that has failed is repeated.
const UNDO_INTERVAL: Duration = Duration::from_millis(500);

/// A fault stays active this long after its last command, because the exit of a server that the
/// command has stopped is noticed a little later.
const EXIT_GRACE: Duration = Duration::from_millis(500);

/// The exit status of a shell that got SIGKILL, as every process of a node does when its server
/// exits.
const KILLED_STATUS: i32 = 137;

/// The exit status of a step that got SIGPIPE, as is normal in `list | head -n 1`.
const BROKEN_PIPE_STATUS: i32 = 141;

/// How much of a command's output is searched for the shell's report of an unknown command.
const SEARCHED_BYTES: u64 = 1 << 20;

/// Makes a script fail at its first step that fails. Otherwise a script whose real step has failed
/// would count as a fault that took effect.
fn strict(script: &str) -> String {
    let plain = format!("set -e; {script}");
    if !script.replace("||", "").contains('|') {
        return plain;
    }
    // Debian's `sh` has no `pipefail`. With `xpg_echo`, bash expands backslashes as that `sh` does.
    let trap = format!(
        "trap 'synod_status=$?; [ $synod_status = {BROKEN_PIPE_STATUS} ] || exit $synod_status' ERR"
    );
    let in_bash = quoted(&format!("{trap}; {script}"));
    format!(
        "if command -v bash >/dev/null; then exec bash -E -o pipefail -O xpg_echo -c {in_bash} sh \"$@\"; fi\n{plain}"
    )
}

/// The shell's report of an unknown command in a log. A script continues after such a command if
/// it is in a condition or an argument, as in `echo $(mistyped)`.
fn unknown_command(log: &Path, offset: u64) -> Option<String> {
    let mut file = File::open(log).ok()?;
    file.seek(SeekFrom::Start(offset)).ok()?;
    let mut output = Vec::new();
    file.take(SEARCHED_BYTES).read_to_end(&mut output).ok()?;
    let is_report = |line: &&str| {
        let is_from_shell = line
            .split(':')
            .next()
            .is_some_and(|program| program == "sh" || program.ends_with(".sh"));
        line.ends_with(": command not found") || (is_from_shell && line.ends_with(": not found"))
    };
    String::from_utf8_lossy(&output).lines().find(is_report).map(excerpt)
}

impl<'a> ProgramRun<'a> {
    /// Starts the `run` command of the fault with this name and number.
    pub(super) fn start_command(&mut self, name: &str, fault: usize, node: usize) -> Step {
        let file = self.program.server.as_ref().expect("only a server file defines commands");
        let commands = &file.faults[name];
        if commands.stop {
            self.kill_node(node)?;
        }
        let progress = self.spawn_command(&commands.run, name, node)?;
        self.executions.push(Execution {
            fault,
            node,
            commands,
            progress,
            has_run_failed: false,
            undo_deadline: None,
            holds_server: commands.stop,
        });
        Ok(())
    }

    fn command_log(&self, name: &str, node: usize) -> std::path::PathBuf {
        self.trial.directory.join(format!("node-logs/{}.fault-{name}.log", self.nodes[node].name))
    }

    fn spawn_command(&self, script: &str, name: &str, node: usize) -> anyhow::Result<Progress> {
        let path = self.command_log(name, node);
        let log = File::options().create(true).append(true).open(&path);
        let log = log.with_context(|| format!("cannot write {}", path.display()))?;
        let directory = &self.nodes[node].directory;
        let log_offset = log.metadata()?.len();
        let script = strict(script);
        let mut command =
            self.switch.shell_beside(self.servers[node].pid(), &script, self.program, node)?;
        command.env("SYNOD_DATA_DIR", directory).current_dir(directory);
        command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        let process = spawn(&mut command, self.nodes[node].disk.as_ref());
        let deadline = self.timeout_clock() + self.program.init_timeout;
        Ok(match process {
            Ok(process) => Progress::Running { process, deadline, log_offset },
            // No process can join the namespaces of a server that is exiting.
            Err(error) => Progress::NotStarted(error),
        })
    }

    /// Collects the commands that have ended, and starts the `undo` commands that are due.
    pub(super) fn advance_commands(&mut self) -> Step {
        let now = self.now();
        for mut execution in std::mem::take(&mut self.executions) {
            let fault = &self.nemesis.started[execution.fault];
            match execution.progress {
                Progress::Ending(time) if now >= time => continue,
                Progress::AwaitsUndo(time) if now >= time.max(fault.report.to) => {
                    execution.progress = match &execution.commands.undo {
                        Some(undo) => {
                            self.spawn_command(undo, fault.kind.name(), execution.node)?
                        }
                        None => Progress::Ending(now + EXIT_GRACE),
                    };
                    execution
                        .undo_deadline
                        .get_or_insert(self.timeout_clock() + self.program.init_timeout);
                }
                _ => {
                    if let Some(result) = self.command_result(&mut execution) {
                        self.command_ended(&mut execution, result);
                    }
                }
            }
            self.executions.push(execution);
        }
        Ok(())
    }

    /// How a command has ended, if it has. The text continues a sentence that starts with the
    /// command.
    fn command_result(
        &self,
        execution: &mut Execution<'a>,
    ) -> Option<Result<&'static str, String>> {
        match &mut execution.progress {
            Progress::NotStarted(error) => return Some(Err(format!("could not start: {error}"))),
            Progress::Killed => {}
            Progress::Running { process, deadline, log_offset } => match process.exit_status() {
                Some(status) if matches!(status.code(), Some(0 | BROKEN_PIPE_STATUS)) => {
                    let name = self.nemesis.started[execution.fault].kind.name();
                    let log = self.command_log(name, execution.node);
                    return Some(match unknown_command(&log, *log_offset) {
                        Some(report) => Err(format!("has an unknown command ({report})")),
                        None => Ok("succeeded"),
                    });
                }
                Some(status) if status.code() == Some(KILLED_STATUS) => {}
                Some(status) => return Some(Err(describe_exit(status))),
                None if self.timeout_clock() < *deadline => return None,
                None => return Some(Err("did not end within --init-timeout".to_owned())),
            },
            Progress::AwaitsUndo(_) | Progress::Ending(_) => return None,
        }
        if self.is_held_down(execution.node) {
            return Some(Err("was killed by another fault".to_owned()));
        }
        Some(Ok("ended with the server"))
    }

    fn command_ended(
        &mut self,
        execution: &mut Execution<'a>,
        result: Result<&'static str, String>,
    ) {
        let now = self.now();
        let node = execution.node;
        let kind = self.nemesis.started[execution.fault].kind;
        let command = format!(
            "`{}` of the fault {} on {}",
            execution.key(),
            kind.name(),
            self.nodes[node].name
        );
        let text = match &result {
            Ok(how) => format!("{command} {how}"),
            Err(how) => {
                let log = self.command_log(kind.name(), node);
                format!(
                    "{command} {how}; the last line of {}: {}",
                    log.display(),
                    excerpt(&log_tail(&log, 1))
                )
            }
        };
        self.events.mark(Kind::Fault, Some(node), now, &text);
        let Some(undo_deadline) = execution.undo_deadline else {
            match result {
                Ok(how) => {
                    self.nemesis.started[execution.fault].report.effect =
                        Some(format!("its command {how}"))
                }
                Err(_) => {
                    execution.has_run_failed = true;
                    self.nemesis.misses.push((kind, text));
                }
            }
            execution.progress = Progress::AwaitsUndo(now);
            return;
        };
        execution.progress = Progress::Ending(now + EXIT_GRACE);
        // After a failed `run` there may be nothing to undo.
        if result.is_ok() || execution.has_run_failed {
            return;
        }
        if self.timeout_clock() < undo_deadline {
            execution.progress = Progress::AwaitsUndo(now + UNDO_INTERVAL);
        } else {
            self.nemesis.failed_undos.push(text);
        }
    }

    /// Kills the commands on a node, because the node is being killed.
    pub(super) fn kill_commands(&mut self, node: usize) {
        for execution in self.executions.iter_mut().filter(|execution| execution.node == node) {
            if let Progress::Running { process, .. } = &mut execution.progress
                && process.exit_status().is_none()
            {
                execution.progress = Progress::Killed;
            }
        }
    }

    /// Whether a command may have stopped the server of a node. The server then stays down until
    /// that fault ends.
    pub(super) fn excuse_exit_by_command(&mut self, node: usize) -> bool {
        let mut is_excused = false;
        for execution in self.executions.iter_mut().filter(|execution| execution.node == node) {
            execution.holds_server = true;
            is_excused = true;
        }
        is_excused
    }

    pub(super) fn is_held_by_command(&self, node: usize) -> bool {
        self.executions.iter().any(|execution| execution.node == node && execution.holds_server)
    }

    /// Whether the commands of an earlier fault of this kind have not ended. Scripts do not expect
    /// to run twice at once.
    pub(super) fn is_command_active(&self, kind: FaultKind) -> bool {
        self.executions.iter().any(|execution| self.nemesis.started[execution.fault].kind == kind)
    }
}
