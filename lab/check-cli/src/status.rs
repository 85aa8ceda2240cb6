//! The exit status of `synod check`.

use std::process::ExitCode;

use synod_check::history::{Call, History, ModelKind};
use synod_check::verdict::{Finding, Property, Report};

/// The result of the whole run; a later variant takes precedence.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Status {
    Holds,
    Unknown,
    Fails,
    Unusable,
}

impl From<Status> for ExitCode {
    fn from(status: Status) -> ExitCode {
        ExitCode::from(match status {
            Status::Holds => 0,
            Status::Fails => 1,
            Status::Unusable => 2,
            Status::Unknown => 3,
        })
    }
}

impl Status {
    /// The status of a history if no property is required: it fails if it violates every level, and
    /// passes if some level was confirmed.
    pub(crate) fn without_requirement(history: &History, report: &Report) -> Status {
        let holds = |finding: &Finding| report.decided(finding.property) == Some(true);
        if report.findings.iter().chain(&report.isolation).any(holds) {
            return Status::Holds;
        }
        let decided = || levels_of(history).into_iter().map(|level| report.decided(level));
        // The search for a level may give up on a workload whose own invariants are confirmed.
        let has_guarantee = report.guarantees.iter().chain(&report.watch).any(holds);
        if decided().all(|holds| holds == Some(false)) {
            Status::Fails
        } else if decided().any(|holds| holds == Some(true))
            || (has_guarantee && decided().all(|holds| holds.is_none()))
        {
            Status::Holds
        } else {
            Status::Unknown
        }
    }
}

/// The levels that the checker can judge for the operations of a history.
fn levels_of(history: &History) -> Vec<Property> {
    use ModelKind::*;
    use Property::{Eventual, Linearizable, ReadUncommitted, Serializable};
    // Unique IDs are stored as a set that is never read.
    let has_reads = history.operations.iter().any(|operation| operation.call == Call::Read);
    match history.model {
        _ if !history.has_model() => vec![Linearizable],
        Set if !has_reads => vec![Linearizable],
        Register | Versioned | KeyValue | Etcd => Property::OPERATIONS.to_vec(),
        ListAppend | TxnRegister => [&Property::TRANSACTIONS[..], &[ReadUncommitted]].concat(),
        Set | Counter => vec![Linearizable, Eventual],
        Bank => vec![Linearizable, Serializable],
        Queue | Bag | Stack | PriorityQueue | Mutex => vec![Linearizable],
    }
}
