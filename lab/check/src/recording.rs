//! What an importer returns: a history, and what the input says about its workload, for the module
//! `assessment`.

use crate::guarantees::log::Log;
use crate::history::{Call, Datum, History, ModelKind, Time, Withholds};
use crate::{doubts, reading};

/// A history, with what its input says beyond the operations.
#[derive(Clone, Debug)]
pub struct Recording {
    /// The operations. Those of a log or an echo workload are for display only: no model describes
    /// them.
    pub history: History,
    pub(crate) workload: Workload,
    /// The invocation times of the reads that the input marks as final, ascending. A test makes
    /// such reads at its end, when the store should have converged.
    pub(crate) final_reads: Vec<Time>,
    /// Whether the user or the file declared the initial value. If not, the importer assumed one.
    pub(crate) initial_declared: bool,
    /// The sum of a bank's balances, if the user declared it.
    pub(crate) total: Option<i64>,
    /// The input line of the first transaction whose reply has other steps (reads and writes of
    /// single keys) than its call. See `doubt` for why that matters.
    pub(crate) mismatched_reply: Option<u32>,
}

/// The kind of workload, where the model does not say it.
#[derive(Clone, Debug)]
pub(crate) enum Workload {
    /// The history's model describes the workload completely.
    Model,
    /// Transactions of one read or write each. They are stored as operations on registers, which
    /// more checkers understand, but are also checked for the isolation levels.
    SingleAccess,
    /// Requests for unique IDs, stored as adds of the returned IDs to a set.
    UniqueIds,
    /// Echo requests, stored as writes whose reply is the echoed value.
    Echo,
    /// The sends and polls of a Kafka-style log, stored as transactions on lists.
    Log(Log),
}

impl From<History> for Recording {
    fn from(history: History) -> Recording {
        Recording {
            history,
            workload: Workload::Model,
            final_reads: Vec::new(),
            // Whoever built the history has chosen its initial value.
            initial_declared: true,
            total: None,
            mismatched_reply: None,
        }
    }
}

impl Recording {
    /// Whether the history's model describes its operations, so that
    /// [`ladder::check`](crate::ladder::check) applies to it.
    pub fn has_model(&self) -> bool {
        !matches!(self.workload, Workload::Echo | Workload::Log(_))
    }

    /// Asks for the isolation levels too, with each read or write as a transaction of one access.
    /// It has no effect unless the history consists of reads and writes of registers, because only
    /// those calls correspond to one access each.
    pub fn judge_as_transactions(&mut self) {
        // Echo requests are stored as writes too, but are not about registers.
        let is_on_registers = self.has_model() && self.history.model == ModelKind::Register;
        let mut calls = self.history.operations.iter().map(|operation| &operation.call);
        if is_on_registers && calls.all(|call| matches!(call, Call::Read | Call::Write(_))) {
            self.workload = Workload::SingleAccess;
        }
    }

    /// Declares the sum of a bank's balances, which a history does not record.
    pub fn set_total(&mut self, total: i64) {
        self.total = Some(total);
    }

    /// The reason why this recording cannot confirm a requirement, such as a consistency level,
    /// even if no checker finds a violation; `None` if there is no such reason.
    pub(crate) fn doubt(&self) -> Option<String> {
        match self.mismatched_reply {
            // The checkers judge only a transaction's reply, so they would miss a write that the
            // reply dropped.
            Some(line) => Some(format!(
                "the reply to the transaction in line {line} has other steps than its call"
            )),
            // A store that refuses all reads, or all writes, passes every check.
            None => (self.history.doubts.iter())
                .find(|doubt| doubt.withholds != Withholds::WatchVerdicts)
                .map(|doubt| doubt.reason.clone())
                .or_else(|| doubts::one_sided(&self.history))
                .or_else(|| doubts::uncompared_results(&self.history).filter(|_| self.has_model()))
                .or_else(|| doubts::unordered_arrivals(&self.history)),
        }
    }

    /// Describes the objects that the operations were taken to be about, such as "an echo service".
    pub fn read_as(&self) -> String {
        match self.workload {
            Workload::Model | Workload::SingleAccess => reading::read_as(&self.history),
            Workload::UniqueIds => "a generator of unique IDs".into(),
            Workload::Echo => "an echo service".into(),
            Workload::Log(_) => "a Kafka-style log, one for each key".into(),
        }
    }

    /// The initial value of the registers, if nobody declared one and so it was assumed. A report
    /// shows it, because a wrong assumption can change the verdict.
    pub fn assumed_initial(&self) -> Option<&Datum> {
        // Only for registers does the importer guess, between nil and 0.
        let has_registers = self.has_model()
            && matches!(self.history.model, ModelKind::Register | ModelKind::TxnRegister);
        if !has_registers || self.initial_declared {
            return None;
        }
        Some(self.history.value(self.history.initial))
    }
}
