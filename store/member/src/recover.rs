//! Reads the state in a stopped member's data directory, for a cluster that has lost its majority.
//!
//! The serving code opens a replica on the directory's log and applies the entries known to be committed. If the protocol
//! supports a [cluster of one](Served::alone), it then continues as one, with a simulated disk and clock, and commits
//! the rest of its log. Other members may have committed those entries too, or others in their place. The directory itself
//! is not changed.

use std::io;
use std::path::Path;
use std::sync::Arc;

use synod_core::{
    CommandId, Config, Index, Lsn, Machine, Members, NodeId, Order, Protocol, ReadId, Recovered, Refusal,
    SnapshotRef, Time,
};
use synod_etcd_files::image;
use synod_front::values::Address;
use synod_kv::op::Reply;
use synod_kv::snapshot::FrozenStore;
use synod_kv::values::{Files, Options};
use synod_net::PeerSecurity;
use synod_replica::{CompactionPolicy, Io, Limits, Opening, Packet, Piece, Replica, World};
use synod_wal::{Identity, Log, RealDisk};

use crate::config::{self, Invocation, Settings};
use crate::error::MemberError;
use crate::identity_file::Membership;
use crate::layout::{Paths, log_move};
use crate::node::cluster_page;
use crate::node::decoding::Decoding;
use crate::node::machine::SharedMachine;
use crate::open::options_of;
use crate::protocol::{Job, Served};
use synod::engine::{AppliedFile, recovered};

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
    /// The number of voters, as last known to the member.
    pub voters: usize,
    /// Whether a new cluster can be created from a state of this protocol; false for protocols without a total order.
    pub founds_clusters: bool,
    /// The state with all entries known to be committed.
    pub decided: State,
    /// The state with the whole log; equal to `decided` if the protocol does not support a cluster of one.
    pub everything: State,
}

/// A state of the store.
pub struct State {
    /// Its revision.
    pub revision: i64,
    /// The number of keys.
    pub keys: u64,
    frozen: FrozenStore,
}

impl State {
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
    examine_with_log(data_dir, None)
}

/// As [`examine`], for a member that may have run with `--wal-dir`.
///
/// # Errors
/// As [`examine`].
pub fn examine_with_log(data_dir: &Path, wal_dir: Option<&Path>) -> Result<Holding, MemberError> {
    let refuse = |why: String| MemberError::Founding(why);
    let Some(membership) = Membership::read(&Paths::to_examine(data_dir)?)? else {
        return Err(refuse(format!(
            "{} is not a member's data directory: it has no file member/identity",
            data_dir.display()
        )));
    };
    let flags = [format!("--data-dir={}", data_dir.display()), format!("--protocol={}", membership.protocol)];
    let settings = match config::parse(&flags, std::iter::empty()) {
        Ok(Invocation::Run(values)) => Settings::from_values(&values, ""),
        Ok(_) => unreachable!("no flag asks for help"),
        Err(wrong) => Err(wrong),
    };
    let settings = settings.map_err(|wrong| refuse(wrong.to_string()))?;
    settings.protocol.run(ExamineJob { settings: &settings, membership, wal_dir })
}

/// Reads the files of this member.
struct ExamineJob<'a> {
    settings: &'a Settings,
    membership: Membership,
    wal_dir: Option<&'a Path>,
}

impl Job for ExamineJob<'_> {
    type Output = Result<Holding, MemberError>;

    fn run<P: Served>(self) -> Self::Output {
        let ExamineJob { settings, membership, wal_dir } = self;
        let paths = &membership.paths;
        let log_dir = wal_dir.unwrap_or(&paths.log);
        if log_move::segments(log_dir)?.is_empty() {
            return Err(MemberError::LostLog(settings.data_dir.display().to_string()));
        }
        let disk = Arc::new(paths.disk(RealDisk::open(&paths.state)?, log_dir)?);
        // Nothing is sealed, so the directory stays as it is.
        let files = Files::open(disk.clone(), Options { unsealed_bytes_max: u64::MAX, ..Options::default() });
        let files = files.map_err(|error| MemberError::Founding(error.to_string()))?;
        let identity = Identity { cluster: membership.cluster, node: membership.member };
        let (recovery, sequence) = Log::examine(disk, identity)?;
        if recovery.fresh {
            return Err(MemberError::LostLog(settings.data_dir.display().to_string()));
        }
        let found = recovered::<P>(recovery, AppliedFile::read(&paths.state, sequence))?;
        let founders = membership.founding_members();
        let options = options_of::<P>(settings, &membership, &founders, Time::ZERO)?;
        let config = Config { id: membership.member, members: founders, seed: 1, options };
        let alone = P::alone(config.id, &config.members, &found.records);
        let (decided, members) = replay::<P>(&config, &files, found.clone(), Opening::Alone)?;
        let everything = match alone {
            Some(more) => {
                let records = found.records.into_iter().chain(more).collect();
                replay::<P>(&config, &files, Recovered { records, ..found }, Opening::UpToDate)?.0
            }
            None => State { frozen: decided.frozen.clone(), ..decided },
        };
        Ok(Holding {
            member: membership.member,
            cluster: membership.cluster,
            protocol: P::NAME,
            voters: members.voters.len(),
            founds_clusters: P::ORDER == Order::Total,
            decided,
            everything,
        })
    }
}

/// `--force-new-cluster`: the member continues as a cluster of one, with its whole log.
///
/// # Errors
/// If another member still runs, or the protocol does not support it.
pub(crate) async fn go_on_alone<P: Served>(
    settings: &Settings,
    membership: &Membership,
    log: &mut Log,
    found: &mut Recovered<P::Record>,
) -> Result<(), MemberError> {
    if !settings.force_new_cluster || found.records.is_empty() {
        return Ok(());
    }
    let refuse = |why: String| Err(MemberError::Founding(format!("--force-new-cluster: {why}")));
    let Some(more) = P::alone(membership.member, &membership.founding_members(), &found.records) else {
        return refuse(format!(
            "--protocol={} does not let a member continue alone; save its data with `synod recover {} \
             --save FILE`, then create a new cluster with `synod snapshot restore`",
            P::NAME,
            settings.data_dir.display()
        ));
    };
    if more.is_empty() {
        tracing::warn!("--force-new-cluster: this member is already the only one; remove the flag");
        return Ok(());
    }
    let others = membership.addresses().into_iter().filter(|(id, _)| *id != membership.member);
    let others: Vec<Address> = others.flat_map(|(_, urls)| urls).collect();
    if let Some(address) =
        cluster_page::anybody_of(membership.cluster, &others, &PeerSecurity::dialling(&settings.tls.peers))
            .await
    {
        return refuse(format!(
            "another member of this cluster is running at {address} and would continue without this one: \
             stop the others permanently first, or start without this flag"
        ));
    }
    for record in &more {
        log.append(record)?;
    }
    log.sync()?;
    found.records.extend(more);
    tracing::warn!(
        "--force-new-cluster: this member continues alone with every entry in its log; wipe the other \
         members before adding them again, and remove the flag"
    );
    Ok(())
}

/// Opens a replica on this disk and applies the entries known to be committed; or more, until the replica is up to
/// date.
fn replay<P: Served>(
    config: &Config<P::Options>,
    files: &Arc<Files>,
    found: Recovered<P::Record>,
    until: Opening,
) -> Result<(State, Members), MemberError> {
    let machine = SharedMachine::new(P::ORDER, config.id, files.clone(), Decoding::default());
    let store = machine.store.clone();
    // Snapshots would not be saved.
    let never = CompactionPolicy { deliveries_min: u64::MAX, ..CompactionPolicy::default() };
    let limits = Limits { compaction: never, ..Limits::default() };
    let mut now = Time(1);
    let mut replica = Replica::<P, _>::open(config, limits, found, machine, || now)?;
    let mut nowhere = IsolatedWorld { written: Lsn::ZERO };
    for _ in 0..TURNS_MAX {
        replica.flush(now, &mut nowhere)?;
        let has_more = replica.deadline() == Some(Time::ZERO);
        if !has_more && (until == Opening::Alone || replica.opening() == until) {
            break;
        }
        replica.durable(now, nowhere.written);
        if !has_more {
            now = replica.deadline().map_or(now, |due| due.max(now));
            replica.tick(now);
        }
    }
    let store = store.read();
    let state = State { revision: store.revision(), keys: store.keys_held() as u64, frozen: store.freeze() };
    Ok((state, replica.status().members))
}

/// The environment of an isolated replica: every write succeeds, and messages are dropped.
struct IsolatedWorld {
    written: Lsn,
}

impl<P: Protocol, M: Machine<Reply = Reply>> Io<P, M> for IsolatedWorld {
    fn persist(&mut self, records: &mut Vec<P::Record>, upto: Lsn) {
        records.clear();
        self.written = upto;
    }

    fn checkpoint(&mut self, _: &SnapshotRef, _: Vec<P::Record>, upto: Lsn) {
        self.written = upto;
    }

    fn send(&mut self, _: NodeId, _: Packet<P::Message>) {}
    fn save(&mut self, _: Index, _: M::Frozen) {}
    fn stage(&mut self, _: Piece) {}
}

impl<P: Protocol, M: Machine<Reply = Reply>> World<P, M> for IsolatedWorld {
    fn io(&mut self) -> &mut impl Io<P, M> {
        self
    }

    fn reply(&mut self, _: CommandId, _: Reply) {}
    fn refuse(&mut self, _: CommandId, _: Refusal) {}
    fn readable(&mut self, _: ReadId) {}
    fn unreadable(&mut self, _: ReadId, _: Refusal) {}
    fn declined(&mut self, _: Refusal) {}
    fn members(&mut self, _: Index, _: &Members) {}
}
