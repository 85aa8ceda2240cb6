//! Elle's names of consistency models, which `synod check --require` and `synod test` both take.
//!
//! Elle has more levels than this checker, and calls them *models*. Each of them lies in a
//! *bracket* between levels that the checker has: it holds if the stronger one holds, is violated
//! if a weaker one is, and is unknown otherwise. For example, cursor stability holds if snapshot
//! isolation does, and is violated if read committed is.
//!
//! Strong session snapshot isolation also has a check of its own, which can decide it where its
//! bracket does not.

use crate::verdict::{Property, Report};

/// Each row has Elle's name of a model, a level that implies the model, and the levels that the
/// model implies. For transactions, "linearizable" means strict serializable, and "sequential"
/// means strong session serializable.
///
/// In Elle's names, the prefix `strong-` adds the order of real time, which only "linearizable"
/// keeps. The prefix `strong-session-` adds the order of each process's transactions, which
/// "sequential" keeps. A bracket that is wider than necessary gives more unknown verdicts, but
/// never a wrong one.
///
/// The checker's "causal" includes the order of each process's transactions, and its
/// "snapshot-isolation" does not. So the two strong forms of snapshot isolation, which do keep that
/// order, list both levels. And `causal-cerone`, which lacks that order, follows from "causal" but
/// does not imply it.
const BRACKETS: [(&str, &str, &[&str]); 19] = [
    ("strong-serializable", "linearizable", &["linearizable"]),
    ("conflict-serializable", "serializable", &["serializable"]),
    ("view-serializable", "serializable", &["read-committed"]),
    ("update-serializable", "serializable", &["read-committed"]),
    ("strong-snapshot-isolation", "linearizable", &["snapshot-isolation", "causal"]),
    ("strong-session-snapshot-isolation", "sequential", &["snapshot-isolation", "causal"]),
    ("parallel-snapshot-isolation", "snapshot-isolation", &["read-atomic"]),
    ("prefix", "snapshot-isolation", &["read-atomic"]),
    ("causal-cerone", "causal", &["read-atomic"]),
    ("update-atomic", "snapshot-isolation", &["read-atomic"]),
    ("consistent-view", "snapshot-isolation", &["read-committed"]),
    ("forward-consistent-view", "snapshot-isolation", &["read-committed"]),
    ("cursor-stability", "snapshot-isolation", &["read-committed"]),
    ("monotonic-snapshot-read", "snapshot-isolation", &["read-committed"]),
    ("monotonic-atomic-view", "read-atomic", &["read-committed"]),
    ("monotonic-view", "read-atomic", &["read-committed"]),
    ("strong-read-committed", "linearizable", &["read-committed"]),
    ("strong-session-read-committed", "sequential", &["read-committed"]),
    ("strong-read-uncommitted", "linearizable", &["read-uncommitted"]),
];

/// A consistency model, between the properties that decide it. If the checker has the model
/// itself, `stronger` and `weaker` are both that property.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Bracket {
    /// The model's name, in lower case and with hyphens.
    pub name: String,
    /// A property that implies the model.
    pub stronger: Property,
    /// The properties that the model implies; at least one.
    pub weaker: Vec<Property>,
}

impl Bracket {
    /// The model of that name; `None` if neither Elle nor this checker has it. Case and a leading
    /// colon, as in a Clojure keyword, do not matter. Dashes, underscores and spaces are alike.
    pub fn by_name(name: &str) -> Option<Bracket> {
        let name =
            name.trim().trim_start_matches(':').replace(['_', ' '], "-").to_ascii_lowercase();
        // The table comes first. Strong session snapshot isolation is also a property, but its
        // own check runs only on request and may give up, so it needs its bracket too.
        let Some((_, stronger, weaker_names)) = BRACKETS.iter().find(|(known, ..)| *known == name)
        else {
            let exact = Property::by_name(&name)?;
            return Some(Bracket { name, stronger: exact, weaker: vec![exact] });
        };
        // The table names only properties that the checker has, so these lookups succeed.
        let stronger = Property::by_name(stronger)?;
        let mut weaker = Vec::new();
        for weaker_name in *weaker_names {
            weaker.push(Property::by_name(weaker_name)?);
        }
        Some(Bracket { name, stronger, weaker })
    }

    /// The names of the models that have a row in the table of brackets. `by_name` also accepts the
    /// name of every property.
    pub fn names() -> Vec<&'static str> {
        BRACKETS.map(|(name, ..)| name).to_vec()
    }

    /// Whether the model applies only to transactions.
    pub fn is_isolation_level(&self) -> bool {
        // `stronger` does not show this: it may be a level such as linearizable, which single
        // operations have too.
        self.weaker.iter().any(|weaker| weaker.is_isolation_level())
    }

    /// Whether the model is the same as one of the checker's properties, so that the bracket
    /// leaves no gap.
    pub fn is_exact(&self) -> bool {
        self.weaker == [self.stronger]
    }

    /// The guarantee that checks this very model, if there is one. Ask for it by
    /// [name](crate::Wanted::AllAnd) to decide the model where the levels around it do not.
    pub fn own_guarantee(&self) -> Option<Property> {
        Property::by_name(&self.name).filter(|property| !property.is_level())
    }

    /// The properties that decide the model, to be [required](crate::Wanted::Required).
    pub fn properties(&self) -> Vec<Property> {
        let mut properties = [&[self.stronger], &self.weaker[..]].concat();
        properties.extend(self.own_guarantee());
        properties.dedup();
        properties
    }

    /// Whether the model holds (`None` if unknown), and the property whose verdict shows that.
    /// If the result is unknown, that property is `stronger`, which was not shown to hold.
    pub fn decided(&self, report: &Report) -> (Option<bool>, Property) {
        // A check of the model itself leaves no gap, so it is preferred to the bracket.
        if let Some(own) = self.own_guarantee()
            && let Some(holds) = report.decided(own)
        {
            return (Some(holds), own);
        }
        for &weaker in &self.weaker {
            if report.decided(weaker) == Some(false) {
                return (Some(false), weaker);
            }
        }
        match report.decided(self.stronger) {
            Some(true) => (Some(true), self.stronger),
            // A history may violate the stronger property and still have this model.
            Some(false) | None => (None, self.stronger),
        }
    }
}
