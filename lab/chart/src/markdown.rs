//! The lines of a Markdown table.
//!
//! ```
//! use synod_chart::markdown::{header, row};
//!
//! let table = header(&["store"], &["puts"]) + &row(&["Synod", "7"]);
//! assert_eq!(table, "| store | puts |\n|---|---:|\n| Synod | 7 |\n");
//! ```

use std::borrow::Borrow;

/// Returns the first two lines of a table. The columns with the titles `left` are aligned to the
/// left. They are followed by the columns `right`, which are aligned to the right.
#[must_use]
pub fn header<S: Borrow<str>>(left: &[S], right: &[S]) -> String {
    let titles: Vec<&str> = left.iter().chain(right).map(Borrow::borrow).collect();
    format!("{}|{}{}\n", row(&titles), "---|".repeat(left.len()), "---:|".repeat(right.len()))
}

/// Returns one line of a table. A `|` within a cell is escaped.
#[must_use]
pub fn row<S: Borrow<str>>(cells: &[S]) -> String {
    let cells: Vec<String> = cells.iter().map(|cell| cell.borrow().replace('|', "\\|")).collect();
    format!("| {} |\n", cells.join(" | "))
}
