//! Maelstrom's workloads: what clients ask, what a reply means for the history, and what the
//! history must satisfy.

mod bank;
mod kafka;
mod keys;
mod ledger;
mod models;
mod offsets;
mod register;
mod set;
mod simple;
mod topology;
mod transactions;
mod workload;
mod writes;

use std::fmt;
use std::path::Path;

use clap::ValueEnum;
use synod_check::assessment::Requirement;
use synod_check::formats::{Format, Keys, Reader};
use synod_check::guarantees::Guarantee;
use synod_check::history::{Datum, ModelKind};
use synod_check::verdict::Level;
use synod_core::Rng;

use self::keys::KeyPool;
pub(crate) use self::ledger::{Audit, Ledger, Origin};
pub(crate) use self::models::ConsistencyModel;
pub(crate) use self::topology::Topology;
pub(crate) use self::workload::{Reply, Request, Workload};
use self::writes::{Data, Freshness, Writes};
use crate::judge::{self, judge};
use crate::outcome::{TrialVerdict, Validity};

#[derive(ValueEnum, Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Name {
    Echo,
    UniqueIds,
    Broadcast,
    GSet,
    GCounter,
    PnCounter,
    Kafka,
    LinKv,
    TxnListAppend,
    TxnRwRegister,
    Bank,
}

impl Name {
    pub(crate) fn parse(name: &str) -> anyhow::Result<Name> {
        Name::from_str(&name.trim().replace('_', "-"), true).map_err(|_| {
            let known: Vec<String> = Name::value_variants().iter().map(Name::to_string).collect();
            anyhow::anyhow!("unknown workload `{name}`; use one of {}", known.join(", "))
        })
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.to_possible_value().ok_or(fmt::Error)?.get_name())
    }
}

/// A workload with its flags.
pub(crate) struct Options {
    pub(crate) name: Name,
    pub(crate) topology: Option<Topology>,
    pub(crate) key_count: Option<usize>,
    pub(crate) max_writes_per_key: Option<usize>,
    pub(crate) max_txn_length: Option<usize>,
    pub(crate) models: Vec<ConsistencyModel>,
}

/// What limits the demands on a run's history.
#[derive(Clone, Copy)]
pub(crate) struct Conditions {
    pub(crate) nodes_were_stopped: bool,
    pub(crate) final_reads_are_complete: bool,
}

/// Which nodes must answer the final reads of a workload.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum FinalReaders {
    None,
    /// Followers may refuse.
    Any,
    All,
}

impl Options {
    pub(crate) fn final_readers(&self) -> FinalReaders {
        match self.name {
            Name::Echo | Name::UniqueIds => FinalReaders::None,
            Name::LinKv | Name::TxnListAppend | Name::TxnRwRegister | Name::Bank => {
                FinalReaders::Any
            }
            Name::Broadcast | Name::GSet | Name::GCounter | Name::PnCounter | Name::Kafka => {
                FinalReaders::All
            }
        }
    }

    /// A read that all replicas must answer alike in the end, if the workload has one.
    pub(crate) fn comparable_read(&self) -> Option<Request> {
        let converges =
            matches!(self.name, Name::Broadcast | Name::GSet | Name::GCounter | Name::PnCounter);
        converges.then(|| Request::query("read", serde_json::json!({})))
    }

    pub(crate) fn has_reads(&self) -> bool {
        !matches!(self.name, Name::Echo | Name::UniqueIds)
    }

    pub(crate) fn is_linearizable_register(&self) -> bool {
        self.name == Name::LinKv && !self.allows_stale_final_reads()
    }

    /// Whether the checker accepts a final read that lacks an acknowledged write.
    pub(crate) fn allows_stale_final_reads(&self) -> bool {
        let is_strict =
            self.models.is_empty() || self.models.iter().any(ConsistencyModel::is_linearizable);
        let has_models = self.is_transactional() || self.name == Name::LinKv;
        self.name == Name::Bank || (has_models && !is_strict)
    }

    /// Whether the final reads wait for `--recovery-time`, because the checker may demand that
    /// they agree. A linearizable register must be current at once.
    pub(crate) fn needs_quiet_time(&self) -> bool {
        self.final_readers() == FinalReaders::All
            || (self.name == Name::LinKv && self.allows_stale_final_reads())
    }

    /// The ledger of the writes. Counters and logs need none: the checker judges their final reads.
    pub(crate) fn ledger(&self) -> Option<Box<dyn Ledger>> {
        let data = match self.name {
            Name::Broadcast | Name::GSet => Data::Set,
            Name::TxnListAppend => Data::Lists,
            Name::LinKv | Name::TxnRwRegister => Data::Registers,
            Name::Bank => return Some(Box::<bank::Transfers>::default()),
            Name::Echo | Name::UniqueIds | Name::GCounter | Name::PnCounter | Name::Kafka => {
                return None;
            }
        };
        let freshness = if self.allows_stale_final_reads() {
            Freshness::MayBeStale
        } else {
            Freshness::Current
        };
        Some(Box::new(Writes::new(data, freshness)))
    }

    fn is_transactional(&self) -> bool {
        matches!(self.name, Name::TxnListAppend | Name::TxnRwRegister)
    }

    pub(crate) fn validate(&self) -> anyhow::Result<()> {
        match self.models.iter().find(|model| !model.applies_to_transactions()) {
            Some(model) if self.is_transactional() => {
                anyhow::bail!(
                    "--consistency-models {model} is not defined for transactions; choose an isolation level"
                )
            }
            _ => Ok(()),
        }
    }

    /// Warnings for flags of other workloads. They are no error, because scripts pass the same
    /// flags to all.
    pub(crate) fn unused_flags(&self) -> Vec<String> {
        let has_models = self.is_transactional() || self.name == Name::LinKv;
        let has_keys = has_models || self.name == Name::Kafka;
        let flags = [
            ("--topology", self.topology.is_some(), self.name == Name::Broadcast),
            ("--key-count", self.key_count.is_some(), has_keys),
            ("--max-writes-per-key", self.max_writes_per_key.is_some(), has_keys),
            ("--max-txn-length", self.max_txn_length.is_some(), self.is_transactional()),
            ("--consistency-models", !self.models.is_empty(), has_models),
        ];
        let unused = flags.into_iter().filter(|(_, given, applies)| *given && !applies);
        unused
            .map(|(flag, ..)| format!("{flag} does not apply to the workload {}", self.name))
            .collect()
    }

    pub(crate) fn create(&self, rng: Rng) -> Box<dyn Workload> {
        let keys = |default| {
            KeyPool::new(self.key_count.unwrap_or(default), self.max_writes_per_key.unwrap_or(16))
        };
        let length = self.max_txn_length.unwrap_or(4);
        match self.name {
            Name::Echo => Box::new(simple::Echo(rng)),
            Name::UniqueIds => Box::new(simple::UniqueIds),
            Name::Broadcast => {
                Box::new(set::Set::new(Some(self.topology.unwrap_or_default()), rng))
            }
            Name::GSet => Box::new(set::Set::new(None, rng)),
            Name::GCounter => Box::new(simple::Counter::new(&[1, 2, 3, 4, 5], rng)),
            Name::PnCounter => {
                Box::new(simple::Counter::new(&[-5, -4, -3, -2, -1, 1, 2, 3, 4, 5], rng))
            }
            Name::Kafka => Box::new(kafka::Kafka::new(keys(4), rng)),
            Name::LinKv => Box::new(register::Register::new(keys(2), rng)),
            Name::TxnListAppend => {
                Box::new(transactions::Transactions::new("append", keys(10), length, rng))
            }
            Name::TxnRwRegister => {
                Box::new(transactions::Transactions::new("w", keys(10), length, rng))
            }
            Name::Bank => Box::new(bank::Bank::new(rng)),
        }
    }

    /// The checker's verdict on the history in `file`.
    pub(crate) fn check(
        &self,
        file: &Path,
        directory: &Path,
        conditions: Conditions,
    ) -> anyhow::Result<TrialVerdict> {
        let mut reader = Reader::default();
        reader.options.format = Format::by_name("events");
        reader.keys = Some(Keys::One);
        (reader.options.model, reader.options.initial) = match self.name {
            Name::Echo | Name::UniqueIds | Name::Kafka => (None, None),
            Name::Broadcast | Name::GSet => (Some(ModelKind::Set), None),
            Name::GCounter | Name::PnCounter => (Some(ModelKind::Counter), None),
            Name::LinKv => (Some(ModelKind::Register), Some(Datum::Nil)),
            Name::TxnListAppend => (Some(ModelKind::ListAppend), None),
            Name::TxnRwRegister => (Some(ModelKind::TxnRegister), Some(Datum::Nil)),
            Name::Bank => (Some(ModelKind::Bank), None),
        };
        let mut recording = judge::read(&reader, file)?;
        if self.name == Name::Bank {
            recording.set_total(bank::TOTAL);
            return judge(&recording, Requirement::Guarantee(Guarantee::Bank), directory);
        }
        if self.models.iter().any(ConsistencyModel::is_isolation_level) {
            recording.judge_as_transactions();
        }
        // Violations that need no failed comparison are faster to find and easier to explain.
        if self.is_linearizable_register() {
            let mut plain = recording.clone();
            plain
                .history
                .operations
                .retain(|it| it.reply() != Some(&synod_check::history::Reply::Flag(false)));
            let verdict = judge(&plain, Requirement::Level(Level::Linearizable), directory)?;
            if verdict.is_invalid() {
                return Ok(verdict);
            }
        }
        let level = |level| judge(&recording, Requirement::Level(level), directory);
        let guarantee = |guarantee| judge(&recording, Requirement::Guarantee(guarantee), directory);
        match self.name {
            // A stopped node cannot answer, so only the replies that came are judged.
            Name::Echo if conditions.nodes_were_stopped => {
                level(Level::Linearizable).map(|verdict| match verdict.validity {
                    Validity::Valid => {
                        TrialVerdict::new(Validity::Valid, "every reply echoes its request")
                    }
                    _ => verdict,
                })
            }
            Name::Echo => guarantee(Guarantee::Echo),
            Name::UniqueIds => guarantee(Guarantee::UniqueIds),
            Name::Broadcast | Name::GSet | Name::GCounter | Name::PnCounter => {
                level(Level::Eventual)
            }
            Name::Kafka => {
                let invariants = guarantee(Guarantee::Kafka)?;
                if invariants.is_invalid() || !conditions.final_reads_are_complete {
                    return Ok(invariants);
                }
                Ok(Some(guarantee(Guarantee::Delivered)?)
                    .filter(TrialVerdict::is_invalid)
                    .unwrap_or(invariants))
            }
            _ if self.models.is_empty() => level(Level::Linearizable),
            _ => models::check_all(&self.models, &recording, directory),
        }
    }
}
