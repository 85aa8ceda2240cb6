//! `synod tour`: the subject in short stops. Each asks a question, and answers it from runs of the shipped code.
//!
//! `stops` lists them. An experiment returns the outcomes of a few runs, the last of which is a control that should
//! end differently. A second function words the outcomes as an `Answer`, and sees nothing else.

mod agreement;
mod answer;
mod availability;
mod levels;
mod mining;
mod output;
mod pictures;
mod protocols;
mod replication;
mod scene;
mod stops;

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
    /// The topics to run, by name, number or term [default: all]
    #[arg(value_name = "TOPIC")]
    topics: Vec<String>,

    /// Random seed; the same seed gives the same answers
    #[arg(long, default_value_t = 1)]
    seed: u64,

    /// Write the tour to this file, as a page with pictures
    #[arg(long, value_name = "FILE")]
    html: Option<PathBuf>,

    /// Link the page to the lessons of the playground at this address
    #[arg(long, value_name = "URL", requires = "html")]
    playground: Option<String>,
}

/// Runs the command. Exit status: 0, or 2 if a stop could not run.
#[must_use]
pub fn run(options: &Options) -> ExitCode {
    let Err(error) = tour(options) else { return ExitCode::SUCCESS };
    progress::clear();
    if error.downcast_ref::<io::Error>().is_some_and(|it| it.kind() == io::ErrorKind::BrokenPipe) {
        return ExitCode::SUCCESS;
    }
    eprintln!("synod tour: {error:#}");
    ExitCode::from(2)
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
    let failed = || format!("cannot write {}", path.display());
    let mut file = File::create(path).with_context(failed)?;
    let answers: Vec<_> = stops.iter().enumerate().map(visit).collect::<Result<_, _>>()?;
    let page = output::page(&stops, &answers, options.seed, options.playground.as_deref());
    file.write_all(page.as_bytes()).with_context(failed)?;
    writeln!(stdout(), "{}", path.display())?;
    Ok(())
}

fn choose(topics: &[String]) -> anyhow::Result<Vec<&'static Stop>> {
    if topics.is_empty() || topics == ["all"] {
        return Ok(STOPS.iter().collect());
    }
    // `synod tour proof of work` is one topic.
    let mut stops = Stop::about(&topics.join(" "));
    if stops.is_empty() {
        for topic in topics {
            let found = Stop::about(topic);
            anyhow::ensure!(!found.is_empty(), "there is no topic `{topic}`\n\n{}", output::topics());
            stops.extend(found);
        }
    }
    Ok(stops)
}
