//! What a backup holds: its objects, those that are lost, and the states that can be reached from a
//! base.
//!
//! A listing is not atomic: the leader uploads and deletes objects while it is read. So an object
//! counts as lost only if it is listed or linked, cannot be read, and has not expired.
//!
//! Backups in format 1 are read as well; see `names.rs` for the differences.

use std::collections::BTreeMap;

use futures_util::{StreamExt, stream};
use synod_core::Index;

use crate::base::Base;
use crate::bucket::{BaseListing, OBJECTS_MAX};
use crate::envelope::Links;
use crate::error::unless_lost;
use crate::names::{Kind, Object, PARTS};
use crate::{Bucket, Error, Position, Progress, Timestamp};

/// Objects of a backup that are downloaded at a time.
const DOWNLOADS_MAX: u64 = 16;
/// Bytes of a backup's changes that are downloaded at a time, unless one object is larger.
const DOWNLOAD_BYTES_MAX: u64 = 64 << 20;
/// A listing begins this many log indexes before its first base, to see a copy of the cluster that
/// branched off just before that base.
const MARGIN: u64 = 100;

/// The index from which the changes for this base are listed.
pub(crate) fn floor(base: &Object) -> Index {
    Index(base.to.index.0.saturating_sub(MARGIN))
}

/// The part of a backup that is listed. It begins `spare` bases before the last base that is early
/// enough for the wanted state, and ends at the second base after that last early base.
#[derive(Clone, Copy)]
pub(crate) struct Scope<'a> {
    /// Whether a base is early enough for the wanted state. The arguments are the positions of that
    /// base and of the base before it.
    pub(crate) is_early: &'a dyn Fn(&Position, &Position) -> bool,
    /// The number of earlier bases to include; `usize::MAX` lists the whole backup.
    pub(crate) spare: usize,
}

impl Scope<'_> {
    /// The scope for the newest state.
    pub(crate) fn newest(spare: usize) -> Scope<'static> {
        Scope { is_early: &|_, _| true, spare }
    }

    /// Returns the base at which the listing begins, and the index at which it ends. `None` leaves
    /// that side open. `bases` must be sorted.
    fn bounds(&self, bases: &[Object]) -> (Option<Object>, Option<Index>) {
        let last_early =
            bases.windows(2).take_while(|pair| (self.is_early)(&pair[1].to, &pair[0].to)).count();
        let first = last_early.checked_sub(self.spare).and_then(|place| bases.get(place)).copied();
        // After a jump of a clock, the state at a given time may be anywhere.
        let has_clock_jumped = !bases.is_sorted_by_key(|base| base.to.time);
        if self.spare == usize::MAX || has_clock_jumped {
            return (first, None);
        }
        (first, bases.get(last_early + 2).map(|base| base.to.index))
    }
}

/// The contents of one cluster's backup.
pub struct Catalog {
    pub(crate) bucket: Bucket,
    /// The bases, changes and markers, sorted by log index.
    pub(crate) objects: Vec<Object>,
    /// The bases that are whole.
    pub(crate) bases: BTreeMap<Object, Base>,
    /// The objects that are missing or damaged. A lost part is recorded under its base.
    pub(crate) losses: BTreeMap<Object, Error>,
    /// The log index at which the listing of changes began. An absent object before it does not
    /// count as lost.
    pub(crate) floor: Index,
    /// The size in the bucket of each object of changes, and of each marker.
    sizes: BTreeMap<Object, u64>,
    /// Why `head` cannot be read, if the backup is of format 1 and so must have one.
    head_loss: Option<Error>,
    /// The total size in the bucket of the listed objects.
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

    /// As [`Catalog::read`], for the part of the backup that `scope` selects.
    pub(crate) async fn read_scope(
        bucket: &Bucket,
        scope: Scope<'_>,
        progress: Progress<'_>,
    ) -> Result<Catalog, Error> {
        // Format 1's head is read before the changes, and bases are listed before their parts. So
        // what an object refers to is in a later listing, even during uploads.
        let (head, bases) = tokio::join!(bucket.head(), bucket.bases());
        let mut objects = bases?.bases;
        let (first, end) = scope.bounds(&objects);
        objects.retain(|base| end.is_none_or(|end| base.to.index <= end));
        let mut floor = first.as_ref().map(floor).unwrap_or_default();
        let since = first.map(|base| base.to.time).unwrap_or_default();

        let (grouped, changes) = tokio::join!(
            bucket.grouped_changes(since, progress),
            bucket.changes(floor, end, progress)
        );
        let mut entries = grouped?;
        let changes = changes?;
        let has_format_1 = head.is_ok() || !entries.is_empty();
        let is_only_format_1 = changes.is_empty() && !entries.is_empty();
        if has_format_1 && let Some(first) = first {
            // Changes of format 1 are listed from the base on, without the margin.
            floor = first.to.index;
        }
        entries.extend(changes);
        let sizes: BTreeMap<_, _> = entries
            .iter()
            .filter_map(|entry| Some((Object::parse(&entry.name)?, entry.bytes)))
            .collect();

        if let Some(first) = first {
            objects.retain(|base| {
                // A later run at a lower index may come from an older copy of the cluster, which
                // the search for branches must see.
                let is_of_later_run = base.run > first.run && base.to.time > since;
                *base >= first || is_of_later_run
            });
        }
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
            head_loss: if is_only_format_1 { head.clone().err() } else { None },
            is_encrypted: false,
            modified: entries.iter().map(|entry| entry.modified).max(),
        };
        drop(entries);

        // In format 1, the head plays the part of the last marker.
        if let Some((head, links)) = unless_lost(head)? {
            catalog.add(Object { run: head.run, to: head.tip, kind: Kind::Marker });
            catalog.is_encrypted = head.key.is_some();
            catalog.follow_links(links).await?;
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

    /// The size in the bucket of changes or of a marker; 0 for a base, or an unknown object.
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
        let largest = objects.iter().map(|object| self.size(object)).fold(1, u64::max);
        (DOWNLOAD_BYTES_MAX / largest).clamp(1, DOWNLOADS_MAX) as usize
    }

    /// Reads the metadata of each base, and records the base as whole or as lost.
    async fn read_bases(&mut self) -> Result<(), Error> {
        let bases: Vec<_> = self.objects.iter().copied().filter(Object::is_base).collect();
        let directory = if let [only] = bases[..] { only.directory() } else { PARTS.to_owned() };
        let bucket = &self.bucket.clone();
        let parts = &bucket.list(&directory).await?;
        self.bytes += parts.iter().map(|part| part.bytes).sum::<u64>();
        let reads = stream::iter(bases)
            .map(|base| async move { (base, Base::read(bucket, base, parts).await) });
        for (object, outcome) in reads.buffered(DOWNLOADS_MAX as usize).collect::<Vec<_>>().await {
            match outcome {
                Ok(base) => {
                    self.follow_links(base.metadata.links).await?;
                    self.is_encrypted = base.key.is_some();
                    self.bytes += base.files[0].bytes;
                    self.bases.insert(object, base);
                }
                Err(error) => self.record_loss(object, error)?,
            }
        }
        Ok(())
    }

    /// Finds lost changes without reading every object: it reads only the objects that can reveal a
    /// loss.
    async fn find_missing(&mut self) -> Result<(), Error> {
        let last = self.objects.last().copied();
        let is_suspect = |object: &Object| {
            // The last object links to the newest base, and shows whether a key is in use.
            let is_last = Some(*object) == last;
            let is_truncated = self.bucket.check_size("", Some(self.size(object)), None).is_err();
            // An object after a gap links to the lost one.
            let follows_gap = object.start().index >= self.floor
                && predecessors(&self.objects, object).next().is_none();
            is_last || is_truncated || follows_gap
        };
        for object in self.sizes.keys().copied().filter(is_suspect).collect::<Vec<_>>() {
            match self.bucket.get(&object.name()).await {
                Ok(envelope) => {
                    self.is_encrypted |= Some(object) == last && envelope.key.is_some();
                    self.follow_links(envelope.metadata.links).await?;
                }
                Err(error) => self.record_loss(object, error)?,
            }
        }
        Ok(())
    }

    /// Looks for linked objects that the listing did not have: they are lost, or were written
    /// meanwhile. An object links to the changes and the base that were newest when it was begun.
    async fn follow_links(&mut self, links: Links) -> Result<(), Error> {
        let mut pending = vec![links.changes, links.base];
        while let Some(link) = pending.pop() {
            let Some(object) = link else { continue };
            let is_known =
                self.losses.contains_key(&object) || self.objects.binary_search(&object).is_ok();
            if is_known || object.to.index < self.floor {
                continue;
            }
            match self.bucket.get(&object.name()).await {
                Ok(_) if object.is_base() => {}
                Ok(envelope) => {
                    self.add(object);
                    self.sizes.insert(object, envelope.bytes);
                    pending.push(envelope.metadata.links.changes);
                }
                Err(error) => self.record_loss(object, error)?,
            }
        }
        Ok(())
    }

    /// Records a lost object; returns any other error.
    pub(crate) fn record_loss(&mut self, object: Object, error: Error) -> Result<(), Error> {
        if !error.is_loss() {
            return Err(error);
        }
        self.losses.entry(object).or_insert(error);
        Ok(())
    }

    /// Removes false alarms from the losses: objects that the retention has deleted, even while the
    /// catalog was being read, and changes that were uploaded again under another name.
    async fn forget_expired(&mut self) -> Result<(), Error> {
        if self.losses.is_empty() {
            return Ok(());
        }
        // Listed again, because the horizon may have moved since the first listing.
        let BaseListing { bases, horizons } = self.bucket.bases().await?;
        // In format 1 the horizon is a time in the head. If that is lost, the oldest base counts.
        let horizon_time = match (unless_lost(self.bucket.head().await)?, bases.first()) {
            (Some((head, _)), _) => head.horizon,
            (None, Some(first)) if self.head_loss.is_some() => first.to.time,
            (None, _) => Timestamp::default(),
        };
        let oldest_kept = bases.iter().find(|base| base.to.time >= horizon_time);
        let has_expired = |object: &Object| {
            let by_index = horizons.last().is_some_and(|horizon| object.to.index < *horizon);
            let by_time =
                object.to.time < horizon_time && oldest_kept.is_some_and(|base| object < base);
            by_index || by_time
        };
        self.objects.retain(|object| !(has_expired(object) && self.losses.contains_key(object)));

        let ranges = self.ranges();
        let is_replaced = |object: &Object| {
            let covers = |range: &Range| {
                range.from.index <= object.start().index && object.to.index <= range.to.index
            };
            let is_only_linked = !object.is_base() && !self.sizes.contains_key(object);
            is_only_linked && ranges.iter().any(covers)
        };
        self.losses.retain(|object, _| !has_expired(object) && !is_replaced(object));
        Ok(())
    }

    /// Reads and checks every object. Returns how many are intact, but written with another key or
    /// with none.
    ///
    /// # Errors
    /// If the bucket fails, the newest objects need another key, or an object needs a newer
    /// release.
    pub async fn check(&mut self, progress: Progress<'_>) -> Result<u64, Error> {
        let bucket = &self.bucket.clone();
        let newest_run = self.reachable().last().map(|object| object.run);
        let is_readable =
            |object: &Object| self.is_stored(object) && !self.losses.contains_key(object);
        let objects: Vec<_> = self.objects.iter().copied().filter(is_readable).collect();
        let names = || {
            let of = |object: Object| {
                object.parts().chain([object.name()]).map(move |name| (object, name))
            };
            objects.iter().copied().flat_map(of).take(OBJECTS_MAX)
        };
        let total = names().count() as u64;
        let mut done = 0;
        let mut unopened = 0;
        let reads = stream::iter(names())
            .map(|(object, name)| async move { (object, bucket.get(&name).await) });
        let mut reads = reads.buffered(self.downloads(&objects));
        while let Some((object, envelope)) = reads.next().await {
            if let Ok(envelope) = &envelope {
                self.follow_links(envelope.metadata.links).await?;
            }
            match envelope.and_then(|envelope| envelope.open(bucket.key.as_ref())) {
                Ok(_) => {}
                // An older run may be from before a change of the key.
                Err(Error::Key(_)) if Some(object.run) != newest_run => unopened += 1,
                Err(error) => self.record_loss(object, error)?,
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
            let from = object.start().revision;
            let to = object.to.revision;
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

    /// A message if the bucket shows a later state than any that can be restored. The changes that
    /// lead there are lost or follow a lost object, or their base is not complete.
    #[must_use]
    pub fn stranded(&self) -> Option<String> {
        let last = self.objects.last().max(self.losses.keys().next_back())?;
        if self.reachable().last().is_some_and(|end| end.to.index >= last.to.index) {
            return None;
        }
        Some(format!(
            "later changes, up to revision {}, are not connected to a complete base",
            last.to.revision
        ))
    }

    /// The intact bases, and the changes that follow them without a break; oldest first.
    pub(crate) fn reachable(&self) -> Vec<Object> {
        let mut reachable = Vec::new();
        for object in &self.objects {
            if object.kind == Kind::Marker || self.losses.contains_key(object) {
                continue;
            }
            if object.is_base() || predecessors(&reachable, object).next().is_some() {
                reachable.push(*object);
            }
        }
        reachable
    }

    /// Returns the nearest base, and the changes from there to `last`. `None` if `last` is not
    /// reachable.
    pub(crate) fn path_to(&self, last: &Object) -> Option<Vec<Object>> {
        let reachable = self.reachable();
        let mut object = if last.is_base() {
            // This is the base itself, or if that is lost, any object that ends in the same state.
            predecessors(&reachable, last).next()?
        } else {
            reachable[reachable.binary_search(last).ok()?]
        };
        let mut path = vec![object];
        while !object.is_base()
            && let Some(before) = predecessors(&reachable, &object).next()
        {
            object = before;
            path.push(object);
        }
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
            // Objects are sorted by their ends, so one object may overlap several earlier ranges.
            while let Some(last) = ranges.pop_if(|last| range.from.index <= last.to.index) {
                range.from = range.from.min(last.from);
                range.bases += last.bases;
            }
            ranges.push(range);
        }
        ranges
    }
}

/// The objects in `sorted` that `object` continues: those of its run that end where it begins.
/// Bases come first, then changes; markers are left out.
pub(crate) fn predecessors<'a>(
    sorted: &'a [Object],
    object: &Object,
) -> impl Iterator<Item = Object> + use<'a> {
    let start = (object.start(), object.run);
    let before = &sorted[..sorted.partition_point(|other| (other.to, other.run) <= start)];
    // At one position and run, the order of `Kind` sorts markers first and bases last.
    before
        .iter()
        .rev()
        .copied()
        .take_while(move |other| (other.to, other.run) == start && other.kind != Kind::Marker)
}
