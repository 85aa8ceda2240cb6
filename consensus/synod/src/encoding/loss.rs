//! Finds what a type has lost of a stored value.
//!
//! The decoded value is encoded again, and this *rewritten* value is compared with the stored one,
//! place by place. A missing name proves nothing: it may be an alias, or `skip_serializing_if` may
//! omit it. So the type is [asked](super::probe) about it, and only an ignored name is a loss.

use std::collections::{HashMap, HashSet};
use std::ops::Range;

use super::pairing::pair;
use super::probe::{Accepts, NameUse, Prober, Rewrite};
use super::read::narrow;
use super::sampling::{Question, Sampler, Topic};
use super::tag::{self, Error};
use super::value::{Entry, Kind, Value, hash, mix};

/// The missing keys of one map that must turn out to be data before the map counts as a collection.
/// One is not enough, because the variant of a flattened enum is data among fields.
const KEYS_OF_COLLECTION: usize = 8;

/// What the stored value is.
#[derive(Clone, Copy)]
pub(super) enum Subject {
    /// A snapshot. The application may have changed values while it restored them.
    Snapshot,
    Command(Rewrite),
    /// A command that a peer wants to propose. The peer may have other defaults, so empty fields
    /// matter, too.
    Preview(Rewrite),
}

/// The place of a value in the outermost value.
#[derive(Clone, Copy, Default)]
struct Place {
    depth: usize,
    /// The hash of the nearest enclosing key.
    key: u64,
}

impl Place {
    fn below(self, key: Value<'_>) -> Place {
        Place { depth: self.depth + 1, key: hash(key.bytes) }
    }
}

/// The entries of a stored map and of a rewritten map, sorted by where their keys occur.
#[derive(Default)]
struct MapDifference<'a> {
    /// The entries that both have, but with different values: the stored one, and the new value.
    changed: Vec<(Entry<'a>, Value<'a>)>,
    missing: Vec<Entry<'a>>,
    gained: Vec<Entry<'a>>,
    /// The hashes of the values in `gained`.
    gained_values: HashSet<u64>,
    /// A hash of the keys in `gained`.
    gained_keys: u64,
    /// A hash of all stored keys.
    stored_keys: u64,
    /// The hash of the first stored text. In an internally tagged enum, that is the tag.
    first_text: u64,
}

impl<'a> MapDifference<'a> {
    fn between(stored: Value<'a>, rewritten: Value<'a>) -> Self {
        let mut difference = MapDifference::default();
        let values: HashMap<_, _> =
            rewritten.entries().map(|entry| (entry.key.bytes, entry.value)).collect();
        let mut stored_keys = HashSet::new();
        for entry in stored.entries() {
            stored_keys.insert(entry.key.bytes);
            difference.stored_keys ^= hash(entry.key.bytes);
            match values.get(entry.key.bytes) {
                Some(value) if value.bytes == entry.value.bytes => {}
                Some(value) => difference.changed.push((entry, *value)),
                None => difference.missing.push(entry),
            }
        }
        for entry in rewritten.entries().filter(|entry| !stored_keys.contains(entry.key.bytes)) {
            difference.gained.push(entry);
            difference.gained_keys ^= hash(entry.key.bytes);
            difference.gained_values.insert(hash(entry.value.bytes));
        }
        if let Some(entry) = stored.entries().find(|entry| entry.value.kind() == Kind::Text) {
            difference.first_text = hash(entry.value.bytes);
        }
        difference
    }

    fn question(&self, entry: Entry<'_>, place: Place) -> Question {
        let value = hash(entry.value.bytes);
        // A field whose value has vanished must not share the answer for a field whose value is
        // there under a new name.
        let has_moved = self.gained_values.contains(&value);
        Question {
            topic: if entry.value.is_empty() { Topic::KeyOfEmptyValue } else { Topic::Key },
            depth: place.depth,
            class: mix(mix(hash(entry.key.bytes), self.gained_keys), has_moved.into()),
            surroundings: [place.key, self.stored_keys, self.first_text, value],
        }
    }

    /// Removes and returns the gained entry that has one of these names.
    fn take_gained(&mut self, names: &[&str]) -> Option<Entry<'a>> {
        let has_name = |entry: &Entry<'_>| entry.key.text().is_some_and(|key| names.contains(&key));
        let index = self.gained.iter().position(has_name)?;
        Some(self.gained.remove(index))
    }
}

/// Fails if the type, which has decoded `stored` and then written `rewritten`, has lost something.
///
/// For a preview, it returns the edits that put `rewritten` into the terms of the stored value:
/// with the old names of renamed fields, and with the fields that were read but not written.
pub(super) fn check(
    subject: Subject,
    accepts: Accepts,
    stored: &[u8],
    rewritten: &[u8],
) -> Result<Edits, Error> {
    let rewrite = match subject {
        Subject::Snapshot => None,
        Subject::Command(rewrite) | Subject::Preview(rewrite) => Some(rewrite),
    };
    let mut check = LossCheck {
        subject,
        prober: Prober::new(stored, rewritten, accepts, rewrite),
        sampler: Sampler::new(stored.len()),
        edits: Edits(Vec::new()),
    };
    check.value(Value::new(stored), Value::new(rewritten), Place::default())?;
    Ok(check.edits)
}

/// Ranges of the rewritten value, each with the range of the stored value that replaces it.
pub(super) struct Edits(Vec<(Range<usize>, Range<usize>)>);

impl Edits {
    pub(super) fn apply(mut self, stored: &[u8], rewritten: &[u8]) -> Vec<u8> {
        self.0.sort_by_key(|(target, _)| target.start);
        let mut edited = Vec::new();
        let mut copied = 0;
        for (target, source) in self.0 {
            // If the stored map has a key twice, the key's value was compared twice.
            if target.start < copied {
                continue;
            }
            edited.extend_from_slice(&rewritten[copied..target.start]);
            edited.extend_from_slice(&stored[source]);
            copied = target.end;
        }
        edited.extend_from_slice(&rewritten[copied..]);
        edited
    }
}

struct LossCheck<'a> {
    subject: Subject,
    prober: Prober<'a>,
    sampler: Sampler,
    edits: Edits,
}

impl<'a> LossCheck<'a> {
    fn value(
        &mut self,
        stored: Value<'a>,
        rewritten: Value<'a>,
        place: Place,
    ) -> Result<(), Error> {
        let has_become_optional = stored.kind() != Kind::Option && rewritten.kind() == Kind::Option;
        if has_become_optional && matches!(self.subject, Subject::Preview(_)) {
            // The proposer's type could not read the `Some`.
            let wrappers = rewritten.range().start..rewritten.unwrapped().range().start;
            self.edits.0.push((wrappers, 0..0));
        }
        let stored = stored.unwrapped();
        let rewritten = rewritten.unwrapped();
        if stored.bytes == rewritten.bytes {
            return Ok(());
        }
        match stored.kind() {
            Kind::Map => self.map(stored, rewritten, place),
            Kind::List => self.list(stored, rewritten, place),
            Kind::Text => self.text(stored, rewritten, place),
            Kind::Number => check_rounding(stored, rewritten),
            Kind::Unit | Kind::Option | Kind::Bool => Ok(()),
        }
    }

    fn list(&mut self, stored: Value<'a>, rewritten: Value<'a>, place: Place) -> Result<(), Error> {
        let stored: Vec<_> = stored.items().collect();
        let rewritten: Vec<_> = rewritten.items().collect();
        for (item, partner) in stored.iter().zip(pair(&stored, &rewritten)) {
            let partner = partner.map_or(Value::ABSENT, |index| rewritten[index]);
            self.value(*item, partner, Place { depth: place.depth + 1, ..place })?;
        }
        Ok(())
    }

    fn map(&mut self, stored: Value<'a>, rewritten: Value<'a>, place: Place) -> Result<(), Error> {
        let mut difference = MapDifference::between(stored, rewritten);
        for &(entry, value) in &difference.changed {
            self.value(entry.value, value, place.below(entry.key))?;
        }

        // Stored data may lose an empty field. A proposal can still be refused without harm, so it
        // is judged more strictly.
        let do_empty_fields_matter = matches!(self.subject, Subject::Preview(_));
        let mut data = Vec::new();
        let mut ignored = Vec::new();
        for entry in std::mem::take(&mut difference.missing) {
            if entry.value.is_empty() && !do_empty_fields_matter {
                continue;
            }
            if data.len() >= KEYS_OF_COLLECTION {
                data.push(entry);
                continue;
            }
            match self.judge_key(entry, &difference, place)? {
                NameUse::Field(names) => {
                    self.field(entry, difference.take_gained(&names), rewritten, place)?;
                }
                NameUse::Data => data.push(entry),
                NameUse::Ignored => ignored.push(entry),
            }
        }
        for entry in ignored {
            check_forgotten_alias(entry, &difference.gained)?;
        }
        self.rekeyed(&data, &difference.gained, place)
    }

    /// Finds out what the type does with a key. Fails if it ignores a value that is not empty.
    fn judge_key(
        &mut self,
        entry: Entry<'a>,
        difference: &MapDifference<'a>,
        place: Place,
    ) -> Result<NameUse, Error> {
        let question = difference.question(entry, place);
        let answer = self.sampler.answer(&question, || self.prober.key(entry))?;
        if answer == NameUse::Ignored && !entry.value.is_empty() {
            return Err(Error::unknown_field(name(entry)));
        }
        Ok(answer)
    }

    /// Checks a field that the type has read, and has written to `map` as `renamed` or not at all.
    fn field(
        &mut self,
        stored: Entry<'a>,
        renamed: Option<Entry<'a>>,
        map: Value<'a>,
        place: Place,
    ) -> Result<(), Error> {
        if matches!(self.subject, Subject::Preview(_)) && map.kind() == Kind::Map {
            let end = map.range().end - 1;
            self.edits.0.push(match renamed {
                Some(renamed) => (renamed.key.range(), stored.key.range()),
                None => (end..end, stored.range()),
            });
        }
        // An omitted struct is checked, too: it may be omitted because it has lost its only value.
        let value = renamed.map_or(Value::ABSENT, |entry| entry.value);
        self.value(stored.value, value, place.below(stored.key))
    }

    /// Checks entries whose keys were read as data and have changed, such as a renamed variant.
    fn rekeyed(
        &mut self,
        stored: &[Entry<'a>],
        gained: &[Entry<'a>],
        place: Place,
    ) -> Result<(), Error> {
        // A changed name says nothing about its entry, but any other key keeps most of its content.
        let identity = |entry: &Entry<'a>| {
            if entry.key.kind() == Kind::Text { entry.value } else { entry.key }
        };
        let identities = |entries: &[Entry<'a>]| Vec::from_iter(entries.iter().map(identity));
        for (entry, partner) in stored.iter().zip(pair(&identities(stored), &identities(gained))) {
            let absent = Entry { key: Value::ABSENT, value: Value::ABSENT };
            let partner = partner.map_or(absent, |index| gained[index]);
            self.value(entry.key, partner.key, place.below(Value::ABSENT))?;
            self.value(entry.value, partner.value, place.below(entry.key))?;
        }
        Ok(())
    }

    /// Fails if a text has changed because `#[serde(other)]` has replaced a variant. Members would
    /// then apply different commands. In stored data the replacement is what the application has
    /// asked for, so only a proposal fails.
    fn text(&mut self, stored: Value<'a>, rewritten: Value<'a>, place: Place) -> Result<(), Error> {
        if !matches!(self.subject, Subject::Preview(_)) {
            return Ok(());
        }
        let (Some(old), Some(new)) = (stored.text(), rewritten.text()) else { return Ok(()) };
        let question = Question {
            topic: Topic::Variant,
            depth: place.depth,
            class: mix(hash(stored.bytes), hash(rewritten.bytes)),
            surroundings: Default::default(),
        };
        let probe = || self.prober.variant(stored);
        if self.sampler.answer(&question, probe)? != NameUse::Ignored {
            return Ok(());
        }
        Err(Error::new(format_args!(
            "it has the variant `{old}`, which this type does not have and would read as `{new}`"
        )))
    }
}

fn name(entry: Entry<'_>) -> &str {
    entry.key.text().unwrap_or("(not a text)")
}

/// Fails if an ignored, empty field may have been renamed to a field with another default:
/// `retries: 0` must not turn into `max_retries: 3`.
fn check_forgotten_alias(ignored: Entry<'_>, gained: &[Entry<'_>]) -> Result<(), Error> {
    let could_replace = |new: &&Entry<'_>| {
        let kinds = [new.value.kind(), new.value.unwrapped().kind()];
        kinds.contains(&ignored.value.kind()) && !new.value.is_empty()
    };
    let Some(new) = gained.iter().find(could_replace) else { return Ok(()) };
    Err(Error::new(format_args!(
        "it has an empty value for the field `{}`, which this type does not have, and the field \
         `{}` would get another value by default; this looks like a rename without an alias",
        name(ignored),
        name(*new)
    )))
}

/// Fails if an `f64` was rounded to an `f32`. The reader cannot prevent that in buffered content.
fn check_rounding(stored: Value<'_>, rewritten: Value<'_>) -> Result<(), Error> {
    let ([tag::F64, wide @ ..], [tag::F32, ..]) = (stored.bytes, rewritten.bytes) else {
        return Ok(());
    };
    let wide = f64::from_le_bytes(wide.try_into().expect("the reader has accepted it"));
    narrow(wide).map(drop)
}
