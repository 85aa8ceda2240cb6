//! A claim as one self-contained page: nothing loaded from elsewhere, no script, light and dark.

use std::fmt::Write as _;

use super::sheet::Sheet;

const STYLE: &str = "\
:root{color-scheme:light dark;--ground:#f6f7f9;--card:#fff;--ink:#1c2430;--soft:#526072;--line:#d5dbe3;--good:#0b7a75;--bad:#c0392b;--third:#8a5a00;--fill:#dfe9e8}\
@media(prefers-color-scheme:dark){:root{--ground:#10151c;--card:#19202a;--ink:#e8edf3;--soft:#a3b0c0;--line:#324052;--good:#3fd0c4;--bad:#ff7b6e;--third:#f0b756;--fill:#1f3a3c}}\
*{box-sizing:border-box}body{font:16px/1.5 system-ui,sans-serif;margin:0 auto;max-width:76rem;padding:1.5rem 1rem 3rem;color:var(--ink);background:var(--ground)}\
h1{font-size:1.6rem;line-height:1.2;margin:0 0 .4rem}p{max-width:46rem;margin:.5rem 0}.found{font-weight:600}.found b{color:var(--good)}.found.broken b{color:var(--bad)}\
figure{margin:1.2rem 0}figcaption{color:var(--soft);font-size:.9rem;margin-top:.5rem}svg{display:block;width:100%;height:auto}svg text{font:12px system-ui,sans-serif;fill:var(--soft)}\
svg .word{fill:var(--ink)}.cards{display:grid;grid-template-columns:repeat(auto-fill,minmax(min(17rem,100%),1fr));gap:.7rem}.card{background:var(--card);border:1px solid var(--line);border-radius:.5rem;padding:.6rem .8rem}\
.card h2{font-size:.95rem;margin:0}.card p{font-size:.85rem;margin:0 0 .3rem;color:var(--soft)}.panel{background:var(--card);border:1px solid var(--line);border-radius:.5rem;padding:.8rem}\
.good{fill:var(--good)}.bad{fill:var(--bad)}.third{fill:var(--third)}.fill{fill:var(--fill)}.grid{stroke:var(--line);fill:none}.line{fill:none;stroke-width:2;stroke-linejoin:round}\
.s0{stroke:var(--good)}.s1{stroke:var(--third)}.s2{stroke:var(--bad)}.s3{stroke:var(--soft)}.edge{stroke:var(--ink);stroke-dasharray:3 3}\
.k{display:inline-block;width:.8em;height:.8em;margin:0 .3em 0 .9em;vertical-align:-.05em;background:currentColor}.kg{color:var(--good)}.kb{color:var(--bad)}.kt{color:var(--third)}.ks{color:var(--soft)}\
.scroll{overflow-x:auto;margin:1rem 0}.scroll:focus-visible{outline:2px solid var(--good)}table{border-collapse:collapse;font-size:.9rem;font-variant-numeric:tabular-nums}\
caption{text-align:left;color:var(--soft);padding:.3rem 0}th,td{text-align:left;padding:.3rem .8rem .3rem 0;border-bottom:1px solid var(--line);vertical-align:top}th{font-weight:600}\
code{overflow-wrap:anywhere}footer{color:var(--soft);font-size:.9rem;margin-top:1.5rem}";

/// Text as text, markup included.
pub(super) fn escape(text: &str) -> String {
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

/// The page.
pub(super) fn html(sheet: &Sheet) -> String {
    let (class, word, found) = match &sheet.verdict {
        Ok(found) => ("found", "The claim holds:", found),
        Err(why) => ("found broken", "The claim does not hold:", why),
    };
    let mut out = format!(
        "<!doctype html>\n<html lang=\"en\"><head><meta charset=\"utf-8\"><meta name=\"viewport\" content=\"width=device-width,initial-scale=1\">\
         <title>{0}</title><style>{STYLE}</style></head><body><main><h1>{0}</h1><p>{1}</p><p class=\"{class}\"><b>{word}</b> {2}</p>{3}",
        escape(&sheet.title),
        escape(&sheet.claim),
        escape(found),
        sheet.picture
    );
    for (number, table) in sheet.tables.iter().enumerate() {
        let caption = if table.caption.is_empty() { "What was measured" } else { &table.caption };
        let _ = write!(
            out,
            "<div class=\"scroll\" tabindex=\"0\" role=\"region\" aria-labelledby=\"t{number}\"><table><caption id=\"t{number}\">{}</caption><thead><tr>",
            escape(caption)
        );
        for name in &table.head {
            let _ = write!(out, "<th scope=\"col\">{}</th>", escape(name));
        }
        out.push_str("</tr></thead><tbody>");
        for cells in &table.rows {
            out.push_str("<tr>");
            for cell in cells {
                let _ = write!(out, "<td>{}</td>", escape(cell));
            }
            out.push_str("</tr>");
        }
        out.push_str("</tbody></table></div>");
    }
    for note in &sheet.notes {
        let _ = write!(out, "<p>{}</p>", escape(note));
    }
    let _ = writeln!(
        out,
        "</main><footer>Measured by <code>{}</code>; the same command gives the same figures.</footer></body></html>",
        escape(&sheet.command)
    );
    out
}
