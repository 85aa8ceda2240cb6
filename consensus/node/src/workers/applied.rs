//! The applied index that a restart may rely on: the last one whose records are all durable.

use synod_core::{Awaiting, Index, Lsn};

/// What a host keeps beside the log for its next start.
#[derive(Clone, Copy, Debug, Default)]
pub struct AppliedNote {
    /// The last applied index whose records are durable.
    pub at: Index,
    /// The log's next sequence number at its last sync before this note. A log that ends earlier
    /// has lost synced records.
    pub sequence: u64,
}

/// Combines the progress of the state machine with that of the log.
pub struct AppliedTracker {
    /// The applied indexes that depend on records which are not durable yet.
    waiting: Awaiting<Index>,
    durable: Lsn,
    /// The log's next sequence number at its last sync. Unlike an `Lsn`, it continues across
    /// restarts.
    sequence: u64,
    note: AppliedNote,
}

impl AppliedTracker {
    /// Continues from `note`, for a log that continues with `sequence`.
    #[must_use]
    pub fn new(note: AppliedNote, sequence: u64) -> AppliedTracker {
        AppliedTracker { waiting: Awaiting::default(), durable: Lsn::ZERO, sequence, note }
    }

    /// Notes that the state machine has applied up to `at`, which depends on the records up to
    /// `written`. Returns the note if it has changed.
    pub fn applied(&mut self, at: Index, written: Lsn) -> Option<AppliedNote> {
        self.waiting.push(written, at);
        self.advance()
    }

    /// Records up to `upto` are durable, and the log continues with `sequence`. Returns the note if
    /// it has changed.
    pub fn durable(&mut self, upto: Lsn, sequence: u64) -> Option<AppliedNote> {
        assert!(upto >= self.durable && sequence >= self.sequence, "the log never goes back");
        self.durable = upto;
        self.sequence = sequence;
        self.advance()
    }

    /// The current note.
    #[must_use]
    pub fn note(&self) -> AppliedNote {
        self.note
    }

    /// Moves the note to the last applied index whose records have become durable, if any has.
    fn advance(&mut self) -> Option<AppliedNote> {
        let at = std::iter::from_fn(|| self.waiting.pop(self.durable)).last()?;
        self.note = AppliedNote { at, sequence: self.sequence };
        Some(self.note)
    }
}
