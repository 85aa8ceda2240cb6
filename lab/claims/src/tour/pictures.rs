//! Pictures that several stops use.

use synod_chart::{Axis, Chart, Color, page};

/// The size of a chart with named rows and a labelled axis.
pub(super) fn size(rows: usize) -> (f64, f64) {
    (440.0, 34.0 * rows as f64 + 32.0)
}

/// Cards side by side.
pub(super) fn cards(
    cards: impl IntoIterator<Item = String>,
    caption: &str,
    legend: &[(Color, &str)],
) -> String {
    page::figure(&page::grid(400, cards), caption, legend)
}

/// A card with a bar for each name.
pub(super) fn bars<const N: usize>(title: &str, names: [&str; N], values: [f64; N]) -> String {
    let most = values.into_iter().fold(1.0, f64::max);
    let x = Axis::linear(0.0..most * 1.25).round_ticks(4);
    let mut chart = Chart::new(title, size(N), x, Axis::rows(names));
    for (row, value) in values.into_iter().enumerate() {
        let top = row as f64;
        chart.bar(Color::Blue, 0.0..value, top + 0.2..top + 0.8);
        chart.label(
            (value, top + 0.5),
            format!("{:.2}", value.abs()).trim_end_matches('0').trim_end_matches('.'),
        );
    }
    page::card(title, "", &chart)
}

/// A figure with one card of [`bars`].
pub(super) fn bar_figure<const N: usize>(title: &str, names: [&str; N], values: [f64; N]) -> String {
    cards([bars(title, names, values)], "", &[])
}
