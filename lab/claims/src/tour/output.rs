//! The tour as text and as a page.

use std::fmt::Write as _;

use synod_chart::{escape, page, text};

use super::answer::Answer;
use super::stops::{STOPS, Stop};

/// The width of paragraphs. Histories and diagrams may use all of [`text::COLUMNS`].
const PARAGRAPH_COLUMNS: usize = 80;

/// The address at which `synod play` serves the playground by default.
const LOCAL_PLAYGROUND: &str = "http://127.0.0.1:2400/";

/// The list of topics, for the help.
pub(super) fn topics() -> String {
    let mut out = String::from("Topics:");
    for stop in STOPS {
        let name = format!("  {:>2}  {:<14}", stop.number(), stop.topic);
        out.push('\n');
        out += text::hanging(&name, &format!("{} ({})", stop.title, stop.chinese), text::COLUMNS)
            .trim_end();
    }
    out
}

fn wrap(prefix: &str, paragraph: &str) -> String {
    text::hanging(prefix, paragraph, PARAGRAPH_COLUMNS)
}

/// What is known before the runs.
pub(super) fn question(stop: &Stop) -> String {
    let Stop { title, chinese, background, question, .. } = stop;
    format!(
        "{}. {title} ({chinese})\n{}\n{}",
        stop.number(),
        wrap("   ", background),
        wrap("   Q: ", question)
    )
}

pub(super) fn answer(stop: &Stop, answer: &Answer) -> String {
    let mut out = wrap("   A: ", &answer.reply);
    for finding in &answer.findings {
        out += &wrap("      - ", &format!("{}: {}", finding.setup, finding.outcome));
        out.extend(finding.sketch.lines().map(|line| format!("          {line}\n")));
    }
    if !answer.sketch_key.is_empty() {
        out += &wrap("      ", &format!("({})", answer.sketch_key));
    }
    let _ = writeln!(out, "\n{}", wrap("   Why: ", stop.why));
    for lesson in stop.lessons {
        let _ = writeln!(out, "   Play: synod play {lesson}");
    }
    format!("{out}   More: {}\n", stop.deeper)
}

/// The page. `playground` is the address of a playground that needs no server, if there is one.
pub(super) fn page(
    stops: &[&Stop],
    answers: &[Answer],
    seed: u64,
    playground: Option<&str>,
) -> String {
    const TITLE: &str = "A tour of consistency and consensus";
    let mut body = format!(
        "<h1>{TITLE}</h1><p>Each stop asks one question. The answer and its pictures come from simulated \
         runs of Synod, a key-value store with seven replication protocols. Times are simulated. Replicas \
         are called n1, n2 and so on, and clients P1, P2 and P3.</p>"
    );
    let _ = write!(
        body,
        "<p><a href=\"{}\"><b>Open the playground</b></a> to run the protocols step by step, and to break \
         them.{}</p>",
        escape(playground.unwrap_or(LOCAL_PLAYGROUND)),
        if playground.is_none() {
            " The links to it work while <code>synod play</code> is running."
        } else {
            ""
        }
    );
    let link = |stop: &&Stop| {
        format!(
            "<li value=\"{}\"><a href=\"#{}\">{}</a></li>",
            stop.number(),
            stop.topic,
            escape(stop.title)
        )
    };
    let _ = write!(
        body,
        "<nav aria-label=\"Topics\"><ol>{}</ol></nav>",
        stops.iter().map(link).collect::<String>()
    );
    body.extend(stops.iter().zip(answers).map(|(stop, answer)| section(stop, answer, playground)));
    page::html(TITLE, &body, &format!("synod tour --seed {seed}"))
}

fn section(stop: &Stop, answer: &Answer, playground: Option<&str>) -> String {
    let [title, background, question, why, deeper, reply] =
        [stop.title, stop.background, stop.question, stop.why, stop.deeper, &answer.reply]
            .map(escape);
    let Stop { topic, chinese, lessons, .. } = stop;
    let mut out = format!(
        "<section class=\"stop\" id=\"{topic}\"><h2>{}. {title} <small lang=\"zh-Hans\">{chinese}</small></h2>\
         <p>{background}</p><p><b>{question} <span class=\"teal\">{reply}</span></b></p><ul>",
        stop.number()
    );
    for finding in &answer.findings {
        let _ =
            write!(out, "<li><i>{}:</i> {}</li>", escape(finding.setup), escape(&finding.outcome));
    }
    let address = escape(playground.unwrap_or(LOCAL_PLAYGROUND));
    let _ = write!(out, "</ul>{}<p><b>Why:</b> {why}</p><p>", answer.picture);
    for (place, lesson) in lessons.iter().enumerate() {
        let label = if place == 0 { "Play the lesson" } else { "Play a second lesson" };
        let _ = write!(out, "<a href=\"{address}#lesson={lesson}\">{label}</a>");
        if playground.is_none() {
            let _ = write!(out, " with <code>synod play {lesson}</code>");
        }
        out += "<br>";
    }
    format!("{out}See more with <code>{deeper}</code></p></section>")
}
