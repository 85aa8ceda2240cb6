//! A convergent store for causal broadcast: replicas apply writes in different orders and end up
//! with the same keys.
//!
//! Two replicas may apply two concurrent puts of a key in either order. So each write carries a
//! mark, its hybrid logical clock and its origin, and a key keeps the write with the greatest mark:
//! last writer wins. A write that loses counts as a revision and changes nothing. This makes causal
//! consistency *convergent* (CCv; Bouajjani et al., POPL'17): without it, replicas that saw
//! concurrent writes in different orders would differ for ever.
//!
//! Deletions are writes, too. A deleted key keeps its mark, and a deleted range leaves a mark on
//! the whole range. Otherwise an older put that arrives later would restore what was deleted.
//!
//! **The floor bounds memory.** With each delivery the protocol gives a clock that every future
//! delivery exceeds ([`Stamp::floor`]). A mark at or below it can no longer win or lose, so it is
//! dropped, for live and deleted keys alike. So only recent writes have marks, and all marks are
//! gone once every member has delivered everything. The marks that a disconnected member holds up
//! count against the quota.
//!
//! **Revisions are local to a replica.** Each delivered command counts one, whether it wins or
//! loses. So a revision never decreases at a replica, and replicas that delivered the same commands
//! have the same revision; before that, the same number at two replicas means different states. A
//! snapshot of another replica brings that replica's history: the local one ends, and watchers are
//! told that it was compacted.
//!
//! [`Op::needs_one_order`] refuses operations that need a total order. It looks at the request
//! alone: a replica must not refuse what another carries out, so the decision cannot depend on
//! state.

use bytes::Bytes;
use synod_core::{Audience, Command, Index, NodeId, Stamp, Vector, Wire};

use super::Store;
use crate::arena::mix;
use crate::error::OpError;
use crate::interval::Interval;
use crate::interval::NO_END;
use crate::marks::{Convergent, DeletedRange, Mark};
use crate::op::{
    DeleteRange, DeleteReply, MemberAttributes, Op, OpReply, Put, PutReply, Reply, Txn, TxnOp,
    TxnOpReply, TxnReply,
};
use crate::op_wire::WireAttributes;
use crate::txn::Writer;

/// The error texts that tell a client why its operation needs a total order.
mod reasons {
    pub(super) const COMPARES: &str = "causal broadcast has no total order of writes: a transaction cannot compare before it writes";
    pub(super) const IGNORE: &str = "causal broadcast has no total order of writes: a put cannot keep a value or lease that other replicas may not have";
    pub(super) const LEASES: &str =
        "causal broadcast has no leader to expire a lease, and no total order for the expiry";
    pub(super) const ALARMS: &str = "causal broadcast has no total order: each member enforces its own quota, and alarms cannot be raised or disarmed";
    pub(super) const AUTH: &str = "causal broadcast has no total order: replicas would disagree on which writes preceded the revocation of a permission";
    pub(super) const QUOTAS: &str = "causal broadcast has no total order: replicas would disagree on which writes exceed the quota of a prefix";
    pub(super) const EXACTLY_ONCE: &str = "causal broadcast has no total order of writes: replicas would answer the same request differently";
    pub(super) const RECOVERIES: &str =
        "under causal broadcast revisions belong to one replica: a cluster cannot skip any";
    pub(super) const REVISION: &str = "under causal broadcast revisions belong to one replica: a replicated transaction cannot read at a revision";
}

impl Op {
    /// Refuses an operation that cannot be carried out without a total order of writes. Looks at
    /// nothing but the request.
    ///
    /// # Errors
    /// [`OpError::NeedsOneOrder`] with the reason.
    pub fn needs_one_order(&self) -> Result<(), OpError> {
        let refuse = |reason| Err(OpError::NeedsOneOrder(reason));
        match self {
            Op::Put(put) => put_needs_one_order(put),
            Op::Txn(txn) => txn_needs_one_order(txn),
            Op::LeaseGrant { .. } | Op::LeaseRevoke { .. } | Op::LeaseCheckpoint { .. } => {
                refuse(reasons::LEASES)
            }
            Op::Alarm(_) => refuse(reasons::ALARMS),
            Op::PrefixQuota { .. } => refuse(reasons::QUOTAS),
            Op::SkipRevisions { .. } => refuse(reasons::RECOVERIES),
            Op::Once(_) => refuse(reasons::EXACTLY_ONCE),
            Op::Auth(_) | Op::Signed(_) => refuse(reasons::AUTH),
            Op::DeleteRange(_)
            | Op::Compact { .. }
            | Op::MemberPublish { .. }
            | Op::MemberForget { .. }
            | Op::SetQuota { .. } => Ok(()),
        }
    }
}

fn put_needs_one_order(put: &Put) -> Result<(), OpError> {
    if put.lease != 0 {
        return Err(OpError::NeedsOneOrder(reasons::LEASES));
    }
    if put.flags.ignore_value || put.flags.ignore_lease {
        return Err(OpError::NeedsOneOrder(reasons::IGNORE));
    }
    Ok(())
}

fn txn_needs_one_order(txn: &Txn) -> Result<(), OpError> {
    if !txn.compare.is_empty() {
        return Err(OpError::NeedsOneOrder(reasons::COMPARES));
    }
    // Without compares the success branch always runs.
    for op in &txn.success {
        match op {
            TxnOp::Put(put) => put_needs_one_order(put)?,
            TxnOp::Txn(inner) => txn_needs_one_order(inner)?,
            TxnOp::Range(range) if range.revision > 0 => {
                return Err(OpError::NeedsOneOrder(reasons::REVISION));
            }
            TxnOp::Empty => return Err(OpError::KeyNotFound),
            TxnOp::Range(_) | TxnOp::DeleteRange(_) => {}
        }
    }
    Ok(())
}

impl Store {
    /// An empty store that converges with others of its kind in any order of delivery; `node` is
    /// its replica.
    #[must_use]
    pub fn convergent(node: NodeId) -> Store {
        let mut store = Store::new();
        store.convergent = Some(Convergent::new(node));
        store
    }

    /// The number of applied deliveries of each origin, which session tokens are made of. `None`
    /// for a store with a total order.
    #[must_use]
    pub fn vector(&self) -> Option<&Vector> {
        self.convergent.as_ref().map(|convergent| &convergent.vector)
    }

    /// The clock that all future writes exceed, according to the last delivery; 0 for a store with
    /// a total order. Marks up to it are dropped, so a write at or below it could win although it
    /// should lose.
    #[must_use]
    pub fn floor(&self) -> u64 {
        self.convergent.as_ref().map_or(0, |convergent| convergent.floor)
    }

    /// The number of marks of keys and ranges that are kept to resolve conflicts with later writes.
    #[must_use]
    pub fn marks_held(&self) -> usize {
        self.convergent
            .as_ref()
            .map_or(0, |convergent| convergent.keys.len() + convergent.ranges.len())
    }

    /// Whether there is room for an operation. Checked before a command is broadcast, because every
    /// replica must carry out what was broadcast.
    ///
    /// # Errors
    /// [`OpError::NoSpace`] at the quota.
    pub(crate) fn check_room(&self, op: &Op) -> Result<(), OpError> {
        if self.is_over_quota(op) { Err(OpError::NoSpace) } else { Ok(()) }
    }

    /// A digest of the keys and values, without their history: equal for replicas that have
    /// delivered the same writes in different orders. Reads everything.
    #[must_use]
    pub fn contents_digest(&self) -> u64 {
        let view = &self.mvcc.view;
        let mut sum = 0;
        for at in view.live_span(&[], NO_END) {
            let record = view.arena.record(at);
            let mut add = |part: &[u8]| {
                sum = mix(sum ^ u64::from(crc32c::crc32c(part)) << 32 ^ part.len() as u64)
            };
            add(record.key());
            // A value that cannot be read makes the digest differ.
            let _ = view.arena.with_value(&record, add);
        }
        for (node, attributes) in self.members() {
            sum = mix(sum ^ node);
            sum = mix(
                sum ^ u64::from(crc32c::crc32c(&WireAttributes(attributes.clone()).to_bytes()))
            );
        }
        sum
    }

    /// Counts a delivery in the vector, and drops the marks that its floor makes unnecessary.
    pub(crate) fn take_stamp(&mut self, stamp: &Stamp) {
        let convergent = self.convergent.as_mut().expect("only a convergent store takes stamps");
        let known = convergent.vector.get(stamp.origin);
        assert_eq!(
            stamp.number,
            known + 1,
            "deliveries of {:?} come in their order, without gaps",
            stamp.origin
        );
        convergent.vector.raise(stamp.origin, stamp.number);
        convergent.raise_floor(stamp.floor);
    }

    /// Applies a delivered command. It gets a revision whether its writes win, lose or are refused.
    pub(crate) fn apply_stamped_command(
        &mut self,
        at: Index,
        stamp: &Stamp,
        command: &Command,
        audience: Audience,
    ) -> Reply {
        assert!(at >= self.applied, "positions ascend: {at:?} after {:?}", self.applied);
        self.applied = at;
        let convergent = self.convergent.as_mut().expect("only a convergent store takes stamps");
        let mark = Mark::of(stamp);
        debug_assert!(
            mark.clock > convergent.floor,
            "nothing comes at or below the floor: {mark:?}"
        );
        let commands = convergent.commands.get(stamp.origin) + 1;
        convergent.commands.raise(stamp.origin, commands);
        let is_own = stamp.origin == convergent.node;
        let result = match decode_convergent(command) {
            Ok(op) => self.converge(&op, mark, is_own, audience),
            Err(error) => {
                self.skip_revision();
                Err(error)
            }
        };
        self.reply_to(audience, result)
    }

    /// Gives a revision to a command that changes no key.
    fn skip_revision(&mut self) {
        self.write_stamped(Audience::None, |_, _| {});
    }

    /// Executes an operation that needs no total order. `is_own` says whether this replica
    /// broadcast it.
    fn converge(
        &mut self,
        op: &Op,
        mark: Mark,
        is_own: bool,
        audience: Audience,
    ) -> Result<OpReply, OpError> {
        match op {
            Op::Put(put) => {
                self.counts.count_put(put);
                Ok(OpReply::Put(self.write_stamped(audience, |writer, convergent| {
                    convergent.put(writer, put, mark)
                })))
            }
            Op::DeleteRange(delete) => {
                self.counts.count_delete(delete);
                Ok(OpReply::DeleteRange(self.write_stamped(audience, |writer, convergent| {
                    convergent.delete(writer, delete, mark)
                })))
            }
            Op::Txn(txn) => {
                // Without compares, every condition holds.
                self.counts.count_txn(txn, std::iter::repeat(true), audience);
                Ok(OpReply::Txn(self.write_stamped(audience, |writer, convergent| {
                    let mut reply = convergent.txn(writer, txn, mark, audience);
                    reply.revision = writer.next_revision();
                    reply
                })))
            }
            // A compaction only affects the replica that was asked: revisions are local.
            Op::Compact { revision } => {
                self.skip_revision();
                if is_own { self.compact(*revision) } else { Ok(OpReply::Compact) }
            }
            Op::MemberPublish { node, attributes } => {
                self.write_member(*node, Some(attributes), mark);
                self.skip_revision();
                Ok(OpReply::Done)
            }
            Op::MemberForget { node } => {
                self.write_member(*node, None, mark);
                self.skip_revision();
                Ok(OpReply::Done)
            }
            // The quota, too, is local to each replica.
            Op::SetQuota { bytes } => {
                if is_own {
                    self.quota = *bytes;
                }
                self.skip_revision();
                Ok(OpReply::Done)
            }
            Op::LeaseGrant { .. }
            | Op::LeaseRevoke { .. }
            | Op::LeaseCheckpoint { .. }
            | Op::Alarm(_)
            | Op::SkipRevisions { .. }
            | Op::PrefixQuota { .. }
            | Op::Auth(_)
            | Op::Signed(_)
            | Op::Once(_) => {
                unreachable!("it was refused by `needs_one_order`")
            }
        }
    }

    /// Sets or removes a member's attributes, unless a later write of them was delivered first.
    fn write_member(&mut self, member: u64, attributes: Option<&MemberAttributes>, mark: Mark) {
        let convergent = self.convergent.as_mut().expect("only a convergent store takes stamps");
        if convergent.members.get(&member).is_some_and(|known| *known >= mark) {
            return;
        }
        convergent.members.insert(member, mark);
        match attributes {
            Some(attributes) => self.members_mut().insert(member, attributes.clone()),
            None => self.members_mut().remove(&member),
        };
    }
}

/// Decodes a command, and checks that a convergent store can execute it.
fn decode_convergent(command: &Command) -> Result<Op, OpError> {
    let op = Op::decode_all(command.payload.clone())?;
    op.validate(usize::MAX)?;
    op.needs_one_order()?;
    Ok(op)
}

impl Convergent {
    /// Stores a put if it wins. One that loses also succeeds, as if it had been overwritten at
    /// once.
    fn put(&mut self, writer: &mut Writer<'_>, put: &Put, mark: Mark) -> PutReply {
        if !self.wins(&put.key, mark) {
            return PutReply { revision: writer.next_revision(), ..PutReply::default() };
        }
        self.mark_key(Bytes::copy_from_slice(&put.key), mark);
        writer.put(put)
    }

    /// Deletes the keys of a range, except those that a later write has set.
    fn delete(&mut self, writer: &mut Writer<'_>, delete: &DeleteRange, mark: Mark) -> DeleteReply {
        let mut reply = if self.wins_all_of(delete, mark) {
            writer.delete_range(delete)
        } else {
            let older = writer.live_keys(delete).filter(|key| self.wins(key, mark));
            let older: Vec<Bytes> = older.map(Bytes::copy_from_slice).collect();
            writer.delete_keys(&older, delete.prev_kv)
        };
        // The mark is needed even if no key was deleted: an older put may still arrive.
        let key = Bytes::copy_from_slice(&delete.key);
        if !delete.range_end.is_empty() {
            self.mark_range(DeletedRange {
                key,
                range_end: Bytes::copy_from_slice(&delete.range_end),
                mark,
            });
        } else if self.wins(&key, mark) {
            self.mark_key(key, mark);
        }
        reply.revision = writer.next_revision();
        reply
    }

    /// Whether a deletion is later than all known writes in its range.
    fn wins_all_of(&self, delete: &DeleteRange, mark: Mark) -> bool {
        if delete.range_end.is_empty() {
            self.wins(&delete.key, mark)
        } else {
            self.wins_all(&Interval::of(&delete.key, &delete.range_end), mark)
        }
    }

    /// Runs a transaction without compares. Each of its writes wins or loses on its own.
    fn txn(
        &mut self,
        writer: &mut Writer<'_>,
        txn: &Txn,
        mark: Mark,
        audience: Audience,
    ) -> TxnReply {
        let has_client = audience == Audience::Client;
        let mut responses = Vec::new();
        for op in &txn.success {
            let response = match op {
                TxnOp::Put(put) => TxnOpReply::Put(self.put(writer, put, mark)),
                TxnOp::DeleteRange(delete) => {
                    TxnOpReply::DeleteRange(self.delete(writer, delete, mark))
                }
                TxnOp::Txn(inner) => TxnOpReply::Txn(self.txn(writer, inner, mark, audience)),
                TxnOp::Range(range) if has_client => writer.range(range),
                TxnOp::Range(_) | TxnOp::Empty => continue,
            };
            if has_client {
                responses.push(response);
            }
        }
        // The caller sets the outermost revision. etcd leaves the header of a nested transaction
        // empty.
        TxnReply { revision: 0, succeeded: true, responses }
    }
}
