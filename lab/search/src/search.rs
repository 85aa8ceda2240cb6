//! The breadth-first search. It tries short schedules first, so a counter-example has as few large
//! steps as possible.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::rc::Rc;

use foldhash::{HashMap, HashSet};
use synod_core::NodeId;

use crate::blackout;
use crate::bounds::{Bounds, Budget};
use crate::cluster::Cluster;
use crate::election::Election;
use crate::oracle::{Property, Violation};
use crate::protocol::Searchable;
use crate::step::Step;

/// The result of a search.
#[derive(Debug)]
pub struct Report {
    /// The number of different states that were reached.
    pub states: usize,
    /// The first violation. Without one, the search has tried every schedule within its bounds.
    pub counter_example: Option<CounterExample>,
}

/// A schedule that violates a property.
#[derive(Debug)]
pub struct CounterExample {
    /// What goes wrong at its end.
    pub violation: Violation,
    /// The schedule as a script, with a comment for each large step.
    pub script: String,
}

/// Tries every schedule within `bounds`, on the protocol as it ships or with one of its mutants.
///
/// # Panics
/// If the protocol has no such option, or no such mutant.
#[must_use]
pub fn search<P: Searchable>(bounds: &Bounds, mutant: Option<&str>) -> Report {
    let mut search = Search::<P> {
        queue: VecDeque::new(),
        visited: HashMap::default(),
        checked_disks: HashSet::default(),
    };
    let mut counter_example = None;
    if let Err(failure) = search.run(bounds, mutant) {
        let script = script_of::<P>(bounds, mutant, &failure);
        counter_example = Some(CounterExample { violation: failure.violation, script });
    }
    Report { states: search.visited.len(), counter_example }
}

struct Search<P: Searchable> {
    /// The states whose successors have not been tried yet.
    queue: VecDeque<State<P>>,
    /// For each fingerprint, the budgets with which that state has been reached.
    visited: HashMap<u64, Vec<Budget>>,
    /// The fingerprints of the disks on which a blackout has been tried.
    checked_disks: HashSet<u64>,
}

struct State<P: Searchable> {
    cluster: Cluster<P>,
    budget: Budget,
    /// How the state was reached; `None` for the new cluster.
    schedule: Option<Rc<Schedule>>,
}

/// A list of steps, from the last to the first. Schedules with the same beginning share it.
struct Schedule {
    last: Step,
    earlier: Option<Rc<Schedule>>,
}

struct Failure {
    violation: Violation,
    schedule: Rc<Schedule>,
}

impl<P: Searchable> Search<P> {
    fn run(&mut self, bounds: &Bounds, mutant: Option<&str>) -> Result<(), Failure> {
        let start = State {
            cluster: Cluster::new(bounds, mutant, None),
            budget: bounds.budget,
            schedule: None,
        };
        // The founders differ only by name, so `n1` always makes the first move.
        for election in Election::first(bounds.voters) {
            self.try_step(&start, Step::Elect(election))?;
        }
        self.try_step(&start, Step::Timeout(NodeId(1)))?;
        while let Some(state) = self.queue.pop_front() {
            self.check_durability(&state)?;
            for step in Step::possible(&state.cluster, bounds.deliveries, state.budget) {
                self.try_step(&state, step)?;
            }
        }
        Ok(())
    }

    /// Takes a step if the budget allows it, and queues the resulting state if it is new.
    fn try_step(&mut self, state: &State<P>, step: Step) -> Result<(), Failure> {
        let Some(budget) = step.charge(state.budget) else { return Ok(()) };
        let Some(cluster) = state.after(&step)? else { return Ok(()) };

        // An earlier visit with at least this budget has all the continuations that this one has.
        let earlier_budgets = self.visited.entry(cluster.fingerprint()).or_default();
        if earlier_budgets.iter().any(|earlier| earlier.covers(&budget)) {
            return Ok(());
        }
        earlier_budgets.push(budget);
        self.queue.push_back(State { cluster, budget, schedule: Some(state.schedule_with(step)) });
        Ok(())
    }

    /// Tries a blackout with each candidate and each set of voters. Many states have the same
    /// disks, and share the check.
    fn check_durability(&mut self, state: &State<P>) -> Result<(), Failure> {
        if state.cluster.oracle.committed().is_empty() {
            return Ok(());
        }
        let are_disks_new = self.checked_disks.insert(blackout::fingerprint(&state.cluster));
        if are_disks_new {
            for election in Election::all(&state.cluster) {
                state.after(&Step::Blackout(election))?;
            }
        }
        Ok(())
    }
}

impl<P: Searchable> State<P> {
    /// Returns the cluster after `step`, or `None` if the step does not apply.
    fn after(&self, step: &Step) -> Result<Option<Cluster<P>>, Failure> {
        let mut cluster = self.cluster.clone();
        let applies = take_catching_panics(step, &mut cluster);
        if let Some(violation) = cluster.oracle.violation {
            return Err(Failure { violation, schedule: self.schedule_with(step.clone()) });
        }
        Ok(applies.then_some(cluster))
    }

    fn schedule_with(&self, last: Step) -> Rc<Schedule> {
        Rc::new(Schedule { last, earlier: self.schedule.clone() })
    }
}

/// Takes a step. A failed assertion of the protocol becomes a violation, so that it comes with a
/// script too.
fn take_catching_panics<P: Searchable>(step: &Step, cluster: &mut Cluster<P>) -> bool {
    match catch_unwind(AssertUnwindSafe(|| step.take(cluster))) {
        Ok(applies) => applies,
        Err(_) => {
            cluster.oracle.report(Property::NoPanic, "An assertion fails.".to_owned());
            true
        }
    }
}

/// Runs the failing schedule again, and writes down its commands.
fn script_of<P: Searchable>(bounds: &Bounds, mutant: Option<&str>, failure: &Failure) -> String {
    let mut steps = Vec::new();
    let mut schedule = Some(&failure.schedule);
    while let Some(current) = schedule {
        steps.push(&current.last);
        schedule = current.earlier.as_ref();
    }
    steps.reverse();

    let Violation { property, detail } = &failure.violation;
    let name = P::NAME;
    let heading = format!(
        "# protocol: {name}\n# A schedule that violates the property \"{property}\".\n# {detail}\n"
    );
    let script = Rc::new(RefCell::new(heading));
    let mut cluster = Cluster::<P>::new(bounds, mutant, Some(script.clone()));
    for step in steps {
        cluster.write_down(format_args!("\n# {step}"));
        take_catching_panics(step, &mut cluster);
    }
    script.take()
}
