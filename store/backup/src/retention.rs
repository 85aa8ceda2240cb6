//! Deletes what no restore within the retention period needs.
//!
//! The *horizon* is the index of a whole base from before the period, and never later than the
//! current base. Only older objects are deleted, so the newest state stays restorable however old
//! it is.

use std::collections::BTreeSet;
use std::time::Duration;

use synod_core::{Index, mutant};

use crate::base::Base;
use crate::bucket::{BaseListing, objects};
use crate::envelope::{Compression, Metadata};
use crate::error::unless_lost;
use crate::host::PAGE_ENTRIES;
use crate::mutants::Mutant;
use crate::names::{self, CHANGES, Object, PARTS};
use crate::{Bucket, Error, Timestamp};

/// The clocks that must all agree that a base is older than the retention period. With a single
/// wall clock, one jump into the future would delete the whole history.
#[derive(Clone, Copy)]
pub(crate) struct Clocks {
    /// The earlier of the leader's time and the bucket's.
    pub(crate) wall: Timestamp,
    /// The time for which the cluster has had an uploader, by monotonic clocks, which cannot jump.
    pub(crate) age: Duration,
}

/// Moves the horizon forward as far as `period` allows, and deletes the objects before it.
/// `current` is the base that an audit has just checked.
pub(crate) async fn run(
    bucket: &Bucket,
    current: Object,
    clocks: Clocks,
    period: Duration,
) -> Result<(), Error> {
    let BaseListing { bases, mut horizons } = bucket.bases().await?;
    let last = horizons.last().copied().unwrap_or_default();

    // The bases from before the period. A cut at the first base would delete no other base.
    let mut old = Vec::new();
    for base in bases.iter().skip(1) {
        let is_candidate = base.to.index > last && *base <= current;
        let is_old_by_wall_clock = base.to.time <= clocks.wall.minus(period);
        if !is_candidate || !is_old_by_wall_clock {
            continue;
        }
        let Some(envelope) = unless_lost(bucket.get(&base.name()).await)? else { continue };
        let age = clocks.age.saturating_sub(envelope.metadata.age().unwrap_or_default());
        mutant!(TrustsClocks => let age = period);
        if age < period {
            break;
        }
        old.push(*base);
    }
    let mut horizon = last.min(current.to.index);
    for base in old.into_iter().rev() {
        if can_cut_at(bucket, base).await? {
            horizon = base.to.index;
            break;
        }
    }
    assert!(horizon <= current.to.index, "the newest state never expires");

    let name = names::horizon(horizon);
    let notice = bucket.seal(&name, &Metadata::default(), &[], Compression::Fast);
    // The horizon is announced first, or a reader would report the deleted objects as lost. But a
    // full bucket accepts the announcement only after the deletions.
    let mut is_announced = horizon <= last;
    if !is_announced {
        is_announced = bucket.put(&name, &notice).await.is_ok();
    }
    prune(bucket, &bases, horizon, current).await?;
    if !is_announced {
        bucket.put(&name, &notice).await?;
    }
    horizons.retain(|older| *older < horizon);
    bucket.delete(horizons.into_iter().map(names::horizon)).await
}

/// Whether the states after a base can still be restored once all older objects are deleted.
async fn can_cut_at(bucket: &Bucket, base: Object) -> Result<bool, Error> {
    let parts = bucket.list(&base.directory()).await?;
    let Some(found) = unless_lost(Base::read(bucket, base, &parts).await)? else {
        mutant!(CutsAtBrokenBase => return Ok(true));
        // The base is damaged or lacks a part, so the states after it depend on an older base.
        return Ok(false);
    };
    let mut later = bucket.page(CHANGES, &names::by_index(base.to.index.next())).await?;
    let is_format_1 = found.metadata.age().is_none();
    if is_format_1 {
        later.extend(bucket.page(CHANGES, &names::before_group(base.to.time)).await?);
    }
    // A deposed leader's base may lie beside the chain: at index 15, say, while its successor has
    // uploaded the changes from 10 to 20 as one object. Those changes need an older base.
    let spans_base =
        |changes: &&Object| (changes.start().index..changes.to.index).contains(&base.to.index);
    Ok(objects(&later).iter().filter(spans_base).all(|changes| changes.continues(&base)))
}

/// Deletes the objects before the horizon, and the parts of bases that were abandoned before the
/// `current` one.
async fn prune(
    bucket: &Bucket,
    bases: &[Object],
    horizon: Index,
    current: Object,
) -> Result<(), Error> {
    // A base is deleted before its parts, so that an interruption leaves no base that looks
    // complete.
    let (expired, kept) = bases.split_at(bases.partition_point(|base| base.to.index < horizon));
    bucket.delete(expired.iter().map(Object::name)).await?;

    // Parts without a base may belong to an upload in progress, unless they precede `current`.
    let kept: BTreeSet<String> = kept.iter().map(Object::directory).collect();
    let is_unused = |name: &String| {
        names::parse_part(name)
            .is_some_and(|(directory, at)| at.index < current.to.index && !kept.contains(directory))
    };
    let parts = bucket.list(PARTS).await?;
    bucket.delete(parts.into_iter().map(|entry| entry.name).filter(is_unused)).await?;

    let mut after = String::new();
    loop {
        let mut page = bucket.page(CHANGES, &after).await?;
        let changes = objects(&page);
        let count = changes.partition_point(|object| object.to.index < horizon);
        bucket.delete(changes[..count].iter().map(Object::name)).await?;
        let is_last_page = page.len() < PAGE_ENTRIES;
        let is_past_horizon = count == 0 && !changes.is_empty();
        if is_last_page || is_past_horizon {
            return Ok(());
        }
        after = page.pop().expect("the page is full").name;
    }
}
