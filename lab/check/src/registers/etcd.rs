//! Converts a history of etcd's store to one register for each key, to check the levels below
//! linearizability.
//!
//! Every change has a revision, and a read shows which one it saw. So the revision becomes the
//! value:
//!
//! | request to etcd | operation on the register |
//! |---|---|
//! | a put, answered at revision 7 | writes 7 |
//! | a read of a pair that was last modified at 7 | reads 7 |
//! | a deletion, answered at revision 9 | writes the tombstone "deleted at 9" |
//! | a read at revision 10 that finds no key | reads the last tombstone up to 10, or else nil |
//!
//! A *tombstone* is a value that stands for a deletion. Each deletion has its own, because the
//! checkers could not tell several writes of nil apart.
//!
//! A transaction is split into its operations on single keys, and a range into reads of the keys
//! that it returned. A violation by the registers is one by the store. But atomicity is not
//! checked, and some requests cannot be converted. Each such case is a *loss*, and is counted in
//! `Registers::cut`. After any loss, a level that holds for the registers is reported as unknown
//! for the store.
//!
//! The conversion is our own. A first pass collects the known changes of each key, and a second
//! pass converts the operations. The second needs those changes where no reply has the revision:
//! for a read that finds no key, and for a put that got no reply.

use hashbrown::HashMap;

use super::plain::Registers;
use crate::etcd::*;
use crate::history::{
    Call, Clock, Datum, History, Key, NEVER, Operation, Outcome, Reply as AnyReply, Value,
};
use crate::linearizable::revisions::origin;
use crate::model::store::Origin;

/// Converts a history of etcd's store.
pub(super) fn registers(history: &History) -> Registers {
    let changes = KnownChanges::of(history);
    let mut registers = Registers::none_of(history);
    for (position, operation) in (0..).zip(&history.operations) {
        Conversion { changes: &changes, registers: &mut registers, position, operation }.run();
    }
    // The checkers expect operations in the order of invocation. No sort is needed, because each
    // converted operation keeps the invocation time of its request. Without a shared clock, the
    // times of different processes cannot be compared.
    debug_assert!(
        history.clock == Clock::PerProcess
            || registers.history.operations.is_sorted_by_key(|operation| operation.invoked)
    );
    registers
}

/// Every change that a reply proves. The reply to a put or a deletion proves that change, and the
/// reply to a read proves the last put of each pair that it returned.
#[derive(Default)]
struct KnownChanges {
    /// The changes of each key with their revisions, ascending.
    by_key: HashMap<Key, Vec<(i64, Change)>, foldhash::fast::FixedState>,
    /// The revision at which the history found the store, or 0 if the store was new.
    initial_revision: i64,
}

impl KnownChanges {
    fn of(history: &History) -> KnownChanges {
        let mut known = KnownChanges::default();
        if let Origin::Unknown(revision) = origin(history) {
            known.initial_revision = revision;
        }
        for operation in &history.operations {
            if let Call::Etcd(request) = &operation.call
                && let Some(AnyReply::Etcd(reply)) = operation.reply()
            {
                known.note_reply(request, reply);
            }
        }
        for changes in known.by_key.values_mut() {
            changes.sort_unstable_by_key(|(revision, _)| *revision);
            // A put and every read of its pair prove the same change.
            changes.dedup();
        }
        known
    }

    fn note_reply(&mut self, request: &Request, reply: &Reply) {
        let revision = reply.revision;
        match (request, &reply.body) {
            // `Nothing` is the body of a put that succeeded. Any other body is a refusal.
            (Request::Put(put), ReplyBody::Nothing) => self.note_put(put, revision),
            // A deletion of no key changed nothing, and one of several keys does not name them.
            (Request::Delete(range), ReplyBody::Deleted(1)) => self.note_delete(range, revision),
            (Request::Range(_), ReplyBody::Range(found)) => self.note_pairs(found),
            (Request::Txn(txn), ReplyBody::Txn { succeeded: Some(succeeded), replies }) => {
                let branch = if *succeeded { &txn.then } else { &txn.otherwise };
                for (index, step) in branch.iter().enumerate() {
                    match (step, replies.get(index)) {
                        (TxnOp::Put(put), _) => self.note_put(put, revision),
                        (TxnOp::Delete(range), Some(TxnReply::Deleted(1))) => {
                            self.note_delete(range, revision);
                        }
                        (TxnOp::Range(_), Some(TxnReply::Range(found))) => self.note_pairs(found),
                        _ => {}
                    }
                }
            }
            _ => {}
        }
    }

    fn note_put(&mut self, put: &Put, revision: i64) {
        self.note(put.key, revision, Change::Put(put.value));
    }

    /// Notes a deletion that removed one key. If it named a range, that key is not known.
    fn note_delete(&mut self, range: &DeleteRange, revision: i64) {
        if range.end == RangeEnd::Single {
            self.note(range.key, revision, Change::Delete);
        }
    }

    fn note_pairs(&mut self, found: &RangeReply) {
        for pair in &found.pairs {
            self.note(pair.key, pair.modified, Change::Put(pair.value));
        }
    }

    fn note(&mut self, key: Key, revision: i64, change: Change) {
        if is_recorded(revision) {
            self.by_key.entry(key).or_default().push((revision, change));
        }
    }

    /// The first revision at which the key of `put` is known to have got its value.
    ///
    /// This is a guess at the revision of a put that got no reply. It is right only if no other put
    /// gives the key the same value. Otherwise the choice of the first is arbitrary, and two puts
    /// then write the same revision. The causal checkers need unique values, so they may report
    /// their levels as unknown.
    fn revision_of(&self, put: &Put) -> Option<i64> {
        let changes = self.by_key.get(&put.key)?;
        let (revision, _) = changes.iter().find(|(_, change)| *change == Change::Put(put.value))?;
        Some(*revision)
    }

    /// Whether replies show different changes of a key at one revision.
    fn is_disputed(&self, key: Key, revision: i64) -> bool {
        let Some(changes) = self.by_key.get(&key) else { return false };
        let first = changes.partition_point(|(changed_at, _)| *changed_at < revision);
        changes.get(first + 1).is_some_and(|(changed_at, _)| *changed_at == revision)
    }

    /// The last known change of a key at or before `revision`, with its own revision.
    fn last_up_to(&self, key: Key, revision: i64) -> Option<(i64, Change)> {
        let changes = self.by_key.get(&key)?;
        let count = changes.partition_point(|(changed_at, _)| *changed_at <= revision);
        changes[..count].last().copied()
    }
}

/// Revisions start at 1. A smaller number means that the input did not record the revision.
fn is_recorded(revision: i64) -> bool {
    revision > 0
}

/// The conversion of one request, which adds any number of operations to the registers.
struct Conversion<'a> {
    changes: &'a KnownChanges,
    registers: &'a mut Registers,
    /// The position of `operation` in the history of the store.
    position: u32,
    operation: &'a Operation,
}

impl Conversion<'_> {
    fn run(&mut self) {
        let operation = self.operation;
        let Call::Etcd(request) = &operation.call else { return };
        // These requests neither read nor write a key, so leaving them out is no loss.
        let touches_no_key = matches!(
            **request,
            Request::Other
                | Request::LeaseGrant { .. }
                | Request::LeaseKeepAlive { .. }
                | Request::Compact { .. }
        );
        if touches_no_key {
            return;
        }
        match &operation.outcome {
            // A failed request did not happen.
            Outcome::Failed => {}
            Outcome::Ok(AnyReply::Etcd(reply)) => self.answered(request, reply),
            // A success without etcd's reply has no revision, and so is treated like a timeout.
            Outcome::Ok(_) | Outcome::Unknown => self.unanswered(request),
        }
    }

    fn answered(&mut self, request: &Request, reply: &Reply) {
        let revision = reply.revision;
        match (request, &reply.body) {
            // A refused request wrote nothing.
            (_, ReplyBody::LeaseRefused | ReplyBody::Compacted | ReplyBody::FutureRevision) => {
                self.count_loss();
            }
            (Request::Put(put), _) => self.put(put, revision),
            (Request::Range(range), ReplyBody::Range(found)) => self.range(range, found, revision),
            (Request::Delete(range), ReplyBody::Deleted(count)) => {
                self.delete(range, *count, revision);
            }
            (Request::Txn(txn), ReplyBody::Txn { succeeded: Some(succeeded), replies }) => {
                // Only the branch is converted, and not the comparisons that chose it.
                if !txn.compares.is_empty() || !succeeded {
                    self.count_loss();
                }
                let branch = if *succeeded { &txn.then } else { &txn.otherwise };
                self.branch(branch, replies, revision);
            }
            (Request::Txn(txn), _) => self.unknown_branch(txn, revision),
            // A reply that says too little, or the revocation of a lease, which deletes keys that
            // only the store knows.
            _ => self.count_loss(),
        }
    }

    /// Converts an answered transaction whose reply does not say which branch ran. A read may have
    /// returned the pair of one of its puts, and then needs that put as a write.
    fn unknown_branch(&mut self, txn: &Txn, revision: i64) {
        self.count_loss();
        // Both branches may have the same put, but the checkers need unique writes.
        let mut seen = hashbrown::HashSet::with_hasher(foldhash::fast::FixedState::default());
        for step in txn.then.iter().chain(&txn.otherwise) {
            let TxnOp::Put(put) = step else { continue };
            if !seen.insert((put.key, put.value)) {
                continue;
            }
            let change = (revision, Change::Put(put.value));
            if !is_recorded(revision) {
                self.unanswered_put(put);
            } else if self.changes.last_up_to(put.key, revision) == Some(change) {
                let value = self.written_at(revision);
                self.add(put.key, Call::Write(value), Outcome::Unknown);
            }
        }
    }

    /// Converts a request that may or may not have taken effect. A put becomes a write of unknown
    /// outcome, because a read may have returned its pair. A deletion is left out. No read needs
    /// it: its revision is not known, so `absent` never lets a read return its tombstone.
    fn unanswered(&mut self, request: &Request) {
        match request {
            Request::Put(put) => self.unanswered_put(put),
            // Either branch may have run. Its reads returned nothing, and so lose nothing.
            Request::Txn(txn) => {
                let mut puts = 0;
                let mut has_deletion = false;
                for step in txn.then.iter().chain(&txn.otherwise) {
                    match step {
                        TxnOp::Put(put) => {
                            self.unanswered_put(put);
                            puts += 1;
                        }
                        TxnOp::Delete(_) => has_deletion = true,
                        TxnOp::Range(_) => {}
                    }
                }
                // A single put loses nothing. For several, the registers do not show that the puts
                // of a branch are atomic, or that the two branches exclude each other. A deletion
                // is left out, which is a loss here as it is outside a transaction.
                if puts > 1 || has_deletion {
                    self.count_loss();
                }
            }
            // A deletion, a read, or the revocation of a lease. Counting it is conservative: it can
            // only turn a level that holds into an unknown one.
            _ => self.count_loss(),
        }
    }

    /// Converts the branch that a transaction ran.
    fn branch(&mut self, steps: &[TxnOp], replies: &[TxnReply], revision: i64) {
        // The registers do not show that the steps were atomic.
        if steps.len() > 1 {
            self.count_loss();
        }
        for (index, step) in steps.iter().enumerate() {
            match (step, replies.get(index)) {
                (TxnOp::Put(put), _) => self.put(put, revision),
                (TxnOp::Range(range), Some(TxnReply::Range(found))) => {
                    self.range(range, found, revision);
                }
                (TxnOp::Delete(range), Some(TxnReply::Deleted(count))) => {
                    self.delete(range, *count, revision);
                }
                // The result of this read or deletion was not recorded.
                _ => self.count_loss(),
            }
        }
    }

    fn put(&mut self, put: &Put, revision: i64) {
        if !is_recorded(revision) {
            // A read may have returned the pair of this put, and then needs a write.
            self.unanswered_put(put);
            self.count_loss();
            return;
        }
        let value = self.written_at(revision);
        self.add_write(put.key, value);
    }

    /// Converts a put that may have happened. If a pair with its value was read, it writes that
    /// pair's revision: without such a write, the read would return a value that nobody wrote.
    fn unanswered_put(&mut self, put: &Put) {
        let value = match self.changes.revision_of(put) {
            Some(revision) => self.written_at(revision),
            // No read returns this value.
            None => self.intern(Datum::text(format!("operation {}", self.position))),
        };
        self.add(put.key, Call::Write(value), Outcome::Unknown);
    }

    fn range(&mut self, range: &Range, found: &RangeReply, revision: i64) {
        // The request names a revision; 0 would ask for the current one. Such a read may rightly
        // return old data, which would look stale on a register.
        if range.revision > 0 || range.limit == COUNT_ONLY {
            self.count_loss();
            return;
        }
        // The registers do not show that the keys were read together, or which keys were absent.
        let is_single_key = range.end == RangeEnd::Single;
        let is_counted_right = [UNRECORDED, found.pairs.len() as i64].contains(&found.count);
        if !is_single_key
            || !is_counted_right
            || found.pairs.iter().any(|pair| pair.key != range.key)
        {
            self.count_loss();
        }
        for pair in &found.pairs {
            // A pair from before the history has no write, so a read of it would look like a read
            // of a value that nobody wrote.
            if is_recorded(pair.modified) && pair.modified > self.changes.initial_revision {
                // The revision stands for the value only if all replies agree on that value.
                if self.changes.is_disputed(pair.key, pair.modified) {
                    self.count_loss();
                }
                let value = self.written_at(pair.modified);
                self.add_read(pair.key, value);
            } else {
                self.count_loss();
            }
        }
        if is_single_key && found.pairs.is_empty() {
            self.absent(range.key, revision);
        }
    }

    /// Converts a deletion that removed `count` keys.
    fn delete(&mut self, range: &DeleteRange, count: i64, revision: i64) {
        match (range.end, count) {
            (RangeEnd::Single, 1) if is_recorded(revision) => {
                let tombstone = self.deleted_at(revision);
                self.add_write(range.key, tombstone);
            }
            // It changed nothing, but saw that the key was absent.
            (RangeEnd::Single, 0) => self.absent(range.key, revision),
            // The deletion named a range, so its keys are not known. Or the reply lacks the count
            // or the revision.
            _ => self.count_loss(),
        }
    }

    /// Converts the observation that a key did not exist at `revision`.
    fn absent(&mut self, key: Key, revision: i64) {
        if !is_recorded(revision) {
            self.count_loss();
            return;
        }
        match self.changes.last_up_to(key, revision) {
            // No change of the key is known up to then, so the read saw the initial value.
            None => self.add_read(key, Value::NIL),
            Some((deleted_at, Change::Delete)) => {
                let tombstone = self.deleted_at(deleted_at);
                self.add_read(key, tombstone);
            }
            // The last known change is a put, so an unknown deletion must have followed it: a lease
            // may have ended, or a request timed out. There is no tombstone to read, and a read of
            // nil would look stale, so leave the read out.
            Some((_, Change::Put(_))) => self.count_loss(),
        }
    }

    /// Notes that the registers say less than the request did.
    fn count_loss(&mut self) {
        self.registers.cut += 1;
    }

    fn add_read(&mut self, key: Key, value: Value) {
        self.add(key, Call::Read, Outcome::Ok(AnyReply::Value(value)));
    }

    fn add_write(&mut self, key: Key, value: Value) {
        self.add(key, Call::Write(value), Outcome::Ok(AnyReply::Done));
    }

    /// Adds an operation on a register, with the process and the times of the request.
    fn add(&mut self, key: Key, call: Call, outcome: Outcome) {
        let Operation { process, invoked, completed, id, line, .. } = *self.operation;
        // The request has a completion time if it succeeded without etcd's reply. But an operation
        // of unknown outcome never completes.
        let completed = if outcome == Outcome::Unknown { NEVER } else { completed };
        let converted = Operation { process, key, call, outcome, invoked, completed, id, line };
        self.registers.history.operations.push(converted);
        self.registers.origin.push(self.position);
    }

    /// The register's value after the put at `revision`.
    fn written_at(&mut self, revision: i64) -> Value {
        self.intern(Datum::Int(revision))
    }

    /// The register's value after the deletion at `revision`.
    fn deleted_at(&mut self, revision: i64) -> Value {
        self.intern(Datum::text(format!("deleted at {revision}")))
    }

    fn intern(&mut self, datum: Datum) -> Value {
        Value(self.registers.history.values.intern(datum))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::builder::Builder;
    use crate::history::ModelKind;

    /// Converts a history in which one client runs `steps` one after another.
    fn convert(mut builder: Builder, key: Key, steps: Vec<(Request, Reply)>) -> Registers {
        let process = builder.process(Datum::Int(0));
        for (index, (request, reply)) in steps.into_iter().enumerate() {
            let invoked = 2 * index as i64;
            builder.push(Operation {
                process,
                key,
                call: Call::Etcd(request.into()),
                outcome: Outcome::Ok(AnyReply::Etcd(reply.into())),
                invoked,
                completed: invoked + 1,
                id: index as u64,
                line: 0,
            });
        }
        registers(&builder.finish())
    }

    fn read(key: Key, value: Value, modified: i64) -> (Request, Reply) {
        let range =
            Range { key, end: RangeEnd::Single, revision: 0, limit: 0, serializable: false };
        let pair = KeyValue { key, value, create: modified, modified, version: 1, lease: 0 };
        let found = RangeReply { pairs: Box::new([pair]), count: 1 };
        (Request::Range(range), Reply { revision: modified, body: ReplyBody::Range(found) })
    }

    #[test]
    fn a_read_of_a_pair_from_before_the_history_is_a_loss() {
        let mut builder = Builder::new("old", "none", ModelKind::Etcd);
        let key = builder.key(Datum::text("a"));
        let value = builder.value(Datum::Int(1));
        // Only the first pair can be older than the history.
        let converted = convert(builder, key, vec![read(key, value, 5), read(key, value, 6)]);
        assert_eq!(converted.origin, vec![1_u32]);
        assert_eq!(converted.cut, 1);
    }

    #[test]
    fn a_put_with_an_incomplete_reply_explains_its_read() {
        for (is_txn, revision) in [(true, 2), (true, 0), (false, 0)] {
            let mut builder = Builder::new("incomplete", "none", ModelKind::Etcd);
            let key = builder.key(Datum::text("a"));
            let value = builder.value(Datum::Int(1));
            let put = Put { key, value, lease: 0 };
            let write = if is_txn {
                let txn = Txn {
                    compares: Box::new([]),
                    then: Box::new([TxnOp::Put(put)]),
                    otherwise: Box::new([]),
                };
                let body = ReplyBody::Txn { succeeded: None, replies: Default::default() };
                (Request::Txn(txn), Reply { revision, body })
            } else {
                (Request::Put(put), Reply { revision, body: ReplyBody::Nothing })
            };
            // This read shows that the store was new.
            let (request, _) = read(key, value, 2);
            let empty = RangeReply { pairs: Box::new([]), count: 0 };
            let first = (request, Reply { revision: 1, body: ReplyBody::Range(empty) });
            let converted = convert(builder, key, vec![first, write, read(key, value, 2)]);
            let operations = &converted.history.operations;
            let Call::Write(written) = operations[1].call else { panic!("the put is missing") };
            assert_eq!(operations[2].outcome, Outcome::Ok(AnyReply::Value(written)));
            assert_eq!(converted.cut, 1);
        }
    }
}
