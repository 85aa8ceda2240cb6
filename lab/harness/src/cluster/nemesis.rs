//! The nemesis injects the faults of a schedule into a cluster: partitions, kills, pauses and
//! replacements of members.
//!
//! Each fault runs on a thread of its own, which chooses a target, applies the fault, sleeps, and
//! undoes it. Faults can therefore overlap, and each must undo only what it has done itself. A
//! fault reports its effect in words, such as "killed 1 member", or `None` if it changed nothing.
//!
//! `Load` has the run's clock, and its `sleep` returns early at the time limit or when the run is
//! stopped. So no kill, pause or partition outlasts the time limit.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use anyhow::Result;
use parking_lot::Mutex;
use synod_core::Rng;
use synod_rig::Link;

use super::members::node_name;
use super::membership::{JoinAs, MembershipChange};
use super::session::Load;
use crate::outcome::{InjectedFault, counted};
use crate::schedule::{Aim, Fault, FaultKind, Shape};

// A flapping partition is cut and healed in turn, each for a random time between these bounds. So
// some cuts are shorter than the usual election timeout of a second, and some are longer.
const SHORTEST_FLAP: Duration = Duration::from_millis(100);
const LONGEST_FLAP: Duration = Duration::from_millis(1500);

/// The state that the faults of one run share.
pub(super) struct Nemesis<'a> {
    load: &'a Load<'a>,
    seed: u64,
    /// The links that each partition currently cuts, by the partition's position in the schedule.
    cuts: Mutex<BTreeMap<usize, Vec<Link>>>,
    /// Held during a membership change.
    changing: Mutex<()>,
    /// The step of the membership change in progress, or empty.
    pub(super) change_status: Mutex<String>,
    /// The faults that have ended, for the report.
    pub(super) injected: Mutex<Vec<InjectedFault>>,
    /// The member, the start and the end of each period in which a killed member was down. The
    /// run's diagram shows these periods.
    pub(super) downtimes: Mutex<Vec<(usize, Duration, Duration)>>,
}

impl<'a> Nemesis<'a> {
    pub(super) fn new(load: &'a Load<'a>, seed: u64) -> Nemesis<'a> {
        Nemesis {
            load,
            seed,
            cuts: Mutex::default(),
            changing: Mutex::default(),
            change_status: Mutex::default(),
            injected: Mutex::default(),
            downtimes: Mutex::default(),
        }
    }

    /// Injects the fault at this position of the schedule, and returns when it is undone.
    ///
    /// # Errors
    /// If a member cannot be started.
    pub(super) fn inject(&self, position: usize, fault: &Fault) -> Result<()> {
        let Load { cluster, history, .. } = self.load;
        let rng = &mut fault.rng(self.seed);
        let (member, reason) = self.aim(fault, rng);
        // Members are replaced one at a time, whatever the aim, so that a quorum remains.
        let hits_all = fault.aim == Aim::All && fault.kind != FaultKind::Members;
        let members = if hits_all { 0..cluster.size() } else { member..member + 1 };
        let target = if hits_all {
            "all members".to_owned()
        } else {
            format!("{}{reason}", cluster.name(member))
        };

        // The fault starts only now, because choosing the target may have taken a while.
        let from = history.now();
        let errors_before = history.errors();
        let effect = match fault.kind {
            // A partition needs one member to cut around, even with the aim `all`. That member is
            // then random.
            FaultKind::Partition => self.partition(position, fault, member, rng),
            FaultKind::Kill => self.kill(members, from, fault.duration)?,
            FaultKind::Pause => self.pause(members, fault.duration),
            FaultKind::Members => self.replace(member, rng)?,
            _ => unreachable!("other faults are refused before the run"),
        };
        let failed = counted(history.errors() - errors_before, "request");
        self.injected.lock().push(InjectedFault {
            title: fault.title(),
            // The run's diagram has a row for each member, and `None` means no single row.
            row: if hits_all { None } else { Some(member) },
            target,
            from,
            to: history.now(),
            effect: effect.map(|effect| format!("{effect}; {failed} failed meanwhile")),
            planned: fault.clone(),
            // These two say what the fault has tested, and are filled in after the run.
            nodes: Vec::new(),
            shortcomings: Vec::new(),
        });
        Ok(())
    }

    /// Chooses the member to hit. Returns it with the reason, which follows its name in the report.
    /// If there is no leader, or no acknowledgement comes in time, the member is random.
    fn aim(&self, fault: &Fault, rng: &mut Rng) -> (usize, &'static str) {
        let cluster = self.load.cluster;
        // Draw even if it is not needed, so that the fault's later draws do not depend on timing.
        let random = rng.below(cluster.size() as u64) as usize;
        let (aimed, reason) = match &fault.aim {
            // `Busiest` means the leader. Tests of unknown servers must guess the leader from the
            // traffic, hence the name, but these members report who it is.
            Aim::Busiest => (cluster.rig.leader(), " (the leader)"),
            Aim::Ack => {
                // Right after an acknowledgement, a buggy member may not have replicated or synced
                // the write yet. If no write succeeds, the wait ends when the fault would have
                // ended according to the schedule.
                let member = self.load.next_acknowledgement(fault.at + fault.duration);
                (member, " (right after it acknowledged a write)")
            }
            // A schedule uses the original names, so `n1` also hits the successor `n1-1`.
            Aim::Node(name) => ((0..cluster.size()).find(|member| node_name(*member) == *name), ""),
            Aim::Random | Aim::All => (None, ""),
            Aim::NewLeader | Aim::MidWrite | Aim::Same => {
                unreachable!("these aims are refused before the run")
            }
        };
        match aimed {
            Some(member) => (member, reason),
            None => (random, ""),
        }
    }

    /// Kills those of `members` that run, and restarts them after `duration`. `from` is the start
    /// of the fault. A member that is down already is left to the fault or the change that stopped
    /// it.
    fn kill(
        &self,
        members: Range<usize>,
        from: Duration,
        duration: Duration,
    ) -> Result<Option<String>> {
        let Load { cluster, history, .. } = self.load;
        let mut killed = Vec::new();
        for member in members {
            let was_running = cluster.rig.member(member).kill();
            if was_running {
                killed.push(member);
            }
        }
        self.load.sleep(duration);
        for &member in &killed {
            // A run that was stopped early has killed its members, which must stay down.
            if !self.load.is_stopped() {
                cluster.restart(member)?;
            }
        }
        for &member in &killed {
            self.downtimes.lock().push((member, from, history.now()));
        }
        Ok(effect_on_members("killed", &killed))
    }

    /// Pauses those of `members` that run and are not paused, and resumes them after `duration`.
    fn pause(&self, members: Range<usize>, duration: Duration) -> Option<String> {
        let rig = &self.load.cluster.rig;
        let mut paused = Vec::new();
        for member in members {
            let was_active = rig.member(member).pause();
            if was_active {
                paused.push(member);
            }
        }
        self.load.sleep(duration);
        for &member in &paused {
            // Unlike a restart, this is harmless after the run was stopped: it does nothing to a
            // member that was killed.
            rig.member(member).resume();
        }
        effect_on_members("paused", &paused)
    }

    /// Cuts links around `member` for the duration of the fault.
    fn partition(
        &self,
        position: usize,
        fault: &Fault,
        member: usize,
        rng: &mut Rng,
    ) -> Option<String> {
        let Load { cluster, history, .. } = self.load;
        let links = fault.cuts(cluster.size(), member, rng);
        let flaps = fault.shape == Some(Shape::Flapping);
        let stalls_before = cluster.rig.stalls();
        let end = history.now() + fault.duration;
        // Each pass of the loop is one phase, in which the links are either cut or healed. A
        // partition that does not flap has only one phase, which lasts until its end.
        let mut is_cut = true;
        while let Some(left) = end.checked_sub(history.now())
            && !self.load.faults_are_over()
        {
            self.set_cuts(position, if is_cut { links.clone() } else { Vec::new() });
            let phase = if flaps { rng.span(SHORTEST_FLAP, LONGEST_FLAP) } else { left };
            self.load.sleep(phase.min(left));
            is_cut = !is_cut;
        }
        self.set_cuts(position, Vec::new());

        // The rig counts a connection as stalled when it holds back its data because of a cut. If
        // none has stalled, the partition had no effect. The count includes overlapping partitions.
        let stalled = cluster.rig.stalls() - stalls_before;
        if stalled == 0 {
            return None;
        }
        Some(format!("stalled {}", counted(stalled, "peer connection")))
    }

    /// Sets the links that one partition cuts. The rig gets the links of all partitions, because
    /// the end of one must not heal the links of another.
    fn set_cuts(&self, position: usize, links: Vec<Link>) {
        let mut cuts = self.cuts.lock();
        cuts.insert(position, links);
        self.load.cluster.rig.set_cuts(cuts.values().flatten().copied());
    }

    /// Replaces a member, however long that takes.
    fn replace(&self, member: usize, rng: &mut Rng) -> Result<Option<String>> {
        // Two replacements at once could remove so many members that no quorum is left. So this
        // fault is skipped, without an effect, if another replacement is in progress.
        let Some(_changing) = self.changing.try_lock() else { return Ok(None) };
        let cluster = self.load.cluster;
        // A read replica is replaced by a read replica. A voter's successor joins in either of the
        // two ways that an operator may choose: as a learner that is promoted, or as a voter at
        // once.
        let join_as = if cluster.is_read_replica(member) {
            JoinAs::ReadReplica
        } else if rng.chance(0.5) {
            JoinAs::Learner
        } else {
            JoinAs::Voter
        };
        let change = MembershipChange {
            cluster,
            number: member,
            join_as,
            status: &self.change_status,
            is_cancelled: &|| self.load.is_stopped(),
        };
        let result = change.replace();
        let last_step = std::mem::take(&mut *self.change_status.lock());
        match result {
            Ok(()) => {
                let successor = cluster.name(member);
                let role = join_as.name();
                Ok(Some(format!("replaced it with {successor}, which joined as a {role}")))
            }
            // Stopping the run cancels the change. That is no error of its own, and must not hide
            // the reason for the stop.
            Err(_) if self.load.is_stopped() => Ok(Some(format!("not completed ({last_step})"))),
            Err(error) => Err(error),
        }
    }
}

/// An effect such as "killed 2 members"; `None` if no member was hit.
fn effect_on_members(verb: &str, hit: &[usize]) -> Option<String> {
    if hit.is_empty() {
        return None;
    }
    Some(format!("{verb} {}", counted(hit.len() as u64, "member")))
}
