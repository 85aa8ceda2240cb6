//! Passes writes to the engine. While too much is in flight, they wait in a queue (*admission*),
//! which gives each client a fair share and refuses the excess.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use synod_core::Wire;
use synod_engine::Engine;
use synod_engine::PAYLOAD_BYTES_MAX;
use synod_front::backend::Waiter;
use synod_front::fairness::{Admission, ClientId, Cost, Decision, Flow};
use synod_front::outcome::{Failure, Outcome};
use synod_kv::op::Op;

use super::payloads;

/// A write in the engine.
pub(crate) struct Proposal {
    pub(super) waiter: Waiter,
    cost: Cost,
}

/// The writes of this member that have no outcome yet.
pub(crate) struct Proposals {
    pub(super) admission: Mutex<Admission<(Bytes, Waiter)>>,
    /// Writes that admission has refused.
    pub(super) refused: AtomicU64,
}

impl Proposals {
    /// `budget_bytes` is the size of the memory budget for clients' buffers.
    pub(super) fn within(budget_bytes: usize) -> Proposals {
        Proposals { admission: Admission::within(budget_bytes).into(), refused: AtomicU64::new(0) }
    }

    /// Returns whether admission refuses a write of this flow now, and counts the refusal.
    pub(super) fn refuses(&self, flow: impl FnOnce() -> Flow) -> bool {
        let refuses = self.admission.lock().refuses(flow);
        if refuses {
            self.refused.fetch_add(1, Relaxed);
        }
        refuses
    }

    /// Proposes a write, or queues it for admission. `waiter` gets the outcome.
    pub(super) fn submit(
        &self,
        engine: &Engine<Proposal>,
        client: ClientId,
        op: &Op,
        waiter: Waiter,
    ) {
        let mut admission = self.admission.lock();
        // The engine of a member without a quorum refuses a write at once, so that the client tries
        // another member. Such a write must not wait in the queue first.
        let is_admitted = admission.has_room() || engine.status().is_isolated;
        // A queued write may yet be refused, so it gets its own allocation. In a shared block, its
        // bytes would stay in memory as long as the accepted payloads beside it.
        let payload = if is_admitted { payloads::encode(op) } else { op.to_bytes() };
        if payload.len() > PAYLOAD_BYTES_MAX {
            waiter.complete(Err(Failure::TooLarge));
            return;
        }
        let cost = Cost::of(op, payload.len());
        if is_admitted {
            admission.enter(cost);
            propose(engine, &mut admission, payload, Proposal { waiter, cost });
        } else {
            admission.wait(client.write_flow(op), cost, (payload, waiter));
            self.dispatch(engine, &mut admission);
        }
    }

    /// Delivers an outcome, and gives the write's room to those that wait.
    pub(super) fn complete(&self, engine: &Engine<Proposal>, proposal: Proposal, outcome: Outcome) {
        proposal.waiter.complete(outcome);
        let mut admission = self.admission.lock();
        admission.leave(proposal.cost, || sync_time(engine));
        self.dispatch(engine, &mut admission);
    }

    /// Proposes or refuses queued writes, until admission has no further decision.
    fn dispatch(&self, engine: &Engine<Proposal>, admission: &mut Admission<(Bytes, Waiter)>) {
        while let Some(decision) = admission.decide(|(_, waiter)| waiter.is_gone()) {
            match decision {
                Decision::Admit((payload, waiter), cost) => {
                    propose(engine, admission, payload, Proposal { waiter, cost })
                }
                Decision::Refuse((_, waiter)) => {
                    self.refused.fetch_add(1, Relaxed);
                    waiter.complete(Err(Failure::Busy));
                }
            }
        }
    }
}

fn sync_time(engine: &Engine<Proposal>) -> Duration {
    Duration::from_micros(engine.disk_numbers().sync_micros.load(Relaxed))
}

/// Passes an admitted write to the engine. If the engine has stopped, releases the write's room and
/// fails the write.
fn propose(
    engine: &Engine<Proposal>,
    admission: &mut Admission<(Bytes, Waiter)>,
    payload: Bytes,
    proposal: Proposal,
) {
    if let Err(Proposal { waiter, cost }) = engine.propose(payload, proposal) {
        admission.leave(cost, || sync_time(engine));
        waiter.complete(Err(Failure::Stopped));
    }
}
