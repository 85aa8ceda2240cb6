//! Why a history without a violation may still not show that a requirement is met.

use crate::history::{
    Access, AccessKind, Call, History, Operation, Outcome, Reply, Warning, WarningKind,
};

/// From this many attempts on, it is no accident that none of them succeeded.
const CONCLUSIVE_ATTEMPTS: usize = 4;

/// A history gets a warning if at most one of this many operations succeeded.
const ATTEMPTS_PER_SUCCESS: usize = 10;

fn is_read(access: &Access) -> bool {
    matches!(access.kind, AccessKind::Read(_) | AccessKind::ReadList(_))
}

fn has_read(operation: &Operation) -> bool {
    match &operation.call {
        Call::Txn(accesses) => accesses.iter().any(is_read),
        Call::Cas { .. } => operation.is_ok(),
        call => matches!(call, Call::Read | Call::Dequeue),
    }
}

fn has_write(operation: &Operation) -> bool {
    match &operation.call {
        Call::Txn(accesses) => !accesses.iter().all(is_read),
        call => !matches!(call, Call::Read | Call::Dequeue),
    }
}

/// A warning if nearly all operations, reads or writes have failed or timed out.
pub(crate) fn few_successes(history: &History) -> Option<Warning> {
    let describe = |what: &str, belongs: fn(&Operation) -> bool| {
        let operations = history.operations.iter().filter(|operation| belongs(operation));
        let all = operations.clone().count();
        let succeeded = operations.filter(|operation| operation.is_ok()).count();
        // Without any success, the verdict itself says so.
        if succeeded == 0 || succeeded * ATTEMPTS_PER_SUCCESS > all {
            return None;
        }
        Some(format!(
            "nearly all {what} failed or timed out: only {succeeded} of {all} succeeded, so the history shows little"
        ))
    };
    let message = describe("operations", |_| true)
        .or_else(|| describe("writes", has_write))
        .or_else(|| describe("reads", has_read))?;
    Some(Warning { kind: WarningKind::Assumption, line: 0, message, count: 1 })
}

/// A store that refuses all reads, or all writes, has a consistent history whatever it does.
pub(crate) fn one_sided(history: &History) -> Option<String> {
    let reads = history.operations.iter().filter(|operation| has_read(operation));
    let writes = history.operations.iter().filter(|operation| has_write(operation));
    let conclusive = |count: usize, what: &str| {
        (count >= CONCLUSIVE_ATTEMPTS).then(|| format!("none of the {count} {what} succeeded"))
    };
    if !reads.clone().any(Operation::is_ok) {
        return conclusive(reads.count(), "reads");
    }
    let all_failed = writes.clone().all(|write| write.outcome == Outcome::Failed);
    all_failed.then(|| conclusive(writes.count(), "writes"))?
}

/// A warning about the transactions whose reply has other steps than their call.
pub(crate) fn mismatched_replies(history: &History) -> Option<Warning> {
    let matches = |(asked, answered): (&Access, &Access)| {
        asked.key == answered.key
            && (asked.kind == answered.kind || is_read(asked) && is_read(answered))
    };
    let mut mismatched =
        history.operations.iter().filter(|operation| match (&operation.call, operation.reply()) {
            // A call without steps leaves them to its reply, as a read of all keys does.
            (Call::Txn(asked), Some(Reply::Txn(answered))) if !asked.is_empty() => {
                asked.len() != answered.len() || !asked.iter().zip(answered).all(matches)
            }
            _ => false,
        });
    Some(Warning {
        kind: WarningKind::Ignored,
        line: mismatched.next()?.line,
        message: "a transaction's reply has other steps than its call; only the reply was judged"
            .into(),
        count: (1 + mismatched.count()) as _,
    })
}
