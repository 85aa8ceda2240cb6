//! Searches for an order in which every read returns the last write before it. This decides
//! snapshot isolation, serializability and the stronger levels.
//!
//! The order of writes to a register is unknown, which makes the problem NP-complete (Biswas and
//! Enea 2019). The search is our own, and exponential at worst. It starts from a good guess
//! (`schedule`) that respects the certain edges (`precedence`), and repairs only its `faults`:
//!
//! - R read x=1, but the last write before it is W's x=2. Then either R must precede W, or a write
//!   of x=1 must lie between them. If the value was written several times, any of those will do.
//! - Under snapshot isolation, if two writers of one key overlap, either must commit before the
//!   other starts.
//!
//! The possible *repairs* of a fault form a clause, which every valid order satisfies. The `solver`
//! keeps these clauses and what follows from them. If they contradict one another, no order exists,
//! and their transactions are the proof.

use foldhash::fast::FixedState;
use hashbrown::HashMap;
use smallvec::SmallVec;

use super::candidates::Candidates;
use super::facts::{Facts, INITIAL};
use super::faults::{Execution, Fault, Source};
use super::order::{Edge, Order};
use super::precedence::{Assumption, PrecedenceGraph, Shape, register_reads};
use super::rows::Rows;
use super::schedule::schedule;
use super::sequence::GAP;
use super::short_cycle;
use super::solver::{Literal, Refutation, Solver};
use crate::budget::{Budget, STEPS_BETWEEN_LOOKS};
use crate::history::History;
use crate::verdict::{Limit, Property};

/// A value may have thousands of writers, and a near one is nearly always right. So a fault gets
/// this many repairs at first, and twice as many more whenever all have failed.
const FIRST_REPAIRS: usize = 4;

/// So many writers of a value are examined for the cost of one step.
const WRITERS_PER_STEP: usize = 8;

/// A write of unknown outcome is tried after the answered writes within this many places.
const UNKNOWN_WRITE_PLACES: u64 = 64;

/// Estimates of the memory that the graph, the order and the execution need for a node and an edge.
const NODE_BYTES: usize = 64;
const EDGE_BYTES: usize = 24;

/// The result of judging a level. Transactions are named by their numbers in the [`Facts`], which
/// say whose write each read saw.
pub(super) enum SearchOutcome {
    /// An order that satisfies the level. It is empty if the level has no single order.
    Order(Vec<u32>),
    /// Transactions that contradict each other, in any order.
    Contradiction(Vec<u32>),
    /// The budget ran out. The number says how many transactions the check had got past.
    Exhausted(Limit, usize),
}

/// One way to remove a fault: all of these edges must be added.
struct Repair {
    edges: SmallVec<Edge, 2>,
    /// The transaction that this repair is about. It differs between the repairs of one fault.
    subject: u32,
}

/// Some repairs of one fault, as a clause of the solver.
struct RepairClause {
    number: u32,
    repairs: Vec<(Literal, Repair)>,
    /// The literal that some other repair is needed. The fault's next clause applies if it is true.
    rest: Option<Literal>,
}

struct Search<'a> {
    history: &'a History,
    facts: &'a Facts,
    graph: &'a PrecedenceGraph,
    candidates: Candidates<'a>,
    solver: Solver,
    /// The clauses of each fault that has occurred.
    clauses: HashMap<Fault, Vec<RepairClause>, FixedState>,
    /// The work of choosing repairs.
    steps: u64,
}

/// Looks for an order that satisfies the level and the assumption. The ambiguous reads of `facts`
/// must be [open](Facts::open_reads). For a weak level, a contradiction does not refute the level.
pub(super) fn search(
    history: &History,
    facts: &Facts,
    level: Property,
    assumption: Assumption<'_>,
    budget: &Budget<'_>,
) -> SearchOutcome {
    let reads = register_reads(facts);
    let graph = PrecedenceGraph::of(history, facts, level, assumption, &reads);
    let graph_bytes = graph.nodes as usize * NODE_BYTES + graph.edges.len() * EDGE_BYTES;
    if graph_bytes > budget.memory_max {
        return SearchOutcome::Exhausted(Limit::Memory, 0);
    }
    let first_guess = |successors: &Rows<u32>, predecessors: &Rows<u32>| {
        schedule(history, facts, &graph, &reads, successors, predecessors)
    };
    let order = match Order::new(graph.nodes, &graph.edges, first_guess) {
        Ok(order) => order,
        // The certain edges alone have a cycle, so no repair can help.
        Err(cyclic) => {
            let is_transaction = |node: u32| graph.transaction(node).is_some();
            let cycle = short_cycle::shortest(graph.nodes, &graph.edges, &cyclic, is_transaction);
            return SearchOutcome::Contradiction(graph.transactions_of(&cycle));
        }
    };
    let solver = Solver::new(order);
    let candidates = Candidates::new(history, facts, &graph.in_time);
    let mut search = Search {
        history,
        facts,
        graph: &graph,
        candidates,
        solver,
        clauses: HashMap::default(),
        steps: 0,
    };
    let mut execution = Execution::new(facts, &graph);
    let mut next_check = STEPS_BETWEEN_LOOKS;
    while let Some(fault) = execution.first_fault(&mut search.solver.order) {
        // The first execution of each node is no search, and so is free.
        let repeated = execution.steps - execution.executed.len() as u64;
        let steps = search.steps + search.solver.steps() + repeated;
        if steps >= next_check {
            next_check = steps + STEPS_BETWEEN_LOOKS;
            let passed = execution.executed.len() * facts.len() / graph.nodes as usize;
            if let Some(limit) = budget.over(steps, graph_bytes + search.solver.bytes) {
                return SearchOutcome::Exhausted(limit, passed);
            }
            budget.watcher.progress(level.title(), passed as u64, facts.len() as u64);
        }
        if let Err(Refutation(nodes)) = search.repair(fault) {
            let mut transactions = graph.transactions_of(&nodes);
            transactions.sort_unstable();
            transactions.dedup();
            return SearchOutcome::Contradiction(transactions);
        }
    }
    match graph.shape {
        // Transactions overlap, so there is no single order of them to show.
        Shape::Snapshot => SearchOutcome::Order(Vec::new()),
        Shape::Serial => SearchOutcome::Order(graph.transactions_of(&execution.executed)),
    }
}

impl Search<'_> {
    /// Takes one step towards the repair of a fault. The fault may remain after a conflict.
    fn repair(&mut self, fault: Fault) -> Result<(), Refutation> {
        let mut clauses = self.clauses.remove(&fault).unwrap_or_default();
        let has_failed = |clause: &&RepairClause| {
            clause.rest.is_some_and(|rest| self.solver.value(rest) == Some(true))
        };
        let index = clauses.iter().take_while(has_failed).count();
        if index == clauses.len() {
            clauses.push(self.next_clause(fault, &clauses));
        }

        let RepairClause { number, ref repairs, rest } = clauses[index];
        let is_unset = |literal: &Literal| self.solver.value(*literal).is_none();
        let possible = repairs.iter().filter(|(literal, _)| is_unset(literal));
        let cheapest = possible.min_by_key(|(_, repair)| self.cost(fault, repair));
        let preferred = cheapest.map(|(literal, _)| *literal).or(rest.filter(is_unset));
        self.steps += repairs.len() as u64;
        self.clauses.insert(fault, clauses);
        self.solver.satisfy(number, preferred)
    }

    /// The clause with the cheapest repairs of a fault that are not in its `earlier` clauses.
    fn next_clause(&mut self, fault: Fault, earlier: &[RepairClause]) -> RepairClause {
        let tried = earlier.iter().flat_map(|clause| &clause.repairs);
        let mut tried: Vec<u32> = tried.map(|(_, repair)| repair.subject).collect();
        tried.sort_unstable();
        let mut repairs = self.repairs(fault);
        repairs.retain(|repair| tried.binary_search(&repair.subject).is_err());
        self.steps += repairs.len() as u64;
        let count = FIRST_REPAIRS << earlier.len();
        let rest = (repairs.len() > count).then(|| self.solver.new_literal());
        if rest.is_some() {
            repairs.select_nth_unstable_by_key(count, |repair| self.cost(fault, repair));
            repairs.truncate(count);
        }

        let mut involved = match fault {
            Fault::Read { reader, seen, .. } => vec![reader, seen],
            Fault::Overlap { first, second } => vec![first, second],
        };
        involved.retain(|&transaction| transaction != INITIAL);
        involved.extend(repairs.iter().map(|repair| repair.subject));
        let nodes = involved.into_iter().map(|one| self.graph.start(one)).collect();

        let repairs: Vec<(Literal, Repair)> =
            repairs.into_iter().map(|repair| (self.literal(&repair), repair)).collect();
        let mut literals: Vec<Literal> = repairs.iter().map(|(literal, _)| *literal).collect();
        literals.extend(rest);
        literals.extend(earlier.last().and_then(|clause| clause.rest).map(|rest| !rest));
        RepairClause { number: self.solver.add_clause(literals, nodes), repairs, rest }
    }

    /// The literal that is true if a repair is made.
    fn literal(&mut self, repair: &Repair) -> Literal {
        let first = self.solver.precedes(repair.edges[0]);
        let Some(&second) = repair.edges.get(1) else { return first };
        let second = self.solver.precedes(second);
        self.solver.both([first, second])
    }

    /// All repairs of a fault that the certain edges do not plainly rule out.
    fn repairs(&mut self, fault: Fault) -> Vec<Repair> {
        let Search { history, facts, graph, .. } = *self;
        let follows = |earlier: u32, later: u32| (graph.commit(earlier), graph.start(later));
        let single = |edge: Edge, subject: u32| Repair { edges: SmallVec::from([edge]), subject };
        let (reader, seen, source) = match fault {
            Fault::Read { reader, seen, source } => (reader, seen, source),
            Fault::Overlap { first, second } => {
                let orders = [(first, second), (second, first)];
                return orders.map(|(one, other)| single(follows(one, other), one)).into();
            }
        };
        let writers = match source {
            Source::Writer(writer) => vec![writer],
            Source::OneOf(row) => self.candidates.between(row, seen, reader),
        };
        self.steps += (writers.len() / WRITERS_PER_STEP) as u64;

        // The initial value precedes every transaction.
        let is_certain = |earlier: u32, later: u32| {
            earlier == INITIAL || (later != INITIAL && graph.orders(history, facts, earlier, later))
        };
        let mut repairs = Vec::new();
        if !is_certain(seen, reader) {
            repairs.push(single((graph.start(reader), graph.commit(seen)), seen));
        }
        for writer in writers {
            if writer == reader || is_certain(writer, seen) || is_certain(reader, writer) {
                continue;
            }
            // `seen` must commit before `writer` even starts, unless writers may overlap. Both
            // edges cannot be certain, or the read would have no fault.
            let mut edges = SmallVec::new();
            if !is_certain(seen, writer) {
                let later =
                    if graph.allows_overlap { graph.commit(writer) } else { graph.start(writer) };
                edges.push((graph.commit(seen), later));
            }
            if source != Source::Writer(writer) && !is_certain(writer, reader) {
                edges.push(follows(writer, reader));
            }
            repairs.push(Repair { edges, subject: writer });
        }
        repairs
    }

    /// An estimate of how much a repair disturbs the order.
    fn cost(&self, fault: Fault, repair: &Repair) -> u64 {
        // A write that may not have happened starts at the end of the order, so its place means
        // nothing. It is likely to be the source if it was invoked at about the time of the read.
        if let Fault::Read { reader, seen, .. } = fault
            && repair.subject != seen
            && self.facts.is_optional[repair.subject as usize]
        {
            return (UNKNOWN_WRITE_PLACES + u64::from(reader.abs_diff(repair.subject))) * GAP;
        }
        repair.edges.iter().map(|&edge| self.solver.order.distance(edge)).sum()
    }
}
