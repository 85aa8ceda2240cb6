//! What a backup holds: its objects, those that are lost, and the states that can be reached from a base.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::{StreamExt, TryStreamExt, stream};

use crate::envelope::Links;
use crate::names::Object;
use crate::{Bucket, Error, Position, Progress, Timestamp};

/// Objects of one cluster's backup that a command reads: three months of uninterrupted writes.
const OBJECTS_MAX: usize = 20_000_000;
/// Objects of a backup that are downloaded at a time.
pub(crate) const DOWNLOADS_MAX: usize = 16;

/// The contents of one cluster's backup.
pub struct Catalog {
    pub(crate) bucket: Bucket,
    /// Oldest first.
    pub(crate) objects: Vec<Object>,
    /// By the base or the changes that they make unusable.
    pub(crate) losses: BTreeMap<Object, Vec<Error>>,
    head_loss: Option<Error>,
    horizon: Timestamp,
    /// The size in the bucket.
    pub bytes: u64,
    /// Whether the newest objects are encrypted.
    pub is_encrypted: bool,
}

/// A period in which every state can be restored.
#[derive(Clone, Copy, Debug)]
pub struct Range {
    run: u64,
    /// The oldest state.
    pub from: Position,
    /// The newest state.
    pub to: Position,
    /// The number of bases in it.
    pub bases: usize,
}

impl Catalog {
    /// Lists a backup, and finds the objects that are missing. It needs no key.
    ///
    /// # Errors
    /// If the bucket fails.
    pub async fn read(bucket: &Bucket, progress: Progress<'_>) -> Result<Catalog, Error> {
        // The head comes first, and bases before their parts: what they refer to is then in the later listing.
        let ((head, links), head_loss) = match bucket.head().await {
            Err(error) if error.is_loss() => (Default::default(), Some(error)),
            found => (found?, None),
        };
        let mut objects = bucket.objects(crate::names::BASES).await?;
        let horizon = objects.first().filter(|_| head_loss.is_some()).map_or(head.horizon, |it| it.to.time);
        let (mut parts, mut bytes, mut listing) = (BTreeSet::new(), 0, bucket.list(""));
        while let Some((name, size)) = listing.try_next().await? {
            bytes += size;
            match Object::parse(&name) {
                Some(object) => objects.extend(Some(object).filter(|it| !it.is_base())),
                None => _ = parts.insert(name),
            }
            if objects.len() + parts.len() > OBJECTS_MAX {
                return Err(Error::Other(format!(
                    "more than {OBJECTS_MAX} objects; lower --backup-retention"
                )));
            }
            progress("listing objects", (objects.len() + parts.len()) as u64, 0);
        }
        objects.sort_unstable();
        let (losses, is_encrypted) = (BTreeMap::new(), head.key.is_some());
        let mut catalog =
            Catalog { bucket: bucket.clone(), objects, losses, head_loss, horizon, bytes, is_encrypted };
        catalog.follow(links).await?;
        catalog.find_missing(&parts).await?;
        catalog.forget_expired().await;
        Ok(catalog)
    }

    /// Checks the parts of bases, and the links of bases and of changes without a predecessor.
    async fn find_missing(&mut self, parts: &BTreeSet<String>) -> Result<(), Error> {
        let suspects =
            self.objects.iter().filter(|it| it.is_base() || predecessor(&self.objects, it).is_none());
        for object in suspects.copied().collect::<Vec<_>>() {
            if let Some(part) = object.parts().find(|part| !parts.contains(part)) {
                self.lose(object, Error::Missing(self.bucket.full_name(&part)))?;
            }
            match self.bucket.get(&object.name()).await {
                Ok(envelope) => self.follow(envelope.links()).await?,
                Err(error) => self.lose(object, error)?,
            }
        }
        Ok(())
    }

    /// Looks for linked objects that the listing did not have: they are lost, or were written meanwhile.
    async fn follow(&mut self, links: Links) -> Result<(), Error> {
        let mut pending = vec![links.changes, links.base];
        while let Some(link) = pending.pop() {
            let link = link.filter(|it| it.to.time >= self.horizon && !self.losses.contains_key(it));
            let Some((object, Err(place))) = link.map(|it| (it, self.objects.binary_search(&it))) else {
                continue;
            };
            match self.bucket.get(&object.name()).await {
                Ok(_) if object.is_base() => {}
                Ok(envelope) => {
                    self.objects.insert(place, object);
                    pending.push(envelope.links().changes);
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
        let errors = self.losses.entry(object).or_default();
        if !errors.contains(&error) {
            errors.push(error);
        }
        Ok(())
    }

    /// What the retention of a running cluster has deleted meanwhile is no loss.
    pub(crate) async fn forget_expired(&mut self) {
        if let Ok((head, _)) = self.bucket.head().await {
            self.horizon = self.horizon.max(head.horizon);
        }
        self.objects.retain(|it| it.to.time >= self.horizon || !self.losses.contains_key(it));
        self.losses.retain(|it, _| it.to.time >= self.horizon);
    }

    /// Reads and checks every object. Returns how many are intact, but written with another key or with none.
    ///
    /// # Errors
    /// If the bucket fails, or the key is not that of the newest objects.
    pub async fn check(&mut self, progress: Progress<'_>) -> Result<u64, Error> {
        let (bucket, objects) = (&self.bucket.clone(), self.objects.clone());
        let names = || {
            let of = |it: Object| it.parts().chain([it.name()]).map(move |name| (it, name));
            objects.iter().copied().flat_map(of).take(OBJECTS_MAX)
        };
        let (total, mut done, mut unopened) = (names().count() as u64, 0, 0);
        let reads =
            stream::iter(names()).map(|(object, name)| async move { (object, bucket.get(&name).await) });
        let mut reads = reads.buffered(DOWNLOADS_MAX);
        while let Some((object, envelope)) = reads.next().await {
            if let Ok(envelope) = &envelope {
                self.follow(envelope.links()).await?;
            }
            match envelope.and_then(|it| it.open(bucket.key.as_ref())) {
                Ok(_) => {}
                Err(Error::Key(_)) if objects.last().is_some_and(|last| last.run != object.run) => {
                    unopened += 1
                }
                Err(error) => self.lose(object, error)?,
            }
            done += 1;
            progress("checking objects", done, total);
        }
        self.forget_expired().await;
        Ok(unopened)
    }

    /// One line for each missing or damaged object that was found so far.
    #[must_use]
    pub fn problems(&self) -> Vec<String> {
        let mut lines = Vec::from_iter(self.head_loss.as_ref().map(ToString::to_string));
        for (object, errors) in &self.losses {
            let content = match object.is_base() {
                true => format!("the base at revision {}", object.to.revision),
                false => {
                    format!("the changes from revision {} to {}", object.start().revision, object.to.revision)
                }
            };
            lines.extend(errors.iter().map(|error| format!("{error} ({content})")));
        }
        lines
    }

    /// The highest revision of changes after the last range: they follow a loss, or their base is not complete.
    #[must_use]
    pub fn stranded(&self) -> Option<u64> {
        let end = self.reachable().last().map(|it| (it.run, it.to.index));
        self.objects.last().filter(|it| Some((it.run, it.to.index)) > end).map(|it| it.to.revision)
    }

    /// The intact bases, and the changes that follow them without a break; oldest first.
    pub(crate) fn reachable(&self) -> Vec<Object> {
        let mut reachable = Vec::new();
        for object in self.objects.iter().filter(|it| !self.losses.contains_key(it)) {
            if object.is_base() || predecessor(&reachable, object).is_some() {
                reachable.push(*object);
            }
        }
        reachable
    }

    /// What can be restored, oldest first. Between two ranges is a gap.
    #[must_use]
    pub fn ranges(&self) -> Vec<Range> {
        let mut ranges: Vec<Range> = Vec::new();
        for object in self.reachable() {
            let (run, bases) = (object.run, usize::from(object.is_base()));
            let mut range = Range { run, from: object.start(), to: object.to, bases };
            while let Some(last) = ranges.pop_if(|last| last.run == run && range.from.index <= last.to.index)
            {
                (range.from, range.bases) = (range.from.min(last.from), range.bases + last.bases);
            }
            ranges.push(range);
        }
        ranges
    }
}

/// The one of the `sorted` objects that ends where these changes begin; a base, if there is one.
pub(crate) fn predecessor(sorted: &[Object], changes: &Object) -> Option<Object> {
    let start = (changes.run, changes.start());
    let before = &sorted[..sorted.partition_point(|it| (it.run, it.to) <= start)];
    before.last().copied().filter(|it| (it.run, it.to) == start)
}
