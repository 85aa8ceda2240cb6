//! A running protocol of any type, together with its output.

use std::any::Any;

use super::values::{AnyMessage, AnyOptions, AnyRecord, OWN_PROTOCOL, erase_records};
use crate::repair::Condition;
use crate::{
    Answer, Batch, Config, Delivery, Grant, Index, Input, Lsn, Members, Outbound, Output,
    PairStatus, Protocol, Recovered, Retention, Status, Time,
};

/// The object-safe form of [`Protocol`]. [`ProtocolType::open`](super::ProtocolType::open) creates
/// one.
///
/// The object owns the protocol's [`Output`], and effects stay there until the caller takes them. A
/// protocol may look at its output: Multi-Paxos, for example, adds its commit index to a write that
/// is pending anyway.
pub trait AnyProtocol {
    /// Calls [`Protocol::step`].
    fn step(&mut self, now: Time, input: Input<AnyMessage>);

    /// Calls [`Protocol::propose_as_leader`].
    fn propose_as_leader(&mut self, now: Time, batch: Batch);

    /// Calls [`Protocol::flush`].
    fn flush(&mut self, now: Time);

    /// Calls [`Protocol::deadline`].
    fn deadline(&self) -> Option<Time>;

    /// Calls [`Protocol::checkpoint`].
    fn checkpoint(&self) -> Vec<AnyRecord>;

    /// Calls [`Protocol::checkpoint_ahead`]. Returns `None` if the records are not known yet.
    fn checkpoint_ahead(&self) -> Option<Vec<AnyRecord>>;

    /// Calls [`Protocol::checkpoint_begun`].
    fn checkpoint_begun(&mut self);

    /// Calls [`Protocol::settled`].
    fn settled(&self) -> Option<Index>;

    /// Calls [`Protocol::awaits_disk`].
    fn awaits_disk(&self) -> bool;

    /// Calls [`Protocol::retain`].
    fn retain(&mut self, retention: Option<Retention>);

    /// Calls [`Protocol::forget_log`].
    fn forget_log(&mut self, through: Index);

    /// Calls [`Protocol::set_replicated`].
    fn set_replicated(&mut self, through: Index);

    /// Calls [`Protocol::members_in_force`].
    fn members_in_force(&self) -> Members;

    /// Calls [`Protocol::uses_leases`].
    fn uses_leases(&self) -> bool;

    /// Calls [`Protocol::decides_alone`].
    fn decides_alone(&self) -> bool;

    /// Calls [`Protocol::pair_status`].
    fn pair_status(&self) -> Option<PairStatus>;
    /// Calls [`Protocol::set_grant`].
    fn set_grant(&mut self, now: Time, grant: Grant);
    /// Calls [`Protocol::may_deliver_later`].
    fn may_deliver_later(&self, payload: &[u8]) -> bool;
    /// Calls [`Protocol::may_lose_decisions`].
    fn may_lose_decisions(&self) -> bool;

    /// Calls [`Protocol::status`].
    fn status(&self) -> Status;

    /// Opens the protocol again from repaired files. The output is kept, so the numbers of records
    /// continue where the disk expects them.
    fn reopen(&mut self, config: &Config<AnyOptions>, found: Recovered<AnyRecord>, now: Time);

    /// Replaces the protocol by an [idle](super::ProtocolType::idle) one, and drops the messages
    /// that it has not sent yet. The rest of the output is kept.
    fn reset(&mut self, config: &Config<AnyOptions>, now: Time);

    /// Returns the number of the last record: see [`Output::written`].
    fn written(&self) -> Lsn;

    /// Returns how many records wait in the output.
    fn pending_records(&self) -> usize;

    /// Takes the records out of the output.
    fn take_records(&mut self) -> Vec<AnyRecord>;

    /// Takes the messages out of the output, and passes each to `send`.
    fn drain_messages(&mut self, send: &mut dyn FnMut(Outbound<AnyMessage>));

    /// Returns the deliveries that wait in the output.
    fn deliveries(&self) -> &[Delivery];

    /// Returns the parts of the output that have the same type under every protocol.
    fn lanes(&mut self) -> Lanes<'_>;

    /// Returns the protocol, for a caller that knows its type.
    fn as_any(&self) -> &dyn Any;

    /// Returns the protocol, for a caller that knows its type and changes it.
    fn as_any_mut(&mut self) -> &mut dyn Any;
}

impl dyn AnyProtocol + '_ {
    /// Returns the protocol as its own type, for oracles and pictures of its state.
    ///
    /// # Panics
    /// If the protocol is not a `P`.
    #[must_use]
    pub fn typed<P: Any>(&self) -> &P {
        self.as_any().downcast_ref().expect(OWN_PROTOCOL)
    }

    /// Answers a client in the protocol's place, in order with the protocol's own answers.
    pub fn answer(&mut self, answer: Answer) {
        self.lanes().answers.push(answer);
    }

    /// Adds a message to the operator's log, in order with the protocol's own messages.
    pub fn note(&mut self, text: String) {
        self.lanes().notes.push(text);
    }
}

/// The fields of an [`Output`] that hold no message or record.
pub struct Lanes<'a> {
    /// See [`Output::deliveries`].
    pub deliveries: &'a mut Vec<Delivery>,
    /// See [`Output::answers`].
    pub answers: &'a mut Vec<Answer>,
    /// See [`Output::notes`].
    pub notes: &'a mut Vec<String>,
    /// See [`Output::snapshot_wanted`].
    pub snapshot_wanted: &'a mut bool,
}

/// Implements [`AnyProtocol`] for the protocol `P`.
pub(super) struct Instance<P: Protocol> {
    protocol: P,
    out: Output<P>,
}

impl<P: Protocol + 'static> Instance<P> {
    pub(super) fn open(
        config: &Config<AnyOptions>,
        found: Recovered<AnyRecord>,
        now: Time,
    ) -> Self {
        let mut out = Output::default();
        let protocol = open(config, found, now, &mut out);
        Instance { protocol, out }
    }

    /// Opens the protocol as if its disk were empty, and discards the effects of the opening.
    pub(super) fn idle(config: &Config<AnyOptions>, now: Time) -> Self {
        let opened = Self::open(config, Recovered::default(), now);
        Instance { protocol: opened.protocol, out: Output::default() }
    }
}

/// Unboxes the arguments of [`Protocol::open`], and calls it.
fn open<P: Protocol + 'static>(
    config: &Config<AnyOptions>,
    found: Recovered<AnyRecord>,
    now: Time,
    out: &mut Output<P>,
) -> P {
    let Config { id, members, seed, options } = config.clone();
    let config = Config { id, members, seed, options: options.into_typed() };
    let found = Recovered {
        records: found.records.into_iter().map(AnyRecord::into_typed).collect(),
        snapshot: found.snapshot,
        applied: found.applied,
        // The replica deals with damage before it opens the protocol.
        condition: Condition::default(),
    };
    P::open(&config, found, now, out)
}

impl<P: Protocol + 'static> AnyProtocol for Instance<P> {
    fn step(&mut self, now: Time, input: Input<AnyMessage>) {
        self.protocol.step(now, input.map_message(AnyMessage::into_typed), &mut self.out);
    }

    fn propose_as_leader(&mut self, now: Time, batch: Batch) {
        self.protocol.propose_as_leader(now, batch, &mut self.out);
    }

    fn flush(&mut self, now: Time) {
        self.protocol.flush(now, &mut self.out);
    }

    fn deadline(&self) -> Option<Time> {
        self.protocol.deadline()
    }

    fn checkpoint(&self) -> Vec<AnyRecord> {
        let mut records = Vec::new();
        self.protocol.checkpoint(&mut records);
        erase_records(records)
    }

    fn checkpoint_ahead(&self) -> Option<Vec<AnyRecord>> {
        let mut records = Vec::new();
        let are_known = self.protocol.checkpoint_ahead(&mut records);
        are_known.then(|| erase_records(records))
    }

    fn checkpoint_begun(&mut self) {
        self.protocol.checkpoint_begun();
    }

    fn settled(&self) -> Option<Index> {
        self.protocol.settled()
    }

    fn awaits_disk(&self) -> bool {
        self.protocol.awaits_disk()
    }

    fn retain(&mut self, retention: Option<Retention>) {
        self.protocol.retain(retention);
    }

    fn forget_log(&mut self, through: Index) {
        self.protocol.forget_log(through);
    }

    fn set_replicated(&mut self, through: Index) {
        self.protocol.set_replicated(through);
    }

    fn members_in_force(&self) -> Members {
        self.protocol.members_in_force()
    }

    fn uses_leases(&self) -> bool {
        self.protocol.uses_leases()
    }

    fn decides_alone(&self) -> bool {
        self.protocol.decides_alone()
    }

    fn pair_status(&self) -> Option<PairStatus> {
        self.protocol.pair_status()
    }

    fn set_grant(&mut self, now: Time, grant: Grant) {
        self.protocol.set_grant(now, grant, &mut self.out);
    }

    fn may_deliver_later(&self, payload: &[u8]) -> bool {
        self.protocol.may_deliver_later(payload)
    }

    fn may_lose_decisions(&self) -> bool {
        self.protocol.may_lose_decisions()
    }

    fn status(&self) -> Status {
        self.protocol.status()
    }

    fn reopen(&mut self, config: &Config<AnyOptions>, found: Recovered<AnyRecord>, now: Time) {
        self.protocol = open(config, found, now, &mut self.out);
    }

    fn reset(&mut self, config: &Config<AnyOptions>, now: Time) {
        self.protocol = Self::idle(config, now).protocol;
        self.out.messages.clear();
    }

    fn written(&self) -> Lsn {
        self.out.written()
    }

    fn pending_records(&self) -> usize {
        self.out.records.len()
    }

    fn take_records(&mut self) -> Vec<AnyRecord> {
        erase_records(self.out.records.drain(..))
    }

    fn drain_messages(&mut self, send: &mut dyn FnMut(Outbound<AnyMessage>)) {
        for Outbound { to, message, condition } in self.out.messages.drain(..) {
            send(Outbound { to, message: AnyMessage::new(message), condition });
        }
    }

    fn deliveries(&self) -> &[Delivery] {
        &self.out.deliveries
    }

    fn lanes(&mut self) -> Lanes<'_> {
        let Output { deliveries, answers, notes, snapshot_wanted, .. } = &mut self.out;
        Lanes { deliveries, answers, notes, snapshot_wanted }
    }

    fn as_any(&self) -> &dyn Any {
        &self.protocol
    }

    fn as_any_mut(&mut self) -> &mut dyn Any {
        &mut self.protocol
    }
}
