//! The ledger of decided commands, which checks agreement.
//!
//! With a total order of final decisions ([`Judging::Places`]), the first replica that applies a
//! command at a position writes it into the ledger, and every other replica must apply the same
//! there. Entries are never removed, so a decision that all replicas lost in a crash is detected as
//! soon as another one takes its place. Where orders may differ, or decisions be undone, every
//! state machine records the IDs of its commands ([`Judging::Sets`]), and the sets are compared
//! once the cluster is idle.

use std::collections::{BTreeMap, BTreeSet};

use synod_core::{CommandId, Index, Members, NodeId, Vector};

use crate::machine::{Applied, Audited};

/// How applied commands are checked.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Judging {
    /// Every position has one command, which never changes.
    #[default]
    Places,
    /// Every replica applies submitted commands, each once, in any order.
    Sets,
}

/// The state of a client's command.
#[derive(Clone, Debug)]
struct Submission {
    /// A digest of the payload.
    payload: u64,
    state: CommandState,
    /// Whether its client got a reply.
    acknowledged: bool,
    /// For protocols without a total order: what the command's replica had applied at its
    /// submission. The client may have seen those commands, so every replica must apply them first.
    seen: Option<Box<Vector>>,
}

/// The outcome of a command's latest attempt. `Decided` is final; a refused command may be
/// submitted again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum CommandState {
    Open,
    Decided,
    Refused,
}

/// A decided command.
#[derive(Clone, Copy, Debug)]
struct Decision {
    applied: Applied,
    /// The replica that applied it first.
    first: NodeId,
}

/// A broken property, and the evidence.
pub type Broken = (&'static str, String);

/// The submitted commands, and the decided ones by position.
#[derive(Default)]
pub struct Ledger {
    judging: Judging,
    /// The decided commands in their order, without gaps. Empty with [`Judging::Sets`].
    decided: Vec<Decision>,
    /// The number of distinct decided commands with [`Judging::Sets`]; otherwise zero.
    decided_unordered: usize,
    /// The decided configurations, each with the replica that delivered it first.
    members: BTreeMap<Index, (NodeId, Members)>,
    /// Every replica that a delivered configuration has named.
    known: BTreeSet<NodeId>,
    submitted: BTreeMap<CommandId, Submission>,
}

impl Ledger {
    /// An empty ledger.
    #[must_use]
    pub fn new(judging: Judging) -> Ledger {
        Ledger { judging, ..Ledger::default() }
    }

    /// Returns how the ledger checks applied commands.
    #[must_use]
    pub fn judging(&self) -> Judging {
        self.judging
    }

    /// The number of decided commands.
    #[must_use]
    pub fn len(&self) -> usize {
        self.decided.len() + self.decided_unordered
    }

    /// Whether nothing was decided yet.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Records that a client got the reply to its command.
    pub fn acknowledge(&mut self, id: CommandId) {
        if let Some(submitted) = self.submitted(id) {
            submitted.acknowledged = true;
        }
    }

    /// The commands whose clients got a reply.
    pub fn acknowledged(&self) -> impl Iterator<Item = CommandId> {
        self.submitted.iter().filter(|(_, submitted)| submitted.acknowledged).map(|(id, _)| *id)
    }

    /// The position of the last decided command.
    #[must_use]
    pub fn last(&self) -> Index {
        self.decided.last().map_or(Index::ZERO, |decided| decided.applied.at)
    }

    /// The digest over all decided commands.
    #[must_use]
    pub fn chain(&self) -> u64 {
        self.decided.last().map_or(0, |decided| decided.applied.chain)
    }

    /// Returns the latest decided configuration; `None` before the first is delivered, and always
    /// with `Judging::Sets`.
    #[must_use]
    pub fn members(&self) -> Option<&Members> {
        self.members.values().next_back().map(|(_, members)| members)
    }

    /// Whether a replica was ever a member of a decided configuration.
    #[must_use]
    pub fn has_known(&self, id: NodeId) -> bool {
        self.known.contains(&id)
    }

    /// Records that a member proposes a command, with the digest of its payload. Panics if the ID
    /// is not new, unless the last attempt was refused.
    pub fn submit(&mut self, id: CommandId, payload: u64) {
        if let Some(known) = self.submitted(id) {
            assert_eq!(known.state, CommandState::Refused, "the number of {id:?} is used twice");
            known.state = CommandState::Open;
            return;
        }
        self.submitted.insert(
            id,
            Submission { payload, state: CommandState::Open, acknowledged: false, seen: None },
        );
    }

    /// Records what the replica of a submitted command had applied.
    pub fn submitted_after(&mut self, id: CommandId, seen: &Vector) {
        if let Some(submitted) = self.submitted(id) {
            submitted.seen = Some(Box::new(seen.clone()));
        }
    }

    /// Checks that a state machine, which had applied `past`, may now apply the command `id`.
    ///
    /// # Errors
    /// If the submitting client may have seen commands that are not in `past`: causal delivery is
    /// broken.
    pub fn depends(&mut self, node: NodeId, id: CommandId, past: &Vector) -> Result<(), Broken> {
        match self.submitted(id).and_then(|submitted| submitted.seen.as_deref()) {
            Some(seen) if !past.dominates(seen) => Err((
                "causal delivery",
                format!(
                    "{node:?} applies {id:?} behind {past:?}, but its client may have seen {seen:?}"
                ),
            )),
            _ => Ok(()),
        }
    }

    fn submitted(&mut self, id: CommandId) -> Option<&mut Submission> {
        self.submitted.get_mut(&id)
    }

    /// Whether the last attempt at a command was refused.
    pub fn is_refused(&mut self, id: CommandId) -> bool {
        self.submitted(id).is_some_and(|submitted| submitted.state == CommandState::Refused)
    }

    /// Records a replica's claim that a command was not decided and never will be.
    ///
    /// # Errors
    /// If it was decided.
    pub fn refuse(&mut self, id: CommandId) -> Result<(), Broken> {
        let Some(submitted) = self.submitted(id) else { return Ok(()) };
        if submitted.state == CommandState::Decided {
            return Err(("validity", format!("{id:?} was refused, but it is decided")));
        }
        submitted.state = CommandState::Refused;
        Ok(())
    }

    /// Records that a state machine has applied a command.
    ///
    /// # Errors
    /// If the ledger has another command or another resulting state there, or if the command is not
    /// valid.
    pub fn apply(&mut self, node: NodeId, applied: &Applied) -> Result<(), Broken> {
        if self.judging == Judging::Sets {
            return self.mark_decided(node, applied);
        }
        let place = applied.count as usize - 1;
        let Some(known) = self.decided.get(place) else {
            // This replica is the first to get this far, so its command binds all others.
            assert_eq!(place, self.decided.len(), "machines count without gaps");
            self.mark_decided(node, applied)?;
            self.decided.push(Decision { applied: *applied, first: node });
            return Ok(());
        };
        let expected = known.applied;
        if (expected.at, expected.id, expected.payload) != (applied.at, applied.id, applied.payload)
        {
            let evidence = format!(
                "{node:?} applies {:?} at {:?} as command {}, but {:?} applied {:?} at {:?} as that \
                 command (@ marks a position in the log)",
                applied.id, applied.at, applied.count, known.first, expected.id, expected.at
            );
            return Err(("agreement", evidence));
        }
        // The chain also covers the state after each command, so it exposes a state machine that is
        // not deterministic.
        if expected.chain != applied.chain {
            let evidence = format!(
                "{node:?} and {:?} are in different states behind {:?}",
                known.first, applied.at
            );
            return Err(("state machine safety", evidence));
        }
        Ok(())
    }

    /// Marks a command as decided, after checking validity and integrity: it was submitted with
    /// this payload, was not refused, and has no other position.
    fn mark_decided(&mut self, node: NodeId, applied: &Applied) -> Result<(), Broken> {
        let Applied { id, payload, .. } = *applied;
        let judging = self.judging;
        let Some(submitted) = self.submitted(id) else {
            return Err((
                "validity",
                format!("{node:?} applies {id:?}, which no client submitted"),
            ));
        };
        if submitted.payload != payload {
            return Err((
                "validity",
                format!("{node:?} applies {id:?} with another payload than was submitted"),
            ));
        }
        match submitted.state {
            // With sets, every replica applies every command once, which its own state machine
            // checks.
            CommandState::Decided if judging == Judging::Sets => Ok(()),
            CommandState::Decided => Err((
                "integrity",
                format!("{node:?} applies {id:?} at {:?} for the second time", applied.at),
            )),
            CommandState::Refused => {
                Err(("validity", format!("{node:?} applies {id:?}, which was refused")))
            }
            CommandState::Open => {
                submitted.state = CommandState::Decided;
                if judging == Judging::Sets {
                    self.decided_unordered += 1;
                }
                Ok(())
            }
        }
    }

    /// Checks a state machine's current state. Unlike `apply`, this also covers a state that was
    /// restored from a snapshot.
    ///
    /// # Errors
    /// If no replica had that state after the same number of commands. With `Judging::Sets`, if the
    /// state machine has applied a command twice.
    pub fn stands<M>(&self, node: NodeId, machine: &Audited<M>) -> Result<(), Broken> {
        if self.judging == Judging::Sets {
            return match machine.doubled {
                Some(id) => {
                    Err(("integrity", format!("{node:?} applies {id:?} for the second time")))
                }
                None => Ok(()),
            };
        }
        let Some(place) = (machine.count as usize).checked_sub(1) else { return Ok(()) };
        match self.decided.get(place) {
            Some(known) if known.applied.chain == machine.chain => Ok(()),
            Some(_) => Err((
                "state machine safety",
                format!(
                    "{node:?} stands behind {} commands in a state that nobody else was in",
                    machine.count
                ),
            )),
            None => Err((
                "validity",
                format!("{node:?} stands behind more commands than were ever decided"),
            )),
        }
    }

    /// Records that a replica has delivered a configuration.
    ///
    /// # Errors
    /// If another one was delivered at this position.
    pub fn configure(&mut self, node: NodeId, at: Index, members: &Members) -> Result<(), Broken> {
        self.known.extend(members.all());
        if self.judging == Judging::Sets {
            return Ok(());
        }
        match self.members.get(&at) {
            Some((first, known)) if known != members => Err((
                "agreement",
                format!("{node:?} and {first:?} deliver different members at {at:?}"),
            )),
            Some(_) => Ok(()),
            None => {
                self.members.insert(at, (node, members.clone()));
                Ok(())
            }
        }
    }
}
