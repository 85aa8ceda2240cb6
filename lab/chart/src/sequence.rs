//! A sequence diagram: a vertical line for each participant, and an arrow for each message. Time
//! runs downward.
//!
//! The same diagram is rendered as SVG for a page, and as text for a terminal.

use crate::Color;
use crate::canvas::{Canvas, LINE_HEIGHT, WIDTH, text_width};
use crate::text;

/// A label is broken into lines of this many characters, which fit the width of the picture.
const LABEL_COLUMNS: usize = 45;

/// The distance between two participants in a terminal.
const TEXT_SPACING: usize = 5;

/// What became of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Delivery {
    /// It reached its receiver.
    Arrived,
    /// The network lost it.
    Lost,
}

#[derive(Clone, Debug)]
enum Mark {
    /// One message, sent to each of the receivers.
    Arrow { receivers: Vec<(usize, Delivery)> },
    /// An event at the participant.
    Note,
}

#[derive(Clone, Debug)]
struct Row {
    /// The sender of an arrow, or the subject of a note.
    participant: usize,
    mark: Mark,
    color: Color,
    label: String,
}

/// A sequence diagram. A participant is identified by its position, from 0. All text is escaped.
#[derive(Clone, Debug)]
pub struct Sequence {
    participants: Vec<String>,
    rows: Vec<Row>,
}

impl Sequence {
    /// An empty diagram. A name should have at most four characters, to fit a terminal.
    #[must_use]
    pub fn new(participants: impl IntoIterator<Item = String>) -> Sequence {
        Sequence { participants: participants.into_iter().collect(), rows: Vec::new() }
    }

    /// Adds a message. If the sender has just sent the same message to another receiver, both share
    /// one row.
    pub fn message(
        &mut self,
        from: usize,
        to: usize,
        delivery: Delivery,
        color: Color,
        label: &str,
    ) {
        assert!(from.max(to) < self.participants.len(), "a message is between participants");
        if let Some(row) = self.rows.last_mut()
            && (row.participant, row.color, row.label.as_str()) == (from, color, label)
            && let Mark::Arrow { receivers } = &mut row.mark
            && receivers.iter().all(|(receiver, _)| *receiver != to)
        {
            receivers.push((to, delivery));
            return;
        }
        let mark = Mark::Arrow { receivers: vec![(to, delivery)] };
        self.rows.push(Row { participant: from, mark, color, label: label.to_owned() });
    }

    /// Adds an event at one participant. The label should name that participant.
    pub fn note(&mut self, participant: usize, color: Color, label: &str) {
        assert!(participant < self.participants.len(), "a note is about a participant");
        self.rows.push(Row { participant, mark: Mark::Note, color, label: label.to_owned() });
    }

    /// The diagram for a terminal: `o` sends, an arrowhead receives, `x` is a lost message, and `*`
    /// an event.
    #[must_use]
    pub fn text(&self) -> String {
        let names: String =
            self.participants.iter().map(|name| format!("{name:TEXT_SPACING$}")).collect();
        let mut out = format!("{}\n", names.trim_end());
        for row in &self.rows {
            out += &format!("{}  {}\n", self.row_as_text(row), row.label);
        }
        out
    }

    fn row_as_text(&self, row: &Row) -> String {
        let mut cells = vec![' '; self.participants.len().saturating_sub(1) * TEXT_SPACING + 1];
        for cell in cells.iter_mut().step_by(TEXT_SPACING) {
            *cell = '|';
        }
        let origin = row.participant * TEXT_SPACING;
        let Mark::Arrow { receivers } = &row.mark else {
            cells[origin] = '*';
            return cells.into_iter().collect();
        };
        for (receiver, _) in receivers {
            let end = receiver * TEXT_SPACING;
            cells[origin.min(end)..=origin.max(end)].fill('-');
        }
        for (receiver, delivery) in receivers {
            cells[receiver * TEXT_SPACING] = match delivery {
                Delivery::Lost => 'x',
                Delivery::Arrived if *receiver > row.participant => '>',
                Delivery::Arrived => '<',
            };
        }
        cells[origin] = 'o';
        cells.into_iter().collect()
    }

    /// The diagram as an element of a [`page`](crate::page), which supplies the styles.
    #[must_use]
    pub fn svg(&self) -> String {
        const HEADER_HEIGHT: f64 = 22.0;
        let mut rows = Canvas::default();
        let mut y = HEADER_HEIGHT + 4.0;
        for row in &self.rows {
            y = self.draw_row(&mut rows, row, y);
        }
        let mut canvas = Canvas::default();
        for (participant, name) in self.participants.iter().enumerate() {
            let x = self.x(participant);
            canvas.text("heading", x, 15.0, name);
            canvas.path("lifeline", &format!("M{x:.1} {HEADER_HEIGHT}V{y:.1}"));
        }
        canvas.cover_with(&rows);
        let description: Vec<String> = self.rows.iter().map(|row| self.describe(row)).collect();
        canvas.svg(&description.join(". "), y + 2.0)
    }

    fn x(&self, participant: usize) -> f64 {
        const MARGIN: f64 = 36.0;
        let gaps = self.participants.len().max(2) - 1;
        MARGIN + participant as f64 * (WIDTH - 2.0 * MARGIN) / gaps as f64
    }

    /// Draws a row below `top`, and returns the top of the next row.
    fn draw_row(&self, canvas: &mut Canvas, row: &Row, top: f64) -> f64 {
        let lines = text::lines(&row.label, LABEL_COLUMNS);
        let width = lines.iter().map(|line| text_width(line)).fold(0.0, f64::max) + 12.0;
        // A label near the edge moves inward, or the edge would cut it off.
        let inside = |x: f64| x.max(width / 2.0 + 1.0).min(WIDTH - width / 2.0 - 1.0);
        let origin = self.x(row.participant);
        let color = row.color.class();
        let Mark::Arrow { receivers } = &row.mark else {
            return top + 6.0 + canvas.text_box(color, inside(origin), top + 2.0, width, &lines);
        };

        let ends = || receivers.iter().map(|(receiver, _)| self.x(*receiver));
        let left = ends().fold(origin, f64::min);
        let right = ends().fold(origin, f64::max);
        let mut y = top - 2.0;
        for line in &lines {
            y += LINE_HEIGHT;
            canvas.text("label", inside(f64::midpoint(left, right)), y, line);
        }
        y += 9.0;
        let mut path = format!("M{left:.1} {y:.1}H{right:.1}");
        for (receiver, delivery) in receivers {
            let x = self.x(*receiver);
            let back = if x > origin { -8 } else { 8 };
            path += &match delivery {
                Delivery::Arrived => format!("M{x:.1} {y:.1}m{back} -4L{x:.1} {y:.1}l{back} 4"),
                Delivery::Lost => format!("M{x:.1} {y:.1}m-5 -5l10 10m0 -10l-10 10"),
            };
        }
        canvas.path(&format!("line {color}"), &path);
        let dot = format!("M{:.1} {y:.1}a4 4 0 1 0 8 0a4 4 0 1 0 -8 0", origin - 4.0);
        canvas.path(&format!("bar {color}"), &dot);
        y + 8.0
    }

    fn describe(&self, row: &Row) -> String {
        let Mark::Arrow { receivers } = &row.mark else { return row.label.clone() };
        let name = |(receiver, delivery): &(usize, Delivery)| match delivery {
            Delivery::Arrived => self.participants[*receiver].clone(),
            Delivery::Lost => format!("{} (lost)", self.participants[*receiver]),
        };
        let receivers: Vec<String> = receivers.iter().map(name).collect();
        format!(
            "{} to {}: {}",
            self.participants[row.participant],
            receivers.join(" and "),
            row.label
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn diagram() -> Sequence {
        let mut diagram = Sequence::new(["a", "b", "c"].map(String::from));
        diagram.message(1, 0, Delivery::Arrived, Color::Blue, "<ask>");
        diagram.message(1, 2, Delivery::Lost, Color::Blue, "<ask>");
        diagram.message(1, 2, Delivery::Arrived, Color::Blue, "<ask>");
        diagram.note(2, Color::Teal, "c decides");
        diagram
    }

    #[test]
    fn a_broadcast_takes_one_row_and_a_repetition_takes_another() {
        let expected =
            "a    b    c\n<----o----x  <ask>\n|    o---->  <ask>\n|    |    *  c decides\n";
        assert_eq!(diagram().text(), expected);
    }

    #[test]
    fn the_picture_is_escaped_and_described_in_words() {
        let svg = diagram().svg();
        assert!(
            svg.contains("b to a and c (lost): &lt;ask&gt;. b to c: &lt;ask&gt;. c decides"),
            "{svg}"
        );
        assert!(!svg.contains("<ask>"));
    }
}
