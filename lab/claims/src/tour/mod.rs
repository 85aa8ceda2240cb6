//! `synod tour`: the subject in short stops. Each asks a question, and answers it from runs of the
//! shipped code.
//!
//! `stops` lists them. An experiment returns the outcomes of a few runs, the last of which is a
//! control that should end differently. A second function words the outcomes as an `Answer`, and
//! sees nothing else. Diagrams are drawn from the messages that a `recording` has captured. `terms`
//! finds the stops that a reader asks for.

mod agreement;
mod answer;
mod availability;
mod costs;
mod fork;
mod generals;
mod history;
mod levels;
mod mining;
mod output;
mod paxos;
mod pbft;
mod pictures;
mod raft;
mod recording;
mod replication;
mod scene;
mod stops;
mod terms;

use std::fs::File;
use std::io::{self, Write as _, stdout};
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::Context as _;
use clap::Args;
use synod_chart::progress;

use stops::{STOPS, Stop};

/// Learn consistency and consensus: one question for each topic, answered by a run
#[derive(Args)]
#[command(after_help = output::topics())]
pub struct Options {
    /// The topics to run, by name, number, or English or Chinese term [default: all]
    #[arg(value_name = "TOPIC")]
    topics: Vec<String>,

    /// Random seed; the same seed gives the same answers
    #[arg(long, default_value_t = 1)]
    seed: u64,

    /// Write the tour to this file, as a page with pictures
    #[arg(long, value_name = "FILE")]
    html: Option<PathBuf>,

    /// Link the page to the playground at this address [default: the address of `synod play`]
    #[arg(long, value_name = "URL", requires = "html")]
    playground: Option<String>,
}

/// Runs the command. Exit status: 0, or 2 if a stop could not run.
pub fn run(options: &Options) -> ExitCode {
    let Err(error) = tour(options) else { return ExitCode::SUCCESS };
    progress::clear();
    // A reader who quits the pager has not met an error.
    if error
        .downcast_ref::<io::Error>()
        .is_some_and(|error| error.kind() == io::ErrorKind::BrokenPipe)
    {
        return ExitCode::SUCCESS;
    }
    eprintln!("synod tour: {error:#}");
    ExitCode::from(2)
}

/// The names of the course's lessons on the topic that this term names, or `None` if it names no
/// stop of the tour.
#[must_use]
pub fn lessons_on(term: &str) -> Option<Vec<&'static str>> {
    let stops = terms::find(term);
    if stops.is_empty() {
        return None;
    }
    Some(stops.iter().flat_map(|stop| stop.lessons).copied().collect())
}

fn tour(options: &Options) -> anyhow::Result<()> {
    let stops = choose(&options.topics)?;
    let visit = |(done, stop): (usize, &&Stop)| {
        progress::step(done, stops.len(), stop.title);
        let answer = (stop.run)(options.seed).context(stop.title);
        progress::clear();
        answer
    };
    let Some(path) = &options.html else {
        for (done, stop) in stops.iter().enumerate() {
            write!(stdout(), "{}", output::question(stop))?;
            writeln!(stdout(), "{}", output::answer(stop, &visit((done, stop))?))?;
        }
        return Ok(());
    };
    // The file is created first, so that a wrong path fails before the experiments run.
    let failed = || format!("cannot write {}", path.display());
    synod_output::check(path, synod_output::Kind::Page, &[]).with_context(failed)?;
    let mut file = File::create(path).with_context(failed)?;
    let answers: Vec<_> = stops.iter().enumerate().map(visit).collect::<Result<_, _>>()?;
    let page = output::page(&stops, &answers, options.seed, options.playground.as_deref());
    file.write_all(page.as_bytes()).with_context(failed)?;
    writeln!(stdout(), "{}", path.display())?;
    Ok(())
}

/// Returns the stops that the topics name; without topics, all stops.
fn choose(topics: &[String]) -> anyhow::Result<Vec<&'static Stop>> {
    let whole = topics.join(" ");
    if topics.is_empty() || whole.eq_ignore_ascii_case("all") {
        return Ok(STOPS.iter().collect());
    }
    // `synod tour proof of work` is one topic, but `synod tour cap flp` is two.
    let mut stops = terms::find(&whole);
    if !stops.is_empty() {
        return Ok(stops);
    }
    for topic in topics {
        let found = terms::find(topic);
        if found.is_empty() {
            anyhow::bail!(unknown(topic, &whole));
        }
        stops.extend(found);
    }
    Ok(stops)
}

/// The error for an unknown topic. `whole` is all topics together, which may be one misspelled
/// term.
fn unknown(topic: &str, whole: &str) -> String {
    let hint = if topic.parse::<u64>().is_ok() {
        format!("The stops are numbered 1 to {}.", STOPS.len())
    } else {
        let (term, stop) = terms::nearest(&[topic, whole]);
        format!("The nearest term is \"{term}\": try `synod tour {}`.", stop.topic)
    };
    format!("there is no topic `{topic}`\n\n{}\n\n{hint}", output::topics())
}
