//! Shortens long texts before they are sent to the playground's page.
//!
//! After each step of a simulated cluster, the page gets a frame, which describes every replica and
//! every packet in flight. One packet can carry a whole log, and appears in every frame until it
//! arrives. Without a limit on each text, a few such packets would make the frames huge.

/// The characters from the start of one text in a frame.
const TEXT_MAX: usize = 300;

/// The characters from the end of a longer text that are kept too. A message's conclusion often
/// follows a long list, as the selection of PBFT's `NewView` follows the reports.
const END_CHARACTERS: usize = 80;

/// Returns the text. If it is long, an ellipsis replaces its middle.
pub(crate) fn shorten(text: &str) -> String {
    // A cut at a fixed byte offset could fall inside a character, which would panic.
    let mut offsets = text.char_indices().map(|(offset, _)| offset);
    let Some(gap_start) = offsets.nth(TEXT_MAX) else { return text.to_owned() };
    let Some(gap_end) = offsets.nth_back(END_CHARACTERS - 1) else { return text.to_owned() };
    format!("{} … {}", &text[..gap_start], &text[gap_end..])
}
