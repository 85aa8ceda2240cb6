//! The result of checking a user's own model: the verdict, its explanation and the page.

use std::fmt::Write as _;

use hashbrown::HashMap;
use serde_json::{Value as Json, json};

use super::shrink::{CounterExample, replay};
use super::{Checker, Operations};
use crate::history::{NEVER, Time};
use crate::html::{self, Bar, BarKind, Page, ShownOperations};
use crate::model::Model;
use crate::verdict::Exhausted;

/// How many possible states a sentence lists.
const STATES_MAX: usize = 4;

/// How many operations of a counter-example an explanation lists.
const LINES_MAX: usize = 24;

/// The result for one object.
pub(super) struct Partition {
    pub(super) name: Option<String>,
    pub(super) members: Vec<usize>,
    pub(super) linearizable: Result<bool, Exhausted>,
    /// A linearization, or the longest order that was found.
    pub(super) order: Vec<usize>,
}

/// The result of [`Checker::check`]. Numbers are indexes of the operations given.
pub struct Report<'a, M: Model> {
    pub(super) checker: &'a Checker<'a, M>,
    pub(super) operations: &'a Operations<M>,
    pub(super) partitions: Vec<Partition>,
    pub(super) counter_example: Option<CounterExample<M::State>>,
}

impl<M: Model> Report<'_, M> {
    /// Whether the history is linearizable; `None` if the budget ran out before any violation was
    /// found.
    pub fn linearizable(&self) -> Option<bool> {
        self.worst().map_or(Some(true), |partition| partition.linearizable.as_ref().ok().copied())
    }

    /// The name and the verdict of each partition. Without [`Checker::partition_by`] there is one,
    /// with an empty name.
    pub fn partitions(&self) -> impl Iterator<Item = (&str, Result<bool, &Exhausted>)> {
        let partitions = self.partitions.iter();
        partitions.map(|one| {
            (one.name.as_deref().unwrap_or_default(), one.linearizable.as_ref().copied())
        })
    }

    /// The counter-example of the first partition that is not linearizable.
    pub fn counter_example(&self) -> Option<&CounterExample<M::State>> {
        self.counter_example.as_ref()
    }

    /// A linearization of the whole history. If there is none, the longest order of the partition
    /// that fails.
    pub fn order(&self) -> Vec<usize> {
        if let Some(partition) = self.worst() {
            return partition.order.clone();
        }
        // Each operation takes effect as early as its call and the order of its partition allow.
        let mut moments: Vec<(Time, usize)> = Vec::new();
        for partition in &self.partitions {
            let mut moment = Time::MIN;
            for &i in &partition.order {
                moment = moment.max(self.operations[i].invoked);
                moments.push((moment, i));
            }
        }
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
        let cited = self.counter_example.iter().flat_map(|example| &example.operations);
        let cited: Vec<u32> = cited.map(|&i| i as u32).collect();
        let shown = ShownOperations::new(self.operations.len(), &cited);
        let mut processes: Vec<u64> =
            self.operations.iter().map(|operation| operation.process).collect();
        processes.sort_unstable();
        processes.dedup();
        let mut keys = vec![0; self.operations.len()];
        let mut states: HashMap<usize, String, foldhash::fast::FixedState> = HashMap::default();
        let model = self.checker.model;
        for (key, partition) in self.partitions.iter().enumerate() {
            partition.members.iter().for_each(|&i| keys[i] = key as u32);
            let after = replay(model, self.operations, model.initial(), &partition.order).skip(1);
            let on_page = partition.order.iter().zip(after).filter(|(i, _)| shown.has(**i as u32));
            states.extend(on_page.map(|(&i, state)| (i, (self.checker.state)(&state))));
        }
        let bars = shown.positions().map(|i| {
            let (i, operation) = (i as usize, &self.operations[i as usize]);
            let reads = model.reads_only(&operation.call, operation.reply());
            Bar {
                process: processes.partition_point(|process| *process < operation.process) as u32,
                key: keys[i],
                kind: if reads { BarKind::Read } else { BarKind::Other },
                failed: false,
                label: (self.checker.operation)(&operation.call, operation.reply()),
                state: states.remove(&i),
                invoked: operation.invoked,
                completed: operation.completed().unwrap_or(NEVER),
                id: i as u64,
            }
        });
        let verdict = ["unknown", "not linearizable", "linearizable"];
        let page = Page {
            name,
            verdict: verdict[self.linearizable().map_or(0, |holds| 1 + usize::from(holds))],
            model: "custom model",
            total: self.operations.len(),
            processes: processes.iter().map(u64::to_string).collect(),
            keys: self.partitions().map(|(name, _)| name.to_string()).collect(),
            bars: bars.collect(),
            findings: vec![self.finding(&shown, &cited)],
        };
        html::render(&page, json!({ "shared": true, "warnings": [] }))
    }

    fn finding(&self, shown: &ShownOperations, cited: &[u32]) -> Json {
        let verdict =
            self.linearizable().map_or("unknown", |holds| if holds { "holds" } else { "violated" });
        let order: Vec<u32> = self.order().into_iter().map(|i| i as u32).collect();
        json!({
            "level": "linearizable",
            "title": "linearizable",
            "algorithm": "wing-gong-lowe",
            "verdict": verdict,
            "headline": self.reason(),
            "reason": self.counter_example.as_ref().map(|example| self.scope(example)),
            "operations": shown.places(cited),
            "order": shown.order(&order),
        })
    }

    /// The first partition that fails, or else the first that is undecided.
    fn worst(&self) -> Option<&Partition> {
        let failing = self.partitions.iter().find(|partition| partition.linearizable == Ok(false));
        failing.or_else(|| self.partitions.iter().find(|partition| partition.linearizable.is_err()))
    }

    fn clause(&self, i: usize) -> String {
        let operation = &self.operations[i];
        let unknown = if operation.answer.is_none() { " (outcome unknown)" } else { "" };
        let did = (self.checker.operation)(&operation.call, operation.reply());
        format!("process {} {did}{unknown}", operation.process)
    }

    /// "3 of 500 operations, from the state 7".
    fn scope(&self, example: &CounterExample<M::State>) -> String {
        let state = |state| {
            format!("the state {}, which earlier operations lead to", (self.checker.state)(state))
        };
        let start = example.start.as_ref().map_or("the initial state".to_string(), state);
        format!(
            "{} of {} operations, from {start}",
            example.operations.len(),
            self.operations.len()
        )
    }

    fn reason(&self) -> String {
        let Some(partition) = self.worst() else { return String::new() };
        let place = partition
            .name
            .as_ref()
            .map_or(String::new(), |name| format!("in partition {name:?}, "));
        match (&partition.linearizable, &self.counter_example) {
            (Err(exhausted), _) => {
                format!("{place}{} (limit: {})", exhausted.progress, exhausted.limit.name())
            }
            (_, Some(example)) if example.states.is_empty() => {
                format!(
                    "{place}no order explains all replies; the search stopped where {}",
                    self.clause(example.accused)
                )
            }
            (_, Some(example)) => {
                let mut states: Vec<String> =
                    example.states.iter().map(&self.checker.state).collect();
                states.sort_unstable();
                states.dedup();
                if states.len() > STATES_MAX {
                    let more = states.drain(STATES_MAX..).count();
                    states.push(format!("one of {more} more"));
                }
                format!(
                    "{place}{}, but the state was {}",
                    self.clause(example.accused),
                    states.join(" or ")
                )
            }
            (_, None) => place,
        }
    }
}
