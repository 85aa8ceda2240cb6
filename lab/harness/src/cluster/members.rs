//! The members of the cluster under test. The *rig*, `synod_rig`, runs their processes and their
//! network. This module decides when a member starts and whether its exit is a crash, and it reads
//! the member's log.
//!
//! A member is identified by its *number*. When a member is replaced, its successor takes over the
//! number, and with it the row in the run's diagram, but gets a new name: n1, then n1-1, then n1-2.
//! During such a change a member may exit without a bug, so each member has a [`Stage`].
//!
//! The first members are voters, and any others are read replicas.

use std::fs::File;
use std::io::{BufRead, BufReader, Read};
use std::net::SocketAddr;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::Result;
use parking_lot::Mutex;
use synod_rig::Latency;

use super::settings::ClusterTest;
use crate::events::excerpt;

const NAME_PREFIX: &str = "n";
/// The flag that makes a learner a read replica.
const READ_REPLICA_FLAG: &str = "--read-replica";
/// The pause before a new member that could not join is started again. During a partition every
/// attempt may fail, and without a pause the member would be restarted in a tight loop.
const JOIN_RETRY: Duration = Duration::from_millis(300);
/// How many of the last lines of a log a verdict quotes.
const QUOTED_LINES: usize = 4;
/// How many bytes of a log are read at a time. Without a bound, a member that floods its log would
/// keep the supervising thread from starting faults and noticing crashes.
const LOG_READ_BYTES: u64 = 1 << 20;

/// Members are numbered from 0. Dropping the cluster kills them and deletes their data.
pub(super) struct Cluster {
    /// The processes and their network, for faults. Do not start a member through it:
    /// [`Cluster::restart`] knows whether the member may start.
    pub(super) rig: synod_rig::Cluster,
    /// The state of each member, by its number.
    states: Mutex<Vec<MemberState>>,
    /// The number of voters. The members after them are read replicas.
    voters: usize,
    /// The factor by which the test lengthens its timeouts and leases. It is 1 without `--slow`.
    pub(super) timeout_factor: u32,
    /// Whether the members' flags make them compact without a request.
    pub(super) compacts_itself: bool,
}

#[derive(Default)]
struct MemberState {
    stage: Stage,
    /// How many members had this number before. It becomes the suffix of the name.
    predecessors: usize,
    /// Its log, from the first line that [`Cluster::new_log_lines`] has not returned. It is `None`
    /// until the member's first start creates the file.
    unread_log: Option<BufReader<File>>,
    /// When [`Cluster::supervise`] is to start it. Only a joining member that is down has a time.
    start_at: Option<Instant>,
}

/// Where a member is in a membership change. A replacement takes a number from `Established`
/// through the other stages, in this order, and back.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Stage {
    /// It takes part in no change. If it exits, it has crashed.
    #[default]
    Established,
    /// It is being removed, and exits when it learns of that.
    Leaving,
    /// It is new, and the cluster does not know it yet, so it must not start.
    Unannounced,
    /// It was added to the member list, but has not served a read yet. It exits if it cannot reach
    /// a member that knows of the addition. That is normal during faults, so it is started again.
    Joining,
}

/// An established member has exited by itself, which makes the run invalid.
#[derive(Debug, thiserror::Error)]
#[error("member {name} exited ({status}); its log ends:\n{log}")]
pub(super) struct Crash {
    name: String,
    status: std::process::ExitStatus,
    log: String,
}

/// The name of the first member with this number. A schedule of faults is fixed before the run, so
/// it uses this name for successors too, as does the run's diagram.
pub(super) fn node_name(number: usize) -> String {
    format!("{NAME_PREFIX}{number}")
}

impl Cluster {
    /// Starts the voters, without waiting for them. Their logs are kept in `logs`.
    pub(super) fn start(test: &ClusterTest, logs: &Path) -> Result<Cluster> {
        let voters = test.voters;
        let builder = synod_rig::Cluster::builder(&test.program, voters);
        // The slow profile (`--slow`) imitates a distant network, and otherwise the rig relays the
        // traffic without a delay. Either way the traffic between members passes through the rig,
        // which can then cut links.
        let builder =
            if test.is_slow { builder.slow() } else { builder.relayed(Latency::default()) };
        let rig = builder.name_prefix(NAME_PREFIX).logs(logs).prepare()?;
        let states = (0..voters).map(|_| MemberState::default()).collect();
        let cluster = Cluster {
            rig,
            states: Mutex::new(states),
            voters,
            timeout_factor: test.timeout_factor(),
            compacts_itself: test.program.flags.iter().any(|flag| flag.contains("auto-compaction")),
        };
        for number in 0..voters {
            cluster.restart(number)?;
        }
        Ok(cluster)
    }

    /// The number of members, running or not.
    pub(super) fn size(&self) -> usize {
        self.rig.size()
    }

    pub(super) fn is_read_replica(&self, number: usize) -> bool {
        number >= self.voters
    }

    /// Creates one more member, which is to join as a read replica, and returns its number.
    pub(super) fn create_read_replica(&self) -> Result<usize> {
        // The lock is held while the rig grows, so that no other thread finds a member without a
        // state.
        let mut states = self.states.lock();
        self.rig.add_member()?.add_flags([READ_REPLICA_FLAG]);
        states.push(MemberState { stage: Stage::Unannounced, ..MemberState::default() });
        Ok(states.len() - 1)
    }

    /// The address at which a member serves clients.
    pub(super) fn endpoint(&self, number: usize) -> SocketAddr {
        self.rig.member(number).client
    }

    pub(super) fn name(&self, number: usize) -> String {
        self.rig.member(number).name.clone()
    }

    pub(super) fn peer_url(&self, number: usize) -> String {
        self.rig.member(number).peer_url.clone()
    }

    /// Starts a member on its data directory, unless it is running or unannounced.
    pub(super) fn restart(&self, number: usize) -> Result<()> {
        self.start_member(number, &mut self.states.lock()[number])
    }

    fn start_member(&self, number: usize, state: &mut MemberState) -> Result<()> {
        // A `kill` fault restarts its victim by number, and the victim may have been replaced
        // meanwhile. That restart must not start the successor before the cluster knows it.
        if state.stage == Stage::Unannounced {
            return Ok(());
        }
        let member = self.rig.member(number);
        member.start()?;
        state.start_at = None;
        // After a restart the log continues in the same file, so the reader keeps its position.
        if state.unread_log.is_none() {
            state.unread_log = Some(BufReader::new(File::open(&member.log_file)?));
        }
        Ok(())
    }

    /// Starts members that wait to join, and checks that none has crashed.
    ///
    /// # Errors
    /// If one has exited by itself, or cannot be started.
    pub(super) fn supervise(&self) -> Result<()> {
        for (number, state) in self.states.lock().iter_mut().enumerate() {
            // This reports only a member that has exited by itself, not one that a fault killed.
            if let Some(status) = self.rig.member(number).take_exit() {
                match state.stage {
                    Stage::Established => {
                        let crash =
                            Crash { name: self.name(number), status, log: self.log_tail(number) };
                        return Err(crash.into());
                    }
                    Stage::Joining => state.start_at = Some(Instant::now() + JOIN_RETRY),
                    // A leaving member is expected to exit, and stays down. An unannounced one has
                    // not been started.
                    Stage::Leaving | Stage::Unannounced => {}
                }
            }
            if state.start_at.is_some_and(|at| at <= Instant::now()) {
                self.start_member(number, state)?;
            }
        }
        Ok(())
    }

    /// The number of the member that is leaving or joining, if any.
    pub(super) fn changing_member(&self) -> Option<usize> {
        self.states.lock().iter().position(|state| state.stage != Stage::Established)
    }

    /// Moves a member to a stage. A joining member is started by the next [`Cluster::supervise`].
    pub(super) fn set_stage(&self, number: usize, stage: Stage) {
        let state = &mut self.states.lock()[number];
        state.stage = stage;
        // Only a joining member is started by the supervision, so any other stage cancels a start
        // that is pending.
        let must_start = stage == Stage::Joining && !self.rig.member(number).is_running();
        state.start_at = if must_start { Some(Instant::now()) } else { None };
    }

    /// Kills a removed member, and gives its number to a new one with a new name, new ports and no
    /// data.
    pub(super) fn create_successor(&self, number: usize) -> Result<()> {
        let state = &mut self.states.lock()[number];
        let predecessors = state.predecessors + 1;
        let name = format!("{}-{predecessors}", node_name(number));
        let successor = self.rig.replace_member(number, &name)?;
        if self.is_read_replica(number) {
            successor.add_flags([READ_REPLICA_FLAG]);
        }
        *state = MemberState { stage: Stage::Unannounced, predecessors, ..MemberState::default() };
        Ok(())
    }

    /// The lines that a member has logged since the last call, up to [`LOG_READ_BYTES`]. They are
    /// only displayed. So it does no harm that a read error ends them early, or that a line is
    /// returned in two parts if it crosses the limit or is still being written.
    pub(super) fn new_log_lines(&self, number: usize) -> Vec<String> {
        let mut states = self.states.lock();
        // A member that has never started has no log yet.
        let Some(log) = &mut states[number].unread_log else { return Vec::new() };
        // `lines` would fail at the first byte that is not UTF-8.
        let lines = log.take(LOG_READ_BYTES).split(b'\n').map_while(Result::ok);
        lines.map(|line| String::from_utf8_lossy(&line).into_owned()).collect()
    }

    /// The last lines of a member's log, each cut to a readable length.
    pub(super) fn log_tail(&self, number: usize) -> String {
        let tail = self.rig.member(number).log_tail(QUOTED_LINES);
        tail.lines().map(excerpt).collect::<Vec<_>>().join("\n")
    }
}
