//! Deletes what no restore within the retention period needs.
//!
//! The *horizon* is the index of a whole base from before the period, and never later than the
//! current base. Only older objects are deleted, so the newest state stays restorable however old
//! it is.

use std::collections::BTreeSet;
use std::time::Duration;

use synod_core::Index;

use crate::base::Base;
use crate::bucket::objects;
use crate::envelope::{Compression, Metadata};
use crate::error::unless_lost;
use crate::host::PAGE_ENTRIES;
use crate::mutants::Mutant;
use crate::names::{self, CHANGES, Object, PARTS};
use crate::{Bucket, Error, Timestamp};

/// A base is from before the period only if all clocks agree.
#[derive(Clone, Copy)]
pub(crate) struct Clocks {
    /// The earlier of the leader's time and the bucket's.
    pub(crate) wall: Timestamp,
    /// The cluster's age, which cannot jump.
    pub(crate) age: Duration,
}

pub(crate) async fn run(
    bucket: &Bucket,
    current: Object,
    clocks: Clocks,
    period: Duration,
) -> Result<(), Error> {
    let (bases, mut horizons) = bucket.bases().await?;
    let last = horizons.last().copied().unwrap_or_default();
    let mut old = Vec::new();
    let is_candidate = |it: &&Object| {
        it.to.index > last && **it <= current && it.to.time <= clocks.wall.minus(period)
    };
    for base in bases.iter().skip(1).filter(is_candidate) {
        let Some(envelope) = unless_lost(bucket.get(&base.name()).await)? else { continue };
        let age = clocks.age.saturating_sub(envelope.metadata.age().unwrap_or_default());
        if age < period && !Mutant::TrustsClocks.is_on() {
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
    // Readers learn first that the objects are not lost. But a full bucket needs the deletions
    // first.
    let is_announced = horizon <= last || bucket.put(&name, &notice).await.is_ok();
    prune(bucket, &bases, horizon, current).await?;
    if !is_announced {
        bucket.put(&name, &notice).await?;
    }
    horizons.retain(|it| *it < horizon);
    bucket.delete(horizons.into_iter().map(names::horizon)).await
}

/// Whether a base is whole, and later changes need no older one: a deposed leader's base may lie
/// beside the chain.
async fn can_cut_at(bucket: &Bucket, base: Object) -> Result<bool, Error> {
    let parts = bucket.list(&base.directory()).await?;
    let Some(found) = unless_lost(Base::read(bucket, base, &parts).await)? else {
        return Ok(Mutant::CutsAtBrokenBase.is_on());
    };
    let mut later = bucket.page(CHANGES, &names::by_index(base.to.index.next())).await?;
    if found.metadata.age().is_none() {
        later.extend(bucket.page(CHANGES, &names::before_group(base.to.time)).await?);
    }
    let spans = |it: &&Object| (it.start().index..it.to.index).contains(&base.to.index);
    Ok(objects(&later).iter().filter(spans).all(|it| (it.run, it.start()) == (base.run, base.to)))
}

/// Deletes the objects before the horizon, and the parts of bases that were abandoned before the
/// `current` one.
async fn prune(
    bucket: &Bucket,
    bases: &[Object],
    horizon: Index,
    current: Object,
) -> Result<(), Error> {
    let (expired, kept) = bases.split_at(bases.partition_point(|it| it.to.index < horizon));
    bucket.delete(expired.iter().map(Object::name)).await?;
    let kept: BTreeSet<String> = kept.iter().map(Object::directory).collect();
    let is_unused = |name: &String| {
        names::parse_part(name)
            .is_some_and(|(directory, at)| at.index < current.to.index && !kept.contains(directory))
    };
    bucket
        .delete(bucket.list(PARTS).await?.into_iter().map(|it| it.name).filter(is_unused))
        .await?;
    let mut after = String::new();
    loop {
        let mut page = bucket.page(CHANGES, &after).await?;
        let changes = objects(&page);
        let count = changes.partition_point(|it| it.to.index < horizon);
        bucket.delete(changes[..count].iter().map(Object::name)).await?;
        if page.len() < PAGE_ENTRIES || (count == 0 && !changes.is_empty()) {
            return Ok(());
        }
        after = page.pop().expect("the page is full").name;
    }
}
