//! The tour as text and as a page.

use std::fmt::Write as _;

use synod_chart::{escape, page};

use super::answer::Answer;
use super::stops::{STOPS, Stop};

const COLUMNS: usize = 80;

/// The list of topics, for the help.
pub(super) fn topics() -> String {
    let line = |stop: &Stop| {
        format!("\n  {:>2}  {:<14}{} ({})", stop.number(), stop.topic, stop.title, stop.chinese)
    };
    format!("Topics:{}", STOPS.iter().map(line).collect::<String>())
}

/// Breaks text into lines; those after the first are indented by the width of `prefix`.
fn wrap(prefix: &str, text: &str) -> String {
    let mut lines = Vec::<String>::new();
    for word in text.split(' ') {
        match lines.last_mut() {
            Some(line) if word.starts_with('%') || prefix.len() + line.len() + word.len() < COLUMNS => {
                line.extend([" ", word])
            }
            _ => lines.push(word.to_owned()),
        }
    }
    format!("{prefix}{}\n", lines.join(&format!("\n{}", " ".repeat(prefix.len()))))
}

fn yes_or_no(answer: &Answer) -> &'static str {
    if answer.is_yes { "Yes." } else { "No." }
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
    let mut out = wrap("   A: ", yes_or_no(answer));
    for finding in &answer.findings {
        out += &wrap("      - ", &format!("{}: {}", finding.setup, finding.outcome));
        out.extend(finding.history.lines().map(|line| format!("          {line}\n")));
    }
    format!("{out}\n   More: {}\n", stop.deeper)
}

pub(super) fn page(stops: &[&Stop], answers: &[Answer], seed: u64, playground: Option<&str>) -> String {
    const TITLE: &str = "A tour of consistency and consensus";
    let mut body = format!(
        "<h1>{TITLE}</h1><p>Each stop asks one question. The answer comes from simulated runs of Synod, a key-value store \
         with seven replication protocols. Times are simulated.</p>"
    );
    if let Some(url) = playground {
        let _ = write!(
            body,
            "<p><a href=\"{}\"><b>Open the playground</b></a> to run the protocols step by step, and to break them.</p>",
            escape(url)
        );
    }
    let link = |stop: &&Stop| {
        format!("<li value=\"{}\"><a href=\"#{}\">{}</a></li>", stop.number(), stop.topic, escape(stop.title))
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
    let [title, background, question, deeper] =
        [stop.title, stop.background, stop.question, stop.deeper].map(escape);
    let mut out = format!(
        "<section id=\"{}\"><h2>{}. {title} <small lang=\"zh-Hans\">{}</small></h2><p>{background}</p>\
         <p><b>{question} <span class=\"teal\">{}</span></b></p><ul>",
        stop.topic,
        stop.number(),
        stop.chinese,
        yes_or_no(answer)
    );
    for finding in &answer.findings {
        let _ = write!(out, "<li><i>{}:</i> {}", escape(finding.setup), escape(&finding.outcome));
        if !finding.history.is_empty() {
            let _ = write!(out, "<pre tabindex=\"0\">{}</pre>", escape(&finding.history));
        }
        out += "</li>";
    }
    let lesson = playground.map(|url| {
        format!("<a href=\"{}#lesson={}\">play the lesson</a>, or run ", escape(url), stop.lesson)
    });
    format!(
        "{out}</ul>{}<p>More: {}<code>{deeper}</code></p></section>",
        answer.picture,
        lesson.unwrap_or_default()
    )
}
