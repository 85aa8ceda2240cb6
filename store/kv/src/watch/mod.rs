//! The watch hub: watchers, their progress and their queued events.
//!
//! A watcher is *synced* once everything up to the current revision has been queued for it; then
//! each write is queued as it is applied. Otherwise it *lags*, and `Hub::catch_up` sends it the
//! history, some revisions at a time. A watcher on a stream with a full queue starts to lag, and is
//! parked until there is room: it uses at most its queue, and delays no other watcher.
//!
//! Watchers with the same range, filters and `prev_kv` option form a group. Events are encoded once
//! for a group, and its watchers share the bytes.
//!
//! Clients rely on etcd's guarantees:
//!
//! - *Ordered, unique, reliable, resumable*: no event is reordered, repeated or skipped. Each
//!   watcher has the first revision that was not queued for it, and continues exactly there.
//! - *Atomic*: the events of one revision arrive together, because batches hold whole revisions.
//! - *Bookmarkable*: after a progress notification, no event at or below its revision follows. Only
//!   synced watchers get one, through the same queue as their events.
//!
//! The server opens a stream, creates watchers, and polls the streams that [`Hub::take_ready`]
//! returns until they have no more messages.
//!
//! | file | contents |
//! |---|---|
//! | this one | creating watchers; publishing a write to the synced ones |
//! | `catch_up` | serving lagging watchers from the history |
//! | `stream`, `event` | a stream's queue, and the encoding of events |
//! | `progress` | progress notifications |
//! | `room` | how much memory a stream gets, and watchers that wait for it |
//! | `spans`, `ranges` | finding the groups that watch a key |
//! | `hold` | watchers that wait for a large deletion |
//! | `cancel`, `owners` | snapshots, rollbacks and revoked permissions |
//!
//! (tidy: long because creating, publishing and cancelling all keep the groups consistent.)

mod cancel;
mod catch_up;
mod event;
mod hold;
mod owners;
mod progress;
mod ranges;
mod room;
mod spans;
mod stream;

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use slotmap::SlotMap;
use synod_core::mutant;

pub use crate::interval::prefix_end;
use event::Batcher;
pub use event::{EventBatch, Queued};
pub use owners::WatchOwner;
pub use progress::AudienceId;
use room::Room;
use spans::{GroupId, Span, Spans};
use stream::{Stream, UnreadableEvent, WatcherId};
pub use stream::{
    StreamId, TAKEN_BACK, WATCH_QUEUE_BYTES_MAX, WATCH_REPLIES_MAX, WatchOutput, WatchRefusal,
};

use crate::arena::Record;
use crate::budget::MemoryBudget;
use crate::mutants::Mutant;
use crate::mvcc::Change;
use crate::tombstones::DELETED_AT_ONCE_MAX;
use crate::view::{COMPACTED_NEVER, REVISION_FIRST, View};

/// The bytes of encoded events, unless [`Hub::use_budget`] is called.
const EVENTS_BYTES_MAX: usize = 256 << 20;

/// The memory of a watcher without its keys, roughly.
const WATCHER_BYTES: usize = 256;

/// A request to create a watcher.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct WatchRequest {
    /// The key, or the first key of the interval; empty means the first of all keys.
    pub key: Bytes,
    /// As in [`RangeRequest::range_end`](crate::op::RangeRequest::range_end).
    pub range_end: Bytes,
    /// The first revision to watch; 0: the next one.
    pub start_revision: i64,
    /// The watcher's ID on its stream; 0: the hub chooses.
    pub watch_id: i64,
    /// The options.
    pub flags: WatchFlags,
}

impl WatchRequest {
    /// An estimate of the memory that the watcher takes, in bytes.
    #[must_use]
    pub fn memory_bytes(&self) -> usize {
        WATCHER_BYTES + self.key.len() + self.range_end.len()
    }
}

/// The options of a watcher.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct WatchFlags {
    /// Send progress notifications.
    pub progress_notify: bool,
    /// Include the previous pair in each event.
    pub prev_kv: bool,
    /// Exclude puts.
    pub no_put: bool,
    /// Exclude deletions.
    pub no_delete: bool,
    /// Allow responses to be split into fragments.
    pub fragment: bool,
}

/// Everything that determines the encoding of a group's events.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct GroupKey {
    span: Span,
    prev_kv: bool,
    no_put: bool,
    no_delete: bool,
}

/// Watchers that get the same bytes for each event. A group exists as long as it has a watcher.
#[derive(Debug)]
struct Group {
    key: GroupKey,
    /// The watchers that get each write as it is applied.
    synced: Vec<WatcherId>,
    /// The number of watchers, synced or not.
    watchers: usize,
}

/// The list that a watcher is in. It is always in exactly one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum WatcherState {
    /// Synced, at this position of its group's list.
    Synced(usize),
    /// In the hub's list of lagging watchers.
    Lagging,
    /// In its stream's list of watchers that wait for room.
    Parked,
}

#[derive(Debug)]
struct Watcher {
    stream: StreamId,
    /// The ID by which the client knows the watcher; unique only within the stream.
    watch_id: i64,
    group: GroupId,
    /// See [`WatchRequest::memory_bytes`].
    memory_bytes: u32,
    state: WatcherState,
    /// The first revision that has not been queued. While the watcher is synced, only its own
    /// events advance this, so it may be far below the store's revision.
    next: i64,
    /// The last revision that its client has learned from a fresh event, or after a read.
    told: i64,
    flags: WatchFlags,
    /// Whether the watcher got events since the last round of progress notifications. Its creation
    /// does not count, or the first notification could take two intervals, where etcd takes one.
    was_active: bool,
    /// Whether the watcher lags because of a deferred deletion; see `hold`.
    is_held: bool,
}

impl Watcher {
    fn is_synced(&self) -> bool {
        matches!(self.state, WatcherState::Synced(_))
    }

    /// Whether the store's `revision` may be reported as this watcher's progress. A lagging watcher
    /// would still get earlier events. As in etcd, a watcher that starts in the future gets no
    /// progress either.
    fn is_current(&self, revision: i64) -> bool {
        self.is_synced() && self.next <= revision + 1
    }
}

/// All watchers.
#[derive(Debug)]
pub struct Hub {
    /// The store's revision, as of the last published write.
    revision: i64,
    compacted: i64,
    /// Streams and watchers are stored in the order of their creation, so that a write to ten
    /// thousand of them reads memory sequentially.
    streams: SlotMap<StreamId, Stream>,
    watchers: SlotMap<WatcherId, Watcher>,
    groups: HashMap<GroupId, Group, FixedState>,
    groups_by_key: HashMap<GroupKey, GroupId, FixedState>,
    spans: Spans,
    /// Lagging watchers, by the first revision that they miss.
    lagging: BTreeSet<(i64, WatcherId)>,
    /// Streams with messages that were not reported by [`Hub::take_ready`] yet.
    ready: Vec<StreamId>,
    /// The bytes of events in all queues; shared bytes count for each stream.
    bytes: usize,
    /// Counts encoded events, also after they have left their queues.
    budget: Arc<MemoryBudget>,
    /// Streams with an empty queue that wait for the budget, each with the bytes that it needs.
    starved: VecDeque<(StreamId, usize)>,
    /// The ID of the group that was created last.
    next_group: GroupId,
    /// The groups that match a write, each with the position of a matching change. Kept to reuse
    /// its allocation.
    concerned: Vec<(GroupId, usize)>,
    /// The maximum size of a stream's queue.
    queue_bytes_max: usize,
    /// See [`Hub::limit_batches`].
    batch_bytes_max: usize,
    owners: owners::Owners,
    audiences: progress::Audiences,
    hold: hold::Hold,
    /// A pass that has stopped within a large revision.
    suspended: Option<catch_up::Pass>,
    /// A pass that is over its budget is suspended once it has read this many versions of one
    /// revision.
    versions_at_once: usize,
}

impl Default for Hub {
    fn default() -> Self {
        Hub {
            revision: REVISION_FIRST,
            compacted: COMPACTED_NEVER,
            streams: SlotMap::default(),
            watchers: SlotMap::default(),
            groups: HashMap::default(),
            groups_by_key: HashMap::default(),
            spans: Spans::default(),
            lagging: BTreeSet::new(),
            ready: Vec::new(),
            bytes: 0,
            budget: Arc::new(MemoryBudget::new(EVENTS_BYTES_MAX)),
            starved: VecDeque::new(),
            next_group: 0,
            concerned: Vec::new(),
            queue_bytes_max: WATCH_QUEUE_BYTES_MAX,
            batch_bytes_max: usize::MAX,
            owners: owners::Owners::default(),
            audiences: progress::Audiences::default(),
            hold: hold::Hold::default(),
            suspended: None,
            versions_at_once: DELETED_AT_ONCE_MAX,
        }
    }
}

impl GroupKey {
    /// Whether the group's filters let a deletion (`tombstone`) or a put pass.
    fn wants(&self, tombstone: bool) -> bool {
        if tombstone { !self.no_delete } else { !self.no_put }
    }
}

impl Hub {
    /// Opens a stream.
    pub fn open_stream(&mut self) -> StreamId {
        self.streams.insert(Stream::default())
    }

    /// Closes a stream and drops its watchers and its queue.
    pub fn close_stream(&mut self, stream: StreamId) {
        let Some(closed) = self.streams.remove(stream) else { return };
        self.bytes -= closed.bytes;
        for (_, watcher) in closed.watchers {
            self.remove_watcher(watcher);
        }
    }

    /// The number of watchers of a stream.
    #[must_use]
    pub fn watcher_count(&self, stream: StreamId) -> usize {
        self.streams.get(stream).map_or(0, |open| open.watchers.len())
    }

    /// The sum of [`WatchRequest::memory_bytes`] over the watchers of a stream.
    #[must_use]
    pub fn watcher_bytes(&self, stream: StreamId) -> usize {
        self.streams.get(stream).map_or(0, |open| open.watcher_bytes)
    }

    /// Creates a watcher; the reply is queued on the stream.
    pub fn create(&mut self, stream: StreamId, request: &WatchRequest) {
        let Some(open) = self.streams.get_mut(stream) else { return };
        let revision = self.revision;
        let span = match check_request(open, request) {
            Ok(span) => span,
            Err(reason) => {
                self.queue_reply(stream, WatchOutput::Refused { revision, reason });
                return;
            }
        };
        let watch_id = if request.watch_id == 0 { open.take_free_id() } else { request.watch_id };
        // etcd confirms even a watcher whose start is compacted, and cancels it in a second
        // message.
        self.queue_reply(stream, WatchOutput::Created { watch_id, revision });
        if request.start_revision != 0 && request.start_revision < self.compacted {
            self.queue_reply(
                stream,
                WatchOutput::Compacted { watch_id, compact_revision: self.compacted },
            );
            return;
        }
        self.add_watcher(stream, watch_id, span, request);
    }

    /// Creates a watcher for a user. It is canceled if that user loses the permission to read its
    /// keys.
    pub fn create_for(
        &mut self,
        owner: Option<&WatchOwner>,
        stream: StreamId,
        request: &WatchRequest,
    ) {
        self.owners.next = owner.cloned();
        self.create(stream, request);
        self.owners.next = None;
    }

    /// Queues the refusal of a watcher that the server has rejected itself, as for a missing
    /// permission.
    pub fn refuse(&mut self, stream: StreamId, reason: impl Into<WatchRefusal>) {
        let reason = reason.into();
        self.queue_reply(stream, WatchOutput::Refused { revision: self.revision, reason });
    }

    /// Adds a watcher to a group, and to the synced or the lagging ones.
    fn add_watcher(&mut self, stream: StreamId, watch_id: i64, span: Span, request: &WatchRequest) {
        let WatchFlags { prev_kv, no_put, no_delete, .. } = request.flags;
        let key = GroupKey { span, prev_kv, no_put, no_delete };
        let group = match self.groups_by_key.get(&key) {
            Some(group) => *group,
            None => {
                self.next_group += 1;
                self.spans.insert(&key.span, self.next_group);
                self.groups_by_key.insert(key.clone(), self.next_group);
                self.groups.insert(self.next_group, Group { key, synced: Vec::new(), watchers: 0 });
                self.next_group
            }
        };
        let next =
            if request.start_revision == 0 { self.revision + 1 } else { request.start_revision };
        let watcher = Watcher {
            stream,
            watch_id,
            group,
            memory_bytes: request.memory_bytes() as u32,
            state: WatcherState::Lagging,
            next,
            told: 0,
            flags: request.flags,
            was_active: false,
            is_held: false,
        };
        let id = self.watchers.insert(watcher);
        self.owners.note(id);
        self.groups.get_mut(&group).expect("it was just looked up").watchers += 1;
        let open = self.streams.get_mut(stream).expect("the caller has it");
        open.watchers.insert(watch_id, id);
        open.watcher_bytes += request.memory_bytes();
        if let Some(audience) = open.audience.filter(|_| request.flags.progress_notify) {
            self.audiences.add(audience, &request.key, id);
        }
        if next > self.revision {
            self.sync(id);
        } else {
            self.lagging.insert((next, id));
        }
    }

    /// Cancels a watcher. An unknown ID gets no reply, as in etcd.
    pub fn cancel(&mut self, stream: StreamId, watch_id: i64) {
        let Some(open) = self.streams.get_mut(stream) else { return };
        if let Some(watcher) = open.watchers.remove(&watch_id) {
            self.remove_watcher(watcher);
            self.queue_reply(stream, WatchOutput::Canceled { watch_id, revision: self.revision });
        }
    }

    /// Returns `None` if a stream can be polled without waiting for the disk. Otherwise returns the
    /// batches to [read](Queued::read) on another thread first. Further calls return an empty list
    /// while those are being read.
    pub fn take_unread(&mut self, stream: StreamId) -> Option<Vec<Queued>> {
        self.streams.get_mut(stream)?.take_unread()
    }

    /// The next message of a stream; waits for the disk if that is [unread](Hub::take_unread).
    pub fn poll(&mut self, stream: StreamId) -> Option<WatchOutput> {
        let open = self.streams.get_mut(stream)?;
        let bytes_before = open.bytes;
        let output = open.pop();
        self.bytes -= bytes_before - open.bytes;
        if output.is_some() {
            self.wake_after_poll(stream, bytes_before);
        }
        match output? {
            Ok(output) => Some(output),
            // A watcher must not skip an event, so it ends.
            Err(UnreadableEvent { watch_id, reason }) => {
                if let Some(watcher) = self.streams[stream].watchers.remove(&watch_id) {
                    self.remove_watcher(watcher);
                }
                Some(WatchOutput::Revoked { watch_id, revision: self.revision, reason })
            }
        }
    }

    /// Whether a watcher of this stream has ended because a value cannot be read.
    #[must_use]
    pub fn has_met_damage(&self, stream: StreamId) -> bool {
        self.streams.get(stream).is_some_and(|open| open.has_met_damage)
    }

    /// Whether a stream has a message.
    #[must_use]
    pub fn has_more(&self, stream: StreamId) -> bool {
        self.streams.get(stream).is_some_and(|open| !open.is_empty())
    }

    /// Whether fewer than [`WATCH_REPLIES_MAX`] replies wait on a stream. If not, the server must
    /// stop reading its requests.
    #[must_use]
    pub fn has_room_for_replies(&self, stream: StreamId) -> bool {
        self.streams.get(stream).is_none_or(Stream::has_room_for_replies)
    }

    /// Whether [`Hub::take_ready`] may return a stream.
    #[must_use]
    pub fn is_ready(&self) -> bool {
        !self.ready.is_empty()
    }

    /// Limits the bytes of events that are encoded together. The events of one revision cannot be
    /// split, so a watcher that would get more of them is canceled.
    pub fn limit_batches(&mut self, bytes_max: usize) {
        self.batch_bytes_max = bytes_max;
    }

    /// The streams that got a message since they were last empty, each reported once.
    pub fn take_ready(&mut self) -> Vec<StreamId> {
        let mut ready = std::mem::take(&mut self.ready);
        ready.retain(|stream| {
            let Some(open) = self.streams.get_mut(*stream) else { return false };
            open.announced = false;
            !open.is_empty()
        });
        ready
    }

    /// Whether `Hub::catch_up` has anything to do.
    #[must_use]
    pub fn is_lagging(&self) -> bool {
        !self.lagging.is_empty() || (!self.starved.is_empty() && self.budget.room() > 0)
    }

    /// The number of streams, watchers and lagging watchers, and the size of all queues.
    #[must_use]
    pub fn census(&self) -> WatchCounts {
        let synced: usize = self.groups.values().map(|group| group.synced.len()).sum();
        WatchCounts {
            streams: self.streams.len(),
            watchers: self.watchers.len(),
            slow_watchers: self.watchers.len() - synced,
            queued_bytes: self.bytes,
        }
    }

    /// Queues a message other than events, if the stream is still open.
    fn queue_reply(&mut self, stream: StreamId, output: WatchOutput) {
        if let Some(open) = self.streams.get_mut(stream) {
            open.push(output);
            announce(&mut self.ready, stream, open);
        }
    }

    /// Queues events for a watcher, and moves it to the revision `next`. Returns false, and changes
    /// nothing, if there is no room.
    fn try_queue_events(&mut self, id: WatcherId, batch: &Queued, next: i64, room: Room) -> bool {
        let watcher = self.watchers.get_mut(id).expect("a known watcher");
        let stream = self.streams.get_mut(watcher.stream).expect("a watcher's stream is open");
        if !room.admits(stream, batch, watcher.is_held) {
            return false;
        }
        watcher.next = next;
        if watcher.is_synced() {
            watcher.told = next - 1;
        }
        watcher.was_active = true;
        stream.push_events(watcher.watch_id, watcher.flags.fragment, batch.clone());
        announce(&mut self.ready, watcher.stream, stream);
        self.bytes += Stream::cost(batch);
        true
    }

    /// Marks a watcher as synced. The caller must have removed it from its previous list.
    fn sync(&mut self, id: WatcherId) {
        let watcher = self.watchers.get_mut(id).expect("a known watcher");
        let group = self.groups.get_mut(&watcher.group).expect("a watcher's group exists");
        watcher.state = WatcherState::Synced(group.synced.len());
        group.synced.push(id);
    }

    /// Lets a watcher that is in no list catch up from its next revision.
    fn start_lagging(&mut self, id: WatcherId) {
        let watcher = self.watchers.get_mut(id).expect("a known watcher");
        watcher.state = WatcherState::Lagging;
        self.lagging.insert((watcher.next, id));
    }

    /// Removes a synced watcher from its group's list. The caller must give it another state, or
    /// forget it.
    fn unsync(&mut self, id: WatcherId) {
        let watcher = &self.watchers[id];
        let WatcherState::Synced(position) = watcher.state else { return };
        let group = self.groups.get_mut(&watcher.group).expect("a watcher's group exists");
        group.synced.swap_remove(position);
        if let Some(moved) = group.synced.get(position) {
            self.watchers.get_mut(*moved).expect("a known watcher").state =
                WatcherState::Synced(position);
        }
    }

    /// Removes a watcher from everything but its stream's list of IDs.
    fn remove_watcher(&mut self, id: WatcherId) {
        self.release(id);
        self.unsync(id);
        let Some(watcher) = self.watchers.remove(id) else { return };
        self.owners.remove_watcher(id);
        self.audiences.remove(id);
        if let Some(stream) = self.streams.get_mut(watcher.stream) {
            stream.watcher_bytes -= watcher.memory_bytes as usize;
        }
        match watcher.state {
            // The stream's list of parked watchers skips those that are gone.
            WatcherState::Synced(_) | WatcherState::Parked => {}
            WatcherState::Lagging => {
                self.lagging.remove(&(watcher.next, id));
            }
        }
        let group = self.groups.get_mut(&watcher.group).expect("a watcher's group exists");
        group.watchers -= 1;
        if group.watchers == 0 {
            let group = self.groups.remove(&watcher.group).expect("it was just looked up");
            self.spans.remove(&group.key.span, watcher.group);
            self.groups_by_key.remove(&group.key);
        }
    }

    /// Queues the events of a write for synced watchers. `view` is the state after it.
    pub(crate) fn publish(&mut self, view: &View, changes: &[Change]) {
        self.revision = view.revision;
        if self.groups.is_empty() {
            return;
        }
        let mut concerned = std::mem::take(&mut self.concerned);
        for (position, change) in changes.iter().enumerate() {
            let key = view.arena.record(change.at).key();
            self.spans.matching(key, |group| concerned.push((group, position)));
        }
        let mut too_large = Vec::new();
        // By group, and within a group in the order of the changes.
        concerned.sort_unstable();
        for of_group in concerned.chunk_by(|a, b| a.0 == b.0) {
            let group = &self.groups[&of_group[0].0];
            if group.synced.is_empty() {
                continue;
            }
            let mut batcher = Batcher::default();
            for (_, position) in of_group {
                let change = &changes[*position];
                if !group.key.wants(change.at.is_tombstone()) {
                    continue;
                }
                let record = view.arena.record(change.at);
                let before =
                    if group.key.prev_kv { previous_pair(view, change, &record) } else { None };
                batcher.push(&view.arena, &record, before);
                if batcher.len() > self.batch_bytes_max {
                    break;
                }
            }
            if batcher.len() > self.batch_bytes_max {
                let mut watchers = group.synced.clone();
                // A watcher that starts in the future does not get this revision.
                watchers.retain(|id| self.watchers[*id].next <= view.revision);
                too_large.extend(watchers);
                continue;
            }
            // As in etcd, there is no response if the filters drop all events.
            if !batcher.is_empty() {
                let room = self.room();
                self.fan_out(of_group[0].0, &batcher.finish(view.revision, &self.budget), room);
            }
        }
        concerned.clear();
        self.concerned = concerned;
        let revision = view.revision;
        for id in too_large {
            self.cancel_with(id, |watch_id| WatchOutput::TooLarge { watch_id, revision });
        }
    }

    /// Queues the batch of one write for a group's synced watchers, and parks those without room.
    fn fan_out(&mut self, group: GroupId, batch: &Queued, room: Room) {
        // Taking the list out for the loop means one lookup for each watcher and nothing else.
        let synced = self
            .groups
            .get_mut(&group)
            .map(|group| std::mem::take(&mut group.synced))
            .unwrap_or_default();
        let revision = batch.batch.revision;
        let mut slow = Vec::new();
        for id in &synced {
            // etcd allows a start in the future. Such a watcher is synced, but gets nothing until
            // then.
            let begins_later = self.watchers[*id].next > revision;
            mutant!(WatchHearsThePast => let begins_later = false);
            if begins_later {
                continue;
            }
            let is_queued = self.try_queue_events(*id, batch, revision + 1, room);
            if !is_queued {
                slow.push(*id);
            }
        }
        self.groups.get_mut(&group).expect("it is still there").synced = synced;
        for id in slow {
            // The events that did not fit are not lost: the watcher will read them from the
            // history.
            self.unsync(id);
            self.watchers[id].next = revision;
            mutant!(WatchLosesWhenFull => self.watchers[id].next += 1);
            self.park(id, batch);
        }
    }

    /// Registers an applied compaction. Watchers that lag below it are canceled when they try to
    /// catch up.
    pub(crate) fn compacted(&mut self, revision: i64) {
        self.compacted = revision;
    }
}

/// Refuses the requests for a watcher that etcd refuses, and otherwise returns the watched
/// interval.
fn check_request(stream: &Stream, request: &WatchRequest) -> Result<Span, WatchRefusal> {
    if request.start_revision < 0 {
        return Err(WatchRefusal::NegativeRevision);
    }
    let span = Span::of(&request.key, &request.range_end).ok_or(WatchRefusal::EmptyRange)?;
    if request.watch_id != 0 && stream.watchers.contains_key(&request.watch_id) {
        return Err(WatchRefusal::DuplicateId);
    }
    Ok(span)
}

/// Finds the previous pair for the event of a change that was just applied, and wrote `record`.
#[inline]
fn previous_pair<'a>(view: &'a View, change: &Change, record: &Record<'_>) -> Option<Record<'a>> {
    let before = view.arena.record(change.before?);
    // etcd reports the pair from before the whole write, even if the write changes the key twice.
    if before.main() == view.revision {
        return view.before(record, view.compacted);
    }
    Some(before)
}

/// Adds a stream to the list for [`Hub::take_ready`], unless it is there already.
fn announce(ready: &mut Vec<StreamId>, id: StreamId, stream: &mut Stream) {
    if !stream.announced {
        stream.announced = true;
        ready.push(id);
    }
}

/// The numbers of streams and watchers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WatchCounts {
    /// Open streams.
    pub streams: usize,
    /// All watchers.
    pub watchers: usize,
    /// Watchers that lag, including those that wait for room in their stream's queue.
    pub slow_watchers: usize,
    /// The bytes of queued events; shared bytes count for each stream.
    pub queued_bytes: usize,
}
