//! The `synod` command: run, break and prove consensus.
//!
//! Without a subcommand it runs the demo. Started under the name `etcd` (a link to it), it takes etcd's
//! command line as it is; under the names `etcdctl` and `etcdutl` it is those tools.

mod bench;

mod claims;
mod play;
mod progress;
mod simulate;

use std::ffi::OsString;
use std::path::Path;
use std::process::ExitCode;

use clap::{Args, CommandFactory, FromArgMatches, Parser, Subcommand};


use synod_ctl::target::Target;
use synod_ctl::words::{self, Dialect};
use synod_server::{contract, demo, descriptors, keygen, proxy, recover, serve};

/// Run, break and prove consensus: a replicated key-value store that etcd's clients can use.
#[derive(Parser)]
#[command(name = "synod", version)]
struct Cli {
    #[command(flatten)]
    target: Target,
    #[command(subcommand)]
    command: Option<Command>,
}

#[derive(Subcommand)]
enum Command {
    /// Run a local cluster in this process (the default)
    Demo(demo::Options),
    /// Find the strongest consistency level of a history
    #[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true, disable_help_subcommand = true)]
    Check {
        /// The checks of etcdctl, which need a running cluster
        #[command(subcommand)]
        cluster: Option<synod_ctl::Check>,
        #[command(flatten)]
        histories: synod_check_cli::Args,
    },
    Simulate(simulate::Options),
    Test(Box<synod_harness::Args>),
    Play(play::Options),
    Contract(contract::Options),
    Keygen(keygen::Options),
    Bench(bench::Options),
    Proxy(proxy::Options),
    Recover(recover::Options),
    #[command(flatten)]
    Client(synod_ctl::Command),
    #[command(flatten)]
    Claim(claims::Command),
    /// Print shell completions
    Completions {
        /// The shell
        shell: clap_complete::Shell,
    },
    /// Write man pages, one for each command, into a folder
    Man {
        /// The folder
        folder: std::path::PathBuf,
    },
    /// Run one member of a cluster, with etcd's flags (see `synod serve --help`)
    #[command(disable_help_flag = true)]
    Serve {
        /// etcd's flags
        #[arg(trailing_var_arg = true, allow_hyphen_values = true, value_name = "FLAGS")]
        flags: Vec<String>,
    },
}

/// The commands that use the flags for cluster and output, besides those of [`synod_ctl::Command`].
const CLUSTER_COMMANDS: [&str; 3] = ["bench", "proxy", "check"];

/// These commands talk to no cluster, but earlier versions accepted [`LEGACY_FLAGS`] after them, and scripts pass them.
const LEGACY_COMMANDS: [&str; 7] = ["demo", "simulate", "contract", "keygen", "man", "completions", "serve"];
const LEGACY_FLAGS: [&str; 3] = ["endpoints", "command_timeout", "write_out"];

/// The command line. Only commands that talk to a cluster show the flags for that.
fn command() -> clap::Command {
    let of_cluster = synod_ctl::Command::augment_subcommands(clap::Command::new(""));
    let names = of_cluster.get_subcommands().map(|command| command.get_name().to_owned());
    let flags = Target::augment_args(clap::Command::new(""));
    let flags: Vec<clap::Arg> = flags.get_arguments().cloned().collect();
    let mut command = Cli::command().mut_args(|arg| arg.global(false));
    for name in names.chain(CLUSTER_COMMANDS.map(str::to_owned)) {
        command = command.mut_subcommand(name, |command| command.args(&flags));
    }
    let legacy = flags.iter().filter(|flag| LEGACY_FLAGS.contains(&flag.get_id().as_str()));
    for name in LEGACY_COMMANDS {
        command = command
            .mut_subcommand(name, |command| command.args(legacy.clone().map(|flag| flag.clone().hide(true))));
    }
    command
}

fn parse(words: Vec<OsString>) -> Cli {
    let mut command = command();
    command.build();
    let words = words::rewrite(&command, words, Dialect::Synod);
    let matches = command.try_get_matches_from_mut(words).unwrap_or_else(|error| error.exit());
    Cli::from_arg_matches(&matches).unwrap_or_else(|error| error.exit())
}

/// Ends the program silently when the reader of its output has gone, as `println!` would panic.
fn end_with_pipe() {
    let usual = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        let words = panic.payload_as_str().unwrap_or_default();
        if words.starts_with("failed printing to stdout") && words.contains("Broken pipe") {
            std::process::exit(0);
        }
        usual(panic);
    }));
}

fn main() -> ExitCode {
    end_with_pipe();
    descriptors::reserve();
    let words: Vec<OsString> = std::env::args_os().collect();
    let name = words.first().and_then(|word| Path::new(word).file_name());
    match name.and_then(|name| name.to_str()) {
        Some("etcd") => {
            let flags: Vec<String> =
                words[1..].iter().map(|word| word.to_string_lossy().into_owned()).collect();
            return serve::run(serve::Name::Etcd, &flags);
        }
        Some("etcdctl") => return synod_ctl::names::etcdctl(words),
        Some("etcdutl") => return synod_ctl::names::etcdutl(words),
        _ => {}
    }
    let cli = parse(words);
    match cli.command.unwrap_or_else(|| Command::Demo(demo::Options::default())) {
        Command::Demo(options) => demo::run(&options),
        Command::Keygen(options) => keygen::run(&options),
        Command::Bench(options) => bench::run(&cli.target, &options),
        Command::Proxy(options) => proxy::run(&cli.target, &options),
        Command::Recover(options) => recover::run(&options),
        Command::Client(command) => synod_ctl::run(&cli.target, &command),
        Command::Claim(command) => claims::run(&command),
        Command::Completions { shell } => {
            let mut script = Vec::new();
            clap_complete::generate(shell, &mut command(), "synod", &mut script);
            synod_ctl::print::plain(&script);
            ExitCode::SUCCESS
        }
        Command::Man { folder } => man(&folder),
        Command::Simulate(options) => simulate::run(&options),
        Command::Test(args) => synod_harness::run(&args),
        Command::Play(options) => play::run(&options),
        Command::Contract(options) => contract::run(&options),
        Command::Check { cluster: Some(check), .. } => synod_ctl::run_check(&cli.target, &check),
        Command::Check { histories, .. } => synod_check_cli::run(&histories),
        Command::Serve { flags } => serve::run(serve::Name::Synod, &flags),
    }
}


/// Writes a page for the program and for each of its commands.
fn man(folder: &Path) -> ExitCode {
    let written = std::fs::create_dir_all(folder).and_then(|()| clap_mangen::generate_to(command(), folder));
    match written {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("synod man: cannot write into {}: {error}", folder.display());
            ExitCode::FAILURE
        }
    }
}
