//! The oracle of scripts: it watches all replicas, and reports the first violated property.
//!
//! The oracle remembers what happened before a crash, so it detects a decision that is lost and
//! then replaced. It has no influence on the run. The [module's documentation](super) lists the
//! properties.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use synod_core::{Command, CommandId, Index, Members, NodeId, ReadId};
use synod_replica::Replica;

use super::guarantees::Guarantees;
use crate::packet::show_members;
use crate::tally::Tally;

pub(super) const AGREEMENT: &str = "agreement";
const CONVERGENCE: &str = "convergence";
const DURABILITY: &str = "durability";
const ELECTION_SAFETY: &str = "election safety";
const FENCING: &str = "fencing";
const INTEGRITY: &str = "integrity";
const LINEARIZABLE_READS: &str = "linearizable reads";
const REPLICA_INVARIANT: &str = "a replica's invariant";

/// The names of all properties that a script can violate.
pub(super) const PROPERTIES: [&str; 8] = [
    AGREEMENT,
    CONVERGENCE,
    DURABILITY,
    ELECTION_SAFETY,
    FENCING,
    INTEGRITY,
    LINEARIZABLE_READS,
    REPLICA_INVARIANT,
];

/// A violated property, with a sentence that says what happened.
#[derive(Clone, Debug)]
pub(super) struct Violation {
    pub(super) property: &'static str,
    pub(super) evidence: String,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} is violated: {}", self.property, self.evidence)
    }
}

/// What a replica did in one flush and its state machine does not record.
#[derive(Default)]
pub(super) struct FlushOutputs {
    pub(super) served_reads: Vec<ReadId>,
    pub(super) configurations: BTreeMap<Index, Members>,
}

/// The content of one position in the log.
#[derive(PartialEq, Eq)]
enum Entry {
    /// An empty batch is a no-op.
    Batch(Vec<Command>),
    Configuration(Members),
}

/// How much of a replica's state the oracle has seen since the replica started.
#[derive(Clone, Copy, Default)]
struct Progress {
    position: Index,
    commands: usize,
}

/// The history of a script's cluster, as far as the properties need it.
pub(super) struct Oracle {
    guarantees: Guarantees,
    /// The replicas that have ever lied or lost their disk. No property covers them.
    faulty: BTreeSet<NodeId>,
    progress: BTreeMap<NodeId, Progress>,
    /// The entry at each position, with the first replica that applied it.
    log: BTreeMap<Index, (NodeId, Entry)>,
    /// The first leader of each term.
    leaders: BTreeMap<u64, NodeId>,
    /// Every command that was ever applied, with the first replica that applied it. It only grows
    /// at its end.
    commands: Vec<(NodeId, Command)>,
    /// The replicas that have ever applied each command.
    applied_by: BTreeMap<CommandId, BTreeSet<NodeId>>,
    /// For each pending read, the length of `commands` when it was requested. The read must see
    /// that prefix.
    reads: BTreeMap<(NodeId, ReadId), usize>,
    /// The first violation in a flush. It is reported when the script's command ends.
    violation: Option<Violation>,
}

impl Oracle {
    pub(super) fn new(guarantees: Guarantees) -> Self {
        Oracle {
            guarantees,
            faulty: BTreeSet::new(),
            progress: BTreeMap::new(),
            log: BTreeMap::new(),
            leaders: BTreeMap::new(),
            commands: Vec::new(),
            applied_by: BTreeMap::new(),
            reads: BTreeMap::new(),
            violation: None,
        }
    }

    /// Notes that a replica lies or has lost its disk.
    pub(super) fn mark_faulty(&mut self, id: NodeId) {
        self.faulty.insert(id);
    }

    /// Notes that a replica starts, so that the state from its disk is checked again.
    pub(super) fn started(&mut self, id: NodeId) {
        self.progress.remove(&id);
    }

    /// Notes that a client requests a linearizable read.
    pub(super) fn read_requested(&mut self, id: NodeId, read: ReadId) {
        self.reads.insert((id, read), self.commands.len());
    }

    /// Whether the protocol would guarantee agreement, but more replicas are faulty than it
    /// tolerates.
    pub(super) fn is_agreement_void(&self) -> bool {
        self.guarantees.agreement && self.has_too_many_faults()
    }

    fn has_too_many_faults(&self) -> bool {
        self.faulty.len() > self.guarantees.faulty_max
    }

    /// Returns whether the protocol's guarantees apply to this replica.
    fn covers(&self, id: NodeId) -> bool {
        !self.has_too_many_faults() && !self.faulty.contains(&id)
    }

    /// Checks a replica after a flush. One command such as `run` has many flushes, and a stale read
    /// or a second leader may be visible in only one of them.
    pub(super) fn observe(&mut self, replica: &Replica<Tally>, outputs: &FlushOutputs) {
        if self.violation.is_none() && self.covers(replica.id()) {
            self.violation = self.check_flush(replica, outputs).err();
        }
    }

    /// Checks the running replicas after a command of the script.
    pub(super) fn check(&mut self, running: &[&Replica<Tally>]) -> Result<(), Violation> {
        if let Some(violation) = &self.violation {
            return Err(violation.clone());
        }
        for replica in running {
            if self.covers(replica.id()) {
                self.check_commands(replica)?;
                if let Err(problem) = self.guarantees.examine(replica.protocol()) {
                    let evidence = format!("at {:?}, {problem}", replica.id());
                    return Err(Violation { property: REPLICA_INVARIANT, evidence });
                }
            }
        }
        Ok(())
    }

    fn check_flush(
        &mut self,
        replica: &Replica<Tally>,
        outputs: &FlushOutputs,
    ) -> Result<(), Violation> {
        let now =
            Progress { position: replica.applied(), commands: replica.machine().applied.len() };
        let before = self.progress.insert(replica.id(), now).unwrap_or_default();
        if let Some(term) = self.guarantees.leader_term(replica.protocol()) {
            self.check_election(replica.id(), term)?;
            if self.guarantees.fencing && now.commands > before.commands {
                self.check_fencing(replica.id(), term)?;
            }
        }
        if self.guarantees.agreement {
            for position in before.position.0 + 1..=now.position.0 {
                self.check_agreement(replica, Index(position), outputs)?;
            }
        }
        if self.guarantees.linearizable_reads {
            for read in &outputs.served_reads {
                self.check_read(replica, *read)?;
            }
        }
        Ok(())
    }

    /// Records the leader of a term, and checks that the term has had no other.
    fn check_election(&mut self, id: NodeId, term: u64) -> Result<(), Violation> {
        let first = *self.leaders.entry(term).or_insert(id);
        if first == id {
            return Ok(());
        }
        let term = self.guarantees.term_name(term);
        let evidence = format!("{first:?} and {id:?} were both elected in {term}");
        Err(Violation { property: ELECTION_SAFETY, evidence })
    }

    /// Checks that a primary that has just applied a command in `term` has no successor yet.
    fn check_fencing(&self, id: NodeId, term: u64) -> Result<(), Violation> {
        let Some((newest, successor)) = self.leaders.last_key_value() else { return Ok(()) };
        if *newest == term {
            return Ok(());
        }
        let old = self.guarantees.term_name(term);
        let new = self.guarantees.term_name(*newest);
        let evidence =
            format!("{id:?} decided a command in {old}, after {successor:?} took over in {new}");
        Err(Violation { property: FENCING, evidence })
    }

    /// Compares a position that a replica has just passed with what was first applied there.
    fn check_agreement(
        &mut self,
        replica: &Replica<Tally>,
        at: Index,
        outputs: &FlushOutputs,
    ) -> Result<(), Violation> {
        let id = replica.id();
        let entry = match outputs.configurations.get(&at) {
            Some(members) => Entry::Configuration(members.clone()),
            None => Entry::Batch(commands_at(replica.machine(), at)),
        };
        // A snapshot holds only commands, so it does not say whether a position without any was a
        // configuration.
        let is_in_snapshot = replica.snapshot().is_some_and(|snapshot| at <= snapshot.at);
        let may_be_configuration = is_in_snapshot && entry == Entry::Batch(Vec::new());
        match self.log.get(&at) {
            None if may_be_configuration => {}
            None => {
                self.log.insert(at, (id, entry));
            }
            Some((_, Entry::Configuration(_))) if may_be_configuration => {}
            Some((_, known)) if *known == entry => {}
            Some((first, known)) => {
                let evidence = format!(
                    "at position {}, {first:?} applied {known}, and later {id:?} applied {entry}",
                    at.0
                );
                return Err(Violation { property: AGREEMENT, evidence });
            }
        }
        Ok(())
    }

    /// Checks that a served read sees every command that any replica had applied before the read
    /// was requested.
    fn check_read(&mut self, replica: &Replica<Tally>, read: ReadId) -> Result<(), Violation> {
        let id = replica.id();
        let Some(required) = self.reads.remove(&(id, read)) else { return Ok(()) };
        let visible = command_ids(replica.machine());
        for (first, command) in &self.commands[..required] {
            if !visible.contains(&command.id) {
                let evidence = format!(
                    "{id:?} served read {read} without {}, which {first:?} had applied before the read was requested",
                    show_command(command)
                );
                return Err(Violation { property: LINEARIZABLE_READS, evidence });
            }
        }
        Ok(())
    }

    /// Records a replica's commands, and checks that it has applied none twice and lost none.
    fn check_commands(&mut self, replica: &Replica<Tally>) -> Result<(), Violation> {
        let id = replica.id();
        let mut positions = BTreeMap::new();
        for (at, command_id, payload) in &replica.machine().applied {
            let command = Command { id: *command_id, payload: payload.clone() };
            if let Some(earlier) = positions.insert(command.id, at.0) {
                let shown = show_command(&command);
                let evidence =
                    format!("{id:?} applied {shown} twice, at positions {earlier} and {}", at.0);
                return Err(Violation { property: INTEGRITY, evidence });
            }
            let replicas = self.applied_by.entry(command.id).or_default();
            if replicas.is_empty() {
                self.commands.push((id, command));
            }
            replicas.insert(id);
        }
        if !self.guarantees.local_durability {
            return Ok(());
        }
        for (_, command) in &self.commands {
            if self.applied_by[&command.id].contains(&id) && !positions.contains_key(&command.id) {
                let evidence =
                    format!("{id:?} had applied {}, and has lost it", show_command(command));
                return Err(Violation { property: DURABILITY, evidence });
            }
        }
        Ok(())
    }
}

/// Checks that these replicas have applied the same commands, in any order.
pub(super) fn check_convergence(replicas: &[&Replica<Tally>]) -> Result<(), Violation> {
    for replica in replicas {
        let visible = command_ids(replica.machine());
        for other in replicas {
            let missing = other.machine().applied.iter().find(|(_, id, _)| !visible.contains(id));
            if let Some((_, id, payload)) = missing {
                let shown = show_command(&Command { id: *id, payload: payload.clone() });
                let evidence =
                    format!("{:?} has applied {shown}, and {:?} has not", other.id(), replica.id());
                return Err(Violation { property: CONVERGENCE, evidence });
            }
        }
    }
    Ok(())
}

/// The commands at one position. With a total order, a state machine's commands are sorted by
/// position.
fn commands_at(machine: &Tally, at: Index) -> Vec<Command> {
    let start = machine.applied.partition_point(|(position, _, _)| *position < at);
    let batch = machine.applied[start..].iter().take_while(|(position, _, _)| *position == at);
    batch.map(|(_, id, payload)| Command { id: *id, payload: payload.clone() }).collect()
}

fn command_ids(machine: &Tally) -> BTreeSet<CommandId> {
    machine.applied.iter().map(|(_, id, _)| *id).collect()
}

/// A command's payload and its ID, because a script may submit the same word twice.
fn show_command(command: &Command) -> String {
    format!("`{}` ({:?})", String::from_utf8_lossy(&command.payload), command.id)
}

impl fmt::Display for Entry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Entry::Batch(commands) if commands.is_empty() => f.write_str("a no-op"),
            Entry::Batch(commands) => {
                let shown: Vec<String> = commands.iter().map(show_command).collect();
                f.write_str(&shown.join(" "))
            }
            Entry::Configuration(members) => {
                write!(f, "the configuration ({})", show_members(members))
            }
        }
    }
}
