//! A semaphore whose permits go to flows in equal shares, instead of in order of arrival.

use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::flow::Flow;
use super::queue::FairQueue;

/// A fixed number of permits. A permit is free only while nobody waits for one.
pub(crate) struct Turns(Arc<Mutex<State>>);

struct State {
    free: usize,
    waiting: FairQueue<oneshot::Sender<Turn>>,
}

/// A permit. Dropping it passes it to the next waiter. The field is `None` only during the drop.
pub struct Turn(Option<Arc<Mutex<State>>>);

impl Turns {
    pub(crate) fn new(permits: usize) -> Turns {
        Turns(Arc::new(Mutex::new(State { free: permits, waiting: FairQueue::default() })))
    }

    /// Waits for a permit. Cancel-safe.
    pub(crate) async fn acquire(&self, flow: Flow) -> Turn {
        let receiver = {
            let mut state = self.0.lock();
            if state.free > 0 {
                state.free -= 1;
                return Turn(Some(self.0.clone()));
            }
            let (sender, receiver) = oneshot::channel();
            state.waiting.push(flow, sender);
            receiver
        };
        receiver.await.expect("a sender leaves the queue only to send")
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        while let Some(shared) = self.0.take() {
            let mut state = shared.lock();
            let Some(next) = state.waiting.pop() else {
                state.free += 1;
                return;
            };
            drop(state);
            if let Err(mut refused) = next.send(Turn(Some(shared))) {
                // That waiter has given up. The loop tries the next one, because dropping `refused`
                // with its permit would recurse once for each such waiter.
                self.0 = refused.0.take();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::super::flow::ClientId;
    use super::*;

    /// Waiters that give up, before or after they were chosen, lose no permit.
    #[test]
    fn canceled_waiters_pass_the_permit_on() {
        let turns = Turns::new(1);
        let acquire = || Box::pin(turns.acquire(ClientId::default().flow(b"")));
        let held = acquire().now_or_never();
        let mut waiters = [acquire(), acquire(), acquire()];
        assert!(waiters.iter_mut().all(|waiter| waiter.now_or_never().is_none()));
        let [before, after, last] = waiters;
        drop((before, held, after));
        assert!(last.now_or_never().is_some());
        assert_eq!(turns.0.lock().free, 1);
    }
}
