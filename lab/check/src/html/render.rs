//! The data that the page draws, for any model, and the template that it is inserted into.
//!
//! Each operation on the page is a *bar*. A long history is shown only in part, so an operation has
//! two numbers: its position in the history, and its *place* among the bars. The script, `page.js`,
//! knows only places.
//!
//! The bars are stored by column, with one JSON array for each of their fields. An object for each
//! bar would repeat the names of the fields up to a quarter of a million times.

use std::fmt::Write as _;

use hashbrown::HashMap;
use serde_json::{Value as Json, json};

use super::OPERATIONS_SHOWN_MAX;
use crate::history::{NEVER, Time};

// A number in the column `kind` has the `BarKind` in its lowest two bits, and these two flags above
// them. `page.js` tests the same bits.
const FAILED_BIT: u8 = 4;
const UNKNOWN_BIT: u8 = 8;

/// What a page shows.
pub(crate) struct Page<'a> {
    pub(crate) name: &'a str,
    /// The verdict in a few words, for the title.
    pub(crate) verdict: &'a str,
    pub(crate) model: &'a str,
    /// How many operations the history has, on the page or not.
    pub(crate) total: usize,
    /// The name of each process, indexed by [`Bar::process`].
    pub(crate) processes: Vec<String>,
    /// The name of each key, indexed by [`Bar::key`].
    pub(crate) keys: Vec<String>,
    pub(crate) bars: Vec<Bar>,
    /// An object for each verdict, with its texts and the places of its operations.
    pub(crate) findings: Vec<Json>,
}

/// One operation on the page.
pub(crate) struct Bar {
    pub(crate) process: u32,
    pub(crate) key: u32,
    pub(crate) kind: BarKind,
    /// Whether the operation is known to have had no effect: it failed, or its condition was false.
    pub(crate) failed: bool,
    /// The text in the bar, such as "x:=1".
    pub(crate) label: String,
    /// The model's state after this operation, in the order that was found. Only a custom model
    /// describes its states.
    pub(crate) state: Option<String>,
    pub(crate) invoked: Time,
    /// The time of the reply; [`NEVER`] if the outcome is unknown.
    pub(crate) completed: Time,
    /// The number by which messages name the operation. It need not be its position or its place.
    pub(crate) id: u64,
}

/// The colour of a bar. The variants are in the order of `KINDS` in `page.js`.
#[derive(Clone, Copy)]
pub(crate) enum BarKind {
    Read,
    Write,
    CompareAndSet,
    Other,
}

/// The operations that are on the page. It converts between positions and places.
pub(crate) struct ShownOperations {
    /// The position of the operation at each place, ascending.
    positions: Vec<u32>,
    /// The inverse of `positions`: the place of each position that is on the page.
    place_of: HashMap<u32, u32, foldhash::fast::FixedState>,
}

impl ShownOperations {
    /// Chooses which of `total` operations are shown. `cited` has the positions of the operations
    /// that show a violation. If not all operations fit, the page gets the cited ones and a window
    /// around the first of them, or the beginning of the history if none is cited.
    pub(crate) fn new(total: usize, cited: &[u32]) -> ShownOperations {
        let window_length = total.min(OPERATIONS_SHOWN_MAX);
        let centre = cited.first().map_or(0, |&position| position as usize);
        // Near either end of the history the window is shifted, so that it keeps its length.
        let start = centre.saturating_sub(window_length / 2).min(total - window_length);
        let window = start as u32..(start + window_length) as u32;
        // A cited operation may lie outside the window, inside it, or be cited twice. Each must get
        // one bar, in the order of the history.
        let mut positions: Vec<u32> = window.chain(cited.iter().copied()).collect();
        positions.sort_unstable();
        positions.dedup();
        let place_of = positions.iter().copied().zip(0..).collect();
        ShownOperations { positions, place_of }
    }

    /// The positions of the operations on the page, in the order of their places.
    pub(crate) fn positions(&self) -> impl Iterator<Item = u32> + '_ {
        self.positions.iter().copied()
    }

    /// Whether the operation at this position is on the page.
    pub(crate) fn has(&self, position: u32) -> bool {
        self.place_of.contains_key(&position)
    }

    /// The places of these operations, without those that are not on the page.
    pub(crate) fn places(&self, positions: &[u32]) -> Vec<u32> {
        positions.iter().filter_map(|position| self.place_of.get(position).copied()).collect()
    }

    /// The places of an order of operations. It is `None` unless all of them are on the page: with
    /// a write left out, a correct order would look wrong. It is also `None` for an empty order,
    /// which has nothing to draw.
    pub(crate) fn order(&self, positions: &[u32]) -> Option<Vec<u32>> {
        let places = self.places(positions);
        let is_complete = places.len() == positions.len();
        if is_complete && !places.is_empty() { Some(places) } else { None }
    }
}

/// The page as HTML. `data` is an object with further fields for the script.
pub(crate) fn render(page: &Page<'_>, mut data: Json) -> String {
    for (field, value) in script_fields(page) {
        data[field] = value;
    }
    let title = escape_html(&format!("{}: {}", page.name, page.verdict));
    fill_template(&title, &escape_for_script(&data))
}

/// Replaces each `{{name}}` in the template. It makes one pass over the template alone, so that
/// braces in the inserted text are never taken for a placeholder.
fn fill_template(title: &str, data: &str) -> String {
    let template = include_str!("page.html");
    let style = include_str!("page.css");
    let script = include_str!("page.js");
    let length = template.len() + style.len() + script.len() + title.len() + data.len();
    let mut html = String::with_capacity(length);
    let mut parts = template.split("{{");
    // The first part precedes all placeholders. Each later part has the form `name}}rest`.
    html.extend(parts.next());
    for part in parts {
        // The template is compiled in, and has only these four placeholders, all of them closed. So
        // neither of the empty fallbacks is used.
        let (name, rest) = part.split_once("}}").unwrap_or(("", part));
        html.push_str(match name {
            "title" => title,
            "style" => style,
            "script" => script,
            "data" => data,
            _ => "",
        });
        html.push_str(rest);
    }
    html
}

/// The fields of the script's data that come from `page`, with a column for each field of the bars.
fn script_fields(page: &Page<'_>) -> [(&'static str, Json); 16] {
    // JavaScript's numbers are exact only up to 2^53, which a time in nanoseconds may exceed. So
    // the bars have times relative to `origin`, the first invocation, and `origin` itself is stored
    // as text. A page without bars has no times, so any origin will do.
    let origin = page.bars.iter().map(|bar| bar.invoked).min().unwrap_or(0);
    let column = |cell: &dyn Fn(&Bar) -> Json| page.bars.iter().map(cell).collect::<Json>();
    let mut texts = Texts::default();
    let labels: Vec<u32> = page.bars.iter().map(|bar| texts.intern(&bar.label)).collect();
    let states = state_column(&page.bars, &mut texts);
    [
        ("name", json!(page.name)),
        ("model", json!(page.model)),
        ("total", json!(page.total)),
        ("origin", json!(origin.to_string())),
        ("processes", json!(page.processes)),
        ("keys", json!(page.keys)),
        ("texts", json!(texts.texts)),
        // The fields from `text` to `id` are the columns. `text` and `state` hold indexes into
        // `texts`.
        ("text", json!(labels)),
        ("state", json!(states)),
        ("process", column(&|bar| json!(bar.process))),
        ("key", column(&|bar| json!(bar.key))),
        ("kind", column(&|bar| json!(kind_with_flags(bar)))),
        ("start", column(&|bar| json!(bar.invoked.saturating_sub(origin)))),
        ("took", column(&|bar| json!(duration(bar)))),
        ("id", column(&|bar| json!(bar.id))),
        ("findings", json!(page.findings)),
    ]
}

/// The number of each bar's state in `texts`. The whole column is `None` if no bar has a state.
fn state_column<'a>(bars: &'a [Bar], texts: &mut Texts<'a>) -> Option<Vec<Option<u32>>> {
    if bars.iter().all(|bar| bar.state.is_none()) {
        return None;
    }
    let mut column = Vec::with_capacity(bars.len());
    for bar in bars {
        column.push(bar.state.as_ref().map(|state| texts.intern(state)));
    }
    Some(column)
}

fn kind_with_flags(bar: &Bar) -> u8 {
    let mut kind = bar.kind as u8;
    if bar.failed {
        kind |= FAILED_BIT;
    }
    if bar.completed == NEVER {
        kind |= UNKNOWN_BIT;
    }
    kind
}

/// The time from invocation to completion; -1 if the operation never completed. The difference
/// saturates, because the times of an input may span the whole range of `Time`.
fn duration(bar: &Bar) -> Time {
    if bar.completed == NEVER { -1 } else { bar.completed.saturating_sub(bar.invoked) }
}

/// The distinct labels and states. Many bars have the same text, so they refer to it by number.
#[derive(Default)]
struct Texts<'a> {
    texts: Vec<&'a str>,
    numbers: HashMap<&'a str, u32, foldhash::fast::FixedState>,
}

impl<'a> Texts<'a> {
    /// The index of `text` in `texts`, to which it is added if it is new.
    fn intern(&mut self, text: &'a str) -> u32 {
        *self.numbers.entry(text).or_insert_with(|| {
            self.texts.push(text);
            self.texts.len() as u32 - 1
        })
    }
}

/// JSON text that is safe inside a `<script>` element.
///
/// A value of the history may contain `</script>`, which would end the element, or one of the two
/// Unicode separators that older JavaScript takes for a line break. These characters occur only
/// inside JSON strings, where an escape means the same.
fn escape_for_script(data: &Json) -> String {
    data.to_string()
        .replace('<', "\\u003c")
        .replace('\u{2028}', "\\u2028")
        .replace('\u{2029}', "\\u2029")
}

/// Escapes text for HTML, so that a history's name cannot inject markup. Escaping the braces is
/// only a precaution: `fill_template` does not look for placeholders in inserted text.
fn escape_html(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for letter in text.chars() {
        match letter {
            '<' | '>' | '&' | '"' | '\'' | '{' | '}' => _ = write!(out, "&#{};", u32::from(letter)),
            _ => out.push(letter),
        }
    }
    out
}
