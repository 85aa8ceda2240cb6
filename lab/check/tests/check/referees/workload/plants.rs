//! Plants a violation in a correct run, by changing what one or two operations read. The parent
//! module generates the run.
//!
//! Each function takes the first suitable place from the middle on, so that a checker must find the
//! violation among many correct operations on both sides. If there is no such place, it changes
//! nothing. Written values are unique, so a value identifies its write; 0 is the initial value.

use synod_check::history::Time;

/// A simulated operation. A run lists them in the order in which they took effect. An event that
/// both reads and writes is a compare-and-set.
#[derive(Clone, Copy, Debug)]
pub(super) struct Event {
    pub(super) process: usize,
    pub(super) key: usize,
    pub(super) read: Option<i64>,
    pub(super) write: Option<i64>,
    pub(super) invoked: Time,
    pub(super) completed: Time,
}

impl Event {
    fn writes(&self, key: usize) -> bool {
        self.key == key && self.write.is_some()
    }
}

/// Makes a process read a, then b, and then a again, although a was written only once. This
/// violates monotonic reads. A read that is only outdated in real time would not suffice, because
/// sequential consistency allows it.
pub(super) fn stale_read(events: &mut [Event]) {
    for at in events.len() / 2..events.len() {
        if let Some(replaced) = value_seen_replaced(events, at) {
            events[at].read = Some(replaced);
            return;
        }
    }
}

/// The stale value to give to the event `at`, or `None` if that event is no suitable read. It is a
/// value that the same process had read from the same key, before it read another one. If the
/// process read 4 and then 7, and reads 9 at `at`, the result is 4.
fn value_seen_replaced(events: &[Event], at: usize) -> Option<i64> {
    let Event { process, key, read: Some(current), write: None, .. } = events[at] else {
        return None;
    };
    // The values that the process read from the key, the latest first. The initial value and the
    // current value are skipped. That is stricter than a violation needs, and at worst moves the
    // plant to a later event.
    let mut earlier_values = events[..at]
        .iter()
        .rev()
        .filter(|event| event.process == process && event.key == key && event.write.is_none())
        .filter_map(|event| event.read)
        .filter(|&value| value != current && value != 0);
    let newer = earlier_values.next()?;
    let older = earlier_values.next()?;
    // Two reads of the same value do not show that it was replaced.
    if older != newer { Some(older) } else { None }
}

/// Turns two consecutive writes of a key, by different processes, into compare-and-sets that both
/// succeed on the same value. That value is the one that the key's previous write wrote. No order
/// allows both, because the first replaces the value that the second expects. Two processes are
/// chosen because a lost update is a race between clients.
pub(super) fn lost_update(events: &mut [Event]) {
    for first in events.len() / 2..events.len() {
        let Event { process, key, write: Some(_), .. } = events[first] else { continue };
        // The first write of a key replaces no write, and the last has no successor to race with.
        // Both are passed over.
        let Some(replaced) = events[..first].iter().rfind(|event| event.writes(key)) else {
            continue;
        };
        let expected = replaced.write;
        let Some(second) = (first + 1..events.len()).find(|&at| events[at].writes(key)) else {
            continue;
        };
        if events[second].process != process {
            events[first].read = expected;
            events[second].read = expected;
            return;
        }
    }
}

/// Makes a process see the writes of another one out of order, which violates monotonic writes. The
/// writer sets x to 1, x to 2, and then y to 3. The reader gets 3 from y, and then 2 from x. That
/// last read is changed to return 1.
pub(super) fn reordered_session(events: &mut [Event]) {
    for at in events.len() / 2..events.len() {
        if let Some(older) = value_before_seen_write(events, at) {
            events[at].read = Some(older);
            return;
        }
    }
}

/// The older value to give to the event `at`, or `None` if that event cannot be the last read in
/// the example of [`reordered_session`]. The comments below use the values of that example.
fn value_before_seen_write(events: &[Event], at: usize) -> Option<i64> {
    let Event { process: reader, key, read: Some(value), write: None, .. } = events[at] else {
        return None;
    };
    // `source` is the write of x=2, which the event read. A read of the initial value has no
    // source, and is passed over.
    let source = events[..at].iter().rposition(|event| event.write == Some(value))?;
    let writer = events[source].process;
    // To miss one's own write would violate read your writes instead.
    if writer == reader {
        return None;
    }
    // `older` is the write of x=1. It must be by the same writer, so that the order of that
    // process's writes alone puts it before `source`.
    let older =
        events[..source].iter().rfind(|event| event.process == writer && event.writes(key))?;

    // Look for the read of y=3: the reader saw a write that the writer made after `source`.
    let since_source = &events[source + 1..at];
    let is_later_write = |value: i64| {
        since_source.iter().any(|event| event.process == writer && event.write == Some(value))
    };
    let mut saw_later_write = false;
    for event in since_source.iter().filter(|event| event.process == reader) {
        // If the reader has used the key since, the stale value would also violate monotonic reads
        // or read your writes, and not only monotonic writes.
        if event.key == key {
            return None;
        }
        saw_later_write = saw_later_write || event.read.is_some_and(is_later_write);
    }
    // Without having seen a later write of the writer, the reader would only be stale, which does
    // not violate monotonic writes.
    if saw_later_write { older.write } else { None }
}
