//! Kafka-style logs: each key is an append-only log of messages at increasing, possibly sparse
//! offsets.
//!
//! The invariants are those of Jepsen's `kafka` workload, which Maelstrom uses too:
//! - an offset has one message, and a message has one offset;
//! - a polled message was sent, and its send did not fail;
//! - the offsets of a process's sends to a key increase;
//! - the offsets that a process polls from a key increase and skip no known offset, until its next
//!   `assign`;
//! - an acknowledged message is polled if a later one is.
//!
//! A poll need not return the newest messages. With that specification a log is linearizable if, in
//! addition, its offsets agree with real time. Whether all messages arrive in the end is a separate
//! guarantee.

use std::collections::BTreeMap;

use super::finding::GuaranteeFinding;
use crate::builder::Builder;
use crate::evidence::{evidence, who};
use crate::explain::words::quoted;
use crate::history::*;
use crate::sort;
use crate::verdict::{Evidence, Exhausted, Finding, Level, Limit, Verdict};

type Map<K, V> = hashbrown::HashMap<K, V, foldhash::fast::FixedState>;

/// What a [`History`] cannot hold of a log. In the history a send appends a record, and a poll
/// reads a list of them.
#[derive(Clone, Debug, Default)]
pub(crate) struct Log {
    /// The offset and the message of each record.
    records: Map<Value, (i64, Value)>,
    interned: Map<(i64, Value), Value>,
    pub(crate) assignments: Vec<Assignment>,
    /// Consumers subscribe, so a rebalance may move them to another offset between any two polls.
    rebalances: bool,
}

/// A process chooses the keys that it polls.
#[derive(Clone, Debug)]
pub(crate) struct Assignment {
    pub(crate) process: Process,
    pub(crate) invoked: Time,
    pub(crate) keys: Box<[Key]>,
}

/// A message at an offset, as one operation reports it.
#[derive(Clone, Copy)]
struct Observation {
    operation: u32,
    key: Key,
    offset: i64,
    message: Value,
    is_send: bool,
}

/// All that is known of one offset.
struct Slot {
    /// The send that was acknowledged with this offset, or else the first poll.
    source: Observation,
    /// The report that completed first.
    earliest: Observation,
    first_poll: Option<Observation>,
}

impl Log {
    pub(crate) fn new(rebalances: bool) -> Log {
        Log { rebalances, ..Log::default() }
    }

    /// The value that stands for a message at an offset. It is displayed as `[offset message]`.
    pub(crate) fn record(&mut self, builder: &mut Builder, offset: i64, message: Value) -> Value {
        *self.interned.entry((offset, message)).or_insert_with(|| {
            let text = format!("[{offset} {}]", quoted(builder.history_mut().value(message)));
            let record = builder.value(Datum::text(text));
            self.records.insert(record, (offset, message));
            record
        })
    }

    /// Whether the invariants hold.
    pub(crate) fn check(&self, history: &History) -> Verdict {
        let checked = Index::of(self, history).and_then(|index| {
            index.messages_were_sent()?;
            index.offsets_increase()?;
            index.messages_were_polled()
        });
        checked.map_or_else(Verdict::Violated, |()| Verdict::holds())
    }

    /// Whether every acknowledged message was polled. Only a final poll that finds nothing can
    /// refute that.
    pub(crate) fn delivered(&self, history: &History) -> Verdict {
        let unknown =
            |progress| Verdict::Unknown(Exhausted { limit: Limit::Unsupported, progress });
        let Ok(index) = Index::of(self, history) else {
            return unknown("the offsets are ambiguous".into());
        };
        let slots = index.slots.iter().flat_map(BTreeMap::values);
        let unseen: Vec<Observation> =
            slots.filter(|slot| slot.first_poll.is_none()).map(|slot| slot.source).collect();
        let exhausted = index.exhausted_keys();
        match unseen.iter().find_map(|lost| Some((lost, *exhausted.get(&lost.key)?))) {
            Some((lost, poll)) => {
                let reason = format!(
                    "{}, which no poll returned, and the final poll of {} found no more messages for that key",
                    index.phrase(*lost),
                    who(history, poll)
                );
                Verdict::Violated(evidence([lost.operation, poll], reason))
            }
            None if unseen.is_empty() => Verdict::holds(),
            None => unknown(format!(
                "no recorded poll reached {} of the acknowledged messages",
                unseen.len()
            )),
        }
    }

    /// Whether the log is linearizable, given the finding on its invariants.
    pub(crate) fn linearizable(&self, history: &History, invariants: &GuaranteeFinding) -> Finding {
        let mut finding = invariants.as_finding(Level::Linearizable);
        let unknown = |limit, progress: &str| {
            Verdict::Unknown(Exhausted { limit, progress: progress.into() })
        };
        let is_transaction = |i: u32| {
            let accesses = history.accesses(i);
            accesses.len() > 1
                && accesses.iter().any(|access| matches!(access.kind, AccessKind::Append(_)))
        };
        if finding.verdict.decided() != Some(true) {
            return finding;
        }
        if history.clock == Clock::PerProcess {
            finding.verdict = unknown(Limit::NoSharedClock, "the history records no real time");
        } else if let Err(evidence) =
            Index::of(self, history).and_then(|index| index.respects_real_time())
        {
            finding.verdict = Verdict::Violated(evidence);
        } else if (0..history.operations.len() as u32).any(is_transaction) {
            finding.verdict =
                unknown(Limit::Unsupported, "the isolation of transactions on logs is not checked");
        }
        finding
    }

    /// The messages that one access of an operation reports, in its order.
    fn observations<'a>(
        &'a self,
        operation: u32,
        access: &'a Access,
    ) -> impl Iterator<Item = Observation> + 'a {
        let (records, is_send) = match &access.kind {
            AccessKind::Append(record) => (std::slice::from_ref(record), true),
            AccessKind::ReadList(Some(records)) => (&**records, false),
            _ => (&[][..], false),
        };
        let records = records.iter().filter_map(|record| self.records.get(record));
        records.map(move |&(offset, message)| Observation {
            operation,
            key: access.key,
            offset,
            message,
            is_send,
        })
    }
}

fn has_result(operation: &Operation) -> bool {
    matches!(operation.reply(), Some(Reply::Txn(_)))
}

/// The accesses of all successful operations, each with the position of its operation.
fn completed(history: &History) -> impl Iterator<Item = (u32, &Access)> {
    (0u32..).zip(&history.operations).flat_map(|(i, operation)| {
        let accesses =
            if let Some(Reply::Txn(accesses)) = operation.reply() { &**accesses } else { &[] };
        accesses.iter().map(move |access| (i, access))
    })
}

/// The logs, as far as the history shows them.
struct Index<'a> {
    log: &'a Log,
    history: &'a History,
    /// For each key, its known offsets.
    slots: Vec<BTreeMap<i64, Slot>>,
    /// All sends of each message to a key, whatever their outcome.
    sends: Map<(Key, Value), Vec<u32>>,
    /// The assignments of each process, in its order.
    assignments: Map<Process, Vec<&'a Assignment>>,
}

impl<'a> Index<'a> {
    /// Fails if an offset has two messages.
    fn of(log: &'a Log, history: &'a History) -> Result<Index<'a>, Evidence> {
        let slots = (0..history.keys.len()).map(|_| BTreeMap::new()).collect();
        let mut index =
            Index { log, history, slots, sends: Map::default(), assignments: Map::default() };
        for assignment in &log.assignments {
            index.assignments.entry(assignment.process).or_default().push(assignment);
        }
        index
            .assignments
            .values_mut()
            .for_each(|of_process| sort::by_key(of_process, |one| one.invoked));
        for (i, operation) in (0u32..).zip(&history.operations) {
            let Call::Txn(accesses) = &operation.call else { continue };
            for access in accesses {
                if let AccessKind::Append(message) = access.kind {
                    index.sends.entry((access.key, message)).or_default().push(i);
                }
            }
        }
        for seen in completed(history).flat_map(|(i, access)| log.observations(i, access)) {
            let completed =
                |seen: Observation| history.operations[seen.operation as usize].completed;
            let new = Slot { source: seen, earliest: seen, first_poll: None };
            let slot = index.slots[seen.key.0 as usize].entry(seen.offset).or_insert(new);
            let known = slot.source;
            let is_second_send = seen.is_send && known.is_send && seen.operation != known.operation;
            if known.message != seen.message || is_second_send {
                return Err(index.violation(
                    [known, seen],
                    ", and ",
                    "two messages have the same offset",
                ));
            }
            if seen.is_send {
                slot.source = seen;
            } else {
                slot.first_poll.get_or_insert(seen);
            }
            if completed(seen) < completed(slot.earliest) {
                slot.earliest = seen;
            }
        }
        Ok(index)
    }

    fn operation(&self, i: u32) -> &'a Operation {
        &self.history.operations[i as usize]
    }

    /// `process 1 polled 13 at offset 2 of key "a"`.
    fn phrase(&self, seen: Observation) -> String {
        let (message, key) =
            (quoted(self.history.value(seen.message)), quoted(self.history.key(seen.key)));
        let did = if seen.is_send { "sent" } else { "polled" };
        format!(
            "{} {did} {message} at offset {} of key {key}",
            who(self.history, seen.operation),
            seen.offset
        )
    }

    fn violation(&self, [one, other]: [Observation; 2], link: &str, anomaly: &str) -> Evidence {
        let reason = format!("{}{link}{}: {anomaly}", self.phrase(one), self.phrase(other));
        evidence([one.operation, other.operation], reason)
    }

    /// The sends of a message that may have taken effect, in the order of their invocations.
    fn possible_sends(&self, seen: Observation) -> impl Iterator<Item = u32> {
        let sends = self.sends.get(&(seen.key, seen.message)).into_iter().flatten().copied();
        sends.filter(|&i| self.operation(i).outcome != Outcome::Failed)
    }

    /// Each message is at no more offsets than it was sent.
    fn messages_were_sent(&self) -> Result<(), Evidence> {
        // For each message: its first offset, and how many of its sends are not accounted for.
        let mut unused: Map<(Key, Value), (Observation, usize)> = Map::default();
        for seen in self.slots.iter().flat_map(BTreeMap::values).map(|slot| slot.source) {
            let message = (seen.key, seen.message);
            let (first, left) =
                unused.entry(message).or_insert_with(|| (seen, self.possible_sends(seen).count()));
            if let Some(fewer) = left.checked_sub(1) {
                *left = fewer;
                continue;
            }
            if first.offset != seen.offset {
                return Err(self.violation([*first, seen], ", and ", "duplicate message"));
            }
            let failed = self.sends.get(&message).and_then(|sends| sends.first().copied());
            let reason = match failed {
                Some(send) => {
                    format!(
                        "{}, but the send of it by {} failed",
                        self.phrase(seen),
                        who(self.history, send)
                    )
                }
                None => format!("{}, but no process sent it to that key", self.phrase(seen)),
            };
            return Err(evidence(failed.into_iter().chain([seen.operation]), reason));
        }
        Ok(())
    }

    /// The assignments of an operation's process before that operation.
    fn assignments_before(&self, i: u32) -> &[&'a Assignment] {
        let operation = self.operation(i);
        let all = self.assignments.get(&operation.process).map_or(&[][..], Vec::as_slice);
        &all[..all.partition_point(|assignment| assignment.invoked <= operation.invoked)]
    }

    /// Each process sends and polls at increasing offsets, and its polls skip none.
    fn offsets_increase(&self) -> Result<(), Evidence> {
        // The last send and poll of each process and key. An epoch ends where a consumer may move
        // to another offset.
        let mut last: Map<(Process, Key, bool), (Observation, usize)> = Map::default();
        // If the result of a poll is not recorded, its consumer may have moved on.
        let is_lost = |one: &Operation| one.outcome != Outcome::Failed && !has_result(one);
        let mut timeouts: Map<Process, Vec<u32>> = Map::default();
        for (i, operation) in (0u32..).zip(&self.history.operations).filter(|(_, one)| is_lost(one))
        {
            timeouts.entry(operation.process).or_default().push(i);
        }
        for (number, (i, access)) in completed(self.history).enumerate() {
            let process = self.operation(i).process;
            let timeouts =
                timeouts.get(&process).map_or(0, |all| all.partition_point(|&other| other < i));
            let epoch = if self.log.rebalances {
                number
            } else {
                self.assignments_before(i).len() + timeouts
            };
            for seen in self.log.observations(i, access) {
                match last.insert((process, seen.key, seen.is_send), (seen, epoch)) {
                    Some((before, then)) if seen.is_send || then == epoch => {
                        self.follows(before, seen)?
                    }
                    _ => {}
                }
            }
        }
        Ok(())
    }

    fn follows(&self, before: Observation, seen: Observation) -> Result<(), Evidence> {
        if seen.offset <= before.offset {
            return Err(self.violation(
                [before, seen],
                ", and then ",
                "the offsets do not increase",
            ));
        }
        let mut between = self.slots[seen.key.0 as usize].range(before.offset + 1..seen.offset);
        let Some((_, skipped)) = between.next().filter(|_| !seen.is_send) else { return Ok(()) };
        let reason = format!(
            "{} right after offset {}, although {}: skipped message",
            self.phrase(seen),
            before.offset,
            self.phrase(skipped.source)
        );
        Err(evidence([before.operation, seen.operation, skipped.source.operation], reason))
    }

    /// No acknowledged message is missing from all polls although a consumer got past it.
    fn messages_were_polled(&self) -> Result<(), Evidence> {
        for slots in &self.slots {
            let Some(lost) =
                slots.values().find(|slot| slot.first_poll.is_none()).map(|slot| slot.source)
            else {
                continue;
            };
            if let Some(later) = slots.range(lost.offset..).find_map(|(_, slot)| slot.first_poll) {
                return Err(self.violation(
                    [lost, later],
                    ", which no poll returned, although ",
                    "lost write",
                ));
            }
        }
        Ok(())
    }

    /// The keys that a consumer was assigned after all sends, and for which its last poll returned
    /// nothing.
    fn exhausted_keys(&self) -> Map<Key, u32> {
        let sends = self.sends.values().flatten().map(|&i| self.operation(i));
        let quiet =
            sends.map(|send| if send.is_unknown() { send.invoked } else { send.completed }).max();
        let mut exhausted = Map::default();
        for operations in
            self.history.by_process().iter().filter(|_| self.history.clock == Clock::Shared)
        {
            let Some(&poll) = operations.last().filter(|&&i| has_result(self.operation(i))) else {
                continue;
            };
            let Some(assignment) = self.assignments_before(poll).last() else { continue };
            if Some(assignment.invoked) <= quiet {
                continue;
            }
            let returned = self
                .history
                .accesses(poll)
                .iter()
                .flat_map(|access| self.log.observations(poll, access));
            let returned: Map<Key, ()> = returned.map(|seen| (seen.key, ())).collect();
            let empty = assignment.keys.iter().filter(|key| !returned.contains_key(*key));
            exhausted.extend(empty.map(|key| (*key, poll)));
        }
        exhausted
    }

    /// No message is reported before its own send, or the send of a lower offset, was invoked.
    fn respects_real_time(&self) -> Result<(), Evidence> {
        for slots in &self.slots {
            // Of the offsets so far, the one whose send was invoked last.
            let mut latest: Option<(u32, Observation)> = None;
            for Slot { source, earliest, .. } in slots.values() {
                let send = if source.is_send {
                    Some(source.operation)
                } else {
                    self.possible_sends(*source).next()
                };
                if let Some(send) =
                    send.filter(|send| latest.is_none_or(|(known, _)| known < *send))
                {
                    latest = Some((send, *source));
                }
                let Some((send, lower)) = latest else { continue };
                if self.operation(earliest.operation).precedes(self.operation(send)) {
                    let reason = format!(
                        "{} before {} began to send {}, which is at offset {}",
                        self.phrase(*earliest),
                        who(self.history, send),
                        quoted(self.history.value(lower.message)),
                        lower.offset
                    );
                    return Err(evidence([earliest.operation, send, lower.operation], reason));
                }
            }
        }
        Ok(())
    }
}
