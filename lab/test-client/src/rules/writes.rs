//! The rule `double-write`.
//!
//! A transaction is applied, but times out. A retry layer sends it again, and its comparison fails
//! on the first attempt's write. The layer above takes that for a conflict with another client, and
//! makes its change a second time. A repeated plain put is harmless, and is no finding.

use std::collections::BTreeMap;
use std::time::Duration;

use super::excerpt::Excerpt;
use super::finding::{Assessment, Finding, Rule};
use crate::event::{Event, Fault, Record, Write, WriteKind};
use crate::keys::KeyRange;

/// How long `synod test-client` waits for each step of a retry after a write has timed out.
const RETRY_WAIT_MAX: Duration = Duration::from_secs(10);

/// The different keys whose writes `synod test-client` counts.
const COUNTED_KEYS_MAX: usize = 10_000;

/// How often each kind of write has changed each key.
#[derive(Default)]
pub(crate) struct WriteCounts(BTreeMap<(WriteKind, KeyRange), usize>);

impl WriteCounts {
    /// The most writes of this kind that have changed one of its keys.
    pub(crate) fn repetitions(&self, write: &Write) -> usize {
        let counts = write.changed().filter_map(|range| self.0.get(&(write.kind, range)));
        counts.max().copied().unwrap_or(0)
    }

    /// Counts a write, and returns its repetitions before it.
    pub(super) fn add(&mut self, write: &Write) -> usize {
        let repetitions = self.repetitions(write);
        for key in write.changed().map(|range| (write.kind, range)) {
            if self.0.len() < COUNTED_KEYS_MAX || self.0.contains_key(&key) {
                *self.0.entry(key).or_default() += 1;
            }
        }
        repetitions
    }
}

/// The transaction that has timed out, if any. A run has at most one.
#[derive(Default)]
pub(super) struct Writes(Option<TimedOutWrite>);

struct TimedOutWrite {
    write: Write,
    stage: RetryStage,
    excerpt: Excerpt,
}

enum RetryStage {
    /// The program has not touched the keys since the timeout.
    Unresolved {
        since: Duration,
    },
    /// The program has read or written the keys, without a failed repetition.
    Continued,
    RepetitionFailed {
        at: Duration,
    },
    WrittenAgain {
        range: KeyRange,
        revision: i64,
    },
}

impl Writes {
    pub(super) fn observe(&mut self, record: &Record) {
        if let Some(timed_out) = &mut self.0 {
            timed_out.observe(record);
            return;
        }
        let Event::Fault(Fault::WriteTimedOut(write)) = &record.event else { return };
        let can_fail_on_itself = write.compared.iter().any(|range| write.changes(range));
        if can_fail_on_itself {
            let mut excerpt = Excerpt::default();
            excerpt.push(record);
            let stage = RetryStage::Unresolved { since: record.at };
            self.0 = Some(TimedOutWrite { write: write.clone(), stage, excerpt });
        }
    }

    pub(super) fn assess(&self, assessment: &mut Assessment) {
        let Some(TimedOutWrite { write, stage, excerpt }) = &self.0 else { return };
        match stage {
            RetryStage::Unresolved { since } | RetryStage::RepetitionFailed { at: since } => {
                assessment.wait(*since, RETRY_WAIT_MAX);
            }
            RetryStage::Continued => {}
            RetryStage::WrittenAgain { range, revision } => {
                let summary = format!(
                    "A transaction on {range} was applied at revision {}, but timed out. The program \
                     repeated it, failed on its own write, and wrote again at revision {revision}. One \
                     change may have been applied twice.",
                    write.revision
                );
                assessment.report(Finding {
                    key: Some(range.start().clone()),
                    revisions: vec![write.revision, *revision],
                    ..Finding::new(Rule::DoubleWrite, summary, excerpt)
                });
            }
        }
    }
}

impl TimedOutWrite {
    fn observe(&mut self, record: &Record) {
        let has_failed = match self.stage {
            RetryStage::Unresolved { .. } | RetryStage::Continued => false,
            RetryStage::RepetitionFailed { .. } => true,
            RetryStage::WrittenAgain { .. } => return,
        };
        match &record.event {
            Event::Write(next)
                if next.has_failed_comparison && next.fingerprint == self.write.fingerprint =>
            {
                if !has_failed {
                    self.stage = RetryStage::RepetitionFailed { at: record.at };
                }
            }
            Event::Write(next) => {
                let Some(range) = next.changed().find(|range| self.write.changes(range)) else {
                    return;
                };
                self.stage = if has_failed {
                    RetryStage::WrittenAgain { range, revision: next.revision }
                } else {
                    RetryStage::Continued
                };
            }
            Event::Read { range, .. } if self.write.changes(range) => {
                if !has_failed {
                    self.stage = RetryStage::Continued;
                }
            }
            _ => return,
        }
        self.excerpt.push(record);
    }
}
