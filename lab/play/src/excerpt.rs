//! Shortens long texts before they are sent to the playground's page.
//!
//! After each step of a simulated cluster, the page gets a *frame*, which describes every replica
//! and every packet in flight. One packet can carry a whole log, and appears in every frame until
//! it arrives. Without a limit on each text, a few such packets would make the frames huge.

/// The characters of one text in a frame.
const TEXT_MAX: usize = 300;

/// Returns the text, or its first [`TEXT_MAX`] characters and an ellipsis if it is longer.
pub(crate) fn shorten(text: &str) -> String {
    // A cut at a fixed byte offset could fall inside a character, which would panic.
    match text.char_indices().nth(TEXT_MAX) {
        Some((end, _)) => format!("{} …", &text[..end]),
        None => text.to_owned(),
    }
}
