//! Keeps the servers of a run and their clients running, as a service manager would.
//!
//! The client program takes the place of the node for the rest of the run: it gets `init` and the
//! requests. Its own failures are never the server's fault. A server that crashes is restarted,
//! because the history may show more.

use std::process::Command;
use std::time::Duration;

use anyhow::anyhow;

use super::address::Channel;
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

/// How often a server may exit after the load before `synod test` continues without it.
const FINAL_EXITS_MAX: u32 = 3;

impl ProgramRun<'_> {
    /// Prepares a script of the server file to run on `host`, with the variables of `node`.
    pub(super) fn shell(&self, host: usize, script: &str, node: usize) -> anyhow::Result<Command> {
        let mut command = self.switch.shell(host, script, self.program, node)?;
        command.env("SYNOD_DATA_DIR", &self.nodes[node].directory);
        Ok(command)
    }

    pub(super) fn start_server(&mut self, file: &ServerFile, number: usize) -> Step {
        let mut command = self.shell(number, &file.start, number)?;
        if let Some(clocks) = &self.clocks {
            clocks.preload(&mut command, number);
        }
        self.servers[number].disk_errors_at_start = self.disk_activity(number).errors;
        let node = &mut self.nodes[number];
        command.current_dir(&node.directory);
        node.stage = Stage::Booting;
        let token = Channel::ServerLog.token(number);
        Ok(self.servers[number].start(command, node.disk.as_ref(), self.poll.registry(), token)?)
    }

    /// Takes a server one step towards being ready, or gives it up after `--init-timeout`.
    pub(super) fn supervise(&mut self, file: &ServerFile, node: usize) -> Step {
        if let Some(how) = self.servers[node].exit() {
            self.server_exited(file, node, &how)?;
        }
        let now = self.now();
        let clock = self.timeout_clock();
        let stage = self.nodes[node].stage;
        let server = &mut self.servers[node];
        // Many servers are ready only with a quorum, which any fault may take away.
        if stage == Stage::Ready || !self.nemesis.active.is_empty() {
            server.excused = clock;
        }
        if server.is_abandoned {
            return Ok(());
        }
        if clock > server.excused + self.program.init_timeout {
            return self.give_up(node);
        }
        if now < server.next_attempt {
            return Ok(());
        }
        match stage {
            Stage::Down => self.restart_node(node),
            Stage::Booting => self.start_client_if_ready(file, node),
            _ => Ok(()),
        }
    }

    fn start_client_if_ready(&mut self, file: &ServerFile, node: usize) -> Step {
        let probe =
            file.ready_command.as_ref().map(|script| self.shell(node, script, node)).transpose()?;
        self.servers[node].next_attempt = self.now() + READY_INTERVAL;
        let server = &mut self.servers[node];
        if let Some(missing) = server.missing_sign(file, self.switch.addresses[node], probe)? {
            server.obstacle = missing;
            return Ok(());
        }
        if self.nodes[node].pid().is_none() {
            server.obstacle =
                "its client has not answered init (flush standard output after each message)"
                    .into();
        }
        self.start_client(file, node)
    }

    /// Sends `init` again after a while. `what` continues a sentence that starts with "its client".
    pub(super) fn retry_init(&mut self, endpoint: usize, what: &str) {
        self.endpoint_mut(endpoint).stage = Stage::Booting;
        let next_attempt = self.now() + RESTART_DELAY;
        if let Some(extra) = endpoint.checked_sub(self.nodes.len()) {
            self.extra_clients[extra].retry_at = Some(next_attempt);
        } else {
            self.servers[endpoint].obstacle = format!("its client {what}");
            self.servers[endpoint].next_attempt = next_attempt;
        }
    }

    /// Replaces a client process, and with it its connections.
    pub(super) fn restart_client(&mut self, endpoint: usize, what: &str) -> Step {
        let node = endpoint % self.nodes.len();
        self.events.mark(
            Kind::Note,
            Some(node),
            self.now(),
            &format!("its client {what}, and is restarted"),
        );
        self.finish_logs(node)?;
        self.endpoint_mut(endpoint).kill();
        self.retry_init(endpoint, what);
        self.disconnect(endpoint, &format!("no reply: the client {what}")).map(drop)
    }

    /// Restarts a client process that has exited. Before the load, the exit of a node's first
    /// client is an error of the test.
    pub(super) fn client_exited(&mut self, endpoint: usize, how: &str) -> Step {
        self.restart_client(endpoint, how)?;
        let node = endpoint % self.nodes.len();
        let last_words =
            self.endpoint(endpoint).log.tail.back().map_or(how, String::as_str).to_owned();
        let exits = &mut self.servers[node].client_exits;
        *exits = (exits.0 + 1, last_words);
        // If only a second process fails, the client cannot run twice, and the first process still
        // serves.
        if self.phase == Phase::Startup && endpoint == node {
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
    fn server_exited(&mut self, file: &ServerFile, node: usize, how: &str) -> Step {
        self.events.mark(Kind::Note, Some(node), self.now(), how);
        self.kill_node(node)?;
        self.servers[node].next_attempt = self.now() + RESTART_DELAY;
        self.servers[node].obstacle = format!("it {how}");
        if self.retry_without_root(node)? {
            return Ok(());
        }
        let report = self.servers[node].reported_signal().filter(|_| !is_fatal_signal(how));
        let has_crashed = is_fatal_signal(how) || report.is_some();
        let how = &report.map_or(how.to_owned(), |report| format!("{how} after \"{report}\""));
        // A user's command may stop a server. A server that aborts on such a command has crashed
        // nevertheless.
        if self.excuse_exit_by_command(node) && !has_crashed {
            return Ok(());
        }
        if self.is_damaged(node) {
            self.damaged_server_exited(node, how);
            return Ok(());
        }
        if self.is_first_start(node) {
            let name = &self.nodes[node].name;
            let log = self.servers[node].log.quote();
            let advice = "start must stay in the foreground, and runs in the node's empty directory ($HERE is the file's)";
            return Err(anyhow!("{name} {how} before the load began; {advice}\n{log}").into());
        }
        let is_interrupted =
            |line: &String| line.contains("nterrupted system call") || line.contains("EINTR");
        if self.nodes[node].disk.is_some() && self.servers[node].log.tail.iter().any(is_interrupted)
        {
            let cause = "in a run with disk faults, a signal without SA_RESTART can interrupt a call to a file";
            self.blame_server(node, Validity::Unknown, &format!("{how} after EINTR; {cause}"));
        } else if file.may_exit && !has_crashed {
            self.warnings.push(format!("{} {how}, which may-exit allows", self.nodes[node].name));
        } else if !self.had_disk_error(node) {
            self.blame_server(node, Validity::Invalid("crash"), &format!("crashed: it {how}"));
        }
        if self.phase != Phase::Load {
            self.servers[node].final_exits += 1;
        }
        if self.servers[node].final_exits == FINAL_EXITS_MAX {
            self.servers[node].is_abandoned = true;
            self.blame_server(
                node,
                Validity::Invalid("crash"),
                &format!("keeps exiting after the last fault: it {how}"),
            );
        }
        Ok(())
    }

    /// Whether the load has not begun and no fault has hit the node. A failure is then a mistake in
    /// the server file.
    fn is_first_start(&self, node: usize) -> bool {
        self.phase == Phase::Startup
            && !self.nemesis.started.iter().any(|fault| fault.targets.contains(&node))
    }

    /// Whether a fault has wiped or corrupted the node's directory. Its server is then right to
    /// refuse to run.
    fn is_damaged(&self, node: usize) -> bool {
        self.nemesis.started.iter().any(|fault| {
            let is_damage = matches!(fault.kind, FaultKind::Wipe | FaultKind::Corrupt);
            is_damage && fault.report.effect.is_some() && fault.targets.contains(&node)
        })
    }

    /// Blames a server for a line that matches `fatal-log`. After damage to its data, or an
    /// injected disk error, such a line is a correct reaction and only causes a warning.
    pub(super) fn logged_fatal_line(&mut self, node: usize, line: &str) {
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
        if !self.warnings.iter().any(|warning| warning.starts_with(&subject)) {
            self.warnings.push(format!("{subject} {what}"));
        }
    }

    /// Warns of the first exit of a server with damaged data, and abandons it after several.
    fn damaged_server_exited(&mut self, node: usize, how: &str) {
        let server = &mut self.servers[node];
        server.final_exits += 1;
        server.is_abandoned = server.final_exits >= FINAL_EXITS_MAX;
        let last_line = server.log.tail.back().map_or("", String::as_str);
        let consequence = match server.final_exits {
            1 => "it is restarted",
            FINAL_EXITS_MAX => "the run continues without it",
            _ => return,
        };
        let name = &self.nodes[node].name;
        self.warnings.push(format!(
            "{name} {how} after its data was damaged, and {consequence}: {last_line}"
        ));
    }

    /// Abandons a server that has not become ready in time.
    fn give_up(&mut self, node: usize) -> Step {
        self.kill_node(node)?;
        let is_first_start = self.is_first_start(node);
        let server = &mut self.servers[node];
        server.is_abandoned = true;
        let seconds = self.program.init_timeout.as_secs_f64();
        let what =
            format!("was not ready within {seconds} s (--init-timeout): {}", server.obstacle);
        if is_first_start {
            let logs = [server.log.quote(), self.nodes[node].log.quote()].join("\n");
            return Err(anyhow!("{} {what}\n{}", self.nodes[node].name, logs.trim()).into());
        }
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

    /// Records the first failure of each class of each server. The first of the worst becomes the
    /// verdict, unless the history has a violation, and the others become warnings.
    fn blame_server(&mut self, node: usize, validity: Validity, what: &str) {
        if self
            .server_failures
            .iter()
            .any(|(known, failure)| *known == node && failure.validity == validity)
        {
            return;
        }
        let mut verdict = TrialVerdict::new(validity, format!("{} {what}", self.nodes[node].name));
        verdict.at = Some(self.now());
        verdict.evidence = self.servers[node].log.quote();
        self.server_failures.push((node, verdict));
    }
}
