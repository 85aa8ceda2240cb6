//! The reason for the answer: what the violated level demands, what happened instead, and the
//! operations that show it.

use std::collections::BTreeMap;

use synod_chart::text::{COLUMNS, hanging, paragraph};
use synod_check::budget::Budget;
use synod_check::explain;
use synod_check::explain::words;
use synod_check::history::{Call, History, ModelKind, NEVER, Operation};
use synod_check::verdict::{Edge, Evidence, Property, Verdict, Why};

use super::{Checked, Style, has_times, has_transactions, headline, verdict};

/// The operations, and the steps, that a reason lists without `--explain`.
const LISTED: usize = 8;

/// The same with `--explain`.
const LISTED_IN_FULL: usize = 40;

/// A history with more operations is not shown in the order that explains it.
const ORDER_SHOWN: usize = 12;

/// The checker's sentence begins like this if it only lists the operations.
const NO_ORDER: &str = "no order of the operations explains that";

/// The checker's sentence ends like this if a read has returned an invented value.
const NEVER_WRITTEN: &str = "which was never written";

/// A violated level or guarantee.
pub(super) struct Violation {
    /// `None` for a guarantee.
    pub(super) level: Option<Property>,
    /// What the level demands, or the name of the guarantee, as a whole sentence.
    rule: String,
    /// What happened, in lower case.
    pub(super) sentence: String,
    pub(super) evidence: Evidence,
    /// Whether the sentence is hard to follow without the steps of the evidence.
    needs_steps: bool,
    /// Whether one operation can be wrong by itself. Where operations only contradict each other,
    /// none is.
    can_blame: bool,
}

impl Violation {
    /// The violation of the requirement if there is one, and otherwise the violation that the first
    /// line names.
    pub(super) fn most_telling(
        checked: &Checked<'_>,
        required: Option<Property>,
        budget: &Budget<'_>,
    ) -> Option<Violation> {
        let history = checked.history;
        let of_required = match required {
            // Without times, linearizability fails only because a weaker level does.
            Some(Property::Linearizable) if !has_times(history) => None,
            Some(level) if level.is_level() => Violation::of_level(checked, level, budget),
            Some(guarantee) => checked
                .report
                .finding(guarantee)
                .and_then(|finding| Violation::of_guarantee(guarantee.title(), &finding.verdict)),
            None => None,
        };
        if of_required.is_some() {
            return of_required;
        }
        let named = match has_transactions(checked) {
            true => explain::nearest_isolation_violation(&checked.report)
                .map(|finding| finding.property),
            false => headline::weakest_violated(checked),
        };
        if let Some(violation) =
            Violation::of_level(checked, named.unwrap_or(Property::Eventual), budget)
        {
            return Some(violation);
        }
        let mut guarantees = checked.report.guarantees.iter().chain(&checked.report.watch);
        guarantees
            .find_map(|finding| Violation::of_guarantee(finding.property.title(), &finding.verdict))
    }

    pub(super) fn of_level(
        checked: &Checked<'_>,
        level: Property,
        budget: &Budget<'_>,
    ) -> Option<Violation> {
        let Verdict::Violated(evidence) = verdict(checked, level)? else { return None };
        let history = checked.history;
        let is_isolation = checked.report.isolation.iter().any(|finding| finding.property == level);
        let mut violation = Violation {
            level: Some(level),
            rule: rule(level, has_transactions(checked) || is_isolation).to_owned(),
            sentence: evidence.reason.clone(),
            evidence: evidence.clone(),
            needs_steps: false,
            can_blame: true,
        };
        if !checked.history.has_model() || is_isolation {
            return Some(violation);
        }
        if let Some(narrowed) = explain::narrowed(history, level, evidence, budget) {
            violation.evidence = narrowed;
        }
        violation.sentence = explain::headline(history, level, &violation.evidence);
        if violation.sentence.ends_with(NEVER_WRITTEN) {
            "Every level needs each read to return a value that was written."
                .clone_into(&mut violation.rule);
        }
        // A chain of causes is easier to see step by step. A stale read needs no steps.
        let (cycle, reasons) = violation.evidence.cycle_and_reasons();
        violation.needs_steps = history.model == ModelKind::Register
            && level != Property::Linearizable
            && cycle.len() > 2
            && reasons.is_empty();
        if !has_times(history) {
            violation.sentence =
                violation.sentence.replace("when all writes had completed", "in the end");
        }
        if violation.sentence.starts_with(NO_ORDER) {
            let opposite = opposite_orders(history, &violation.evidence.operations);
            violation.needs_steps = opposite.is_none();
            violation.can_blame = false;
            // The operations are listed below the sentence.
            violation.sentence =
                opposite.unwrap_or("no order of the operations explains these results".to_owned());
        }
        Some(violation)
    }

    fn of_guarantee(name: &str, verdict: &Verdict) -> Option<Violation> {
        let Verdict::Violated(evidence) = verdict else { return None };
        Some(Violation {
            level: None,
            rule: format!("The history violates {name}."),
            sentence: evidence.reason.clone(),
            evidence: evidence.clone(),
            needs_steps: false,
            can_blame: true,
        })
    }

    /// The read that the sentence blames, if there is one.
    pub(super) fn culprit(&self, history: &History) -> Option<u32> {
        if !self.can_blame || !matches!(history.model, ModelKind::Register | ModelKind::KeyValue) {
            return None;
        }
        self.evidence.operations.iter().copied().rfind(|&i| {
            let operation = &history.operations[i as usize];
            let rest = self.sentence.strip_prefix(&clause(history, operation));
            operation.call == Call::Read && rest.is_some_and(|rest| rest.starts_with([' ', ',']))
        })
    }

    pub(super) fn text(&self, history: &History, style: &Style) -> String {
        let operations = &self.evidence.operations;
        let limit = if style.explains { LISTED_IN_FULL } else { LISTED };
        let end = if operations.is_empty() { "." } else { ":" };
        let mut text = paragraph(&self.rule) + &paragraph(&format!("Here, {}{end}", self.sentence));
        let listed = &operations[..operations.len().min(limit)];
        text += &numbered(history, listed, self.culprit(history), style);
        if operations.len() > limit {
            let hint =
                if style.explains || style.notes.is_some() { "" } else { "; --explain lists more" };
            text += &format!("  and {} more{hint}\n", operations.len() - limit);
        }
        if style.explains && !self.evidence.sufficient && !operations.is_empty() {
            text +=
                "These operations show the violation only together with the rest of the history.\n";
        }
        let (cycle, reasons) = self.evidence.cycle_and_reasons();
        let shows_steps =
            style.explains || self.needs_steps && cycle.len() <= limit && operations.len() <= limit;
        let further =
            if cycle.is_empty() { "Step by step:" } else { "The reasons for these steps:" };
        let lists =
            [("Each must come before the next, which makes a cycle:", cycle), (further, reasons)];
        for (heading, steps) in lists {
            if !shows_steps || steps.is_empty() {
                continue;
            }
            text += &format!("{heading}\n");
            for edge in steps.iter().take(limit) {
                text += &hanging("  ", &step(history, edge, listed), COLUMNS);
            }
            if steps.len() > limit {
                text += &format!("  and {} more steps\n", steps.len() - limit);
            }
        }
        text
    }
}

/// For a short history without a violation, the order of operations that proves its level. It is
/// empty for any other history.
pub(super) fn proving_order<'a>(checked: &'a Checked<'_>) -> &'a [u32] {
    let history = checked.history;
    if history.model != ModelKind::Register
        || !checked.history.has_model()
        || history.operations.len() > ORDER_SHOWN
    {
        return &[];
    }
    for level in [Property::Linearizable, Property::Sequential] {
        if let Some(Verdict::Holds(witness)) = verdict(checked, level)
            && witness.order.len() > 1
        {
            return &witness.order;
        }
    }
    &[]
}

/// The [`proving_order`] as text.
pub(super) fn valid_order(checked: &Checked<'_>, style: &Style) -> String {
    let order = proving_order(checked);
    if order.is_empty() {
        return String::new();
    }
    let order = numbered(checked.history, order, None, style);
    format!("In this order of the operations, every read returns the latest write:\n{order}")
}

/// What a level demands.
fn rule(level: Property, of_transactions: bool) -> &'static str {
    match level {
        Property::Linearizable if of_transactions => {
            "Strict serializability needs one order of all transactions that also respects their times."
        }
        Property::Sequential if of_transactions => {
            "This level needs one order of all transactions that keeps the order within each process."
        }
        Property::Linearizable => {
            "Linearizability needs an operation to see all writes completed before it began."
        }
        Property::Sequential => {
            "Sequential consistency needs one order of all operations that keeps the order within each process."
        }
        Property::Causal if of_transactions => {
            "Causal consistency needs one order of all writes, and each read to see the last that its process knows of."
        }
        Property::Causal => {
            "Causal consistency needs each read to see every write that its process has made or learned of."
        }
        Property::Eventual => {
            "Eventual consistency needs all reads to agree in the end, once the writes have stopped."
        }
        Property::Serializable => {
            "Serializability needs the same results as if the transactions had run one after another."
        }
        Property::SnapshotIsolation => {
            "Snapshot isolation needs each transaction to read one snapshot, and to overwrite only what it saw."
        }
        Property::RepeatableRead => {
            "Repeatable read needs what a transaction has read to stay unchanged until it commits."
        }
        Property::ReadAtomic => {
            "Read atomic needs a transaction to see either all writes of another transaction or none."
        }
        Property::ReadCommitted => {
            "Read committed needs transactions to see only the final writes of committed transactions."
        }
        Property::CausalConvergence => {
            "Causal convergence needs causal consistency, and one order of the writes for all processes."
        }
        Property::CausalMemory => {
            "Causal memory needs one causal order for each process that explains all its reads."
        }
        Property::Pram => {
            "PRAM needs the writes of each process to be seen in the order in which it made them."
        }
        Property::ReadYourWrites => {
            "Read your writes needs each process to see its own earlier writes."
        }
        Property::MonotonicReads => {
            "Monotonic reads need each process to see no older value after a newer one."
        }
        Property::MonotonicWrites => {
            "Monotonic writes need the writes of each process to take effect in its order."
        }
        Property::WritesFollowReads => {
            "Writes follow reads needs a write to take effect after what its process had read."
        }
        _ => "The history violates the required property.",
    }
}

/// The classic violation: two writes to one key, and two processes that see them in opposite
/// orders.
fn opposite_orders(history: &History, cited: &[u32]) -> Option<String> {
    let key = history.operations[*cited.first()? as usize].key;
    let mut by_process: BTreeMap<u32, Vec<&Operation>> = BTreeMap::new();
    for &i in cited {
        let operation = &history.operations[i as usize];
        if operation.key != key || !matches!(operation.call, Call::Read | Call::Write(_)) {
            return None;
        }
        by_process.entry(operation.process.0).or_default().push(operation);
    }
    // A process with one operation only makes a write that the two others see.
    let observers: Vec<&[&Operation]> =
        by_process.values().map(Vec::as_slice).filter(|own| own.len() > 1).collect();
    let [[first, second], [other_first, other_second]] = observers[..] else { return None };
    let value = |operation: &Operation| operation.value_read().or(operation.value_written());
    if value(first) == value(second)
        || value(first) != value(other_second)
        || value(second) != value(other_first)
    {
        return None;
    }
    Some(format!(
        "{} and then {}, but {} and then {}",
        clause(history, first),
        words::did(history, second),
        clause(history, other_first),
        words::did(history, other_second),
    ))
}

fn clause(history: &History, operation: &Operation) -> String {
    format!("{} {}", words::who(history, operation), words::did(history, operation))
}

/// A numbered line for each operation, with its times if the history has any, and with its place or
/// its note.
fn numbered(history: &History, operations: &[u32], culprit: Option<u32>, style: &Style) -> String {
    let mut text = String::new();
    for (number, &i) in (1..).zip(operations) {
        let operation = &history.operations[i as usize];
        let mut facts = Vec::new();
        if has_times(history) && operation.completed == NEVER {
            facts.push(format!("time {}, no response", operation.invoked));
        } else if has_times(history) {
            facts.push(format!("time {} to {}", operation.invoked, operation.completed));
        }
        match &style.notes {
            Some(notes) => facts.extend(notes.get(&operation.line).cloned()),
            // An exercise is short enough to find an operation in it.
            None if history.format == "textbook" && !style.explains => {}
            None if operation.line == 0 => facts.push(format!("id {}", operation.id)),
            None if style.explains => {
                facts.push(format!("id {}, line {}", operation.id, operation.line))
            }
            None => facts.push(format!("line {}", operation.line)),
        }
        let mut line = clause(history, operation);
        if !facts.is_empty() {
            line += &format!(" ({})", facts.join("; "));
        }
        if culprit == Some(i) {
            line += " <-- this read";
        }
        text += &hanging(&format!("  ({number}) "), &line, COLUMNS);
    }
    text
}

/// Why one of the listed operations must come before another.
fn step(history: &History, edge: &Edge, listed: &[u32]) -> String {
    let number = |i: u32| {
        listed.iter().position(|&other| other == i).map(|place| format!("({})", place + 1))
    };
    let (Some(before), Some(after), ModelKind::Register) =
        (number(edge.before), number(edge.after), history.model)
    else {
        return explain::step(history, edge);
    };
    let why = match edge.why {
        Why::RealTime => format!("{before} had ended before {after} began"),
        Why::Session => {
            format!(
                "{} did them in this order",
                words::who(history, &history.operations[edge.before as usize])
            )
        }
        Why::ReadsFrom => format!("{after} saw the value that {before} wrote"),
        Why::Overwrites => format!("{before} saw an older value than the one that {after} wrote"),
        Why::WriteOrder => "the reads show the writes in this order".to_owned(),
        Why::Revision => "the store's revisions are in this order".to_owned(),
        Why::Causality => "it follows from the other steps".to_owned(),
    };
    format!("{before} before {after}, because {why}")
}
