//! The drawing surface of diagrams. It has the width of a phone's screen, so that text keeps its
//! size there.

use std::fmt::Write as _;

use crate::escape;

/// The width of a diagram, in pixels.
pub(crate) const WIDTH: f64 = 330.0;

/// The distance between lines of text.
pub(crate) const LINE_HEIGHT: f64 = 15.0;

/// An estimate of a character's average width, which is enough for the widest common fonts.
const CHAR_WIDTH: f64 = 6.8;

/// An estimate of the width of a line of text.
pub(crate) fn text_width(text: &str) -> f64 {
    text.chars().count() as f64 * CHAR_WIDTH
}

/// The elements of an SVG picture. Later elements cover earlier ones.
#[derive(Default)]
pub(crate) struct Canvas {
    elements: String,
}

impl Canvas {
    pub(crate) fn path(&mut self, class: &str, path: &str) {
        let _ = writeln!(self.elements, "<path class=\"{class}\" d=\"{path}\"/>");
    }

    /// A line of text whose middle is at `x`.
    pub(crate) fn text(&mut self, class: &str, x: f64, y: f64, text: &str) {
        let text = escape(text);
        let _ = writeln!(
            self.elements,
            "<text class=\"middle {class}\" x=\"{x:.1}\" y=\"{y:.1}\">{text}</text>"
        );
    }

    /// A tinted box with lines of text, whose middle is at `x`. Returns its height.
    pub(crate) fn text_box(
        &mut self,
        class: &str,
        x: f64,
        top: f64,
        width: f64,
        lines: &[String],
    ) -> f64 {
        let height = lines.len() as f64 * LINE_HEIGHT + 6.0;
        let left = x - width / 2.0;
        let _ = writeln!(
            self.elements,
            "<rect class=\"box {class}\" x=\"{left:.1}\" y=\"{top:.1}\" width=\"{width:.1}\" height=\"{height}\" rx=\"4\"/>"
        );
        for (number, line) in (1..).zip(lines) {
            self.text("ink", x, top + f64::from(number) * LINE_HEIGHT - 0.5, line);
        }
        height
    }

    /// Draws another canvas over this one.
    pub(crate) fn cover_with(&mut self, other: &Canvas) {
        self.elements += &other.elements;
    }

    /// The picture as an element of a page. The description is for screen readers.
    pub(crate) fn svg(&self, description: &str, height: f64) -> String {
        format!(
            "<svg viewBox=\"0 0 {WIDTH} {height:.0}\" role=\"img\" aria-label=\"{}\">{}</svg>",
            escape(description),
            self.elements
        )
    }
}
