//! Reads a running cluster's past from its backup: when each revision was committed and by whom,
//! and what it changed.
//!
//! The time and the user are in the recorded commands, so they need no base. What a command changed
//! depends on the state before it, and so needs a replay.
//!
//! Clusters with the same flags have the same ID, and a copy of a cluster also has its backup ID.
//! So the cluster's [`Lineage`] decides which objects are its past, and all others are ignored.

use std::collections::{BTreeSet, VecDeque};
use std::ops::RangeInclusive;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::stream::{self, LocalBoxStream, StreamExt};
use synod_core::{Audience, Index, Lineage, Machine, Wire};
use synod_kv::Store;
use synod_kv::op::{ClientRequest, Op};
use synod_kv::watch::{EventBatch, StreamId, WatchOutput, WatchRequest};

use crate::branches::tips;
use crate::catalog::Scope;
use crate::journal::{Batch, RecordedCommand};
use crate::names::Object;
use crate::replay::free_compacted;
use crate::{Bucket, Catalog, Error, Position, Progress, Timestamp, base};

/// When and by whom a revision was written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Commit {
    /// The revision.
    pub revision: u64,
    /// The commit time, or an upper bound for it.
    pub time: Timestamp,
    /// Whether `time` is the commit time. It is not if a later leader has uploaded the revision.
    pub is_time_exact: bool,
    /// The user; `None` without authentication, and for the expiry of a lease.
    pub user: Option<String>,
    /// The lease whose expiry or revocation this revision is, if any.
    pub ended_lease: Option<i64>,
}

impl Commit {
    fn of(revision: u64, batch: &Batch, recorded: &RecordedCommand) -> Commit {
        let (user, op) = match Op::decode_all(recorded.command.payload.clone()) {
            Ok(Op::Signed(signed)) => (Some(signed.caller.name), Some(signed.op)),
            Ok(Op::Once(once)) => match once.request {
                ClientRequest::Op(op) => (None, Some(op)),
                ClientRequest::Lease(_) | ClientRequest::Leases => (None, None),
            },
            op => (None, op.ok()),
        };
        Commit {
            revision,
            time: batch.end.time,
            is_time_exact: batch.is_time_exact,
            user: user.filter(|name| !name.is_empty()),
            ended_lease: if let Some(Op::LeaseRevoke { id }) = op { Some(id) } else { None },
        }
    }
}

/// The oldest change that a reader needs. The backup is listed from there on.
#[derive(Clone, Copy, Debug)]
pub enum Since {
    /// The change of this revision.
    Revision(u64),
    /// The first change at or after this time.
    Time(Timestamp),
}

/// The listing of one directory, before it is known which of its objects are the cluster's past.
pub struct Listing(Catalog);

impl Listing {
    /// Lists the objects that are needed for the changes from `since` on.
    ///
    /// # Errors
    /// If the bucket fails.
    pub async fn read(
        bucket: &Bucket,
        since: Since,
        progress: Progress<'_>,
    ) -> Result<Listing, Error> {
        let is_early = |base: &&Object| match since {
            Since::Revision(revision) => base.to.revision < revision,
            Since::Time(time) => base.to.time < time,
        };
        let bases = bucket.bases().await?.bases;
        // This reaches back one base further than necessary, in case the nearest one is lost.
        let spare = bases.len() - bases.iter().take_while(is_early).count() + 1;
        Ok(Listing(Catalog::read_scope(bucket, Scope::newest(spare), progress).await?))
    }

    /// Keeps the objects that lead to the cluster's state; `None` if there are none. `cluster` must
    /// be from a member that has applied everything that was committed before the listing.
    ///
    /// # Errors
    /// If the bucket fails.
    pub async fn of_cluster(self, cluster: &Lineage) -> Result<Option<Changelog>, Error> {
        let Listing(mut catalog) = self;
        let Some(now) = cluster.head() else { return Ok(None) };
        let past = 'search: loop {
            let mut past = BTreeSet::new();
            for tip in tips(&catalog.reachable()) {
                let head = match catalog.bucket.get(&tip.name()).await {
                    Ok(envelope) => envelope.metadata.head,
                    Err(error) => {
                        catalog.record_loss(tip, error)?;
                        continue 'search;
                    }
                };
                // A backup that is ahead of the cluster has changes that the cluster never had.
                let is_past = head
                    .is_some_and(|head| head.last.at <= now.last.at && !cluster.contradicts(&head));
                if is_past {
                    past.extend(catalog.ancestors(tip));
                }
            }
            break past;
        };
        catalog.objects.retain(|object| past.contains(object));
        let line = catalog.line();
        Ok((!line.is_empty()).then_some(Changelog { catalog, line }))
    }
}

/// The part of a backup that is a cluster's past.
pub struct Changelog {
    catalog: Catalog,
    /// The bases and changes, oldest first. It is never empty, and begins with a base. Objects of
    /// different leaders may overlap.
    line: Vec<Object>,
}

impl Changelog {
    /// The newest revision in the backup.
    #[must_use]
    pub fn newest(&self) -> u64 {
        self.line[self.line.len() - 1].to.revision
    }

    /// The revisions whose changes the backup has, oldest first. Between two spans is a gap.
    #[must_use]
    pub fn spans(&self) -> Vec<RangeInclusive<u64>> {
        let ranges = self.catalog.ranges().into_iter();
        let spans = ranges.map(|range| range.from.revision + 1..=range.to.revision);
        spans.filter(|span| !span.is_empty()).collect()
    }

    /// A message for each object that is missing or damaged.
    #[must_use]
    pub fn problems(&self) -> Vec<String> {
        self.catalog.problems()
    }

    /// The first revision that may have been committed at or after `time`.
    ///
    /// # Errors
    /// If an object cannot be read.
    pub async fn first_since(&self, time: Timestamp) -> Result<u64, Error> {
        let Some(place) = self.line.iter().position(|object| object.to.time >= time) else {
            return Ok(self.newest() + 1);
        };
        let object = &self.line[place];
        if object.is_base() {
            // Nothing says when the revisions before the backup, or in a gap, were committed.
            return Ok(self.line[..place].last().map_or(0, |before| before.to.revision) + 1);
        }
        let found = self.commits_in(object).await?.into_iter().find(|commit| commit.time >= time);
        Ok(found.map_or(object.to.revision + 1, |commit| commit.revision))
    }

    /// The first revision that was certainly committed after `time`, if the backup has one.
    ///
    /// # Errors
    /// If an object cannot be read.
    pub async fn first_after(&self, time: Timestamp) -> Result<Option<u64>, Error> {
        let is_after = |commit: &Commit| commit.is_time_exact && commit.time > time;
        for object in self.line.iter().filter(|object| has_writes(object)) {
            if object.to.time > time
                && let Some(commit) = self.commits_in(object).await?.into_iter().find(is_after)
            {
                return Ok(Some(commit.revision));
            }
        }
        Ok(None)
    }

    /// A reader for the times and users of revisions.
    #[must_use]
    pub fn commits(&self) -> Commits<'_> {
        Commits { changelog: self, objects: &self.line, loaded: VecDeque::new() }
    }

    async fn commits_in(&self, object: &Object) -> Result<Vec<Commit>, Error> {
        let mut commits = Vec::new();
        let mut revision = object.start().revision;
        for batch in Batch::all(self.catalog.bucket.body(object.name()).await?) {
            let batch = batch.map_err(|why| self.damaged(object, why))?;
            let writes = || batch.commands.iter().filter(|recorded| recorded.is_write);
            // If a command has skipped revisions, counting would name the wrong user.
            if revision + writes().count() as u64 == batch.end.revision {
                let numbered = writes().zip(revision + 1..);
                commits.extend(numbered.map(|(write, number)| Commit::of(number, &batch, write)));
            }
            revision = batch.end.revision;
        }
        Ok(commits)
    }

    /// Replays the backup from the nearest base, and passes each of the `revisions` that changed a
    /// key in `keys` to `on`, with its events as the fields of a `WatchResponse`. `revisions` must
    /// lie within one of [`Changelog::spans`]. Long values are kept in temporary files in `scratch`.
    ///
    /// # Errors
    /// If an object cannot be read, or needs another key.
    pub async fn replay(
        &self,
        revisions: RangeInclusive<u64>,
        keys: WatchRequest,
        scratch: &Path,
        progress: Progress<'_>,
        mut on: impl FnMut(Commit, &[Arc<EventBatch>]),
    ) -> Result<(), Error> {
        let (first, last) = revisions.into_inner();
        let missing =
            || Error::Unrestorable(format!("the backup lacks revisions {first} to {last}"));
        let (place, mut store) = self.base_before(first, scratch, progress).await?;

        let is_needed = |object: &&Object| !object.is_base() && object.start().revision < last;
        let changes: Vec<Object> = self.line[place..].iter().filter(is_needed).copied().collect();
        let mut bodies = self.bodies(&changes).enumerate();
        while let Some((done, (object, body))) = bodies.next().await {
            if object.start().index > store.applied() {
                break;
            }
            let applied = store.applied();
            for batch in Batch::all(body?) {
                let batch = batch.map_err(|why| self.damaged(&object, why))?;
                if batch.end.index <= applied {
                    continue;
                }
                for recorded in &batch.commands {
                    // Each write gets its own watch, because a change of users would cancel one.
                    let next = store.revision().unsigned_abs() + 1;
                    let is_wanted = recorded.is_write && (first..=last).contains(&next);
                    let watch = is_wanted.then(|| open_watch(&mut store, &keys));
                    self.apply(&mut store, &object, batch.end.index, recorded)?;
                    let Some(stream) = watch else { continue };
                    // A recovery's skip changes no key, and its compaction has ended the watch.
                    if store.revision().unsigned_abs() != next {
                        store.hub().close_stream(stream);
                        continue;
                    }
                    let events = close_watch(&mut store, stream)?;
                    if !events.is_empty() {
                        on(Commit::of(store.revision().unsigned_abs(), &batch, recorded), &events);
                    }
                }
                free_compacted(&mut store);
                if !Position::of(&store, batch.end.time).matches(&batch.end) {
                    let why = "its commands lead to another state than the cluster had";
                    return Err(self.damaged(&object, why));
                }
                if batch.end.revision >= last {
                    return Ok(());
                }
            }
            progress("applying changes", done as u64 + 1, changes.len() as u64);
        }
        Err(missing())
    }

    /// Downloads the nearest intact base before a revision. Returns its place in `line`, too.
    async fn base_before(
        &self,
        revision: u64,
        scratch: &Path,
        progress: Progress<'_>,
    ) -> Result<(usize, Store), Error> {
        let mut failure =
            Error::Unrestorable(format!("the backup begins after revision {revision}"));
        for (place, object) in self.line.iter().enumerate().rev() {
            if !object.is_base() || object.to.revision >= revision {
                continue;
            }
            match base::download(&self.catalog.bucket, *object, scratch, progress).await {
                Err(error) if error.is_loss() => failure = error,
                outcome => return Ok((place, outcome?)),
            }
        }
        Err(failure)
    }

    /// Downloads several objects at a time, and returns their bodies in order.
    fn bodies<'a>(
        &'a self,
        objects: &'a [Object],
    ) -> LocalBoxStream<'a, (Object, Result<Bytes, Error>)> {
        let bucket = &self.catalog.bucket;
        let reads = stream::iter(objects)
            .map(move |object| async move { (*object, bucket.get(&object.name()).await) });
        // An object is decompressed only when its turn has come, which bounds the memory.
        let bodies = reads.buffered(self.catalog.downloads(objects)).map(|(object, envelope)| {
            (object, envelope.and_then(|envelope| envelope.open(bucket.key.as_ref())))
        });
        bodies.boxed_local()
    }

    fn apply(
        &self,
        store: &mut Store,
        object: &Object,
        at: Index,
        recorded: &RecordedCommand,
    ) -> Result<(), Error> {
        if at < store.applied() {
            return Err(self.damaged(object, "its batches are out of order"));
        }
        let reply = store.apply(at, &recorded.command, Audience::None);
        if Store::is_unknown(&reply) {
            let name = self.catalog.bucket.full_name(&object.name());
            return Err(Error::Other(format!("{name} needs a newer release of Synod")));
        }
        if Store::is_unreadable(&reply) { Err(unreadable()) } else { Ok(()) }
    }

    fn damaged(&self, object: &Object, why: impl ToString) -> Error {
        Error::damaged(&self.catalog.bucket.full_name(&object.name()), why)
    }
}

/// Finds the commits of ascending revisions. It downloads only the objects that hold them.
pub struct Commits<'a> {
    changelog: &'a Changelog,
    /// The objects after the one that was downloaded last.
    objects: &'a [Object],
    /// The remaining commits of that object.
    loaded: VecDeque<Commit>,
}

impl Commits<'_> {
    /// The commit of a revision; `None` if the backup does not have it.
    ///
    /// # Errors
    /// If its object cannot be read, or needs another key.
    pub async fn get(&mut self, revision: u64) -> Result<Option<Commit>, Error> {
        while self.loaded.pop_front_if(|commit| commit.revision < revision).is_some() {}
        while self.loaded.is_empty()
            && let Some((object, later)) = self.objects.split_first()
            && object.start().revision < revision
        {
            self.objects = later;
            if object.to.revision >= revision {
                self.loaded = self.changelog.commits_in(object).await?.into();
                self.loaded.retain(|commit| commit.revision >= revision);
            }
        }
        Ok(self.loaded.pop_front_if(|commit| commit.revision == revision))
    }
}

fn has_writes(object: &Object) -> bool {
    object.start().revision < object.to.revision
}

fn unreadable() -> Error {
    Error::Other("a temporary file cannot be read; check the disk".to_owned())
}

/// Watches `keys` from the store's next revision on.
fn open_watch(store: &mut Store, keys: &WatchRequest) -> StreamId {
    let stream = store.hub().open_stream();
    store.hub().create(stream, &WatchRequest { start_revision: 0, ..keys.clone() });
    stream
}

/// Ends a watch, and returns its events. Those of a large deletion are produced in steps.
fn close_watch(store: &mut Store, stream: StreamId) -> Result<Vec<Arc<EventBatch>>, Error> {
    let mut events = Vec::new();
    loop {
        while let Some(output) = store.hub().poll(stream) {
            match output {
                WatchOutput::Events { batches, .. } => events.extend(batches),
                WatchOutput::Created { .. } => {}
                // Nothing else can end a watch that takes every revision at once.
                _ => return Err(unreadable()),
            }
        }
        if !store.hub().is_lagging() {
            store.hub().take_ready();
            store.hub().close_stream(stream);
            return Ok(events);
        }
        store.catch_up(1 << 16);
    }
}
