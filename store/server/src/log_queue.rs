//! The bounded queue between the threads that log and one output of the log.
//!
//! A write to a pipe blocks while nobody reads it, and a write to a file while its disk hangs. So
//! only the queue's own thread writes. If it falls too far behind, new lines are dropped and
//! counted: serving clients matters more than a complete log. Only an error that may end the process
//! is always kept.

use std::io::{self, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex};
use synod_front::metrics::LOG_LINES_DROPPED;

/// Bytes of log lines that wait for one output; further lines are dropped and counted.
const QUEUED_BYTES_MAX: usize = 1 << 20;

/// How often [`flush`] checks whether all lines are written.
const POLL_EVERY: Duration = Duration::from_micros(200);

/// The lines that all queues have accepted, and not written yet.
static UNWRITTEN: AtomicUsize = AtomicUsize::new(0);

/// The errors among those lines.
static UNWRITTEN_ERRORS: AtomicUsize = AtomicUsize::new(0);

/// Whether the exiting process has given up all lines but the errors.
static KEEPS_ONLY_ERRORS: AtomicBool = AtomicBool::new(false);

/// The lines that wait for one output.
#[derive(Default)]
pub(crate) struct LogQueue {
    backlog: Mutex<Backlog>,
    has_lines: Condvar,
}

#[derive(Default)]
struct Backlog {
    lines: Vec<Line>,
    bytes: usize,
    /// The number of lines that were dropped after `lines`.
    dropped: u64,
}

struct Line {
    text: Vec<u8>,
    /// Whether the line came from [`LogQueue::push_error`].
    is_error: bool,
}

impl LogQueue {
    /// Starts the thread of the output `name`. The thread itself calls `open`, which may hang too.
    ///
    /// # Errors
    /// If the thread cannot be started.
    pub(crate) fn start(
        name: String,
        open: impl FnOnce() -> Box<dyn Write> + Send + 'static,
    ) -> io::Result<Arc<LogQueue>> {
        let queue = Arc::new(LogQueue::default());
        let shared = queue.clone();
        let work = move || shared.keep_writing(&name, &mut *open());
        std::thread::Builder::new().name("logger".to_owned()).spawn(work)?;
        Ok(queue)
    }

    /// Queues a line, or drops it. Never waits for the output.
    pub(crate) fn push(&self, text: &[u8]) {
        self.push_within(QUEUED_BYTES_MAX, Line { text: text.to_vec(), is_error: false });
    }

    /// Queues an error that may end the process, also if other lines have filled the queue.
    pub(crate) fn push_error(&self, text: &[u8]) {
        // Tasks can panic again and again without ending the process, so this has a limit too.
        self.push_within(4 * QUEUED_BYTES_MAX, Line { text: text.to_vec(), is_error: true });
    }

    fn push_within(&self, bytes_max: usize, line: Line) {
        let mut backlog = self.backlog.lock();
        // The size only grows until the thread takes all lines. So the dropped lines form one gap
        // at the end of the backlog.
        if backlog.bytes >= bytes_max {
            backlog.dropped += 1;
            LOG_LINES_DROPPED.fetch_add(1, Ordering::Relaxed);
            return;
        }
        UNWRITTEN.fetch_add(1, Ordering::SeqCst);
        UNWRITTEN_ERRORS.fetch_add(line.is_error.into(), Ordering::SeqCst);
        backlog.bytes += line.text.len();
        backlog.lines.push(line);
        drop(backlog);
        self.has_lines.notify_one();
    }

    /// The main loop of the queue's thread.
    fn keep_writing(&self, name: &str, output: &mut dyn Write) {
        let mut is_mid_line = false;
        loop {
            let mut backlog = self.backlog.lock();
            self.has_lines.wait_while(&mut backlog, |backlog| backlog.lines.is_empty());
            let Backlog { lines, dropped, .. } = std::mem::take(&mut *backlog);
            drop(backlog);
            if dropped > 0 {
                // The queue is empty now, so this line appears where the dropped ones are missing.
                tracing::warn!(
                    output = name,
                    dropped,
                    "dropped log lines because the output was too slow"
                );
            }
            for line in lines {
                let is_wanted = line.is_error || !KEEPS_ONLY_ERRORS.load(Ordering::SeqCst);
                // An error is only counted, because a report would go to the same output.
                if is_wanted && write_line(output, &line.text, &mut is_mid_line).is_err() {
                    LOG_LINES_DROPPED.fetch_add(1, Ordering::Relaxed);
                }
                UNWRITTEN_ERRORS.fetch_sub(line.is_error.into(), Ordering::SeqCst);
                UNWRITTEN.fetch_sub(1, Ordering::SeqCst);
            }
        }
    }
}

/// Writes a line. A full disk may take only its beginning, which sets `is_mid_line`. The next line
/// then ends that fragment first, so that a parser does not lose both.
fn write_line(output: &mut dyn Write, text: &[u8], is_mid_line: &mut bool) -> io::Result<()> {
    if *is_mid_line {
        output.write_all(b"\n")?;
        *is_mid_line = false;
    }
    // One write for each line keeps it whole on a pipe that other processes share.
    let written = match output.write(text) {
        Err(error) if error.kind() == io::ErrorKind::Interrupted => 0,
        outcome => outcome?,
    };
    output.write_all(&text[written..]).inspect_err(|_| *is_mid_line = written > 0)
}

/// Waits until all queued lines are written, for at most `timeout`. It takes no lock and allocates
/// nothing, so a signal handler may call it.
pub(crate) fn flush(timeout: Duration) {
    await_zero(&UNWRITTEN, timeout);
}

/// If an error is still queued, gives up the lines before it, and waits until it is written, for at
/// most `timeout`. A signal handler may call it too.
pub(crate) fn flush_errors(timeout: Duration) {
    if UNWRITTEN_ERRORS.load(Ordering::SeqCst) == 0 {
        return;
    }
    KEEPS_ONLY_ERRORS.store(true, Ordering::SeqCst);
    // A full pipe takes the error once it is larger, and keeps it for a reader that returns after
    // the exit. The call fails, without harm, for anything but a pipe.
    #[cfg(target_os = "linux")]
    // SAFETY: the calls take no pointers.
    unsafe {
        let size = libc::fcntl(libc::STDERR_FILENO, libc::F_GETPIPE_SZ);
        if size > 0 {
            libc::fcntl(libc::STDERR_FILENO, libc::F_SETPIPE_SZ, size.saturating_mul(2));
        }
    }
    await_zero(&UNWRITTEN_ERRORS, timeout);
}

fn await_zero(count: &AtomicUsize, timeout: Duration) {
    let began = Instant::now();
    while count.load(Ordering::SeqCst) > 0 && began.elapsed() < timeout {
        std::thread::sleep(POLL_EVERY);
    }
}

#[cfg(test)]
mod tests {
    use super::write_line;

    #[test]
    fn a_line_after_a_full_disk_stands_alone() {
        let mut disk = [0; 12];
        let (before, after) = disk.split_at_mut(6);
        let mut is_mid_line = false;
        let mut room = before;
        write_line(&mut room, b"one\n", &mut is_mid_line).expect("there is room");
        write_line(&mut room, b"two\n", &mut is_mid_line).expect_err("only a part fits");
        write_line(&mut room, b"six\n", &mut is_mid_line).expect_err("nothing fits");
        room = after;
        write_line(&mut room, b"four\n", &mut is_mid_line).expect("there is room again");
        assert_eq!(&disk, b"one\ntw\nfour\n");
    }
}
