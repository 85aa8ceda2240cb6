//! The store as the state of a node: the table of members, alarms of removed ones, background work and leases.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use synod_core::{LeaseKeeper, Level, Managed, MemberAttributes, NodeCommand, NodeId, Renewal, Time, Vector};

use super::Store;
use crate::op::{AlarmAction, AlarmKind, Op};

impl Managed for Store {
    fn member_table(&self) -> &BTreeMap<u64, MemberAttributes> {
        self.members()
    }

    fn encode(command: NodeCommand) -> Bytes {
        let op = match command {
            NodeCommand::Noop => Op::LeaseCheckpoint { remaining: Vec::new() },
            NodeCommand::Publish(node, attributes) => Op::MemberPublish { node: node.0, attributes },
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

    /// The budget counts the versions that lagging watchers read; the scrubber checks a quarter as many keys.
    fn background_work(&mut self, now: Time, budget: usize) -> bool {
        // Leases that this flush has granted or renewed start now.
        self.lessor.advance(now);
        if self.alarms.iter().any(|alarm| alarm.kind == AlarmKind::Corrupt) {
            // The store refuses renewal commands meanwhile.
            self.lessor.assume_renewed(now);
        }
        self.catch_up(budget) | self.scrub(budget.div_ceil(4))
    }

    fn applied_vector(&self) -> Option<&Vector> {
        self.vector()
    }

    fn lease_keeper(&mut self) -> Option<&mut dyn LeaseKeeper> {
        Some(self)
    }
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

    fn renew(&mut self, lease: i64, now: Time) -> Option<Renewal> {
        self.lessor.renew(lease, now)
    }

    fn renewal_command(&self, leases: &[i64]) -> Bytes {
        Op::LeaseCheckpoint { remaining: leases.iter().map(|lease| (*lease, 0)).collect() }.payload()
    }

    fn time_left(&self, lease: i64, now: Time) -> Option<(Duration, i64)> {
        self.lessor.remaining(lease, now).zip(self.leases.get(lease).map(|lease| lease.ttl))
    }

    fn due_commands(&mut self, now: Time, count_max: usize) -> Vec<(Option<i64>, Bytes)> {
        let (expired, checkpoint) =
            (self.lessor.expired(now, count_max), self.lessor.checkpoint(now, count_max));
        let revoke = |id| (Some(id), self.by_member(Op::LeaseRevoke { id }).payload());
        expired.into_iter().map(revoke).chain(checkpoint.map(|op| (None, op.payload()))).collect()
    }

    fn deadline(&self) -> Option<Time> {
        self.lessor.deadline()
    }
}
