//! Buffers the events of a history until the last has been read, and then passes them to the
//! [`Builder`] in the interpretation that fits all.
//!
//! An event takes some sixty bytes. They are stored in chunks that are freed as they are processed,
//! so that events and operations are never in memory together.

use super::error::{Expected, ImportError, Place};
use super::function::Function;
use super::options::{Keys, ReadPlan};
use super::raw::RawValue;
use super::reading::{self, Reading};
use super::stamped::{self, Stamps};
use super::survey::{Stage, Survey};
use super::{drains, late, times};
use crate::budget::Budget;
use crate::builder::{Builder, Invocation};
use crate::history::*;
use crate::ladder;
use crate::recording::Recording;

/// What kind of event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Invoke,
    Ok,
    Fail,
    Info,
}

impl Kind {
    /// The kind of that name, in capitals or not.
    pub(super) fn by_name(name: &str) -> Option<Kind> {
        let known = [
            ("invoke", Kind::Invoke),
            ("ok", Kind::Ok),
            ("fail", Kind::Fail),
            ("info", Kind::Info),
        ];
        known.iter().find(|(known, _)| known.eq_ignore_ascii_case(name)).map(|(_, kind)| *kind)
    }
}

/// What a failed compare-and-set has found, if the history records that.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Refusal {
    /// Not the expected value.
    Mismatch,
    /// No value.
    Absent,
}

/// One event.
#[derive(Clone, Debug)]
pub(super) struct Event {
    /// Whose; `None` where the history does not say.
    pub(super) process: Option<Process>,
    pub(super) kind: Kind,
    pub(super) function: Function,
    /// The key, where it has a field of its own.
    pub(super) key: Option<Key>,
    pub(super) raw: RawValue,
    pub(super) time: Option<Time>,
    pub(super) id: Option<u64>,
    pub(super) line: u32,
    /// It is marked as a final read.
    pub(super) is_final: bool,
    pub(super) refusal: Option<Refusal>,
}

/// How many events a piece holds.
const PIECE_EVENTS: usize = 1 << 14;

/// The number of events up to which two interpretations are compared by their verdicts.
const COMPARED_EVENTS_MAX: usize = 5_000;

/// All events of a history.
pub(super) struct Script {
    pub(super) builder: Builder,
    pub(super) survey: Survey,
    pieces: Vec<Vec<Event>>,
    count: usize,
    calls: usize,
    /// Where processes are not named: whether an operation is open.
    nameless_open: bool,
}

impl Script {
    /// No events yet.
    pub(super) fn new(builder: Builder) -> Script {
        let survey = Survey::default();
        Script { builder, survey, pieces: Vec::new(), count: 0, calls: 0, nameless_open: false }
    }

    /// How many events there are.
    pub(super) fn len(&self) -> usize {
        self.count
    }

    /// Whether there was a call, and not only answers.
    pub(super) fn has_calls(&self) -> bool {
        self.calls > 0
    }

    /// Multiplies the times of all events so far.
    pub(super) fn scale_times(&mut self, factor: i64) {
        let stored = self.pieces.iter_mut().flatten().filter_map(|event| event.time.as_mut());
        stored.for_each(|time| times::scale(time, factor));
    }

    /// The next event. The error says what was expected of it.
    pub(super) fn push(&mut self, mut event: Event) -> Result<(), &'static str> {
        let call = event.kind == Kind::Invoke;
        self.calls += usize::from(call);
        if event.process.is_none() {
            if call && self.nameless_open {
                return Err("an operation with a process, since another one is not answered yet");
            }
            self.nameless_open = call;
            // Answers alone say nothing of who belongs to whom.
            let name = if self.calls == 0 { self.count as i64 } else { 0 };
            event.process = Some(self.builder.process(Datum::Int(name)));
        }
        let stage = match event.kind {
            Kind::Invoke => Some(Stage::Called),
            Kind::Ok if self.calls > 0 => Some(Stage::Answered),
            _ if self.calls > 0 => None,
            _ => Some(Stage::Alone),
        };
        self.survey.named_keys |= event.key.is_some();
        if let Some(stage) = stage {
            self.survey.see(self.builder.history_mut(), stage, event.function, &event.raw);
        }
        if self.pieces.last().is_none_or(|piece| piece.len() == PIECE_EVENTS) {
            self.pieces.push(Vec::with_capacity(if self.count == 0 { 16 } else { PIECE_EVENTS }));
        }
        if let Some(piece) = self.pieces.last_mut() {
            piece.push(event);
        }
        self.count += 1;
        Ok(())
    }

    /// The history in the reading that fits.
    pub(super) fn finish(self, how: &ReadPlan<'_>) -> Result<Recording, ImportError> {
        let keyed = match how.keys {
            Some(keys) => Some(keys == Keys::Each && !self.survey.named_keys),
            None => reading::keyed(&self.survey, self.calls == 0),
        };
        let Some(keyed) = keyed else { return self.either(how) };
        self.play(keyed, how)
    }

    /// The history where pairs may be keys with values as well as values: if that makes no
    /// difference.
    fn either(mut self, how: &ReadPlan<'_>) -> Result<Recording, ImportError> {
        let line =
            self.pieces.first().and_then(|piece| piece.first()).map_or(1, |event| event.line);
        let format = how.format;
        let refused = || {
            ImportError::new(
                format,
                Place { line, column: 1 },
                "the meaning of a pair [a b], because the verdict depends on it: with --keys each it is the value b of key a, \
                 with --keys one it is a value",
            )
        };
        if self.count > COMPARED_EVENTS_MAX {
            return Err(refused());
        }
        let history = |script: Script, keyed| script.play(keyed, how);
        let (one, other) = (history(self.copy(), false), history(self, true));
        match (one, other) {
            (Ok(one), Ok(other)) => {
                let verdicts = |history: &History| -> Vec<Option<bool>> {
                    let budget = Budget { steps_max: 1_000_000, ..Budget::default() };
                    let report = ladder::check(history, &budget);
                    report.findings.iter().map(|finding| finding.verdict.decided()).collect()
                };
                if verdicts(&one.history) == verdicts(&other.history) {
                    Ok(other)
                } else {
                    Err(refused())
                }
            }
            (one, Err(_)) => one,
            (Err(_), other) => other,
        }
    }

    fn copy(&mut self) -> Script {
        let from = self.builder.history_mut();
        let mut builder = Builder::new(from.name.clone(), from.format, from.model);
        let to = builder.history_mut();
        (to.keys, to.values) = (from.keys.clone(), from.values.clone());
        to.processes = from.processes.clone();
        let (survey, pieces) = (self.survey, self.pieces.clone());
        Script { builder, survey, pieces, ..*self }
    }

    fn play(self, keyed: bool, how: &ReadPlan<'_>) -> Result<Recording, ImportError> {
        let reading = Reading::of(&self.survey, how.options.model, keyed);
        let mut player = Player {
            builder: self.builder,
            reading,
            late: false,
            stamps: Stamps::new(),
            drains: Vec::new(),
            final_reads: Vec::new(),
        };
        if let Some(initial) = &how.options.initial {
            let value = player.builder.value(initial.clone());
            player.builder.history_mut().initial = value;
        }
        let alone = self.calls == 0;
        if alone {
            player.builder.history_mut().clock = Clock::PerProcess;
        }
        for (at, event) in self.pieces.into_iter().flatten().enumerate() {
            let line = event.line;
            let played = if alone { player.alone(event, at as i64) } else { player.event(event) };
            played.map_err(|expected| {
                ImportError::new(how.format, Place { line, column: 1 }, expected)
            })?;
        }
        Ok(player.finish(how))
    }
}

/// Passes events to the builder.
struct Player {
    builder: Builder,
    reading: Reading,
    /// Some value came with the answer only.
    late: bool,
    stamps: Stamps,
    /// The lines that call drains.
    drains: Vec<u32>,
    /// The invocation times of the reads that are marked as final.
    final_reads: Vec<Time>,
}

impl Player {
    fn event(&mut self, event: Event) -> Result<(), Expected> {
        let Event { process, kind, function, key, raw, time, id, line, is_final, refusal } = event;
        let process = process.unwrap_or(Process(0));
        let time = time.unwrap_or_else(|| self.builder.next_time());
        if kind == Kind::Invoke {
            self.drains.extend((function == Function::Drain).then_some(line));
            let (key, call) = self.reading.call(&mut self.builder, function, key, raw)?;
            self.builder.invoke(Invocation { process, key, call, time, id, line });
            self.final_reads.extend(is_final.then(|| self.builder.last_time()));
            return Ok(());
        }
        let Some((_, call)) = self.builder.open_call(process) else {
            self.builder.complete(process, None, Outcome::Unknown, time, line);
            return Ok(());
        };
        let mut stamped = None;
        let (call, outcome) = match kind {
            Kind::Ok if function == Function::Drain => {
                let taken = self.reading.drained(&mut self.builder, raw)?;
                self.builder.complete_each(process, &taken, time, line);
                return Ok(());
            }
            Kind::Ok => {
                let call = call.clone();
                stamped = self.reading.stamped_value(&mut self.builder, &call, &raw);
                let (better, reply) =
                    self.reading.reply(&mut self.builder, function, &call, raw)?;
                self.late |= better.is_some();
                (better, Outcome::Ok(reply))
            }
            Kind::Fail => match refusal.filter(|_| matches!(call, Call::Cas { .. })) {
                Some(Refusal::Absent) if self.reading.model == ModelKind::Register => {
                    (Some(Call::Read), Outcome::Ok(Reply::Value(Value::NIL)))
                }
                Some(_) => (None, Outcome::Ok(Reply::Flag(false))),
                None => (None, Outcome::Failed),
            },
            _ => (None, Outcome::Unknown),
        };
        self.builder.complete(process, call, outcome, time, line);
        if let Some(value) = stamped {
            self.stamps.insert(self.builder.last_time(), value);
        }
        Ok(())
    }

    /// An answer in a history without calls.
    fn alone(&mut self, event: Event, at: i64) -> Result<(), Expected> {
        let Event { process, kind, function, key, raw, id, line, .. } = event;
        let (key, mut call) = self.reading.call(&mut self.builder, function, key, raw.clone())?;
        let outcome = match kind {
            Kind::Ok => {
                let (better, reply) =
                    self.reading.reply(&mut self.builder, function, &call, raw)?;
                call = better.unwrap_or(call);
                Outcome::Ok(reply)
            }
            Kind::Fail => Outcome::Failed,
            _ => Outcome::Unknown,
        };
        let process = process.unwrap_or(Process(0));
        let id = self.builder.id(Some(id.unwrap_or(at as u64)));
        self.builder.push(Operation {
            process,
            key,
            call,
            outcome,
            invoked: at,
            completed: at,
            id,
            line,
        });
        Ok(())
    }

    fn finish(mut self, how: &ReadPlan<'_>) -> Recording {
        if !self.stamps.is_empty() {
            self.builder.close_open_calls();
            stamped::reconcile(self.builder.history_mut(), &self.stamps);
        }
        let mut recording = self.reading.finish(self.builder, how, None);
        if self.late {
            late::name_values(&mut recording.history);
        }
        drains::spread(&mut recording.history, &self.drains);
        recording.final_reads = self.final_reads;
        recording
    }
}
