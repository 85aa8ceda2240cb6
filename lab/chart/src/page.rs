//! A self-contained HTML page, light and dark. It has no scripts and no external resources, so that
//! it can be mailed and archived.
//!
//! Parameters named `body` or `items` are HTML. All other text is escaped.

use std::fmt::Write as _;

use crate::{Chart, Color, chart, escape};

/// The page. Its footer names the command that measured the results.
#[must_use]
pub fn html(title: &str, body: &str, command: &str) -> String {
    format!(
        "<!doctype html>\n<html lang=\"en\"><head><meta charset=\"utf-8\">\
         <meta name=\"viewport\" content=\"width=device-width,initial-scale=1\">\
         <title>{}</title><style>{}{}</style></head>\
         <body><main>{body}</main><footer>Measured by <code>{}</code></footer></body></html>\n",
        escape(title),
        chart::STYLE,
        include_str!("page.css"),
        escape(command)
    )
}

/// A chart in a frame, with a heading and a subtitle that may be empty.
#[must_use]
pub fn card(heading: &str, subtitle: &str, chart: &Chart) -> String {
    frame(heading, subtitle, &chart.svg())
}

/// Any picture in the frame of a [`card`].
#[must_use]
pub fn frame(heading: &str, subtitle: &str, body: &str) -> String {
    format!(
        "<div class=\"card\"><h2>{}</h2><p>{}</p>{body}</div>",
        escape(heading),
        escape(subtitle)
    )
}

/// Cards or figures in as many columns of at least `width` pixels as fit.
#[must_use]
pub fn grid(width: u32, items: impl IntoIterator<Item = String>) -> String {
    format!(
        "<div class=\"cards\" style=\"--width:{width}px\">{}</div>",
        items.into_iter().collect::<String>()
    )
}

/// A card or a grid, with a legend and a caption below it.
#[must_use]
pub fn figure(body: &str, caption: &str, legend: &[(Color, &str)]) -> String {
    let mut out = format!("<figure>{body}<figcaption>");
    for (color, name) in legend {
        let _ = write!(
            out,
            "<span class=\"key\"><i class=\"{}\"></i>{}</span> ",
            color.class(),
            escape(name)
        );
    }
    if !legend.is_empty() && !caption.is_empty() {
        out += "<br>";
    }
    out + &escape(caption) + "</figcaption></figure>"
}

/// A row of key figures: each has a value, a name, and a color if it is to stand out.
#[must_use]
pub fn tiles<'a>(tiles: impl IntoIterator<Item = (String, &'a str, Option<Color>)>) -> String {
    let mut out = String::from("<div class=\"tiles\">");
    for (value, name, color) in tiles {
        let (class, value, name) = (color.map_or("", Color::class), escape(&value), escape(name));
        let _ = write!(out, "<div class=\"tile {class}\"><b>{value}</b><span>{name}</span></div>");
    }
    out + "</div>"
}

/// A table that scrolls sideways on a narrow screen.
#[must_use]
pub fn table(caption: &str, head: &[String], rows: &[Vec<String>]) -> String {
    let mut out = format!(
        "<div class=\"scroll\" tabindex=\"0\" role=\"region\" aria-label=\"{0}\"><table><caption>{0}</caption><thead><tr>",
        escape(caption)
    );
    out.extend(head.iter().map(|name| format!("<th scope=\"col\">{}</th>", escape(name))));
    out.push_str("</tr></thead><tbody>");
    for cells in rows {
        out.push_str("<tr>");
        out.extend(cells.iter().map(|cell| format!("<td>{}</td>", escape(cell))));
        out.push_str("</tr>");
    }
    out + "</tbody></table></div>"
}
