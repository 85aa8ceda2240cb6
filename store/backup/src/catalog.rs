//! What a backup holds: its objects, those that are lost, and the states that can be reached from a
//! base.

use std::collections::BTreeMap;

use futures_util::{StreamExt, stream};
use synod_core::Index;

use crate::base::Base;
use crate::bucket::OBJECTS_MAX;
use crate::envelope::Links;
use crate::error::unless_lost;
use crate::names::{Kind, Object, PARTS};
use crate::{Bucket, Error, Position, Progress, Timestamp};

/// Objects of a backup that are downloaded at a time.
const DOWNLOADS_MAX: u64 = 16;
/// Bytes of a backup's changes that are downloaded at a time, unless one object is larger.
const DOWNLOAD_BYTES_MAX: u64 = 64 << 20;
/// A listing begins so many batches before its base, to see a copy of the cluster that branched off
/// just before it.
const MARGIN: u64 = 100;

/// The index from which the changes for this base are listed.
pub(crate) fn floor(base: &Object) -> Index {
    Index(base.to.index.0.saturating_sub(MARGIN))
}

/// How much of a backup is listed: from the last base that is early enough, or `spare` such bases
/// before it, to the second base after it.
#[derive(Clone, Copy)]
pub(crate) struct Scope<'a> {
    /// Takes a base, and the one before it.
    pub(crate) is_early: &'a dyn Fn(&Position, &Position) -> bool,
    pub(crate) spare: usize,
}

impl Scope<'_> {
    pub(crate) fn newest(spare: usize) -> Scope<'static> {
        Scope { is_early: &|_, _| true, spare }
    }
}

/// The contents of one cluster's backup.
pub struct Catalog {
    pub(crate) bucket: Bucket,
    /// Oldest first.
    pub(crate) objects: Vec<Object>,
    /// The bases that are whole.
    pub(crate) bases: BTreeMap<Object, Base>,
    /// By the base or the changes that they make unusable.
    pub(crate) losses: BTreeMap<Object, Error>,
    /// Earlier objects were not listed.
    pub(crate) floor: Index,
    sizes: BTreeMap<Object, u64>,
    head_loss: Option<Error>,
    /// The size in the bucket.
    pub bytes: u64,
    /// Whether the newest objects are encrypted.
    pub is_encrypted: bool,
    /// When changes were last written, by the bucket's clock.
    pub modified: Option<Timestamp>,
}

/// A period in which every state can be restored.
#[derive(Clone, Copy, Debug)]
pub struct Range {
    /// The oldest state.
    pub from: Position,
    /// The newest state.
    pub to: Position,
    /// The number of bases in it.
    pub bases: usize,
}

impl Catalog {
    /// Lists a whole backup, and finds the objects that are missing. It needs no key.
    ///
    /// # Errors
    /// If the bucket fails.
    pub async fn read(bucket: &Bucket, progress: Progress<'_>) -> Result<Catalog, Error> {
        Catalog::read_scope(bucket, Scope::newest(usize::MAX), progress).await
    }

    pub(crate) async fn read_scope(
        bucket: &Bucket,
        scope: Scope<'_>,
        progress: Progress<'_>,
    ) -> Result<Catalog, Error> {
        // The head comes first, and bases before their parts: what they refer to is then in the
        // later listing.
        let (head, bases) = tokio::join!(bucket.head(), bucket.bases());
        let mut objects = bases?.0;
        let early =
            objects.windows(2).take_while(|it| (scope.is_early)(&it[1].to, &it[0].to)).count();
        let first = early.checked_sub(scope.spare).and_then(|place| objects.get(place)).copied();
        // After a jump of a clock, a time may be anywhere.
        let is_bounded = scope.spare != usize::MAX && objects.is_sorted_by_key(|it| it.to.time);
        let end = objects.get(early + 2).filter(|_| is_bounded).map(|it| it.to.index);
        objects.retain(|it| end.is_none_or(|end| it.to.index <= end));
        let (floor, since) = first.map(|it| (floor(&it), it.to.time)).unwrap_or_default();
        let (grouped, changes) = tokio::join!(
            bucket.grouped_changes(since, progress),
            bucket.changes(floor, end, progress)
        );
        let (mut entries, changes) = (grouped?, changes?);
        let is_format_1 = changes.is_empty() && !entries.is_empty();
        // Those changes are listed from the base on, without the margin.
        let floor =
            first.filter(|_| head.is_ok() || !entries.is_empty()).map_or(floor, |it| it.to.index);
        entries.extend(changes);
        let sizes: BTreeMap<_, _> =
            entries.iter().filter_map(|it| Some((Object::parse(&it.name)?, it.bytes))).collect();
        // A later run at a lower index may be that of an older copy of the cluster.
        objects.retain(|it| {
            first.is_none_or(|first| *it >= first || it.run > first.run && it.to.time > since)
        });
        objects.extend(sizes.keys());
        objects.sort_unstable();
        let mut catalog = Catalog {
            bucket: bucket.clone(),
            objects,
            bases: BTreeMap::new(),
            losses: BTreeMap::new(),
            floor,
            bytes: sizes.values().sum(),
            sizes,
            head_loss: head.clone().err().filter(|_| is_format_1),
            is_encrypted: false,
            modified: entries.iter().map(|it| it.modified).max(),
        };
        drop(entries);
        if let Some((head, links)) = unless_lost(head)? {
            catalog.add(Object { run: head.run, to: head.tip, kind: Kind::Marker });
            catalog.is_encrypted = head.key.is_some();
            catalog.follow(links).await?;
        }
        catalog.read_bases().await?;
        catalog.find_missing().await?;
        catalog.forget_expired().await?;
        Ok(catalog)
    }

    fn add(&mut self, object: Object) {
        if let Err(place) = self.objects.binary_search(&object) {
            self.objects.insert(place, object);
        }
    }

    /// The size of changes in the bucket.
    pub(crate) fn size(&self, changes: &Object) -> u64 {
        self.sizes.get(changes).copied().unwrap_or(0)
    }

    /// Whether an object has a name in the bucket. The marker that stands for the head of format 1
    /// has none.
    fn is_stored(&self, object: &Object) -> bool {
        object.is_base() || self.sizes.contains_key(object)
    }

    /// How many of these objects may be downloaded at a time.
    pub(crate) fn downloads(&self, objects: &[Object]) -> usize {
        let largest = objects.iter().map(|it| self.size(it)).fold(1, u64::max);
        (DOWNLOAD_BYTES_MAX / largest).clamp(1, DOWNLOADS_MAX) as usize
    }

    async fn read_bases(&mut self) -> Result<(), Error> {
        let bases: Vec<_> = self.objects.iter().copied().filter(Object::is_base).collect();
        let directory = if let [only] = bases[..] { only.directory() } else { PARTS.to_owned() };
        let (bucket, parts) = (&self.bucket.clone(), &self.bucket.list(&directory).await?);
        self.bytes += parts.iter().map(|it| it.bytes).sum::<u64>();
        let reads =
            stream::iter(bases).map(|it| async move { (it, Base::read(bucket, it, parts).await) });
        for (object, outcome) in reads.buffered(DOWNLOADS_MAX as usize).collect::<Vec<_>>().await {
            match outcome {
                Ok(base) => {
                    self.follow(base.metadata.links).await?;
                    self.is_encrypted = base.key.is_some();
                    self.bytes += base.files[0].1;
                    self.bases.insert(object, base);
                }
                Err(error) => self.lose(object, error)?,
            }
        }
        Ok(())
    }

    /// Reads the last object, those that are too short, and those without a predecessor, whose
    /// links name the lost one.
    async fn find_missing(&mut self) -> Result<(), Error> {
        let last = self.objects.last().copied();
        let is_suspect = |it: &Object| {
            Some(*it) == last
                || self.bucket.check_size("", Some(self.size(it)), None).is_err()
                || it.start().index >= self.floor
                    && predecessors(&self.objects, it).next().is_none()
        };
        for object in self.sizes.keys().copied().filter(is_suspect).collect::<Vec<_>>() {
            match self.bucket.get(&object.name()).await {
                Ok(envelope) => {
                    self.is_encrypted |= Some(object) == last && envelope.key.is_some();
                    self.follow(envelope.metadata.links).await?;
                }
                Err(error) => self.lose(object, error)?,
            }
        }
        Ok(())
    }

    /// Looks for linked objects that the listing did not have: they are lost, or were written
    /// meanwhile.
    async fn follow(&mut self, links: Links) -> Result<(), Error> {
        let mut pending = vec![links.changes, links.base];
        while let Some(link) = pending.pop() {
            let is_new = |it: &Object| {
                !self.losses.contains_key(it) && self.objects.binary_search(it).is_err()
            };
            let Some(object) = link.filter(|it| it.to.index >= self.floor && is_new(it)) else {
                continue;
            };
            match self.bucket.get(&object.name()).await {
                Ok(_) if object.is_base() => {}
                Ok(envelope) => {
                    self.add(object);
                    self.sizes.insert(object, envelope.bytes);
                    pending.push(envelope.metadata.links.changes);
                }
                Err(error) => self.lose(object, error)?,
            }
        }
        Ok(())
    }

    /// Records a lost object; returns any other error.
    pub(crate) fn lose(&mut self, object: Object, error: Error) -> Result<(), Error> {
        if !error.is_loss() {
            return Err(error);
        }
        self.losses.entry(object).or_insert(error);
        Ok(())
    }

    /// What the retention has deleted, even while it was being read, is no loss. Nor are changes
    /// that were uploaded again.
    async fn forget_expired(&mut self) -> Result<(), Error> {
        if self.losses.is_empty() {
            return Ok(());
        }
        let (bases, horizons) = self.bucket.bases().await?;
        let time = match unless_lost(self.bucket.head().await)? {
            Some((head, _)) => head.horizon,
            None => bases
                .first()
                .filter(|_| self.head_loss.is_some())
                .map(|it| it.to.time)
                .unwrap_or_default(),
        };
        let oldest = bases.iter().find(|it| it.to.time >= time);
        let is_kept = |it: &Object| {
            Some(&it.to.index) >= horizons.last() && (it.to.time >= time || Some(it) >= oldest)
        };
        self.objects.retain(|it| is_kept(it) || !self.losses.contains_key(it));
        let ranges = self.ranges();
        let is_replaced = |it: &Object| {
            let covers = |range: &Range| {
                range.from.index <= it.start().index && it.to.index <= range.to.index
            };
            !it.is_base() && !self.sizes.contains_key(it) && ranges.iter().any(covers)
        };
        self.losses.retain(|it, _| is_kept(it) && !is_replaced(it));
        Ok(())
    }

    /// Reads and checks every object. Returns how many are intact, but written with another key or
    /// with none.
    ///
    /// # Errors
    /// If the bucket fails, or the key is not that of the newest objects.
    pub async fn check(&mut self, progress: Progress<'_>) -> Result<u64, Error> {
        let (bucket, run) = (&self.bucket.clone(), self.reachable().last().map(|it| it.run));
        let is_readable = |it: &Object| self.is_stored(it) && !self.losses.contains_key(it);
        let objects: Vec<_> = self.objects.iter().copied().filter(is_readable).collect();
        let names = || {
            let of = |it: Object| it.parts().chain([it.name()]).map(move |name| (it, name));
            objects.iter().copied().flat_map(of).take(OBJECTS_MAX)
        };
        let (total, mut done, mut unopened) = (names().count() as u64, 0, 0);
        let reads = stream::iter(names())
            .map(|(object, name)| async move { (object, bucket.get(&name).await) });
        let mut reads = reads.buffered(self.downloads(&objects));
        while let Some((object, envelope)) = reads.next().await {
            if let Ok(envelope) = &envelope {
                self.follow(envelope.metadata.links).await?;
            }
            match envelope.and_then(|it| it.open(bucket.key.as_ref())) {
                Ok(_) => {}
                Err(Error::Key(_)) if Some(object.run) != run => unopened += 1,
                Err(error) => self.lose(object, error)?,
            }
            done += 1;
            progress("checking objects", done, total);
        }
        self.forget_expired().await?;
        Ok(unopened)
    }

    /// One line for each missing or damaged object that was found so far.
    #[must_use]
    pub fn problems(&self) -> Vec<String> {
        let describe = |(object, error): (&Object, &Error)| {
            let (from, to) = (object.start().revision, object.to.revision);
            match object.kind {
                Kind::Base { .. } => format!("{error} (the base at revision {to})"),
                Kind::Marker => format!("{error} (the marker at revision {to})"),
                _ => format!("{error} (the changes from revision {from} to {to})"),
            }
        };
        self.head_loss
            .iter()
            .map(ToString::to_string)
            .chain(self.losses.iter().map(describe))
            .collect()
    }

    /// Whether one of the lost objects is still in the bucket.
    #[must_use]
    pub fn has_damage(&self) -> bool {
        self.losses.values().any(|error| matches!(error, Error::Damaged { .. }))
    }

    /// A line about changes after the last range, if any: they follow a loss, or their base is not
    /// complete.
    #[must_use]
    pub fn stranded(&self) -> Option<String> {
        let end = self.reachable().last().map(|it| it.to.index);
        let last = self
            .objects
            .last()
            .max(self.losses.keys().next_back())
            .filter(|it| Some(it.to.index) > end)?;
        Some(format!(
            "later changes, up to revision {}, are not connected to a complete base",
            last.to.revision
        ))
    }

    /// The intact bases, and the changes that follow them without a break; oldest first.
    pub(crate) fn reachable(&self) -> Vec<Object> {
        let mut reachable = Vec::new();
        for object in self
            .objects
            .iter()
            .filter(|it| it.kind != Kind::Marker && !self.losses.contains_key(it))
        {
            if object.is_base() || predecessors(&reachable, object).next().is_some() {
                reachable.push(*object);
            }
        }
        reachable
    }

    /// A base, and the changes from there to `last`.
    pub(crate) fn path_to(&self, last: &Object) -> Option<Vec<Object>> {
        let reachable = self.reachable();
        let before = |it: &Object| predecessors(&reachable, it).next().filter(|_| !it.is_base());
        // Any object that ends there can stand in for a lost base.
        let last = match last.is_base() {
            true => predecessors(&reachable, last).next()?,
            false => reachable[reachable.binary_search(last).ok()?],
        };
        let mut path: Vec<Object> = std::iter::successors(Some(last), before).collect();
        path.reverse();
        Some(path)
    }

    /// What can be restored, oldest first. Between two ranges is a gap.
    #[must_use]
    pub fn ranges(&self) -> Vec<Range> {
        let mut ranges: Vec<Range> = Vec::new();
        for object in self.reachable() {
            let mut range =
                Range { from: object.start(), to: object.to, bases: usize::from(object.is_base()) };
            while let Some(last) = ranges.pop_if(|last| range.from.index <= last.to.index) {
                (range.from, range.bases) = (range.from.min(last.from), range.bases + last.bases);
            }
            ranges.push(range);
        }
        ranges
    }
}

/// The bases, and then the changes, among the `sorted` objects that end where this one begins.
pub(crate) fn predecessors<'a>(
    sorted: &'a [Object],
    object: &Object,
) -> impl Iterator<Item = Object> + use<'a> {
    let start = (object.start(), object.run);
    let before = &sorted[..sorted.partition_point(|it| (it.to, it.run) <= start)];
    before
        .iter()
        .rev()
        .copied()
        .take_while(move |it| (it.to, it.run) == start && it.kind != Kind::Marker)
}
