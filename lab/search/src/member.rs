//! One member of the searched cluster: a real replica of the protocol, and its disk.

use std::cell::Cell;
use std::hash::{Hash as _, Hasher as _};
use std::rc::Rc;

use synod_core::{
    Answer, Config, Delivery, Grant, Input, Lsn, NodeId, Output, Recovered, Role, SendCondition,
    Time,
};

use crate::fingerprint::Fingerprint;
use crate::protocol::Searchable;

/// A replica with its disk.
#[derive(Clone)]
pub(crate) struct Member<P: Searchable> {
    config: Rc<Config<P::Options>>,
    replica: P,
    /// Between two inputs, this holds the records that are not durable yet, and the messages that
    /// wait for them.
    output: Output<P>,
    disk: Rc<Disk<P>>,
    /// The last durable record since the replica started.
    durable: Lsn,
    /// Whether the disk has stopped completing writes.
    pub(crate) is_stalled: bool,
    /// The last fingerprint and the time for which it holds. Most steps leave most members as they
    /// are.
    fingerprint: Cell<Option<(Time, u64)>>,
}

/// The records that survive a crash.
#[derive(Clone)]
struct Disk<P: Searchable> {
    records: Vec<P::Record>,
    /// The fingerprint of these records, once it has been computed.
    fingerprint: Cell<Option<u64>>,
}

/// What a member does in response to one input, as far as others can see it.
pub(crate) struct Effects<P: Searchable> {
    /// The messages that it sends, each with its receiver.
    pub(crate) messages: Vec<(NodeId, P::Message)>,
    /// The committed values that it applies.
    pub(crate) deliveries: Vec<Delivery>,
    /// The outcomes of its clients' requests.
    pub(crate) answers: Vec<Answer>,
}

impl<P: Searchable> Member<P> {
    /// Starts a member with an empty disk. The caller must [flush](Member::flush) it.
    pub(crate) fn new(config: Config<P::Options>, now: Time) -> Member<P> {
        let disk = Disk { records: Vec::new(), fingerprint: Cell::new(None) };
        Member::open(Rc::new(config), Rc::new(disk), now)
    }

    /// Returns this member after a crash and a restart. The caller must [flush](Member::flush) it.
    pub(crate) fn restarted(&self, now: Time) -> Member<P> {
        Member::open(self.config.clone(), self.disk.clone(), now)
    }

    fn open(config: Rc<Config<P::Options>>, disk: Rc<Disk<P>>, now: Time) -> Member<P> {
        let mut output = Output::default();
        let recovered = Recovered { records: disk.records.clone(), ..Recovered::default() };
        let replica = P::open(&config, recovered, now, &mut output);
        let fingerprint = Cell::new(None);
        Member { config, replica, output, disk, durable: Lsn::ZERO, is_stalled: false, fingerprint }
    }

    pub(crate) fn replica(&self) -> &P {
        &self.replica
    }

    /// Whether the member believes that it is the leader. A later leader may exist.
    pub(crate) fn is_leader(&self) -> bool {
        self.replica.role_and_term().0 == Role::Leader
    }

    pub(crate) fn term(&self) -> P::Term {
        self.replica.role_and_term().1
    }

    pub(crate) fn has_unsynced_records(&self) -> bool {
        !self.output.records.is_empty()
    }

    /// Gives the replica one input. The caller must [flush](Member::flush) it.
    pub(crate) fn step(&mut self, now: Time, input: Input<P::Message>) {
        self.replica.step(now, input, &mut self.output);
    }

    /// Gives or takes a witness's grant. The caller must [flush](Member::flush) the replica.
    pub(crate) fn set_grant(&mut self, now: Time, grant: Grant) {
        self.replica.set_grant(now, grant, &mut self.output);
    }

    /// Makes all records durable, and tells the replica. The caller must [flush](Member::flush) it.
    pub(crate) fn sync(&mut self, now: Time) {
        let disk = Rc::make_mut(&mut self.disk);
        disk.records.append(&mut self.output.records);
        disk.fingerprint.set(None);
        self.durable = self.output.written();
        self.step(now, Input::Durable(self.durable));
    }

    /// Returns the effects of the inputs since the last flush, without the messages that still wait
    /// for the disk.
    pub(crate) fn flush(&mut self, now: Time) -> Effects<P> {
        self.fingerprint.set(None);
        self.replica.flush(now, &mut self.output);

        let mut messages = Vec::new();
        for outbound in std::mem::take(&mut self.output.messages) {
            match outbound.condition {
                SendCondition::Durable(lsn) if lsn > self.durable => {
                    self.output.messages.push(outbound)
                }
                SendCondition::Snapshot => unreachable!("no member of a search takes a snapshot"),
                _ => messages.push((outbound.to, outbound.message)),
            }
        }
        let deliveries = std::mem::take(&mut self.output.deliveries);
        let answers = std::mem::take(&mut self.output.answers);
        Effects { messages, deliveries, answers }
    }

    /// Returns the fingerprint of the member's memory and disk at the time `now`.
    pub(crate) fn fingerprint(&self, now: Time) -> u64 {
        if let Some((time, fingerprint)) = self.fingerprint.get()
            && time == now
        {
            return fingerprint;
        }
        let mut hasher = Fingerprint::new(now, self.durable);
        self.replica.hash_state(&mut hasher);
        self.disk_fingerprint().hash(&mut hasher);
        for waiting in &self.output.messages {
            waiting.to.hash(&mut hasher);
            waiting.message.hash(&mut hasher);
        }
        let fingerprint = hasher.finish();
        self.fingerprint.set(Some((now, fingerprint)));
        fingerprint
    }

    /// Returns the fingerprint of the disk. Two disks count as the same if they restart the same
    /// replica, so a vote or an entry that a later record has replaced makes no difference.
    pub(crate) fn disk_fingerprint(&self) -> u64 {
        if let Some(fingerprint) = self.disk.fingerprint.get() {
            return fingerprint;
        }
        let mut hasher = Fingerprint::new(Time::ZERO, Lsn::ZERO);
        self.restarted(Time::ZERO).replica.hash_state(&mut hasher);
        let fingerprint = hasher.finish();
        self.disk.fingerprint.set(Some(fingerprint));
        fingerprint
    }
}
