//! Finds reasons why a history without a violation may still not show that a store is correct.
//!
//! A store that refuses every read cannot return a wrong value, so its history passes every check.
//! To report that as a success would hide a broken store or a broken test. The functions here never
//! find a violation: they give a warning, or a reason to turn "holds" into "unknown".
//!
//! An operation *succeeded* if it got a reply, even a reply that says that a comparison was false.
//! Otherwise it failed or timed out.

use crate::builder::UNKNOWN_FIELD;
use crate::etcd::{
    self, COUNT_ONLY, Change, Previous, Range, RangeReply, ReplyBody, Request, TxnOp, TxnReply,
    UNRECORDED, WatchStream,
};
use crate::evidence::without_success;
use crate::history::{
    Access, AccessKind, Call, History, ModelKind, Operation, Outcome, Reply, Value, Warning,
    WarningKind, Withholds,
};
use crate::linearizable::revisions;
use crate::model::store::Origin;
use crate::verdict::{Caveat, Exhausted, Limit, Property, Verdict};

/// From this many attempts on, it is taken to be no accident that none of them succeeded. A smaller
/// number would cast doubt on short examples that have a failed operation or two.
const CONCLUSIVE_ATTEMPTS: usize = 4;

/// A history gets a warning if at most one of this many operations succeeded. Tests with faults
/// always have some failures, so only an extreme share deserves a warning.
const ATTEMPTS_PER_SUCCESS: usize = 10;

/// An unknown verdict if the history has a doubt of this kind.
pub(crate) fn withheld(history: &History, withholds: Withholds) -> Option<Verdict> {
    let doubt = history.doubts.iter().find(|doubt| doubt.withholds == withholds)?;
    let progress = doubt.reason.clone();
    Some(Verdict::Unknown(Exhausted { limit: Limit::Unsupported, progress }))
}

/// The reasons why this history cannot confirm a property, the most general first.
pub(crate) fn caveats(history: &History) -> Vec<Caveat> {
    let no_success = match without_success(history) {
        Some(Verdict::Unknown(why)) => Some(why.progress),
        _ => None,
    };
    let mut of_input = history.doubts.iter();
    let of_input = of_input.find(|doubt| doubt.withholds != Withholds::WatchVerdicts);
    let general = no_success
        .or_else(|| Some(of_input?.reason.clone()))
        .or_else(|| one_sided(history))
        .or_else(|| uncompared_results(history).filter(|_| history.has_model()));

    let mut caveats = Vec::new();
    let mut add = |reason: Option<String>, applies_to: fn(Property) -> bool| {
        caveats.extend(reason.map(|reason| Caveat { reason, applies_to }));
    };
    add(general, |_| true);
    if history.model == ModelKind::Etcd {
        // Only these guarantees follow from the streams alone.
        let no_requests = history.operations.is_empty().then(|| "no request is recorded".into());
        add(no_requests, |property| {
            !matches!(
                property,
                Property::Ordered | Property::Unique | Property::Atomic | Property::Filter
            )
        });
        add(unordered_arrivals(history), |property| property == Property::Linearizable);
        add(untimed_leases(history), |property| property == Property::LeaseTiming);
    }
    caveats
}

/// Whether an operation asks for a new lease, whatever its outcome.
pub(crate) fn is_grant(operation: &Operation) -> bool {
    let Call::Etcd(request) = &operation.call else { return false };
    matches!(**request, Request::LeaseGrant { .. })
}

fn is_read(access: &Access) -> bool {
    matches!(access.kind, AccessKind::Read(_) | AccessKind::ReadList(_))
}

/// Whether an operation counts as an attempt to observe the store. A dequeue counts, because it
/// returns an element.
fn has_read(operation: &Operation) -> bool {
    match &operation.call {
        Call::Txn(accesses) => accesses.iter().any(is_read),
        // The reply to a compare-and-set reveals something about the value, so a test needs no
        // plain reads to observe the store. Without a reply, it counts only as an attempt to write.
        Call::Cas { .. } => operation.is_ok(),
        call => matches!(call, Call::Read | Call::Dequeue),
    }
}

/// Whether an operation counts as an attempt to put data into the store. Requests to etcd are not
/// inspected: all of them count as writes, and none as a read. `one_sided` stops at a history
/// without reads, so it never casts doubt on a history of etcd.
fn has_write(operation: &Operation) -> bool {
    match &operation.call {
        Call::Txn(accesses) => !accesses.iter().all(is_read),
        call => !matches!(call, Call::Read | Call::Dequeue),
    }
}

/// A warning if nearly all operations, reads or writes have failed or timed out. Reads and writes
/// are also counted separately, because many successful reads would hide that nearly all writes
/// failed, and the other way round. There is at most one warning, and the most general comes first.
pub(crate) fn few_successes(history: &History) -> Option<Warning> {
    let message = few_successes_among(history, "operations", |_| true)
        .or_else(|| few_successes_among(history, "writes", has_write))
        .or_else(|| few_successes_among(history, "reads", has_read))?;
    // The warning is about no particular line of the input, which 0 stands for.
    Some(Warning { kind: WarningKind::Assumption, line: 0, message, count: 1 })
}

/// The warning's message for one group of operations, if nearly all of that group were in vain.
fn few_successes_among(
    history: &History,
    group: &str,
    is_in_group: fn(&Operation) -> bool,
) -> Option<String> {
    let mut attempts = 0;
    let mut succeeded = 0;
    for operation in &history.operations {
        if is_in_group(operation) {
            attempts += 1;
            succeeded += usize::from(operation.is_ok());
        }
    }
    // For a group without any success, a warning would be too weak. Other functions decide whether
    // the verdict becomes unknown: `one_sided` for the reads and the writes, and
    // `evidence::without_success` for all operations.
    if succeeded == 0 {
        return None;
    }
    let is_success_rare = succeeded * ATTEMPTS_PER_SUCCESS <= attempts;
    if !is_success_rare {
        return None;
    }
    Some(format!(
        "nearly all {group} failed or timed out: only {succeeded} of {attempts} succeeded, so the history shows little"
    ))
}

/// The reason to doubt a history in which no read succeeded, or all writes failed. Without a read,
/// nothing shows what the store holds. Without a write, there was nothing that it could lose.
fn one_sided(history: &History) -> Option<String> {
    let reads = history.operations.iter().filter(|operation| has_read(operation));
    if !reads.clone().any(Operation::is_ok) {
        // This returns `None` if the reads are too few, without checking the writes. No case is
        // lost: if all writes failed too, nothing succeeded, and `evidence::without_success` says
        // so.
        return none_succeeded(reads.count(), "reads");
    }
    // Unlike a read, a write that timed out may have taken effect, so it is not a refusal.
    let writes = history.operations.iter().filter(|operation| has_write(operation));
    if writes.clone().all(|write| write.outcome == Outcome::Failed) {
        return none_succeeded(writes.count(), "writes");
    }
    None
}

/// Says that all attempts of a group were in vain, unless they are too few to conclude anything.
fn none_succeeded(attempts: usize, group: &str) -> Option<String> {
    if attempts < CONCLUSIVE_ATTEMPTS {
        return None;
    }
    Some(format!("none of the {attempts} {group} succeeded"))
}

/// The name under which [`Lacking`] lists the reads that have no result.
const RESULTS: &str = "results of reads";

/// The reason to doubt a history whose replies lack what a check must compare. A missing revision
/// or version is no such reason by itself: the checks then try every order that the values allow.
fn uncompared_results(history: &History) -> Option<String> {
    let Lacking(names) = lacking(history);
    if names.contains(&RESULTS) || names.contains(&"pairs") {
        return Some("some reads have no recorded result".into());
    }
    // The recorder may have written the missing field under a name of its own.
    let has_unknown_field =
        history.warnings.iter().any(|warning| warning.message.ends_with(UNKNOWN_FIELD));
    let name = names.first().filter(|_| has_unknown_field)?;
    Some(format!("some replies lack \"{name}\", which an unknown field may hold"))
}

/// The reason why the replies and events of a history cannot show that no lease ended early.
fn untimed_leases(history: &History) -> Option<String> {
    let has_no_ttl = |operation: &Operation| matches!(&operation.call, Call::Etcd(request) if matches!(**request, Request::LeaseGrant { ttl: ..=0, .. }));
    if history.operations.iter().any(|operation| operation.is_ok() && has_no_ttl(operation)) {
        return Some("the time to live of a lease is not recorded".into());
    }
    lacks_revisions(history)
        .then(|| "replies without a revision do not show when a lease ended".into())
}

/// The reason why the arrival of watch events cannot be compared with later reads.
fn unordered_arrivals(history: &History) -> Option<String> {
    let mut responses = history.watches.iter().flat_map(|stream| &stream.responses);
    let has_arrival = responses.any(|response| response.time != 0 && !response.events.is_empty());
    (has_arrival && lacks_revisions(history))
        .then(|| "replies without a revision are not compared with the arrival of events".into())
}

/// Whether a read or a write of keys was answered without a revision.
fn lacks_revisions(history: &History) -> bool {
    history.operations.iter().any(|operation| match (&operation.call, operation.reply()) {
        (Call::Etcd(request), Some(Reply::Etcd(reply))) => {
            reply.revision <= 0
                && !reply.body.is_refusal()
                && matches!(
                    **request,
                    Request::Range(_) | Request::Put(_) | Request::Delete(_) | Request::Txn(_)
                )
        }
        _ => false,
    })
}

fn lacking(history: &History) -> Lacking {
    let mut lacking = Lacking::default();
    for operation in &history.operations {
        match (&operation.call, operation.reply()) {
            (Call::Read | Call::Dequeue, Some(Reply::Done)) => lacking.note(true, RESULTS),
            (Call::Read, Some(Reply::Values(pair))) if history.model == ModelKind::Versioned => {
                lacking.note(pair.first() == Some(&Value::NIL), "versions");
            }
            (Call::Txn(_), Some(Reply::Txn(accesses))) => {
                let is_open = |access: &Access| {
                    matches!(access.kind, AccessKind::Read(None) | AccessKind::ReadList(None))
                };
                lacking.note(accesses.iter().any(is_open), RESULTS);
            }
            (Call::Etcd(request), Some(Reply::Etcd(reply))) => lacking.in_reply(request, reply),
            _ => {}
        }
    }
    history.watches.iter().for_each(|stream| lacking.in_stream(stream));
    lacking
}

/// Warnings that name what was not compared, because the history lacks it.
pub(crate) fn unrecorded(history: &History) -> Vec<Warning> {
    let lacking = lacking(history);
    let mut messages = Vec::new();
    if !lacking.0.is_empty() {
        let names = lacking.0.join(", ");
        messages.push(format!("some replies lack these, which were not compared: {names}"));
    }
    if history.model == ModelKind::Etcd {
        if let Origin::Unknown(revision) = revisions::origin(history) {
            messages.push(format!(
                "the store had data up to revision {revision}; such a key is compared only after \
                 it is written or read at a revision from {revision} on; until then, counts and \
                 comparisons that depend on it are not compared"
            ));
        } else if history.operations.is_empty() {
            messages.push(
                "no request is recorded, so events are compared only with one another".into(),
            );
        }
    }
    let warning = |message| Warning { kind: WarningKind::Assumption, line: 0, message, count: 1 };
    messages.into_iter().map(warning).collect()
}

/// The names of the results and fields that replies lack.
#[derive(Default)]
struct Lacking(Vec<&'static str>);

impl Lacking {
    fn note(&mut self, is_lacking: bool, name: &'static str) {
        if is_lacking && !self.0.contains(&name) {
            self.0.push(name);
        }
    }

    fn in_reply(&mut self, request: &Request, reply: &etcd::Reply) {
        self.note(reply.revision <= 0 && !reply.body.is_refusal(), "revision");
        match (request, &reply.body) {
            (Request::Range(_) | Request::Txn(_), ReplyBody::Nothing) => {
                self.note(true, RESULTS);
            }
            (Request::Range(range), ReplyBody::Range(found)) => self.in_range(range, found),
            (_, ReplyBody::Deleted(count)) => self.note(*count == UNRECORDED, "deleted"),
            (Request::Txn(txn), ReplyBody::Txn { succeeded, replies }) => {
                self.note(succeeded.is_none() && !txn.compares.is_empty(), "succeeded");
                let branch = if *succeeded == Some(false) { &txn.otherwise } else { &txn.then };
                for (index, step) in branch.iter().enumerate() {
                    match (step, replies.get(index)) {
                        (TxnOp::Range(range), Some(TxnReply::Range(found))) => {
                            self.in_range(range, found);
                        }
                        (TxnOp::Range(_), _) => self.note(true, RESULTS),
                        (TxnOp::Delete(_), Some(TxnReply::Deleted(0..))) | (TxnOp::Put(_), _) => {}
                        (TxnOp::Delete(_), _) => self.note(true, "deleted"),
                    }
                }
            }
            _ => {}
        }
    }

    fn in_stream(&mut self, stream: &WatchStream) {
        let wants_previous = stream.previous == Previous::Wanted;
        for event in stream.responses.iter().flat_map(|response| &response.events) {
            self.note(event.change != Change::Delete && event.created.is_none(), "created");
            self.note(wants_previous && event.previous.is_none(), "previous");
        }
    }

    fn in_range(&mut self, range: &Range, found: &RangeReply) {
        self.note(range.limit == COUNT_ONLY, "pairs");
        self.note(range.limit > 0 && found.count == UNRECORDED, "count");
        for pair in &found.pairs {
            self.note(pair.create == UNRECORDED, "create");
            self.note(pair.modified == UNRECORDED, "mod");
            self.note(pair.version == UNRECORDED, "version");
            self.note(pair.lease == UNRECORDED, "lease");
        }
    }
}

/// A warning about the transactions whose reply has other steps (reads and writes of single keys)
/// than their call. The checkers read only the reply, so they would not notice that the store
/// dropped a write from it.
pub(crate) fn mismatched_replies(history: &History) -> Option<Warning> {
    let mut mismatched = history.operations.iter().filter(|operation| is_mismatched(operation));
    let first = mismatched.next()?;
    Some(Warning {
        kind: WarningKind::Ignored,
        line: first.line,
        message: "a transaction's reply has other steps than its call; only the reply was judged"
            .into(),
        count: 1 + mismatched.count() as u64,
    })
}

fn is_mismatched(operation: &Operation) -> bool {
    let (Call::Txn(asked), Some(Reply::Txn(answered))) = (&operation.call, operation.reply())
    else {
        return false;
    };
    // A call without steps leaves them to its reply, as a read of all keys does.
    if asked.is_empty() {
        return false;
    }
    asked.len() != answered.len()
        || asked.iter().zip(answered).any(|(asked, answered)| !is_same_step(asked, answered))
}

/// Whether two accesses are equal apart from the result of a read, which only the reply has.
fn is_same_step(asked: &Access, answered: &Access) -> bool {
    let are_both_reads = is_read(asked) && is_read(answered);
    asked.key == answered.key && (are_both_reads || asked.kind == answered.kind)
}
