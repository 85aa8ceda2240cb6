//! The command `synod play`, which opens the playground. The command has three modes:
//!
//! - By default it serves the page (module `server`). The module `choice` finds the lesson at
//!   which the page opens.
//! - With the flags of `synod simulate`, it first runs that simulation, and also serves its film.
//!   The module `film` records it, and `run` encodes it as JSON.
//! - With `--embed`, it prints a page that needs no server (module `page`), and exits.

mod choice;
mod film;
mod page;
mod run;
mod server;

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::Context as _;
use clap::Args;
use synod_simulate::RunArgs;

pub use self::choice::TopicLessons;

/// Open the playground: short lessons, and every protocol step by step in the browser
#[derive(Args)]
pub struct Options {
    /// The lesson to open: its name (`raft`), its number, or a topic of `synod tour`. An unknown
    /// name lists the course
    #[arg(conflicts_with_all = ["embed", "RunArgs"])]
    lesson: Vec<String>,

    /// The port on 127.0.0.1; 0 takes a free one
    #[arg(long, default_value_t = 2400)]
    port: u16,

    /// Print the playground as one page that needs no server. FILE is its WebAssembly build, which
    /// `just site` creates
    #[arg(long, value_name = "FILE", conflicts_with_all = ["port", "RunArgs"])]
    embed: Option<PathBuf>,

    // This is `Some` if the user gives any of these flags. In `conflicts_with_all` above,
    // `RunArgs` is clap's name for the whole group.
    #[command(
        flatten,
        next_help_heading = "Watch the last steps of a simulated run (flags of `synod simulate`)"
    )]
    run: Option<RunArgs>,
}

/// Runs `synod play`. It serves until the process is stopped, unless the options only ask for
/// output. After an error, it prints the message and returns the exit status 2, as
/// `synod simulate` does.
pub fn run(options: &Options, topic_lessons: TopicLessons) -> ExitCode {
    match try_run(options, topic_lessons) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("synod play: {error:#}");
            ExitCode::from(2)
        }
    }
}

fn try_run(options: &Options, topic_lessons: TopicLessons) -> anyhow::Result<()> {
    if let Some(module_path) = &options.embed {
        return print_offline_page(module_path);
    }
    if let Some(run_args) = &options.run {
        // With `--faults help`, this call prints the list of faults, and nothing is to be run.
        if run_args.lists_faults() {
            return Ok(());
        }
        let film = run::film_as_json(run_args)?;
        // No lesson is to be opened, so the URL has no fragment.
        return server::serve(options.port, "", Some(film));
    }
    let mut fragment = String::new();
    if !options.lesson.is_empty() {
        let name = choice::find(&options.lesson.join(" "), topic_lessons)?;
        fragment = format!("#lesson={name}");
    }
    server::serve(options.port, &fragment, None)
}

/// Prints the playground as one page that contains the WebAssembly module at `path`.
fn print_offline_page(path: &Path) -> anyhow::Result<()> {
    let module = std::fs::read(path).with_context(|| format!("cannot read {}", path.display()))?;
    // A wrong file would otherwise fail only later, in the browser.
    let has_wasm_magic = module.starts_with(b"\0asm");
    anyhow::ensure!(has_wasm_magic, "{} is not a WebAssembly module", path.display());
    print!("{}", page::offline(&module));
    Ok(())
}
