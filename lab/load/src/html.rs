//! Renders results as an HTML page: figures, a timeline, and latencies by percentile.

use std::fmt::Write as _;
use std::time::Duration;

use synod_chart::{Axis, Chart, Color, escape, group_digits, page};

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

/// The page; `command` is the command line.
#[must_use]
pub fn page(chapters: &[Chapter<'_>], command: &str) -> String {
    let mut body = String::new();
    for chapter in chapters {
        let (title, about) = (escape(chapter.title), escape(&chapter.about));
        let _ = write!(body, "<section><h1>synod bench: {title}</h1><p class=\"gray\">{about}</p>");
        body.push_str(&page::tiles(chapter.tiles.iter().map(|(figure, name)| {
            let color = matches!(*name, "failed" | "dropped").then_some(Color::Red);
            (micro(&group_digits(figure)), *name, color)
        })));
        if chapter.meter.succeeded() + chapter.meter.failed() > 0 {
            body.push_str(&heat_map(chapter));
            body.push_str(&page::grid(420, [rates(chapter), percentiles(chapter.meter)]));
        }
        let _ = write!(body, "<pre>{}</pre></section>", escape(&micro(&chapter.text)));
    }
    let titles: Vec<&str> = chapters.iter().map(|chapter| chapter.title).collect();
    page::html(&format!("synod bench: {}", titles.join(", ")), &body, command)
}

/// Replaces the ASCII unit `us`, used on terminals, by `µs`.
fn micro(text: &str) -> String {
    text.replace(" us", " µs")
}

fn nanos(time: Duration) -> f64 {
    time.as_nanos() as f64
}

/// The round latencies from just below `least` to just above `most`, in nanoseconds; at least two.
fn round_latencies(least: Duration, most: Duration) -> Vec<u64> {
    let all: Vec<u64> =
        (3..13).flat_map(|power| [1, 2, 5].map(|factor| factor * 10u64.pow(power))).collect();
    let below = all.iter().rposition(|nanos| u128::from(*nanos) <= least.as_nanos()).unwrap_or(0);
    let above =
        all.iter().position(|nanos| u128::from(*nanos) >= most.as_nanos()).unwrap_or(all.len() - 1);
    let below = below.min(all.len() - 2);
    all[below..=above.max(below + 1)].to_vec()
}

/// A logarithmic axis in nanoseconds. A wide one has ticks at powers of ten only.
fn latency_axis(least: Duration, most: Duration) -> Axis {
    let round = round_latencies(least, most);
    let ticks =
        round.iter().filter(|nanos| round.len() <= 10 || **nanos == 10u64.pow(nanos.ilog10()));
    let label = |nanos: u64| micro(&short(Duration::from_nanos(nanos))).replace(".00", "");
    Axis::log(round[0] as f64..round[round.len() - 1] as f64)
        .ticks(ticks.map(|nanos| (*nanos as f64, label(*nanos))))
}

/// The length of the time axis, in seconds.
fn seconds(chapter: &Chapter<'_>) -> f64 {
    chapter.elapsed.max(chapter.timeline.width).as_secs_f64()
}

fn time_axis(chapter: &Chapter<'_>) -> Axis {
    Axis::linear(0.0..seconds(chapter)).round_ticks(10).title("seconds since the start")
}

/// A heat map of latencies over time, with two percentiles as lines.
fn heat_map(chapter: &Chapter<'_>) -> String {
    const SHADES: usize = 8;
    let (slices, width) = (&chapter.timeline.slices, chapter.timeline.width.as_secs_f64());
    let buckets = || slices.iter().flat_map(Slice::latencies);
    let least = buckets().map(|(latency, _)| latency.start).min().unwrap_or_default();
    let most = buckets().map(|(latency, _)| latency.end).max().unwrap_or_default();
    let fullest = buckets().map(|(_, count)| count).max().unwrap_or(1);
    let mut chart = Chart::new(
        "latency over time",
        (1160.0, 330.0),
        time_axis(chapter),
        latency_axis(least, most),
    );
    let mut shades = vec![Vec::new(); SHADES];
    for (at, slice) in slices.iter().enumerate() {
        for (latency, count) in slice.latencies() {
            // A logarithmic scale, so that a single request is visible among thousands.
            let weight = f64::from(count).ln_1p() / f64::from(fullest).ln_1p();
            let cell = (
                at as f64 * width..(at + 1) as f64 * width,
                nanos(latency.start)..nanos(latency.end),
            );
            shades[((weight * SHADES as f64) as usize).min(SHADES - 1)].push(cell);
        }
    }
    for (shade, cells) in shades.into_iter().enumerate() {
        chart.bars(Color::Teal, 0.1 + 0.6 * shade as f64 / (SHADES - 1) as f64, cells);
    }
    for (color, percent) in [(Color::Teal, 50.0), (Color::Red, 99.0)] {
        let point = |(at, slice): (usize, &Slice)| {
            Some(((at as f64 + 0.5) * width, nanos(slice.percentile(percent)?)))
        };
        let points: Vec<_> = slices.iter().enumerate().map(point).collect();
        // The line has a gap where there was no response.
        points
            .split(Option::is_none)
            .for_each(|part| chart.line(color, part.iter().flatten().copied()));
    }
    let legend = [(Color::Teal, "median"), (Color::Red, "99th percentile")];
    page::figure(
        &page::card("Latency over time", "", &chart),
        "Stronger shading means more responses.",
        &legend,
    )
}

/// Successful and failed requests per second over time. Several slices form a step, because short
/// slices hold few requests and fluctuate.
fn rates(chapter: &Chapter<'_>) -> String {
    const STEPS: usize = 40;
    let (slices, end) = (&chapter.timeline.slices, seconds(chapter));
    let together = ((end / chapter.timeline.width.as_secs_f64()) as usize).div_ceil(STEPS).max(1);
    let width = chapter.timeline.width.as_secs_f64() * together as f64;
    // For each step its time (the last may be shorter), and its rates of successes and failures.
    let steps: Vec<_> = slices
        .chunks(together)
        .enumerate()
        .map(|(at, slices)| {
            let begin = at as f64 * width;
            let length = (end - begin).clamp(width / 4.0, width);
            let rate = |of: fn(&Slice) -> u64| slices.iter().map(of).sum::<u64>() as f64 / length;
            (begin..begin + length, rate(Slice::answered), rate(|slice| slice.failed))
        })
        .filter(|(time, ..)| time.start < end)
        .collect();
    let most = steps.iter().map(|(_, good, bad)| good.max(*bad)).fold(0.0, f64::max);
    // The line of a requested rate far above the achieved one would flatten the others.
    let drawn = chapter.wanted.filter(|wanted| *wanted < most * 3.0);
    let y = Axis::linear(0.0..most.max(drawn.unwrap_or(0.0)).max(1.0) * 1.05).round_ticks(6);
    let mut chart = Chart::new("rate over time", (570.0, 300.0), time_axis(chapter), y);
    chart.bars(Color::Teal, 0.14, steps.iter().map(|(time, good, _)| (time.clone(), 0.0..*good)));
    chart.line(
        Color::Teal,
        steps.iter().flat_map(|(time, good, _)| [(time.start, *good), (time.end, *good)]),
    );
    chart.bars(Color::Red, 1.0, steps.iter().map(|(time, _, bad)| (time.clone(), 0.0..*bad)));
    chart.dashed(drawn.into_iter().flat_map(|wanted| [(0.0, wanted), (end, wanted)]));
    let caption = chapter.wanted.map_or(String::new(), |wanted| {
        let line = if drawn.is_some() { " (dashed)" } else { "" };
        format!("Requested rate{line}: {}/s.", group_digits(&wanted.to_string()))
    });
    let mut legend = vec![(Color::Teal, "succeeded")];
    legend.extend((chapter.meter.failed() > 0).then_some((Color::Red, "failed")));
    page::figure(
        &page::card(&format!("{} per second", chapter.things), "", &chart),
        &caption,
        &legend,
    )
}

/// Latency by percentile. Each further nine has the same width, and there are only as many as the
/// number of requests supports.
fn percentiles(meter: &Meter) -> String {
    let nines = (meter.succeeded().max(1) as f64).log10().ceil().clamp(1.0, 6.0);
    let latency = |nines: f64| meter.percentile(100.0 * (1.0 - 10f64.powf(-nines)));
    let labels = ["0", "90", "99", "99.9", "99.99", "99.999", "99.9999"];
    let x = Axis::linear(0.0..nines)
        .ticks((0..=nines as u32).map(f64::from).zip(labels))
        .title("percentile");
    let y = latency_axis(meter.percentile(0.0), Duration::from_nanos(meter.latencies.max()));
    let mut chart = Chart::new("latency by percentile", (570.0, 300.0), x, y);
    let point = |nines: f64| (nines, nanos(latency(nines)));
    chart.line(Color::Teal, (0..=200).map(|step| point(nines * f64::from(step) / 200.0)));
    for (at, name) in [(2f64.log10(), "p50"), (2.0, "p99"), (3.0, "p99.9")] {
        if at <= nines && meter.succeeded() > 0 {
            chart.point(Color::Teal, point(at), &format!("{name} {}", micro(&short(latency(at)))));
        }
    }
    page::figure(&page::card("Latency by percentile", "", &chart), "", &[])
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The axis encloses the latencies, and is never empty.
    #[test]
    fn latency_axes_are_round() {
        let round =
            |least, most| round_latencies(Duration::from_nanos(least), Duration::from_nanos(most));
        assert_eq!(round(250_000, 900_000), [200_000, 500_000, 1_000_000]);
        assert_eq!(round(0, 0), [1_000, 2_000]);
        assert_eq!(round(u64::MAX, u64::MAX), [2_000_000_000_000, 5_000_000_000_000]);
    }

    /// Text from a server is escaped in the page.
    #[test]
    fn server_text_is_escaped() {
        let (mut meter, timeline) = (Meter::default(), Timeline::new(Duration::from_secs(1)));
        meter.record_failure("<script>");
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
