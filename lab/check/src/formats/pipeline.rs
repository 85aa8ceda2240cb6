//! Parses a long JSON or EDN input on several threads, and delivers its values in the order of the
//! input.
//!
//! The calling thread splits the text into pieces, and groups them into numbered *batches*. Workers
//! parse the pieces into forms. The consumer must see these in order, because the order of events
//! is a history's real time. So the workers take *turns*: the one with the next batch calls the
//! consumer, while the others parse.
//!
//! A form borrows from the text of its batch. That is why a worker calls the consumer itself,
//! instead of sending its forms to another thread.

use std::io::BufRead;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, sync_channel};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};

use super::error::{ImportError, Place};
use super::form::{Form, Notation, parse};
use super::skipped;
use super::split::{Piece, Splitter};

/// A batch is full when its text is this long. Larger batches need fewer handovers between threads,
/// but their forms no longer fit into the processor's cache.
const BATCH_BYTES: usize = 64 << 10;

/// More workers than this would only wait for their turn.
const WORKERS_MAX: usize = 4;

/// Calls `consume` with each form of the input in order, until the first error.
pub(super) fn for_each_form<F>(
    input: impl BufRead,
    notation: Notation,
    format: &'static str,
    threads: Option<usize>,
    mut consume: F,
) -> Result<(), ImportError>
where
    F: FnMut(&Piece<'_>, &Form<'_>) -> Result<(), ImportError> + Send,
{
    let syntax = Syntax { notation, format };
    let mut splitter = Splitter::new(input, notation, format);
    let mut batch = Batch::read(0, &mut splitter);
    // Only the parsing is parallel, while the consumer runs on one thread at a time. That is why
    // the number of workers has a limit. If the number of cores is unknown, no threads start.
    let cores = || std::thread::available_parallelism().map_or(1, usize::from);
    let workers = threads.unwrap_or_else(cores).min(WORKERS_MAX);
    // An input that fits into one batch is not worth starting threads for.
    if workers > 1 && batch.is_full() {
        return Turns::new(syntax, consume).run(workers, batch, splitter);
    }
    // Parse and consume on this thread.
    loop {
        for piece in batch.pieces() {
            consume(&piece, &syntax.parse(&piece)?)?;
        }
        // Only the end of the input, or an error in splitting it, leaves a batch less than full.
        if !batch.is_full() {
            return batch.split_result;
        }
        batch = Batch::read(batch.number + 1, &mut splitter);
    }
}

/// What is needed to parse a piece, and to report an error in it.
#[derive(Clone, Copy)]
struct Syntax {
    notation: Notation,
    format: &'static str,
}

impl Syntax {
    fn parse<'a>(self, piece: &Piece<'a>) -> Result<Form<'a>, ImportError> {
        parse(piece.text, self.notation).or_else(|malformed| {
            skipped::unreadable_nemesis(piece.text, self.notation)
                .ok_or_else(|| piece.error(self.format, malformed))
        })
    }
}

/// Consecutive pieces of the input. Every batch but the last is full.
struct Batch {
    /// The position among the batches of the input, from 0.
    number: u64,
    /// The texts of all pieces, one after the other.
    text: String,
    /// For each piece, where it ends in `text`, and where it began in the input.
    bounds: Vec<(usize, Place)>,
    /// An error if the input after these pieces cannot be split. The batch is then not full. Its
    /// pieces are still consumed, because one of them may have an error that comes earlier in the
    /// input, and the earliest error is the one to report.
    split_result: Result<(), ImportError>,
}

impl Batch {
    fn read(number: u64, splitter: &mut Splitter<impl BufRead>) -> Batch {
        let mut batch =
            Batch { number, text: String::new(), bounds: Vec::new(), split_result: Ok(()) };
        while !batch.is_full() {
            match splitter.next_piece() {
                Ok(None) => break,
                // In EDN, `#_` comments out the form after it. Such a piece has no value to parse.
                Ok(Some(piece)) if piece.text.starts_with("#_") => {}
                Ok(Some(piece)) => {
                    batch.text.push_str(piece.text);
                    batch.bounds.push((batch.text.len(), piece.place));
                }
                Err(error) => {
                    batch.split_result = Err(error);
                    break;
                }
            }
        }
        batch
    }

    fn is_full(&self) -> bool {
        self.text.len() >= BATCH_BYTES
    }

    fn pieces(&self) -> impl Iterator<Item = Piece<'_>> {
        let mut start = 0;
        self.bounds.iter().map(move |&(end, place)| {
            let text = &self.text[start..end];
            start = end;
            Piece { text, place }
        })
    }
}

/// The state that the workers share, to call the consumer in the order of their batches.
struct Turns<F> {
    syntax: Syntax,
    turn: Mutex<Turn<F>>,
    /// Notified when the turn passes to the next batch, or the work is stopped.
    turn_changed: Condvar,
    /// Set after an error or a panic. It is outside the mutex so that the splitting thread can read
    /// it without waiting for the consumer.
    is_stopped: AtomicBool,
}

struct Turn<F> {
    /// The number of the batch whose turn it is.
    batch_number: u64,
    consume: F,
    /// The first error of the parser or the consumer.
    error: Option<ImportError>,
}

impl<F> Turns<F>
where
    F: FnMut(&Piece<'_>, &Form<'_>) -> Result<(), ImportError> + Send,
{
    fn new(syntax: Syntax, consume: F) -> Turns<F> {
        Turns {
            syntax,
            turn: Mutex::new(Turn { batch_number: 0, consume, error: None }),
            turn_changed: Condvar::new(),
            is_stopped: AtomicBool::new(false),
        }
    }

    /// Starts the workers, and sends them `batch` and all later batches.
    fn run(
        self,
        workers: usize,
        mut batch: Batch,
        mut splitter: Splitter<impl BufRead>,
    ) -> Result<(), ImportError> {
        let turns = &self;
        let split_result = std::thread::scope(|scope| {
            // The channel is bounded, or a fast splitter would load the whole input into memory.
            let (sender, receiver) = sync_channel::<Batch>(workers);
            let receiver = Arc::new(Mutex::new(receiver));
            for _ in 0..workers {
                let receiver = receiver.clone();
                scope.spawn(move || turns.work(&receiver));
            }
            // Only the workers may hold the receiver. Once they have stopped, sending then fails
            // instead of blocking for ever.
            drop(receiver);
            loop {
                let next_number = batch.number + 1;
                let is_last = !batch.is_full();
                let split_result = batch.split_result.clone();
                let is_sent = sender.send(batch).is_ok();
                // The work stops early only after an error or a panic, which is reported in place
                // of `split_result`. Returning drops the sender, so each worker exits once the
                // channel is empty, and the scope waits for that.
                if is_last || !is_sent || turns.is_stopped() {
                    return split_result;
                }
                batch = Batch::read(next_number, &mut splitter);
            }
        });
        let turn = self.turn.into_inner().unwrap_or_else(PoisonError::into_inner);
        // An error in a piece is earlier in the input than the error that ended the splitting.
        match turn.error {
            Some(error) => Err(error),
            None => split_result,
        }
    }

    /// The loop of a worker. It returns when the batches run out, or the work is stopped.
    fn work(&self, batches: &Mutex<Receiver<Batch>>) {
        let _guard = StopOnPanic(self);
        loop {
            // A statement of its own, so that the receiver is unlocked before the parsing starts.
            let received = lock(batches).recv();
            let Ok(batch) = received else { return };
            // A parse error is kept until this batch's turn, because an earlier batch may have an
            // error too, and the earliest one must be reported.
            let forms: Vec<_> = batch.pieces().map(|piece| self.syntax.parse(&piece)).collect();
            let Some(mut turn) = self.wait_for_turn(batch.number) else { return };
            for (piece, form) in batch.pieces().zip(&forms) {
                let consumed = match form {
                    Ok(form) => (turn.consume)(&piece, form),
                    Err(error) => Err(error.clone()),
                };
                if let Err(error) = consumed {
                    turn.error = Some(error);
                    self.stop();
                    return;
                }
            }
            // Pass the turn on before the forms are freed, so that the next worker need not wait.
            turn.batch_number += 1;
            drop(turn);
            self.turn_changed.notify_all();
        }
    }
}

// These methods have no bound on `F`, so that the `Drop` of `StopOnPanic` needs none either.
impl<F> Turns<F> {
    /// Blocks until it is this batch's turn. Returns `None` if the work is stopped first.
    fn wait_for_turn(&self, batch_number: u64) -> Option<MutexGuard<'_, Turn<F>>> {
        let mut turn = lock(&self.turn);
        while !self.is_stopped() {
            if turn.batch_number == batch_number {
                return Some(turn);
            }
            turn = self.turn_changed.wait(turn).unwrap_or_else(PoisonError::into_inner);
        }
        None
    }

    fn is_stopped(&self) -> bool {
        // `Relaxed` is enough. Workers read the flag while they hold the lock on `turn`. If the
        // splitting thread sees it late, that thread only reads a batch that nobody consumes.
        self.is_stopped.load(Ordering::Relaxed)
    }

    /// Stops all workers. The caller must hold the lock on `turn`. Otherwise a worker that has just
    /// checked the flag, and is about to wait, would miss the notification.
    fn stop(&self) {
        self.is_stopped.store(true, Ordering::Relaxed);
        self.turn_changed.notify_all();
    }
}

/// Stops the other workers if this one panics. They would wait for its batch for ever.
struct StopOnPanic<'a, F>(&'a Turns<F>);

impl<F> Drop for StopOnPanic<'_, F> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let _turn = lock(&self.0.turn);
            self.0.stop();
        }
    }
}

/// Locks a mutex even after a worker's panic, which the scope of the threads passes on anyway.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Reads numbered forms until one is refused; returns how many there were, and the error.
    fn read(text: &str, refused: Option<i64>) -> (i64, Option<ImportError>) {
        let mut count = 0;
        let end =
            for_each_form(text.as_bytes(), Notation::Edn, "numbers", Some(2), |piece, form| {
                assert_eq!(form.get("n").and_then(Form::int), Some(count), "forms come in order");
                if refused == Some(count) {
                    return Err(piece.error("numbers", form.expected("another number")));
                }
                count += 1;
                Ok(())
            });
        (count, end.err())
    }

    fn numbered(count: i64) -> String {
        (0..count).map(|n| format!("#_{{:skipped 1}}\n{{:n {n} :text \"{:060}\"}}\n", n)).collect()
    }

    /// An input of many batches comes whole and in order.
    #[test]
    fn all_forms_come_in_order() {
        for count in [0, 1, 20_000] {
            assert_eq!(read(&numbered(count), None), (count, None));
        }
    }

    /// Of several errors, the one that is first in the input is reported.
    #[test]
    fn the_first_error_is_said() {
        let broken = numbered(15_000) + "{:n";
        let (count, error) = read(&broken, None);
        assert_eq!((count, error.map(|error| error.place.line)), (15_000, Some(30_001)));
        let (count, error) = read(&broken, Some(9_000));
        assert_eq!((count, error.map(|error| error.place.line)), (9_000, Some(18_002)));
        let malformed = numbered(15_000).replace(":n 8000 ", ":n 8000 {:key} ");
        let (count, error) = read(&malformed, Some(9_000));
        assert_eq!((count, error.map(|error| error.place.line)), (8_000, Some(16_002)));
    }

    /// A panic in one worker stops the others, and reaches the caller.
    #[test]
    #[should_panic(expected = "a scoped thread panicked")]
    fn a_panic_is_passed_on() {
        read(&numbered(15_000).replace(":n 9000 ", ":n 1 "), None);
    }
}
