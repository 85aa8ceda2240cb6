//! Pictures that several stops use.

use synod_chart::{Axis, Chart, Color, Sequence, group_digits, page};

use super::answer::{Answer, sketched_findings, yes_or_no};

/// The width of a picture in pixels. A phone shows it at this size, and a laptop shows three side
/// by side.
const WIDTH: u32 = 340;

/// The size of a chart with named rows.
pub(super) fn size(rows: usize) -> (f64, f64) {
    (f64::from(WIDTH), 40.0 * rows as f64 + 10.0)
}

/// Cards side by side.
pub(super) fn cards(
    cards: impl IntoIterator<Item = String>,
    caption: &str,
    legend: &[(Color, &str)],
) -> String {
    page::figure(&page::grid(WIDTH, cards), caption, legend)
}

/// A card with a bar for each name. The name and the value stand above the bar.
pub(super) fn bars<const N: usize>(title: &str, names: [&str; N], values: [f64; N]) -> String {
    let most = values.into_iter().fold(f64::MIN_POSITIVE, f64::max);
    let mut chart =
        Chart::new(title, size(N), Axis::linear(0.0..most), Axis::linear(N as f64..0.0));
    for (row, (name, value)) in names.into_iter().zip(values).enumerate() {
        let top = row as f64;
        let digits = if value < 100.0 { 1 } else { 0 };
        let number = group_digits(&format!("{:.digits$}", value.abs()));
        chart.label((0.0, top + 0.2), &format!("{name}: {}", number.trim_end_matches(".0")));
        chart.bar(Color::Blue, 0.0..value, top + 0.45..top + 0.8);
    }
    page::card(title, "", &chart)
}

/// A figure with one card of [`bars`].
pub(super) fn bar_figure<const N: usize>(
    title: &str,
    names: [&str; N],
    values: [f64; N],
) -> String {
    cards([bars(title, names, values)], "", &[])
}

/// The outcome of a run, with the diagram of its messages.
pub(super) struct Drawn<T> {
    pub(super) outcome: T,
    pub(super) diagram: Sequence,
}

/// The answer of a stop that shows a sequence diagram for each run. The caption says what to look
/// at.
pub(super) fn answer_with_diagrams<T, const N: usize>(
    is_yes: bool,
    setups: [&'static str; N],
    runs: &[Drawn<T>; N],
    describe: impl Fn(&T) -> String,
    caption: &str,
) -> Answer {
    let frames =
        setups.iter().zip(runs).map(|(setup, run)| page::frame(setup, "", &run.diagram.svg()));
    let caption = format!(
        "{caption} (Time runs downward. A dot is a sender, an arrowhead a receiver, and a cross a lost \
         message.)"
    );
    Answer {
        reply: yes_or_no(is_yes),
        findings: sketched_findings(
            setups,
            runs,
            |run| describe(&run.outcome),
            |run| run.diagram.text(),
        ),
        sketch_key: "Time runs downward. o sends, < and > receive, x is a lost message.",
        picture: cards(frames, &caption, &[]),
    }
}
