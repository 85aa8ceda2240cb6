//! Checks linearizability against your own [`Model`]. As with the built-in models, a violation
//! comes with a small counter-example, a sentence and an HTML page.
//!
//! - [`Checker`] checks [`Operation`]s, which a [`Recorder`] can collect, and returns a [`Report`].
//! - [`PowerSet`] turns a [`NondeterministicModel`], whose steps have several outcomes, into a
//!   model.
//!
//! The algorithm is the search for a linearization. Its cost is exponential in the number of
//! concurrent operations. So if you can, split a history into *partitions*, one for each object: a
//! history is linearizable exactly when the operations of each object are (Herlihy and Wing, 1990).
//!
//! A search that fails has a *longest order*, which explains all replies before the one at which it
//! got stuck. That reply is *accused*, and a *counter-example* is a few operations that show why.
//!
//! ```
//! use synod_check::budget::Budget;
//! use synod_check::custom::{Checker, Operation};
//! use synod_check::model::Model;
//!
//! /// The seats of one show. A call names the show; the reply says whether a seat was left.
//! struct Seats(u32);
//!
//! impl Model for Seats {
//!     type Call = &'static str;
//!     type Reply = bool;
//!     type State = u32;
//!     fn initial(&self) -> u32 {
//!         self.0
//!     }
//!     fn step(&self, left: &u32, _: &&'static str, sold: Option<&bool>) -> Option<u32> {
//!         match sold {
//!             Some(&sold) if sold != (*left > 0) => None,
//!             _ => Some(left.saturating_sub(1)),
//!         }
//!     }
//! }
//!
//! let operations = [
//!     Operation::answered(0, "opera", true, 0, 10),
//!     Operation::answered(1, "ballet", true, 5, 15),
//!     Operation::answered(1, "opera", true, 20, 30),
//! ];
//! let checker = Checker::new(&Seats(1))
//!     .partition_by(|show| show.to_string())
//!     .describe_operation(|show, sold| format!("asked for a seat at the {show}: {sold:?}"))
//!     .describe_state(|left| format!("{left} seats left"));
//! let report = checker.check(&operations, &Budget::default())?;
//! assert_eq!(report.linearizable(), Some(false));
//! assert_eq!(report.counter_example().unwrap().operations, [0, 2]);
//! assert!(report.sentence().contains("process 1 asked for a seat at the opera"));
//! assert!(report.page("seats").starts_with("<!doctype html>"));
//! # Ok::<(), synod_check::custom::InvalidOperation>(())
//! ```

mod nondeterministic;
mod operation;
mod report;
mod shrink;

use std::fmt::Debug;

use hashbrown::HashMap;

pub use nondeterministic::{NondeterministicModel, PowerSet, StateSet};
pub use operation::{InvalidOperation, Operation, Pending, Recorder};
pub use report::Report;
pub use shrink::CounterExample;

use crate::budget::Budget;
use crate::history::NEVER;
use crate::linearizable::search::{Entry, Search, search};
use crate::model::Model;
use crate::sort;
use crate::verdict::Exhausted;
use report::Partition;
use shrink::{Failure, shrink};

/// The operations of a model's history.
type Operations<M> = [Operation<<M as Model>::Call, <M as Model>::Reply>];

type PartitionBy<'a, C> = Box<dyn Fn(&C) -> String + 'a>;
type DescribeOperation<'a, C, R> = Box<dyn Fn(&C, Option<&R>) -> String + 'a>;
type DescribeState<'a, S> = Box<dyn Fn(&S) -> String + 'a>;

/// A model, with the way to partition and to describe its histories.
pub struct Checker<'a, M: Model> {
    model: &'a M,
    /// `None` if the whole history is one partition.
    partition_by: Option<PartitionBy<'a, M::Call>>,
    describe_operation: DescribeOperation<'a, M::Call, M::Reply>,
    describe_state: DescribeState<'a, M::State>,
}

impl<'a, M: Model> Checker<'a, M> {
    /// A checker with one partition, which describes calls, replies and states with [`Debug`].
    pub fn new(model: &'a M) -> Checker<'a, M>
    where
        M::Call: Debug,
        M::Reply: Debug,
        M::State: Debug,
    {
        let operation = |call: &M::Call, reply: Option<&M::Reply>| match reply {
            Some(reply) => format!("called {call:?} and got {reply:?}"),
            None => format!("called {call:?}"),
        };
        let state = |state: &M::State| format!("{state:?}");
        Checker {
            model,
            partition_by: None,
            describe_operation: Box::new(operation),
            describe_state: Box::new(state),
        }
    }

    /// Names the object that a call is about. Each object starts in the model's initial state and
    /// is checked alone, so operations on different objects must not affect each other.
    #[must_use]
    pub fn partition_by(self, object: impl Fn(&M::Call) -> String + 'a) -> Self {
        Checker { partition_by: Some(Box::new(object)), ..self }
    }

    /// Describes an operation, as the words after "process 3". The reply is `None` if the outcome
    /// is unknown.
    #[must_use]
    pub fn describe_operation(
        self,
        describe: impl Fn(&M::Call, Option<&M::Reply>) -> String + 'a,
    ) -> Self {
        Checker { describe_operation: Box::new(describe), ..self }
    }

    /// Describes a state, for sentences and for the page.
    #[must_use]
    pub fn describe_state(self, describe: impl Fn(&M::State) -> String + 'a) -> Self {
        Checker { describe_state: Box::new(describe), ..self }
    }

    /// Checks operations, given in any order. The budget's limits on steps and memory apply to each
    /// partition separately. The report has a verdict for every partition, even after a violation.
    ///
    /// # Errors
    /// If an operation completes before it is invoked, or at the greatest time, which is reserved
    /// for operations without a reply.
    pub fn check<'r>(
        &'r self,
        operations: &'r Operations<M>,
        budget: &Budget<'_>,
    ) -> Result<Report<'r, M>, InvalidOperation> {
        operation::validate(operations)?;
        let mut counter_example = None;
        let mut partitions = Vec::new();
        for (name, members) in self.split(operations) {
            let entries: Vec<Entry<'_, M>> =
                members.iter().map(|&i| entry(&operations[i])).collect();
            // The search passes the completions in order of time, and each completed operation must
            // have taken effect by then. `order` is a linearization, or after a violation the
            // longest valid order that was found, which shows how far the history can be explained.
            let (linearizable, order) = match search(self.model, &entries, budget) {
                Search::Linearization(order) => (Ok(true), indexes_of(&order, &members)),
                // Shrinking reduces a failing partition to a small counter-example. It takes many
                // searches, so only the first failing partition is shrunk.
                Search::None { longest, .. } if counter_example.is_some() => {
                    (Ok(false), indexes_of(&longest, &members))
                }
                Search::None { stuck, longest, .. } => {
                    // No order gets past the completion of `stuck`, and `longest` is an order that
                    // gets past all earlier completions. So `stuck` is accused.
                    let accused = members[stuck as usize];
                    let failure = Failure { accused, longest: indexes_of(&longest, &members) };
                    let (example, order) =
                        shrink(self.model, operations, &members, failure, budget);
                    counter_example = Some(example);
                    (Ok(false), order)
                }
                Search::Exhausted { limit, passed, all } => {
                    let progress = format!("passed {passed} of {all} completions");
                    (Err(Exhausted { limit, progress }), Vec::new())
                }
            };
            partitions.push(Partition { name, members, linearizable, order });
        }
        Ok(Report { checker: self, operations, partitions, counter_example })
    }

    /// The name of each partition, and its *members*: the indexes of its operations, sorted by
    /// invocation as the search requires. Without `partition_by`, the one partition has no name.
    fn split(&self, operations: &Operations<M>) -> Vec<(Option<String>, Vec<usize>)> {
        let mut by_invocation: Vec<usize> = (0..operations.len()).collect();
        sort::by_key(&mut by_invocation, |&i| operations[i].invoked);
        let Some(object_of) = &self.partition_by else { return vec![(None, by_invocation)] };

        let mut partitions: Vec<(Option<String>, Vec<usize>)> = Vec::new();
        // The index in `partitions` of each name. The partitions themselves are in a list, so that
        // they are checked and reported in the order of their first calls.
        let mut numbers: HashMap<String, usize, foldhash::fast::FixedState> = HashMap::default();
        for i in by_invocation {
            let name = object_of(&operations[i].call);
            let number = *numbers.entry(name).or_insert_with_key(|name| {
                partitions.push((Some(name.clone()), Vec::new()));
                partitions.len() - 1
            });
            let (_, members) = &mut partitions[number];
            members.push(i);
        }
        partitions
    }
}

/// Translates the search's indexes, which point into the `members` of one partition, into indexes
/// of the operations that the user gave.
fn indexes_of(order: &[u32], members: &[usize]) -> Vec<usize> {
    order.iter().map(|&i| members[i as usize]).collect()
}

/// An operation as the search takes it. An operation without a reply never completes.
fn entry<M: Model>(operation: &Operation<M::Call, M::Reply>) -> Entry<'_, M> {
    Entry {
        call: &operation.call,
        reply: operation.reply(),
        invoked: operation.invoked,
        completed: operation.completed().unwrap_or(NEVER),
    }
}
