//! Concludes a run: stops its nodes, chooses its verdict, and assembles its outcome.
//!
//! A run that a [misbehaving node](super::misbehavior) has ended has its verdict already. Any other
//! run has several *findings*: the checker's result, the failures of its servers, and objections,
//! for example that no write ever succeeded.
//!
//! The worst finding becomes the verdict, and the others become warnings. A violation in the
//! history comes first, then any other invalid finding, then an unknown one. The run is valid only
//! if there is none of these.
//!
//! An `Audit` compares the final reads with the acknowledged writes.
//!
//! A run tests either servers (`--server`), through a client program of the user, or a program that
//! speaks Maelstrom's protocol itself (`--bin`). `servers` is empty in the second case. Servers
//! must meet more demands, because a program of `--bin` is to get Maelstrom's verdict.

use std::collections::HashSet;
use std::time::Duration;

use super::history::Tally;
use super::run::{ProgramRun, Step, Stop};
use crate::coverage::{self, Failover};
use crate::outcome::{InjectedFault, Outcome, TrialVerdict, Validity, counted};
use crate::workloads::{Audit, Conditions};

/// If this many compare-and-sets find another value and none succeeds, that is not bad luck. The
/// number is a cautious rule of thumb; below it the verdict is only unknown.
const CONCLUSIVE_MISMATCHES: u64 = 100;

impl ProgramRun<'_> {
    /// Stops the nodes and judges the run. `ending` is the result of [`ProgramRun::execute`]. It is
    /// `Ok(Some(reason))` if the run shows too little, because the cluster has not recovered or a
    /// final read has failed.
    pub(super) fn conclude(mut self, ending: Step<Option<String>>) -> anyhow::Result<Outcome> {
        let end = self.now();
        for node in 0..self.nodes.len() {
            self.stop_node(node)?;
        }
        // The checker reads the history from its file.
        self.history.flush()?;
        let audit = self.audit();
        let mut verdict = self.choose_verdict(ending, &audit)?;
        let is_valid = verdict.validity == Validity::Valid;
        let has_servers = !self.servers.is_empty();
        // Servers preallocate large files, so the data of many valid runs would fill the disk. A
        // failure to delete the data is ignored, because it does not affect the verdict.
        if is_valid && self.program.discards_valid_data {
            for node in &self.nodes {
                _ = std::fs::remove_dir_all(&node.directory);
            }
        }
        self.collect_warnings(end);
        self.drop_repeated_warnings(&verdict);

        let faults = self.assess_faults(end);
        if self.stall.is_none() {
            self.warnings.extend(coverage::long_outage(
                &self.events,
                &faults,
                self.program.quiet_period(),
            ));
        }
        // These warnings name the faults that tested too little. A run that has found a violation
        // has tested enough. A program of `--bin` gets no such warnings, but its report still lists
        // the shortcomings of each fault.
        if has_servers && !verdict.is_invalid() {
            self.warnings.extend(coverage::warnings(&faults));
        }

        // A valid verdict on servers quotes two figures, to show how much was tested: the writes that
        // were read back, such as "40 of 40 acknowledged writes read back", and what was exercised,
        // such as "3 of 4 faults hit".
        let mut figures = self.figures(end.as_secs_f64());
        if let Some(writes) = self.writes_figure(&audit) {
            if is_valid && has_servers {
                verdict.sentence += &format!("; {}", writes.lines[0]);
            }
            figures.push(writes);
        }
        // Only a run with servers has this figure, so `has_servers` need not be checked.
        if let Some(exercise) = self.exercise_figure(&faults) {
            if is_valid {
                verdict.sentence += &format!("; {}", exercise.lines.join(", "));
            }
            figures.push(exercise);
        }
        Ok(Outcome { verdict, faults, figures, warnings: self.warnings, events: self.events })
    }

    /// The verdict of a run that has ended in this way. It fails if the test itself has failed.
    fn choose_verdict(
        &mut self,
        ending: Step<Option<String>>,
        audit: &Audit,
    ) -> anyhow::Result<TrialVerdict> {
        match ending {
            Ok(incomplete) => self.judge(incomplete, audit),
            Err(Stop::Error(error)) => Err(error),
            // With `--bin` the node itself has misbehaved, and the end of its log is the evidence.
            Err(Stop::Misbehaved(node, verdict)) if self.servers.is_empty() => {
                Ok(TrialVerdict { evidence: self.nodes[node].log.quote(), ..verdict })
            }
            // With `--server` it is a client process that has misbehaved. That says nothing about
            // the server, so the result is an error instead of a verdict.
            Err(Stop::Misbehaved(endpoint, verdict)) => {
                let log = self.endpoint(endpoint).log.quote();
                anyhow::bail!("the client of {}\n{log}", verdict.sentence)
            }
        }
    }

    /// Drops the warnings that the verdict or an earlier warning gives already.
    fn drop_repeated_warnings(&mut self, verdict: &TrialVerdict) {
        self.warnings.retain(|warning| !verdict.sentence.contains(warning));
        let mut seen = HashSet::new();
        self.warnings.retain(|warning| seen.insert(warning.clone()));
    }

    /// Reports what each fault of a run that ended at `end` has done, and what it failed to test.
    fn assess_faults(&mut self, end: Duration) -> Vec<InjectedFault> {
        // A downtime is recorded when it ends, and the assessment needs the unfinished ones too.
        for (row, node) in self.nodes.iter().enumerate() {
            if let Some(since) = node.down_since {
                self.events.down(row, since, end);
            }
        }
        // The unit words a fault's effect, as in "dropped 14 packets".
        let unit = if self.servers.is_empty() { "message" } else { "packet" };
        let mut faults = self.nemesis.reports(end, unit);
        // A fault is expected to cause a failover only among servers, or in a linearizable
        // register. Maelstrom's other workloads are mostly solved without a leader.
        let may_have_leader =
            !self.servers.is_empty() || self.program.workload.is_linearizable_register();
        let failover = if may_have_leader { Failover::Possible } else { Failover::NotExpected };
        coverage::assess(&mut faults, &self.events, self.nodes.len(), failover);
        faults
    }

    /// Returns the first of the worst findings. The other findings that speak against the run
    /// become warnings. `incomplete` is why the run shows too little, if it does.
    fn judge(&mut self, incomplete: Option<String>, audit: &Audit) -> anyhow::Result<TrialVerdict> {
        let mut findings: Vec<TrialVerdict> =
            self.server_failures.iter().map(|(_, failure)| failure.clone()).collect();
        if self.history.operations > 0 {
            let checked = self.judge_operations(incomplete.is_none(), audit)?;
            findings.extend(self.objections(incomplete));
            if checked.is_invalid() {
                // A violation outranks all other findings. It also shows that the run has exercised
                // enough, so the objections about that are left out.
                findings.insert(0, checked);
            } else {
                findings.extend(self.exercise_objections());
                // The checker's result goes last, so that it wins only if nothing else is found.
                findings.push(checked);
            }
        } else if findings.is_empty() {
            // An empty history is consistent, but has tested nothing. If a server has failed, that
            // failure is the more useful verdict.
            let sentence = "no request was sent; raise --rate";
            findings.push(TrialVerdict::new(Validity::Unknown, sentence));
        }
        // There is at least one finding by now. The invalid ones move to the front, because `false`
        // sorts before `true`, and the stable sort keeps the order otherwise.
        findings.sort_by_key(|finding| !finding.is_invalid());
        let verdict = findings.remove(0);
        for finding in findings {
            if finding.validity != Validity::Valid {
                self.warnings.push(finding.sentence);
            }
        }
        Ok(verdict)
    }

    /// Judges what the clients saw: first its consistency, and then the durability of the writes.
    fn judge_operations(
        &mut self,
        final_reads_are_complete: bool,
        audit: &Audit,
    ) -> anyhow::Result<TrialVerdict> {
        let mut verdict = self.check_history(final_reads_are_complete)?;
        // Durability is judged only after complete final reads, because a missing write may
        // otherwise be on a node that was not read. A violation of consistency takes precedence.
        if final_reads_are_complete && !verdict.is_invalid() {
            verdict = self.durability_objection(audit).unwrap_or(verdict);
        }
        // The counts are added to any verdict: the checker cites one violation, but not its extent.
        if let Some(losses) = self.describe_losses(audit) {
            verdict.sentence += &format!("; {losses}");
        }
        Ok(verdict)
    }

    /// Runs the workload's checker. A violation becomes "unknown" if a replica was still catching
    /// up, because the data that seems lost may only be late.
    fn check_history(&self, final_reads_are_complete: bool) -> anyhow::Result<TrialVerdict> {
        let faults = &self.trial.schedule.0;
        let conditions = Conditions {
            // The workload `echo` demands a reply to every request, unless a node may have been
            // unable to answer. Network faults are no excuse, because they spare the clients.
            nodes_were_stopped: faults.iter().any(|fault| !fault.kind.is_of_network()),
            final_reads_are_complete,
        };
        let mut checked =
            self.program.workload.check(&self.history.path, &self.trial.directory, conditions)?;
        if checked.validity == Validity::Valid {
            checked.sentence += &format!("; {}", self.describe_outcomes());
        }
        if !checked.is_invalid() {
            return Ok(checked);
        }
        // Naming the nodes that have the missing data tells a lost write from an unreplicated one.
        if let Some(holders) = self.workload.locate_missing(&self.program.nodes) {
            checked.sentence += &format!("; {holders}");
        }
        // For servers with a set or a counter, the run waits until all replicas agree before its
        // final reads. `catching_up` is a replica that was still changing when that wait ended.
        let Some(node) = self.catching_up else { return Ok(checked) };
        let name = &self.nodes[node].name;
        let sentence = format!(
            "{name} was still catching up when the final reads began; raise --convergence-time"
        );
        let mut verdict = TrialVerdict::new(Validity::Unknown, sentence);
        verdict.evidence = checked.sentence;
        Ok(verdict)
    }

    /// How many operations succeeded. A *mismatch*, a compare-and-set that found another value, is
    /// neither a success nor an outage, so the mismatches get a count of their own.
    fn describe_outcomes(&self) -> String {
        let mismatched: u64 = self.history.tallies.values().map(|tally| tally.mismatched).sum();
        if mismatched == 0 {
            return self.share_of_successes();
        }
        format!(
            "{} of {} succeeded, and {} found another value",
            // `succeeded` counts every operation with a result, and a mismatch is a result.
            self.history.succeeded - mismatched,
            counted(self.history.operations, "operation"),
            counted(mismatched, "compare-and-set")
        )
    }

    fn share_of_successes(&self) -> String {
        let operations = counted(self.history.operations, "operation");
        format!("{} of {operations} succeeded", self.history.succeeded)
    }

    /// What speaks against the run besides its history and the failures of its servers. The first
    /// of the worst objections may become the verdict, so possible causes come before symptoms.
    fn objections(&self, incomplete: Option<String>) -> Vec<TrialVerdict> {
        let mut objections = Vec::new();
        // The workload may have seen what the history does not show, such as a wrong log offset.
        objections.extend(self.workload.objection());
        // A fault that was never undone may be the cause of whatever went wrong after it.
        for reason in &self.nemesis.failed_undos {
            objections.push(TrialVerdict::new(Validity::Unknown, reason));
        }
        for (kind, tally) in &self.history.tallies {
            objections.extend(self.never_succeeded(kind, tally));
        }
        objections.extend(self.availability_objection());
        for reason in self.stall.iter().chain(&incomplete) {
            objections.push(TrialVerdict::new(Validity::Unknown, reason));
        }
        objections
    }

    /// Makes the run invalid if fewer operations succeeded than `--availability` requires. That
    /// flag is optional, and gives a share from 0 to 1.
    fn availability_objection(&self) -> Option<TrialVerdict> {
        let required = self.program.args.availability?;
        let is_too_low =
            (self.history.succeeded as f64) < required * self.history.operations as f64;
        if !is_too_low {
            return None;
        }
        let mut last_errors = Vec::new();
        for (kind, tally) in &self.history.tallies {
            if tally.failed + tally.unknown > 0 {
                last_errors.push(format!("{kind}: {}", tally.last_error));
            }
        }
        let share = self.share_of_successes();
        // Rounded to two decimals, so that 0.07 is not shown as 7.000000000000001.
        let percent = (required * 1e4).round() / 1e2;
        let sentence =
            format!("not available enough: {share}, but --availability requires {percent} %");
        let mut verdict = TrialVerdict::new(Validity::Invalid("availability"), sentence);
        verdict.evidence = last_errors.join("\n");
        Some(verdict)
    }

    /// Why a run without a violation has not tested what it was meant to test.
    fn exercise_objections(&self) -> Vec<TrialVerdict> {
        let mut objections = Vec::new();
        // The disk faults may never have reached the data.
        objections.extend(self.disk_objection());

        // If no fault of a kind has ever worked, the test's setup is wrong, and the first miss of the
        // kind becomes an objection. Otherwise a miss is only a warning, which is added elsewhere.
        let mut reported = Vec::new();
        for (kind, reason) in &self.nemesis.misses {
            let mut faults = self.nemesis.started.iter().filter(|fault| fault.kind == *kind);
            let never_took_effect = faults.all(|fault| fault.report.effect.is_none());
            if never_took_effect && !reported.contains(kind) {
                reported.push(*kind);
                let sentence = format!("no {} fault took effect: {reason}", kind.name());
                objections.push(TrialVerdict::new(Validity::Unknown, sentence));
            }
        }

        // If no operations overlapped in time, concurrency was not tested.
        objections.extend(self.overlap_objection());

        // The objection that no fault had an effect is the least specific one, so it is given only
        // if there is no other. Maelstrom has no such rule, so it applies only to servers. The unit
        // "packet" only words the effects, whose text is not used here.
        let faults = self.nemesis.reports(self.now(), "packet");
        let all_missed = !faults.is_empty() && faults.iter().all(|fault| fault.effect.is_none());
        if all_missed && objections.is_empty() && !self.servers.is_empty() {
            let sentence = "no fault had any effect; network faults need several nodes that talk to each other, so raise \
                            --node-count, --rate or --time-limit, or choose another --nemesis";
            objections.push(TrialVerdict::new(Validity::Unknown, sentence));
        }
        objections
    }

    /// Objects if no request of this type has succeeded. A program that refuses them all has a
    /// consistent history, but has not passed the test.
    fn never_succeeded(&self, kind: &str, tally: &Tally) -> Option<TrialVerdict> {
        if tally.ok > 0 {
            return None;
        }
        // The run is invalid if the program must be to blame, and otherwise only unknown.
        let is_conclusive = if !self.servers.is_empty() {
            // The server's client program may be to blame instead of the server.
            false
        } else if tally.mismatched > 0 {
            // A correct program also rejects a compare-and-set that finds another value, so a few
            // of them prove nothing.
            tally.mismatched >= CONCLUSIVE_MISMATCHES
        } else {
            // Faults may excuse every error, so only a run without faults is conclusive.
            self.trial.schedule.0.is_empty()
        };
        let validity =
            if is_conclusive { Validity::Invalid("no success") } else { Validity::Unknown };
        let requests = counted(tally.total(), &format!("{kind} request"));
        let sentence = format!("none of {requests} succeeded; {}", tally.last_error);
        Some(TrialVerdict::new(validity, sentence))
    }
}
