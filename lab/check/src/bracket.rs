//! Elle's names of consistency models, which `synod check --require` and `synod test` both take.
//!
//! Elle has more levels than this checker. Each of them lies between levels that the checker has:
//! it holds if the stronger one holds, is violated if a weaker one is, and is unknown otherwise.
//! Strong session snapshot isolation also has a check of its own, which closes that gap.

use crate::assessment::{Assessment, Requirement};
use crate::guarantees::Guarantee;

/// A name, a level that implies it, and the levels that it implies.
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

/// A named model, between the requirements that decide it. For one of the checker's own, they are
/// the same.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Bracket {
    /// Its name, with hyphens.
    pub name: String,
    /// A requirement that implies it.
    pub stronger: Requirement,
    /// The requirements that it implies; at least one.
    pub weaker: Vec<Requirement>,
}

impl Bracket {
    /// The model of that name. Case and a leading colon do not matter; dashes and underscores are
    /// alike.
    pub fn by_name(name: &str) -> Option<Bracket> {
        let name =
            name.trim().trim_start_matches(':').replace(['_', ' '], "-").to_ascii_lowercase();
        let own = (&*name, &*name, &[&*name][..]);
        let (_, stronger, weaker) =
            BRACKETS.into_iter().find(|(known, ..)| *known == name).unwrap_or(own);
        let stronger = Requirement::by_name(stronger)?;
        let weaker = weaker.iter().map(|name| Requirement::by_name(name)).collect::<Option<_>>()?;
        Some(Bracket { name, stronger, weaker })
    }

    /// The names that only Elle has.
    pub fn names() -> Vec<&'static str> {
        BRACKETS.map(|(name, ..)| name).to_vec()
    }

    /// Whether only transactions are judged by it.
    pub fn is_isolation_level(&self) -> bool {
        self.weaker.iter().any(|weaker| weaker.is_isolation_level())
    }

    /// Whether it is one of the checker's own requirements.
    pub fn is_exact(&self) -> bool {
        self.weaker == [self.stronger]
    }

    /// The guarantee of the same name, which decides it where the levels around it do not. Pass
    /// that to [`Assessment::include`].
    pub fn own_guarantee(&self) -> Option<Guarantee> {
        Guarantee::by_name(&self.name)
    }

    /// Whether it holds, and the requirement whose verdict shows that.
    pub fn decided(&self, assessment: &Assessment<'_>) -> (Option<bool>, Requirement) {
        if let Some(own) = self.own_guarantee().map(Requirement::Guarantee)
            && let Some(holds) = assessment.decided(own)
        {
            return (Some(holds), own);
        }
        match self.weaker.iter().find(|weaker| assessment.decided(**weaker) == Some(false)) {
            Some(violated) => (Some(false), *violated),
            None => (assessment.decided(self.stronger).filter(|holds| *holds), self.stronger),
        }
    }
}
