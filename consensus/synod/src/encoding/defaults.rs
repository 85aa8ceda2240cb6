//! Finds the fields of a command that an older program would drop without an error.
//!
//! A program that lacks a field ignores its value if that is empty. This is harmless if the field's
//! default is empty too. But `notify: false` is lost if the default is `true`: the older member's
//! state lacks the field, and gets the default after its upgrade.

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::format::rewrite;
use super::probe::{NameUse, Prober, Rewrite, accepts};
use super::sampling::{Question, Sampler, Topic};
use super::tag::Error;
use super::value::{Entry, Kind, Value, hash, is_reordered};
use crate::BoxError;

/// Fails if the command has an empty field whose default is not empty.
pub(crate) fn check<T: Serialize + DeserializeOwned>(command: &[u8]) -> Result<(), BoxError> {
    let rewritten = rewrite::<T>(command).ok_or("it does not decode")?;
    let mut search = Search {
        command,
        rewritten: &rewritten,
        rewrite: rewrite::<T>,
        prober: Prober::new(command, &rewritten, accepts::<T>, Some(rewrite::<T>)),
        sampler: Sampler::new(command.len()),
    };
    Ok(search.value(Value::new(command), 0, 0)?)
}

struct Search<'a> {
    command: &'a [u8],
    rewritten: &'a [u8],
    rewrite: Rewrite,
    prober: Prober<'a>,
    sampler: Sampler,
}

impl Search<'_> {
    /// `parent` is the hash of the nearest enclosing key.
    fn value(&mut self, value: Value<'_>, depth: usize, parent: u64) -> Result<(), Error> {
        let value = value.unwrapped();
        for item in value.items() {
            self.value(item, depth + 1, parent)?;
        }
        let keys = value.entries().fold(0, |keys, entry| keys ^ hash(entry.key.bytes));
        // In an internally tagged enum, the first text is the tag.
        let text = value.entries().find(|entry| entry.value.kind() == Kind::Text);
        let surroundings = [parent, keys, text.map_or(0, |entry| hash(entry.value.bytes)), 0];
        for entry in value.entries() {
            let class = hash(entry.key.bytes);
            if !entry.value.is_empty() {
                self.value(entry.value, depth + 1, class)?;
            } else if let Some(name) = entry.key.text() {
                let question =
                    Question { topic: Topic::KeyOfEmptyValue, depth, class, surroundings };
                if self.has_other_default(entry, &question)? {
                    return Err(Error::new(format_args!(
                        "it might drop the field `{name}`, which is empty unlike its default"
                    )));
                }
            }
        }
        Ok(())
    }

    /// Whether the entry is a field, without which the type reads another command.
    fn has_other_default(&mut self, entry: Entry<'_>, question: &Question) -> Result<bool, Error> {
        let mut differs = false;
        self.sampler.answer(question, || {
            let name_use = self.prober.key(entry);
            if matches!(name_use, NameUse::Field(_)) {
                let range = entry.range();
                let without = [&self.command[..range.start], &self.command[range.end..]].concat();
                let read = (self.rewrite)(&without);
                differs = read.is_some_and(|read| !is_reordered(&read, self.rewritten));
            }
            name_use
        })?;
        Ok(differs)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use serde::Deserialize;

    use super::*;
    use crate::encoding::Format;

    fn three() -> u8 {
        3
    }

    #[derive(Serialize, Deserialize)]
    #[serde(tag = "op")]
    enum Command {
        Submit { jobs: Vec<Job>, counts: BTreeMap<String, u8> },
    }

    #[derive(Serialize, Deserialize)]
    struct Job {
        required: u8,
        #[serde(default)]
        priority: u8,
        #[serde(default = "three", skip_serializing_if = "is_three")]
        retries: u8,
    }

    fn is_three(number: &u8) -> bool {
        *number == 3
    }

    /// Required fields, empty defaults and the entries of a map are harmless, at any depth.
    #[test]
    fn only_an_empty_value_with_another_default_is_refused() {
        let checked = |retries| {
            let jobs = [3, retries].map(|retries| Job { required: 0, priority: 0, retries });
            let command =
                Command::Submit { jobs: jobs.into(), counts: [("a".to_owned(), 0)].into() };
            check::<Command>(&Format::Named.append(&command, Vec::new()).unwrap())
        };
        assert!(checked(3).is_ok() && checked(1).is_ok());
        assert!(checked(0).unwrap_err().to_string().contains("`retries`"));
    }
}
