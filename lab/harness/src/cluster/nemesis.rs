//! Injects the faults of a schedule into a cluster. Each fault runs on a thread of its own, from
//! its start to its end.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::Result;
use parking_lot::Mutex;
use synod_core::Rng;
use synod_rig::Link;

use super::members::node_name;
use super::membership::{Entry, Replacement};
use super::session::Load;
use crate::outcome::{InjectedFault, counted};
use crate::schedule::{Aim, Fault, FaultKind, Shape};

/// The faults of one run.
pub(super) struct Nemesis<'a> {
    load: &'a Load<'a>,
    seed: u64,
    /// The links that each current partition cuts, by its position in the schedule.
    cuts: Mutex<BTreeMap<usize, Vec<Link>>>,
    /// Held during a membership change.
    changing: Mutex<()>,
    /// The step of the membership change in progress, or empty.
    pub(super) change_status: Mutex<String>,
    /// The faults that have ended.
    pub(super) injected: Mutex<Vec<InjectedFault>>,
    /// Member, start and end of each time that one was down.
    pub(super) downtimes: Mutex<Vec<(usize, Duration, Duration)>>,
}

impl<'a> Nemesis<'a> {
    pub(super) fn new(load: &'a Load<'a>, seed: u64) -> Nemesis<'a> {
        let (cuts, changing, change_status, injected, downtimes) = Default::default();
        Nemesis { load, seed, cuts, changing, change_status, injected, downtimes }
    }

    /// Injects a fault now, and returns when it is undone.
    ///
    /// # Errors
    /// If a member cannot be started.
    pub(super) fn inject(&self, position: usize, fault: &Fault) -> Result<()> {
        let load = self.load;
        let cluster = self.load.cluster;
        let rng = &mut fault.rng(self.seed);
        let (member, reason) = self.aim(fault, rng);
        let hits_all = fault.aim == Aim::All && fault.kind != FaultKind::Members;
        let (members, target) = if hits_all {
            (0..cluster.size(), "all members".to_owned())
        } else {
            (member..member + 1, format!("{}{reason}", cluster.name(member)))
        };
        let from = load.history.now();
        let errors = load.history.errors();
        let count = |hit: &[usize], verb: &str| {
            (!hit.is_empty()).then(|| format!("{verb} {}", counted(hit.len() as u64, "member")))
        };
        let effect = match fault.kind {
            FaultKind::Partition => self.partition(position, fault, member, rng),
            FaultKind::Kill => {
                let killed: Vec<usize> =
                    members.filter(|member| cluster.rig.member(*member).kill()).collect();
                load.sleep(fault.duration);
                // A run that has ended early has killed its members, which must stay down.
                for &member in &killed {
                    if !load.is_finished() {
                        cluster.restart(member)?;
                    }
                }
                self.downtimes
                    .lock()
                    .extend(killed.iter().map(|member| (*member, from, load.history.now())));
                count(&killed, "killed")
            }
            FaultKind::Pause => {
                let paused: Vec<usize> =
                    members.filter(|member| cluster.rig.member(*member).pause()).collect();
                load.sleep(fault.duration);
                paused.iter().for_each(|member| cluster.rig.member(*member).resume());
                count(&paused, "paused")
            }
            FaultKind::Members => self.replace(member, rng)?,
            _ => unreachable!("other faults are refused before the run"),
        };
        let failed = counted(load.history.errors() - errors, "request");
        self.injected.lock().push(InjectedFault {
            title: fault.title(),
            row: (!hits_all).then_some(member),
            target,
            from,
            to: load.history.now(),
            effect: effect.map(|effect| format!("{effect}; {failed} failed meanwhile")),
            planned: fault.clone(),
            nodes: Vec::new(),
            shortcomings: Vec::new(),
        });
        Ok(())
    }

    /// The member to hit, and why it was chosen. Without a leader or an acknowledgement, the seed
    /// chooses.
    fn aim(&self, fault: &Fault, rng: &mut Rng) -> (usize, &'static str) {
        let load = self.load;
        let size = self.load.cluster.size();
        let random = rng.below(size as u64) as usize;
        let aimed = match &fault.aim {
            Aim::Busiest => load.cluster.rig.leader().map(|leader| (leader, " (the leader)")),
            Aim::Ack => {
                let member = load.next_acknowledgement(fault.at + fault.duration);
                member.map(|member| (member, " (right after it acknowledged a write)"))
            }
            Aim::Node(name) => {
                (0..size).find(|member| node_name(*member) == *name).map(|member| (member, ""))
            }
            Aim::Random | Aim::All => None,
            Aim::NewLeader | Aim::MidWrite => unreachable!("these aims are refused before the run"),
        };
        aimed.unwrap_or((random, ""))
    }

    /// Cuts links around `member` for the duration of the fault, and returns the effect, if any.
    fn partition(
        &self,
        position: usize,
        fault: &Fault,
        member: usize,
        rng: &mut Rng,
    ) -> Option<String> {
        let load = self.load;
        let cluster = self.load.cluster;
        // Partitions can overlap, and the end of one must not heal the links of another.
        let set = |links: Vec<Link>| {
            let mut cuts = self.cuts.lock();
            cuts.insert(position, links);
            cluster.rig.set_cuts(cuts.values().flatten().copied());
        };
        let links = fault.cuts(cluster.size(), member, rng);
        let stalls = cluster.rig.stalls();
        let end = load.history.now() + fault.duration;
        let mut is_cut = true;
        while let Some(left) = end.checked_sub(load.history.now())
            && !load.is_over()
        {
            set(if is_cut { links.clone() } else { Vec::new() });
            let flaps = fault.shape == Some(Shape::Flapping);
            let phase = if flaps {
                rng.span(Duration::from_millis(100), Duration::from_millis(1500))
            } else {
                left
            };
            load.sleep(phase.min(left));
            is_cut = !is_cut;
        }
        set(Vec::new());
        let stalled = cluster.rig.stalls() - stalls;
        (stalled > 0).then(|| format!("stalled {}", counted(stalled, "peer connection")))
    }

    /// Replaces a member, however long that takes. It does nothing while another replacement is in
    /// progress.
    fn replace(&self, number: usize, rng: &mut Rng) -> Result<Option<String>> {
        let Some(_changing) = self.changing.try_lock() else { return Ok(None) };
        let cluster = self.load.cluster;
        let is_cancelled = &|| self.load.is_finished();
        let (entry, role) = if cluster.is_read_replica(number) {
            (Entry::ReadReplica, "read replica")
        } else if rng.chance(0.5) {
            (Entry::Learner, "learner")
        } else {
            (Entry::Voter, "voter")
        };
        let result =
            Replacement { cluster, number, entry, status: &self.change_status, is_cancelled }.run();
        let status = std::mem::take(&mut *self.change_status.lock());
        match result {
            Ok(()) => Ok(Some(format!(
                "replaced it with {}, which joined as a {role}",
                cluster.name(number)
            ))),
            Err(_) if is_cancelled() => Ok(Some(format!("not completed ({status})"))),
            Err(error) => Err(error),
        }
    }
}
