//! The node: its state, its inputs, and the order of a flush.

use bytes::Bytes;
use synod_core::Level;
use synod_core::Refusal;
use synod_core::space::Room;
use synod_core::{
    AnyOptions, AnyRecord, Change, Command, CommandId, Config, Described, Index, Managed as _,
    NodeId, ProtocolType, Recovered, Time,
};
use synod_replica::{Halt, Opening, Replica, World};

use crate::changes::Changes;
use crate::command_numbers::CommandNumbers;
use crate::gate::GatedCommands;
use crate::handover::Handover;
use crate::history::HistoryGuard;
use crate::leases::LeaseState;
use crate::liveness::Liveness;
use crate::mutants::Mutant;
use crate::outside::Outside;
use crate::pace::PaceWatch;
use crate::placement::Placement;
use crate::publishing::Publishing;
use crate::roster::Roster;
use crate::sessions::SessionRead;
use crate::space::SpaceWatch;
use crate::status::StatusTracker;
use crate::succession::Succession;
use crate::waiters::{Done, Reader, Waiters, Writer};
use crate::{Application, DiskEvent, Envelope, Failure, Host, KnownPeers, Report, Settings, Stop};

/// One member: a replica of a protocol and the state machine `M`, in the environment `H`.
pub struct Node<M: Application, H: Host<M>> {
    pub(crate) replica: Replica<M>,
    pub(crate) outside: Outside<H>,
    pub(crate) settings: Settings,
    pub(crate) roster: Roster,
    pub(crate) seen: StatusTracker,
    pub(crate) history: Option<Box<HistoryGuard>>,
    pub(crate) liveness: Liveness,
    pub(crate) placement: Placement,
    pub(crate) pace: PaceWatch,
    pub(crate) space: SpaceWatch,
    pub(crate) leasing: LeaseState,
    pub(crate) changes: Changes,
    pub(crate) succession: Succession,
    pub(crate) handover: Option<Handover<H::Waiter>>,
    pub(crate) publishing: Publishing,
    /// Whether this run has proposed the member's attributes.
    pub(crate) has_proposed_attributes: bool,
    pub(crate) reaching: Vec<SessionRead<H::Waiter>>,
    /// Reads that share the next barrier.
    pub(crate) readers: Vec<Reader<H::Waiter>>,
    pub(crate) gated: GatedCommands<H::Writer>,
    /// The earliest times for the next retry and the next tombstone.
    pub(crate) retry_at: Time,

    pub(crate) bury_at: Time,
    /// When this member stops because it was removed.
    pub(crate) leave_at: Option<Time>,
    /// Whether the replica has inputs that the last flush did not cover.
    pub(crate) is_flush_due: bool,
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
        if Mutant::FounderShortensTimeout.is_on() && config.members.voters.len() == 1 {
            let two_heartbeats = format!("{}us", 2 * settings.heartbeat.as_micros() + 2);
            protocol.set_option(&mut config.options, "election_timeout", &two_heartbeats);
            protocol.set_option(&mut config.options, "election_jitter", "0s");
        }
        let mut replica =
            Replica::open(protocol, &config, settings.limits, found, machine, &clock)?;
        // Under proof of work, competing histories and lost disks are part of the protocol.
        let run = settings.run.take().filter(|_| replica.protocol().settled().is_none());
        let history =
            run.map(|run| Box::new(HistoryGuard::new(run, clock() + settings.listen_at_start)));
        if history.is_some() {
            replica.pause();
        }
        // The seed differs between runs, so a late response to an earlier run matches no request.
        let waiters = Waiters::new(&settings, config.seed >> 1);
        let mut node = Node {
            replica,
            outside: Outside::new(host, waiters, CommandNumbers::after(settings.first_number)),
            roster: Roster::new(
                config.id,
                config.members,
                peers,
                &settings,
                protocol.properties.changes_members,
            ),
            seen: StatusTracker::default(),
            history,
            liveness: Liveness::default(),
            placement: Placement::default(),
            pace: PaceWatch::default(),
            space: SpaceWatch::default(),
            leasing: LeaseState::default(),
            changes: Changes::default(),
            succession: Succession::default(),
            handover: None,
            publishing: Publishing::new(&settings),
            has_proposed_attributes: false,
            reaching: Vec::new(),
            readers: Vec::new(),
            gated: GatedCommands::default(),
            retry_at: Time::ZERO,

            bury_at: Time::ZERO,
            leave_at: None,
            is_flush_due: true,
            has_background_work: false,
            settings,
        };

        node.observe(clock());
        Ok(node)
    }

    /// Proposes a client's command.
    pub fn propose(&mut self, now: Time, payload: Bytes, writer: H::Writer) {
        let room = self.space.status.room;
        if room > Room::Ample && !M::State::fits(&payload, room) {
            return self.outside.host.written(writer, payload.len(), Err(Failure::NoSpace));
        }
        let needed = M::State::level_needed(&payload);
        if needed > Level::UNANNOUNCED && self.with_state(|state| state.level_in_use()) < needed {
            return self.propose_when_known(payload, writer);
        }
        self.propose_now(now, payload, writer);
    }

    pub(crate) fn propose_now(&mut self, now: Time, payload: Bytes, writer: H::Writer) {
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
        // A member in repair cannot lead or vote, so its requests and claims are no sign of life.
        if !matches!(
            envelope,
            Envelope::Packet(synod_replica::Packet::Repair(_)) | Envelope::Claim(_)
        ) {
            self.on_heard(now, from);
        }
        match envelope {
            Envelope::Service(_) => {}
            Envelope::Claim(claim) => self.on_claim(now, from, *claim),
            Envelope::Lease(message) => self.on_lease_message(now, from, *message),
            Envelope::Beat(beat) => self.on_beat(now, from, beat),
            Envelope::Packet(packet) => self.replica.receive(now, from, packet),
            Envelope::Request(number, request) => self.on_request(now, from, number, request),
            Envelope::Reply(number, reply) => self.on_reply(number, reply),
        }
    }

    /// Processes the end of a job of the disk.
    pub fn disk(&mut self, now: Time, event: DiskEvent) {
        match event {
            DiskEvent::Durable(upto) => self.replica.durable(now, upto),
            DiskEvent::Checkpointed(at, upto) => self.replica.checkpointed(now, at, upto),
            DiskEvent::LogFull => self.seen.is_log_full = true,
            DiskEvent::LogHasRoom => self.seen.is_log_full = false,
            DiskEvent::Saved(snapshot) => self.replica.saved(now, snapshot),
            DiskEvent::SaveFailed => self.replica.save_failed(),
            DiskEvent::Staged(from, transfer, upto) => self.replica.staged(from, transfer, upto),
            DiskEvent::Installed(from, transfer, snapshot) => {
                self.outside.has_new_members = true;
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

    /// Replaces the log and the snapshot by new files, from memory: for damage that was found in
    /// them.
    pub fn rewrite_files(&mut self) {
        self.replica.want_snapshot();
        // A snapshot is named after its position, so the state must move on.
        self.submit_anywhere(M::State::encode(synod_core::NodeCommand::Noop));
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
    }

    /// Passes all effects of the inputs so far to the host.
    ///
    /// # Errors
    /// If the member must stop; only [`Node::stop`] may follow.
    pub fn flush(&mut self, now: Time) -> Result<(), Stop> {
        self.history_stop()?;
        self.note_time(now);
        self.check_peers(now);
        self.flush_renewals(now);
        if self.replica.take_snapshot_damage() {
            self.rewrite_files();
        }
        self.is_flush_due = false;
        if !self.readers.is_empty() {
            let barrier = self.outside.waiters.add_barrier(now, std::mem::take(&mut self.readers));
            self.replica.read(barrier);
        }
        self.replica.flush(now, &mut self.outside)?;
        if std::mem::take(&mut self.outside.has_forgotten_command) {
            self.on_forgotten_command();
            self.history_stop()?;
        }
        let budget = self.settings.background_budget;
        self.has_background_work = self.with_state(|state| state.background_work(now, budget));
        self.watch_space(now);
        self.observe_if_due(now);
        for done in self.outside.waiters.take_done() {
            match done {
                Done::ChangeStep(number, outcome) => self.changes.on_step(number, outcome),
                Done::ChangeForwarded(outcome) => self.on_forwarded_change(outcome),
                Done::PublishBarrier(outcome) => self.on_publish_barrier(now, outcome),
                Done::Publish(outcome) => self.on_published(now, outcome),
                Done::GateBarrier(number, outcome) => self.on_gate_barrier(now, number, outcome),
                Done::FirstMarkBarrier(number, outcome) => {
                    self.on_first_mark_barrier(number, outcome)
                }
                Done::RequestBarrier(number) => self.route(now, number),
                Done::NoticeBarrier(number, outcome) => {
                    self.on_notice_barrier(now, number, outcome)
                }
                Done::Renewals(number, outcome) => self.on_renewals(now, number, outcome),
                Done::InheritanceBarrier(end) => {
                    _ = self.seen.inherited.take_if(|known| *known == end)
                }
            }
        }
        self.settle_history(now);
        self.settle_handover(now);
        self.settle_changes(now);
        self.settle_succession(now);
        self.settle_reaching(now);
        self.publish_if_due(now);
        self.retry(now);
        let seen = &self.seen;
        let timeout = self.settings.election_timeout;
        self.outside
            .waiters
            .expire(now, &mut self.outside.host, |since| seen.cause(since, timeout));
        self.is_flush_due |= !self.readers.is_empty() || self.outside.waiters.has_done();
        if self.settings.replaces_itself
            && !Mutant::RepairWaitsForEver.is_on()
            && let Some(obstacle) = self.replica.avoidable_obstacle()
        {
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
            self.space.check_at,
            self.lease_deadline(),
            self.notice_deadline(),
            self.liveness_deadline(),
            self.observation_deadline(),
            self.retry_deadline(),
            self.changes_deadline(),
            self.succession_deadline(),
            self.reaching_deadline(),
            self.outside.waiters.deadline(),
            self.handover.as_ref().map(|handover| handover.deadline),
            self.publishing_deadline(),
            self.leave_at,
            self.history.as_ref().map(|guard| guard.deadline()),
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
            || self.seen.status.is_disk_stalled
            || self.history.as_ref().is_some_and(|guard| guard.awaits_disk())
    }

    /// Whether clients may be served: the state is no older than before the restart.
    pub fn is_open(&self) -> bool {
        self.replica.opening() != Opening::Closed
    }

    /// Whether no client waits for a command or a read barrier.
    pub fn is_idle(&self) -> bool {
        self.outside.waiters.is_empty()
    }

    /// Whether the only waiting client waits for a read barrier.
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
        self.sync_witnessed();
        let Outside { mut host, mut waiters, .. } = self.outside;
        waiters.add_barrier(Time::ZERO, self.readers);
        waiters.stop(&mut host);
        self.gated.stop(&mut host);
        let reaching = self.reaching.into_iter().map(|one| one.waiter);
        for waiter in reaching.chain(self.handover.and_then(|handover| handover.waiter)) {
            host.released(waiter, Err(Failure::Stopped));
        }
        host
    }

    pub(crate) fn id(&self) -> NodeId {
        self.replica.id()
    }

    pub(crate) fn with_state<R>(&mut self, work: impl FnOnce(&mut M::State) -> R) -> R {
        self.replica.machine_mut().with_state(work)
    }

    /// An ID for a command, unique across restarts.
    fn next_id(&mut self) -> CommandId {
        CommandId { origin: self.id(), number: self.outside.numbers.take_next() }
    }

    pub(crate) fn submit(&mut self, command: Command) {
        let id = command.id;
        assert!(
            id.origin == self.id() && self.outside.numbers.is_taken(id.number),
            "a member proposes only commands of its present run: {id:?}"
        );
        self.outside.host.report(Report::Proposed(&command));
        // A command that is held back can be retried anywhere; one that was sent to a lost leader
        // cannot. Under PBFT it goes to all members, and only that makes them follow this one into
        // the next view.
        if self.liveness.is_isolated
            || self.replica.properties().peers_are_honest
                && self.liveness.suspects_leader
                && self.seen.status.coordinator.is_none()
        {
            World::<M>::refuse(&mut self.outside, id, Refusal::NoLeader);
        } else if let Err(reason) = self.replica.submit(command) {
            self.outside.refuse_at_once(id, reason);
        }
    }

    /// Proposes a command of the node itself that is valid under any leader. Nobody waits for it.
    pub(crate) fn submit_anywhere(&mut self, payload: Bytes) {
        let id = self.next_id();
        self.submit(Command { id, payload });
    }

    /// Proposes a command of the node itself. If it leads, the command is ordered only while it
    /// still does, because the command rests on what the leader knows.
    pub(crate) fn submit_own(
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
        let submitted = match self.leads() {
            true => self.replica.submit_as_leader(command),
            false => self.replica.submit(command),
        };
        if let Err(reason) = submitted {
            self.outside.refuse_at_once(id, reason);
        }
        id
    }
}
