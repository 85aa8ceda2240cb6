//! The key-value store as the simulator's [`Subject`].
//!
//! `workload.rs` draws the requests of `ask.rs`, and `machine.rs` applies them to the production
//! store. `leases.rs`, `quotas.rs` and `repair.rs` check their rules during the run. At its end,
//! [`history`] passes what clients and watchers saw to the checker.

mod ask;
pub mod history;
mod leases;
pub mod lines;
mod machine;
mod quotas;
mod repair;
mod watcher;
mod workload;

use std::sync::Arc;

use bytes::Bytes;
use synod_core::{CommandId, NodeId, Order, Rng, Time};
use synod_kv::op::{
    Alarm, AlarmAction, AlarmKind, Compare, CompareResult, CompareTarget, DeleteRange, Op, Put,
    Txn, TxnOp,
};
use synod_kv::quota::QuotaLimits;
use synod_sim::family::Consistency;
use synod_sim::mutants::Mutant;
use synod_sim::oracle::Judged;
use synod_sim::oracle::ledger::Broken;
use synod_sim::subject::{Disk, FileUsage, Route, SpaceCommand, Start, Subject, Watchers};
use synod_sim::world::Plan;

pub use ask::{Answer, Ask, Pair, SCRAP_KEYS, Said, key_name, key_number};
use leases::LeaseOracle;
pub use machine::{SimulatedStore, ValueFormats};
use watcher::StoreWatchers;
use workload::Workload;

/// The result of a run.
pub type Outcome = synod_sim::world::Outcome<StoreSubject>;

/// One operation of a client.
pub type Record = synod_sim::client::Record<Ask, Said>;

/// The outcome of an operation.
pub type Ended = synod_sim::client::Ended<Said>;

/// The store with its workload, its watchers and its oracles.
pub struct StoreSubject {
    order: Order,
    formats: ValueFormats,
    workload: Workload,
    watchers: StoreWatchers,
    leases: LeaseOracle,
    /// See [`Subject::expect_damage`].
    expects_damage: bool,
}

impl Subject for StoreSubject {
    type Config = ValueFormats;
    type Machine = SimulatedStore;
    type Ask = Ask;

    fn new(formats: &ValueFormats, plan: &Plan) -> StoreSubject {
        StoreSubject {
            order: plan.family.order(),
            formats: *formats,
            workload: Workload::new(plan),
            watchers: StoreWatchers::new(plan.watchers),
            leases: LeaseOracle::new(plan),
            expects_damage: false,
        }
    }

    fn machine(&self, start: Start) -> SimulatedStore {
        let mut machine = SimulatedStore::new(self.order, self.formats, start);
        machine.starts_with_damage = self.expects_damage;
        machine
    }

    fn expect_damage(&mut self) {
        self.expects_damage = true;
    }

    fn attach(
        machine: &mut SimulatedStore,
        disk: Arc<dyn Disk>,
        may_link: bool,
    ) -> std::io::Result<()> {
        machine.attach(disk, may_link)
    }

    fn choose(&mut self, client: usize, newest: i64, rng: &mut Rng) -> Ask {
        self.workload.choose(client, newest, rng)
    }

    fn write(&mut self, rng: &mut Rng) -> Ask {
        let key = self.workload.key(rng);
        self.workload.put(key)
    }

    fn read(&mut self, rng: &mut Rng) -> Ask {
        Ask::Get { key: self.workload.key(rng) }
    }

    fn probe(&mut self, _: &mut Rng) -> Ask {
        self.workload.put(0)
    }

    fn route(ask: &Ask) -> Route {
        match *ask {
            Ask::Get { .. } | Ask::Page { .. } => Route::Read,
            Ask::KeepAlive { id } => Route::Renewal(id),
            _ => Route::Command(ask.payload()),
        }
    }

    fn serve(machine: &SimulatedStore, ask: &Ask) -> Said {
        match *ask {
            Ask::Get { key } => machine.get(key),
            Ask::Page { after, revision } => machine.page(after, revision),
            _ => Said { revision: machine.store.revision(), answer: Answer::Done },
        }
    }

    fn position(reply: &Said) -> i64 {
        reply.revision
    }

    fn completed(&mut self, client: usize, record: &Record) {
        self.workload.completed(client, record);
        self.leases.completed(record);
    }

    fn expiring(&mut self, command: CommandId, lease: i64) {
        self.leases.expiring(command, lease);
    }

    fn applied(
        &mut self,
        now: Time,
        node: NodeId,
        command: CommandId,
        machine: &SimulatedStore,
    ) -> Result<(), Broken> {
        if let Some(prefix) = &machine.exceeded_quota {
            return Err((
                "quota",
                format!("{node:?} has applied a put beyond the quota of {prefix:?}"),
            ));
        }
        self.leases.applied(now, node, command, machine)
    }

    fn judge(&self, name: &str, level: Consistency, records: &[Record]) -> Result<Judged, Broken> {
        history::judge(name, records, &self.watchers.records, level, self.leases.timing())
    }

    fn watchers(&mut self) -> Option<&mut dyn Watchers<SimulatedStore>> {
        Some(&mut self.watchers)
    }

    fn new_command(draw: u64) -> Option<Bytes> {
        // No key of the workload has this prefix.
        let limits = QuotaLimits { bytes: 0, keys: 1 + draw % 100 };
        Some(Op::PrefixQuota { prefix: Bytes::from_static(b"unused/"), limits }.payload())
    }

    fn file_usage(machine: &SimulatedStore) -> Option<FileUsage> {
        machine.file_usage()
    }

    fn space_command(machine: &SimulatedStore, command: SpaceCommand) -> Option<Bytes> {
        let name = |key| key_name(1_000_000 + key);
        let op = match command {
            SpaceCommand::Put(key, length) => {
                // The oracles parse each value as a number, and ignore what follows a space.
                let mut rng = Rng::new(key);
                let value =
                    (*b"0 ").into_iter().chain((2..length).map(|_| rng.next_u64() as u8)).collect();
                Op::Put(Put { key: name(key), value, ..Put::default() })
            }
            SpaceCommand::Delete(key) => {
                Op::DeleteRange(DeleteRange { key: name(key), ..DeleteRange::default() })
            }
            SpaceCommand::DeleteRange(first, end) => Op::DeleteRange(DeleteRange {
                key: name(first),
                range_end: name(end),
                prev_kv: false,
            }),
            SpaceCommand::Compare(key) => {
                let compare = Compare {
                    key: name(key),
                    range_end: Bytes::new(),
                    result: CompareResult::Greater,
                    target: CompareTarget::Value("0".into()),
                };
                let delete = DeleteRange { key: name(key), ..DeleteRange::default() };
                let success = vec![TxnOp::DeleteRange(delete)];
                Op::Txn(Txn { compare: vec![compare], success, failure: Vec::new() })
            }
            SpaceCommand::Compact => Op::Compact { revision: machine.store.revision() },
            SpaceCommand::Disarm(id) => {
                Op::Alarm(AlarmAction::Deactivate(Alarm { member: id.0, kind: AlarmKind::NoSpace }))
            }
        };
        Some(op.payload())
    }

    fn mutants() -> Vec<Mutant> {
        let known = synod_kv::mutants::Mutant::ALL.iter();
        known
            .map(|mutant| Mutant { part: "store", name: mutant.name(), story: mutant.story() })
            .collect()
    }

    #[cfg(feature = "mutants")]
    fn activate_mutant(name: Option<&str>) {
        let mut known = synod_kv::mutants::Mutant::ALL.iter().copied();
        synod_kv::mutants::Mutant::activate(known.find(|mutant| Some(mutant.name()) == name));
    }
}
