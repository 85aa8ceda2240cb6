//! The node: its state, its inputs, and the order of a flush.
//!
//! Only the files of this directory can touch the replica and the host.
//!
//! | file | what |
//! |---|---|
//! | `parts` | builds the view for a part, and performs its effects |
//! | `history`, `liveness`, `leases`, `peers`, `witness` | which part is called when |
//! | `observation` | reads the protocol's status, and notifies the parts |
//! | `outside` | passes the replica's effects to the host and to waiting clients |
//! | `requests` | routes requests to the coordinator, and retries |
//! | `changes`, `handover`, `gate`, `sessions`, `publishing`, `space` | one procedure each, with state that is private to its file |

mod changes;
mod gate;
mod handover;
mod history;
mod leases;
mod liveness;
mod observation;
mod outside;
mod parts;
mod peers;
mod publishing;
mod requests;
mod sessions;
mod space;
mod witness;

use bytes::Bytes;
use synod_core::space::Room;
use synod_core::{
    AnyOptions, AnyRecord, Change, Command, CommandId, Config, Index, Level, Managed as _,
    NodeCommand, NodeId, Properties, ProtocolType, Recovered, Refusal, Time, mutant,
};
use synod_replica::{Halt, Opening, Packet, Replica, World};

use self::changes::ChangeQueue;
use self::gate::GatedCommands;
use self::handover::Handover;
use self::observation::Observation;
use self::outside::Outside;
use self::parts::Parts;
use self::publishing::Publication;
pub use self::sessions::Place;
use self::sessions::SessionReads;
use self::space::SpaceWatch;
use crate::command_numbers::CommandNumbers;
use crate::disk_watch::DiskWatch;
use crate::effects::Effects;
use crate::history::HistoryGuard;
use crate::machine_watch::MachineWatch;
use crate::mutants::{Mutant, shorten_timeout};
use crate::roster::Roster;
use crate::waiters::{BarrierPurpose, Completion, Reader, Waiters, Writer};
use crate::{Application, DiskEvent, Envelope, Failure, Host, KnownPeers, Report, Settings, Stop};

/// One member: a replica of a protocol and the state machine `M`, in the environment `H`.
pub struct Node<M: Application, H: Host<M>> {
    replica: Replica<M>,
    /// The host and the waiting clients, which receive the replica's effects.
    outside: Outside<H>,

    protocol: &'static Properties,
    settings: Settings,
    roster: Roster,
    observation: Observation,
    disk: DiskWatch,
    machines: MachineWatch,

    parts: Parts,
    /// The buffer for a part's effects. It is empty between calls, and kept for its capacity.
    effects: Effects,

    changes: ChangeQueue,
    handover: Option<Handover<H::Waiter>>,
    gated: GatedCommands<H::Writer>,
    session_reads: SessionReads<H::Waiter>,
    publication: Publication,
    space: SpaceWatch,

    /// The reads that share the next barrier.
    readers: Vec<Reader<H::Waiter>>,
    /// The earliest time for the next retry of what waits for a coordinator.
    retry_at: Time,
    /// The earliest time to look for removed members that lack a tombstone.
    tombstones_at: Time,
    /// When this member stops because it was removed.
    leave_at: Option<Time>,
    /// Whether the replica has inputs that the last flush did not cover.
    is_flush_due: bool,
    has_background_work: bool,
}

impl<M: Application, H: Host<M>> Node<M, H> {
    /// Opens a node with the state from its disk. `config.members` are the founders of the cluster.
    /// The machine is restored from the snapshot first, which may take long; `clock` is read after
    /// that.
    ///
    /// # Errors
    /// If the machine cannot read the snapshot.
    pub fn open(
        protocol: &'static ProtocolType,
        mut config: Config<AnyOptions>,
        mut settings: Settings,
        peers: KnownPeers,
        found: Recovered<AnyRecord>,
        machine: M,
        host: H,
        clock: impl Fn() -> Time,
    ) -> Result<Self, Halt> {
        mutant!(FounderShortensTimeout => shorten_timeout(protocol, &mut config, &settings));
        let mut replica =
            Replica::open(protocol, &config, settings.limits, found, machine, &clock)?;
        // Under proof of work, competing histories and lost disks are part of the protocol.
        let has_one_history = replica.protocol().settled().is_none();
        let run = settings.run.take();
        let mut history = None;
        if has_one_history && let Some(run) = run {
            history = Some(Box::new(HistoryGuard::new(run, clock(), &settings)));
            replica.pause();
        }
        // Request numbers start from the seed, which differs between runs, so a late response to an
        // earlier run matches no request. Halving it leaves room to count without overflow.
        let waiters = Waiters::new(&settings, config.seed >> 1);
        let protocol = &protocol.properties;
        let mut node = Node {
            replica,
            outside: Outside::new(host, waiters, CommandNumbers::after(settings.first_number)),
            protocol,
            roster: Roster::new(
                config.id,
                config.members,
                peers,
                &settings,
                protocol.changes_members,
            ),
            observation: Observation::default(),
            disk: DiskWatch::default(),
            machines: MachineWatch::default(),
            parts: Parts { history, ..Parts::default() },
            effects: Effects::new(),
            changes: ChangeQueue::default(),
            handover: None,
            gated: GatedCommands::default(),
            session_reads: SessionReads::new(),
            publication: Publication::new(&settings),
            space: SpaceWatch::default(),
            readers: Vec::new(),
            retry_at: Time::ZERO,
            tombstones_at: Time::ZERO,
            leave_at: None,
            is_flush_due: true,
            has_background_work: false,
            settings,
        };
        node.observe(clock());
        // This schedules the next report. A deadline of zero would ask for flushes without a tick.
        node.report_progress(clock());
        Ok(node)
    }

    /// Proposes a client's command. `writer` gets the outcome through `Callers::written`.
    pub fn propose(&mut self, now: Time, payload: Bytes, writer: H::Writer) {
        let room = self.space.room();
        if room > Room::Ample && !M::State::fits(&payload, room) {
            self.outside.host.written(writer, payload.len(), Err(Failure::NoSpace));
            return;
        }
        let needed = M::State::level_needed(&payload);
        let is_first_of_its_level =
            needed > Level::UNANNOUNCED && self.with_state(|state| state.level_in_use()) < needed;
        if is_first_of_its_level {
            self.propose_when_known(payload, writer);
        } else {
            self.propose_now(now, payload, writer);
        }
    }

    /// Proposes a client's command that has passed the checks of disk space and feature level.
    fn propose_now(&mut self, now: Time, payload: Bytes, writer: H::Writer) {
        let id = self.next_id();
        self.outside.waiters.add_command(now, id.number, payload.clone(), Writer::Client(writer));
        self.submit(Command { id, payload });
    }

    /// Waits until the store has every write that any member acknowledged before. All reads before
    /// a flush share one barrier.
    pub fn read(&mut self, waiter: H::Waiter) {
        self.readers.push(Reader::Client(waiter));
    }

    /// Processes a message from an admitted peer.
    pub fn receive(&mut self, now: Time, from: NodeId, envelope: Envelope) {
        self.note_time(now);
        if !self.accepts(from, &envelope) {
            return;
        }
        // A member in repair still sends these three kinds, but cannot lead or vote. So they are no
        // sign of life.
        if !matches!(
            envelope,
            Envelope::Packet(Packet::Repair(_)) | Envelope::Claim(_) | Envelope::Progress(_)
        ) {
            self.drive(now, |parts, view, out| parts.liveness.on_heard(view, from, out));
        }
        match envelope {
            Envelope::Service(_) => {}
            Envelope::Progress(progress) => self.machines.on_report(now, from, progress),
            Envelope::Claim(claim) => {
                self.drive_history(now, |guard, view, out| guard.on_claim(view, from, *claim, out));
            }
            Envelope::Lease(message) => {
                self.drive(now, |parts, view, out| {
                    parts.leases.on_message(view, from, *message, out)
                });
            }
            Envelope::Beat(beat) => {
                self.drive(now, |parts, view, out| parts.liveness.on_beat(view, from, beat, out));
            }
            Envelope::Witness(note, proof) => self.on_witness_note(now, from, *note, proof),
            Envelope::Packet(packet) => {
                if matches!(packet, Packet::Repair(_)) {
                    self.prepare_for_repair_message(now);
                }
                self.replica.receive(now, from, packet);
            }
            Envelope::Request(number, request) => self.on_request(now, from, number, request),
            Envelope::Reply(number, reply) => self.on_reply(number, reply),
        }
    }

    /// Processes the end of a job of the disk.
    pub fn disk(&mut self, now: Time, event: DiskEvent) {
        match event {
            DiskEvent::Durable(upto) => self.replica.durable(now, upto),
            DiskEvent::Checkpointed(at, upto) => self.replica.checkpointed(now, at, upto),
            DiskEvent::LogFull => self.disk.set_full(true),
            DiskEvent::LogHasRoom => self.disk.set_full(false),
            DiskEvent::Saved(snapshot) => self.replica.saved(now, snapshot),
            DiskEvent::SaveFailed => self.replica.save_failed(),
            DiskEvent::Staged(from, transfer, upto) => self.replica.staged(from, transfer, upto),
            DiskEvent::Installed(from, transfer, snapshot) => {
                self.outside.needs_status = true;
                self.replica.installed(now, from, transfer, snapshot);
            }
            DiskEvent::StageFailed(from, transfer) => self.replica.stage_failed(from, transfer),
        }
    }

    /// Asks for a snapshot of what is applied, unless there is one; returns that position.
    pub fn take_snapshot(&mut self) -> Index {
        let applied = self.replica.applied();
        if self.replica.snapshot().is_none_or(|newest| newest.at < applied) {
            self.replica.want_snapshot();
        }
        applied
    }

    /// Replaces the log and the snapshot by new files that are written from memory. That repairs
    /// damage in the old files, and lets their disk space be freed.
    pub fn rewrite_files(&mut self) {
        self.replica.want_snapshot();
        self.is_flush_due = true;
        // A snapshot is named after its position, so the state must move on.
        self.submit_anywhere(M::State::encode(NodeCommand::Noop));
    }

    /// Gives the protocol any number of changes at once, without a check: for tests of the protocol
    /// itself.
    pub fn reconfigure_unchecked(&mut self, now: Time, changes: Vec<Change>) {
        self.replica.reconfigure(now, changes);
    }

    /// Does what is due by the clock: expires leases, and lets the protocol time out. Harmless if
    /// early.
    pub fn tick(&mut self, now: Time) {
        self.note_time(now);
        self.expire_leases(now);
        self.replica.tick(now);
        self.report_progress(now);
    }

    /// Passes all effects of the inputs so far to the host.
    ///
    /// # Errors
    /// If the member must stop; only [`Node::stop`] may follow.
    pub fn flush(&mut self, now: Time) -> Result<(), Stop> {
        // A member that must stop sends nothing more.
        self.check_history_stop()?;

        // First come the steps that give the replica input, so that this flush covers it.
        self.note_time(now);
        self.check_peers(now);
        self.flush_renewals(now);
        self.flush_replica(now)?;

        // Then the node looks at what the replica has done.
        let budget = self.settings.background_budget;
        self.has_background_work = self.with_state(|state| state.background_work(now, budget));
        self.watch_space(now);
        self.observe_machine();
        self.observe_if_due(now);
        for completion in self.outside.waiters.take_completions() {
            self.on_completion(now, completion);
        }

        // Last, each task takes its next step. Its input for the replica needs another flush.
        if self.replica.take_snapshot_damage() {
            self.rewrite_files();
            self.hand_over_after_damage(now);
        }
        self.settle_history(now);
        self.settle_witness(now);
        self.settle_handover(now);
        self.settle_changes(now);
        self.drive(now, |parts, view, out| parts.succession.settle(view, &parts.liveness, out));
        self.settle_session_reads(now);
        self.publish_if_due(now);
        self.retry(now);
        let cause = |since| self.observation.cause(since, self.settings.election_timeout);
        self.outside.waiters.expire(now, &mut self.outside.host, cause);
        self.is_flush_due |= !self.readers.is_empty() || self.outside.waiters.has_completions();
        self.check_may_continue(now)
    }

    /// Starts one barrier for all new reads, and lets the replica send, write and apply.
    fn flush_replica(&mut self, now: Time) -> Result<(), Stop> {
        self.is_flush_due = false;
        if !self.readers.is_empty() {
            let barrier = self.outside.waiters.add_barrier(now, std::mem::take(&mut self.readers));
            self.replica.read(barrier);
        }
        self.replica.flush(now, &mut self.outside)?;
        if self.outside.has_forgotten_command {
            self.outside.has_forgotten_command = false;
            self.drive(now, |parts, view, out| {
                HistoryGuard::on_forgotten_command(parts.history.as_deref_mut(), view, out);
            });
            self.check_history_stop()?;
        }
        Ok(())
    }

    /// Passes the outcome of one of the node's own waits to the task that began it.
    fn on_completion(&mut self, now: Time, completion: Completion) {
        match completion {
            Completion::ChangeStep(number, outcome) => self.changes.on_step(number, outcome),
            Completion::Publish(outcome) => self.on_published(now, outcome),
            Completion::Renewals(number, outcome) => self.drive(now, |parts, view, out| {
                parts.leases.on_command_ended(view, number, outcome.is_ok(), out);
            }),
            Completion::Barrier(purpose, outcome) => self.on_barrier(now, purpose, outcome),
        }
    }

    /// Continues the task that has started a read barrier.
    fn on_barrier(&mut self, now: Time, purpose: BarrierPurpose, outcome: Result<(), Failure>) {
        let has_passed = outcome.is_ok();
        match purpose {
            BarrierPurpose::Publish => self.on_publish_barrier(now, outcome),
            BarrierPurpose::Gate(number) => self.on_gate_barrier(now, number, outcome),
            BarrierPurpose::Notice(number) => self.drive(now, |parts, view, out| {
                parts.leases.on_notice_barrier(view, number, has_passed, out);
            }),
            // The remaining tasks have nothing to do after a failure.
            _ if !has_passed => {}
            BarrierPurpose::Request(number) => self.route(now, number),
            BarrierPurpose::Inheritance(end) => self.parts.leases.on_inheritance_barrier(end),
            BarrierPurpose::FirstMark(number) => {
                self.drive_history(now, |guard, view, out| {
                    guard.on_first_mark_barrier(view, number, out)
                });
            }
        }
    }

    /// Stops a member that was removed, or whose blocked repair a replacement can end.
    fn check_may_continue(&mut self, now: Time) -> Result<(), Stop> {
        let can_be_replaced = self.settings.replaces_itself;
        mutant!(RepairWaitsForEver => let can_be_replaced = false);
        if can_be_replaced && let Some(obstacle) = self.replica.avoidable_obstacle() {
            return Err(Stop::RepairBlocked(obstacle));
        }
        if self.leave_at.is_some_and(|at| at <= now) { Err(Stop::Removed) } else { Ok(()) }
    }

    /// When [`Node::tick`] and [`Node::flush`] are due at the latest; [`Time::ZERO`] if at once.
    pub fn deadline(&mut self) -> Option<Time> {
        if self.is_flush_due {
            return Some(Time::ZERO);
        }
        let deadlines = [
            self.replica.deadline(),
            self.parts_deadline(),
            self.space.deadline(),
            self.machines.deadline(),
            self.observation_deadline(),
            self.retry_deadline(),
            self.changes.deadline(&self.settings),
            self.session_reads.deadline(),
            self.outside.waiters.deadline(),
            self.handover.as_ref().map(Handover::deadline),
            self.publishing_deadline(),
            self.leave_at,
        ];
        deadlines.into_iter().flatten().min()
    }

    /// Whether watchers lag or the store has memory to free: each flush does a part, so the next
    /// should come soon.
    pub fn has_background_work(&self) -> bool {
        self.has_background_work
    }

    /// Whether [`DiskEvent::Durable`] is urgent; otherwise it may wait until the next input.
    pub fn awaits_disk(&self) -> bool {
        self.replica.awaits_disk()
            || self.status().is_disk_stalled
            || self.parts.history.as_ref().is_some_and(|guard| guard.awaits_disk())
    }

    /// Whether clients may be served: the state is no older than before the restart.
    pub fn is_open(&self) -> bool {
        self.replica.opening() != Opening::Closed
    }

    /// Whether neither a client nor the node itself waits for a command or a read barrier.
    pub fn is_idle(&self) -> bool {
        self.outside.waiters.is_empty()
    }

    /// Whether exactly one reader waits for a read barrier, and nobody waits for a command. A host
    /// may then poll instead of sleeping, to answer sooner.
    pub fn has_one_reader(&self) -> bool {
        self.outside.waiters.is_one_read()
    }

    /// The replica, for its state.
    pub fn replica(&self) -> &Replica<M> {
        &self.replica
    }

    /// The state machine, to change what is not replicated.
    pub fn machine_mut(&mut self) -> &mut M {
        self.replica.machine_mut()
    }

    /// The host.
    pub fn host(&self) -> &H {
        &self.outside.host
    }

    /// The host.
    pub fn host_mut(&mut self) -> &mut H {
        &mut self.outside.host
    }

    /// Fails all waiting clients, and returns the host.
    pub fn stop(mut self) -> H {
        let Outside { mut host, mut waiters, .. } = self.outside;
        if let Some(guard) = &mut self.parts.history {
            let write = guard.sync_records();
            if let Some(write) = write {
                host.record(write);
            }
        }
        waiters.add_barrier(Time::ZERO, self.readers);
        waiters.stop(&mut host);
        self.gated.stop(&mut host);
        self.session_reads.stop(&mut host);
        if let Some(handover) = self.handover {
            handover.fail(Failure::Stopped, &mut host);
        }
        host
    }

    fn id(&self) -> NodeId {
        self.replica.id()
    }

    fn with_state<R>(&mut self, work: impl FnOnce(&mut M::State) -> R) -> R {
        self.replica.machine_mut().with_state(work)
    }

    /// An ID for a command, unique across restarts.
    fn next_id(&mut self) -> CommandId {
        CommandId { origin: self.id(), number: self.outside.numbers.take_next() }
    }

    /// Gives a command to the replica, or refuses it for now if no leader could get it.
    fn submit(&mut self, command: Command) {
        let id = command.id;
        assert!(
            id.origin == self.id() && self.outside.numbers.is_taken(id.number),
            "a member proposes only commands of its present run: {id:?}"
        );
        self.outside.host.report(Report::Proposed(&command));
        // A command that is held back can safely be retried. A command that was sent to a lost
        // leader cannot, because it may still be committed. PBFT is the exception: it sends the
        // command to all members, and only that makes them follow this member into the next view.
        let liveness = &self.parts.liveness;
        let awaits_new_leader = self.protocol.peers_are_honest
            && liveness.suspects_leader()
            && self.status().coordinator.is_none();
        if liveness.is_isolated() || awaits_new_leader {
            World::<M>::refuse(&mut self.outside, id, Refusal::NoLeader);
        } else if let Err(reason) = self.replica.submit(command) {
            self.outside.refuse_at_once(id, reason);
        }
    }

    /// Proposes a command of the node itself that is valid under any leader. Nobody waits for it.
    fn submit_anywhere(&mut self, payload: Bytes) {
        let id = self.next_id();
        self.submit(Command { id, payload });
    }

    /// Proposes a command of the node itself. If it leads, the command is ordered only while it
    /// still does, because the command rests on what the leader knows.
    fn submit_own(
        &mut self,
        now: Time,
        payload: Bytes,
        writer: Option<Writer<H::Writer>>,
    ) -> CommandId {
        let command = Command { id: self.next_id(), payload };
        let id = command.id;
        if let Some(writer) = writer {
            self.outside.waiters.add_command(now, id.number, command.payload.clone(), writer);
        }
        self.outside.host.report(Report::Proposed(&command));
        let submitted = if self.leads() {
            self.replica.submit_as_leader(command)
        } else {
            self.replica.submit(command)
        };
        if let Err(reason) = submitted {
            self.outside.refuse_at_once(id, reason);
        }
        id
    }
}
