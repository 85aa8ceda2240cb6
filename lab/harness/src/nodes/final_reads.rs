//! One pass of the final reads. An acknowledged write that these reads lack may have been lost.
//! [`super::phases`] decides when a pass starts, and repeats it.
//!
//! The workload supplies each node's reads. The node's own client, `clients.all[node]`, sends them
//! one after another. All nodes are read at the same time. A read that fails is repeated, so that
//! one late election does not leave the run without a verdict.
//!
//! `FinalReaders` says who must answer: `All` nodes, or `Any` one, for workloads in which followers
//! may refuse.

use std::time::Duration;

use super::node::Stage;
use super::run::{ProgramRun, Step};
use crate::workloads::FinalReaders;

/// How often a final read is tried. The number is a trade: with more attempts a read would survive
/// a longer election, but the verdict on a node that hangs would come later.
const FINAL_ATTEMPTS: u32 = 3;

/// The wait before a failed final read is repeated. Without it, a node that refuses at once during
/// an election would use up all attempts before the election ends.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// The progress of one node's final reads.
struct FinalReader {
    node: usize,
    /// How often the current read has failed.
    failures: u32,
    /// When the failed read is repeated; `None` until its latest failure has been counted.
    retry_at: Option<Duration>,
}

enum FinalReadStatus {
    InProgress,
    /// The node has answered all its reads.
    Done,
    /// The node was abandoned before it had answered all its reads.
    Abandoned,
    /// A read has failed too often, the last time with this error.
    Failed(String),
}

/// A node whose final read has failed too often.
struct FailedReader {
    node: usize,
    last_error: String,
}

/// How the nodes of a pass have ended their final reads.
#[derive(Default)]
struct PassOutcome {
    /// Whether some node has answered all its reads.
    has_answer: bool,
    abandoned: Vec<usize>,
    failed: Vec<FailedReader>,
}

impl PassOutcome {
    fn record(&mut self, node: usize, status: FinalReadStatus) {
        match status {
            FinalReadStatus::InProgress => {}
            FinalReadStatus::Done => self.has_answer = true,
            FinalReadStatus::Abandoned => self.abandoned.push(node),
            FinalReadStatus::Failed(last_error) => {
                self.failed.push(FailedReader { node, last_error });
            }
        }
    }

    /// The abandoned node to report if no node has answered. A server with damaged data is
    /// abandoned with only a warning, so the run would otherwise pass without reading its writes.
    fn missing_reader(&self) -> Option<usize> {
        if self.has_answer {
            return None;
        }
        self.abandoned.first().copied()
    }
}

impl ProgramRun<'_> {
    /// Makes the final reads, for at most `time_limit`. Returns why they are incomplete, if they
    /// are.
    pub(super) fn final_reads(
        &mut self,
        readers: FinalReaders,
        time_limit: Duration,
    ) -> Step<Option<String>> {
        // The timeout clock leaves out waits for a CPU, so a busy machine does not use up the time.
        let end = self.timeout_clock() + time_limit;
        // Where followers may refuse, only the nodes that have served since the faults are asked.
        // If that is no node, the pass is empty and reports no failure. The caller reports the
        // nodes that have not recovered.
        let mut in_progress: Vec<FinalReader> = (0..self.nodes.len())
            .filter(|&node| readers == FinalReaders::All || self.recovery.serves(node))
            .map(|node| FinalReader { node, failures: 0, retry_at: None })
            .collect();
        let mut outcome = PassOutcome::default();
        while !in_progress.is_empty() {
            let now = self.now();
            if self.timeout_clock() > end {
                let seconds = time_limit.as_secs();
                return Ok(Some(format!("the final reads did not end within {seconds} s")));
            }
            for mut reader in std::mem::take(&mut in_progress) {
                match self.advance_final_reader(&mut reader, now)? {
                    FinalReadStatus::InProgress => in_progress.push(reader),
                    status => outcome.record(reader.node, status),
                }
            }
            // The event loop delivers the replies and times out the reads. It returns at its next
            // periodic tick at the latest, so the retries need no timer of their own.
            self.turn(Duration::MAX)?;
        }
        let has_enough_answers = readers == FinalReaders::Any && outcome.has_answer;
        if has_enough_answers {
            return Ok(None);
        }
        if let Some(reason) = self.judge_failed_readers(readers, &outcome.failed)? {
            return Ok(Some(reason));
        }
        let Some(node) = outcome.missing_reader() else { return Ok(None) };
        let name = &self.nodes[node].name;
        Ok(Some(format!("no node completed the final reads, and {name} no longer runs")))
    }

    /// Ends the run if one of the `failed` nodes hangs. Otherwise returns the first failure, if
    /// there is one. A verdict has only one reason, so the other failures become warnings.
    fn judge_failed_readers(
        &mut self,
        readers: FinalReaders,
        failed: &[FailedReader],
    ) -> Step<Option<String>> {
        // Silence proves a hang only if the workload requires every node to answer. Otherwise a
        // node may be waiting for a leader. With `--server` it proves nothing either, because the
        // client program may be what hangs.
        let silence_proves_hang = readers == FinalReaders::All && self.servers.is_empty();
        if silence_proves_hang {
            // `unanswered` is a request that has timed out since the node's last reply. A node that
            // has refused its reads with errors has none, and does not hang.
            let nodes = failed.iter().map(|reader| reader.node);
            let silent = nodes.filter(|&node| self.nodes[node].unanswered.is_some());
            // The others may only be waiting for the node that fell silent first.
            if let Some(node) = silent.min_by_key(|&node| self.nodes[node].last_output) {
                return Err(self.blame_for_hang(node));
            }
        }
        let mut first_reason = None;
        for FailedReader { node, last_error } in failed {
            let name = &self.nodes[*node].name;
            let reason = format!(
                "{name} failed its final read {FINAL_ATTEMPTS} times, last with {last_error}"
            );
            if first_reason.is_none() {
                first_reason = Some(reason);
            } else {
                self.warnings.push(reason);
            }
        }
        Ok(first_reason)
    }

    /// Sends a node's next final read, or repeats the failed one after a delay.
    fn advance_final_reader(
        &mut self,
        reader: &mut FinalReader,
        now: Duration,
    ) -> Step<FinalReadStatus> {
        let node = reader.node;
        // An abandoned node will never answer, so the pass does not wait for it. A failure or a
        // warning was recorded when the node was abandoned.
        if self.is_abandoned(node) {
            return Ok(FinalReadStatus::Abandoned);
        }
        let client = &mut self.clients.all[node];
        // Wait for the reply to the last read, or for a node that is being restarted.
        if client.pending.is_some() || self.nodes[node].stage != Stage::Ready {
            return Ok(FinalReadStatus::InProgress);
        }
        if let Some((_, error)) = &client.failed {
            // Every turn of the event loop comes here until the retry is due, but only the first
            // one may count the failure.
            if reader.retry_at.is_none() {
                reader.failures += 1;
                if reader.failures == FINAL_ATTEMPTS {
                    return Ok(FinalReadStatus::Failed(error.clone()));
                }
                reader.retry_at = Some(now + RETRY_DELAY);
            }
            if reader.retry_at.is_some_and(|at| now < at) {
                return Ok(FinalReadStatus::InProgress);
            }
        }
        let request = match client.failed.take() {
            Some((failed, _)) => failed,
            None => {
                // Each read gets its own attempts.
                reader.failures = 0;
                let Some(next) = self.workload.final_read(node) else {
                    return Ok(FinalReadStatus::Done);
                };
                next
            }
        };
        reader.retry_at = None;
        self.send_request(node, request)?;
        Ok(FinalReadStatus::InProgress)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An abandoned node leaves the final reads incomplete, unless another node answers them.
    #[test]
    fn an_abandoned_node_has_not_answered() {
        let mut outcome = PassOutcome::default();
        assert_eq!(outcome.missing_reader(), None);

        outcome.record(1, FinalReadStatus::Abandoned);
        outcome.record(0, FinalReadStatus::Failed("a timeout".to_owned()));
        assert!(!outcome.has_answer);
        assert_eq!(outcome.missing_reader(), Some(1));

        outcome.record(2, FinalReadStatus::Done);
        assert!(outcome.has_answer);
        assert_eq!(outcome.missing_reader(), None);
    }
}
