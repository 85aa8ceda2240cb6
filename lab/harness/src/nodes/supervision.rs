//! Keeps the servers of a run and their clients running, as a service manager would, and decides
//! whether a server is to blame for an exit.
//!
//! When a server is ready, its client program is started. For the rest of the test that program
//! takes the place of the node: it gets `init` and the requests. A node's first client process has
//! the node's number as its endpoint, and is kept in `nodes`. A client process's own failures are
//! never the server's fault.
//!
//! The `stage` in `nodes` says how far a node has come. `Down` means that its server does not run,
//! and `Booting` that the server runs but has no working client. In the later stages the client has
//! been sent `init`, and in `Ready` it takes requests.
//!
//! A server that crashes is restarted, because the history may show more. One that keeps exiting,
//! or does not become ready, is abandoned.
//!
//! `how` is always the way in which a process has ended, as in "exited with status 1".

use std::process::Command;
use std::time::Duration;

use anyhow::anyhow;

use super::channel::Channel;
use super::node::{Stage, is_fatal_signal};
use super::run::{Phase, ProgramRun, Step};
use super::server_file::ServerFile;
use crate::events::Kind;
use crate::outcome::{TrialVerdict, Validity};
use crate::schedule::FaultKind;

/// The interval of the checks whether a server is ready.
const READY_INTERVAL: Duration = Duration::from_millis(100);

/// The wait before a server or a client that has failed is started again.
const RESTART_DELAY: Duration = Duration::from_millis(500);

// The same limit applies to the exits of a server whose data was damaged, in any phase.
/// How often a server may exit after the load before `synod test` continues without it.
const FINAL_EXITS_MAX: u32 = 3;

impl ProgramRun<'_> {
    /// Prepares a script of the server file to run on `host`, with the environment variables of
    /// `node`. A server has the host with its node's number, so the two arguments differ only for a
    /// client, which runs on the clients' host.
    pub(super) fn shell(&self, host: usize, script: &str, node: usize) -> anyhow::Result<Command> {
        let mut command = self.switch.shell(host, script, self.program, node)?;
        command.env("SYNOD_DATA_DIR", &self.nodes[node].directory);
        Ok(command)
    }

    /// Spawns a node's server. [`ProgramRun::supervise`] then waits until it is ready.
    pub(super) fn start_server(&mut self, file: &ServerFile, node: usize) -> Step {
        let mut command = self.shell(node, &file.start, node)?;
        // A run with `clock` faults preloads a library that can shift the server's wall clock.
        if let Some(clocks) = &self.clocks {
            clocks.preload(&mut command, node);
        }
        command.current_dir(&self.nodes[node].directory);
        // Only a disk error that this process gets can excuse a fatal line in its log.
        self.servers[node].disk_errors_at_start = self.disk_activity(node).errors;
        self.nodes[node].stage = Stage::Booting;
        let disk = self.nodes[node].disk.as_ref();
        let token = Channel::ServerLog.token(node);
        self.servers[node].start(command, disk, self.poll.registry(), token)?;
        Ok(())
    }

    /// Takes a server one step towards being ready, or gives it up after `--init-timeout`.
    pub(super) fn supervise(&mut self, file: &ServerFile, node: usize) -> Step {
        if let Some(how) = self.servers[node].poll_exit() {
            self.on_server_exit(file, node, &how)?;
        }
        let now = self.now();
        let clock = self.timeout_clock();
        let stage = self.nodes[node].stage;
        let server = &mut self.servers[node];
        // Many servers are ready only with a quorum, which any fault may take away. So the time
        // limit runs only while no fault is active. It is measured on the timeout clock, which
        // leaves out waits for a CPU.
        if stage == Stage::Ready || !self.nemesis.active.is_empty() {
            server.unready_since = clock;
        }
        if server.is_abandoned {
            return Ok(());
        }
        if clock > server.unready_since + self.program.init_timeout {
            return self.give_up(node);
        }
        if now < server.next_attempt {
            return Ok(());
        }
        // `restart_node` leaves the server down while a fault demands that. After `Booting`, the
        // client's replies advance the stage, and nothing is to be done here.
        match stage {
            Stage::Down => self.restart_node(node),
            Stage::Booting => self.start_client_if_ready(file, node),
            _ => Ok(()),
        }
    }

    fn start_client_if_ready(&mut self, file: &ServerFile, node: usize) -> Step {
        let probe = match &file.ready_command {
            Some(script) => Some(self.shell(node, script, node)?),
            None => None,
        };
        self.servers[node].next_attempt = self.now() + READY_INTERVAL;
        let server = &mut self.servers[node];
        if let Some(missing) = server.missing_sign(file, self.switch.addresses[node], probe)? {
            server.unready_reason = missing;
            return Ok(());
        }
        // From now on the server waits only for its client, so the reason to report after a timeout
        // changes. But if a client process runs already, it has answered an earlier `init` with an
        // error, and that error remains the better reason.
        let needs_new_client = self.nodes[node].pid().is_none();
        if needs_new_client {
            server.unready_reason =
                "its client has not answered init (flush standard output after each message)"
                    .into();
        }
        self.start_client(file, node)
    }

    /// Schedules another `init` for a client process. Only a node's first client decides whether
    /// the server is ready, so only its failure is kept as a reason. `what` continues a sentence
    /// that starts with "its client".
    pub(super) fn retry_init(&mut self, endpoint: usize, what: &str) {
        self.endpoint_mut(endpoint).stage = Stage::Booting;
        let next_attempt = self.now() + RESTART_DELAY;
        if let Some(extra) = self.extra_client_index(endpoint) {
            self.extra_clients[extra].retry_at = Some(next_attempt);
        } else {
            self.servers[endpoint].unready_reason = format!("its client {what}");
            self.servers[endpoint].next_attempt = next_attempt;
        }
    }

    /// Replaces a client process, and with it its connections. `what` continues a sentence that
    /// starts with "its client".
    pub(super) fn restart_client(&mut self, endpoint: usize, what: &str) -> Step {
        let node = self.node_of_endpoint(endpoint);
        let note = format!("its client {what}, and is restarted");
        self.events.mark(Kind::Note, Some(node), self.now(), &note);
        // The log is read before the kill, so that the client's last lines can be quoted.
        self.finish_logs(node)?;
        self.endpoint_mut(endpoint).kill();
        // This must follow the kill, whose stage `Down` would say that the server does not run.
        self.retry_init(endpoint, what);
        self.disconnect(endpoint, &format!("no reply: the client {what}"))?;
        Ok(())
    }

    /// Restarts a client process that has exited. Before the load, the exit of a node's first
    /// client is an error of the test.
    pub(super) fn restart_exited_client(&mut self, endpoint: usize, how: &str) -> Step {
        self.restart_client(endpoint, how)?;
        let node = self.node_of_endpoint(endpoint);
        let last_line = self.endpoint(endpoint).log.tail.back();
        // The run's warning about exited clients quotes this. A silent client has only its exit.
        self.servers[node].client_last_words = last_line.map_or(how, String::as_str).to_owned();
        self.servers[node].client_exits += 1;
        // The exit of an extra client is no error even before the load. It may only mean that the
        // client program cannot run twice, and the first process still serves.
        let is_first_process = endpoint == node;
        if self.phase == Phase::Startup && is_first_process {
            let name = &self.nodes[node].name;
            let log = self.nodes[node].log.quote();
            let advice =
                "if the server is not usable yet, answer init with an error to get another try";
            return Err(anyhow!(
                "the client of {name} {how} before the load began; {advice}\n{log}"
            )
            .into());
        }
        Ok(())
    }

    /// Schedules the restart of a server that has exited, and blames the server unless a fault or
    /// the server file explains the exit.
    fn on_server_exit(&mut self, file: &ServerFile, node: usize, how: &str) -> Step {
        self.events.mark(Kind::Note, Some(node), self.now(), how);
        // The server has exited, but its clients still run and their requests must be ended.
        self.kill_node(node)?;
        // `supervise` starts the server again after this delay, unless it is abandoned below.
        self.servers[node].next_attempt = self.now() + RESTART_DELAY;
        self.servers[node].unready_reason = format!("it {how}");
        // Some servers refuse to run as root. That is no failure: such a server is started again as
        // the user `nobody`.
        if self.retry_without_root(node)? {
            return Ok(());
        }

        let mut how = how.to_owned();
        let mut has_crashed = is_fatal_signal(&how);
        // If `start` is a pipeline, only the log shows a fatal signal.
        if !has_crashed && let Some(report) = self.servers[node].reported_signal() {
            how = format!("{how} after \"{report}\"");
            has_crashed = true;
        }
        // A fault of the server file runs the user's commands, which may stop the server on
        // purpose. During such a fault, this call keeps the server down until the fault ends. A
        // server that dies of a signal such as SIGABRT has crashed nevertheless.
        let is_held_by_command = self.excuse_exit_by_command(node);
        if is_held_by_command && !has_crashed {
            return Ok(());
        }
        if self.is_damaged(node) {
            self.on_damaged_server_exit(node, &how);
            return Ok(());
        }
        // A server that cannot even start shows a mistake in the server file, and gets no verdict.
        if self.is_first_start(node) {
            let name = &self.nodes[node].name;
            let log = self.servers[node].log.quote();
            let advice = "start must stay in the foreground, and runs in the node's empty directory ($HERE is the file's)";
            return Err(anyhow!("{name} {how} before the load began; {advice}\n{log}").into());
        }

        // `may-exit` in the server file says that the server exits on purpose and expects a
        // restart. Death by a fatal signal is not such an exit.
        let is_exit_allowed = file.may_exit && !has_crashed;
        // A server is right to stop when its disk fails. A restart does not repair what a failed
        // write or sync left behind, so an error before this start excuses an exit too. A power
        // loss ends the excuse: it stands for a reboot with a repaired disk, from which the server
        // must recover. The excuse can hide an unrelated crash, but `abandon_if_exits_continue`
        // still blames a server that keeps exiting. Fatal log lines have no such second check, so
        // their excuse is narrower.
        let is_excused_by_disk = self.had_disk_error(node);
        if self.was_interrupted_by_disk(node) {
            // The test itself may have caused this exit, which so proves nothing either way. This
            // case comes first, so that the exit is neither blamed as a crash nor passed as
            // excused.
            let cause = "in a run with disk faults, a signal without SA_RESTART can interrupt a call to a file";
            self.blame_server(node, Validity::Unknown, &format!("{how} after EINTR; {cause}"));
        } else if is_exit_allowed {
            self.warnings.push(format!("{} {how}, which may-exit allows", self.nodes[node].name));
        } else if !is_excused_by_disk {
            self.blame_server(node, Validity::Invalid("crash"), &format!("crashed: it {how}"));
        }
        self.abandon_if_exits_continue(node, &how);
        Ok(())
    }

    /// Whether the simulated disk may have caused a server's exit. The simulation lets a signal
    /// interrupt a call to a file, which then fails with `EINTR`. That does not happen with a real
    /// disk, so the server need not handle it.
    fn was_interrupted_by_disk(&self, node: usize) -> bool {
        // The first letter of "interrupted" is left out, because it may be a capital or a small
        // one.
        let reports_eintr =
            |line: &String| line.contains("nterrupted system call") || line.contains("EINTR");
        // A node has a simulated disk only in a run with disk faults.
        self.nodes[node].disk.is_some() && self.servers[node].log.tail.iter().any(reports_eintr)
    }

    /// Counts an exit outside the load. The run waits for all servers then, and would wait for ever
    /// for one that exits after each restart. Exits during the load need no limit, because the load
    /// ends at its time limit anyway.
    fn abandon_if_exits_continue(&mut self, node: usize, how: &str) {
        let server = &mut self.servers[node];
        if self.phase != Phase::Load {
            server.counted_exits += 1;
        }
        if server.counted_exits >= FINAL_EXITS_MAX {
            server.is_abandoned = true;
            let what = format!("keeps exiting after the last fault: it {how}");
            self.blame_server(node, Validity::Invalid("crash"), &what);
        }
    }

    /// Whether the load has not begun and no fault has hit the node. A failure is then a mistake in
    /// the server file. One fault can come before the load: `startup-power` cuts the power during
    /// the first start, and a failure after that is the server's own.
    fn is_first_start(&self, node: usize) -> bool {
        self.phase == Phase::Startup
            && !self.nemesis.started.iter().any(|fault| fault.targets.contains(&node))
    }

    /// Whether a fault has wiped or corrupted the node's directory. Its server is then right to
    /// refuse to run. A fault without an effect, such as wiping an empty directory, is no excuse.
    fn is_damaged(&self, node: usize) -> bool {
        self.nemesis.started.iter().any(|fault| {
            let is_damage = matches!(fault.kind, FaultKind::Wipe | FaultKind::Corrupt);
            is_damage && fault.report.effect.is_some() && fault.targets.contains(&node)
        })
    }

    /// Blames a server for a line that matches `fatal-log`. After damage to its data, or an
    /// injected disk error, such a line is a correct reaction and only causes a warning. Unlike an
    /// exit, the line is excused only by an error since the server's last start. Otherwise one
    /// early error would hide every broken invariant in the rest of the run.
    pub(super) fn on_fatal_log_line(&mut self, node: usize, line: &str) {
        let what = format!("logged a line that matches fatal-log: {line}");
        let excuse = if self.is_damaged(node) {
            "whose data was damaged"
        } else if self.disk_activity(node).errors > self.servers[node].disk_errors_at_start {
            "which got an injected disk error"
        } else {
            self.blame_server(node, Validity::Invalid("fatal log"), &what);
            return;
        };
        let subject = format!("{}, {excuse},", self.nodes[node].name);
        // One warning for each node and excuse is enough.
        if !self.warnings.iter().any(|warning| warning.starts_with(&subject)) {
            self.warnings.push(format!("{subject} {what}"));
        }
    }

    /// Handles the exit of a server with damaged data. Such a server may refuse every start, so its
    /// exits count towards abandoning it even during the load. Only the first exit and the last one
    /// cause a warning.
    fn on_damaged_server_exit(&mut self, node: usize, how: &str) {
        let server = &mut self.servers[node];
        server.counted_exits += 1;
        server.is_abandoned = server.counted_exits >= FINAL_EXITS_MAX;
        let last_line = server.log.tail.back().map_or("", String::as_str);
        let consequence = match server.counted_exits {
            1 => "it is restarted",
            FINAL_EXITS_MAX => "the run continues without it",
            _ => return,
        };
        let name = &self.nodes[node].name;
        self.warnings.push(format!(
            "{name} {how} after its data was damaged, and {consequence}: {last_line}"
        ));
    }

    /// Abandons a server that has not become ready in time. That proves no bug, because the server
    /// may only be slow, so the verdict is at worst unknown.
    fn give_up(&mut self, node: usize) -> Step {
        self.kill_node(node)?;
        let is_first_start = self.is_first_start(node);
        let server = &mut self.servers[node];
        server.is_abandoned = true;
        let seconds = self.program.init_timeout.as_secs_f64();
        let what =
            format!("was not ready within {seconds} s (--init-timeout): {}", server.unready_reason);
        // A server that never came up shows a mistake in the server file, so there is no verdict.
        if is_first_start {
            let logs = [server.log.quote(), self.nodes[node].log.quote()].join("\n");
            return Err(anyhow!("{} {what}\n{}", self.nodes[node].name, logs.trim()).into());
        }
        // A server is right to stay out of the cluster if a fault has damaged its data.
        if self.is_damaged(node) {
            let name = &self.nodes[node].name;
            self.warnings.push(format!(
                "the run continues without {name}, whose data was damaged; it {what}"
            ));
        } else {
            self.blame_server(node, Validity::Unknown, &format!("did not recover; it {what}"));
        }
        Ok(())
    }

    /// Records a failure of a server. At the end of the run, the first of the worst failures
    /// becomes the verdict, unless the history has a violation. The others become warnings.
    ///
    /// Each server keeps only its first failure of each `validity`, such as its first crash. A
    /// server that crashes after every restart would otherwise fill the report.
    fn blame_server(&mut self, node: usize, validity: Validity, what: &str) {
        let is_known = self
            .server_failures
            .iter()
            .any(|(known, failure)| *known == node && failure.validity == validity);
        if is_known {
            return;
        }
        let mut verdict = TrialVerdict::new(validity, format!("{} {what}", self.nodes[node].name));
        verdict.at = Some(self.now());
        verdict.evidence = self.servers[node].log.quote();
        self.server_failures.push((node, verdict));
    }
}
