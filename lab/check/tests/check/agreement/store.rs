//! The algorithms for etcd's store agree with brute force. That holds for linearizability, whose
//! order respects real time, and for sequential consistency, whose order respects only each
//! process's own (its *session*).
//!
//! The store has one *revision*, a counter that every change increases and every reply contains.
//! The checker orders operations by these revisions. Brute force ignores that hint and tries every
//! order. The replies come from the small `Store` in this file, and not from the checker's model of
//! etcd.

use synod_check::budget::Budget;
use synod_check::builder::Builder;
use synod_check::etcd;
use synod_check::history::*;
use synod_check::linearizable::{check, revisions};
use synod_check::model::store::{Names, StoreModel};
use synod_check::verdict::{Verdict, Witness};

use super::dice::Dice;
use super::random::{Ending, OPERATIONS_MAX, Times, delay, int};
use super::referee::{ROUNDS, agree, agree_with, assert_fair_mix, brute_by, by_search, positions};

/// etcd's store with two keys, which the methods address as 0 and 1.
#[derive(Clone)]
struct Store {
    keys: [Key; 2],
    pairs: [Option<etcd::KeyValue>; 2],
    revision: i64,
}

impl Store {
    fn put(&mut self, at: usize, value: Value) {
        self.revision += 1;
        let (create, version) = match &self.pairs[at] {
            Some(old) => (old.create, old.version + 1),
            None => (self.revision, 1),
        };
        self.pairs[at] = Some(etcd::KeyValue {
            key: self.keys[at],
            value,
            create,
            modified: self.revision,
            version,
            lease: etcd::UNRECORDED,
        });
    }

    fn range(&self, at: usize) -> etcd::RangeReply {
        let pair = &self.pairs[at];
        etcd::RangeReply { pairs: pair.iter().cloned().collect(), count: i64::from(pair.is_some()) }
    }

    /// Draws and applies a range, a put, a delete, or a put that compares the key's revision.
    fn serve_random(
        &mut self,
        dice: &mut Dice,
        at: usize,
        value: Value,
    ) -> (etcd::Request, etcd::ReplyBody) {
        let key = self.keys[at];
        // As in etcd, 0 stands for no lease, for the current revision, and for no limit.
        let put = etcd::Put { key, value, lease: 0 };
        let range = etcd::Range {
            key,
            end: etcd::RangeEnd::Single,
            revision: 0,
            limit: 0,
            serializable: false,
        };
        match dice.below(4) {
            0 => (etcd::Request::Range(range), etcd::ReplyBody::Range(self.range(at))),
            1 => {
                self.put(at, value);
                (etcd::Request::Put(put), etcd::ReplyBody::Nothing)
            }
            2 => {
                // Deleting a missing key creates no revision.
                let deleted = i64::from(self.pairs[at].take().is_some());
                self.revision += deleted;
                let delete = etcd::DeleteRange { key, end: etcd::RangeEnd::Single };
                // Without its count, the reply does not say whether it created its revision.
                let count = if dice.one_in(2) { deleted } else { etcd::UNRECORDED };
                (etcd::Request::Delete(delete), etcd::ReplyBody::Deleted(count))
            }
            _ => {
                // Compare with a random revision. That of a missing key counts as 0.
                let guess = dice.below(self.revision as u64 + 1) as i64;
                let target = etcd::CompareTarget::Mod(guess);
                let compare = etcd::Compare { key, target, result: etcd::CompareResult::Equal };
                let holds = self.pairs[at].as_ref().map_or(0, |pair| pair.modified) == guess;
                let replies = if holds {
                    self.put(at, value);
                    vec![etcd::TxnReply::Put]
                } else {
                    vec![etcd::TxnReply::Range(self.range(at))]
                };
                let txn = etcd::Txn {
                    compares: Box::new([compare]),
                    then: Box::new([etcd::TxnOp::Put(put)]),
                    otherwise: Box::new([etcd::TxnOp::Range(range)]),
                };
                let body = etcd::ReplyBody::Txn { succeeded: Some(holds), replies: replies.into() };
                (etcd::Request::Txn(txn), body)
            }
        }
    }
}

/// A random history with a revision in every reply and some outcomes unknown. Each operation takes
/// effect at a moment inside its interval, so the history is linearizable. Half of the histories
/// then get one random change, which may be a violation.
fn generate_etcd(dice: &mut Dice) -> History {
    let mut builder = Builder::new("random", "none", ModelKind::Etcd);
    let keys = [builder.key(Datum::text("a")), builder.key(Datum::text("b"))];
    let count = 2 + dice.below(OPERATIONS_MAX - 1);
    let mut times = Times::new(dice);
    let mut drawn = Vec::new();
    for id in 0..count {
        // `|_| 0` adds no pause between the operations of a process.
        let (process, [invoked, moment, completed]) = times.next(dice, |_| 0);
        let process = builder.process(Datum::Int(process));
        drawn.push((moment, process, invoked, completed, id));
    }
    drawn.sort_unstable();
    let mut store = Store { keys, pairs: [None, None], revision: 1 };
    let mut operations = Vec::new();
    for (_, process, invoked, completed, id) in drawn {
        let at = dice.below(2) as usize;
        let value = int(&mut builder, id as i64);
        // One operation in five gets no reply, and may or may not take effect.
        let ending = Ending::draw(dice, 5);
        let mut after = store.clone();
        let (request, body) = after.serve_random(dice, at, value);
        if ending.has_effect {
            store = after;
        }
        let reply = etcd::Reply { revision: store.revision, body };
        let outcome = ending.outcome(Reply::Etcd(Box::new(reply)));
        let call = Call::Etcd(Box::new(request));
        // Every operation needs a key, but for etcd only the keys in the request count.
        let key = keys[0];
        operations.push(Operation { process, key, call, outcome, invoked, completed, id, line: 0 });
    }
    if dice.one_in(2) {
        spoil(dice, &mut operations);
    }
    for operation in operations {
        builder.push(operation);
    }
    builder.finish()
}

/// Delays an operation, shifts its revision by up to 1, or gives it the outcome of an equal call.
fn spoil(dice: &mut Dice, operations: &mut [Operation]) {
    let victim = dice.below(operations.len() as u64) as usize;
    match dice.below(3) {
        0 => delay(&mut operations[victim], 5),
        1 => {
            if let Outcome::Ok(Reply::Etcd(reply)) = &mut operations[victim].outcome {
                reply.revision = (reply.revision + dice.below(3) as i64 - 1).max(1);
            }
        }
        _ => {
            let other = dice.below(operations.len() as u64) as usize;
            if operations[victim].call == operations[other].call {
                operations[victim].outcome = operations[other].outcome.clone();
            }
        }
    }
}

/// Linearizability by revisions agrees with brute force. That includes histories with a revision
/// that no answered operation created, which the checker must attribute to an operation of unknown
/// outcome.
#[test]
fn etcd_stores_with_revisions() {
    let mut holding = 0;
    for seed in 1..=ROUNDS {
        let mut dice = Dice::seeded(seed);
        let history = generate_etcd(&mut dice);
        agree(seed, &history, &|history| check(history, &Budget::default()).0);
        holding += u64::from(by_search(&history).decided() == Some(true));
    }
    assert_fair_mix(holding, ROUNDS);
}

/// Sequential consistency by revisions agrees with brute force that respects only each process's
/// order.
#[test]
fn etcd_stores_with_revisions_by_session() {
    let sequential = |history: &History| {
        let names = Names::new(history);
        let model = StoreModel { names: &names, origin: revisions::origin(history) };
        brute_by(&model, history, |i, one, j, other| one.process == other.process && i < j)
    };
    let judge = |history: &History| {
        let all = positions(history);
        let verdict =
            revisions::check(history, &all, revisions::Binds::Session, &Budget::default());
        // Orders need not respect real time here, so hide them from `agree_with`, which checks it.
        match verdict.expect("replies carry revisions") {
            Verdict::Holds(_) => Verdict::Holds(Witness { order: Vec::new() }),
            other => other,
        }
    };
    let mut holding = 0;
    for seed in 1..=ROUNDS {
        let mut dice = Dice::seeded(seed);
        let history = generate_etcd(&mut dice);
        agree_with(seed, &history, &judge, &sequential);
        holding += u64::from(judge(&history).decided() == Some(true));
    }
    assert_fair_mix(holding, ROUNDS);
}
