//! The names of `--consistency-models`, and the verdict on each.
//!
//! The flag takes the checker's own levels, and the names that Elle, Jepsen's checker of
//! transactions, uses. The checker lacks some of Elle's models, but each lies in a *bracket*: a
//! stronger level implies it, and it implies weaker ones. For example, `monotonic-atomic-view` is
//! valid if read atomic holds, invalid if read committed fails, and otherwise unknown. For one of
//! the checker's own levels the bracket is *exact*: both of its ends are that level.
//!
//! The ends are a bracket's fields `stronger` and `weaker`, and hold *properties*. A property
//! is a level, or a *guarantee*: a rule with a check of its own, such as that of `kafka`.

use std::fmt;
use std::path::Path;
use std::str::FromStr;

use synod_check::bracket::Bracket;
use synod_check::history::History;
use synod_check::verdict::Property;

use crate::judge::judge;
use crate::outcome::{TrialVerdict, Validity};

/// One item of `--consistency-models`.
#[derive(Clone, Debug)]
pub(crate) struct ConsistencyModel(Bracket);

impl FromStr for ConsistencyModel {
    type Err = String;

    fn from_str(name: &str) -> Result<ConsistencyModel, String> {
        if let Some(bracket) = Bracket::by_name(name)
            && is_consistency_model(bracket.stronger)
        {
            return Ok(ConsistencyModel(bracket));
        }
        Err(format!(
            "unknown model; use strict-serializable, strong-session-serializable, serializable, snapshot-isolation, \
             repeatable-read, causal, read-atomic, read-committed, read-uncommitted, linearizable, sequential, {}",
            Bracket::names().join(", ")
        ))
    }
}

/// `Bracket::by_name` also finds guarantees, which belong to a workload and are no models. Read
/// uncommitted is the exception: to the checker it is a guarantee, but to users a level.
fn is_consistency_model(property: Property) -> bool {
    property.is_level() || property == Property::ReadUncommitted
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

    /// Whether the model demands linearizability, under any of its names. `stronger` does not show
    /// that: it is linearizability even for `strong-read-committed`, which demands much less.
    pub(super) fn is_linearizable(&self) -> bool {
        self.0.weaker == [Property::Linearizable]
    }

    pub(super) fn applies_to_transactions(&self) -> bool {
        Property::TRANSACTIONS.contains(&self.0.stronger)
            || self.0.stronger == Property::ReadUncommitted
    }

    /// The verdict on a history. The checker writes its page on a violation into
    /// `directory`.
    fn check(&self, history: &History, directory: &Path) -> anyhow::Result<TrialVerdict> {
        let bracket = &self.0;
        if bracket.is_exact() {
            return judge(history, bracket.stronger, directory);
        }

        // The model implies the weaker levels, so a violation of one is a violation of the model.
        let mut weaker_sentences = Vec::new();
        for &level in &bracket.weaker {
            let weaker = judge(history, level, directory)?;
            if weaker.is_invalid() {
                return Ok(weaker);
            }
            weaker_sentences.push(weaker.sentence);
        }

        // Strong session snapshot isolation also has a guarantee that checks this very model. That
        // check may fail to decide, and then the stronger level may still prove the model.
        if let Some(guarantee) = bracket.own_guarantee() {
            let verdict = judge(history, guarantee, directory)?;
            if verdict.validity != Validity::Unknown {
                return Ok(verdict);
            }
        }

        let stronger = judge(history, bracket.stronger, directory)?;
        if stronger.validity == Validity::Valid {
            let sentence = format!("{}, which implies {self}", stronger.sentence);
            return Ok(TrialVerdict::new(Validity::Valid, sentence));
        }
        // The stronger level is violated or unknown. The model may allow what that level forbids,
        // so the verdict is unknown in both cases.
        let sentence = format!("the checker cannot decide {self}, which lies between these levels");
        let evidence = format!("{}\n{}", weaker_sentences.join("\n"), stronger.sentence);
        Ok(TrialVerdict { evidence, ..TrialVerdict::new(Validity::Unknown, sentence) })
    }
}

/// The worst verdict on these models: the first invalid one, or else an unknown one, or else a
/// valid one that names all models. An unknown verdict does not end the search, because a later
/// model may still be violated. Of several unknown ones any would do, and the last is kept.
pub(super) fn check_all(
    models: &[ConsistencyModel],
    history: &History,
    directory: &Path,
) -> anyhow::Result<TrialVerdict> {
    let mut satisfied = Vec::new();
    let mut unknown = None;
    for model in models {
        let verdict = model.check(history, directory)?;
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
                assert!(!weaker.is_level() || model.0.stronger.implies(weaker), "{name}");
            }
        }
        assert!("kafka".parse::<ConsistencyModel>().is_err());
    }
}
