//! The result of checking a user's own model: the verdict, its explanation and the HTML page.
//!
//! Each partition has a verdict of its own. The *worst* partition decides the history: one
//! violation suffices, even if the budget ran out on other partitions.
//!
//! The page shows only a part of a long history, which always includes the operations that the
//! counter-example cites.

use std::fmt::Write as _;

use hashbrown::HashMap;
use serde_json::{Value as Json, json};

use super::shrink::{CounterExample, replay};
use super::{Checker, Operations};
use crate::history::{NEVER, Time};
use crate::html::{self, Bar, BarKind, Page, ShownOperations};
use crate::model::Model;
use crate::verdict::Exhausted;

/// How many possible states a sentence lists. The rest are counted.
const STATES_MAX: usize = 4;

/// How many operations of a counter-example an explanation lists. The rest are counted.
const LINES_MAX: usize = 24;

/// The result for one object.
pub(super) struct Partition {
    /// `None` if the history was not partitioned.
    pub(super) name: Option<String>,
    /// The indexes of the object's operations, sorted by invocation.
    pub(super) members: Vec<usize>,
    /// An error means that the budget ran out before the search could decide.
    pub(super) linearizable: Result<bool, Exhausted>,
    /// A linearization, or else the longest order. It is empty if the budget ran out.
    pub(super) order: Vec<usize>,
}

/// The result of [`Checker::check`]. Numbers are indexes of the operations given.
pub struct Report<'a, M: Model> {
    pub(super) checker: &'a Checker<'a, M>,
    pub(super) operations: &'a Operations<M>,
    pub(super) partitions: Vec<Partition>,
    /// Only the first partition that fails gets a counter-example, because it takes many searches.
    pub(super) counter_example: Option<CounterExample<M::State>>,
}

impl<M: Model> Report<'_, M> {
    /// Whether the history is linearizable; `None` if the budget ran out before any violation was
    /// found.
    pub fn linearizable(&self) -> Option<bool> {
        match self.worst() {
            Some(partition) => partition.linearizable.as_ref().ok().copied(),
            None => Some(true),
        }
    }

    /// The name and the verdict of each partition. Without [`Checker::partition_by`] there is one,
    /// with an empty name.
    pub fn partitions(&self) -> impl Iterator<Item = (&str, Result<bool, &Exhausted>)> {
        self.partitions.iter().map(|partition| {
            let name = partition.name.as_deref().unwrap_or_default();
            (name, partition.linearizable.as_ref().copied())
        })
    }

    /// The counter-example of the first partition that is not linearizable.
    pub fn counter_example(&self) -> Option<&CounterExample<M::State>> {
        self.counter_example.as_ref()
    }

    /// A linearization of the whole history. If there is none, the longest order of the partition
    /// that fails. It is empty if the verdict is unknown.
    pub fn order(&self) -> Vec<usize> {
        if let Some(partition) = self.worst() {
            return partition.order.clone();
        }
        // Appending one partition's order to another's would violate real time. So each operation
        // gets the moment at which it takes effect, and all are sorted by that. The moment is as
        // early as the call and the order of the partition allow: if an order has calls at the
        // times 10, 30 and 20, their moments are 10, 30 and 30.
        let mut moments: Vec<(Time, usize)> = Vec::new();
        for partition in &self.partitions {
            let mut moment = Time::MIN;
            for &i in &partition.order {
                moment = moment.max(self.operations[i].invoked);
                moments.push((moment, i));
            }
        }
        // The sort must be stable, because operations of one partition can share a moment.
        moments.sort_by_key(|(moment, _)| *moment);
        moments.into_iter().map(|(_, i)| i).collect()
    }

    /// The verdict in one sentence.
    pub fn sentence(&self) -> String {
        match self.linearizable() {
            Some(true) => "linearizable".to_string(),
            Some(false) => format!("not linearizable: {}", self.reason()),
            None => format!("whether it is linearizable is unknown: {}", self.reason()),
        }
    }

    /// The sentence, and below it the operations of the counter-example.
    pub fn explain(&self) -> String {
        let mut out = self.sentence() + "\n";
        let Some(example) = &self.counter_example else { return out };
        _ = writeln!(out, "  {}:", self.scope(example));
        for &i in example.operations.iter().take(LINES_MAX) {
            let operation = &self.operations[i];
            let completed = operation.completed().map_or("?".to_string(), |time| time.to_string());
            _ = writeln!(
                out,
                "    {}   [{}, {completed}] (operation {i})",
                self.clause(i),
                operation.invoked
            );
        }
        if example.operations.len() > LINES_MAX {
            _ = writeln!(out, "    and {} more", example.operations.len() - LINES_MAX);
        }
        out
    }

    /// One self-contained HTML page with the history, the counter-example, and the order with its
    /// states.
    pub fn page(&self, name: &str) -> String {
        let cited: Vec<u32> = match &self.counter_example {
            Some(example) => example.operations.iter().map(|&i| i as u32).collect(),
            None => Vec::new(),
        };
        let shown = ShownOperations::new(self.operations.len(), &cited);
        let mut processes: Vec<u64> =
            self.operations.iter().map(|operation| operation.process).collect();
        processes.sort_unstable();
        processes.dedup();
        let page = Page {
            name,
            verdict: match self.linearizable() {
                Some(true) => "linearizable",
                Some(false) => "not linearizable",
                None => "unknown",
            },
            model: "custom model",
            total: self.operations.len(),
            processes: processes.iter().map(u64::to_string).collect(),
            keys: self.partitions().map(|(name, _)| name.to_string()).collect(),
            bars: self.bars(&shown, &processes),
            findings: vec![self.finding(&shown, &cited)],
        };
        // "shared" tells the page that all processes have one clock.
        html::render(&page, json!({ "shared": true, "warnings": [] }))
    }

    /// A bar on the page's timeline for each shown operation. `processes` are all of the history,
    /// ascending. The page treats each partition as a key.
    fn bars(&self, shown: &ShownOperations, processes: &[u64]) -> Vec<Bar> {
        let mut partition_of = vec![0; self.operations.len()];
        for (number, partition) in self.partitions.iter().enumerate() {
            for &i in &partition.members {
                partition_of[i] = number as u32;
            }
        }
        let mut states = self.states_after(shown);
        let mut bars = Vec::new();
        for position in shown.positions() {
            let i = position as usize;
            let operation = &self.operations[i];
            let is_read = self.checker.model.reads_only(&operation.call, operation.reply());
            // A bar names its process by the index in the page's list, not by the user's number.
            let process_index = processes.partition_point(|process| *process < operation.process);
            bars.push(Bar {
                process: process_index as u32,
                key: partition_of[i],
                kind: if is_read { BarKind::Read } else { BarKind::Other },
                // The user leaves out the calls that certainly had no effect.
                failed: false,
                label: (self.checker.describe_operation)(&operation.call, operation.reply()),
                state: states.remove(&i),
                invoked: operation.invoked,
                completed: operation.completed().unwrap_or(NEVER),
                id: i as u64,
            });
        }
        bars
    }

    /// The state after each shown operation, in words, if the order of its partition includes it.
    fn states_after(
        &self,
        shown: &ShownOperations,
    ) -> HashMap<usize, String, foldhash::fast::FixedState> {
        let model = self.checker.model;
        let mut states = HashMap::default();
        for partition in &self.partitions {
            // `replay` begins with the initial state, which follows no operation.
            let after = replay(model, self.operations, model.initial(), &partition.order).skip(1);
            for (&i, state) in partition.order.iter().zip(after) {
                if shown.has(i as u32) {
                    states.insert(i, (self.checker.describe_state)(&state));
                }
            }
        }
        states
    }

    /// The verdict as JSON for the page's script. The script expects one finding for each
    /// consistency level, and a user's model is checked only for linearizability.
    ///
    /// The page shows `headline` in its first sentence, and `reason` as a note after the algorithm.
    /// "wing-gong-lowe" is the name of the search, after its authors.
    fn finding(&self, shown: &ShownOperations, cited: &[u32]) -> Json {
        let verdict = match self.linearizable() {
            Some(true) => "holds",
            Some(false) => "violated",
            None => "unknown",
        };
        let order: Vec<u32> = self.order().into_iter().map(|i| i as u32).collect();
        json!({
            "level": "linearizable",
            "title": "linearizable",
            "algorithm": "wing-gong-lowe",
            "verdict": verdict,
            "headline": self.reason(),
            "reason": self.counter_example.as_ref().map(|example| self.scope(example)),
            // The script refers to an operation by its place among the bars. The order is null
            // unless all its operations are shown, because an order with gaps would look wrong.
            "operations": shown.places(cited),
            "order": shown.order(&order),
        })
    }

    /// The first partition that fails, or else the first that is undecided.
    fn worst(&self) -> Option<&Partition> {
        let failing = self.partitions.iter().find(|partition| partition.linearizable == Ok(false));
        failing.or_else(|| self.partitions.iter().find(|partition| partition.linearizable.is_err()))
    }

    /// "process 1 called Get and got 7".
    fn clause(&self, i: usize) -> String {
        let operation = &self.operations[i];
        let remark = if operation.answer.is_none() { " (outcome unknown)" } else { "" };
        let did = (self.checker.describe_operation)(&operation.call, operation.reply());
        format!("process {} {did}{remark}", operation.process)
    }

    /// "3 of 500 operations, from the initial state".
    fn scope(&self, example: &CounterExample<M::State>) -> String {
        let start = match &example.start {
            Some(state) => {
                let state = (self.checker.describe_state)(state);
                format!("the state {state}, which earlier operations lead to")
            }
            None => "the initial state".to_string(),
        };
        let cited = example.operations.len();
        format!("{cited} of {} operations, from {start}", self.operations.len())
    }

    /// Why the history is not linearizable, or why that is unknown. Empty if it is linearizable.
    fn reason(&self) -> String {
        let Some(partition) = self.worst() else { return String::new() };
        let place = match &partition.name {
            Some(name) => format!("in partition {name:?}, "),
            None => String::new(),
        };
        if let Err(exhausted) = &partition.linearizable {
            return format!("{place}{} (limit: {})", exhausted.progress, exhausted.limit.name());
        }
        // This is the first partition that fails, so the counter-example exists and belongs to it.
        let Some(example) = &self.counter_example else { return place };
        let did = self.clause(example.accused);
        // `states` are the states that the object can have been in during the accused operation.
        // There are none if the budget ran out before the wrong reply was found. `accused` is then
        // only where the search stopped, and may be correct, so the sentence does not blame it.
        if example.states.is_empty() {
            return format!("{place}no order explains all replies; the search stopped where {did}");
        }
        format!("{place}{did}, but the state was {}", self.alternatives(&example.states))
    }

    /// "1 or 2 or 3 or 4 or one of 9 more".
    fn alternatives(&self, states: &[M::State]) -> String {
        let mut words: Vec<String> = states.iter().map(&self.checker.describe_state).collect();
        // Different states can have the same description.
        words.sort_unstable();
        words.dedup();
        if words.len() > STATES_MAX {
            let more = words.len() - STATES_MAX;
            words.truncate(STATES_MAX);
            words.push(format!("one of {more} more"));
        }
        words.join(" or ")
    }
}
