//! Parses the forms of a long input on several threads, and hands them on in the order of the
//! input.
//!
//! The calling thread splits the input into batches of forms. Workers parse them; whichever has the
//! next batch in order hands its forms on, while the others parse. An input that fits into one
//! batch needs no other thread.

use std::io::BufRead;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, sync_channel};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};

use super::error::{ImportError, Place};
use super::form::{Form, Notation, parse};
use super::split::{Piece, Splitter};

/// A batch is full when its text is this long.
const BATCH_BYTES: usize = 256 << 10;

/// More workers than this would only wait for their turn.
const WORKERS_MAX: usize = 4;

/// The texts of consecutive forms.
#[derive(Default)]
struct Batch {
    /// Its position in the input.
    number: u64,
    text: String,
    /// Where each form ends in the text, and where it began in the input.
    forms: Vec<(usize, Place)>,
}

impl Batch {
    /// The next forms of the input; the error that ends them, if one does.
    fn next(
        number: u64,
        splitter: &mut Splitter<impl BufRead>,
    ) -> (Batch, Result<(), ImportError>) {
        let mut batch = Batch { number, ..Batch::default() };
        while batch.text.len() < BATCH_BYTES {
            match splitter.next_piece() {
                Ok(None) => break,
                // In EDN a form after this mark does not count.
                Ok(Some(piece)) if piece.text.starts_with("#_") => {}
                Ok(Some(piece)) => {
                    batch.text.push_str(piece.text);
                    batch.forms.push((batch.text.len(), piece.place));
                }
                Err(error) => return (batch, Err(error)),
            }
        }
        (batch, Ok(()))
    }

    fn is_full(&self) -> bool {
        self.text.len() >= BATCH_BYTES
    }

    fn pieces(&self) -> impl Iterator<Item = Piece<'_>> {
        let mut begin = 0;
        self.forms.iter().map(move |&(end, place)| {
            let text = &self.text[std::mem::replace(&mut begin, end)..end];
            Piece { text, place }
        })
    }
}

/// Parses a piece's form; an error says where in the input it is.
fn parsed<'a>(
    piece: &Piece<'a>,
    notation: Notation,
    format: &'static str,
) -> Result<Form<'a>, ImportError> {
    parse(piece.text, notation).map_err(|malformed| piece.error(format, malformed))
}

/// Calls `take` with each form of the input in order, until the first error.
pub(super) fn for_each_form<F>(
    input: impl BufRead,
    notation: Notation,
    format: &'static str,
    mut take: F,
) -> Result<(), ImportError>
where
    F: FnMut(&Piece<'_>, &Form<'_>) -> Result<(), ImportError> + Send,
{
    let mut splitter = Splitter::new(input, notation, format);
    let (mut batch, mut end) = Batch::next(0, &mut splitter);
    let workers = std::thread::available_parallelism().map_or(1, usize::from).min(WORKERS_MAX);
    if workers == 1 || !batch.is_full() {
        loop {
            for piece in batch.pieces() {
                take(&piece, &parsed(&piece, notation, format)?)?;
            }
            if end.is_err() || !batch.is_full() {
                return end;
            }
            (batch, end) = Batch::next(0, &mut splitter);
        }
    }
    let turns = Turns {
        turn: Mutex::new(Turn { next: 0, take, error: None }),
        passed: Condvar::new(),
        over: AtomicBool::new(false),
        notation,
        format,
    };
    let end = std::thread::scope(|scope| {
        let (sender, receiver) = sync_channel::<Batch>(workers);
        let receiver = Arc::new(Mutex::new(receiver));
        for _ in 0..workers {
            let (turns, receiver) = (&turns, receiver.clone());
            scope.spawn(move || turns.work(&receiver));
        }
        // The workers alone hold it, so that sending fails once they are gone.
        drop(receiver);
        loop {
            let (next, last) = (batch.number + 1, end.is_err() || !batch.is_full());
            if sender.send(batch).is_err() || last || turns.over.load(Ordering::Relaxed) {
                return end;
            }
            (batch, end) = Batch::next(next, &mut splitter);
        }
    });
    let turn = turns.turn.into_inner().unwrap_or_else(PoisonError::into_inner);
    // The error of a form comes before the one that ended the input.
    turn.error.map_or(end, Err)
}

/// Lets the workers hand their forms on one after the other.
struct Turns<F> {
    turn: Mutex<Turn<F>>,
    passed: Condvar,
    /// An error was found, or a worker panicked.
    over: AtomicBool,
    notation: Notation,
    format: &'static str,
}

struct Turn<F> {
    /// The number of the batch whose turn it is.
    next: u64,
    take: F,
    error: Option<ImportError>,
}

impl<F: FnMut(&Piece<'_>, &Form<'_>) -> Result<(), ImportError>> Turns<F> {
    fn work(&self, batches: &Mutex<Receiver<Batch>>) {
        let _guard = PanicGuard(self);
        loop {
            let next = lock(batches).recv();
            let Ok(batch) = next else { return };
            let forms: Vec<_> =
                batch.pieces().map(|piece| parsed(&piece, self.notation, self.format)).collect();
            let mut turn = lock(&self.turn);
            while turn.next != batch.number && !self.over.load(Ordering::Relaxed) {
                turn = self.passed.wait(turn).unwrap_or_else(PoisonError::into_inner);
            }
            if self.over.load(Ordering::Relaxed) {
                return;
            }
            for (piece, form) in batch.pieces().zip(&forms) {
                let taken =
                    form.as_ref().map_err(Clone::clone).and_then(|form| (turn.take)(&piece, form));
                if let Err(error) = taken {
                    turn.error = Some(error);
                    self.stop();
                    return;
                }
            }
            turn.next += 1;
            drop(turn);
            self.passed.notify_all();
        }
    }

    fn stop(&self) {
        self.over.store(true, Ordering::Relaxed);
        self.passed.notify_all();
    }
}

/// Ends the others when this thread panics: they would wait for its turn for ever.
struct PanicGuard<'a, F: FnMut(&Piece<'_>, &Form<'_>) -> Result<(), ImportError>>(&'a Turns<F>);

impl<F: FnMut(&Piece<'_>, &Form<'_>) -> Result<(), ImportError>> Drop for PanicGuard<'_, F> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            // With the lock, so that no thread is between its look and its wait.
            let _turn = lock(&self.0.turn);
            self.0.stop();
        }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Reads numbered forms until one is refused; returns how many there were, and the error.
    fn read(text: &str, refused: Option<i64>) -> (i64, Option<ImportError>) {
        let mut count = 0;
        let end = for_each_form(text.as_bytes(), Notation::Edn, "numbers", |piece, form| {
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

    /// Of several errors the first in the input is the one that is said.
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

    /// A panic in one thread ends all.
    #[test]
    #[should_panic(expected = "a scoped thread panicked")]
    fn a_panic_is_passed_on() {
        read(&numbered(15_000).replace(":n 9000 ", ":n 1 "), None);
    }
}
