//! Recovery: restart from log records and a snapshot.
//!
//! Records restore the acceptor and the learner, the snapshot restores the state. A crash can leave
//! them apart, in two ways:
//!
//! - The state is ahead of the slots known to be chosen, because a snapshot was saved right before
//!   the crash. These are learned again, from others or by deciding the slots once more; deliveries
//!   continue after the state.
//! - The state is behind the slots' base, because its snapshot was damaged or lost. Missing values
//!   are learned again, or another replica sends a snapshot. Until then this acceptor does not
//!   reply up to the *floor*, because it has forgotten its promises there.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use synod_core::{Index, Lsn, Output, Time};

use super::learner::LearnerState;
use super::membership::ConfigurationHistory;
use super::message::Proposal;
use super::queue::Queue;
use super::slots::Slots;
use super::{Paxos, Record};
use crate::flow::{Compacting as _, Snapshots};
use crate::opening::{Life, Start};

/// The state restored from the records.
struct RecoveredState {
    /// The last slot that the recovered snapshot covers.
    state: Index,
    /// The last slot whose promises the acceptor has forgotten.
    floor: Index,
    slots: Slots,
    history: ConfigurationHistory,
    /// The number of the last incarnation; zero at the first start.
    life: u64,
}

impl RecoveredState {
    /// Applies the next record, in the order in which they were written.
    fn replay(&mut self, record: Record) {
        let above = self.slots.base();
        match record {
            Record::Life(life) => self.life = life,
            Record::Promised { slot, ballot } if slot > above => {
                self.slots.change(slot, |slot| slot.promised = slot.promised.max(ballot));
            }
            Record::Accepted { slot, ballot, value } if slot > above => {
                self.slots.change(slot, |slot| {
                    slot.promised = slot.promised.max(ballot);
                    slot.accepted = Some(Proposal { ballot, value });
                })
            }
            Record::Chosen { slot } if slot > above => self.slots.change(slot, |slot| {
                if let Some(accepted) = slot.accepted.take() {
                    slot.chosen = Some(accepted.value);
                }
            }),
            Record::Learned { slot, value } if slot > above => self.slots.change(slot, |slot| {
                slot.chosen = Some(value);
                slot.accepted = None;
            }),
            Record::Base { at, floor, configurations } => {
                // If the snapshot at `at` was lost, the state is older, and needs the slots in
                // between. They can be learned again, but the floor keeps the acceptor out of them.
                self.slots.drop_through(at.min(self.state.max(self.slots.base())));
                self.floor = self.floor.max(floor);
                if let Some(history) = ConfigurationHistory::restored(floor, &configurations) {
                    self.history = history;
                }
            }
            _ => {} // A snapshot covers this record's slot.
        }
    }

    /// Marks the slots up to `applied` as chosen. Without a record of the choice, the chosen value
    /// is the last accepted one: any other value is recorded before it is applied.
    fn choose_applied(&mut self, applied: Index) {
        for at in (self.slots.first().0..=applied.0).map(Index) {
            let Some(slot) = self.slots.get(at) else { continue };
            if slot.chosen.is_none()
                && let Some(Proposal { value, .. }) = slot.accepted.clone()
            {
                self.slots.change(at, |slot| {
                    slot.chosen = Some(value);
                    slot.accepted = None;
                });
            }
        }
    }
}

impl Paxos {
    /// Rebuilds the acceptor and the learner from the disk. The proposer starts without attempts:
    /// abandoning a ballot is always safe.
    pub(super) fn recover(start: Start<Self>, out: &mut Output<Self>) -> Paxos {
        let Start { config, now, state, .. } = start;
        let mut found = RecoveredState {
            state,
            floor: Index::ZERO,
            slots: Slots::new(Index::ZERO),
            history: ConfigurationHistory::new(Arc::new(config.members.clone())),
            life: 0,
        };
        for record in start.records {
            found.replay(record);
        }
        found.choose_applied(start.applied);
        let (life, rng) = Life::begin(found.life, config, out, Record::Life);
        let mut paxos = Paxos {
            id: config.id,
            options: config.options.clone(),
            rng,
            now,
            life,
            durable: Lsn::ZERO,
            slack: std::time::Duration::ZERO,
            top_round: 0,
            decided: found.slots.base(),
            delivered: state,
            floor: found.floor,
            slots: found.slots,
            history: found.history,
            own_replies: VecDeque::new(),
            attempts: BTreeMap::new(),
            queue: Queue::default(),
            change: None,
            learning: LearnerState::new(now),
            snapshots: Snapshots::new(state),
            snapshot_wanted_at: Time::ZERO,
        };
        paxos.advance();
        paxos.settle_snapshot();
        paxos
    }
}
