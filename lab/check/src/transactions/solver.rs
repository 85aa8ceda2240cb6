//! Satisfies clauses about the order of nodes, and learns from its dead ends. A *clause* says that
//! at least one of its *literals* is true, and a literal usually that one node precedes another.
//!
//! This is conflict-driven clause learning (Marques-Silva and Sakallah 1999), with an acyclic graph
//! as its theory (Gebser, Janhunen and Rintanen 2014). A true literal is an edge of the [`Order`].
//! A *conflict* is a cycle, or a clause whose literals are all false. The solver then derives a
//! clause that rules out the cause, and undoes the *decisions* that led to it. The *depth* of a
//! literal is the number of decisions before it was set, so literals of depth 0 are certain.
//!
//! Unlike a general solver, this one is lazy. The caller adds only the clauses that the current
//! order violates, and stops when there is none. Undoing a decision moves no node, so a part of the
//! order that is right stays so, and is not solved again.

use std::ops::Not;

use foldhash::fast::FixedState;
use hashbrown::HashMap;

use super::order::{Edge, Order};

/// The reason of a literal that was decided.
const DECIDED: u32 = u32::MAX;

/// An estimate of the bytes of a variable, with its lists of watchers and its entry in the table.
const VARIABLE_BYTES: usize = 200;

/// An estimate of the bytes of a clause without its lists, including the caller's note of it.
const CLAUSE_BYTES: usize = 256;

/// Twice the number of a variable, plus 1 for its negation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Literal(u32);

impl Literal {
    fn variable(self) -> usize {
        (self.0 / 2) as usize
    }

    fn is_negated(self) -> bool {
        self.0 % 2 == 1
    }
}

impl Not for Literal {
    type Output = Literal;

    fn not(self) -> Literal {
        Literal(self.0 ^ 1)
    }
}

struct Variable {
    /// The edge that exists if the variable is true. Its reverse exists if it is false.
    edge: Option<Edge>,
    value: Option<bool>,
    depth: u32,
    /// The clause that forced the value, or [`DECIDED`].
    reason: u32,
    /// A mark for [`Solver::learn`]. It is false at all other times.
    is_marked: bool,
}

struct Clause {
    /// The first two are *watched*: the clause is examined only when one of them becomes false.
    literals: Vec<Literal>,
    /// The nodes and the earlier clauses that prove this clause.
    nodes: Vec<u32>,
    premises: Vec<u32>,
}

/// The lengths of the trail and of the list of edges before a decision.
#[derive(Clone, Copy)]
struct Decision {
    trail: usize,
    edges: usize,
}

/// The proof that no order satisfies the clauses: the nodes that it involves, perhaps repeatedly.
pub(super) struct Refutation(pub(super) Vec<u32>);

pub(super) struct Solver {
    pub(super) order: Order,
    variables: Vec<Variable>,
    /// The variable of each pair of nodes, the lower node first.
    variable_of: HashMap<Edge, u32, FixedState>,
    clauses: Vec<Clause>,
    /// For each literal, the clauses that watch it.
    watchers: Vec<Vec<u32>>,
    /// The true literals, in the order in which they were set.
    trail: Vec<Literal>,
    /// How many literals of the trail have had their consequences drawn.
    propagated: usize,
    /// The literal of each edge that was added to `order`.
    edges: Vec<Literal>,
    decisions: Vec<Decision>,
    /// The work on clauses. The work on the graph is counted by `order`.
    steps: u64,
    /// An estimate of the memory of the variables and clauses.
    pub(super) bytes: usize,
}

impl Solver {
    pub(super) fn new(order: Order) -> Solver {
        Solver {
            order,
            variables: Vec::new(),
            variable_of: HashMap::default(),
            clauses: Vec::new(),
            watchers: Vec::new(),
            trail: Vec::new(),
            propagated: 0,
            edges: Vec::new(),
            decisions: Vec::new(),
            steps: 0,
            bytes: 0,
        }
    }

    pub(super) fn steps(&self) -> u64 {
        self.steps + self.order.steps
    }

    /// The literal that the first node precedes the second.
    pub(super) fn precedes(&mut self, (earlier, later): Edge) -> Literal {
        let pair = (earlier.min(later), earlier.max(later));
        let count = self.variables.len() as u32;
        let variable = *self.variable_of.entry(pair).or_insert(count);
        if variable == count {
            self.add_variable(Some(pair));
        }
        Literal(2 * variable + u32::from(earlier > later))
    }

    /// A new literal that means nothing but what the caller's clauses say about it.
    pub(super) fn new_literal(&mut self) -> Literal {
        self.add_variable(None);
        Literal(2 * (self.variables.len() as u32 - 1))
    }

    fn add_variable(&mut self, edge: Option<Edge>) {
        let variable = Variable { edge, value: None, depth: 0, reason: DECIDED, is_marked: false };
        self.variables.push(variable);
        self.watchers.extend([Vec::new(), Vec::new()]);
        self.bytes += VARIABLE_BYTES;
    }

    /// Whether a literal is true; `None` if it is not set.
    pub(super) fn value(&self, literal: Literal) -> Option<bool> {
        Some(self.variables[literal.variable()].value? != literal.is_negated())
    }

    /// A new literal that implies both of these.
    pub(super) fn both(&mut self, parts: [Literal; 2]) -> Literal {
        let both = self.new_literal();
        for part in parts {
            let clause = self.add_clause(vec![!both, part], Vec::new());
            if self.value(part) == Some(false) && self.value(both).is_none() {
                self.set(!both, clause);
            }
        }
        both
    }

    /// Adds a clause that holds because of `nodes`, and returns its number. It has no effect on the
    /// order before [`Solver::satisfy`] is called, or one of its literals is set.
    pub(super) fn add_clause(&mut self, literals: Vec<Literal>, nodes: Vec<u32>) -> u32 {
        self.store(Clause { literals, nodes, premises: Vec::new() })
    }

    fn store(&mut self, mut clause: Clause) -> u32 {
        let number = self.clauses.len() as u32;
        // The literals that are the first to be unset again are the ones to watch.
        clause.literals.sort_unstable();
        clause.literals.dedup();
        clause.literals.sort_by_key(|&literal| match self.value(literal) {
            Some(false) => u32::MAX - self.depth(literal),
            _ => 0,
        });
        if let [first, second, ..] = clause.literals[..] {
            self.watchers[first.0 as usize].push(number);
            self.watchers[second.0 as usize].push(number);
        }
        let items =
            clause.literals.capacity() + clause.nodes.capacity() + clause.premises.capacity();
        self.bytes += CLAUSE_BYTES + items * size_of::<u32>();
        self.steps += clause.literals.len() as u64;
        self.clauses.push(clause);
        number
    }

    fn depth(&self, literal: Literal) -> u32 {
        self.variables[literal.variable()].depth
    }

    /// Takes one step towards satisfying a clause that has no true literal. It sets a literal, or
    /// else resolves a conflict. `preferred` is an unset literal of the clause, if there is one.
    pub(super) fn satisfy(
        &mut self,
        clause: u32,
        preferred: Option<Literal>,
    ) -> Result<(), Refutation> {
        let literals = &self.clauses[clause as usize].literals;
        let unset = literals.iter().filter(|&&literal| self.value(literal).is_none()).count();
        match preferred {
            None => {
                assert_eq!(unset, 0, "a conflict has only false literals");
                self.learn(clause)?;
            }
            Some(literal) if unset == 1 => self.set(literal, clause),
            Some(literal) => {
                // `both` may have left consequences, which must precede the next decision.
                if self.propagated == self.trail.len() {
                    let decision = Decision { trail: self.trail.len(), edges: self.edges.len() };
                    self.decisions.push(decision);
                    self.set(literal, DECIDED);
                }
            }
        }
        while let Some(conflict) = self.propagate() {
            self.learn(conflict)?;
        }
        Ok(())
    }

    fn set(&mut self, literal: Literal, reason: u32) {
        let variable = &mut self.variables[literal.variable()];
        assert!(variable.value.is_none(), "a literal is set once");
        variable.value = Some(!literal.is_negated());
        variable.depth = self.decisions.len() as u32;
        variable.reason = reason;
        self.trail.push(literal);
    }

    /// Sets the literals that the clauses force, and adds the edges of all true literals. Returns a
    /// clause whose literals are all false, if it meets one.
    fn propagate(&mut self) -> Option<u32> {
        while let Some(&literal) = self.trail.get(self.propagated) {
            self.propagated += 1;
            let conflict = self.add_edge(literal).or_else(|| self.visit_watchers(!literal));
            if conflict.is_some() {
                return conflict;
            }
        }
        None
    }

    /// Adds the edge of a true literal. If it closes a cycle, the result is a new clause, which
    /// says that one of the cycle's edges must go.
    fn add_edge(&mut self, literal: Literal) -> Option<u32> {
        let (low, high) = self.variables[literal.variable()].edge?;
        let edge = if literal.is_negated() { (high, low) } else { (low, high) };
        if self.order.add(edge) {
            self.edges.push(literal);
            return None;
        }
        let permanent = self.decisions.first().map_or(self.edges.len(), |first| first.edges);
        let path = self.order.blocking_path(edge, permanent);
        let on_path = path.added_edges.iter().map(|&index| !self.edges[index as usize]);
        Some(self.add_clause(on_path.chain([!literal]).collect(), path.nodes))
    }

    /// Examines the clauses that watch a literal that has become false. Returns a conflict.
    fn visit_watchers(&mut self, falsified: Literal) -> Option<u32> {
        let mut watchers = std::mem::take(&mut self.watchers[falsified.0 as usize]);
        let mut conflict = None;
        watchers.retain(|&clause| {
            if conflict.is_some() {
                return true;
            }
            self.steps += 1;
            let literals = &mut self.clauses[clause as usize].literals;
            if literals[0] == falsified {
                literals.swap(0, 1);
            }
            let literals = &self.clauses[clause as usize].literals;
            let other = literals[0];
            if self.value(other) == Some(true) {
                return true;
            }
            match (2..literals.len()).find(|&at| self.value(literals[at]) != Some(false)) {
                Some(at) => {
                    self.watchers[literals[at].0 as usize].push(clause);
                    self.clauses[clause as usize].literals.swap(1, at);
                    return false;
                }
                None if self.value(other).is_none() => self.set(other, clause),
                None => conflict = Some(clause),
            }
            true
        });
        self.watchers[falsified.0 as usize] = watchers;
        conflict
    }

    /// Derives a clause from a conflict, undoes decisions until that clause has one literal left,
    /// and sets this literal. Each literal of the conflict's greatest depth is replaced by its
    /// reason, the newest first, until one remains: the *first unique implication point*.
    fn learn(&mut self, conflict: u32) -> Result<(), Refutation> {
        let literals = &self.clauses[conflict as usize].literals;
        let depth = literals.iter().map(|&literal| self.depth(literal)).max().unwrap_or(0);
        if depth == 0 {
            return Err(self.refutation(conflict));
        }
        self.undo_to(depth);

        let mut shallower = Vec::new();
        let mut premises = vec![conflict];
        let mut marked_at_depth = 0;
        let mut resolved = None;
        let mut at = self.trail.len();
        let implication_point = loop {
            let premise = premises[premises.len() - 1];
            for &literal in &self.clauses[premise as usize].literals {
                let variable = &mut self.variables[literal.variable()];
                if variable.is_marked || variable.depth == 0 || Some(literal) == resolved {
                    continue;
                }
                variable.is_marked = true;
                if variable.depth == depth {
                    marked_at_depth += 1;
                } else {
                    shallower.push(literal);
                }
            }
            at = (0..at)
                .rfind(|&index| self.variables[self.trail[index].variable()].is_marked)
                .expect("a marked literal is on the trail");
            let variable = &mut self.variables[self.trail[at].variable()];
            variable.is_marked = false;
            marked_at_depth -= 1;
            if marked_at_depth == 0 {
                break self.trail[at];
            }
            resolved = Some(self.trail[at]);
            premises.push(variable.reason);
        };
        for literal in &shallower {
            self.variables[literal.variable()].is_marked = false;
        }

        self.steps += premises.len() as u64;
        self.undo_to(shallower.iter().map(|&literal| self.depth(literal)).max().unwrap_or(0));
        shallower.push(!implication_point);
        let learned = self.store(Clause { literals: shallower, nodes: Vec::new(), premises });
        self.set(!implication_point, learned);
        Ok(())
    }

    /// Keeps the first `depth` decisions and their consequences.
    fn undo_to(&mut self, depth: u32) {
        let Some(&Decision { trail, edges }) = self.decisions.get(depth as usize) else { return };
        self.decisions.truncate(depth as usize);
        for literal in self.trail.drain(trail..) {
            self.variables[literal.variable()].value = None;
        }
        self.propagated = trail;
        self.edges.truncate(edges);
        self.order.roll_back_to(edges);
    }

    /// Collects the nodes of all clauses from which a conflict of depth 0 was derived.
    fn refutation(&self, conflict: u32) -> Refutation {
        let mut nodes = Vec::new();
        let mut is_visited = vec![false; self.clauses.len()];
        let mut pending = vec![conflict];
        while let Some(number) = pending.pop() {
            if std::mem::replace(&mut is_visited[number as usize], true) {
                continue;
            }
            let clause = &self.clauses[number as usize];
            nodes.extend(&clause.nodes);
            pending.extend(&clause.premises);
            // `learn` omits the certain literals, so their reasons are premises too.
            for &literal in &clause.literals {
                if self.value(literal) == Some(false) && self.depth(literal) == 0 {
                    pending.push(self.variables[literal.variable()].reason);
                }
            }
        }
        Refutation(nodes)
    }
}
