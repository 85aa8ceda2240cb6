//! The command: it serves the page, or writes it as a static file. `film` shows the end of a
//! simulated run in the page's pictures.

mod film;
mod page;
mod run;
mod server;

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::Context as _;
use clap::Args;
use synod_simulate::RunArgs;

use crate::{course, lessons};

/// Open the playground: short lessons, and every protocol step by step in the browser
#[derive(Args)]
pub struct Options {
    /// The lesson to open, such as `raft`; an unknown name lists the course
    #[arg(conflicts_with_all = ["embed", "RunArgs"])]
    lesson: Option<String>,

    /// The port on 127.0.0.1; 0 takes a free one
    #[arg(long, default_value_t = 2400)]
    port: u16,

    /// Print the playground as one page that needs no server. FILE is its WebAssembly build, which
    /// `just site` creates
    #[arg(long, value_name = "FILE", conflicts_with_all = ["port", "RunArgs"])]
    embed: Option<PathBuf>,

    #[command(
        flatten,
        next_help_heading = "Watch the last steps of a simulated run (flags of `synod simulate`)"
    )]
    run: Option<RunArgs>,
}

/// Runs the command.
#[must_use]
pub fn run(options: &Options) -> ExitCode {
    match serve(options) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("synod play: {error:#}");
            ExitCode::from(2)
        }
    }
}

/// Prints the offline page, or serves the page with a lesson or with the end of a simulated run.
fn serve(options: &Options) -> anyhow::Result<()> {
    if let Some(path) = &options.embed {
        let module =
            std::fs::read(path).with_context(|| format!("cannot read {}", path.display()))?;
        anyhow::ensure!(
            module.starts_with(b"\0asm"),
            "{} is not a WebAssembly module",
            path.display()
        );
        print!("{}", page::offline(&module));
        return Ok(());
    }
    let Some(run) = &options.run else {
        let fragment = match &options.lesson {
            Some(name) => lesson_fragment(name)?,
            None => String::new(),
        };
        return server::serve(options.port, &fragment, None);
    };
    if run.lists_faults() {
        return Ok(());
    }
    server::serve(options.port, "", Some(run::film(run)?))
}

/// The fragment of the address at which the page opens this lesson.
fn lesson_fragment(typed: &str) -> anyhow::Result<String> {
    let name = typed.to_lowercase();
    if lessons::script(&name).is_some() {
        return Ok(format!("#lesson={name}"));
    }
    let mut lines = vec![format!("there is no lesson `{typed}`. The course has these lessons:")];
    for chapter in course::CHAPTERS.iter() {
        lines.push(format!("\n{}", chapter.title));
        for lesson in &chapter.lessons {
            lines.push(format!("  {:<22}{}", lesson.name, lesson.title));
        }
    }
    lines.push("\nBegin with `synod play start`.".to_owned());
    anyhow::bail!(lines.join("\n"))
}
