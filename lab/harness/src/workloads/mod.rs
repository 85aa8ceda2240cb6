//! The workloads of `synod test --bin` and `--server`. Most are Maelstrom's, and
//! docs/reference/test.md lists their requests.
//!
//! A *ledger* records the writes of a run, and its *audit* compares them with the final reads. A
//! ledger is needed because weak consistency models allow a history in which an acknowledged write
//! is never seen.
//!
//! An acknowledged write is *lost* if no node's final read has it, and *late* if some final read
//! lacks it, but it may still arrive there.
//!
//! This file has the properties of each workload, and chooses its three parts:
//!
//! | part | interface | implementations |
//! |---|---|---|
//! | the clients | `workload` | `simple`, `set`, `kafka`, `register`, `transactions`, `bank` |
//! | the comparison of final reads with writes | `ledger` | `writes`, `bank` |
//! | the check of the history | [`Options::check`] | `synod_check`, through `models` and `judge` |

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
use synod_check::formats::{Format, Keys, Reader};
use synod_check::history::{self, Datum, History, ModelKind};
use synod_check::verdict::Property;
use synod_core::Rng;

use self::keys::KeyPool;
pub(crate) use self::ledger::{Audit, Ledger, Origin};
pub(crate) use self::models::ConsistencyModel;
pub(crate) use self::topology::Topology;
use self::transactions::{Transactions, WriteKind};
pub(crate) use self::workload::{Reply, Request, Workload};
use self::writes::{Data, Freshness, Writes};
use crate::judge::{self, judge};
use crate::outcome::{TrialVerdict, Validity};

// The defaults of `--key-count`. Few keys cause many conflicts; a transaction uses several.
const DEFAULT_REGISTER_KEYS: usize = 2;
const DEFAULT_KAFKA_KEYS: usize = 4;
const DEFAULT_TRANSACTION_KEYS: usize = 10;
/// The default of `--max-writes-per-key`. More give each key a longer history to check.
const DEFAULT_WRITES_PER_KEY: usize = 16;
/// The default of `--max-txn-length`, in steps.
const DEFAULT_TRANSACTION_LENGTH: usize = 4;

// Broadcast and g-set add elements to a set. The two counters add to a number, and kafka appends to
// logs. lin-kv has registers with read, write and compare-and-set. The two `Txn` workloads run
// transactions on lists or on registers, and the bank transfers money between accounts.
/// The value of `--workload`.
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
    /// Parses a name in any case, with hyphens or underscores.
    pub(crate) fn parse(name: &str) -> anyhow::Result<Name> {
        let ignore_case = true;
        if let Ok(parsed) = Name::from_str(&name.trim().replace('_', "-"), ignore_case) {
            return Ok(parsed);
        }
        let known: Vec<String> = Name::value_variants().iter().map(Name::to_string).collect();
        anyhow::bail!("unknown workload `{name}`; use one of {}", known.join(", "))
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.to_possible_value().ok_or(fmt::Error)?.get_name())
    }
}

/// A workload with its flags. A flag that the user has not given is `None`.
pub(crate) struct Options {
    pub(crate) name: Name,
    pub(crate) topology: Option<Topology>,
    pub(crate) key_count: Option<usize>,
    pub(crate) max_writes_per_key: Option<usize>,
    pub(crate) max_txn_length: Option<usize>,
    /// `--consistency-models`, all of which must hold. If it is empty, the history must be
    /// linearizable, which for transactions means strict serializable.
    pub(crate) models: Vec<ConsistencyModel>,
}

/// The circumstances of a run that limit what can be demanded of its history.
#[derive(Clone, Copy)]
pub(crate) struct Conditions {
    /// Whether a fault may have kept a node from answering, as a kill or a pause does.
    pub(crate) nodes_were_stopped: bool,
    /// Whether the final reads have all succeeded. Otherwise, data that seems lost may be unread.
    pub(crate) final_reads_are_complete: bool,
}

/// Which nodes must answer the final reads of a workload.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum FinalReaders {
    /// The workload stores nothing, so it has no final reads.
    None,
    /// One node is enough, because followers may refuse to serve.
    Any,
    /// Every node, because the workload promises that all of them get all data.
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

    /// A read that all replicas must answer alike in the end, if the workload has one. Its results
    /// show whether a replica is still catching up. Kafka has no single read of all its data, and
    /// in the other workloads with data a follower may refuse to answer.
    pub(crate) fn comparable_read(&self) -> Option<Request> {
        match self.name {
            Name::Broadcast | Name::GSet | Name::GCounter | Name::PnCounter => {
                Some(Request::read_all())
            }
            _ => None,
        }
    }

    pub(crate) fn has_reads(&self) -> bool {
        !matches!(self.name, Name::Echo | Name::UniqueIds)
    }

    /// Whether this is lin-kv, and `--consistency-models` has not weakened it. Of the models, only
    /// linearizability forbids stale final reads.
    pub(crate) fn is_linearizable_register(&self) -> bool {
        self.name == Name::LinKv && !self.allows_stale_final_reads()
    }

    /// Whether the checker accepts a final read that lacks an acknowledged write. If it does, the
    /// ledger decides whether that write is lost. For sets, counters and logs it does not: their
    /// final reads must have everything.
    pub(crate) fn allows_stale_final_reads(&self) -> bool {
        // Of a bank the checker demands the right total and no negative balance, and every old
        // state satisfies that.
        if self.name == Name::Bank {
            return true;
        }
        let must_be_linearizable =
            self.models.is_empty() || self.models.iter().any(ConsistencyModel::is_linearizable);
        self.takes_models() && !must_be_linearizable
    }

    /// Whether the final reads wait for `--recovery-time`, so that the replicas can converge. They
    /// must wait if the checker may demand that eventually consistent replicas agree.
    ///
    /// A linearizable register needs no wait, because it must be current at once. Transactions and
    /// the bank need none either: their stale final reads are no violation, and are repeated.
    pub(crate) fn needs_quiet_time(&self) -> bool {
        let reads_every_node = self.final_readers() == FinalReaders::All;
        let is_weak_register = self.name == Name::LinKv && self.allows_stale_final_reads();
        reads_every_node || is_weak_register
    }

    fn is_transactional(&self) -> bool {
        matches!(self.name, Name::TxnListAppend | Name::TxnRwRegister)
    }

    /// Whether `--consistency-models` applies to this workload.
    fn takes_models(&self) -> bool {
        self.is_transactional() || self.name == Name::LinKv
    }

    /// Fails if the checker could not judge this workload by one of the models.
    pub(crate) fn validate(&self) -> anyhow::Result<()> {
        // lin-kv takes any model, even an isolation level (see `read_history`), and the remaining
        // workloads ignore the flag.
        if !self.is_transactional() {
            return Ok(());
        }
        for model in &self.models {
            anyhow::ensure!(
                model.applies_to_transactions(),
                "--consistency-models {model} is not defined for transactions; choose an isolation level"
            );
        }
        Ok(())
    }

    /// Warnings for the flags that were given but apply only to other workloads. They are no error,
    /// because scripts pass the same flags to all workloads.
    pub(crate) fn unused_flags(&self) -> Vec<String> {
        let has_keys = self.takes_models() || self.name == Name::Kafka;
        let mut warnings = Vec::new();
        for (flag, is_given, applies) in [
            ("--topology", self.topology.is_some(), self.name == Name::Broadcast),
            ("--key-count", self.key_count.is_some(), has_keys),
            ("--max-writes-per-key", self.max_writes_per_key.is_some(), has_keys),
            ("--max-txn-length", self.max_txn_length.is_some(), self.is_transactional()),
            ("--consistency-models", !self.models.is_empty(), self.takes_models()),
        ] {
            if is_given && !applies {
                warnings.push(format!("{flag} does not apply to the workload {}", self.name));
            }
        }
        warnings
    }

    /// Creates the clients' side of one run.
    pub(crate) fn create(&self, rng: Rng) -> Box<dyn Workload> {
        match self.name {
            Name::Echo => Box::new(simple::Echo { rng }),
            Name::UniqueIds => Box::new(simple::UniqueIds),
            Name::Broadcast => {
                Box::new(set::Set::new(Some(self.topology.unwrap_or_default()), rng))
            }
            Name::GSet => Box::new(set::Set::new(None, rng)),
            // The deltas are arbitrary, but none is 0, because losing such an add would not show.
            Name::GCounter => Box::new(simple::Counter::new(&[1, 2, 3, 4, 5], rng)),
            Name::PnCounter => {
                Box::new(simple::Counter::new(&[-5, -4, -3, -2, -1, 1, 2, 3, 4, 5], rng))
            }
            Name::Kafka => Box::new(kafka::Kafka::new(self.keys(DEFAULT_KAFKA_KEYS), rng)),
            Name::LinKv => Box::new(register::Register::new(self.keys(DEFAULT_REGISTER_KEYS), rng)),
            Name::TxnListAppend => Box::new(self.transactions(WriteKind::Append, rng)),
            Name::TxnRwRegister => Box::new(self.transactions(WriteKind::Overwrite, rng)),
            Name::Bank => Box::new(bank::Bank::new(rng)),
        }
    }

    fn keys(&self, default_count: usize) -> KeyPool {
        let writes_per_key = self.max_writes_per_key.unwrap_or(DEFAULT_WRITES_PER_KEY);
        KeyPool::new(self.key_count.unwrap_or(default_count), writes_per_key)
    }

    fn transactions(&self, write_kind: WriteKind, rng: Rng) -> Transactions {
        let length = self.max_txn_length.unwrap_or(DEFAULT_TRANSACTION_LENGTH);
        Transactions::new(write_kind, self.keys(DEFAULT_TRANSACTION_KEYS), length, rng)
    }

    /// Creates the ledger of one run. Echo and unique-ids store nothing. Counters and logs need no
    /// ledger, because the checker judges their final reads. The checker does that for sets and
    /// linearizable data too; their ledger only counts the writes for the report.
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

    /// The checker's verdict on the history in `file`. Its page on a violation is written into
    /// `directory`.
    pub(crate) fn check(
        &self,
        file: &Path,
        directory: &Path,
        conditions: Conditions,
    ) -> anyhow::Result<TrialVerdict> {
        let history = &self.read_history(file)?;
        match self.name {
            Name::Echo => check_echo(history, directory, conditions),
            Name::UniqueIds => judge(history, Property::UniqueIds, directory),
            Name::Broadcast | Name::GSet | Name::GCounter | Name::PnCounter => {
                judge(history, Property::Eventual, directory)
            }
            Name::Kafka => check_kafka(history, directory, conditions),
            Name::LinKv | Name::TxnListAppend | Name::TxnRwRegister => {
                self.check_models(history, directory)
            }
            Name::Bank => judge(history, Property::Bank, directory),
        }
    }

    /// Reads a history. It tells the checker all that the checker would otherwise guess from the
    /// operations, because a short or faulty run could mislead it.
    fn read_history(&self, file: &Path) -> anyhow::Result<History> {
        let mut reader = Reader::default();
        reader.options.format = Format::by_name("events");
        // A value such as the `[from, to]` of a cas must not be taken for a key and a value.
        reader.keys = Some(Keys::One);
        reader.options.model = match self.name {
            // The checker has no model for these three. It recognizes them by their operations
            // (`echo`, `generate`, `send` and `poll`), and checks them with rules of their own.
            // Declaring a model could turn that recognition off.
            Name::Echo | Name::UniqueIds | Name::Kafka => None,
            Name::Broadcast | Name::GSet => Some(ModelKind::Set),
            Name::GCounter | Name::PnCounter => Some(ModelKind::Counter),
            Name::LinKv => Some(ModelKind::Register),
            Name::TxnListAppend => Some(ModelKind::ListAppend),
            Name::TxnRwRegister => Some(ModelKind::TxnRegister),
            Name::Bank => Some(ModelKind::Bank),
        };
        reader.options.initial = match self.name {
            // A register has no value before its first write.
            Name::LinKv | Name::TxnRwRegister => Some(Datum::Nil),
            // The checker guesses an initial value only for registers.
            _ => None,
        };
        let mut history = judge::read(&reader, file)?;
        if self.name == Name::Bank {
            history.total = Some(bank::TOTAL);
        } else if self.models.iter().any(ConsistencyModel::is_isolation_level) {
            // An isolation level applies only to transactions, and lin-kv has none. This call lets
            // each of its reads and writes count as a transaction of one step. The call has no
            // effect on other workloads. Nor has it any if the history has a compare-and-set, and
            // the verdict on the isolation level may then be unknown.
            history.judge_as_transactions();
        }
        Ok(history)
    }

    /// Checks registers or transactions against `--consistency-models`.
    fn check_models(&self, history: &History, directory: &Path) -> anyhow::Result<TrialVerdict> {
        let linearizable = Property::Linearizable;
        // First check the history without the compare-and-sets that found another value. They
        // change nothing, so a linearizable history stays linearizable without them, and a
        // violation in the rest is a real one. It is also faster to find and easier to explain. If
        // the rest shows no violation, the whole history is checked below.
        if self.is_linearizable_register() {
            let verdict = judge(&without_failed_comparisons(history), linearizable, directory)?;
            if verdict.is_invalid() {
                return Ok(verdict);
            }
        }
        if self.models.is_empty() {
            return judge(history, linearizable, directory);
        }
        models::check_all(&self.models, history, directory)
    }
}

/// A copy of the history without the compare-and-sets that found another value. The checker stores
/// their reply as the flag `false`.
fn without_failed_comparisons(history: &History) -> History {
    let failed_comparison = history::Reply::Flag(false);
    let mut rest = history.clone();
    rest.operations.retain(|operation| operation.reply() != Some(&failed_comparison));
    rest
}

fn check_echo(
    history: &History,
    directory: &Path,
    conditions: Conditions,
) -> anyhow::Result<TrialVerdict> {
    if !conditions.nodes_were_stopped {
        return judge(history, Property::Echo, directory);
    }
    // The echo guarantee demands a reply to every request, but a stopped node cannot answer. So the
    // history is checked for linearizability instead, which for an echo service means only that
    // each reply that came has the text of its request.
    let verdict = judge(history, Property::Linearizable, directory)?;
    if verdict.validity == Validity::Valid {
        return Ok(TrialVerdict::new(Validity::Valid, "every reply echoes its request"));
    }
    Ok(verdict)
}

/// Checks two guarantees: `Kafka`, that polls skip, repeat and reorder no message, and `Delivered`,
/// that every acknowledged message is polled in the end.
fn check_kafka(
    history: &History,
    directory: &Path,
    conditions: Conditions,
) -> anyhow::Result<TrialVerdict> {
    let invariants = judge(history, Property::Kafka, directory)?;
    // A message that no poll has returned is lost only if the final polls have read everything.
    if invariants.is_invalid() || !conditions.final_reads_are_complete {
        return Ok(invariants);
    }
    let delivery = judge(history, Property::Delivered, directory)?;
    // An unknown delivery means that the polls stopped before some message. The workload reports
    // that itself, with a better reason, so only a violation is taken from here.
    Ok(if delivery.is_invalid() { delivery } else { invariants })
}
