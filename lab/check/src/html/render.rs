//! The data that the page draws, for any model, and the template that it is inserted into.

use std::fmt::Write as _;

use hashbrown::HashMap;
use serde_json::{Value as Json, json};

use super::OPERATIONS_SHOWN_MAX;
use crate::history::{NEVER, Time};

/// What a page shows.
pub(crate) struct Page<'a> {
    pub(crate) name: &'a str,
    /// The verdict in a few words, for the title.
    pub(crate) verdict: &'a str,
    pub(crate) model: &'a str,
    /// How many operations the history has, on the page or not.
    pub(crate) total: usize,
    pub(crate) processes: Vec<String>,
    pub(crate) keys: Vec<String>,
    pub(crate) bars: Vec<Bar>,
    pub(crate) findings: Vec<Json>,
}

/// One operation on the page.
pub(crate) struct Bar {
    pub(crate) process: u32,
    pub(crate) key: u32,
    pub(crate) kind: BarKind,
    pub(crate) failed: bool,
    pub(crate) label: String,
    /// The state after it, in the order that was found.
    pub(crate) state: Option<String>,
    pub(crate) invoked: Time,
    pub(crate) completed: Time,
    pub(crate) id: u64,
}

/// The colour of a bar.
#[derive(Clone, Copy)]
pub(crate) enum BarKind {
    Read,
    Write,
    CompareAndSet,
    Other,
}

/// The operations on the page, as positions in the history, and back.
pub(crate) struct ShownOperations {
    positions: Vec<u32>,
    place: HashMap<u32, u32, foldhash::fast::FixedState>,
}

impl ShownOperations {
    /// All of `total` operations, or the cited ones and a window around the first of them.
    pub(crate) fn new(total: usize, cited: &[u32]) -> ShownOperations {
        let count = total.min(OPERATIONS_SHOWN_MAX);
        let first = cited.first().map_or(0, |&i| i as usize);
        let from = first.saturating_sub(count / 2).min(total - count);
        let mut positions: Vec<u32> =
            (from as u32..(from + count) as u32).chain(cited.iter().copied()).collect();
        positions.sort_unstable();
        positions.dedup();
        let place = positions
            .iter()
            .enumerate()
            .map(|(place, &position)| (position, place as u32))
            .collect();
        ShownOperations { positions, place }
    }

    pub(crate) fn positions(&self) -> impl Iterator<Item = u32> + '_ {
        self.positions.iter().copied()
    }

    pub(crate) fn has(&self, position: u32) -> bool {
        self.place.contains_key(&position)
    }

    pub(crate) fn places(&self, positions: &[u32]) -> Vec<u32> {
        positions.iter().filter_map(|position| self.place.get(position).copied()).collect()
    }

    /// An order is shown only if all of it is on the page.
    pub(crate) fn order(&self, positions: &[u32]) -> Option<Vec<u32>> {
        Some(self.places(positions))
            .filter(|order| order.len() == positions.len() && !order.is_empty())
    }
}

/// The page as HTML. `data` is an object with further fields for the script.
pub(crate) fn render(page: &Page<'_>, mut data: Json) -> String {
    for (field, value) in columns(page) {
        data[field] = value;
    }
    // A value may hold anything, also "</script>"; in JSON text "<" may be written as an escape
    // everywhere.
    let data = data
        .to_string()
        .replace('<', "\\u003c")
        .replace('\u{2028}', "\\u2028")
        .replace('\u{2029}', "\\u2029");
    let title = escape(&format!("{}: {}", page.name, page.verdict));
    let template = include_str!("page.html");
    let mut out = String::with_capacity(template.len() + data.len() + 64 * 1024);
    let mut parts = template.split("{{");
    out.extend(parts.next());
    for part in parts {
        let (name, rest) = part.split_once("}}").unwrap_or(("", part));
        out.push_str(match name {
            "title" => &title,
            "style" => include_str!("page.css"),
            "script" => include_str!("page.js"),
            "data" => &data,
            _ => "",
        });
        out.push_str(rest);
    }
    out
}

fn columns(page: &Page<'_>) -> [(&'static str, Json); 16] {
    let origin = page.bars.iter().map(|bar| bar.invoked).min().unwrap_or(0);
    let column = |cell: &dyn Fn(&Bar) -> Json| page.bars.iter().map(cell).collect::<Json>();
    let mut texts = Texts::default();
    let labels: Vec<u32> = page.bars.iter().map(|bar| texts.number(&bar.label)).collect();
    let states: Option<Vec<Option<u32>>> = (page.bars.iter().any(|bar| bar.state.is_some()))
        .then(|| page.bars.iter().map(|bar| Some(texts.number(bar.state.as_ref()?))).collect());
    // 4 more if it failed, 8 more if its outcome is unknown.
    let kind = |bar: &Bar| {
        bar.kind as u8 + 4 * u8::from(bar.failed) + 8 * u8::from(bar.completed == NEVER)
    };
    let took = |bar: &Bar| {
        if bar.completed == NEVER { -1 } else { bar.completed.saturating_sub(bar.invoked) }
    };
    [
        ("name", json!(page.name)),
        ("model", json!(page.model)),
        ("total", json!(page.total)),
        ("origin", json!(origin.to_string())),
        ("processes", json!(page.processes)),
        ("keys", json!(page.keys)),
        ("texts", json!(texts.texts)),
        ("text", json!(labels)),
        ("state", json!(states)),
        ("process", column(&|bar| json!(bar.process))),
        ("key", column(&|bar| json!(bar.key))),
        ("kind", column(&|bar| json!(kind(bar)))),
        ("start", column(&|bar| json!(bar.invoked.saturating_sub(origin)))),
        ("took", column(&|bar| json!(took(bar)))),
        ("id", column(&|bar| json!(bar.id))),
        ("findings", json!(page.findings)),
    ]
}

/// Interned texts.
#[derive(Default)]
struct Texts<'a> {
    texts: Vec<&'a str>,
    numbers: HashMap<&'a str, u32, foldhash::fast::FixedState>,
}

impl<'a> Texts<'a> {
    fn number(&mut self, text: &'a str) -> u32 {
        *self.numbers.entry(text).or_insert_with(|| {
            self.texts.push(text);
            self.texts.len() as u32 - 1
        })
    }
}

fn escape(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for letter in text.chars() {
        match letter {
            '<' | '>' | '&' | '"' | '\'' | '{' | '}' => _ = write!(out, "&#{};", u32::from(letter)),
            _ => out.push(letter),
        }
    }
    out
}
