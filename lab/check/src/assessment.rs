//! The complete verdict on a recorded workload: its consistency levels, and the [`Guarantee`]s that
//! apply to it.
//!
//! [`ladder::check`] judges a [`History`] by its model. An input can say more than that: which
//! reads are final, that its single operations were transactions, or that it is a workload without
//! a model, such as a Kafka-style log. A [`Recording`] keeps this, and an [`Assessment`] uses it.
//!
//! Most workloads are fully described by their model (`Workload::Model`). The others are stored as
//! operations of a similar model, which causes most of the special cases here:
//! - Transactions of one access each (`Workload::SingleAccess`) are stored as register operations.
//! - Requests for unique IDs are stored as adds to a set that is never read.
//! - Echo requests are stored as writes, and the sends and polls of a log as transactions on lists.
//!   That form is only for display: these two workloads have no model.
//!
//! ```
//! use synod_check::assessment::{Assessment, Requirement};
//! use synod_check::{budget::Budget, formats::Reader};
//!
//! let text = r#"{"process":0,"f":"generate","value":"a1","start":0,"end":5}
//!               {"process":1,"f":"generate","value":"a1","start":6,"end":9}"#;
//! let recording = Reader::default().read_all(text.as_bytes(), "ids")?.remove(0);
//! let assessment = Assessment::of(&recording, &Budget::default());
//! assert_eq!(assessment.decided(Requirement::by_name("unique-ids").unwrap()), Some(false));
//! let summary = r#"not linearizable: process 0 and process 1 both generated the ID "a1""#;
//! assert_eq!(assessment.summary(), summary);
//! # Ok::<(), synod_check::formats::ImportError>(())
//! ```

use crate::budget::Budget;
use crate::evidence::without_success;
use crate::guarantees::{self, Guarantee, GuaranteeFinding};
use crate::history::{History, ModelKind, is_transactional};
pub use crate::recording::Recording;
use crate::recording::Workload;
use crate::verdict::{Finding, Level, Report, Verdict};
use crate::{convergence, doubts, explain, ladder, transactions};

/// Something that a history can be required to have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Requirement {
    /// A consistency level.
    Level(Level),
    /// A guarantee outside the ladder of levels, such as the invariant of a workload.
    Guarantee(Guarantee),
}

impl Requirement {
    /// The level or guarantee of that name; dashes and underscores are alike.
    pub fn by_name(name: &str) -> Option<Requirement> {
        if let Some(level) = Level::by_name(name) {
            return Some(Requirement::Level(level));
        }
        Guarantee::by_name(name).map(Requirement::Guarantee)
    }

    /// The name in `--json` and `--require`.
    pub fn name(self) -> &'static str {
        match self {
            Requirement::Level(level) => level.name(),
            Requirement::Guarantee(guarantee) => guarantee.name(),
        }
    }

    /// Whether the requirement applies only to transactions.
    pub fn is_isolation_level(self) -> bool {
        match self {
            // `Level::ALL` lists only the levels that single operations have.
            Requirement::Level(level) => !Level::ALL.contains(&level),
            Requirement::Guarantee(guarantee) => matches!(
                guarantee,
                Guarantee::ReadUncommitted | Guarantee::StrongSessionSnapshotIsolation
            ),
        }
    }
}

/// All verdicts on a recording.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Assessment<'a> {
    /// The input that was judged. The positions in all evidence refer to its history.
    pub recording: &'a Recording,
    /// The findings on the consistency levels.
    pub report: Report,
    /// The findings on the isolation levels, if each transaction has one access; otherwise empty.
    /// `report` lacks them, because it judges such transactions as operations on registers.
    pub isolation: Vec<Finding>,
    /// The guarantees that apply to this workload.
    pub guarantees: Vec<GuaranteeFinding>,
}

/// Corrects a finding of the ladder by what only the recording knows.
fn amend(finding: &mut Finding, recording: &Recording, guarantees: &[GuaranteeFinding]) {
    match finding.verdict.decided() {
        Some(true) if finding.level == Level::Eventual => require_final_reads(finding, recording),
        Some(false) => blame_wrong_total(finding, recording, guarantees),
        _ => {}
    }
}

/// Withdraws the verdict that sets or counters converge, if one of them has no final read. The
/// ladder infers convergence from linearizability, but a store that loses every update after the
/// last read has a linearizable history too.
fn require_final_reads(eventual: &mut Finding, recording: &Recording) {
    // Unique IDs are stored as a set too, but are never read, so no final read is expected.
    if !matches!(recording.workload, Workload::Model) {
        return;
    }
    let history = &recording.history;
    if let Some(unknown) = convergence::without_final_read(history, &recording.final_reads) {
        eventual.verdict = unknown;
        eventual.algorithm = convergence::ALGORITHM.into();
    }
}

/// Improves the evidence against a bank whose reads have different totals. The ladder cannot know
/// which of those reads is wrong, but the total that the user declared says so. If all reads agree
/// with one another, the violation has another cause, and keeps its evidence.
fn blame_wrong_total(
    violation: &mut Finding,
    recording: &Recording,
    guarantees: &[GuaranteeFinding],
) {
    if recording.total.is_none() {
        return;
    }
    let totals_differ = guarantees::balances::wrong_total(&recording.history).is_some();
    if !totals_differ {
        return;
    }
    // At least one of the totals is not the declared one. So `ConstantTotal` is violated, and its
    // verdict changes only the evidence.
    let constant_total =
        guarantees.iter().find(|finding| finding.guarantee == Guarantee::ConstantTotal);
    if let Some(constant_total) = constant_total {
        violation.verdict = constant_total.verdict.clone();
    }
}

/// Judges the consistency levels. A Kafka-style log and an echo service have no model, and the
/// model of unique IDs would miss a duplicate. So a log, an echo, and IDs with a duplicate are
/// judged only for linearizability, by their own rules. All other workloads go through the
/// [`ladder`].
fn judge_levels(
    recording: &Recording,
    guarantees: &[GuaranteeFinding],
    budget: &Budget<'_>,
) -> Report {
    let history = &recording.history;
    // For each of these three workloads, the first of `guarantees` is the finding on its own rules.
    let (model, linearizable) = match (&recording.workload, guarantees.first()) {
        (Workload::Log(log), Some(kafka)) => ("kafka-log", log.linearizable(history, kafka)),
        // The guarantee of an echo service also demands a reply to each request. Linearizability
        // does not, so that finding cannot be reused.
        (Workload::Echo, Some(_)) => ("echo", guarantees::replies::echo_linearizable(history)),
        // IDs are stored as adds to a set, and the model of a set accepts a repeated add. A
        // duplicate ID is therefore taken from the guarantee.
        (Workload::UniqueIds, Some(ids)) if ids.verdict.decided() == Some(false) => {
            (history.model.name(), ids.as_finding(Level::Linearizable))
        }
        _ => return ladder::check_with_final_reads(history, &recording.final_reads, budget),
    };
    ladder::of_one_verdict(history, model, linearizable)
}

/// The finding on strong session snapshot isolation, if the recording has transactions on lists or
/// registers.
pub(crate) fn judge_session_snapshots(
    recording: &Recording,
    budget: &Budget<'_>,
) -> Option<GuaranteeFinding> {
    let history = &recording.history;
    let applies = recording.has_model()
        && matches!(history.model, ModelKind::ListAppend | ModelKind::TxnRegister);
    if !applies {
        return None;
    }
    let guarantee = Guarantee::StrongSessionSnapshotIsolation;
    let check = |history: &History| transactions::session_snapshot_isolation(history, budget);
    Some(GuaranteeFinding::of(guarantee, transactions::ALGORITHM, history, budget, check))
}

impl<'a> Assessment<'a> {
    /// Checks every level and guarantee that applies.
    pub fn of(recording: &'a Recording, budget: &Budget<'_>) -> Assessment<'a> {
        let begin = budget.watcher.now();
        let history = &recording.history;
        let mut guarantees = guarantees::check(recording, budget);
        let mut report = judge_levels(recording, &guarantees, budget);
        for finding in &mut report.findings {
            amend(finding, recording, &guarantees);
        }
        // The remaining checks come after the levels, whose verdicts may save them work.
        let mut isolation = Vec::new();
        if matches!(recording.workload, Workload::SingleAccess) {
            let (findings, uncommitted) = transactions::single::judge(history, &report, budget);
            isolation = findings;
            guarantees.push(uncommitted);
        } else if is_transactional(history.model) && recording.has_model() {
            // The test of `has_model` excludes a log, which is only stored as transactions. Read
            // uncommitted is an isolation level, so it is listed before the guarantees of a bank.
            guarantees.insert(0, transactions::uncommitted::judge(history, &report, budget));
        } else if history.model == ModelKind::Set && guarantees.is_empty() {
            // The test of `is_empty` excludes unique IDs, the only set with a guarantee so far.
            // That set is never read, so it cannot show a lost add.
            let check = |history: &History| convergence::no_lost_adds(history, &report);
            let no_lost_adds =
                GuaranteeFinding::of(Guarantee::NoLostAdds, "last read", history, budget, check);
            guarantees.push(no_lost_adds);
        }
        report.warnings.extend(doubts::few_successes(history));
        if recording.has_model() {
            report.warnings.extend(doubts::unrecorded(history));
        }
        report.elapsed = budget.watcher.now().saturating_sub(begin);
        Assessment { recording, report, isolation, guarantees }
    }

    /// Also checks a guarantee that [`Assessment::of`] leaves out because it needs a search of its
    /// own. Only strong session snapshot isolation does. A guarantee of watches or leases is copied
    /// from the report to `guarantees`, and other guarantees change nothing.
    pub fn include(&mut self, guarantee: Guarantee, budget: &Budget<'_>) {
        if self.guarantee(guarantee).is_some() {
            return;
        }
        if guarantee == Guarantee::StrongSessionSnapshotIsolation {
            self.guarantees.extend(judge_session_snapshots(self.recording, budget));
        }
        self.guarantees.extend(GuaranteeFinding::among(&self.report.watch, guarantee));
    }

    /// The finding on a level, from `isolation` or else from `report`; `None` if neither lists it.
    pub fn finding(&self, level: Level) -> Option<&Finding> {
        self.isolation.iter().chain(&self.report.findings).find(|finding| finding.level == level)
    }

    /// The finding on a guarantee; `None` if it does not apply to this workload.
    pub fn guarantee(&self, guarantee: Guarantee) -> Option<&GuaranteeFinding> {
        self.guarantees.iter().find(|finding| finding.guarantee == guarantee)
    }

    /// Whether a requirement holds; `None` if that is unknown, or if it does not apply to this
    /// workload. A history that shows too little never gives `Some(true)`: for example, no read or
    /// no write succeeded, or a reply does not match its call.
    pub fn decided(&self, requirement: Requirement) -> Option<bool> {
        // A history in which nothing succeeded violates nothing, so even a dead store would pass.
        if without_success(&self.recording.history).is_some() {
            return None;
        }
        let decided = match requirement {
            Requirement::Level(level) => self.level_decided(level),
            Requirement::Guarantee(guarantee) => match self.guarantee(guarantee) {
                Some(finding) => finding.verdict.decided(),
                None => GuaranteeFinding::among(&self.report.watch, guarantee)?.verdict.decided(),
            },
        };
        // A history that shows too little can refute a requirement, but cannot confirm it.
        if decided == Some(true) && self.recording.doubt().is_some() {
            return None;
        }
        decided
    }

    /// Whether a level holds, by its own verdict or else by implication from another level's.
    fn level_decided(&self, level: Level) -> Option<bool> {
        // A linearizable set or counter without a final read has an unknown verdict on convergence
        // (see `require_final_reads`). Implication would turn it back into "holds".
        if level == Level::Eventual
            && let Some(finding) = self.convergence()
        {
            return finding.verdict.decided();
        }
        let own_verdict = self.finding(level).and_then(|finding| finding.verdict.decided());
        // `Report::decided` applies the implications. A workload without a model must not use them,
        // because linearizability is the only level that is defined for it.
        if own_verdict.is_none() && self.recording.has_model() {
            return self.report.decided(level);
        }
        own_verdict
    }

    /// The verdict in one sentence.
    pub fn summary(&self) -> String {
        let history = &self.recording.history;
        // Without a model, linearizability is the only level, so there is no other to mention.
        if !self.recording.has_model()
            && let Some(finding) = self.finding(Level::Linearizable)
        {
            return match &finding.verdict {
                Verdict::Holds(_) => format!("linearizable{}", self.exception()),
                Verdict::Violated(evidence) => format!("not linearizable: {}", evidence.reason),
                Verdict::Unknown(why) => {
                    format!("whether it is linearizable is unknown: {}", why.progress)
                }
            };
        }
        let brief = || explain::in_brief(history, &self.report);
        // Unless linearizability is violated, the summary may read as a pass, so `exception` adds
        // what speaks against that. The summaries further below report a violation anyway.
        if self.report.decided(Level::Linearizable) != Some(false) {
            return format!("{}{}", brief(), self.exception());
        }
        // Sets and counters are often meant only to converge, so say whether they do.
        match self.convergence().map(|finding| &finding.verdict) {
            Some(Verdict::Violated(evidence)) => {
                format!("not linearizable, and not even eventually consistent: {}", evidence.reason)
            }
            Some(Verdict::Holds(_)) => format!("{}; it is eventually consistent", brief()),
            _ => brief(),
        }
    }

    /// Why the history shows too little for any requirement to count as met, such as "none of the 5
    /// reads succeeded".
    pub fn caveat(&self) -> Option<String> {
        match without_success(&self.recording.history) {
            Some(Verdict::Unknown(why)) => Some(why.progress),
            _ => self.recording.doubt(),
        }
    }

    /// The end of a summary that has reported no violation so far, such as "; but none of the 5
    /// reads succeeded". It adds what the levels alone would hide, and may be empty.
    fn exception(&self) -> String {
        let linearizable = self.report.decided(Level::Linearizable);
        // A history in which every operation failed is linearizable, which alone would mislead. If
        // linearizability is unknown for lack of a success, the summary has said so already.
        if linearizable.is_some()
            && let Some(Verdict::Unknown(why)) = without_success(&self.recording.history)
        {
            return format!("; but {}", why.progress);
        }
        // The search for an order of a bank's transfers may give up. Say what is known even so.
        if linearizable.is_none()
            && self.decided(Requirement::Guarantee(Guarantee::Bank)) == Some(true)
        {
            return "; the bank's invariants hold".into();
        }
        // A guarantee can be violated although no level is. For example, an echo service that
        // leaves a request unanswered is still linearizable.
        for finding in &self.guarantees {
            if let Verdict::Violated(evidence) = &finding.verdict {
                return format!("; but {}", evidence.reason);
            }
        }
        match self.recording.doubt() {
            Some(doubt) => format!("; but {doubt}"),
            None => String::new(),
        }
    }

    /// The finding on the final reads of sets or counters; `None` for other models.
    fn convergence(&self) -> Option<&Finding> {
        let applies = matches!(self.recording.history.model, ModelKind::Set | ModelKind::Counter);
        if applies { self.finding(Level::Eventual) } else { None }
    }

    /// Explains one violation with its operations; `None` if there is no violation. It prefers
    /// `required`, then the next level above the strongest one that holds, then any guarantee.
    pub fn explanation(&self, required: Option<Requirement>) -> Option<String> {
        self.explanation_within(required, &Budget::default())
    }

    /// Like [`Assessment::explanation`], but the search for a small counter-example stops at the
    /// deadline of `budget`.
    pub fn explanation_within(
        &self,
        required: Option<Requirement>,
        budget: &Budget<'_>,
    ) -> Option<String> {
        if let Some(required) = required
            && let Some(explanation) = self.explain_requirement(required, budget)
        {
            return Some(explanation);
        }
        if let Some(finding) = self.next_violation()
            && let Some(explanation) = self.explain_level(finding, budget)
        {
            return Some(explanation);
        }
        self.guarantees.iter().find_map(|finding| finding.explain(&self.recording.history))
    }

    /// Explains a requirement; `None` unless it is violated.
    fn explain_requirement(&self, requirement: Requirement, budget: &Budget<'_>) -> Option<String> {
        match requirement {
            Requirement::Level(level) => self.explain_level(self.finding(level)?, budget),
            Requirement::Guarantee(guarantee) => {
                self.guarantee(guarantee)?.explain(&self.recording.history)
            }
        }
    }

    /// The violation to explain if none was asked for: final reads that have not converged, or else
    /// the nearest violated level above the strongest level that holds.
    fn next_violation(&self) -> Option<&Finding> {
        // Isolation levels do not form a chain, so they have a rule of their own: it takes a
        // violated level that implies no other violated level.
        if is_transactional(self.recording.history.model) {
            return transactions::next(&self.report);
        }
        // Eventual consistency is the least that a set or counter promises, so its violation comes
        // first.
        let is_violated = |finding: &&Finding| finding.verdict.decided() == Some(false);
        if let Some(divergence) = self.convergence().filter(is_violated) {
            return Some(divergence);
        }
        // The findings are sorted from strong to weak, and a stronger level compares as smaller. If
        // no level holds, the weakest violated level above eventual consistency is taken.
        let strongest = self.report.strongest().unwrap_or(Level::Eventual);
        let mut violations = self.report.findings.iter().filter(is_violated);
        let nearest_above = violations.clone().rfind(|finding| finding.level < strongest);
        // If no level above `strongest` is violated, one below it still may be, because the levels
        // are no strict chain. For example, causal convergence does not imply causal memory.
        nearest_above.or_else(|| violations.next())
    }

    /// Explains a finding; `None` unless it is a violation.
    fn explain_level(&self, finding: &Finding, budget: &Budget<'_>) -> Option<String> {
        let history = &self.recording.history;
        let Verdict::Violated(evidence) = &finding.verdict else { return None };
        // `explain` interprets evidence by the history's model. That is wrong for a workload
        // without a model, and for isolation levels of what the history stores as registers.
        let is_isolation = self.isolation.iter().any(|other| other.level == finding.level);
        if self.recording.has_model() && !is_isolation {
            return Some(explain::explain_within(history, finding, budget));
        }
        let title = format!("Not {}", finding.level.title());
        Some(guarantees::finding::describe(history, &title, evidence))
    }
}
