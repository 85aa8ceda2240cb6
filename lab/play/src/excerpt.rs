//! Shortens long texts for the page. One packet can carry a whole log, and the page gets each
//! packet again after every step, as long as it is in flight.

/// The characters of one text in a frame.
const TEXT_MAX: usize = 300;

/// Returns the text, or its first [`TEXT_MAX`] characters and an ellipsis if it is longer.
pub(crate) fn shorten(text: &str) -> String {
    match text.char_indices().nth(TEXT_MAX) {
        Some((end, _)) => format!("{} …", &text[..end]),
        None => text.to_owned(),
    }
}
