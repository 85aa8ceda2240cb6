//! Checks the field names of operations, to find misspelt ones.
//!
//! Histories contain fields that the checker does not need (`:node`, `:error`), which are skipped.
//! But a misspelt field would be skipped as well, and the operation checked without it: if `end` is
//! called `stop`, a completed operation has an unknown outcome, which agrees with everything. So a
//! field is refused if it resembles a missing one.

use super::form::{Form, Malformed};

/// The fields of a kind of object, and common other names for them.
pub(super) struct Known {
    names: &'static [&'static str],
    /// `(common name, correct name)`.
    meant: &'static [(&'static str, &'static str)],
}

const MEANT: &[(&str, &str)] = &[
    ("stop", "end"),
    ("finish", "end"),
    ("finished", "end"),
    ("return", "end"),
    ("returned", "end"),
    ("completed", "end"),
    ("until", "end"),
    ("begin", "start"),
    ("call", "start"),
    ("called", "start"),
    ("invoked", "start"),
    ("since", "start"),
    ("client", "process"),
    ("pid", "process"),
    ("proc", "process"),
    ("thread", "process"),
    ("op", "f"),
    ("func", "f"),
    ("function", "f"),
    ("operation", "f"),
    ("status", "type"),
    ("outcome", "type"),
    ("val", "value"),
    ("response", "reply"),
    ("answer", "reply"),
    ("init", "initial"),
    ("initial_value", "initial"),
    ("title", "name"),
];

/// Fields that many histories have and that are not needed, though some resemble ours.
const HARMLESS: &[&str] = &["time", "index", "error", "node", "line", "link", "position", "final?"];

/// An operation of our own lines.
pub(super) const OPERATION: Known = Known {
    names: &[
        "process", "f", "key", "value", "result", "start", "end", "type", "id", "request", "reply",
    ],
    meant: MEANT,
};

/// The first of our own lines.
pub(super) const HEADER: Known =
    Known { names: &["synod", "version", "name", "model", "initial", "clock"], meant: MEANT };

const fn known(names: &'static [&'static str]) -> Known {
    Known { names, meant: &[] }
}

/// Requests to etcd's store, and what they are answered.
pub(super) const RANGE: Known = known(&["key", "end", "revision", "limit", "serializable"]);
pub(super) const PUT: Known = known(&["key", "value", "lease"]);
pub(super) const COMPARE: Known = known(&["key", "target", "result", "to"]);
pub(super) const PAIR: Known = known(&["key", "value", "create", "mod", "version", "lease"]);
pub(super) const REPLY: Known =
    known(&["revision", "pairs", "count", "deleted", "succeeded", "replies", "error"]);

/// An event of Jepsen's.
pub(super) const EVENT: Known = Known {
    names: &["process", "type", "f", "value", "key", "time", "index"],
    meant: &[("op", "f"), ("func", "f"), ("function", "f"), ("status", "type"), ("val", "value")],
};

/// Checks the fields of many objects of one kind.
pub(super) struct Fields {
    known: &'static Known,
    /// Names that were checked and are not needed.
    others: Vec<String>,
    /// The names of the last object, in order: mostly the next one has the same.
    last: Vec<String>,
}

impl Fields {
    /// For objects of this kind.
    pub(super) fn new(known: &'static Known) -> Fields {
        Fields { known, others: Vec::new(), last: Vec::new() }
    }

    /// Refuses an object with a field that reads like one that it lacks.
    pub(super) fn check(&mut self, map: &Form<'_>) -> Result<(), Malformed> {
        let pairs = map.map().unwrap_or_default();
        let names = || pairs.iter().map(|(form, _)| form.name().unwrap_or_default());
        if names().eq(self.last.iter().map(String::as_str)) {
            return Ok(());
        }
        for (form, _) in pairs {
            let Some(name) = form.name() else { continue };
            if self.known.names.contains(&name) || self.others.iter().any(|other| other == name) {
                continue;
            }
            match self.known.meant(name) {
                Some(meant) if map.get(meant).is_none() => {
                    return Err(self.known.misspelt(form, name, meant));
                }
                Some(_) => {}
                None => self.others.push(name.to_string()),
            }
        }
        self.last = names().map(str::to_string).collect();
        Ok(())
    }
}

/// The same for objects whose kind changes from one to the next.
pub(super) fn check(known: &Known, map: &Form<'_>) -> Result<(), Malformed> {
    for (form, _) in map.map().unwrap_or_default() {
        let Some(name) = form.name().filter(|name| !known.names.contains(name)) else { continue };
        if let Some(meant) = known.meant(name).filter(|meant| map.get(meant).is_none()) {
            return Err(known.misspelt(form, name, meant));
        }
    }
    Ok(())
}

impl Known {
    fn misspelt(&self, form: &Form<'_>, name: &str, meant: &str) -> Malformed {
        form.expected(format!(
            "a field that there is instead of {name:?}, which may mean {meant:?}: {}",
            self.names.join(", ")
        ))
    }

    /// The field that a name is most likely meant to be.
    fn meant(&self, name: &str) -> Option<&'static str> {
        let lower = name.to_ascii_lowercase();
        if HARMLESS.contains(&name) {
            return None;
        }
        let raw = self.meant.iter().find(|(written, _)| *written == lower).map(|(_, meant)| *meant);
        let raw = raw.filter(|meant| self.names.contains(meant));
        raw.or_else(|| {
            let close = |known: &&&str| {
                let errors = if known.len() < 4 {
                    0
                } else if known.len() < 7 {
                    1
                } else {
                    2
                };
                distance(&lower, known)
                    <= errors.max(usize::from(known.len() > 2 && lower.len() > 2))
            };
            self.names.iter().find(close).copied()
        })
    }
}

/// How many letters were left out, put in, exchanged or swapped with the next.
fn distance(one: &str, other: &str) -> usize {
    let (one, other) = (one.as_bytes(), other.as_bytes());
    if one.len().abs_diff(other.len()) > 2 {
        return usize::MAX;
    }
    let mut before: Vec<usize> = Vec::new();
    let mut last: Vec<usize> = (0..=other.len()).collect();
    for i in 1..=one.len() {
        let mut row = vec![i; other.len() + 1];
        for j in 1..=other.len() {
            let same = usize::from(one[i - 1] != other[j - 1]);
            row[j] = (last[j] + 1).min(row[j - 1] + 1).min(last[j - 1] + same);
            if i > 1 && j > 1 && one[i - 1] == other[j - 2] && one[i - 2] == other[j - 1] {
                row[j] = row[j].min(before[j - 2] + 1);
            }
        }
        before = std::mem::replace(&mut last, row);
    }
    last[other.len()]
}

#[cfg(test)]
mod tests {
    use super::*;

    /// What people write for a field is told from other fields.
    #[test]
    fn misspelt_fields_are_told_from_others() {
        let operation = |name| OPERATION.meant(name);
        assert_eq!(operation("stop"), Some("end"));
        assert_eq!(operation("repyl"), Some("reply"));
        assert_eq!(operation("vaule"), Some("value"));
        assert_eq!(operation("proces"), Some("process"));
        assert_eq!(operation("End"), Some("end"));
        assert_eq!(operation("Type"), Some("type"));
        for other in ["node", "time", "error", "comment", "index", "seed"] {
            assert_eq!(operation(other), None, "{other}");
        }
        assert_eq!(HEADER.meant("intial"), Some("initial"));
        assert_eq!(HEADER.meant("modle"), Some("model"));
        assert_eq!(EVENT.meant("node"), None);
    }
}
