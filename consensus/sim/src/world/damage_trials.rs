//! The trial of combined damage, in a cluster that has recovered from all other faults.
//!
//! It damages the files of all voters at once: values, headers, whole files of values, and a log or
//! a snapshot. Around that, each run draws some of these: a compaction, so that only snapshots need
//! some files; transactions that compare the damaged values; a member that needs a transfer;
//! restarts; and a nearly full volume. A pair has its witness.
//!
//! Each revision has a *keeper*, a running voter whose copy of its values is spared. So every value
//! has an intact copy, and the cluster must heal by itself within [`HEALING_ELECTIONS_MAX`].

use std::collections::BTreeMap;

use synod_core::{Machine as _, NodeId, Rng, Time};

use super::decay::{files, spoil};
use super::{LIVENESS_ELECTIONS_MAX, World};
use crate::faults::FaultKind;
use crate::oracle::ledger::Judging;
use crate::own_files::FilePart;
use crate::subject::{SpaceCommand, Subject};
use crate::trace::FaultDuration;

const HEALS: &str = "a cluster with an intact copy of each value heals by itself";

/// A cluster must heal within so many election timeouts after the last command of the trial, unless
/// it has [many files](World::repair_elections).
const HEALING_ELECTIONS_MAX: u32 = 2 * LIVENESS_ELECTIONS_MAX;
/// The number of keys that the trial writes, and the size of each value.
const KEYS: u64 = 36;
const VALUE_BYTES: u64 = 400;

/// The start of the scrub, while nothing is damaged yet.
const NEVER: Time = Time(u64::MAX);

/// What each voter suffers in one trial.
struct Roles {
    /// The voters that run while the damage happens.
    keepers: Vec<NodeId>,
    /// The number of consecutive revisions that have the same keeper.
    stripe: i64,
    /// A voter that is down, and misses writes.
    lagging: Option<NodeId>,
    /// A keeper whose data volume is nearly full.
    crowded: Option<NodeId>,
    /// The keepers that restart after the damage.
    restarted: Vec<NodeId>,
}

impl Roles {
    /// Whether a member is the keeper of a value in this part of its files.
    fn must_spare(&self, id: NodeId, part: &FilePart) -> bool {
        let keeper =
            |revision| self.keepers[(revision / self.stripe) as usize % self.keepers.len()];
        part.revisions.clone().any(|revision| keeper(revision) == id)
    }
}

impl<S: Subject> World<S> {
    /// Whether this run ends with the trial. All voters must be in `core`, the replicas that the
    /// liveness phase has healed.
    pub(super) fn has_damage_trial(&mut self, core: &[NodeId]) -> bool {
        let voters = self.voters();
        self.plan.faults.has(FaultKind::CombinedDamage)
            && self.ledger.judging() == Judging::Places
            && voters.len() > 1
            && voters.iter().all(|id| core.contains(id) && self.is_open(*id))
            && voters.iter().all(|id| self.own_files(*id).is_some())
    }

    /// Runs the trial. Returns `None` if it has failed, or cannot run.
    pub(super) fn run_damage_trial(&mut self) -> Option<()> {
        if self.plan.witness_delay.is_some() {
            self.form_pair()?;
        }
        self.note_trial("files are damaged on all voters");
        let mut rng = self.rng.fork();
        self.subject.expect_damage();
        let voters = self.voters();
        for id in (1..=self.nodes.len() as u64).map(NodeId) {
            self.command_at_leader(SpaceCommand::Disarm(id), NEVER);
        }
        for key in 0..KEYS {
            self.command_at_leader(SpaceCommand::Put(key, VALUE_BYTES), NEVER);
        }
        self.take_snapshots(&voters);
        let is_settled = self.voters() == voters && voters.iter().all(|id| self.is_open(*id));
        if !is_settled || self.violation.is_some() {
            return None;
        }
        let roles = self.draw_roles(&voters, &mut rng);
        let in_snapshots: Vec<_> = voters.iter().map(|id| self.parts_of(*id)).collect();

        if let Some(lagging) = roles.lagging {
            self.take_down(lagging);
            self.run_for(self.plan.election * 4);
        }
        if rng.chance(0.6) {
            self.drop_keys(0, KEYS / 3, NEVER);
        }
        if let Some(crowded) = roles.crowded {
            // A lagging member needs a new snapshot, which may hold one more unsealed value than
            // the last. No repair helps a volume that is too small for that snapshot.
            let growth = if roles.lagging.is_some() { VALUE_BYTES } else { 0 };
            self.limit_free_space(crowded, growth + rng.below(6 * VALUE_BYTES)).ok()?;
        }
        for (id, in_snapshot) in voters.iter().zip(in_snapshots) {
            self.damage_files(*id, in_snapshot, &roles, &mut rng);
        }
        // Until the scrub begins, only reads find the damage.
        let scrub_at = self.now + self.plan.election * rng.below(3) as u32 * 4;
        self.disturb(&roles, scrub_at, &mut rng)?;
        self.expect_healing(scrub_at, Self::obstacle_to_health)?;
        self.counts.repaired += 1;
        Some(())
    }

    fn take_snapshots(&mut self, members: &[NodeId]) {
        for id in members {
            self.with_member(*id, |member, _| member.rewrite_files());
        }
        self.run_for(self.plan.election);
    }

    fn draw_roles(&mut self, voters: &[NodeId], rng: &mut Rng) -> Roles {
        let mut keepers = voters.to_vec();
        keepers.rotate_left(rng.below(voters.len() as u64) as usize);
        let can_lose_one = self.plan.witness_delay.is_some() || voters.len() > 2;
        let lagging = keepers.pop_if(|_| can_lose_one && rng.chance(0.4));
        // With limited bandwidth the simulator pads snapshots, and the state machine reserves no
        // space for that padding.
        let may_crowd = !self.plan.faults.has(FaultKind::Bandwidth) && rng.chance(0.4);
        let crowded = keepers.iter().copied().find(|id| may_crowd && self.usage(*id).is_ok());
        let restarts = |id: &NodeId| Some(*id) != crowded && rng.chance(0.3);
        let restarted = keepers.iter().copied().filter(restarts).collect();
        Roles { keepers, stripe: 1 << rng.below(5), lagging, crowded, restarted }
    }

    fn parts_of(&mut self, id: NodeId) -> Vec<FilePart> {
        self.own_files(id).map(|own| own.parts(None)).unwrap_or_default()
    }

    /// Damages a voter's files. `in_snapshot` are the parts that it had at its last snapshot.
    fn damage_files(
        &mut self,
        id: NodeId,
        in_snapshot: Vec<FilePart>,
        roles: &Roles,
        rng: &mut Rng,
    ) {
        let disk = self.disk(id).clone();
        let is_restarted = roles.restarted.contains(&id);
        let in_state = self.parts_of(id);
        // A repair of the state ends with a snapshot, which would hide damage that only the last
        // snapshot has.
        let spares_state = rng.chance(0.25);
        // Each part, and whether it is spared. A running state does not need the parts that only a
        // snapshot names, but a restart does.
        let mut by_file: BTreeMap<String, Vec<(FilePart, bool)>> = BTreeMap::new();
        // The revisions of a part change when the part before it is dropped.
        let is_in_state = |part: &FilePart| {
            in_state.iter().any(|own| own.file == part.file && own.range == part.range)
        };
        let earlier = in_snapshot.into_iter().filter(|part| !is_in_state(part));
        for part in earlier.chain(in_state.clone()) {
            let is_needed = is_restarted || is_in_state(&part);
            let is_spared = is_needed && (spares_state || roles.must_spare(id, &part));
            by_file.entry(part.file.clone()).or_default().push((part, is_spared));
        }
        let share = [0.05, 0.3, 1.0][rng.below(3) as usize];
        for file in files(&disk, "values-") {
            let parts = by_file.remove(&file.0).unwrap_or_default();
            let is_expendable = !parts.is_empty() && parts.iter().all(|(_, is_spared)| !is_spared);
            if is_expendable && rng.chance(share / 3.0) {
                spoil(&disk, &file, rng);
                continue;
            }
            if !spares_state && rng.chance(share / 10.0) {
                disk.make_unreadable(&file.0, 0);
            }
            for (part, is_spared) in parts {
                if !is_spared && rng.chance(share) {
                    part.damage(&disk, rng);
                }
            }
        }
        // A restart with a damaged log or snapshot would lose the values that are only there.
        // A member stops if its new snapshot is deleted just before its log refers to it.
        let is_idle =
            self.node(id).running.as_ref().is_none_or(|running| running.storage.is_idle());
        if !is_restarted && rng.chance(0.3) && is_idle {
            if Some(id) == roles.lagging || rng.chance(0.5) {
                for file in files(&disk, "snapshot-") {
                    spoil(&disk, &file, rng);
                }
            } else {
                self.decay_while_running(id, rng);
            }
        }
        self.node(id).is_decayed = true;
        self.record_fault(Some(id), FaultKind::CombinedDamage, FaultDuration::AMoment, || {
            "its files are damaged".to_owned()
        });
    }

    /// Compares values, restarts members and compacts, before or during the repairs.
    fn disturb(&mut self, roles: &Roles, scrub_at: Time, rng: &mut Rng) -> Option<()> {
        let mut down: Vec<NodeId> = roles.restarted.iter().copied().chain(roles.lagging).collect();
        for _ in 0..rng.below(8) {
            let key = rng.below(KEYS);
            self.command_at_leader(SpaceCommand::Compare(key), scrub_at);
            // This takes the last copy from a member that has yet to apply the comparison. A
            // crowded member would have no room for the state that it needs then.
            if roles.crowded.is_none() && rng.chance(0.3) {
                self.drop_keys(key.saturating_sub(3), (key + 4).min(KEYS), scrub_at);
                self.take_snapshots(&roles.keepers);
                self.drop_keys(key, key + 1, scrub_at);
            }
            if let Some(id) = down.pop_if(|_| rng.chance(0.3)) {
                self.start_with_damage(id);
            }
        }
        for id in down {
            self.start_with_damage(id);
        }
        if roles.crowded.is_some() {
            self.expect_healing(scrub_at, Self::obstacle_to_progress)?;
            // The volume stays as small as it is, so the values that are kept can move only after
            // this. It is repeated, because a command may fail.
            for _ in 0..2 {
                self.drop_keys(0, KEYS / 3, scrub_at);
                self.drop_keys(KEYS * 2 / 3, KEYS, scrub_at);
            }
        }
        Some(())
    }

    fn start_with_damage(&mut self, id: NodeId) {
        self.crash(id, None, std::time::Duration::ZERO);
        self.node(id).is_decayed = true;
        self.bring_up(id);
    }

    /// Deletes the keys from `first` to before `end`, and compacts.
    fn drop_keys(&mut self, first: u64, end: u64, scrub_at: Time) {
        self.command_at_leader(SpaceCommand::DeleteRange(first, end), scrub_at);
        self.command_at_leader(SpaceCommand::Compact, scrub_at);
        for _ in 0..4 {
            // The state machine reclaims space while it applies commands.
            self.command_at_leader(SpaceCommand::Delete(KEYS), scrub_at);
        }
    }

    /// Proposes a command at the leader, and waits a little for its outcome. It may fail.
    fn command_at_leader(&mut self, command: SpaceCommand, scrub_at: Time) {
        let Some(writer) = self.leader() else { return self.run_timers(scrub_at) };
        let Some(running) = &self.node(writer).running else { return };
        let Some(payload) = S::space_command(&running.replica().machine().inner, command) else {
            return;
        };
        self.propose(writer, payload, None);
        for _ in 0..20 {
            self.run_for(self.plan.election / 50);
            if self.node(writer).running.as_ref().is_none_or(|running| running.member.is_idle()) {
                return;
            }
        }
        self.run_timers(scrub_at);
    }

    /// Does what servers' timers do in an election timeout. The scrub runs from `scrub_at` on.
    fn run_timers(&mut self, scrub_at: Time) {
        let voters = self.voters();
        for &id in &voters {
            if self.now >= scrub_at && self.repair_status(id).is_none() {
                self.own_files(id).map(|own| own.scrub());
                if self.scrub(id).is_some() {
                    self.with_member(id, |member, _| member.rewrite_files());
                }
            }
            self.flush(id);
        }
        self.start_due_repairs(&voters);
        self.run_for(self.plan.election);
    }

    /// Runs until no voter has an `obstacle`, and reports a violation if that takes too long.
    fn expect_healing(
        &mut self,
        scrub_at: Time,
        obstacle: fn(&mut Self, NodeId) -> Option<&'static str>,
    ) -> Option<()> {
        let elections = self.repair_elections(HEALING_ELECTIONS_MAX);
        let end = self.now + self.plan.answer * elections;
        while self.violation.is_none() {
            self.run_timers(scrub_at);
            if self.now < scrub_at {
                continue;
            }
            let mut voters = self.voters().into_iter();
            let Some((id, what)) = voters.find_map(|id| Some((id, obstacle(self, id)?))) else {
                return self.violation.is_none().then_some(());
            };
            if self.now >= end {
                let when = format!("after {elections} election timeouts");
                self.report_violation((HEALS, format!("{when}, {id:?} {what}")));
            }
        }
        None
    }

    fn obstacle_to_progress(&mut self, id: NodeId) -> Option<&'static str> {
        if !self.is_open(id) || self.repair_status(id).is_some() {
            return Some("does not serve");
        }
        let is_waiting = self.node(id).running.as_ref()?.replica().awaits_read();
        let is_behind = self.stands_behind(id) < Some(self.ledger.len() as u64);
        (is_waiting || is_behind).then_some("has not applied all commands")
    }

    fn obstacle_to_health(&mut self, id: NodeId) -> Option<&'static str> {
        if let Some(obstacle) = self.obstacle_to_progress(id) {
            return Some(obstacle);
        }
        if self.own_files(id)?.scrub() || self.scrub(id).is_some() {
            return Some("has damaged files");
        }
        // The member itself sees no damage, so it would do nothing more about any that is left.
        let replica = self.node(id).running.as_ref()?.replica();
        if let Err(error) = replica.machine().for_peer(replica.snapshot()?) {
            let what = format!("{id:?} finds no damage, but cannot send its snapshot: {error}");
            self.report_violation((HEALS, what));
        }
        None
    }
}
