//! Tells a late replica from one that has lost data: before the final reads, servers are read until
//! they agree.

use std::time::Duration;

use serde_json::Value;

use super::node::Stage;
use super::run::{ProgramRun, Step};
use crate::events::Kind;

/// How long `synod test --server` waits for replicas that differ, without `--convergence-time`.
const CONVERGENCE_TIME: Duration = Duration::from_secs(30);

/// The wait between two comparisons of the replicas.
const COMPARISON_INTERVAL: Duration = Duration::from_millis(500);

impl ProgramRun<'_> {
    /// How much longer than `--recovery-time` replicas may lag.
    pub(super) fn convergence_time(&self) -> Duration {
        if self.servers.len() < 2 {
            return Duration::ZERO;
        }
        self.program.args.convergence_time.unwrap_or(CONVERGENCE_TIME)
    }

    /// Reads all replicas until they agree, or until `--convergence-time` has passed.
    ///
    /// A replica that still changes in the last third of that time may only need longer. Then
    /// `catching_up` is set, so that what the final reads lack does not count as lost.
    pub(super) fn await_convergence(&mut self) -> Step {
        if self.servers.len() < 2 || self.program.workload.comparable_read().is_none() {
            return Ok(());
        }
        let deadline = self.deadline_after(self.convergence_time());
        let start = self.now();
        let mut previous: Vec<Option<Value>> = vec![None; self.nodes.len()];
        let mut last_change = None;
        for round in 0.. {
            let answers = self.read_replicas()?;
            let waited = (self.now() - start).as_secs_f64();
            if answers.iter().all(|(_, answer)| answer.is_some() && *answer == answers[0].1) {
                if round > 0 {
                    self.warnings.push(format!(
                        "a replica was late: the replicas agreed only {waited:.1} s after --recovery-time"
                    ));
                }
                return Ok(());
            }
            for (node, answer) in answers {
                let Some(answer) = answer else { continue };
                if previous[node].as_ref().is_some_and(|before| *before != answer) {
                    last_change = Some((node, self.now()));
                }
                previous[node] = Some(answer);
            }
            if self.has_passed(deadline) {
                let note = format!(
                    "the replicas still differ after {waited:.1} s; if yours may lag longer, raise --convergence-time"
                );
                self.events.mark(Kind::Note, None, self.now(), &note);
                self.warnings.push(note);
                break;
            }
            self.wait(COMPARISON_INTERVAL)?;
        }
        if let Some((node, time)) = last_change
            && self.now() - time <= (self.now() - start) / 3
        {
            self.catching_up = Some(node);
        }
        Ok(())
    }

    /// Reads each node that is still part of the run. The answer of a node is `None` if its read
    /// has failed.
    fn read_replicas(&mut self) -> Step<Vec<(usize, Option<Value>)>> {
        self.settle()?;
        for node in 0..self.nodes.len() {
            self.clients.all[node].answer = None;
            if self.nodes[node].stage == Stage::Ready
                && let Some(read) = self.program.workload.comparable_read()
            {
                self.request(node, read)?;
            }
        }
        self.settle()?;
        let mut answers = Vec::new();
        for node in 0..self.nodes.len() {
            // The final reads must not repeat this read.
            self.clients.all[node].failed = None;
            if !self.is_abandoned(node) {
                answers.push((node, self.clients.all[node].answer.take()));
            }
        }
        Ok(answers)
    }
}
