//! Checks the rules of Kafka-style logs, which `log` lists. After an assignment, a consumer may
//! start at any offset.
//!
//! No search is needed, because the replies state the order: each names the offsets of its
//! messages. An *observation* is one such statement. All observations are merged into one sorted
//! map of offsets for each key, and each rule is a pass over these maps or over the history. That
//! takes n log n steps for n observations.
//!
//! Offsets may be sparse, so a gap alone proves nothing. A consumer that polls offset 3 and then 5
//! has skipped a message only if some other reply shows one at offset 4.

use std::collections::BTreeMap;

use hashbrown::HashSet;

use super::records::Observation;
use crate::describe::words::quoted;
use crate::evidence::{evidence, who};
use crate::history::{
    Access, AccessKind, Call, Clock, History, Key, Operation, Outcome, Process, Reply, Time, Value,
};
use crate::sort;
use crate::verdict::Evidence;
use crate::workload::{Assignment, Records};

type Map<K, V> = hashbrown::HashMap<K, V, foldhash::fast::FixedState>;

/// All that is known of one offset.
struct Slot {
    /// The observation that stands for this offset in evidence: the send that was acknowledged with
    /// it, or the first poll if no send was, as after a timeout.
    source: Observation,
    /// The observation whose operation completed first. By then the message was in the log.
    earliest: Observation,
    /// The first poll that returned this offset; `None` if only its send shows it.
    first_poll: Option<Observation>,
}

/// The logs, as far as the history shows them.
pub(super) struct OffsetIndex<'a> {
    history: &'a History,
    records: &'a Records,
    /// Whether a consumer may be moved to another offset between any two polls.
    rebalances: bool,
    /// For each key, its known offsets.
    slots: Vec<BTreeMap<i64, Slot>>,
    /// All sends of each message to a key, whatever their outcome, in the order of invocation.
    sends: Map<(Key, Value), Vec<u32>>,
    /// The assignments of each process, in the order of invocation.
    assignments: Map<Process, Vec<&'a Assignment>>,
}

impl<'a> OffsetIndex<'a> {
    /// Fails if an offset has two messages.
    pub(super) fn of(
        history: &'a History,
        records: &'a Records,
        assignments: &'a [Assignment],
        rebalances: bool,
    ) -> Result<OffsetIndex<'a>, Evidence> {
        let mut index = OffsetIndex {
            history,
            records,
            rebalances,
            slots: (0..history.keys.len()).map(|_| BTreeMap::new()).collect(),
            sends: sends_by_message(history),
            assignments: assignments_by_process(assignments),
        };
        for (position, access) in answered_accesses(history) {
            for seen in records.observations(position, access) {
                index.add(seen)?;
            }
        }
        Ok(index)
    }

    fn add(&mut self, seen: Observation) -> Result<(), Evidence> {
        let operations = &self.history.operations;
        let new = Slot { source: seen, earliest: seen, first_poll: None };
        let slot = self.slots[seen.key.0 as usize].entry(seen.offset).or_insert(new);
        let known = slot.source;
        // Two sends are two messages, even if their content is equal. The first observation of an
        // offset is compared with itself here, and must not count as a second send.
        let is_second_send = seen.is_send && known.is_send && seen.operation != known.operation;
        if known.message != seen.message || is_second_send {
            return Err(self.violation(known, ", and ", seen, "two messages have the same offset"));
        }
        if seen.is_send {
            slot.source = seen;
        } else {
            slot.first_poll.get_or_insert(seen);
        }
        let completed = |one: Observation| operations[one.operation as usize].completed;
        if completed(seen) < completed(slot.earliest) {
            slot.earliest = seen;
        }
        Ok(())
    }

    fn operation(&self, position: u32) -> &'a Operation {
        &self.history.operations[position as usize]
    }

    fn all_slots(&self) -> impl Iterator<Item = &Slot> {
        self.slots.iter().flat_map(BTreeMap::values)
    }

    /// The sends of a message that may have taken effect, in the order of invocation.
    fn possible_sends(&self, seen: Observation) -> impl Iterator<Item = u32> {
        let sends = self.sends.get(&(seen.key, seen.message)).into_iter().flatten().copied();
        sends.filter(|&send| self.operation(send).outcome != Outcome::Failed)
    }

    /// The assignments of an operation's process before that operation. Assignments have no
    /// positions in the history, so they are compared by time.
    fn assignments_before(&self, position: u32) -> &[&'a Assignment] {
        let operation = self.operation(position);
        let Some(all) = self.assignments.get(&operation.process) else { return &[] };
        &all[..all.partition_point(|assignment| assignment.invoked <= operation.invoked)]
    }

    /// `process 1 polled 13 at offset 2 of key "a"`.
    pub(super) fn phrase(&self, seen: Observation) -> String {
        let process = who(self.history, seen.operation);
        let did = if seen.is_send { "sent" } else { "polled" };
        let message = quoted(self.history.value(seen.message));
        let key = quoted(self.history.key(seen.key));
        format!("{process} {did} {message} at offset {} of key {key}", seen.offset)
    }

    /// The evidence whose sentence joins two observations with `link`, and names the anomaly.
    fn violation(
        &self,
        one: Observation,
        link: &str,
        other: Observation,
        anomaly: &str,
    ) -> Evidence {
        let reason = format!("{}{link}{}: {anomaly}", self.phrase(one), self.phrase(other));
        evidence([one.operation, other.operation], reason)
    }

    /// Each offset needs a send of its own. A client may send the same content twice, so a message
    /// at two offsets is a duplicate only if it has fewer sends than offsets.
    pub(super) fn check_messages_were_sent(&self) -> Result<(), Evidence> {
        // For each message: where it was seen first, and how many of its sends have no offset yet.
        let mut messages: Map<(Key, Value), (Observation, usize)> = Map::default();
        for seen in self.all_slots().map(|slot| slot.source) {
            let (first, sends_left) = messages
                .entry((seen.key, seen.message))
                .or_insert_with(|| (seen, self.possible_sends(seen).count()));
            if *sends_left > 0 {
                *sends_left -= 1;
                continue;
            }
            // If no send is left even for the message's first offset, it was never sent. Otherwise
            // its lower offsets have used up its sends.
            if first.offset == seen.offset {
                return Err(self.never_sent(seen));
            }
            return Err(self.violation(*first, ", and ", seen, "duplicate message"));
        }
        Ok(())
    }

    /// The evidence for a message that has no send, or only failed ones.
    fn never_sent(&self, seen: Observation) -> Evidence {
        let observed = self.phrase(seen);
        let sends = self.sends.get(&(seen.key, seen.message));
        let Some(&failed) = sends.and_then(|sends| sends.first()) else {
            let reason = format!("{observed}, but no process sent it to that key");
            return evidence([seen.operation], reason);
        };
        let sender = who(self.history, failed);
        let reason = format!("{observed}, but the send of it by {sender} failed");
        evidence([failed, seen.operation], reason)
    }

    /// Each process sends and polls at increasing offsets, and its polls skip none.
    ///
    /// A consumer may rightly move to another offset: at an assignment, at a rebalance, and in a
    /// poll whose result was not recorded. Each of these begins a new *epoch*, and polls are
    /// compared only within one epoch.
    pub(super) fn check_offsets_increase(&self) -> Result<(), Evidence> {
        let unrecorded = unrecorded_by_process(self.history);
        // By process, key and whether it is a send: the last observation, and its epoch.
        let mut last: Map<(Process, Key, bool), (Observation, usize)> = Map::default();
        for (access_number, (position, access)) in answered_accesses(self.history).enumerate() {
            let process = self.operation(position).process;
            let epoch = if self.rebalances {
                // Rebalances are not recorded, so one may precede any poll. Each access is an epoch
                // of its own, and only the messages that one poll returned for a key are compared.
                access_number
            } else {
                // The epoch is the number of moves that the process may have made so far.
                let unrecorded = unrecorded.get(&process).map_or(&[][..], Vec::as_slice);
                let unrecorded_before = unrecorded.partition_point(|&other| other < position);
                self.assignments_before(position).len() + unrecorded_before
            };
            for seen in self.records.observations(position, access) {
                let replaced = last.insert((process, seen.key, seen.is_send), (seen, epoch));
                let Some((previous, previous_epoch)) = replaced else { continue };
                // Moving a consumer does not affect sends, so they are compared across epochs.
                if seen.is_send || previous_epoch == epoch {
                    self.check_follows(previous, seen)?;
                }
            }
        }
        Ok(())
    }

    /// Compares two consecutive sends of one process to a key, or two messages that it polled.
    fn check_follows(&self, previous: Observation, seen: Observation) -> Result<(), Evidence> {
        // An equal offset is a violation too: the process got the same offset twice.
        if seen.offset <= previous.offset {
            return Err(self.violation(
                previous,
                ", and then ",
                seen,
                "the offsets do not increase",
            ));
        }
        // A gap between two sends of a process skips nothing: others may have sent in between.
        if seen.is_send {
            return Ok(());
        }
        let mut between = self.slots[seen.key.0 as usize].range(previous.offset + 1..seen.offset);
        let Some((_, skipped)) = between.next() else { return Ok(()) };
        let reason = format!(
            "{} right after offset {}, although {}: skipped message",
            self.phrase(seen),
            previous.offset,
            self.phrase(skipped.source)
        );
        Err(evidence([previous.operation, seen.operation, skipped.source.operation], reason))
    }

    /// An acknowledged message is lost if no poll returned it, but some poll returned a later
    /// message of its key. Messages at the end of a log are not lost: they may just not have been
    /// polled yet.
    pub(super) fn check_no_message_was_lost(&self) -> Result<(), Evidence> {
        for slots in &self.slots {
            // An offset that no poll returned is known from its acknowledged send. The lowest such
            // offset suffices: a poll beyond any other is beyond this one too.
            let Some(unpolled) = slots.values().find(|slot| slot.first_poll.is_none()) else {
                continue;
            };
            let lost = unpolled.source;
            if let Some(later) = slots.range(lost.offset..).find_map(|(_, slot)| slot.first_poll) {
                let link = ", which no poll returned, although ";
                return Err(self.violation(lost, link, later, "lost write"));
            }
        }
        Ok(())
    }

    /// The acknowledged sends whose messages no poll returned.
    pub(super) fn unpolled_sends(&self) -> Vec<Observation> {
        self.all_slots().filter(|slot| slot.first_poll.is_none()).map(|slot| slot.source).collect()
    }

    /// The keys that were read to their end, each with the poll that shows it. That poll is the
    /// last operation of a consumer that was assigned the key after all sends, and it returned
    /// nothing for the key.
    pub(super) fn final_empty_polls(&self) -> Map<Key, u32> {
        let mut final_polls = Map::default();
        // Without real time, no poll is known to come after all sends.
        if self.history.clock != Clock::Shared {
            return final_polls;
        }
        let end_of_sends = self.end_of_sends();
        for session in self.history.by_process() {
            let Some(&poll) = session.last() else { continue };
            // A poll that failed, or whose result was not recorded, would wrongly look empty.
            if !has_result(self.operation(poll)) {
                continue;
            }
            // Only an assignment tells which keys a poll has found empty.
            let Some(assignment) = self.assignments_before(poll).last() else { continue };
            // A consumer that was assigned earlier may just have stopped before the last sends.
            // This test also skips a process whose last operation is a send and not a poll, because
            // its assignment precedes that send.
            let is_assigned_after_sends = end_of_sends.is_none_or(|end| assignment.invoked > end);
            if !is_assigned_after_sends {
                continue;
            }
            let mut returned: HashSet<Key, foldhash::fast::FixedState> = HashSet::default();
            for access in self.history.accesses(poll) {
                returned.extend(self.records.observations(poll, access).map(|seen| seen.key));
            }
            for &key in assignment.keys.iter().filter(|&key| !returned.contains(key)) {
                final_polls.insert(key, poll);
            }
        }
        final_polls
    }

    /// The time of the last event of any send, or `None` without sends. A send that timed out never
    /// completes, and no poll could come after it, so its invocation counts.
    fn end_of_sends(&self) -> Option<Time> {
        let sends = self.sends.values().flatten().map(|&send| self.operation(send));
        sends.map(|send| if send.is_unknown() { send.invoked } else { send.completed }).max()
    }

    /// No message is reported before its own send, or the send of a lower offset, was invoked. In a
    /// linearizable log, all of those sends have taken effect by then.
    pub(super) fn check_real_time(&self) -> Result<(), Evidence> {
        for slots in &self.slots {
            // Of the sends of this and all lower offsets, only the one that was invoked last needs
            // a test: a reply that precedes any of them precedes that one too. `latest` has its
            // position, which is the highest, and the observation of its offset.
            let mut latest: Option<(u32, Observation)> = None;
            for slot in slots.values() {
                if let Some(send) = self.send_of(slot)
                    && latest.is_none_or(|(known, _)| known < send)
                {
                    latest = Some((send, slot.source));
                }
                if let Some((send, sent)) = latest
                    && self.operation(slot.earliest.operation).precedes(self.operation(send))
                {
                    return Err(self.reported_too_early(slot.earliest, send, sent));
                }
            }
        }
        Ok(())
    }

    /// The send that filled a slot. If none was acknowledged, the earliest possible one is assumed,
    /// because a later one could cause a false violation. `None` means that the message was never
    /// sent, which `check_messages_were_sent` reports.
    fn send_of(&self, slot: &Slot) -> Option<u32> {
        if slot.source.is_send {
            return Some(slot.source.operation);
        }
        self.possible_sends(slot.source).next()
    }

    /// The evidence that `early` was reported before the operation `send` was invoked. `sent` is
    /// the observation that shows the message and the offset of that send.
    fn reported_too_early(&self, early: Observation, send: u32, sent: Observation) -> Evidence {
        let reason = format!(
            "{} before {} began to send {}, which is at offset {}",
            self.phrase(early),
            who(self.history, send),
            quoted(self.history.value(sent.message)),
            sent.offset
        );
        evidence([early.operation, send, sent.operation], reason)
    }
}

/// Whether the reply to a send or poll was recorded with its offsets.
fn has_result(operation: &Operation) -> bool {
    matches!(operation.reply(), Some(Reply::Txn(_)))
}

/// The accesses in all replies, each with the position of its operation.
fn answered_accesses(history: &History) -> impl Iterator<Item = (u32, &Access)> {
    (0u32..).zip(&history.operations).flat_map(|(position, operation)| {
        let accesses: &[Access] = match operation.reply() {
            Some(Reply::Txn(accesses)) => accesses,
            _ => &[],
        };
        accesses.iter().map(move |access| (position, access))
    })
}

fn sends_by_message(history: &History) -> Map<(Key, Value), Vec<u32>> {
    let mut sends: Map<(Key, Value), Vec<u32>> = Map::default();
    for (position, operation) in (0u32..).zip(&history.operations) {
        let Call::Txn(accesses) = &operation.call else { continue };
        for access in accesses {
            if let AccessKind::Append(message) = access.kind {
                sends.entry((access.key, message)).or_default().push(position);
            }
        }
    }
    sends
}

fn assignments_by_process(assignments: &[Assignment]) -> Map<Process, Vec<&Assignment>> {
    let mut by_process: Map<Process, Vec<&Assignment>> = Map::default();
    for assignment in assignments {
        by_process.entry(assignment.process).or_default().push(assignment);
    }
    for of_process in by_process.values_mut() {
        sort::by_key(of_process, |assignment| assignment.invoked);
    }
    by_process
}

/// For each process, its operations that may have taken effect but have no recorded result. A call
/// lists only its sends, so any of these may have had a poll that moved the consumer.
fn unrecorded_by_process(history: &History) -> Map<Process, Vec<u32>> {
    let mut unrecorded: Map<Process, Vec<u32>> = Map::default();
    for (position, operation) in (0u32..).zip(&history.operations) {
        if operation.outcome != Outcome::Failed && !has_result(operation) {
            unrecorded.entry(operation.process).or_default().push(position);
        }
    }
    unrecorded
}
