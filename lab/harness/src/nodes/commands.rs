//! The faults that the user defines in the server file. Each has a shell command `run` that starts
//! the fault on a node, and an optional command `undo` that ends it. An [`Execution`] tracks both
//! for one node, and its `progress` takes these steps:
//!
//! ```text
//! Running (run) -> AwaitsUndo -> Running (undo) -> Ending -> removed
//! ```
//!
//! Clients keep sending requests while a command runs. A fault stays active until its executions on
//! all nodes have been removed, which may be after the time that the schedule gives.
//!
//! A failed `run` is recorded as a miss, so that a broken script cannot make a test pass. A failed
//! `undo` is repeated, because the cluster may need time before it accepts the command. If `undo`
//! never succeeds, the cluster is still under the fault, and the verdict is unknown.
//!
//! Commands have no timeout flag of their own, and use `--init-timeout`. Their deadlines are on the
//! *timeout clock*, which leaves out waits for a CPU. The other times are measured from the start
//! of the run.

use std::fs::File;
use std::io::{Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};
use std::process::{ExitStatus, Stdio};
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

/// The exit status that a shell reports for SIGKILL: 128 + 9. Every process of a node gets that
/// signal when its server exits.
const KILLED_STATUS: i32 = 137;

/// The exit status of a step that got SIGPIPE: 128 + 13. That is no failure: in `list | head -n 1`,
/// `list` gets this signal when `head` has read enough.
const BROKEN_PIPE_STATUS: i32 = 141;

/// How much of a command's output is searched for the shell's report of an unknown command.
const SEARCHED_BYTES: u64 = 1 << 20;

/// How a command has ended. The text continues a sentence that starts with the command, as in
/// `Ok("succeeded")` or `Err("exited with status 1")`.
type CommandResult = Result<&'static str, String>;

/// Makes a script fail at its first step that fails. Otherwise a script whose real step has failed
/// would count as a fault that took effect.
fn strict_script(script: &str) -> String {
    let plain = format!("set -e; {script}");
    // `||` is the shell's "or", and does not make a pipeline.
    let has_pipeline = script.replace("||", "").contains('|');
    if !has_pipeline {
        return plain;
    }
    // `set -e` sees only the last stage of a pipeline, so `false | cat` would pass. `pipefail`
    // fixes that, but Debian's `sh` lacks it. So the script runs in bash if that is installed, and
    // otherwise falls back to `plain`.
    //
    // With `pipefail`, `set -e` would also stop at a harmless SIGPIPE. This trap replaces it, and
    // exits after every other failure.
    let trap = format!(
        "trap 'synod_status=$?; [ $synod_status = {BROKEN_PIPE_STATUS} ] || exit $synod_status' ERR"
    );
    let in_bash = quoted(&format!("{trap}; {script}"));
    // `-E` makes functions and subshells inherit the trap. The rest hides the change of shell from
    // the script: `xpg_echo` makes `echo` expand backslashes as Debian's `sh` does, and `sh "$@"`
    // keeps `$0` and the arguments.
    format!(
        "if command -v bash >/dev/null; then exec bash -E -o pipefail -O xpg_echo -c {in_bash} sh \"$@\"; fi\n{plain}"
    )
}

/// Finds the shell's report of an unknown command in a log, from the byte `offset` on. The exit
/// status does not always show that mistake: `echo $(mistyped)` succeeds even with `set -e`.
fn find_unknown_command(log: &Path, offset: u64) -> Option<String> {
    let mut file = File::open(log).ok()?;
    file.seek(SeekFrom::Start(offset)).ok()?;
    let mut output = Vec::new();
    file.take(SEARCHED_BYTES).read_to_end(&mut output).ok()?;
    let output = String::from_utf8_lossy(&output);
    output.lines().find(|line| reports_unknown_command(line)).map(excerpt)
}

/// Whether a line is bash's "command not found", or the "not found" of `sh`. Other programs print
/// the shorter text too, so it counts only after the name of a shell or a script.
fn reports_unknown_command(line: &str) -> bool {
    let program = line.split(':').next().unwrap_or_default();
    let is_from_shell = program == "sh" || program.ends_with(".sh");
    line.ends_with(": command not found") || (is_from_shell && line.ends_with(": not found"))
}

impl<'a> ProgramRun<'a> {
    /// Starts the `run` command of the fault with this name on a node. `fault_index` is the fault's
    /// position among the started ones.
    pub(super) fn start_command(&mut self, name: &str, fault_index: usize, node: usize) -> Step {
        let file = self.program.server.as_ref().expect("only a server file defines commands");
        let commands = &file.faults[name];
        // With `stop: true` in the server file, the server is down for the whole fault.
        if commands.stop {
            self.kill_node(node)?;
        }
        let progress = self.spawn_command(&commands.run, name, node)?;
        self.executions.push(Execution {
            fault_index,
            node,
            commands,
            progress,
            has_run_failed: false,
            undo_deadline: None,
            holds_server: commands.stop,
        });
        Ok(())
    }

    fn command_log(&self, name: &str, node: usize) -> PathBuf {
        self.trial.directory.join(format!("node-logs/{}.fault-{name}.log", self.nodes[node].name))
    }

    /// Starts a script of the fault with this name. It joins the namespaces of the node's server,
    /// so that it can signal that server by its process ID.
    fn spawn_command(&self, script: &str, name: &str, node: usize) -> anyhow::Result<Progress> {
        let path = self.command_log(name, node);
        let log = File::options().create(true).append(true).open(&path);
        let log = log.with_context(|| format!("cannot write {}", path.display()))?;
        let directory = &self.nodes[node].directory;
        // Earlier commands of this fault share the log, and their errors must not count again.
        let log_offset = log.metadata()?.len();
        let script = strict_script(script);
        let mut command =
            self.switch.shell_beside(self.servers[node].pid(), &script, self.program, node)?;
        command.env("SYNOD_DATA_DIR", directory).current_dir(directory);
        command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        let process = spawn(&mut command, self.nodes[node].disk.as_ref());
        let deadline = self.timeout_clock() + self.program.init_timeout;
        Ok(match process {
            Ok(process) => Progress::Running { process, deadline, log_offset },
            // This fails only the command, and not the whole test, because it can happen by chance:
            // no process can join the namespaces of a server that is exiting.
            Err(error) => Progress::NotStarted(error),
        })
    }

    /// Collects the commands that have ended, and starts the `undo` commands that are due.
    pub(super) fn advance_commands(&mut self) -> Step {
        let now = self.now();
        // The list is taken out of `self`, because the steps below borrow `self` too. Each
        // execution that continues is put back.
        for mut execution in std::mem::take(&mut self.executions) {
            let fault_end = self.nemesis.started[execution.fault_index].report.to;
            match execution.progress {
                // The execution is dropped, which lets its fault end.
                Progress::Ending(time) if now >= time => continue,
                // `undo` waits for the fault's scheduled end, and a retry also for its own `time`.
                Progress::AwaitsUndo(time) if now >= time.max(fault_end) => {
                    self.start_undo(&mut execution, now)?;
                }
                _ => {
                    if let Some(result) = self.command_result(&mut execution) {
                        self.on_command_end(&mut execution, result);
                    }
                }
            }
            self.executions.push(execution);
        }
        Ok(())
    }

    fn fault_kind_of(&self, execution: &Execution<'a>) -> FaultKind {
        self.nemesis.started[execution.fault_index].kind
    }

    /// Starts or repeats `undo`. A fault without that command only has to end. All repetitions
    /// share one deadline, which the first attempt sets.
    fn start_undo(&self, execution: &mut Execution<'a>, now: Duration) -> Step {
        let name = self.fault_kind_of(execution).name();
        execution.progress = match &execution.commands.undo {
            Some(undo) => self.spawn_command(undo, name, execution.node)?,
            None => Progress::Ending(now + EXIT_GRACE),
        };
        execution.undo_deadline.get_or_insert(self.timeout_clock() + self.program.init_timeout);
        Ok(())
    }

    /// How the present command has ended; `None` if it still runs, or if there is none.
    fn command_result(&self, execution: &mut Execution<'a>) -> Option<CommandResult> {
        match &mut execution.progress {
            Progress::NotStarted(error) => Some(Err(format!("could not start: {error}"))),
            Progress::Killed => Some(self.result_of_kill(execution.node)),
            Progress::Running { process, deadline, log_offset } => match process.exit_status() {
                Some(status) => {
                    let log_offset = *log_offset;
                    Some(self.result_of_exit(execution, status, log_offset))
                }
                None if self.timeout_clock() < *deadline => None,
                None => Some(Err("did not end within --init-timeout".to_owned())),
            },
            Progress::AwaitsUndo(_) | Progress::Ending(_) => None,
        }
    }

    /// Judges a command by its exit status, and by its output from the byte `log_offset` on.
    fn result_of_exit(
        &self,
        execution: &Execution<'a>,
        status: ExitStatus,
        log_offset: u64,
    ) -> CommandResult {
        match status.code() {
            // The trap in `strict_script` lets a script continue after SIGPIPE. But if that happens
            // in its last step, the script still exits with this status.
            Some(0 | BROKEN_PIPE_STATUS) => {
                let log = self.command_log(self.fault_kind_of(execution).name(), execution.node);
                match find_unknown_command(&log, log_offset) {
                    Some(report) => Err(format!("has an unknown command ({report})")),
                    None => Ok("succeeded"),
                }
            }
            // In namespaces, the parent of a command reports its death by a signal as an exit
            // status, as a shell does.
            Some(KILLED_STATUS) => self.result_of_kill(execution.node),
            _ => Err(describe_exit(status)),
        }
    }

    /// Judges a command that was killed. A command that stops its server dies with that server, and
    /// has done its job. But if a built-in fault such as `kill` holds the node down, that fault has
    /// killed the command, perhaps before it had any effect.
    fn result_of_kill(&self, node: usize) -> CommandResult {
        if self.is_held_down(node) {
            return Err("was killed by another fault".to_owned());
        }
        Ok("ended with the server")
    }

    /// Reports the end of a command, and decides what follows it.
    fn on_command_end(&mut self, execution: &mut Execution<'a>, result: CommandResult) {
        let now = self.now();
        let text = self.describe_command_end(execution, &result);
        self.events.mark(Kind::Fault, Some(execution.node), now, &text);

        let Some(undo_deadline) = execution.undo_deadline else {
            // Only `undo` sets that deadline, so the command was `run`. Even if it has failed,
            // `undo` follows, because its first steps may have taken effect.
            let fault = &mut self.nemesis.started[execution.fault_index];
            match result {
                Ok(how) => fault.report.effect = Some(format!("its command {how}")),
                Err(_) => {
                    execution.has_run_failed = true;
                    self.nemesis.misses.push((fault.kind, text));
                }
            }
            execution.progress = Progress::AwaitsUndo(now);
            return;
        };

        // The command was `undo`. Its failure is accepted after a failed `run`, because there may
        // be nothing to undo. Otherwise it is repeated until its deadline.
        if result.is_ok() || execution.has_run_failed {
            execution.progress = Progress::Ending(now + EXIT_GRACE);
        } else if self.timeout_clock() < undo_deadline {
            execution.progress = Progress::AwaitsUndo(now + UNDO_INTERVAL);
        } else {
            // The fault ends so that the run can finish, but this entry makes the verdict unknown.
            execution.progress = Progress::Ending(now + EXIT_GRACE);
            self.nemesis.failed_undos.push(text);
        }
    }

    /// A sentence such as "`run` of the fault upgrade on n1 succeeded". A failure quotes the log.
    fn describe_command_end(&self, execution: &Execution<'a>, result: &CommandResult) -> String {
        let name = self.fault_kind_of(execution).name();
        let node_name = &self.nodes[execution.node].name;
        let command = format!("`{}` of the fault {name} on {node_name}", execution.key());
        match result {
            Ok(how) => format!("{command} {how}"),
            Err(how) => {
                let log = self.command_log(name, execution.node);
                let last_line = excerpt(&log_tail(&log, 1));
                format!("{command} {how}; the last line of {}: {last_line}", log.display())
            }
        }
    }

    /// Kills the commands on a node, because the node is being killed. A command that has exited
    /// already is left alone, so that it is judged by its own exit status.
    pub(super) fn kill_commands(&mut self, node: usize) {
        for execution in self.executions.iter_mut().filter(|execution| execution.node == node) {
            if let Progress::Running { process, .. } = &mut execution.progress
                && process.exit_status().is_none()
            {
                // Dropping the process kills it.
                execution.progress = Progress::Killed;
            }
        }
    }

    /// Handles the exit of a server, and returns whether a fault with commands is active on its
    /// node. Such a command may have stopped the server on purpose, so the server then stays down
    /// until that fault has ended.
    pub(super) fn excuse_exit_by_command(&mut self, node: usize) -> bool {
        let mut is_excused = false;
        for execution in self.executions.iter_mut().filter(|execution| execution.node == node) {
            execution.holds_server = true;
            is_excused = true;
        }
        is_excused
    }

    /// Whether the commands of a fault keep this node's server down.
    pub(super) fn is_held_by_command(&self, node: usize) -> bool {
        self.executions.iter().any(|execution| execution.node == node && execution.holds_server)
    }

    /// Whether the commands of an earlier fault of this kind have not ended. Scripts do not expect
    /// to run twice at once.
    pub(super) fn is_command_active(&self, kind: FaultKind) -> bool {
        self.executions.iter().any(|execution| self.fault_kind_of(execution) == kind)
    }
}
