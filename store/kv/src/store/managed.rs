//! What the node needs from its state machine: the lineage, the table of members, feature levels,
//! background work, disk space and the expiry of leases.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use bytes::Bytes;
use synod_core::space::{Room, SpaceAlarm, SpaceStatus};
use synod_core::{
    Command, Index, LeaseKeeper, Level, Lineage, Managed, MemberAttributes, NodeCommand, NodeId,
    Renewal, Time, Vector, Wire, mutant,
};

use super::Store;
use crate::mutants::Mutant;
use crate::op::{Alarm, AlarmAction, AlarmKind, ClientRequest, Op, OpReply, Reply};
use crate::op_wire::MARK;

/// The largest write, as the quota counts it, that may use the reserve of a nearly full volume.
/// Kubernetes makes a small write before each compaction.
const RESERVE_WRITE_BYTES_MAX: u64 = 512;

impl Store {
    /// Adds a command to the [`Lineage`], by which members check that they have applied the same
    /// commands. A [`NodeCommand::Mark`] has no other effect, so its reply is returned. For other
    /// commands the result is `None`, and the caller applies them.
    #[inline]
    pub(super) fn extend_lineage(&mut self, at: Index, command: &Command) -> Option<Reply> {
        let Some(Ok(number)) = command.payload.strip_prefix(&[MARK]).map(<[u8; 8]>::try_from)
        else {
            self.lineage.add_command(at, command);
            return None;
        };
        // Members compare this digest of the versions, so it must not change between releases.
        self.lineage.add_mark(at, u64::from_le_bytes(number), self.mvcc.totals().digest);
        Some(self.reply(Ok(OpReply::Done)))
    }
}

impl Managed for Store {
    fn lineage(&self) -> Option<&Lineage> {
        Some(&self.lineage)
    }

    fn shared_member_table(&self) -> Arc<BTreeMap<u64, MemberAttributes>> {
        self.members.clone()
    }

    fn member_table(&self) -> &BTreeMap<u64, MemberAttributes> {
        self.members()
    }

    fn encode(command: NodeCommand) -> Bytes {
        let op = match command {
            // An empty checkpoint changes nothing, and needs no user name.
            NodeCommand::Noop => Op::LeaseCheckpoint { remaining: Vec::new() },
            NodeCommand::Publish(node, attributes) => {
                Op::MemberPublish { node: node.0, attributes }
            }
            NodeCommand::Mark(number) => {
                return [&[MARK][..], &number.to_le_bytes()].concat().into();
            }
            NodeCommand::Forget(node) => Op::MemberForget { node: node.0 },
        };
        op.payload()
    }

    fn level_in_use(&self) -> Level {
        self.level()
    }

    fn level_needed(payload: &[u8]) -> Level {
        crate::level::of_command(payload)
    }

    fn cleanup_after(&self, removed: NodeId) -> Vec<Bytes> {
        let alarms = self.alarms.iter().filter(|alarm| alarm.member == removed.0);
        alarms.map(|alarm| Op::Alarm(AlarmAction::Deactivate(*alarm)).payload()).collect()
    }

    /// `budget` is the number of versions to read for lagging watchers. The cleanup after deletions
    /// and compactions visits a quarter as many keys.
    fn background_work(&mut self, now: Time, budget: usize) -> bool {
        // Leases whose grant or renewal was applied since the last call start to run now.
        self.lessor.advance(now);
        if self.alarms.iter().any(|alarm| alarm.kind == AlarmKind::Corrupt) {
            // The store refuses renewal commands meanwhile, so it cannot know which leases were
            // renewed.
            self.lessor.assume_renewed(now);
        }
        let watchers_lag = self.catch_up(budget);
        let has_cleanup = self.scrub_paced(now, budget.div_ceil(4));
        watchers_lag || has_cleanup
    }

    fn space(&self) -> SpaceStatus {
        let status = self.files().map(|files| files.space()).unwrap_or_default();
        mutant!(IgnoresFullVolume => return with_ample_room(status));
        status
    }

    fn fits(payload: &Bytes, room: Room) -> bool {
        let cost = Op::decode_all(payload.clone()).map_or(0, |op| match op {
            Op::Once(once) => match &once.request {
                ClientRequest::Op(op) => op.cost(),
                ClientRequest::Lease(_) | ClientRequest::Leases => 0,
            },
            op => op.cost(),
        });
        match room {
            Room::Ample => true,
            Room::Reserve => cost <= RESERVE_WRITE_BYTES_MAX,
            // Deletions and compactions cost nothing, so clients can always free space.
            Room::Full | Room::Overflowing => cost == 0,
        }
    }

    fn space_alarm_command(&self, member: NodeId, wanted: SpaceAlarm) -> Option<Bytes> {
        let alarm = Alarm { member: member.0, kind: AlarmKind::NoSpace };
        let is_raised = self.alarms.contains(&alarm);
        // Alarms need a total order.
        let has_alarms = self.convergent.is_none();
        let action = match wanted {
            SpaceAlarm::Raised if has_alarms && !is_raised => AlarmAction::Activate(alarm),
            SpaceAlarm::Cleared if is_raised => AlarmAction::Deactivate(alarm),
            _ => return None,
        };
        Some(self.by_member(Op::Alarm(action)).payload())
    }

    fn applied_vector(&self) -> Option<&Vector> {
        self.vector()
    }

    fn lease_keeper(&mut self) -> Option<&mut dyn LeaseKeeper> {
        Some(self)
    }
}

/// The defect of [`Mutant::IgnoresFullVolume`].
fn with_ample_room(status: SpaceStatus) -> SpaceStatus {
    SpaceStatus { room: Room::Ample, needs_alarm: false, ..status }
}

impl LeaseKeeper for Store {
    fn is_leading(&self) -> bool {
        self.lessor.is_leading()
    }

    fn promote(&mut self, now: Time, extension: Duration) {
        self.promote_lessor(now, extension);
    }

    fn demote(&mut self) {
        self.lessor.demote();
    }

    fn assume_renewed(&mut self, now: Time) {
        self.lessor.assume_renewed(now);
    }

    fn note_renewed(&mut self, id: i64, now: Time) {
        let ttl = self.leases.get(id).map_or(0, |lease| lease.ttl.unsigned_abs());
        self.note_end(id, now + Duration::from_secs(ttl));
    }

    fn times_left(&self, now: Time, count_max: usize) -> Vec<(i64, Duration)> {
        self.leases
            .iter()
            .filter_map(|(id, _)| Some((id, self.lessor.remaining(id, now)?)))
            .take(count_max)
            .collect()
    }

    fn note_end(&mut self, id: i64, end: Time) {
        if self.leases.get(id).is_some() {
            self.lessor.note_end(id, end);
        }
    }

    fn renew(&mut self, lease: i64, now: Time) -> Option<Renewal> {
        let renewal = self.lessor.renew(lease, now)?;
        self.counts.leases_renewed.fetch_add(1, Relaxed);
        Some(renewal)
    }

    fn renewal_command(&self, leases: &[i64]) -> Bytes {
        // A checkpoint of 0 seconds gives a lease its full TTL again.
        Op::LeaseCheckpoint { remaining: leases.iter().map(|lease| (*lease, 0)).collect() }
            .payload()
    }

    fn time_left(&self, lease: i64, now: Time) -> Option<(Duration, i64)> {
        let remaining = self.lessor.remaining(lease, now)?;
        Some((remaining, self.leases.get(lease)?.ttl))
    }

    fn due_commands(&mut self, now: Time, count_max: usize) -> Vec<(Option<i64>, Bytes)> {
        let mut commands = Vec::new();
        for id in self.lessor.expired(now, count_max) {
            commands.push((Some(id), self.by_member(Op::LeaseRevoke { id }).payload()));
        }
        if let Some(checkpoint) = self.lessor.checkpoint(now, count_max) {
            commands.push((None, checkpoint.payload()));
        }
        commands
    }

    fn deadline(&self) -> Option<Time> {
        self.lessor.deadline()
    }
}
