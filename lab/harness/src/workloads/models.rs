//! The names of `--consistency-models`, and the verdict on each.

use std::fmt;
use std::path::Path;
use std::str::FromStr;

use synod_check::assessment::{Recording, Requirement};
use synod_check::bracket::Bracket;
use synod_check::guarantees::Guarantee;
use synod_check::verdict::Level;

use crate::judge::judge;
use crate::outcome::{TrialVerdict, Validity};

#[derive(Clone, Debug)]
pub(crate) struct ConsistencyModel(Bracket);

impl FromStr for ConsistencyModel {
    type Err = String;

    fn from_str(name: &str) -> Result<ConsistencyModel, String> {
        let is_model = |it: &Bracket| {
            matches!(
                it.stronger,
                Requirement::Level(_) | Requirement::Guarantee(Guarantee::ReadUncommitted)
            )
        };
        match Bracket::by_name(name).filter(is_model) {
            Some(bracket) => Ok(ConsistencyModel(bracket)),
            _ => Err(format!(
                "unknown model; use strict-serializable, strong-session-serializable, serializable, snapshot-isolation, \
                 repeatable-read, causal, read-atomic, read-committed, read-uncommitted, linearizable, sequential, {}",
                Bracket::names().join(", ")
            )),
        }
    }
}

impl fmt::Display for ConsistencyModel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.name)
    }
}

impl ConsistencyModel {
    pub(super) fn is_isolation_level(&self) -> bool {
        self.0.is_isolation_level()
    }

    pub(super) fn is_linearizable(&self) -> bool {
        self.0.weaker == [Requirement::Level(Level::Linearizable)]
    }

    pub(super) fn applies_to_transactions(&self) -> bool {
        !matches!(self.0.stronger, Requirement::Level(level) if !Level::TRANSACTIONS.contains(&level))
    }

    fn check(&self, recording: &Recording, directory: &Path) -> anyhow::Result<TrialVerdict> {
        let mut sentences = Vec::new();
        for &weaker in &self.0.weaker {
            let weaker = judge(recording, weaker, directory)?;
            if self.0.is_exact() || weaker.is_invalid() {
                return Ok(weaker);
            }
            sentences.push(weaker.sentence);
        }
        if let Some(guarantee) = self.0.own_guarantee() {
            let verdict = judge(recording, Requirement::Guarantee(guarantee), directory)?;
            if verdict.validity != Validity::Unknown {
                return Ok(verdict);
            }
        }
        let stronger = judge(recording, self.0.stronger, directory)?;
        Ok(match stronger.validity {
            Validity::Valid => TrialVerdict::new(
                Validity::Valid,
                format!("{}, which implies {self}", stronger.sentence),
            ),
            _ => {
                let sentence =
                    format!("the checker cannot decide {self}, which lies between these levels");
                let evidence = format!("{}\n{}", sentences.join("\n"), stronger.sentence);
                TrialVerdict { evidence, ..TrialVerdict::new(Validity::Unknown, sentence) }
            }
        })
    }
}

/// The worst verdict on these models.
pub(super) fn check_all(
    models: &[ConsistencyModel],
    recording: &Recording,
    directory: &Path,
) -> anyhow::Result<TrialVerdict> {
    let mut satisfied = Vec::new();
    let mut unknown = None;
    for model in models {
        let verdict = model.check(recording, directory)?;
        match verdict.validity {
            Validity::Invalid(_) => return Ok(verdict),
            Validity::Unknown => unknown = Some(verdict),
            Validity::Valid => satisfied.push(verdict.sentence),
        }
    }
    Ok(unknown.unwrap_or_else(|| TrialVerdict::new(Validity::Valid, satisfied.join(", "))))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Every bracket names levels of transactions, of which the first implies the others.
    #[test]
    fn brackets_are_ordered() {
        for name in Bracket::names() {
            let model: ConsistencyModel = name.parse().unwrap();
            assert!(model.applies_to_transactions(), "{name}");
            for weaker in model.0.weaker {
                if let (Requirement::Level(stronger), Requirement::Level(weaker)) =
                    (model.0.stronger, weaker)
                {
                    assert!(stronger == weaker || stronger.implies(weaker), "{name}");
                }
            }
        }
        assert!("kafka".parse::<ConsistencyModel>().is_err());
    }
}
