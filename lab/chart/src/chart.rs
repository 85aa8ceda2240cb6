//! A chart: two axes and the marks between them, rendered as SVG.

use std::fmt::Write as _;
use std::ops::Range;

use crate::{Axis, escape};

/// The colors and the styles of marks, light and dark.
pub(crate) const STYLE: &str = include_str!("chart.css");

/// A generous estimate of a character's width, for margins.
const CHAR_WIDTH: f64 = 7.6;

/// The color of a mark. Each has a light and a dark variant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Color {
    /// The main series, or success.
    Teal,
    /// Failure.
    Red,
    /// A further series.
    Amber,
    /// A further series.
    Blue,
    /// A further series.
    Purple,
    /// Context.
    Gray,
}

impl Color {
    /// All colors, for charts with many series.
    pub const ALL: [Color; 6] =
        [Color::Teal, Color::Red, Color::Amber, Color::Blue, Color::Purple, Color::Gray];

    pub(crate) fn class(self) -> &'static str {
        match self {
            Color::Teal => "teal",
            Color::Red => "red",
            Color::Amber => "amber",
            Color::Blue => "blue",
            Color::Purple => "purple",
            Color::Gray => "gray",
        }
    }
}

/// A chart. Positions are in the units of its axes; later marks cover earlier ones. All text is
/// escaped.
#[derive(Clone, Debug)]
pub struct Chart {
    description: String,
    size: (f64, f64),
    x_axis: Axis,
    y_axis: Axis,
    /// The plot area, in pixels.
    columns: Range<f64>,
    rows: Range<f64>,
    marks: String,
}

impl Chart {
    /// An empty chart of `size` pixels. The description is for screen readers.
    #[must_use]
    pub fn new(description: &str, size: (f64, f64), x_axis: Axis, y_axis: Axis) -> Chart {
        let widest = y_axis.ticks.iter().map(|(_, label)| text_width(label)).reduce(f64::max);
        let left = widest.map_or(2.0, |width| width + 10.0);
        let labels = if x_axis.ticks.is_empty() { 2.0 } else { 22.0 };
        let title = if x_axis.title.is_empty() { 0.0 } else { 18.0 };
        let (columns, rows) = (left..size.0 - 2.0, 8.0..size.1 - labels - title);
        let description = escape(description);
        let mut chart =
            Chart { description, size, x_axis, y_axis, columns, rows, marks: String::new() };
        chart.draw_axes();
        chart
    }

    fn x(&self, value: f64) -> f64 {
        self.columns.start + self.x_axis.fraction(value) * (self.columns.end - self.columns.start)
    }

    fn y(&self, value: f64) -> f64 {
        self.rows.end - self.y_axis.fraction(value) * (self.rows.end - self.rows.start)
    }

    fn draw_axes(&mut self) {
        let (Range { start: left, end: right }, Range { start: top, end: bottom }) =
            (self.columns.clone(), self.rows.clone());
        for (value, label) in std::mem::take(&mut self.y_axis.ticks) {
            let y = self.y(value);
            if self.y_axis.has_grid {
                self.path("grid", &format!("M{left:.1} {y:.1}H{right:.1}"));
            }
            self.text("end", left - 8.0, y + 4.0, &label);
        }
        for (value, label) in std::mem::take(&mut self.x_axis.ticks) {
            let x = self.x(value);
            self.path("grid", &format!("M{x:.1} {top:.1}V{:.1}", bottom + 4.0));
            // The outermost labels move inward, or the edge would cut them off.
            let half = text_width(&label) / 2.0;
            self.text("middle", x.max(half).min(self.size.0 - half), bottom + 17.0, &label);
        }
        let title = std::mem::take(&mut self.x_axis.title);
        self.text("middle", f64::midpoint(left, right), self.size.1 - 5.0, &title);
    }

    fn path(&mut self, class: &str, path: &str) {
        let _ = writeln!(self.marks, "<path class=\"{class}\" d=\"{path}\"/>");
    }

    fn text(&mut self, class: &str, x: f64, y: f64, text: &str) {
        if !text.is_empty() {
            let text = escape(text);
            let _ = writeln!(
                self.marks,
                "<text class=\"{class}\" x=\"{x:.1}\" y=\"{y:.1}\">{text}</text>"
            );
        }
    }

    fn polyline(&mut self, kind: &str, color: Color, points: impl IntoIterator<Item = (f64, f64)>) {
        let mut points: Vec<String> =
            points.into_iter().map(|(x, y)| format!("{:.1} {:.1}", self.x(x), self.y(y))).collect();
        points.dedup();
        if !points.is_empty() {
            self.path(&format!("{kind} {}", color.class()), &format!("M{}", points.join("L")));
        }
    }

    /// A line through points.
    pub fn line(&mut self, color: Color, points: impl IntoIterator<Item = (f64, f64)>) {
        self.polyline("line", color, points);
    }

    /// A dashed line, for a reference value.
    pub fn dashed(&mut self, points: impl IntoIterator<Item = (f64, f64)>) {
        self.polyline("dashed", Color::Gray, points);
    }

    /// A horizontal arrow.
    pub fn arrow(&mut self, color: Color, from: f64, to: f64, y: f64) {
        let (from, to, y) = (self.x(from), self.x(to), self.y(y));
        let back = if to > from { -5 } else { 5 };
        let path = format!("M{from:.1} {y:.1}H{to:.1}m{back} -4L{to:.1} {y:.1}l{back} 4");
        self.path(&format!("line {}", color.class()), &path);
    }

    /// Rectangles of one color and opacity, each given as its x and y ranges. An empty one is
    /// skipped; any other is at least a pixel wide and high, so that a single failure among many
    /// successes is visible.
    pub fn bars(
        &mut self,
        color: Color,
        opacity: f64,
        bars: impl IntoIterator<Item = (Range<f64>, Range<f64>)>,
    ) {
        let mut path = String::new();
        for (x, y) in bars.into_iter().filter(|(x, y)| x.start != x.end && y.start != y.end) {
            let (x, y) = ([self.x(x.start), self.x(x.end)], [self.y(y.start), self.y(y.end)]);
            let (left, bottom) = (x[0].min(x[1]), y[0].max(y[1]));
            let (right, top) = (x[0].max(x[1]).max(left + 1.0), y[0].min(y[1]).min(bottom - 1.0));
            let _ = write!(path, "M{left:.1} {bottom:.1}V{top:.1}H{right:.1}V{bottom:.1}z");
        }
        if !path.is_empty() {
            let class = color.class();
            let _ = writeln!(
                self.marks,
                "<path class=\"bar {class}\" opacity=\"{opacity:.2}\" d=\"{path}\"/>"
            );
        }
    }

    /// One opaque rectangle.
    pub fn bar(&mut self, color: Color, x: Range<f64>, y: Range<f64>) {
        self.bars(color, 1.0, [(x, y)]);
    }

    /// A pale band across the whole width.
    pub fn band(&mut self, color: Color, y: Range<f64>) {
        self.bars(color, 0.14, [(self.x_axis.range.clone(), y)]);
    }

    /// A point, with a label that may be empty.
    pub fn point(&mut self, color: Color, (x, y): (f64, f64), label: &str) {
        let (x, y, class) = (self.x(x), self.y(y), color.class());
        let _ = writeln!(
            self.marks,
            "<circle class=\"bar {class}\" cx=\"{x:.1}\" cy=\"{y:.1}\" r=\"3.5\"/>"
        );
        self.label_at(x, if y + 20.0 > self.rows.end { y - 9.0 } else { y + 17.0 }, label);
    }

    /// Text to the right of a position, or to its left where there is no room.
    pub fn label(&mut self, (x, y): (f64, f64), label: &str) {
        self.label_at(self.x(x), self.y(y) + 4.0, label);
    }

    fn label_at(&mut self, x: f64, y: f64, label: &str) {
        if x + 6.0 + text_width(label) > self.size.0 && x > self.size.0 / 2.0 {
            self.text("label end", x - 6.0, y, label);
        } else {
            self.text("label", x + 6.0, y, label);
        }
    }

    /// The chart as an element of a [`page`](crate::page), which supplies the styles.
    #[must_use]
    pub fn svg(&self) -> String {
        let Chart { description, size: (width, height), marks, .. } = self;
        format!(
            "<svg viewBox=\"0 0 {width} {height}\" role=\"img\" aria-label=\"{description}\">{marks}</svg>"
        )
    }

    /// The chart as an SVG file, with its description as the heading and a legend on the right.
    #[must_use]
    pub fn document(&self, legend: &[(Color, &str)]) -> String {
        let Chart { description, size, marks, .. } = self;
        let legend_width =
            legend.iter().map(|(_, name)| text_width(name) + 40.0).fold(0.0, f64::max);
        let (width, height) = ((size.0 + legend_width + 32.0).ceil(), size.1 + 48.0);
        let mut out = format!(
            "<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"0 0 {width} {height}\" role=\"img\">\n\
             <title>{description}</title>\n<style>{STYLE}</style>\n\
             <rect class=\"paper\" width=\"{width}\" height=\"{height}\" rx=\"8\"/>\n\
             <text class=\"heading\" x=\"16\" y=\"26\">{description}</text>\n\
             <g transform=\"translate(16 40)\">\n{marks}"
        );
        for (row, (color, name)) in legend.iter().enumerate() {
            let (x, y) = (size.0 + 16.0, 16 + 20 * row);
            let _ = write!(out, "<path class=\"line {}\" d=\"M{x} {y}h16\"/>", color.class());
            let _ =
                writeln!(out, "<text x=\"{}\" y=\"{}\">{}</text>", x + 22.0, y + 4, escape(name));
        }
        out + "</g>\n</svg>\n"
    }
}

fn text_width(text: &str) -> f64 {
    text.chars().count() as f64 * CHAR_WIDTH
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The plot area is 100 by 100 pixels, with its origin at (2, 108).
    fn chart() -> Chart {
        Chart::new("<a>", (104.0, 110.0), Axis::linear(0.0..10.0), Axis::log(1.0..100.0))
    }

    #[test]
    fn marks_are_placed_by_the_axes() {
        let mut chart = chart();
        chart.line(Color::Teal, [(0.0, 1.0), (5.0, 10.0), (99.0, f64::INFINITY)]);
        assert!(chart.svg().contains("M2.0 108.0L52.0 58.0L102.0 8.0"), "{}", chart.svg());
    }

    #[test]
    fn a_tiny_bar_is_visible_and_an_empty_one_is_not() {
        let mut chart = chart();
        chart.bar(Color::Red, 5.0..5.0, 1.0..100.0);
        assert!(!chart.svg().contains("<path"));
        chart.bar(Color::Red, 5.0..5.000_001, 1.0..100.0);
        assert!(chart.svg().contains("M52.0 108.0V8.0H53.0"), "{}", chart.svg());
    }

    #[test]
    fn all_text_is_escaped() {
        let axis = Axis::rows(["<a>"]).title("<a>");
        let mut chart = Chart::new("<a>", (300.0, 100.0), axis.clone(), axis);
        chart.point(Color::Teal, (0.5, 0.5), "<a>");
        let file = chart.document(&[(Color::Teal, "<a>")]);
        assert_eq!((file.matches("<a>").count(), file.matches("&lt;a&gt;").count()), (0, 7));
    }
}
