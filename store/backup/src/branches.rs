//! Separates the histories (*branches*) that copies of a cluster have written to one directory.
//!
//! A leader leaves its directory when it finds another history there, but until its next audit both
//! clusters write. A deposed leader also leaves objects without a successor. Such objects are not a
//! branch, because the newest history has passed through their states.

use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

use synod_core::{Index, Lineage};

use crate::catalog::predecessors;
use crate::error::unless_lost;
use crate::journal::Batch;
use crate::names::{Kind, Object};
use crate::{Catalog, Error, Position};

/// For backups without a lineage: a later run that reaches a lower index more than this long after
/// the newest state is on another history.
const LATE: Duration = Duration::from_secs(60);

/// One of several histories in a directory.
#[derive(Clone, Copy, Debug)]
pub struct Branch {
    /// Its newest state.
    pub to: Position,
    /// The log index up to which the histories are known to be equal.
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

/// The ends of a backup's histories, newest first: one of the `sorted` objects for each state and
/// run that no changes continue.
pub(crate) fn tips(sorted: &[Object]) -> Vec<Object> {
    let changes = sorted.iter().filter(|object| object.start() != object.to);
    let mut seen: BTreeSet<_> = changes.map(|object| (object.start(), object.run)).collect();
    let mut tips = Vec::new();
    for object in sorted.iter().rev() {
        let is_tip = seen.insert((object.to, object.run));
        if is_tip {
            tips.push(*object);
        }
    }
    tips
}

impl Catalog {
    /// All objects that lead to `tip`, oldest first.
    pub(crate) fn ancestors(&self, tip: Object) -> BTreeSet<Object> {
        let mut found = BTreeSet::new();
        // A marker begins where it ends, so its predecessors are all objects that end there.
        let mut pending = vec![Object { kind: Kind::Marker, ..tip }];
        while let Some(object) = pending.pop() {
            for predecessor in predecessors(&self.objects, &object) {
                let is_new = found.insert(predecessor);
                if is_new {
                    pending.push(predecessor);
                }
            }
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
        if branches.is_empty()
            && let Some(last) = self.objects.last()
            && last.to.index > newest.to.index
        {
            return self.branches_beside(*last).await;
        }
        Ok(branches)
    }

    /// Returns the history that ends at `newest`, and then those that contradict it. Returns
    /// nothing if none does.
    async fn branches_beside(&self, newest: Object) -> Result<Vec<Branch>, Error> {
        let main = self.ancestors(newest);
        let mut branches = Vec::new();
        for tip in tips(&self.objects).into_iter().filter(|tip| tip.to.index <= newest.to.index) {
            if self.is_foreign(tip, newest, &main).await? {
                let common =
                    self.ancestors(tip).difference(&main).map(|object| object.start().index).min();
                branches.push(Branch { to: tip.to, common: common.unwrap_or_default() });
            }
        }
        if let Some(common) = branches.iter().map(|branch| branch.common).min() {
            branches.insert(0, Branch { to: newest.to, common });
        }
        Ok(branches)
    }

    /// Whether `tip` is on another history than `main`, the objects that lead to `newest`. It uses
    /// the most exact evidence that is available.
    async fn is_foreign(
        &self,
        tip: Object,
        newest: Object,
        main: &BTreeSet<Object>,
    ) -> Result<bool, Error> {
        let mut later = main.iter().skip_while(|object| object.to.index < tip.to.index);
        let next = later.clone().next().unwrap_or(&newest);
        // 1. An object of the main history ends at the same index: the names decide.
        if next.to.index == tip.to.index {
            return Ok(!next.to.matches(&tip.to));
        }
        // 2. An object of the main history spans that index: its body has the state after each
        //    batch. If the body is lost or needs another key, the next step decides.
        if next.start().index < tip.to.index {
            match self.bucket.body(next.name()).await {
                Ok(body) => {
                    let has_passed =
                        Batch::all(body).flatten().any(|batch| batch.end.matches(&tip.to));
                    return Ok(!has_passed);
                }
                Err(Error::Key(_)) => {}
                Err(error) if error.is_loss() => {}
                Err(error) => return Err(error),
            }
        }
        // 3. A later base of the main history has a lineage, which summarizes its past.
        let lineage = later.find_map(|object| self.bases.get(object)?.metadata.lineage.clone());
        let Some(envelope) = unless_lost(self.bucket.get(&tip.name()).await)? else {
            return Ok(false);
        };
        if let Some(head) = envelope.metadata.head {
            return Ok(Lineage::from(lineage).contradicts(&head));
        }
        // 4. Only clocks are left. An older copy of the cluster reaches a lower index much later.
        let is_much_later = tip.run > newest.run && tip.to.time.minus(LATE) > newest.to.time;
        Ok(lineage.is_none() && is_much_later)
    }

    /// Forgets all objects that do not lead to the end of the branch whose ID is `wanted`.
    pub(crate) fn keep_branch(&mut self, wanted: &str) -> Result<(), Error> {
        let tips = self.objects.iter().filter(|object| id(&object.to) == wanted.trim());
        let kept: BTreeSet<_> = tips.flat_map(|tip| self.ancestors(*tip)).collect();
        if kept.is_empty() {
            return Err(Error::Unrestorable(format!(
                "the backup has no branch {wanted}; see `synod backup list`"
            )));
        }
        self.losses.retain(|object, _| kept.contains(object));
        self.objects = kept.into_iter().collect();
        Ok(())
    }
}
