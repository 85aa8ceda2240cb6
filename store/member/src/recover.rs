//! Reads the state in a stopped member's data directory, for a cluster that has lost its majority.
//!
//! The serving code opens a replica on the directory's log and applies the entries known to be
//! committed. If the protocol supports a [cluster of one](synod_core::Described::alone), it then
//! continues as one, with a simulated disk and clock, and commits the rest of its log. Other
//! members may have committed those entries too, or others in their place. The directory itself is
//! not changed, and may be read-only. Damaged files are salvaged.

use std::io;
use std::path::Path;
use std::sync::Arc;

use synod_core::{
    AnyOptions, AnyRecord, CommandId, Config, Index, Lsn, Machine, Members, NodeId, Order,
    ProtocolType, ReadId, Recovered, Refusal, SnapshotRef, Time,
};
use synod_engine::{AppliedFile, recovered};
use synod_etcd_files::image;
use synod_kv::Store;
use synod_kv::op::Reply;
use synod_kv::salvage::{LostValue, without_lost_values};
use synod_kv::snapshot::FrozenStore;
use synod_kv::values::{Files, Options};
use synod_replica::{CompactionPolicy, Halt, Io, Limits, Opening, Packet, Piece, Replica, World};
use synod_wal::{Disk, Identity, Log, OnDamage, ReadableLog, RealDisk, Recovery};

use crate::config::{self, Invocation, Settings};
use crate::error::MemberError;
use crate::identity_file::Membership;
use crate::layout::{Paths, log_move};
use crate::node::decoding::Decoding;
use crate::node::machine::SharedMachine;
use crate::open::options_of;
use crate::salvage::{self, Entries};

/// A cluster of one commits its whole log in far fewer iterations than this, or never.
const TURNS_MAX: usize = 1_000_000;

/// The content of a data directory.
pub struct Holding {
    /// The member's id.
    pub member: NodeId,
    /// The cluster's id.
    pub cluster: u64,
    /// The replication protocol.
    pub protocol: &'static str,
    /// The number of voters, as last known to the member. After a salvage it includes learners.
    pub voters: usize,
    /// Whether a new cluster can be created from this state; false for protocols without a total
    /// order.
    pub founds_clusters: bool,
    /// The state with all entries known to be committed.
    pub decided: State,
    /// The state with the whole log, including entries that may not be committed. For an intact
    /// directory it equals `decided` if the protocol does not support a cluster of one.
    pub everything: State,
    /// The first damage that was found; the states are then a salvage.
    pub damage: Option<String>,
    /// What a salvage lacks, besides [single values](State::lost_values).
    pub losses: Vec<String>,
}

/// A state of the store.
#[derive(Clone)]
pub struct State {
    /// Its revision.
    pub revision: i64,
    /// The number of keys.
    pub keys: u64,
    /// The versions that a salvage has left out.
    pub lost_values: Vec<LostValue>,
    frozen: FrozenStore,
}

impl State {
    fn of(store: &Store) -> State {
        let revision = store.revision();
        let keys = store.keys_held() as u64;
        State { revision, keys, lost_values: Vec::new(), frozen: store.freeze() }
    }

    /// Freezes the store without the versions whose values cannot be read.
    fn salvaged(store: &Store) -> io::Result<State> {
        let (frozen, keys, lost_values) = without_lost_values(store)?;
        Ok(State { revision: store.revision(), keys: keys as u64, lost_values, frozen })
    }

    /// Writes a file as `snapshot save` does, from which `snapshot restore` creates a new cluster.
    ///
    /// # Errors
    /// If the file cannot be written.
    pub fn save(self, file: &Path) -> io::Result<()> {
        image::Image::of(self.frozen, 0).save(file)
    }
}

/// Reads the directory of a stopped member.
///
/// # Errors
/// If the directory has no member, is in use, or is damaged.
pub fn examine(data_dir: &Path) -> Result<Holding, MemberError> {
    read(data_dir, None, OnDamage::Refuse)
}

/// As [`examine`], for a member that may have run with `--wal-dir`. Checks every value, and
/// salvages damaged files, if the protocol has a total order.
///
/// # Errors
/// If the directory has no member or is in use, its log is missing and `wal_dir` is not given, or
/// for a failure that cannot be salvaged.
pub fn examine_or_salvage(data_dir: &Path, wal_dir: Option<&Path>) -> Result<Holding, MemberError> {
    read(data_dir, wal_dir, OnDamage::Salvage)
}

/// Reads a directory with the default settings of the protocol that its identity file names.
fn read(
    data_dir: &Path,
    wal_dir: Option<&Path>,
    on_damage: OnDamage,
) -> Result<Holding, MemberError> {
    let refuse = |why: String| MemberError::Founding(why);
    let Some(membership) = Membership::read(&Paths::to_examine(data_dir)?)? else {
        return Err(refuse(format!(
            "{} is not a member's data directory: it has no file member/identity",
            data_dir.display()
        )));
    };
    let flags = [
        format!("--data-dir={}", data_dir.display()),
        format!("--protocol={}", membership.protocol),
    ];
    let settings = match config::parse(&flags, std::iter::empty()) {
        Ok(Invocation::Run(values)) => Settings::from_values(&values, ""),
        Ok(_) => unreachable!("no flag asks for help"),
        Err(wrong) => Err(wrong),
    };
    let settings = settings.map_err(|wrong| refuse(wrong.to_string()))?;
    examine_files(&settings, membership, wal_dir, on_damage)
}

/// Reads the member's files as if they were intact. If they are not, salvages them where
/// `on_damage` and the protocol allow it.
fn examine_files(
    settings: &Settings,
    membership: Membership,
    wal_dir: Option<&Path>,
    on_damage: OnDamage,
) -> Result<Holding, MemberError> {
    let paths = &membership.paths;
    let log_dir = wal_dir.unwrap_or(&paths.log);
    // The log may be elsewhere, so only an explicit directory lets a salvage do without it.
    if wal_dir.is_none() && log_move::segments(log_dir)?.is_empty() {
        return Err(MemberError::LostLog(settings.data_dir.display().to_string()));
    }
    let disk: Arc<dyn Disk> = Arc::new(paths.disk(RealDisk::read_only(&paths.state)?, log_dir)?);
    // Without a limit, replayed values stay in memory, so nothing is written to the directory.
    let files =
        Files::open(disk.clone(), Options { unsealed_bytes_max: u64::MAX, ..Options::default() });
    let founders = membership.founding_members();
    let options = options_of(settings, &membership, &founders, Time::ZERO)?;
    let stopped = StoppedMember {
        protocol: settings.protocol.consensus,
        membership: &membership,
        identity: Identity { cluster: membership.cluster, node: membership.member },
        config: Config { id: membership.member, members: founders, seed: 1, options },
        files: files.map_err(failed)?,
        disk,
    };
    let intact = stopped.read_intact();
    if on_damage == OnDamage::Refuse || settings.protocol.properties().order != Order::Total {
        return intact;
    }
    // A replay need not read the value files, so its success does not show that they are intact.
    let damage = match intact {
        Ok(holding) => match holding.decided.frozen.verify_values() {
            Ok(()) => return Ok(holding),
            Err(error) => error.to_string(),
        },
        Err(error) => error.damage().ok_or(error)?,
    };
    stopped.salvage(damage)
}

fn failed(error: io::Error) -> MemberError {
    MemberError::Founding(error.to_string())
}

/// The files of a stopped member.
struct StoppedMember<'a> {
    protocol: &'static ProtocolType,
    membership: &'a Membership,
    identity: Identity,
    config: Config<AnyOptions>,
    disk: Arc<dyn Disk>,
    files: Arc<Files>,
}

impl StoppedMember<'_> {
    fn holding(&self, voters: usize, decided: State, everything: State) -> Holding {
        Holding {
            member: self.identity.node,
            cluster: self.identity.cluster,
            protocol: self.protocol.properties.name,
            voters,
            founds_clusters: self.protocol.properties.order == Order::Total,
            decided,
            everything,
            damage: None,
            losses: Vec::new(),
        }
    }

    /// Replays the log twice: up to the known commit index, and as a cluster of one. Fails at any
    /// damage that it meets.
    fn read_intact(&self) -> Result<Holding, MemberError> {
        let directory = &self.membership.paths.state;
        let (recovery, sequence) = Log::examine(self.disk.clone(), self.identity)?;
        if recovery.fresh {
            return Err(MemberError::LostLog(directory.display().to_string()));
        }
        let found = recovered(self.protocol, recovery, AppliedFile::read(directory, sequence))?;
        let state = |found, until| -> Result<(State, usize), Halt> {
            let mut replica = self.open(found)?;
            replay(&mut replica, until)?;
            Ok((State::of(&replica.machine().store.read()), replica.status().members.voters.len()))
        };
        let (decided, voters) = state(found.clone(), Opening::Alone)?;
        let everything =
            match self.protocol.alone(self.config.id, &self.config.members, &found.records) {
                Some(more) => {
                    let records = found.records.into_iter().chain(more).collect();
                    state(Recovered { records, ..found }, Opening::UpToDate)?.0
                }
                None => decided.clone(),
            };
        // The file `applied` records how far the log was synced, which reveals a truncated log.
        let lost = AppliedFile::synced_before(directory).saturating_sub(sequence);
        let mut losses = Vec::new();
        if lost > 0 {
            losses.push(format!("records at the end of the log: {lost}"));
        }
        Ok(Holding { losses, ..self.holding(voters, decided, everything) })
    }

    /// Builds the states from the readable parts of the snapshot and the log, and lists what is
    /// missing.
    fn salvage(&self, damage: String) -> Result<Holding, MemberError> {
        let directory = &self.membership.paths.state;
        let mut losses = Vec::new();
        let mut log =
            ReadableLog::read(&*self.disk, self.identity, AppliedFile::synced_before(directory))?;
        let mut store = salvage::snapshot_state(&self.disk, self.identity, &log, &mut losses)
            .map_err(failed)?;
        let is_log_complete = log.consistent == log.records.len() && !log.is_end_lost;
        if self.protocol.properties.is_repairable || is_log_complete {
            // `u64::MAX` accepts the file's index even if the records that it rests on are lost.
            log.applied = log.applied.max(AppliedFile::read(directory, u64::MAX));
        }
        let mut found = recovered(
            self.protocol,
            Recovery { records: log.records, ..Recovery::default() },
            log.applied,
        )?;
        let mut rest = self
            .protocol
            .repair
            .map(|protocol| Entries::of(&protocol, &found.records, log.snapshot, log.applied));
        if let Some(entries) = &mut rest {
            entries.apply_committed(&mut store, &mut losses);
        } else {
            // Only the protocol knows what its records mean, and it cannot skip one.
            let unused = found.records.drain(log.consistent..).count();
            if unused > 0 {
                losses.push(format!("readable records of the log after its first gap: {unused}"));
            }
            if log.consistent > 0 {
                let replayed = self.replay_on(&mut store, log.snapshot, found);
                if let Err(halt) = replayed {
                    losses.push(format!("the rest of the log: {halt}"));
                }
            }
        }
        let decided = State::salvaged(&store).map_err(failed)?;
        let has_applied_more = match rest {
            Some(entries) => entries.apply_rest(&mut store, &mut losses),
            None => false,
        };
        let everything = if has_applied_more {
            State::salvaged(&store).map_err(failed)?
        } else {
            decided.clone()
        };
        let holding = self.holding(self.membership.addresses().len(), decided, everything);
        Ok(Holding { damage: Some(damage), losses, ..holding })
    }

    /// Applies a log to a store that takes the place of its snapshot at `at`.
    fn replay_on(
        &self,
        store: &mut Store,
        at: Index,
        found: Recovered<AnyRecord>,
    ) -> Result<(), Halt> {
        // The real snapshot may be damaged. So the replica opens on an empty snapshot at the same
        // index, and borrows the salvaged store for the replay.
        let empty = || {
            SnapshotRef::in_memory(at, synod_core::Frozen::into_bytes(Store::new().freeze()).into())
        };
        let mut replica =
            self.open(Recovered { snapshot: (at > Index::ZERO).then(empty), ..found })?;
        std::mem::swap(store, &mut replica.machine().store.write());
        let replayed = replay(&mut replica, Opening::Alone);
        std::mem::swap(store, &mut replica.machine().store.write());
        replayed
    }

    fn open(&self, found: Recovered<AnyRecord>) -> Result<Replica<SharedMachine>, Halt> {
        let machine = SharedMachine::new(
            self.protocol.properties.order,
            self.config.id,
            self.files.clone(),
            Decoding::default(),
        );
        // The replica must not take snapshots, because `IsolatedWorld` never saves them.
        let never = CompactionPolicy { deliveries_min: u64::MAX, ..CompactionPolicy::default() };
        Replica::open(
            self.protocol,
            &self.config,
            Limits { compaction: never, ..Limits::default() },
            found,
            machine,
            || Time(1),
        )
    }
}

/// Drives a replica without peers, on a simulated clock. With `Opening::Alone`, it applies the
/// entries known to be committed. With `Opening::UpToDate`, it continues until the replica, as a
/// cluster of one, has committed its whole log.
fn replay(replica: &mut Replica<SharedMachine>, until: Opening) -> Result<(), Halt> {
    let mut now = Time(1);
    let mut nowhere = IsolatedWorld { written: Lsn::ZERO };
    for _ in 0..TURNS_MAX {
        replica.flush(now, &mut nowhere)?;
        // A deadline of zero means that the replica has more work right now.
        let has_more = replica.deadline() == Some(Time::ZERO);
        let has_reached_goal = until == Opening::Alone || replica.opening() == until;
        if !has_more && has_reached_goal {
            return Ok(());
        }
        replica.durable(now, nowhere.written);
        if !has_more {
            now = replica.deadline().map_or(now, |due| due.max(now));
            replica.tick(now);
        }
    }
    // An error would deny the operator the state that was reached, which may be the only copy.
    tracing::warn!("the replay of the log did not finish; the state may lack its last entries");
    Ok(())
}

/// The environment of an isolated replica: every write succeeds, and messages are dropped.
struct IsolatedWorld {
    written: Lsn,
}

impl<M: Machine<Reply = Reply>> Io<M> for IsolatedWorld {
    fn persist(&mut self, _: Vec<AnyRecord>, upto: Lsn) {
        self.written = upto;
    }

    fn checkpoint(&mut self, _: &SnapshotRef, _: Vec<AnyRecord>, upto: Lsn) {
        self.written = upto;
    }

    fn send(&mut self, _: NodeId, _: Packet) {}
    fn save(&mut self, _: Index, _: M::Frozen) {}
    fn stage(&mut self, _: Piece) {}
}

impl<M: Machine<Reply = Reply>> World<M> for IsolatedWorld {
    fn io(&mut self) -> &mut impl Io<M> {
        self
    }

    fn reply(&mut self, _: &synod_core::Command, _: Reply) {}
    fn refuse(&mut self, _: CommandId, _: Refusal) {}
    fn readable(&mut self, _: ReadId) {}
    fn unreadable(&mut self, _: ReadId, _: Refusal) {}
    fn declined(&mut self, _: Refusal) {}
    fn members(&mut self, _: Index, _: &Members) {}
}
