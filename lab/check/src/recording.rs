//! What an importer returns: a history, and what the input says about its workload.

use crate::guarantees::log::Log;
use crate::history::{Call, Datum, History, ModelKind, Time};
use crate::{doubts, reading};

/// A history, with what its input says beyond the operations.
#[derive(Clone, Debug)]
pub struct Recording {
    /// The operations. Those of a log or an echo workload are for display only: no model describes
    /// them.
    pub history: History,
    pub(crate) workload: Workload,
    /// The invocation times of the reads that are marked as final, ascending.
    pub(crate) final_reads: Vec<Time>,
    /// The user or the file declared the initial value.
    pub(crate) initial_declared: bool,
    /// The sum of a bank's balances, if the user declared it.
    pub(crate) total: Option<i64>,
    /// The line of the first transaction whose reply has other steps than its call.
    pub(crate) mismatched_reply: Option<u32>,
}

/// The kind of workload, where the model does not say it.
#[derive(Clone, Debug)]
pub(crate) enum Workload {
    /// The model says all.
    Model,
    /// Transactions of one access each, stored as operations on registers.
    SingleAccess,
    /// Requests for unique IDs, stored as adds to a set.
    UniqueIds,
    /// Echo requests, stored as writes whose reply is the echoed value.
    Echo,
    /// Sends and polls, stored as transactions on lists.
    Log(Log),
}

impl From<History> for Recording {
    fn from(history: History) -> Recording {
        Recording {
            history,
            workload: Workload::Model,
            final_reads: Vec::new(),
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

    /// Has the reads and writes of registers judged as transactions of one access as well. Has no
    /// effect on other histories.
    pub fn judge_as_transactions(&mut self) {
        let mut calls = self.history.operations.iter().map(|operation| &operation.call);
        if self.has_model()
            && self.history.model == ModelKind::Register
            && calls.all(|call| matches!(call, Call::Read | Call::Write(_)))
        {
            self.workload = Workload::SingleAccess;
        }
    }

    /// Declares the sum of a bank's balances, which a history does not record.
    pub fn set_total(&mut self, total: i64) {
        self.total = Some(total);
    }

    /// Why no requirement counts as met, even if nothing violates it.
    pub(crate) fn doubt(&self) -> Option<String> {
        match self.mismatched_reply {
            Some(line) => Some(format!(
                "the reply to the transaction in line {line} has other steps than its call"
            )),
            None => doubts::one_sided(&self.history),
        }
    }

    /// What the operations were taken to be about.
    pub fn read_as(&self) -> String {
        match self.workload {
            Workload::Model | Workload::SingleAccess => reading::read_as(&self.history),
            Workload::UniqueIds => "a generator of unique IDs".into(),
            Workload::Echo => "an echo service".into(),
            Workload::Log(_) => "a Kafka-style log, one for each key".into(),
        }
    }

    /// The initial value of the registers, if nobody declared one and so it was assumed.
    pub fn assumed_initial(&self) -> Option<&Datum> {
        let registers = matches!(self.history.model, ModelKind::Register | ModelKind::TxnRegister);
        (registers && self.has_model() && !self.initial_declared)
            .then(|| self.history.value(self.history.initial))
    }
}
