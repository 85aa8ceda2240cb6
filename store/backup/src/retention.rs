//! Deletes what no restore within the retention period needs.
//!
//! The *horizon* is the time of the newest whole base from before the period, and never later than the current base.
//! Only older objects are deleted, so the newest state stays restorable however old it is.

use std::collections::BTreeSet;

use crate::names::{BASES, CHANGES, Object, PARTS, Position, group};
use crate::{Bucket, Error, Timestamp};

/// The horizon for a period that begins at `cutoff`; `None` if the `current` base is no longer whole.
pub(crate) async fn horizon(
    bucket: &Bucket,
    current: Object,
    cutoff: Timestamp,
) -> Result<Option<Timestamp>, Error> {
    let bases = bucket.objects(BASES).await?;
    if !bases.contains(&current) || !is_whole(bucket, current).await? {
        return Ok(None);
    }
    // A later leader's base counts too: its clock may be behind.
    let cutoff =
        bases.iter().filter(|base| **base >= current).map(|base| base.to.time).fold(cutoff, Ord::min);
    for base in bases.into_iter().rev() {
        if base.to.time <= cutoff && (base == current || is_whole(bucket, base).await?) {
            return Ok(Some(base.to.time));
        }
    }
    Ok(Some(Timestamp(0)))
}

async fn is_whole(bucket: &Bucket, base: Object) -> Result<bool, Error> {
    let found = BTreeSet::from_iter(bucket.names(&base.directory()).await?);
    Ok(base.parts().all(|part| found.contains(&part)))
}

/// Deletes the objects before the horizon, and the parts of bases that were abandoned before the `current` one.
pub(crate) async fn prune(bucket: Bucket, current: Object, horizon: Timestamp) -> Result<(), Error> {
    let has_expired = |object: &Object| object.to.time < horizon && *object < current;
    let (expired, kept): (Vec<_>, Vec<_>) = bucket.objects(BASES).await?.into_iter().partition(has_expired);
    bucket.delete(expired.iter().map(Object::name).collect()).await?;
    let kept: BTreeSet<String> = kept.iter().map(Object::directory).collect();
    for directory in bucket.directories(PARTS).await? {
        if !kept.contains(&directory) && origin(&directory).is_some_and(|it| it < (current.run, current.to)) {
            bucket.delete(bucket.names(&directory).await?).await?;
        }
    }
    for directory in bucket.directories(CHANGES).await? {
        if directory <= group(horizon) {
            let mut changes = bucket.objects(&directory).await?;
            changes.retain(has_expired);
            bucket.delete(changes.iter().map(Object::name).collect()).await?;
        }
    }
    Ok(())
}

/// The run and the position of a directory of parts.
fn origin(directory: &str) -> Option<(u64, Position)> {
    let mut fields = directory.split(['/', '_']).skip(1);
    Some((fields.next()?.parse().ok()?, Position::parse(fields.next()?)?))
}
