//! Output that the laboratory's commands share: SVG charts and diagrams, a self-contained HTML
//! [`page`], [`markdown`] tables, [`text`] that fits a terminal, and a [`progress`] bar.
//!
//! ```
//! use synod_chart::{Axis, Chart, Color, page};
//!
//! let x = Axis::linear(0.0..10.0).round_ticks(5).title("seconds");
//! let y = Axis::log(1.0..100.0).ticks([(1.0, "1 ms"), (10.0, "10 ms"), (100.0, "100 ms")]);
//! let mut chart = Chart::new("latency over time", (600.0, 300.0), x, y);
//! chart.line(Color::Teal, [(0.0, 2.0), (5.0, 40.0), (10.0, 3.0)]);
//! let figure = page::figure(&page::card("Latency", "", &chart), "", &[(Color::Teal, "median")]);
//! assert!(page::html("A run", &figure, "synod bench put").contains("<svg"));
//! ```

mod axis;
mod canvas;
mod chart;
pub mod markdown;
pub mod page;
pub mod progress;
mod sequence;
pub mod text;
mod tree;

pub use axis::Axis;
pub use chart::{Chart, Color};
pub use sequence::{Delivery, Sequence};
pub use tree::Tree;

/// Escapes text for HTML and SVG, in elements and in attributes.
#[must_use]
pub fn escape(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for letter in text.chars() {
        match letter {
            '&' => out.push_str("&amp;"),
            '<' => out.push_str("&lt;"),
            '>' => out.push_str("&gt;"),
            '"' => out.push_str("&quot;"),
            '\'' => out.push_str("&#39;"),
            letter if letter.is_control() && letter != '\n' => out.push('\u{fffd}'),
            letter => out.push(letter),
        }
    }
    out
}

/// Groups the digits of a leading number that has more than four: `12345/s` becomes `12,345/s`.
#[must_use]
pub fn group_digits(text: &str) -> String {
    let digits = text.bytes().take_while(u8::is_ascii_digit).count();
    let mut out = String::new();
    for (at, letter) in text.chars().enumerate() {
        if digits > 4 && at > 0 && at < digits && (digits - at) % 3 == 0 {
            out.push(',');
        }
        out.push(letter);
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_numbers_are_grouped() {
        assert_eq!(
            ["1234/s", "12345/s", "1234567.5", "-"].map(group_digits),
            ["1234/s", "12,345/s", "1,234,567.5", "-"]
        );
    }
}
