//! Bounds the number of [probes](super::probe), so that a check takes linear time.
//!
//! A probe decodes the whole value, and a list may have a renamed field in each of a million items.
//! So in a large value, differences that look alike form a *class* and share their answer. A class
//! is probed again in new surroundings, because they may belong to another variant or struct.

use std::collections::{HashMap, HashSet};

use super::probe::NameUse;
use super::tag::Error;

/// The bytes that the library decodes to judge each difference after a type change by itself;
/// later differences that look alike share one verdict.
const EXHAUSTIVE_BYTES_MAX: usize = 256 << 10;
/// The variants, enclosing fields or values for which the library judges one kind of difference
/// again after a type change.
const SURROUNDINGS_MAX: usize = 32;
/// The changed map keys or texts that the library examines at one depth of a large value.
const DATA_CLASSES_MAX: usize = 128;
/// The differences that the library examines in one value after a type change; a value that needs
/// more is refused.
const PROBES_MAX: usize = 8192;

/// The kind of name that a question is about.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Topic {
    Key,
    KeyOfEmptyValue,
    Variant,
}

/// Describes a stored name that the rewritten value lacks.
pub(super) struct Question {
    pub(super) topic: Topic,
    pub(super) depth: usize,
    /// A hash of the name and of its replacement.
    pub(super) class: u64,
    /// Hashes of things that may tell two types apart. Each has its own limit, so that one that
    /// turns out to be data does not crowd out the others.
    pub(super) surroundings: [u64; 4],
}

struct Class {
    answer: NameUse,
    surroundings: [HashSet<u64>; 4],
}

impl Class {
    /// Notes the question's surroundings, and returns whether any of them is new.
    fn note(&mut self, question: &Question) -> bool {
        let mut is_new = false;
        for (seen, surrounding) in self.surroundings.iter_mut().zip(question.surroundings) {
            if seen.len() < SURROUNDINGS_MAX {
                is_new |= seen.insert(surrounding);
            }
        }
        is_new
    }
}

#[derive(Default)]
pub(super) struct Sampler {
    /// The number of probes before answers are shared.
    exhaustive_probes: usize,
    probes: usize,
    classes: HashMap<(Topic, usize, u64), Class>,
    /// The number of classes that are not fields, by topic and depth. A type has few fields, but
    /// data can have any number of names.
    data_classes: HashMap<(Topic, usize), usize>,
}

impl Sampler {
    pub(super) fn new(value_bytes: usize) -> Sampler {
        Sampler {
            exhaustive_probes: EXHAUSTIVE_BYTES_MAX / value_bytes.max(1),
            ..Sampler::default()
        }
    }

    /// Answers a question with `probe`, or with the answer to a similar question.
    pub(super) fn answer(
        &mut self,
        question: &Question,
        probe: impl FnOnce() -> NameUse,
    ) -> Result<NameUse, Error> {
        if self.probes == PROBES_MAX {
            return Err(Error::new("it differs from this type in too many ways to be checked"));
        }
        let is_exhaustive = self.probes < self.exhaustive_probes;
        let id = (question.topic, question.depth, question.class);
        if let Some(class) = self.classes.get_mut(&id) {
            let is_elsewhere = class.answer != NameUse::Data && class.note(question);
            if is_exhaustive || is_elsewhere {
                self.probes += 1;
                class.answer = probe();
            }
            return Ok(class.answer.clone());
        }

        let data_classes = self.data_classes.entry((question.topic, question.depth)).or_default();
        if !is_exhaustive && *data_classes >= DATA_CLASSES_MAX {
            return Ok(NameUse::Data);
        }
        self.probes += 1;
        let answer = probe();
        if !matches!(answer, NameUse::Field(_)) {
            *data_classes += 1;
        }
        let mut class = Class { answer: answer.clone(), surroundings: Default::default() };
        class.note(question);
        self.classes.insert(id, class);
        Ok(answer)
    }
}
