//! Draws the screen of `top`, with as many columns, members and graphs as fit the terminal.
//!
//! A narrow terminal omits the least important columns. On a short terminal, the arrow keys scroll
//! the members. The space below the table shows the busiest clients, who holds watches, and each
//! member's call rate.

use ratatui::Frame;
use ratatui::layout::{Constraint, Layout, Rect};
use ratatui::style::{Color, Modifier, Style};
use ratatui::widgets::{Block, Row, Sparkline, Table};

use super::print;
use crate::busiest;
use crate::software::{self, Software};

/// The gap between columns.
const GAP: u16 = 2;

/// The title and rank of each column. If not all columns fit, the highest rank is dropped first.
/// Rank 0 is never dropped.
pub(super) const HEAD: [(&str, u8); 17] = [
    ("member", 0),
    ("endpoint", 9),
    ("id", 14),
    ("role", 0),
    ("term", 2),
    ("index", 3),
    ("applied", 10),
    ("calls/s", 1),
    ("decided/s", 7),
    ("read", 4),
    ("sync", 5),
    ("peers sent/s", 13),
    ("watchers", 6),
    ("size", 7),
    ("keys", 8),
    ("memory", 11),
    ("processor", 12),
];
/// The column of a member's role.
pub(super) const ROLE: usize = 3;

/// A member's cells.
pub(super) type Cells = [String; HEAD.len()];

/// The number of lines that a table's borders and header take.
const FRAME: u16 = 3;
/// The smallest height of a graph, in lines, including its border.
const GRAPH_HEIGHT_MIN: u16 = 4;
/// The smallest width of a graph, in characters.
const GRAPH_WIDTH_MIN: u16 = 40;
/// The largest height of a graph, in lines.
const GRAPH_LINES: u16 = 16;

/// What is shown: a row for each member, and warnings.
#[derive(Clone, Default)]
pub(super) struct ScreenContent {
    pub(super) rows: Vec<Cells>,
    /// For each row, the calls per second at each poll, oldest first.
    pub(super) calls: Vec<Vec<u64>>,
    pub(super) clients: Vec<busiest::Cells>,
    pub(super) watches: Vec<busiest::WatchCells>,
    pub(super) errors: String,
    /// For each row, the protocol and the release, if the member names them.
    pub(super) software: Vec<Option<Software>>,
}

/// Returns how many members fit into a terminal of `height` lines.
pub(super) fn members_shown(height: u16) -> usize {
    usize::from(height.saturating_sub(FRAME)).max(1)
}

/// Draws the whole screen. `first` is the index of the first visible member.
pub(super) fn draw(frame: &mut Frame<'_>, content: &ScreenContent, first: usize) {
    let area = frame.area();
    let shown = members_shown(area.height).min(content.rows.len());
    let first = first.min(content.rows.len() - shown);
    let lines = (shown as u16 + FRAME).min(area.height);
    let [above, below] =
        Layout::vertical([Constraint::Length(lines), Constraint::Fill(1)]).areas(area);
    frame.render_widget(table(content, first..first + shown, area.width), above);
    let below =
        draw_clients(frame, " busiest clients ", &busiest::COLUMNS, &content.clients, below);
    let below =
        draw_clients(frame, " most watches ", &busiest::WATCH_COLUMNS, &content.watches, below);
    graphs(frame, content, below);
}

/// Draws a table of clients in at most half of `area`, and returns the rest of it.
fn draw_clients<const N: usize>(
    frame: &mut Frame<'_>,
    title: &str,
    head: &[(&str, u8); N],
    rows: &[[String; N]],
    area: Rect,
) -> Rect {
    let count = rows.len().min(usize::from((area.height / 2).saturating_sub(FRAME)));
    let lines = if count == 0 { 0 } else { count as u16 + FRAME };
    let [above, below] =
        Layout::vertical([Constraint::Length(lines), Constraint::Fill(1)]).areas(area);
    let table = fitted(head, &rows[..count], 0..count, area.width, |_| Style::new());
    frame.render_widget(table.block(Block::bordered().title(title)), above);
    below
}

/// Returns the index and width of each column that fits into `width` characters.
fn columns<const N: usize>(
    head: &[(&str, u8); N],
    rows: &[[String; N]],
    width: u16,
) -> Vec<(usize, u16)> {
    let longest = |column: usize| {
        let cells = rows.iter().map(|row| row[column].chars().count());
        cells.max().unwrap_or(0).max(head[column].0.len()) as u16
    };
    let mut columns: Vec<(usize, u16)> = (0..N).map(|column| (column, longest(column))).collect();
    let taken =
        |columns: &[(usize, u16)]| columns.iter().map(|(_, width)| width + GAP).sum::<u16>();
    // The frame takes two characters, and the last column needs no gap.
    let room = width.max(2) - 2 + GAP;
    while taken(&columns) > room {
        let Some(least) =
            columns.iter().map(|(column, _)| head[*column].1).max().filter(|rank| *rank > 0)
        else {
            break;
        };
        columns.retain(|(column, _)| head[*column].1 != least);
    }
    // If the table is still too wide, shorten the names so that the other columns stay visible.
    let over = taken(&columns).saturating_sub(room);
    columns[0].1 = columns[0].1.saturating_sub(over).max(1);
    columns
}

/// Truncates `text` to `length` characters, and marks a truncation with an ellipsis.
fn cut(text: &str, length: u16) -> String {
    let length = usize::from(length);
    match text.chars().count() {
        count if count <= length => text.to_owned(),
        _ => text.chars().take(length.saturating_sub(1)).chain(['…']).collect(),
    }
}

/// A table of some of the rows, with the columns that fit.
fn fitted<const N: usize>(
    head: &[(&str, u8); N],
    rows: &[[String; N]],
    shown: std::ops::Range<usize>,
    width: u16,
    style: impl Fn(&[String; N]) -> Style,
) -> Table<'static> {
    let columns = columns(head, rows, width);
    let shown = rows[shown].iter().map(|row| {
        Row::new(columns.iter().map(|(column, width)| cut(&row[*column], *width))).style(style(row))
    });
    let head = Row::new(columns.iter().map(|(column, width)| cut(head[*column].0, *width)));
    let widths = columns.iter().map(|(_, width)| Constraint::Length(*width));
    Table::new(shown, widths)
        .header(head.style(Style::new().add_modifier(Modifier::BOLD)))
        .column_spacing(GAP)
}

/// Builds the table of members. Its bottom border shows the keys, the scroll position and errors.
fn table(content: &ScreenContent, members: std::ops::Range<usize>, width: u16) -> Table<'_> {
    let coloured = print::colours();
    let style = |row: &Cells| match row[ROLE].as_str() {
        "silent" if coloured => Style::new().fg(Color::Red),
        "leads" if coloured => Style::new().fg(Color::Green),
        _ => Style::new(),
    };
    let mut below = " q ends".to_owned();
    let all = content.rows.len();
    if members.len() < all {
        below += &format!("; ↑↓ {}–{} of {all}", members.start + 1, members.end);
    }
    if !content.errors.is_empty() {
        below += &format!("; {}", content.errors);
    }
    let title = match software::summary(content.software.iter().flatten()) {
        summary if summary.is_empty() => " synod top ".to_owned(),
        summary => format!(" synod top: {summary} "),
    };
    fitted(&HEAD, &content.rows, members, width, style).block(
        Block::bordered().title(title).title_bottom(cut(&below, width.saturating_sub(3)) + " "),
    )
}

/// Graphs of the members' calls, below one another as long as they fit, then side by side.
fn graphs(frame: &mut Frame<'_>, content: &ScreenContent, area: Rect) {
    let count = content.calls.len() as u16;
    let down_max = area.height / GRAPH_HEIGHT_MIN;
    let across_max = area.width / GRAPH_WIDTH_MIN;
    if count == 0 || down_max == 0 || across_max == 0 {
        return;
    }
    let across = count.div_ceil(down_max).min(across_max);
    let down = count.div_ceil(across).min(down_max);
    let lines = (area.height / down).min(GRAPH_LINES);
    let most = content.calls.iter().flatten().copied().max().unwrap_or_default();
    let rows = Layout::vertical(vec![Constraint::Length(lines); down.into()]).split(area);
    let places = rows.iter().flat_map(|row| {
        Layout::horizontal(vec![Constraint::Fill(1); across.into()]).split(*row).to_vec()
    });
    for ((place, calls), row) in places.zip(&content.calls).zip(&content.rows) {
        let inside = usize::from(place.width.saturating_sub(2));
        let title = format!(
            " {}: calls/s, up to {} ",
            row[0],
            calls.iter().max().copied().unwrap_or_default()
        );
        let block = Block::bordered().title(cut(&title, place.width.saturating_sub(2)));
        // Show as many recent polls as fit. All graphs have the same scale, so that they can be
        // compared.
        let latest = &calls[calls.len().saturating_sub(inside)..];
        frame.render_widget(Sparkline::default().data(latest).max(most.max(1)).block(block), place);
    }
}

#[cfg(test)]
mod tests {
    use ratatui::Terminal;
    use ratatui::backend::TestBackend;

    use super::*;

    const CELLS: [&str; HEAD.len()] = [
        "infra1",
        "127.0.0.1:22379",
        "d0dffe5e805f6db1",
        "follows",
        "12",
        "1234567",
        "1234568",
        "12345",
        "12346",
        "12.34 ms",
        "12.35 ms",
        "123.4 kB",
        "10000",
        "131.1 kB",
        "100001",
        "81.2 MB",
        "12.5 %",
    ];

    /// The lines of a terminal of this size, with so many members.
    fn lines(width: u16, height: u16, members: usize, first: usize) -> Vec<String> {
        let rows = (1..=members).map(|n| {
            let mut row = CELLS.map(str::to_owned);
            row[0] = format!("infra{n}");
            row
        });
        let calls = (0..members)
            .map(|n| (0..300).map(|time| time % 7 * (n as u64 + 1)).collect())
            .collect();
        let content = ScreenContent { rows: rows.collect(), calls, ..ScreenContent::default() };
        let mut terminal = Terminal::new(TestBackend::new(width, height)).expect("a terminal");
        terminal.draw(|frame| draw(frame, &content, first)).expect("it draws");
        let cells = terminal.backend().buffer().content();
        cells
            .chunks(width.into())
            .map(|line| line.iter().map(ratatui::buffer::Cell::symbol).collect())
            .collect()
    }

    /// The columns on a terminal of this size; each has its whole head and its whole cells.
    fn heads(width: u16, height: u16) -> Vec<&'static str> {
        let lines = lines(width, height, 3, 0);
        let words = |line: &str| -> Vec<String> {
            let inside = line.trim_matches('│').trim().split("  ");
            inside.map(str::trim).filter(|word| !word.is_empty()).map(str::to_owned).collect()
        };
        let (head, row) = (words(&lines[1]), words(&lines[2]));
        let whole =
            |word: &String| HEAD.iter().position(|(name, _)| name == word).expect("a whole head");
        let places: Vec<usize> = head.iter().map(whole).collect();
        let cells: Vec<&str> = places.iter().map(|place| CELLS[*place]).collect();
        assert_eq!(row, cells, "{width}x{height}");
        places.iter().map(|place| HEAD[*place].0).collect()
    }

    /// A larger terminal shows more columns, and none is cut on a small one.
    #[test]
    fn the_width_is_used() {
        assert_eq!(heads(60, 15), ["member", "role", "term", "index", "calls/s", "read"]);
        let needed = ["member", "role", "term", "index", "calls/s", "read", "sync", "watchers"];
        assert_eq!(heads(80, 24), needed);
        let wide = heads(160, 50);
        assert!(wide.len() >= 14 && needed.iter().all(|name| wide.contains(name)), "{wide:?}");
        assert_eq!(heads(220, 50).len(), HEAD.len());
    }

    /// What is left below the table shows a graph for each member; where there is little, there is
    /// none.
    #[test]
    fn the_height_is_used() {
        let graphs = |width, height| {
            let lines = lines(width, height, 3, 0);
            let used = lines.iter().filter(|line| !line.trim().is_empty()).count();
            (lines.concat().matches("calls/s, up to").count(), used)
        };
        assert_eq!(graphs(60, 9), (0, 6));
        assert_eq!(graphs(60, 15), (2, 14));
        assert_eq!(graphs(80, 24), (3, 24));
        let (count, used) = graphs(160, 50);
        assert!(count == 3 && used >= 45, "{count} {used}");
    }

    /// Members beyond the last line can be reached, and the frame says so.
    #[test]
    fn many_members_scroll() {
        let first = lines(60, 15, 30, 0);
        assert!(
            first[14].contains("↑↓ 1–12 of 30") && first[13].contains("infra12 "),
            "{first:#?}"
        );
        let last = lines(60, 15, 30, 99);
        assert!(last[14].contains("↑↓ 19–30 of 30") && last[13].contains("infra30 "), "{last:#?}");
    }

    /// A long name gives way to the columns that matter, and tiny terminals break nothing.
    #[test]
    fn nothing_breaks() {
        assert_eq!(cut("a-very-long-name", 6), "a-ver…");
        for (width, height) in [(1, 1), (2, 2), (10, 3), (30, 4), (500, 200)] {
            lines(width, height, 3, 0);
            lines(width, height, 0, 0);
        }
    }
}
