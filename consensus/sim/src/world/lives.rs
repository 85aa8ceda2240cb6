//! The lives of a replica: it starts from what its disk holds, crashes, or stops permanently.
//!
//! Each start is also a check of durability. The simulator remembers what the previous process had
//! synced and promised, and compares that with what recovery finds.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use synod_core::{Config, Level, MemberAttributes, Members, NodeId, Time};
use synod_node::{DirectoryState, Exclusion, RunError, Settings, StartedRun, first_command_number};
use synod_replica::{CompactionPolicy, Halt, Limits, TransferLimits};

use super::node::{End, Health, Member, Process};
use super::outside::Effects;
use super::storage::{AppliedNote, DurableLog, Storage};
use super::{Event, FrozenOf, World, words};
use crate::client::Ended;
use crate::disk::Loss;
use crate::faults::FaultKind;
use crate::machine::{Auditable as _, Audited};
use crate::oracle::ledger::Judging;
use crate::subject::{Start, Subject};
use crate::trace::{FaultDuration, TraceKind};

/// The size of a log's first segment. It is small, so that logs often start new segments.
pub(super) const SEGMENT_BYTES: u64 = 16 << 10;

/// The padding of each snapshot in runs with limited bandwidth, so that its transfer takes time.
pub(super) const BALLAST_BYTES: u64 = 16 << 10;
/// The size of a snapshot's chunks in runs with limited bandwidth.
const NARROW_CHUNK_BYTES: usize = 2 << 10;

/// The number of versions that lagging watchers catch up with in each flush.
const BACKGROUND_BUDGET: usize = 8;

impl<S: Subject> World<S> {
    /// The server's settings, in proportion to the run's timing and with limits that runs often
    /// reach.
    fn settings(&self, id: NodeId) -> Settings {
        let plan = &self.plan;
        let node = &self.nodes[id.0 as usize - 1];
        let (heartbeat, election_timeout) =
            plan.timing().unwrap_or((plan.election / 20, plan.election));
        let mut transfer = TransferLimits { patience: plan.election, ..TransferLimits::default() };
        if plan.faults.has(FaultKind::Bandwidth) {
            transfer.chunk_bytes = NARROW_CHUNK_BYTES;
        }
        let attributes = || MemberAttributes {
            name: String::new(),
            client_urls: node.urls(),
            peer_urls: node.urls(),
        };
        Settings {
            request_timeout: plan.patience.max(plan.answer * 4),
            waits_for_leader: plan.waits_for_leader,
            detection: plan.detection,
            leader_priority: u64::from(plan.preferred.contains(&id)),
            promotes_learners: plan.is_automatic && plan.faults.has(FaultKind::Members),
            scales: plan.is_automatic && !plan.replaces_wiped(),
            status_interval: Duration::ZERO,
            steady_after: self.steady_after(),
            background_budget: BACKGROUND_BUDGET,
            level: node.level,
            witness: self.witness_setting(id),
            // Publishing attributes takes a command, which would distort the counts of experiments
            // with fixed members.
            attributes: plan.changes_members().then(attributes),
            first_number: node.commands,
            replaces_itself: node.replaces_itself,
            listen_at_start: heartbeat * 3 / 2,
            // Rarer than in the server, to save events.
            compare_interval: heartbeat * 5,
            limits: Limits {
                applies_max: plan.applies_max,
                compaction: CompactionPolicy::every(plan.snapshot_every),
                unsynced_bytes_max: plan.unsynced_bytes_max,
                transfer,
                ..Limits::default()
            },
            ..Settings::timed(heartbeat, election_timeout)
        }
    }

    /// Starts a process from the machine's disk, unless one runs or the machine must stay down.
    pub(super) fn start(&mut self, id: NodeId) {
        let now = self.now;
        let seed = self.rng.next_u64();
        let judging = self.ledger.judging();
        let members = Members::of((1..=self.plan.nodes).map(NodeId));
        let config = Config { id, members, seed, options: self.plan.options.clone() };
        let mut settings = self.settings(id);
        let ballast = if self.plan.faults.has(FaultKind::Bandwidth) { BALLAST_BYTES } else { 0 };
        let node = &mut self.nodes[id.0 as usize - 1];
        if node.running.is_some() || node.held_down || node.health != Health::Fine {
            return;
        }
        // The machine was reverted with its memory, and the process has ended before it noticed
        // that. Its peers may not recognize the directory as an older copy, so the operator undoes
        // the revert.
        if node.revert.is_some() {
            self.mount_own(id);
            return;
        }
        let Some(state) = self.decide_start(id) else { return };
        if state == DirectoryState::Forced
            && let Err(error) = self.force_log(id, &config.members)
        {
            self.disk_failed(id, &error);
            return;
        }

        let node = &mut self.nodes[id.0 as usize - 1];
        node.life += 1;
        // A wiped disk has lost the member's identity, too.
        let has_identity = node.has_run && (node.is_decayed || !node.disk.files().is_empty());
        let on_damage = synod_wal::OnDamage::among(
            if has_identity { node.known.addresses.len() } else { 0 },
            self.plan.properties(),
        );
        let found = match Storage::<FrozenOf<S>>::open(
            self.plan.family.protocol(),
            &node.disk,
            id,
            SEGMENT_BYTES,
            node.noted,
            on_damage,
        ) {
            Ok(found) => found,
            Err(synod_wal::LogError::NoSpace { .. }) => {
                let again = now + self.plan.election / 4;
                self.events.push(again, Event::Start { node: id });
                return;
            }
            Err(error) => {
                self.disk_failed(id, &error);
                return;
            }
        };
        if found.fresh && node.has_run {
            // The server does the same if its directory is empty although the cluster knows the
            // member.
            self.stop(
                id,
                "the disk is empty, but this member has run before: it must be added again",
            );
            return;
        }
        if node.disk.died_at().is_some() {
            self.disk_failed_with(id, "the power is off");
            return;
        }

        if self.compares_histories {
            settings.run =
                match StartedRun::begin(&node.disk, state, &found.recovered.condition, seed) {
                    Ok(run) => Some(run),
                    Err(RunError::Io { source, .. })
                        if source.kind() == std::io::ErrorKind::StorageFull =>
                    {
                        self.events.push(now + self.plan.election / 4, Event::Start { node: id });
                        return;
                    }
                    Err(RunError::Excluded(Exclusion::Removed(_))) => {
                        self.depart(id);
                        return;
                    }
                    Err(RunError::Excluded(why)) => {
                        self.stop_for_directory(id, &why.into());
                        return;
                    }
                    Err(error) => {
                        self.disk_failed_with(id, &error.to_string());
                        return;
                    }
                };
        }
        if let (DirectoryState::Forced, Some(run)) = (state, &mut settings.run) {
            let dropped = node.known.addresses.keys().copied().filter(|peer| *peer != id);
            if let Err(error) = run.record_forced(&node.disk, dropped.collect()) {
                self.disk_failed_with(id, &error.to_string());
                return;
            }
        }
        // An older directory must not reuse command numbers, so runs with accidents choose them as
        // the server does. Other runs count upwards, which makes traces easier to read.
        if self.plan.has_accidents() {
            node.first_number = first_command_number(
                node.first_number,
                now.since(Time::ZERO).as_millis() as u64 + 1,
                seed,
            );
            node.commands = node.first_number;
            settings.first_number = node.first_number;
        }
        node.has_run = true;

        // The note beside the log proves how far the log was synced. Recovery must not accept a
        // shorter log.
        if found.storage.sequence < node.noted.sequence {
            let found = found.storage.sequence;
            let synced = node.noted.sequence;
            let what = format!(
                "{id:?} starts from a log that ends before record {found}, and had synced up to {synced}"
            );
            self.report_violation(("durability", what));
            return;
        }
        let found_kept = found.storage.kept();
        let kept = node.kept.expected(found.storage.sequence, found_kept.records);
        let is_damaged =
            matches!(found.recovered.condition, synod_core::repair::Condition::Damaged(_));
        if !is_damaged {
            node.mounted.on_intact_start(found.storage.sequence);
        }
        // Synced records may be missing only if recovery reports damage. The counts are comparable
        // only above the same snapshot.
        let is_comparable = kept.snapshot == found_kept.snapshot;
        if !is_damaged && is_comparable && found_kept.records < kept.records {
            self.judge_missing_records(id, kept, found_kept.records);
            return;
        }
        node.kept = found_kept;

        // The process sees only its machine's clock, which may differ from the simulator's time.
        let now_own = node.clock.shows(now);
        let records = found.recovered.records.len();
        let from = found.recovered.snapshot.as_ref().map(|snapshot| snapshot.at);
        let known = found.recovered.applied;
        let start = Start { node: id, seed, is_older: node.level < Level::CURRENT };
        let mut machine = Audited::new(self.subject.machine(start));
        if let Err(error) = S::attach(
            &mut machine.inner,
            Arc::new(node.disk.clone()),
            self.plan.properties().peers_are_honest,
        ) {
            self.disk_failed_with(id, &error.to_string());
            return;
        }
        if let Some(name) = machine.inner.member_name() {
            settings.attributes =
                Some(MemberAttributes { name, client_urls: node.urls(), peer_urls: node.urls() });
        }
        machine.ballast = ballast;
        machine.seen = (judging == Judging::Sets).then(BTreeSet::new);
        let peers = node.known.clone();
        let host = Effects::default();
        let member = match Member::<S>::open(
            self.plan.family.protocol(),
            config,
            settings,
            peers,
            found.recovered,
            machine,
            host,
            || now_own,
        ) {
            Ok(member) => member,
            Err(halt) => {
                self.halted(id, &halt);
                return;
            }
        };

        let replica = member.replica();
        let forgot = node
            .promised
            .iter()
            .find_map(|promised| self.plan.family.forgot(promised, replica.protocol()));
        let is_repairing = replica.repair_status().is_some();
        // Injected damage counts as repaired once the replica starts without needing a repair.
        node.is_decayed &= is_repairing;
        // Corruption can destroy a promise. A replica in repair is checked when the repair ends.
        if !node.harmed
            && !is_repairing
            && let Some(what) = forgot
        {
            self.report_violation((
                "durability",
                format!("{id:?} has forgotten a promise: {what}"),
            ));
            return;
        }

        let (role, term) = self.plan.family.role_and_term(replica.protocol());
        node.left = None;
        node.running = Some(Process {
            member,
            connections: BTreeMap::new(),
            storage: found.storage,
            wake_at: None,
            spins: 0,
            role,
            term,
            mark_due: false,
            waits_for_room: false,
            known,
            is_open: false,
        });
        self.counts.starts += 1;
        self.counts.torn += u64::from(found.torn);
        self.recorder.note(now, Some(id), || {
            let torn = if found.torn { ", a torn batch dropped" } else { "" };
            TraceKind::Started(match from {
                Some(at) => format!("starts from a snapshot at {at:?} and {records} records{torn}"),
                None => format!("starts from {records} records{torn}"),
            })
        });
        self.recorder.note(now, Some(id), || TraceKind::Stands { role: format!("{role:?}"), term });
        if self.plan.liars.contains(&id) && self.node(id).life == 1 {
            let lasts = FaultDuration::Until(Time(u64::MAX));
            self.record_fault(Some(id), FaultKind::Byzantine, lasts, || "lies".to_owned());
        }
        self.judge_state(id);
        self.let_dial(id);
        self.flush(id);
        self.compare_with_before(id);
    }

    /// Judges a recovery that has found only `recovered` of the records of `kept` and reports no
    /// damage. That is a violation, unless the injected corruption cannot be detected.
    fn judge_missing_records(&mut self, id: NodeId, kept: DurableLog, recovered: usize) {
        let node = self.node(id);
        let confirmed = kept.records;
        // How many records can be missing without a trace? A flipped bit can hide only the last
        // batch. A lost sector may hold several small batches: all after the log's last mark. A
        // second lost sector may have held the mark that proves earlier batches.
        let undecidable = match node.sectors_lost {
            0 if node.harmed => kept.last,
            0 => 0,
            1 => kept.unmarked,
            _ => confirmed,
        };
        if confirmed - recovered <= undecidable {
            // Corruption of the very last batch looks like an unfinished write, and nothing on
            // one disk tells them apart. The replica cannot know that it must stop; the
            // simulator does, and treats it as lost.
            self.stop(
                id,
                "the last batch is damaged, and looks like a write that had not finished",
            );
            return;
        }
        self.report_violation((
                "durability",
                format!("{id:?} finds {recovered} records where its log had confirmed {confirmed}, and does not say so"),
            ));
    }

    /// Handles a member whose state machine cannot follow its log: it is upgraded, restarted or
    /// stopped, depending on the cause.
    pub(super) fn halted(&mut self, id: NodeId, halt: &Halt) {
        self.poll_subject();
        let node = self.node(id);
        let error = halt.to_string();
        let is_unknown = match halt {
            Halt::UnknownCommand { .. } => true,
            Halt::Unreadable { .. } => false,
            Halt::Restore { source, .. } => source.kind() == std::io::ErrorKind::Unsupported,
        };
        if is_unknown && node.level < Level::CURRENT {
            self.stop_as_older(id, &error);
        } else {
            self.disk_failed_with(id, &error);
        }
    }

    /// For protocols without a total order: checks that a restarted replica has everything that it
    /// ever showed to a client.
    pub(super) fn compare_with_before(&mut self, id: NodeId) {
        let node = &self.nodes[id.0 as usize - 1];
        let Some(vector) = self.vector_of(id) else { return };
        // Corruption or a wrong directory loses state through no fault of the replica.
        if node.harmed || !self.is_judged(id) {
            return;
        }
        if !vector.dominates(&node.shown) {
            let what = format!("{id:?} is back with {vector:?}, and had shown {:?}", node.shown);
            self.report_violation(("durability", what));
        }
    }

    /// Handles an error of the log, as `disk_failed_with` does.
    pub(super) fn disk_failed(&mut self, id: NodeId, error: &synod_wal::LogError) {
        self.disk_failed_with(id, &error.to_string());
    }

    /// Handles a failed disk operation, according to its cause:
    ///
    /// - After a planned power failure at a disk call, the machine crashes and restarts.
    /// - After an injected disk error, the process stops and is restarted.
    /// - Otherwise the member stops permanently, which is a violation unless its disk was
    ///   corrupted.
    pub(super) fn disk_failed_with(&mut self, id: NodeId, error: &str) {
        let node = self.node(id);
        if let Some(site) = node.disk.died_at() {
            let End { loss, down } = node.end;
            self.recorder
                .note(self.now, Some(id), || TraceKind::Fault(format!("loses its power {site}")));
            self.crash(id, Some(loss), down);
            return;
        }
        if node.failing {
            let mut down = node.end.down;
            if self.operator.is_some() {
                // An operator does not restart a process that fails repeatedly right away.
                down = down.max(Duration::from_secs(60));
            }
            self.counts.stopped += 1;
            self.recorder.note(self.now, Some(id), || TraceKind::Fault(format!("stops: {error}")));
            self.crash(id, Some(Loss::Everything), down);
            let node = self.node(id);
            node.failing = node.disk.is_failing();
            return;
        }
        self.stop(id, error);
    }

    /// Stops a replica permanently, with a specific error. That is a violation unless its disk was
    /// corrupted.
    pub(super) fn stop(&mut self, id: NodeId, error: &str) {
        let harmed = self.node(id).harmed;
        self.counts.stopped += 1;
        self.recorder
            .note(self.now, Some(id), || TraceKind::Fault(format!("stops permanently: {error}")));
        self.crash(id, Some(Loss::Nothing), Duration::ZERO);
        self.node(id).health = Health::Dead(error.to_owned());
        if !harmed {
            self.report_violation(("no stop without a cause", format!("{id:?} stops: {error}")));
        }
    }

    /// Ends a machine's process. With a `loss`, the machine also loses power. The process restarts
    /// after `down`; if that is zero, no restart is scheduled.
    pub(super) fn crash(&mut self, id: NodeId, loss: Option<Loss>, down: Duration) {
        let now = self.now;
        self.examine_committed(id);
        self.remember_candidacy(id);
        let node = self.node(id);
        // The note of the applied position is never synced, so a power failure loses it.
        node.noted = match (&node.running, loss) {
            (Some(running), None) => running.storage.noted(),
            (None, None) => node.noted,
            (_, Some(_)) => AppliedNote::default(),
        };
        let was_up = node.running.take().is_some();
        node.life += 1;
        node.starting = None;
        node.sends_left = None;
        node.paused_until = Time::ZERO;
        match loss {
            Some(loss) => node.disk.power_cut(loss),
            None => node.disk.process_ended(),
        }
        if was_up {
            self.close_all_to(id);
            self.clients.forgotten_by(id);
            self.recorder.note(now, Some(id), || {
                TraceKind::Down(match loss {
                    Some(loss) => format!("goes down, and loses {}", words::loss(loss)),
                    None => "goes down; its machine stays up".to_owned(),
                })
            });
        }
        for client in 0..self.clients.clients.len() {
            if self.clients.clients[client].node == id
                && self.clients.clients[client].open.is_some()
            {
                self.end_operation(client, Ended::Unknown);
            }
        }
        if down > Duration::ZERO {
            self.events.push(now + down, Event::Start { node: id });
        }
    }
}
