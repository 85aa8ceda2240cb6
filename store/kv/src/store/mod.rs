//! The store: a state machine of versions, leases, alarms, members' attributes and watchers.
//!
//! [`Store::apply_op`] takes an operation through four steps:
//!
//! 1. While authentication is enabled, it checks the caller: see [`auth`](crate::auth).
//! 2. It validates the request, and checks the alarms and the store's quota (`Store::admit`).
//! 3. It executes the operation. All changes of keys get the same new revision.
//! 4. It passes the changes to the watchers.
//!
//! Only replicated state may decide whether an operation succeeds. Otherwise one replica could
//! apply a write that another refuses, and their revisions would differ from then on. Reads do not
//! go through the log: they use [`Store::view`] and its copies.
//!
//! Replicated state: versions, leases, alarms, members' attributes, the quotas, the last applied
//! position, the table of exactly-once requests, users and roles. Local state: watchers, the expiry
//! of leases, logins, and the progress of deferred work.
//!
//! | file | contents |
//! |---|---|
//! | `machine` | the interface for the replica: commands in, snapshots out and in |
//! | `managed` | the interface for the node: members, disk space, the expiry of leases |
//! | `plain` | the fast path for puts that cannot be refused |
//! | `needless_alarm` | writes that exceed the quota, but would store nothing |
//! | `deferred` | work in small steps between commands; the revocation of leases |
//! | `cleanup_pace` | pauses between those steps while clients write |
//! | `files` | long values: reading them ahead, reclaiming their space |
//! | `once` | exactly-once requests |
//! | `auth` | users and roles |
//! | `digest` | the digest of the replicated state |
//! | `convergent` | the store without a total order of commands |
//! | `merge` | merging two states of such a store |
//! | `founding` | a new cluster from a snapshot of another one; skipping revisions after a recovery |
//! | `import` | changes that another cluster has committed |

mod auth;
mod cleanup_pace;
mod convergent;
mod deferred;
mod digest;
mod files;
mod founding;
mod import;
mod machine;
mod managed;
mod merge;
mod needless_alarm;
mod once;
mod plain;
mod read_ahead;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Weak};

use smallvec::SmallVec;
use synod_core::{Audience, Command, Index, Lineage, NodeId, Wire, mutant};

use self::deferred::DeferredWork;
pub use self::files::Reclaim;
use self::files::Upkeep;
use self::read_ahead::ReadAhead;
use crate::auth::Directory;
use crate::counts::OperationCounts;
use crate::error::OpError;
use crate::hash::{CompactionHash, CompactionHashes, DueHash, HashKv};
use crate::lease::Leases;
use crate::lessor::Lessor;
use crate::marks::Convergent;
use crate::mutants::Mutant;
use crate::mvcc::{Change, Mvcc};
use crate::once::{Answered, Clients};
use crate::op::{
    Alarm, AlarmAction, AlarmKind, MemberAttributes, Op, OpReply, Put, RangeReply, RangeRequest,
    Reply, Txn, TxnReply,
};
use crate::quota::Quota;
use crate::quota::check::Writes;
use crate::scrub::Scrub;
use crate::txn::{self, Writer};
use crate::view::View;
use crate::watch::{Hub, WatchCounts};

/// The initial quota, until [`Op::SetQuota`] changes it: etcd's 2 GiB.
pub const QUOTA_BYTES_DEFAULT: u64 = 2 << 30;

/// The room below the quota that a lease grant needs, as in etcd. Leases do not count in
/// [`Store::size`].
const LEASE_COST_BYTES: u64 = 64;

/// One replica's key-value store.
///
/// Invariant: with a total order, replicas that have applied the same commands have the same
/// [`Store::digest`].
#[derive(Debug)]
pub struct Store {
    pub(crate) mvcc: Mvcc,
    pub(crate) leases: Leases,
    pub(crate) alarms: BTreeSet<Alarm>,
    /// The alarm that a write raised although it would not have filled the store. Not replicated.
    needless_alarm: Option<Alarm>,
    pub(crate) members: Arc<BTreeMap<u64, MemberAttributes>>,
    /// The limit of [`Store::size`] in bytes, or 0 for no limit.
    pub(crate) quota: u64,
    pub(crate) applied: Index,
    /// Identifies the sequence of applied commands, so that members can detect that they have
    /// diverged.
    pub(crate) lineage: Lineage,
    /// The progress of freeing the memory of compacted versions.
    pub(crate) scrub: Scrub,
    deferred: DeferredWork,
    /// The progress of freeing the disk space of compacted versions.
    upkeep: Upkeep,
    /// The values that the current batch compares or keeps, if any; another thread may set them.
    read_ahead: ReadAhead,
    /// The table of applied exactly-once requests.
    pub(crate) clients: Clients,
    /// The replies to exactly-once requests that the server has not taken yet. `None` until
    /// [`Store::keep_answers`] is called.
    pub(crate) answers: Option<Vec<Answered>>,
    /// Whether replies leave slow reads to another thread; see [`Store::put_off_reads`].
    puts_off_reads: bool,
    /// Users and roles.
    pub(crate) directory: Directory,
    /// The marks of the last writes, for a convergent store.
    pub(crate) convergent: Option<Convergent>,
    lessor: Lessor,
    pub(crate) hub: Hub,
    pub(crate) counts: Arc<OperationCounts>,
    /// The changes of the current write; kept to reuse its allocation.
    changes: Vec<Change>,
    /// The newest frozen view, while it is in use.
    frozen: Weak<View>,
    /// Hashes from before the last compactions, if enabled.
    pub(crate) compaction_hashes: Option<CompactionHashes>,
}

impl Default for Store {
    fn default() -> Self {
        Store::new()
    }
}

impl Store {
    /// An empty store.
    #[must_use]
    pub fn new() -> Store {
        Store {
            mvcc: Mvcc::new(),
            leases: Leases::default(),
            alarms: BTreeSet::new(),
            needless_alarm: None,
            members: Arc::default(),
            quota: QUOTA_BYTES_DEFAULT,
            applied: Index::ZERO,
            lineage: Lineage::default(),
            scrub: Scrub::default(),
            deferred: DeferredWork::default(),
            upkeep: Upkeep::default(),
            read_ahead: ReadAhead::default(),
            clients: Clients::default(),
            answers: None,
            puts_off_reads: false,
            directory: Directory::default(),
            convergent: None,
            lessor: Lessor::default(),
            hub: Hub::default(),
            counts: Arc::default(),
            changes: Vec::new(),
            frozen: Weak::new(),
            compaction_hashes: None,
        }
    }

    /// Applies the command at the log position `at`. `audience` says whether a client waits for the
    /// reply at this replica; it never changes the effect.
    pub fn apply_command(&mut self, at: Index, command: &Command, audience: Audience) -> Reply {
        assert!(at >= self.applied, "positions ascend: {at:?} after {:?}", self.applied);
        self.applied = at;
        self.count_logged(command.payload.len());
        if let Some(reply) = self.extend_lineage(at, command) {
            return reply;
        }
        if let Some(reply) = self.apply_plain(&command.payload, audience) {
            return reply;
        }
        match Op::decode_all(command.payload.clone()) {
            Ok(op) => self.apply_op(&op, command.id.origin, audience),
            Err(error) => self.reply(Err(error.into())),
        }
    }

    /// Applies an operation that the replica `origin` proposed.
    pub fn apply_op(&mut self, op: &Op, origin: NodeId, audience: Audience) -> Reply {
        if let Op::Once(once) = op {
            return self.apply_once(once, origin, audience);
        }
        let op = match self.authorize(op) {
            Ok(op) => op,
            Err(error) => return self.reply(Err(error)),
        };
        // Commands in the log are not trusted: those that would break the store's invariants are
        // refused here again. The limit of operations in a transaction is each server's own
        // setting, so it must not apply here.
        if let Err(error) = op.validate(usize::MAX).and_then(|()| self.admit(op, origin)) {
            return self.reply(Err(error));
        }
        let result = match op {
            Op::Put(put) => self.put(put, audience),
            Op::DeleteRange(delete) => {
                self.counts.count_delete(delete);
                let reply = self.write(audience, |writer| writer.delete_range(delete));
                Ok(OpReply::DeleteRange(reply))
            }
            Op::Txn(txn) => self.txn(txn, audience),
            Op::Compact { revision } => self.compact(*revision),
            Op::LeaseGrant { id, ttl } => self.lease_grant(*id, *ttl),
            Op::LeaseRevoke { id } => self.lease_revoke(*id),
            Op::LeaseCheckpoint { remaining } => {
                self.lease_checkpoint(remaining);
                Ok(OpReply::LeaseCheckpoint)
            }
            Op::Alarm(action) => Ok(OpReply::Alarm(self.alarm(*action))),
            Op::MemberPublish { node, attributes } => {
                self.members_mut().insert(*node, attributes.clone());
                Ok(OpReply::Done)
            }
            Op::MemberForget { node } => {
                self.members_mut().remove(node);
                self.alarms.retain(|alarm| alarm.member != *node);
                Ok(OpReply::Done)
            }
            Op::SetQuota { bytes } => {
                self.quota = *bytes;
                Ok(OpReply::Done)
            }
            Op::SkipRevisions { if_below, to } => self.skip_revisions(*if_below, *to),
            Op::PrefixQuota { prefix, limits } => {
                self.mvcc.quotas.set(&self.mvcc.view, prefix, *limits).map(|()| OpReply::Done)
            }
            Op::Auth(change) => self.change_auth(change),
            // Decoding never nests these two, and a caller that builds an `Op` must not either.
            Op::Once(_) | Op::Signed(_) => unreachable!("they were taken apart above"),
        };
        self.reply_to(audience, result)
    }

    /// Builds the reply to an applied operation. It has no content if no client waits, and is
    /// complete unless the server has called [`Store::put_off_reads`].
    fn reply_to(&self, audience: Audience, result: Result<OpReply, OpError>) -> Reply {
        let result = match audience {
            Audience::Client if self.puts_off_reads => result,
            Audience::Client => result.and_then(|mut reply| {
                reply.read()?;
                Ok(reply)
            }),
            Audience::None => result.map(|_| OpReply::Silent),
        };
        self.reply(result)
    }

    pub(crate) fn reply(&self, result: Result<OpReply, OpError>) -> Reply {
        Reply { revision: self.revision(), result }
    }

    /// Checks an operation against the alarms, then against the quota. As in etcd, exceeding the
    /// quota raises the NOSPACE alarm, in the name of the member that proposed the operation.
    fn admit(&mut self, op: &Op, origin: NodeId) -> Result<(), OpError> {
        self.check_alarms(op)?;
        if self.is_over_quota(op) {
            let alarm = Alarm { member: origin.0, kind: AlarmKind::NoSpace };
            self.alarms.insert(alarm);
            // The alarm is needless if the operation fails for another reason too, or if the branch
            // of a transaction that would run fits.
            let is_needless = self.try_without_effect(op).is_err();
            self.needless_alarm = is_needless.then_some(alarm);
            return Err(OpError::NoSpace);
        }
        Ok(())
    }

    /// Refuses what an active alarm forbids, whichever member raised it.
    ///
    /// As in etcd, CORRUPT stops all changes of keys and leases. NOSPACE stops only operations that
    /// need room, so that an operator can still delete and compact. Neither stops the command that
    /// disarms it.
    fn check_alarms(&self, op: &Op) -> Result<(), OpError> {
        if self.alarms.is_empty() {
            return Ok(());
        }
        let is_raised = |kind| self.alarms.iter().any(|alarm| alarm.kind == kind);
        let changes_data = match op {
            Op::Txn(txn) => !txn.is_read_only(),
            Op::Put(_)
            | Op::DeleteRange(_)
            | Op::Compact { .. }
            | Op::LeaseGrant { .. }
            | Op::LeaseRevoke { .. }
            | Op::LeaseCheckpoint { .. } => true,
            Op::Alarm(_)
            | Op::MemberPublish { .. }
            | Op::MemberForget { .. }
            | Op::SetQuota { .. }
            | Op::SkipRevisions { .. }
            | Op::PrefixQuota { .. }
            | Op::Auth(_)
            | Op::Once(_) => false,
            Op::Signed(signed) => return self.check_alarms(&signed.op),
        };
        if changes_data && is_raised(AlarmKind::Corrupt) {
            return Err(OpError::Corrupt);
        }
        if op.cost() > 0 && is_raised(AlarmKind::NoSpace) {
            return Err(OpError::NoSpace);
        }
        Ok(())
    }

    pub(crate) fn is_over_quota(&self, op: &Op) -> bool {
        self.exceeds_quota(op.cost())
    }

    /// Whether `cost` more bytes would exceed the quota. As in etcd, reaching it exactly counts as
    /// exceeding it.
    fn exceeds_quota(&self, cost: u64) -> bool {
        cost > 0 && self.quota > 0 && self.size().saturating_add(cost) >= self.quota
    }

    /// An early check before the server proposes an operation: refuses what the active alarms
    /// forbid. Applying checks again.
    ///
    /// # Errors
    /// [`OpError::Corrupt`] or [`OpError::NoSpace`] while their alarms are active. A write that
    /// would exceed the quota passes while there is no alarm, because applying it raises the alarm.
    /// A convergent store checks the quota here, because applying may not refuse anything, and also
    /// refuses operations that need a total order ([`OpError::NeedsOneOrder`]).
    pub fn precheck(&self, op: &Op) -> Result<(), OpError> {
        if self.convergent.is_some() {
            op.needs_one_order()?;
            self.check_room(op)?;
        }
        self.check_alarms(op)
    }

    /// From now on, replies leave reads of many keys and of values on disk to [`OpReply::read`], so
    /// that they do not delay the thread that applies commands.
    pub fn put_off_reads(&mut self) {
        self.puts_off_reads = true;
    }

    /// Runs a write, and passes its events to the watchers. As in etcd, a write gets a new revision
    /// only if it changes a key.
    fn write<R>(&mut self, audience: Audience, work: impl FnOnce(&mut Writer<'_>) -> R) -> R {
        let mut changes = std::mem::take(&mut self.changes);
        let keys_max = self.deferred.keys_max;
        let mut writer =
            Writer::new(&mut self.mvcc, &mut self.leases, &mut changes, keys_max, audience)
                .putting_off(self.puts_off_reads);
        let reply = work(&mut writer);
        if writer.count() > 0 {
            self.mvcc.view.revision += 1;
            self.publish(&changes);
            changes.clear();
        }
        self.changes = changes;
        reply
    }

    /// Runs a write of a convergent store. It gets a new revision even if it changes nothing:
    /// whether it wins depends on the order of delivery, and the revision must not.
    pub(crate) fn write_stamped<R>(
        &mut self,
        audience: Audience,
        work: impl FnOnce(&mut Writer<'_>, &mut Convergent) -> R,
    ) -> R {
        let mut changes = std::mem::take(&mut self.changes);
        let convergent = self.convergent.as_mut().expect("only a convergent store takes stamps");
        let keys_max = self.deferred.keys_max;
        let mut writer =
            Writer::new(&mut self.mvcc, &mut self.leases, &mut changes, keys_max, audience);
        let reply = work(&mut writer, convergent);
        self.mvcc.view.revision += 1;
        self.publish(&changes);
        changes.clear();
        self.changes = changes;
        reply
    }

    /// Applies a single put. Everything that can fail comes first, because a write cannot be rolled
    /// back.
    fn put(&mut self, put: &Put, audience: Audience) -> Result<OpReply, OpError> {
        txn::check_put(&self.mvcc.view, &self.leases, put)?;
        let kept = Vec::from_iter(txn::kept_value(&self.mvcc.view, self.prefetched(), put)?);
        let value_bytes = kept.first().unwrap_or(&put.value).len();
        // The cheap check assumes that the key is new. Only a put that fails it needs the exact
        // one.
        if !self.mvcc.quotas.has_room(&put.key, value_bytes) {
            let writes =
                Writes { puts: SmallVec::from([(&put.key[..], value_bytes)]), deletes: Vec::new() };
            self.mvcc.quotas.admit(&self.mvcc.view, &writes)?;
        }
        self.counts.count_put(put);
        Ok(OpReply::Put(self.write(audience, |writer| writer.keeping(kept).put(put))))
    }

    /// Applies a transaction. Everything that can fail comes first, so that it takes effect
    /// completely or not at all.
    fn txn(&mut self, txn: &Txn, audience: Audience) -> Result<OpReply, OpError> {
        let path = txn::decide(&self.mvcc.view, self.prefetched(), txn)?;
        // A replica without a waiting client skips the reads, but must still check them. Otherwise
        // it would apply the writes of a transaction that fails at the client's replica.
        let checked = txn::check(&self.mvcc.view, &self.leases, txn, &path);
        mutant!(ChecksForClients => let checked = only_for_clients(checked, audience));
        checked?;
        let kept = txn::kept_values(&self.mvcc.view, self.prefetched(), txn, &path)?;
        let has_quotas = self.mvcc.quotas.is_used();
        mutant!(QuotaSkipsTransactions => let has_quotas = false);
        if has_quotas {
            self.mvcc.quotas.admit(&self.mvcc.view, &txn::writes(txn, &path, &kept))?;
        }
        self.counts.count_txn(txn, path.0.iter().copied(), audience);
        Ok(OpReply::Txn(self.write(audience, |writer| writer.keeping(kept).txn(txn, &path))))
    }

    /// Makes the revisions below `revision` unreadable at once. Their memory and disk space are
    /// freed later.
    pub(crate) fn compact(&mut self, revision: i64) -> Result<OpReply, OpError> {
        let view = &self.mvcc.view;
        // As in etcd, repeating a compaction is an error.
        if revision <= view.compacted {
            return Err(OpError::Compacted);
        }
        if revision > view.revision {
            return Err(OpError::FutureRevision);
        }
        if self.compaction_hashes.is_some() {
            // The hash covers versions that this compaction removes, so it needs the earlier state.
            let view = self.freeze_view();
            self.compaction_hashes.get_or_insert_default().push(view, revision);
        }
        self.upkeep.stale_bytes += self.mvcc.compact(revision);
        self.upkeep.is_reclaim_due = true;
        self.scrub.begin();
        self.hub.compacted(revision);
        // etcd reads the store once for the revision in its reply.
        self.counts.count_range();
        Ok(OpReply::Compact)
    }

    fn lease_grant(&mut self, id: i64, ttl: i64) -> Result<OpReply, OpError> {
        self.leases.grant(id, ttl)?;
        self.counts.leases_granted.fetch_add(1, Relaxed);
        if let Some(lease) = self.leases.get(id) {
            self.lessor.granted(id, lease);
        }
        Ok(OpReply::LeaseGrant { id, ttl })
    }

    /// Stores the remaining seconds of leases. Skips unknown ones, because a lease can be revoked
    /// while its checkpoint is in flight.
    fn lease_checkpoint(&mut self, remaining: &[(i64, i64)]) {
        for &(id, seconds) in remaining {
            self.leases.checkpoint(id, seconds);
            if let Some(lease) = self.leases.get(id) {
                self.lessor.checkpointed(id, lease);
            }
        }
    }

    /// Raises or clears an alarm, and returns the alarm if its state has changed.
    fn alarm(&mut self, action: AlarmAction) -> Vec<Alarm> {
        let (changed, alarm) = match action {
            AlarmAction::Activate(alarm) => (self.alarms.insert(alarm), alarm),
            AlarmAction::Deactivate(alarm) => (self.alarms.remove(&alarm), alarm),
        };
        // An alarm that was raised explicitly must not be disarmed as needless.
        if self.needless_alarm == Some(alarm) {
            self.needless_alarm = None;
        }
        if changed { vec![alarm] } else { Vec::new() }
    }

    /// The operations that this replica has executed, for the metrics.
    #[must_use]
    pub fn counts(&self) -> &Arc<OperationCounts> {
        &self.counts
    }

    /// The position of the last command applied.
    #[must_use]
    pub fn applied(&self) -> Index {
        self.applied
    }

    /// The main revision of the last write.
    #[must_use]
    pub fn revision(&self) -> i64 {
        self.mvcc.view.revision
    }

    /// The lowest revision that can be read, or [`COMPACTED_NEVER`](crate::view::COMPACTED_NEVER).
    #[must_use]
    pub fn compacted(&self) -> i64 {
        self.mvcc.view.compacted
    }

    /// Reads a range at the current or an earlier revision.
    ///
    /// # Errors
    /// If the revision or a value cannot be read.
    pub fn range(&self, request: &RangeRequest) -> Result<RangeReply, OpError> {
        self.mvcc.view.range(request)
    }

    /// Runs a read-only transaction.
    ///
    /// # Errors
    /// As [`Store::range`]; [`OpError::Malformed`] if the chosen branch has anything but ranges.
    pub fn read_txn(&self, txn: &Txn) -> Result<TxnReply, OpError> {
        self.mvcc.view.read_txn(txn)
    }

    /// The current state for reading.
    #[must_use]
    pub fn view(&self) -> &View {
        &self.mvcc.view
    }

    /// An immutable copy of the current state, for reads on other threads while writes continue.
    /// Copies of the same moment are shared.
    pub fn freeze_view(&mut self) -> Arc<View> {
        if let Some(view) = self.frozen.upgrade()
            && view.revision == self.revision()
            && view.compacted == self.compacted()
        {
            return view;
        }
        let view = Arc::new(self.mvcc.view.clone());
        self.frozen = Arc::downgrade(&view);
        view
    }

    /// Keeps the hashes of compacted revisions from now on. The caller must poll
    /// [`Store::due_hash`]: the state before a compaction stays in memory until its hash is
    /// computed.
    pub fn keep_compaction_hashes(&mut self) {
        self.compaction_hashes.get_or_insert_default();
    }

    /// The next hash to compute, for [`Store::hash_computed`].
    #[must_use]
    pub fn due_hash(&self) -> Option<DueHash> {
        self.compaction_hashes.as_ref()?.due()
    }

    /// Stores the result of a [`DueHash`], and releases the state that it was computed from.
    pub fn hash_computed(&mut self, hash: HashKv) {
        if let Some(hashes) = &mut self.compaction_hashes {
            hashes.computed(hash);
        }
    }

    /// The hash of a revision from before its compaction; `None` unless a recent compaction was at
    /// exactly this revision, and [`Store::keep_compaction_hashes`] was called before.
    #[must_use]
    pub fn compaction_hash(&self, revision: i64) -> Option<CompactionHash> {
        self.compaction_hashes.as_ref()?.get(revision)
    }

    /// The existing leases.
    #[must_use]
    pub fn leases(&self) -> &Leases {
        &self.leases
    }

    /// The timers that expire leases while this replica is the leader.
    pub fn lessor(&mut self) -> &mut Lessor {
        &mut self.lessor
    }

    /// Makes this replica decide when leases expire; see [`Lessor::promote`].
    pub fn promote_lessor(&mut self, now: synod_core::Time, extension: std::time::Duration) {
        self.lessor.promote(&self.leases, now, extension);
    }

    /// The watchers.
    pub fn hub(&mut self) -> &mut Hub {
        &mut self.hub
    }

    /// The number of watchers, and the size of their queues.
    #[must_use]
    pub fn watch_census(&self) -> WatchCounts {
        self.hub.census()
    }

    /// The active alarms.
    #[must_use]
    pub fn alarms(&self) -> &BTreeSet<Alarm> {
        &self.alarms
    }

    /// The members' attributes, by node ID.
    #[must_use]
    pub fn members(&self) -> &BTreeMap<u64, MemberAttributes> {
        &self.members
    }

    fn members_mut(&mut self) -> &mut BTreeMap<u64, MemberAttributes> {
        Arc::make_mut(&mut self.members)
    }

    /// The limit of [`Store::size`] in bytes, or 0 for no limit.
    #[must_use]
    pub fn quota(&self) -> u64 {
        self.quota
    }

    /// The quotas of prefixes, in their order.
    pub fn prefix_quotas(&self) -> impl Iterator<Item = &Quota> {
        self.mvcc.quotas.quotas()
    }

    /// The bytes that the quota limits: all versions that are not compacted, with a fixed overhead
    /// for each. With a total order, this is equal on all replicas. A convergent store adds the
    /// marks of its recent writes.
    #[must_use]
    pub fn size(&self) -> u64 {
        self.mvcc.size() + self.convergent.as_ref().map_or(0, Convergent::bytes)
    }

    /// The size of all records and values of this replica before compression, with compacted ones
    /// that it still holds.
    #[must_use]
    pub fn size_held(&self) -> u64 {
        let arena = &self.mvcc.view.arena;
        arena.bytes_held() as u64 + arena.values.bytes()
    }

    /// The number of keys that exist.
    #[must_use]
    pub fn keys(&self) -> usize {
        self.mvcc.keys()
    }

    /// The number of keys in this replica's memory, including deleted ones with a tombstone.
    #[must_use]
    pub fn keys_held(&self) -> usize {
        self.mvcc.view.index.len()
    }
}

/// The defect of [`Mutant::ChecksForClients`]: a check fails only where a client waits.
fn only_for_clients(checked: Result<(), OpError>, audience: Audience) -> Result<(), OpError> {
    if audience == Audience::Client { checked } else { Ok(()) }
}

impl Op {
    /// The bytes of room below the quota that this operation needs. It is 0 for operations that add
    /// nothing or free space.
    #[must_use]
    pub fn cost(&self) -> u64 {
        match self {
            Op::Put(put) => put.cost(),
            Op::Txn(txn) => txn.cost(),
            Op::LeaseGrant { .. } => LEASE_COST_BYTES,
            Op::Signed(signed) => signed.op.cost(),
            _ => 0,
        }
    }
}
