//! Distinguishes a late replica from one that has lost data.
//!
//! After all faults have ended, the run waits for `--recovery-time`. Then the final reads ask the
//! nodes for their data, and the verdict depends on them. But an asynchronous standby, for example,
//! may need longer to catch up after a partition, and would be accused of losing writes. So before
//! the final reads, the servers are read until they agree, for at most `--convergence-time`. They
//! are also compared [between the faults](super::progress).
//!
//! This applies to sets and counters, whose replicas must all return the same value in the end.
//! Only those workloads have a `comparable_read`.
//!
//! | the replicas | consequence |
//! |---|---|
//! | agree in time | the final reads decide |
//! | still differ, and one has changed lately | a violation is reported as unknown |
//! | still differ, and none has changed lately | the final reads decide: replication is stuck |
//!
//! "Lately" is the last third of the wait. A larger share would excuse more replicas that are
//! stuck, and a smaller one would accuse more that catch up in bursts.

use std::time::Duration;

use serde_json::Value;

use super::node::Stage;
use super::run::{ProgramRun, Step};
use crate::events::Kind;
use crate::outcome::counted;

/// How long `synod test --server` waits for replicas that differ, without `--convergence-time`.
const CONVERGENCE_TIME: Duration = Duration::from_secs(30);

/// The wait between two comparisons of the replicas.
const COMPARISON_INTERVAL: Duration = Duration::from_millis(500);

/// The result of one replica's read.
struct ReplicaRead {
    node: usize,
    /// `None` if the read has failed, or the node was not ready for it.
    value: Option<Value>,
}

/// Whether all replicas have answered, and with the same value.
fn all_agree(reads: &[ReplicaRead]) -> bool {
    reads.iter().all(|read| read.value.is_some() && read.value == reads[0].value)
}

/// What each replica has returned. Of a set, only the size is shown.
fn describe_reads(reads: &[ReplicaRead], names: &[String]) -> String {
    let mut clauses = Vec::new();
    for ReplicaRead { node, value } in reads {
        let name = &names[*node];
        clauses.push(match value {
            Some(Value::Array(set)) => {
                format!("{name} had {}", counted(set.len() as u64, "element"))
            }
            Some(value) => format!("{name} had {value}"),
            None => format!("{name} did not answer"),
        });
    }
    clauses.join(", ")
}

/// How a wait for the replicas has ended.
pub(super) enum Comparison {
    /// Replicas that agree at the first comparison were not late.
    Agreed { was_late: bool },
    /// `catching_up` is a replica that has changed lately, and `failing` one whose last read has failed.
    Differed { catching_up: Option<usize>, failing: Option<usize>, difference: String },
}

impl ProgramRun<'_> {
    /// How much longer than `--recovery-time` replicas may lag. It is zero for a single server,
    /// which has no replica to wait for. It is also zero with `--bin`, where `servers` is empty,
    /// because `--convergence-time` applies only to `--server`.
    pub(super) fn convergence_time(&self) -> Duration {
        if self.servers.len() < 2 {
            return Duration::ZERO;
        }
        self.program.args.convergence_time.unwrap_or(CONVERGENCE_TIME)
    }

    pub(super) fn has_comparable_replicas(&self) -> bool {
        self.servers.len() >= 2 && self.program.workload.comparable_read().is_some()
    }

    /// Waits for the replicas before the final reads. One that is still catching up after
    /// `--convergence-time` may only need longer, and turns a violation into the verdict "unknown".
    pub(super) fn await_convergence(&mut self) -> Step {
        if !self.has_comparable_replicas() {
            return Ok(());
        }
        let start = self.now();
        let comparison = self.compare_replicas(self.convergence_time())?;
        let waited = (self.now() - start).as_secs_f64();
        match comparison {
            Comparison::Agreed { was_late: false } => {}
            Comparison::Agreed { was_late: true } => self.warnings.push(format!(
                "a replica was late: the replicas agreed only {waited:.1} s after --recovery-time"
            )),
            Comparison::Differed { catching_up, .. } => {
                let note = format!(
                    "the replicas still differ after {waited:.1} s; if yours may lag longer, raise --convergence-time"
                );
                self.events.mark(Kind::Note, None, self.now(), &note);
                self.warnings.push(note);
                self.catching_up = catching_up;
            }
        }
        Ok(())
    }

    /// Reads all replicas until they agree, or until `patience` has passed.
    pub(super) fn compare_replicas(&mut self, patience: Duration) -> Step<Comparison> {
        let deadline = self.deadline_after(patience);
        let start = self.now();
        // The last answer of each node; `None` until its first successful read.
        let mut previous: Vec<Option<Value>> = vec![None; self.nodes.len()];
        // The node whose value has changed most recently, and when.
        let mut last_change = None;
        let mut was_late = false;
        loop {
            let reads = self.read_replicas()?;
            if all_agree(&reads) {
                return Ok(Comparison::Agreed { was_late });
            }
            was_late = true;
            let difference = describe_reads(&reads, &self.program.nodes);
            let failing = reads.iter().find(|read| read.value.is_none()).map(|read| read.node);
            for ReplicaRead { node, value } in reads {
                // Only two different answers of one node show that it is catching up. A failed read
                // does not, and neither does the node's first answer.
                let Some(value) = value else { continue };
                if previous[node].as_ref().is_some_and(|before| *before != value) {
                    last_change = Some((node, self.now()));
                }
                previous[node] = Some(value);
            }
            // The deadline is checked after the reads, so that the replicas are compared at least
            // once, even with `--convergence-time 0`.
            if self.has_passed(deadline) {
                let lately = self.now() - (self.now() - start) / 3;
                let catching_up = last_change.filter(|(_, at)| *at >= lately).map(|(node, _)| node);
                return Ok(Comparison::Differed { catching_up, failing, difference });
            }
            self.wait(COMPARISON_INTERVAL)?;
        }
    }

    /// Reads all replicas once. Each node has a client of its own for this, whose position in
    /// `clients.all` is the node's.
    fn read_replicas(&mut self) -> Step<Vec<ReplicaRead>> {
        // `settle` waits until the nodes are ready and no request is in flight. Here that frees the
        // clients, and after the requests it collects the answers.
        self.settle()?;
        for node in 0..self.nodes.len() {
            // The answer to an earlier request must not pass for the result of this read.
            self.clients.all[node].answer = None;
            if self.nodes[node].stage == Stage::Ready
                && self.clients.all[node].pending.is_none()
                && let Some(read) = self.program.workload.comparable_read()
            {
                self.send_request(node, read)?;
            }
        }
        self.settle()?;
        let mut reads = Vec::new();
        for node in 0..self.nodes.len() {
            // The final reads repeat a client's failed request, and must not repeat this read.
            self.clients.all[node].failed = None;
            // The run no longer restarts an abandoned server. It never answers, so with it the
            // replicas could never agree.
            if !self.is_abandoned(node) {
                reads.push(ReplicaRead { node, value: self.clients.all[node].answer.take() });
            }
        }
        Ok(reads)
    }
}
