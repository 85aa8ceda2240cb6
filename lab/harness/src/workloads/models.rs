//! The names of `--consistency-models`, and how each is decided.
//!
//! Maelstrom takes these names from Elle, which has more levels than the checker. Each such level lies between two that
//! the checker has: it holds if the stronger one holds, is violated if the weaker one is, and is unknown otherwise.

use std::fmt;
use std::path::Path;
use std::str::FromStr;

use synod_check::assessment::{Recording, Requirement};
use synod_check::guarantees::Guarantee;
use synod_check::verdict::Level;

use crate::judge::judge;
use crate::outcome::{Validity, Verdict};

/// A name, a level that implies it, and a level that it implies.
const BRACKETS: [(&str, &str, &str); 19] = [
    ("strong-serializable", "linearizable", "linearizable"),
    ("conflict-serializable", "serializable", "serializable"),
    ("view-serializable", "serializable", "read-committed"),
    ("update-serializable", "serializable", "read-committed"),
    ("strong-snapshot-isolation", "linearizable", "snapshot-isolation"),
    ("strong-session-snapshot-isolation", "sequential", "snapshot-isolation"),
    ("parallel-snapshot-isolation", "snapshot-isolation", "read-atomic"),
    ("prefix", "snapshot-isolation", "read-atomic"),
    ("causal-cerone", "causal", "read-atomic"),
    ("update-atomic", "snapshot-isolation", "read-atomic"),
    ("consistent-view", "snapshot-isolation", "read-committed"),
    ("forward-consistent-view", "snapshot-isolation", "read-committed"),
    ("cursor-stability", "snapshot-isolation", "read-committed"),
    ("monotonic-snapshot-read", "snapshot-isolation", "read-committed"),
    ("monotonic-atomic-view", "read-atomic", "read-committed"),
    ("monotonic-view", "read-atomic", "read-committed"),
    ("strong-read-committed", "linearizable", "read-committed"),
    ("strong-session-read-committed", "sequential", "read-committed"),
    ("strong-read-uncommitted", "linearizable", "read-uncommitted"),
];

#[derive(Clone, Debug)]
pub(crate) struct ConsistencyModel {
    name: String,
    stronger: Requirement,
    weaker: Requirement,
}

impl FromStr for ConsistencyModel {
    type Err = String;

    fn from_str(name: &str) -> Result<ConsistencyModel, String> {
        let name = name.trim().trim_start_matches(':').replace('_', "-");
        let bracket = BRACKETS.iter().find(|(known, ..)| *known == name);
        let (stronger, weaker) = bracket.map_or((&*name, &*name), |(_, stronger, weaker)| (stronger, weaker));
        let is_model = |it: &Requirement| {
            matches!(it, Requirement::Level(_) | Requirement::Guarantee(Guarantee::ReadUncommitted))
        };
        match (Requirement::by_name(stronger).filter(is_model), Requirement::by_name(weaker)) {
            (Some(stronger), Some(weaker)) => Ok(ConsistencyModel { name, stronger, weaker }),
            _ => Err(format!(
                "unknown model; use strict-serializable, strong-session-serializable, serializable, snapshot-isolation, \
                 repeatable-read, causal, read-atomic, read-committed, read-uncommitted, linearizable, sequential, {}",
                BRACKETS.map(|(name, ..)| name).join(", ")
            )),
        }
    }
}

impl fmt::Display for ConsistencyModel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name)
    }
}

impl ConsistencyModel {
    pub(super) fn is_isolation_level(&self) -> bool {
        self.weaker.is_isolation_level()
    }

    pub(super) fn applies_to_transactions(&self) -> bool {
        !matches!(self.weaker, Requirement::Level(level) if !Level::TRANSACTIONS.contains(&level))
    }

    fn check(&self, recording: &Recording, directory: &Path) -> anyhow::Result<Verdict> {
        let weaker = judge(recording, self.weaker, directory)?;
        if self.stronger == self.weaker || weaker.is_invalid() {
            return Ok(weaker);
        }
        let stronger = judge(recording, self.stronger, directory)?;
        Ok(match stronger.validity {
            Validity::Valid => {
                Verdict::new(Validity::Valid, format!("{}, which implies {self}", stronger.sentence))
            }
            _ => {
                let sentence =
                    format!("the checker cannot decide {self}, which lies between these two levels");
                let evidence = format!("{}\n{}", weaker.sentence, stronger.sentence);
                Verdict { evidence, ..Verdict::new(Validity::Unknown, sentence) }
            }
        })
    }
}

/// The worst verdict on these models.
pub(super) fn check_all(
    models: &[ConsistencyModel],
    recording: &Recording,
    directory: &Path,
) -> anyhow::Result<Verdict> {
    let (mut satisfied, mut unknown) = (Vec::new(), None);
    for model in models {
        let verdict = model.check(recording, directory)?;
        match verdict.validity {
            Validity::Invalid(_) => return Ok(verdict),
            Validity::Unknown => unknown = Some(verdict),
            Validity::Valid => satisfied.push(verdict.sentence),
        }
    }
    Ok(unknown.unwrap_or_else(|| Verdict::new(Validity::Valid, satisfied.join(", "))))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Every bracket names two levels of transactions, of which the first implies the second.
    #[test]
    fn brackets_are_ordered() {
        for (name, ..) in BRACKETS {
            let model: ConsistencyModel = name.parse().unwrap();
            assert!(model.applies_to_transactions(), "{name}");
            if let (Requirement::Level(stronger), Requirement::Level(weaker)) = (model.stronger, model.weaker)
            {
                assert!(stronger == weaker || stronger.implies(weaker), "{name}");
            }
        }
        assert!("kafka".parse::<ConsistencyModel>().is_err());
    }
}
