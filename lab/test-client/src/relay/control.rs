//! The state that the relay's connections share with the scenario.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::watch;

use crate::event::{CallId, Event, Fault, WriteRank};
use crate::recorder::Recorder;

/// Where a port of the relay leads.
#[derive(Clone, Copy)]
pub(crate) enum Route {
    /// The program's endpoint. Like a load balancer, it avoids a member that is cut off.
    Balanced,
    /// The address that this member advertises, for clients that discover the members.
    Member(usize),
}

/// What the relay does to the program's messages.
#[derive(Clone, Copy, Default)]
pub(crate) struct Switches {
    /// The member that new connections to the program's endpoint reach.
    pub(crate) member: usize,
    /// The number of breaks so far. A connection closes when this changes.
    pub(super) breaks: u64,
    /// New connections wait.
    pub(crate) holds_connections: bool,
    /// Keep-alive requests wait.
    pub(crate) holds_keep_alives: bool,
    /// Watches get neither events nor progress. Only a break may end this, because etcd never skips
    /// an event of an open watch.
    pub(crate) drops_watch_events: bool,
    /// The next applied write of at least this kind and these repetitions gets a timeout.
    pub(crate) times_out: Option<WriteRank>,
}

pub(crate) struct Relay {
    /// The members' client ports.
    pub(super) members: Vec<SocketAddr>,
    switches: watch::Sender<Switches>,
    recorder: Mutex<Recorder>,
    next_call: AtomicU64,
}

impl Relay {
    /// A relay without faults, to the member with the number `member`.
    pub(crate) fn new(members: Vec<SocketAddr>, member: usize, recorder: Recorder) -> Relay {
        Relay {
            members,
            switches: watch::Sender::new(Switches { member, ..Switches::default() }),
            recorder: Mutex::new(recorder),
            next_call: AtomicU64::new(1),
        }
    }

    pub(crate) fn recorder(&self) -> MutexGuard<'_, Recorder> {
        self.recorder.lock()
    }

    pub(crate) fn record_fault(&self, fault: Fault) {
        self.recorder().record(Event::Fault(fault));
    }

    pub(super) fn switches(&self) -> Switches {
        *self.switches.borrow()
    }

    pub(crate) fn switch(&self, change: impl FnOnce(&mut Switches)) {
        self.switches.send_modify(change);
    }

    /// Closes all connections, and holds new ones.
    pub(crate) fn break_connections(&self) {
        self.record_fault(Fault::ConnectionsBroken);
        self.switch(|switches| {
            switches.breaks += 1;
            switches.holds_connections = true;
            switches.drops_watch_events = false;
        });
    }

    /// Closes all connections at the end of a run, so that the program's death is not recorded.
    pub(crate) fn stop(&self) {
        self.switch(|switches| switches.breaks += 1);
    }

    pub(super) fn member_at(&self, route: Route) -> usize {
        match route {
            Route::Balanced => self.switches().member,
            Route::Member(member) => member,
        }
    }

    pub(super) async fn wait_until(&self, condition: impl FnMut(&Switches) -> bool) {
        // The wait fails only without a sender, and `self` has the sender.
        _ = self.switches.subscribe().wait_for(condition).await;
    }

    /// Ends the test with an error.
    pub(super) fn abort(&self, error: anyhow::Error) {
        self.recorder().error = Some(error);
    }

    pub(super) fn next_call(&self) -> CallId {
        CallId(self.next_call.fetch_add(1, Ordering::Relaxed))
    }
}
