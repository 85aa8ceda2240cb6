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

use std::collections::BTreeMap;
use std::sync::Arc;

use synod_core::{Index, Lsn, Output};

use super::acceptor::Votes;
use super::compaction::Compaction;
use super::learner::LearnerState;
use super::membership::Settings;
use super::message::Proposal;
use super::proposer::Queue;
use super::slots::Slots;
use super::{Paxos, Record};
use crate::flow::{Compacting as _, Snapshots};
use crate::opening::{Life, Start};

/// The state restored from the records.
struct RecoveredState {
    state: Index,
    floor: Index,
    slots: Slots,
    settings: Settings,
    life: u64,
}

impl RecoveredState {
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
                // An older state needs the slots that follow it.
                self.slots.drop_through(at.min(self.state.max(self.slots.base())));
                self.floor = self.floor.max(floor);
                if let Some(settings) = Settings::restored(floor, &configurations) {
                    self.settings = settings;
                }
            }
            _ => {} // Older than a snapshot that covers it.
        }
    }
}

impl RecoveredState {
    /// Applied values were chosen. Without a record of the choice, it is the last accepted value:
    /// any other value is recorded before it is applied.
    fn choose_applied(&mut self, applied: Index) {
        for slot in (self.slots.base().next().0..=applied.0).map(Index) {
            let Some(accepted) = self.slots.get(slot).filter(|slot| slot.chosen.is_none()) else {
                continue;
            };
            let Some(Proposal { value, .. }) = accepted.accepted.clone() else { continue };
            self.slots.change(slot, |slot| (slot.chosen, slot.accepted) = (Some(value), None));
        }
    }
}

impl Paxos {
    pub(super) fn recover(start: Start<Self>, out: &mut Output<Self>) -> Paxos {
        let Start { config, now, state, .. } = start;
        let mut found = RecoveredState {
            state,
            floor: Index::ZERO,
            slots: Slots::new(Index::ZERO),
            settings: Settings::new(Arc::new(config.members.clone())),
            life: 0,
        };
        start.records.into_iter().for_each(|record| found.replay(record));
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
            settings: found.settings,
            votes: Votes::default(),
            attempts: BTreeMap::new(),
            queue: Queue::default(),
            change: None,
            learning: LearnerState::new(now),
            snapshots: Snapshots::new(state),
            compaction: Compaction::default(),
        };
        paxos.advance();
        paxos.settle_snapshot();
        paxos
    }
}
