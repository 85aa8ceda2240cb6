//! Tells copies of a cluster apart that have written to one directory.
//!
//! A leader leaves its directory when it finds another history there, but until its next audit both
//! write. A deposed leader also leaves objects without a successor; the difference is whether the
//! newest history has passed through them.

use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

use synod_core::{Index, Lineage};

use crate::catalog::predecessors;
use crate::error::unless_lost;
use crate::journal::Batch;
use crate::names::{Kind, Object};
use crate::{Catalog, Error, Position};

/// Without a lineage, an older state that was reached so much later than the newest one is on
/// another history.
const LATE: Duration = Duration::from_secs(60);

/// One of several histories in a directory.
#[derive(Clone, Copy, Debug)]
pub struct Branch {
    /// Its newest state.
    pub to: Position,
    /// The histories are equal up to here.
    pub(crate) common: Index,
}

fn id(position: &Position) -> String {
    format!("{}-{:x}", position.index.0, position.digest)
}

impl Branch {
    /// The name by which a restore chooses it.
    #[must_use]
    pub fn id(&self) -> String {
        id(&self.to)
    }
}

impl fmt::Display for Branch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "branch {} ends at revision {}, at {}", self.id(), self.to.revision, self.to.time)
    }
}

/// One of the `sorted` objects for each state that no changes continue.
pub(crate) fn tips(sorted: &[Object]) -> Vec<Object> {
    let changes = sorted.iter().filter(|it| it.start() != it.to);
    let mut seen: BTreeSet<_> = changes.map(|it| (it.start(), it.run)).collect();
    sorted.iter().rev().copied().filter(|it| seen.insert((it.to, it.run))).collect()
}

impl Catalog {
    /// All objects that lead to `tip`, oldest first.
    fn ancestors(&self, tip: Object) -> BTreeSet<Object> {
        // A marker begins where it ends, so its predecessors are all objects that end there.
        let (mut found, mut pending) =
            (BTreeSet::new(), vec![Object { kind: Kind::Marker, ..tip }]);
        while let Some(object) = pending.pop() {
            pending.extend(predecessors(&self.objects, &object).filter(|it| found.insert(*it)));
        }
        found.insert(tip);
        found
    }

    /// The histories in this directory if there are several, and otherwise nothing.
    ///
    /// # Errors
    /// If the bucket fails.
    pub async fn branches(&self) -> Result<Vec<Branch>, Error> {
        let Some(newest) = self.reachable().pop() else { return Ok(Vec::new()) };
        let branches = self.branches_beside(newest).await?;
        // The longest history may have its base outside of what was listed.
        match self
            .objects
            .last()
            .filter(|last| branches.is_empty() && last.to.index > newest.to.index)
        {
            Some(last) => self.branches_beside(*last).await,
            None => Ok(branches),
        }
    }

    async fn branches_beside(&self, newest: Object) -> Result<Vec<Branch>, Error> {
        let (main, mut branches) = (self.ancestors(newest), Vec::new());
        for tip in tips(&self.objects).into_iter().filter(|it| it.to.index <= newest.to.index) {
            if self.is_foreign(tip, newest, &main).await? {
                let common = self.ancestors(tip).difference(&main).map(|it| it.start().index).min();
                branches.push(Branch { to: tip.to, common: common.unwrap_or_default() });
            }
        }
        if let Some(common) = branches.iter().map(|it| it.common).min() {
            branches.insert(0, Branch { to: newest.to, common });
        }
        Ok(branches)
    }

    async fn is_foreign(
        &self,
        tip: Object,
        newest: Object,
        main: &BTreeSet<Object>,
    ) -> Result<bool, Error> {
        let mut later = main.iter().skip_while(|it| it.to.index < tip.to.index);
        let next = later.clone().next().unwrap_or(&newest);
        if next.to.index == tip.to.index {
            return Ok(!next.to.matches(&tip.to));
        }
        if next.start().index < tip.to.index {
            match self.bucket.body(next.name()).await {
                Ok(body) => {
                    return Ok(!Batch::all(body).flatten().any(|it| it.end.matches(&tip.to)));
                }
                Err(Error::Key(_)) => {}
                failure => _ = unless_lost(failure)?,
            }
        }
        let lineage = later.find_map(|it| self.bases.get(it)?.metadata.lineage.clone());
        Ok(match unless_lost(self.bucket.get(&tip.name()).await)?.map(|it| it.metadata.head) {
            Some(Some(head)) => Lineage::from(lineage).contradicts(&head),
            Some(None) => {
                lineage.is_none()
                    && tip.run > newest.run
                    && tip.to.time.minus(LATE) > newest.to.time
            }
            None => false,
        })
    }

    /// Forgets all objects that do not lead to the end of this branch.
    pub(crate) fn keep_branch(&mut self, wanted: &str) -> Result<(), Error> {
        let tips = self.objects.iter().filter(|it| id(&it.to) == wanted.trim());
        let kept: BTreeSet<_> = tips.flat_map(|tip| self.ancestors(*tip)).collect();
        if kept.is_empty() {
            return Err(Error::Unrestorable(format!(
                "the backup has no branch {wanted}; see `synod backup list`"
            )));
        }
        self.losses.retain(|it, _| kept.contains(it));
        self.objects = kept.into_iter().collect();
        Ok(())
    }
}
