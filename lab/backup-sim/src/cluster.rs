//! A model of a cluster: one committed log, which connected members apply at once.
//!
//! A member that is cut off applies nothing, but still reaches the bucket, and may believe that it
//! is the leader.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use synod_backup::host::Source;
use synod_backup::{Backup, Error, Options, Timestamp};
use synod_core::{Audience, Command, CommandId, Index, Machine as _, Managed, NodeCommand, NodeId};
use synod_kv::Store;
use synod_kv::op::Op;
use tokio::sync::{Notify, watch};

use crate::bucket::{Bucket, Link, Quality};
use crate::scheduler::{Machine, Scheduler};

/// A committed batch, and the state after it.
#[derive(Clone)]
pub(crate) struct Commit {
    commands: Vec<Command>,
    pub(crate) time: Timestamp,
    pub(crate) revision: u64,
    pub(crate) digest: u64,
}

/// What a member loses when it restarts.
pub(crate) struct Process {
    pub(crate) store: RefCell<Store>,
    pub(crate) backup: Backup,
    pub(crate) is_leader: watch::Sender<bool>,
}

pub(crate) struct Member {
    pub(crate) machine: Arc<Machine>,
    pub(crate) link: Arc<Link>,
    /// The options with which the member starts next.
    pub(crate) options: RefCell<Options>,
    pub(crate) is_connected: Cell<bool>,
    process: RefCell<Option<Rc<Process>>>,
    /// Stops the uploader when its process is killed or replaced.
    changed: Notify,
}

impl Member {
    pub(crate) fn process(&self) -> Option<Rc<Process>> {
        self.process.borrow().clone()
    }

    pub(crate) fn kill(&self) {
        self.process.take();
        self.changed.notify_one();
    }
}

pub(crate) struct Cluster {
    scheduler: Arc<Scheduler>,
    pub(crate) members: Vec<Member>,
    /// The batch with index `i` is at `i - 1`.
    pub(crate) log: RefCell<Vec<Commit>>,
    pub(crate) leader: Cell<usize>,
    journal_bytes: usize,
}

impl Cluster {
    /// Creates a cluster in which no member runs yet.
    pub(crate) fn new(
        bucket: &Arc<Mutex<Bucket>>,
        size: usize,
        options: &Options,
        journal_bytes: usize,
    ) -> Cluster {
        let scheduler = bucket.lock().machine.scheduler.clone();
        let member = |_| Member {
            machine: Machine::new(&scheduler),
            link: Link::new(&scheduler, bucket, Quality::Good),
            options: RefCell::new(options.clone()),
            is_connected: Cell::new(true),
            process: RefCell::default(),
            changed: Notify::new(),
        };
        Cluster {
            members: (0..size).map(member).collect(),
            scheduler,
            log: RefCell::default(),
            leader: Cell::new(0),
            journal_bytes,
        }
    }

    /// Runs the members' uploaders, and never returns.
    pub(crate) async fn run(&self) {
        let supervise = async |member: &Member| {
            loop {
                let (_stop, stopping) = watch::channel(false);
                let uploading = async {
                    let Some(process) = &member.process() else {
                        return std::future::pending().await;
                    };
                    synod_backup::upload(
                        &process.backup,
                        &UploaderSource { cluster: self, member, process },
                        stopping,
                    )
                    .await;
                };
                tokio::select! { biased; () = member.changed.notified() => {}, () = uploading => {} }
            }
        };
        let tasks: futures_util::stream::FuturesUnordered<_> =
            self.members.iter().map(supervise).collect();
        futures_util::StreamExt::collect::<()>(tasks).await;
    }

    /// Starts a member again from a snapshot of the first `snapshot` batches; it replays the rest.
    pub(crate) fn start(&self, number: usize, snapshot: usize) {
        let member = &self.members[number];
        let mut store = Store::new();
        for (index, commit) in (1..).zip(&self.log.borrow()[..snapshot]) {
            for command in &commit.commands {
                drop(store.apply(Index(index), command, Audience::None));
            }
        }
        let options = member.options.borrow().clone();
        let backup = Backup::new(
            options,
            Ok(member.link.clone()),
            member.machine.clone(),
            &store,
            self.journal_bytes,
        );
        member.kill();
        let process =
            Process { store: RefCell::new(store), backup, is_leader: watch::Sender::new(false) };
        member.process.replace(Some(Rc::new(process)));
        member.is_connected.set(true);
        self.replicate();
    }

    /// Makes a running member the leader.
    pub(crate) fn elect(&self, number: usize) {
        self.leader.set(number);
        self.members[number].is_connected.set(true);
        let mark = self.scheduler.rng.lock().next_u64();
        self.commit([Store::encode(NodeCommand::Mark(mark))]);
    }

    pub(crate) fn leader(&self) -> Rc<Process> {
        self.members[self.leader.get()].process().expect("the leader runs")
    }

    pub(crate) fn revision(&self) -> u64 {
        self.log.borrow().last().map_or(1, |commit| commit.revision)
    }

    /// Appends and applies a batch. The leader's state after it is recorded for the oracle.
    pub(crate) fn commit(&self, payloads: impl IntoIterator<Item = Bytes>) {
        let id = || CommandId { origin: NodeId(1), number: self.scheduler.rng.lock().next_u64() };
        let commands = payloads.into_iter().map(|payload| Command { id: id(), payload }).collect();
        self.log.borrow_mut().push(Commit {
            commands,
            time: self.scheduler.true_time(),
            revision: 0,
            digest: 0,
        });
        self.replicate();
        let leader = self.leader();
        let mut log = self.log.borrow_mut();
        let store = leader.store.borrow();
        let last = log.last_mut().expect("it was just added");
        last.revision = store.revision().unsigned_abs();
        last.digest = store.digest();
    }

    /// Frees the commands of the last batch, in a run without restarts.
    pub(crate) fn forget_commands(&self) {
        self.log.borrow_mut().last_mut().expect("a batch").commands = Vec::new();
    }

    /// Connected members learn who the leader is, and catch up.
    pub(crate) fn replicate(&self) {
        for (number, member) in self.members.iter().enumerate() {
            if !member.is_connected.get() {
                continue;
            }
            let Some(process) = member.process() else { continue };
            let is_leader = number == self.leader.get();
            process
                .is_leader
                .send_if_modified(|was| std::mem::replace(was, is_leader) != is_leader);
            let mut store = process.store.borrow_mut();
            let journal = &process.backup.journal;
            while let Some(commit) = self.log.borrow().get(store.applied().0 as usize) {
                let at = store.applied().next();
                for command in &commit.commands {
                    drop(journal.apply(&mut store, at, command, Audience::None));
                }
                while store.scrub(1 << 16) {}
                journal.end_batch(&store);
            }
        }
    }
}

/// A process as its uploader sees it.
struct UploaderSource<'a> {
    cluster: &'a Cluster,
    member: &'a Member,
    process: &'a Process,
}

impl Source for UploaderSource<'_> {
    fn cluster(&self) -> u64 {
        1
    }

    async fn elected(&self) {
        drop(self.process.is_leader.subscribe().wait_for(|is_leader| *is_leader).await);
    }

    async fn deposed(&self) {
        drop(self.process.is_leader.subscribe().wait_for(|is_leader| !*is_leader).await);
    }

    async fn barrier(&self) -> Result<(), Error> {
        let delay_ms = if self.member.is_connected.get() { 2 } else { 3000 };
        self.cluster.scheduler.sleep_ms(delay_ms).await;
        // The member may have been cut off or reconnected meanwhile.
        if !self.member.is_connected.get() {
            return Err(Error::Other("no quorum".to_owned()));
        }
        Ok(())
    }

    async fn commit(&self, op: Op) -> Result<(), Error> {
        // A deposed leader forwards it, possibly late.
        self.barrier().await?;
        self.cluster.commit([op.payload()]);
        Ok(())
    }

    fn read<T>(&self, work: impl FnOnce(&Store) -> T) -> T {
        work(&self.process.store.borrow())
    }

    async fn between_batches<T>(&self, work: impl FnOnce(&Store) -> T) -> Result<T, Error> {
        self.cluster.scheduler.sleep_ms(self.cluster.scheduler.below(50)).await;
        Ok(self.read(work))
    }
}
