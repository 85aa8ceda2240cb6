//! Renders results as a self-contained HTML page: figures, a timeline, and latencies by percentile.
//!
//! It has no scripts and no external resources, so that it can be mailed and archived.

use std::fmt::Write as _;
use std::ops::Range;
use std::time::Duration;

use crate::measure::Meter;
use crate::timeline::{Slice, Timeline};
use crate::units::short;

/// A run's section of the page.
pub struct Chapter<'a> {
    /// What was run.
    pub title: &'a str,
    /// Its parameters in one line.
    pub about: String,
    /// Figures with their names.
    pub tiles: Vec<(String, &'a str)>,
    /// The unit of counting: requests or events.
    pub things: &'a str,
    /// The latencies and errors.
    pub meter: &'a Meter,
    /// The results over time.
    pub timeline: &'a Timeline,
    /// The duration.
    pub elapsed: Duration,
    /// The requested rate of an open loop.
    pub wanted: Option<f64>,
    /// All results as text.
    pub text: String,
}

const STYLE: &str = "\
:root{color-scheme:light dark;--ground:#f6f7f9;--card:#fff;--ink:#1c2430;--soft:#5d6b7e;--line:#dde2e9;--main:#0b7a75;--tail:#d1495b;--bad:#c62828}\
@media(prefers-color-scheme:dark){:root{--ground:#10151c;--card:#19202a;--ink:#e8edf3;--soft:#93a1b3;--line:#2c3644;--main:#3fd0c4;--tail:#ff8fa0;--bad:#ff6b6b}}\
*{box-sizing:border-box}body{font:15px/1.5 system-ui,sans-serif;margin:0 auto;max-width:76rem;padding:2rem 1.25rem;color:var(--ink);background:var(--ground)}\
h1{font-size:1.7rem;line-height:1.2;margin:0}section{margin-bottom:3rem}.about{color:var(--soft);margin:.3rem 0 1.2rem}\
.tiles{display:flex;flex-wrap:wrap;gap:.75rem;margin-bottom:.75rem}.tile{flex:1 1 8rem;background:var(--card);border:1px solid var(--line);border-radius:.6rem;padding:.7rem 1rem}\
.tile b{display:block;font-size:1.45rem;line-height:1.3;font-variant-numeric:tabular-nums;white-space:nowrap}.tile span{color:var(--soft);font-size:.85rem}\
.tile.bad b{color:var(--bad)}.plots{display:grid;grid-template-columns:1fr 1fr;gap:.75rem}@media(max-width:52rem){.plots{grid-template-columns:1fr}}\
figure{margin:0;background:var(--card);border:1px solid var(--line);border-radius:.6rem;padding:.9rem 1rem .5rem}figure.wide{grid-column:1/-1}\
figcaption{font-weight:600}figcaption span{font-weight:400;color:var(--soft);margin-left:.6rem}svg{display:block;width:100%;height:auto}\
svg text{font:12px system-ui,sans-serif;fill:var(--soft)}svg .word{fill:var(--ink);font-weight:600;paint-order:stroke;stroke:var(--card);stroke-width:4px;stroke-linejoin:round}.over{color:var(--main);font-weight:600;margin:0}.grid{stroke:var(--line)}\
.main{stroke:var(--main)}.tail{stroke:var(--tail)}.curve{fill:none;stroke-width:2;stroke-linejoin:round}.wanted{stroke:var(--soft);stroke-dasharray:6 4;fill:none}\
.heat{fill:var(--main)}.area{fill:var(--main);opacity:.14}.bad-bar{fill:var(--bad)}.dot{fill:var(--main)}\
.key{display:inline-block;width:1.1em;height:.2em;vertical-align:middle;margin-right:.35em;background:currentColor}\
pre{background:var(--card);border:1px solid var(--line);border-radius:.6rem;padding:.9rem 1rem;overflow:auto;font-size:13px}footer{color:var(--soft);font-size:.85rem}code{overflow-wrap:anywhere}";

/// The page; `command` is the command line.
#[must_use]
pub fn page(chapters: &[Chapter<'_>], command: &str) -> String {
    let mut body = String::new();
    for chapter in chapters {
        let _ = write!(
            body,
            "<section><p class=\"over\">synod bench</p><h1>{}</h1><p class=\"about\">{}</p><div class=\"tiles\">",
            escape(chapter.title),
            escape(&chapter.about)
        );
        for (figure, name) in &chapter.tiles {
            let class = if matches!(*name, "failed" | "dropped") { "tile bad" } else { "tile" };
            let _ = write!(
                body,
                "<div class=\"{class}\"><b>{}</b><span>{}</span></div>",
                escape(&micro(&grouped(figure))),
                escape(name)
            );
        }
        body.push_str("</div>");
        if chapter.meter.succeeded() + chapter.meter.failed() > 0 {
            let _ = write!(
                body,
                "<div class=\"plots\">{}{}{}</div>",
                heat(chapter),
                rates(chapter),
                rarity(chapter)
            );
        }
        let _ = write!(body, "<pre>{}</pre></section>", escape(&micro(&chapter.text)));
    }
    let title: Vec<&str> = chapters.iter().map(|chapter| chapter.title).collect();
    format!(
        "<!doctype html><html lang=\"en\"><meta charset=\"utf-8\"><meta name=\"viewport\" content=\"width=device-width\">\
         <title>synod bench: {}</title><style>{STYLE}</style>{body}<footer>Measured by <code>{}</code></footer></html>\n",
        escape(&title.join(", ")),
        escape(command)
    )
}

fn escape(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace('"', "&quot;")
}

/// Groups the digits of numbers with more than four of them.
fn grouped(figure: &str) -> String {
    let digits = figure.bytes().take_while(u8::is_ascii_digit).count();
    let mut out = String::new();
    for (at, letter) in figure.chars().enumerate() {
        if digits > 4 && at > 0 && at < digits && (digits - at) % 3 == 0 {
            out.push(',');
        }
        out.push(letter);
    }
    out
}

/// Replaces the ASCII unit `us`, used on terminals, by `µs`.
fn micro(text: &str) -> String {
    text.replace(" us", " µs")
}

/// A plot with axes; positions are in units of the data.
struct Plot {
    out: String,
    width: f64,
    height: f64,
    across: Range<f64>,
    up: Range<f64>,
}

const LEFT: f64 = 62.0;
const RIGHT: f64 = 14.0;
const TOP: f64 = 14.0;
const BOTTOM: f64 = 40.0;

impl Plot {
    fn new(width: f64, height: f64, across: Range<f64>, up: Range<f64>, name: &str) -> Plot {
        let out =
            format!("<svg viewBox=\"0 0 {width} {height}\" role=\"img\" aria-label=\"{}\">", escape(name));
        Plot { out, width, height, across, up }
    }

    fn x(&self, at: f64) -> f64 {
        let part = (at - self.across.start) / (self.across.end - self.across.start);
        LEFT + part.clamp(0.0, 1.0) * (self.width - LEFT - RIGHT)
    }

    fn y(&self, at: f64) -> f64 {
        let part = (at - self.up.start) / (self.up.end - self.up.start);
        self.height - BOTTOM - part.clamp(0.0, 1.0) * (self.height - BOTTOM - TOP)
    }

    fn level(&mut self, at: f64, word: &str) {
        let (y, right, left) = (self.y(at), self.width - RIGHT, LEFT - 8.0);
        let _ = write!(
            self.out,
            "<path class=\"grid\" d=\"M{LEFT} {y:.1}H{right}\"/><text x=\"{left}\" y=\"{:.1}\" text-anchor=\"end\">{}</text>",
            y + 4.0,
            escape(word)
        );
    }

    fn column(&mut self, at: f64, word: &str) {
        let (x, foot) = (self.x(at), self.height - BOTTOM);
        // The last label would be cut off at the edge.
        let anchor = if x > self.width - RIGHT - 10.0 { "end" } else { "middle" };
        let x_word = if anchor == "end" { self.width - 2.0 } else { x };
        let _ = write!(
            self.out,
            "<path class=\"grid\" d=\"M{x:.1} {foot}v5\"/><text x=\"{x_word:.1}\" y=\"{}\" text-anchor=\"{anchor}\">{}</text>",
            foot + 18.0,
            escape(word)
        );
    }

    fn below(&mut self, word: &str) {
        let (x, y) = (f64::midpoint(LEFT, self.width - RIGHT), self.height - 5.0);
        let _ =
            write!(self.out, "<text x=\"{x:.1}\" y=\"{y}\" text-anchor=\"middle\">{}</text>", escape(word));
    }

    /// A line through points, with gaps where there are none.
    fn curve(&mut self, class: &str, points: impl Iterator<Item = Option<(f64, f64)>>) {
        let (mut path, mut is_drawing) = (String::new(), false);
        for point in points {
            if let Some((x, y)) = point {
                let step = if is_drawing { 'L' } else { 'M' };
                let _ = write!(path, "{step}{:.1} {:.1}", self.x(x), self.y(y));
            }
            is_drawing = point.is_some();
        }
        let _ = write!(self.out, "<path class=\"{class}\" d=\"{path}\"/>");
    }

    fn seconds(&mut self) {
        let step = step(self.across.end, 10.0);
        for count in 0..=(self.across.end / step + 1e-9) as u32 {
            let at = f64::from(count) * step;
            self.column(at, &format!("{}", (at * 1e3).round() / 1e3));
        }
        self.below("seconds since the beginning");
    }

    fn figure(self, class: &str, caption: &str, keys: &str) -> String {
        let out = self.out;
        format!(
            "<figure class=\"{class}\"><figcaption>{caption}<span>{keys}</span></figcaption>{out}</svg></figure>"
        )
    }
}

/// The distance between axis ticks: 1, 2 or 5 times a power of ten, with at most `most` ticks.
fn step(whole: f64, most: f64) -> f64 {
    let least = (whole / most).max(1e-9);
    let power = 10f64.powf(least.log10().floor());
    [1.0, 2.0, 5.0, 10.0]
        .map(|factor| factor * power)
        .into_iter()
        .find(|step| *step >= least * 0.999)
        .unwrap_or(least)
}

fn log(time: Duration) -> f64 {
    (time.as_nanos() as f64).max(1.0).log10()
}

/// The range and ticks of a logarithmic latency axis.
fn latency_axis(least: Duration, most: Duration) -> (Range<f64>, Vec<(f64, String)>) {
    let all: Vec<u64> = (3..13).flat_map(|power| [1, 2, 5].map(|factor| factor * 10u64.pow(power))).collect();
    let below = all.iter().rposition(|nanos| u128::from(*nanos) <= least.as_nanos()).unwrap_or(0);
    let above = all.iter().position(|nanos| u128::from(*nanos) >= most.as_nanos()).unwrap_or(all.len() - 1);
    let above = above.max(below + 1).min(all.len() - 1);
    let is_wide = above - below > 9;
    let told = all[below..=above].iter().filter(|nanos| !is_wide || nanos.ilog10() != (**nanos - 1).ilog10());
    let word = |nanos: u64| micro(&short(Duration::from_nanos(nanos))).replace(".00", "");
    let levels = told.map(|nanos| ((*nanos as f64).log10(), word(*nanos))).collect();
    ((all[below] as f64).log10()..(all[above] as f64).log10(), levels)
}

/// A heat map of latencies over time, with two percentiles as lines.
fn heat(chapter: &Chapter<'_>) -> String {
    const SHADES: usize = 8;
    let timeline = chapter.timeline;
    let held = || timeline.slices.iter().flat_map(Slice::latencies);
    let least = held().map(|(latency, _)| latency.start).min().unwrap_or_default();
    let most = held().map(|(latency, _)| latency.end).max().unwrap_or_default();
    let thickest = held().map(|(_, count)| count).max().unwrap_or(1);
    let (up, levels) = latency_axis(least, most);
    let mut plot = Plot::new(1160.0, 330.0, 0.0..span(chapter), up, "latency over time");
    levels.iter().for_each(|(at, word)| plot.level(*at, word));
    plot.seconds();
    let width = timeline.width.as_secs_f64();
    let mut shades = vec![String::new(); SHADES];
    for (at, slice) in timeline.slices.iter().enumerate() {
        let (left, right) = (plot.x(at as f64 * width), plot.x((at + 1) as f64 * width));
        for (latency, count) in slice.latencies() {
            // A logarithmic scale, so that a single request is visible among thousands.
            let weight = f64::from(count).ln_1p() / f64::from(thickest).ln_1p();
            let shade = &mut shades[((weight * SHADES as f64) as usize).min(SHADES - 1)];
            let (low, high) = (plot.y(log(latency.start)), plot.y(log(latency.end)));
            let _ = write!(shade, "M{left:.1} {low:.1}V{high:.1}H{right:.1}V{low:.1}z");
        }
    }
    for (at, path) in shades.iter().enumerate().filter(|(_, path)| !path.is_empty()) {
        let opacity = 0.1 + 0.6 * at as f64 / (SHADES - 1) as f64;
        let _ = write!(plot.out, "<path class=\"heat\" opacity=\"{opacity:.2}\" d=\"{path}\"/>");
    }
    for (class, percent) in [("curve main", 50.0), ("curve tail", 99.0)] {
        let slices = timeline.slices.iter().enumerate();
        let points =
            slices.map(|(at, slice)| Some(((at as f64 + 0.5) * width, log(slice.percentile(percent)?))));
        plot.curve(class, points.collect::<Vec<_>>().into_iter());
    }
    let keys = "<i class=\"key\" style=\"color:var(--main)\"></i>median \
                <i class=\"key\" style=\"color:var(--tail);margin-left:.6em\"></i>99th percentile; the stronger the colour, the more answers";
    plot.figure("wide", "Latency over time", keys)
}

/// The length of the time axis.
fn span(chapter: &Chapter<'_>) -> f64 {
    chapter.elapsed.as_secs_f64().max(chapter.timeline.width.as_secs_f64())
}

/// Successful and failed requests per second over time. Several slices form a step, because short slices hold few
/// requests and fluctuate.
fn rates(chapter: &Chapter<'_>) -> String {
    const STEPS: usize = 40;
    let (slices, end) = (&chapter.timeline.slices, span(chapter));
    let together = ((end / chapter.timeline.width.as_secs_f64()) as usize).div_ceil(STEPS).max(1);
    let width = chapter.timeline.width.as_secs_f64() * together as f64;
    // For each step its start, its length (the last may be shorter) and its content.
    let steps: Vec<(f64, f64, f64, f64)> = slices
        .chunks(together)
        .enumerate()
        .map(|(at, slices)| {
            let (begin, count) =
                (at as f64 * width, |of: fn(&Slice) -> u64| slices.iter().map(of).sum::<u64>() as f64);
            let long = (end - begin).clamp(width / 4.0, width);
            (begin, long, count(Slice::answered) / long, count(|slice| slice.failed) / long)
        })
        .filter(|(begin, ..)| *begin < end)
        .collect();
    let most = steps.iter().map(|(.., good, bad)| good.max(*bad)).fold(0.0, f64::max);
    // A requested rate far above the achieved one is given as text, because its line would flatten the others.
    let (wanted, far) = match chapter.wanted {
        Some(wanted) if wanted >= most * 3.0 => (None, Some(wanted)),
        wanted => (wanted, None),
    };
    let top = most.max(wanted.unwrap_or(0.0)).max(1.0) * 1.05;
    let mut plot = Plot::new(570.0, 300.0, 0.0..end, 0.0..top, "rate over time");
    let step = step(top, 6.0);
    for count in 0..=(top / step) as u32 {
        let at = f64::from(count) * step;
        plot.level(at, &grouped(&format!("{}", (at * 1e2).round() / 1e2)));
    }
    plot.seconds();
    let outline = || steps.iter().flat_map(|(begin, long, good, _)| [(*begin, *good), (begin + long, *good)]);
    let closed = [(0.0, 0.0)].into_iter().chain(outline()).chain([(end, 0.0)]);
    plot.curve("area", closed.map(Some));
    for (begin, long, _, bad) in steps.iter().filter(|(.., bad)| *bad > 0.0) {
        let (left, right, foot) = (plot.x(*begin), plot.x(begin + long), plot.y(0.0));
        // A single failure must be visible among many successes.
        let head = plot.y(*bad).min(foot - 3.0);
        let _ = write!(
            plot.out,
            "<path class=\"bad-bar\" d=\"M{left:.1} {foot:.1}V{head:.1}H{right:.1}V{foot:.1}z\"/>"
        );
    }
    plot.curve("curve main", outline().map(Some));
    let mut keys = "a second".to_owned();
    if let Some(wanted) = wanted {
        plot.curve("wanted", [(0.0, wanted), (end, wanted)].into_iter().map(Some));
        keys.push_str("; dashed: asked for");
    }
    if let Some(far) = far {
        let _ = write!(keys, "; asked for: {}", grouped(&format!("{far:.0}")));
    }
    if chapter.meter.failed() > 0 {
        keys.push_str("; red: failed");
    }
    plot.figure("", &format!("{} over time", escape(chapter.things)), &keys)
}

/// Latency by percentile. Each further nine has the same width, and there are only as many as the number of requests
/// supports.
fn rarity(chapter: &Chapter<'_>) -> String {
    let meter = chapter.meter;
    let nines = (meter.succeeded().max(1) as f64).log10().ceil().clamp(1.0, 6.0);
    let percent = |nines: f64| 100.0 * (1.0 - 10f64.powf(-nines));
    let (up, levels) = latency_axis(meter.percentile(0.0), Duration::from_nanos(meter.latencies.max()));
    let mut plot = Plot::new(570.0, 300.0, 0.0..nines, up, "latency by percentile");
    levels.iter().for_each(|(at, word)| plot.level(*at, word));
    for (at, word) in ["0", "90", "99", "99.9", "99.99", "99.999", "99.9999"].iter().enumerate() {
        if at as f64 <= nines {
            plot.column(at as f64, word);
        }
    }
    plot.below("percent of requests that were at least as fast");
    let at = |nines: f64| (nines, log(meter.percentile(percent(nines))));
    plot.curve("curve main", (0..=200).map(|step| Some(at(nines * f64::from(step) / 200.0))));
    for (place, name) in [(2f64.log10(), "p50"), (2.0, "p99"), (3.0, "p99.9")] {
        if place <= nines && meter.succeeded() > 0 {
            let (x, y) = at(place);
            let (x, y) = (plot.x(x), plot.y(y));
            let word = micro(&short(meter.percentile(percent(place))));
            let side = x + 6.0;
            // Labels are below the curve where there is space.
            let below = if y > plot.height - BOTTOM - 45.0 { -22.0 } else { 18.0 };
            let _ = write!(
                plot.out,
                "<circle class=\"dot\" cx=\"{x:.1}\" cy=\"{y:.1}\" r=\"4\"/><text class=\"word\" y=\"{:.1}\">\
                 <tspan x=\"{side:.1}\">{name}</tspan><tspan x=\"{side:.1}\" dy=\"15\">{word}</tspan></text>",
                y + below
            );
        }
    }
    plot.figure("", "Latency by percentile", "the further right, the rarer")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Axis ticks are round numbers within the range, for any latencies.
    #[test]
    fn axes_are_legible() {
        for (least, most) in
            [(0, 0), (1_000, 1_000), (250_000, 900_000), (800, 600_000_000_000), (1 << 39, u64::MAX)]
        {
            let (range, levels) = latency_axis(Duration::from_nanos(least), Duration::from_nanos(most));
            assert!(
                range.start < range.end && (2..=11).contains(&levels.len()),
                "{least} to {most}: {levels:?}"
            );
            assert!(levels.iter().all(|(at, _)| (range.start..=range.end).contains(at)), "{levels:?}");
        }
        assert_eq!(
            [step(3.0, 10.0), step(0.1, 10.0), step(25_000.0, 6.0)].map(|step| (step * 1e6).round()),
            [5e5, 1e4, 5e9]
        );
        assert_eq!(
            ["1234/s", "12345/s", "1234567.5", "-"].map(grouped),
            ["1234/s", "12,345/s", "1,234,567.5", "-"]
        );
    }

    /// Text from a server is escaped in the page.
    #[test]
    fn server_text_is_escaped() {
        let (mut meter, timeline) = (Meter::default(), Timeline::new(Duration::from_secs(1)));
        meter.badly("<script>");
        let chapter = Chapter {
            title: "put",
            about: String::new(),
            tiles: Vec::new(),
            things: "Requests",
            meter: &meter,
            timeline: &timeline,
            elapsed: Duration::ZERO,
            wanted: None,
            text: meter.errors.keys().cloned().collect(),
        };
        let page = page(&[chapter], "synod \"<&");
        assert!(
            page.contains("&lt;script&gt;")
                && !page.contains("<script")
                && page.contains("synod &quot;&lt;&amp;")
        );
        assert!(!page.contains("NaN") && !page.contains("inf"));
    }
}
