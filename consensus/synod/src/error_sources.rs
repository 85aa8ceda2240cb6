//! The sources of errors, such as an error of the state machine or of the operating system.
//!
//! Programs construct, match and compare the variants of [`Error`](crate::Error), which hold only a
//! message. So a source cannot be a field. It is kept here under its message, until the process
//! exits. Only rare failures have a source: a start, a stop, a snapshot or a backup.

use parking_lot::Mutex;

type Source = dyn std::error::Error + Send + Sync;

/// Different sources of library errors that one process keeps; later errors have only their kind
/// and their message.
const SOURCES_MAX: usize = 4096;

/// The messages and their sources, the oldest first.
static SOURCES: Mutex<Vec<(String, &'static Source)>> = Mutex::new(Vec::new());

/// Makes `source` the source of every error whose message contains `message`, and returns the
/// message. The message must say what has failed, so that it does not occur in unrelated errors.
pub(crate) fn with_source(message: String, source: impl Into<Box<Source>>) -> String {
    let source = source.into();
    // A failure that is retried must not fill the table.
    let is_known =
        find(&message).is_some_and(|known| format!("{known:?}") == format!("{source:?}"));
    let mut sources = SOURCES.lock();
    if !is_known && sources.len() < SOURCES_MAX {
        sources.push((message.clone(), Box::leak(source)));
    }
    message
}

/// Returns the source of the error with this text. The longest matching message counts, and the
/// newest among equal ones.
pub(crate) fn find(text: &str) -> Option<&'static Source> {
    let sources = SOURCES.lock();
    let matching = sources.iter().filter(|(message, _)| text.contains(message));
    matching.max_by_key(|(message, _)| message.len()).map(|(_, source)| *source)
}
