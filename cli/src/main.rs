//! The `synod` command: run, break and prove consensus.
//!
//! Without a subcommand it runs the demo. Started under the name `etcd` (a link to it), it takes
//! etcd's command line as it is; under the names `etcdctl` and `etcdutl` it is those tools.

mod allocator;
#[cfg(feature = "lab")]
mod bench;
#[cfg(feature = "lab")]
mod experiment;
mod help;
#[cfg(all(target_os = "linux", target_env = "gnu", target_feature = "crt-static"))]
mod name_service;
mod serve_flags;
mod spelling;

use std::ffi::OsString;
use std::path::Path;
use std::process::ExitCode;

use clap::{Args, CommandFactory, FromArgMatches, Parser, Subcommand};

use synod_ctl::target::Target;
use synod_ctl::words::{self, Dialect};
use synod_server::{contract, demo, descriptors, keygen, proxy, recover, scale, serve, witness};

#[global_allocator]
static ALLOCATOR: allocator::Allocator = allocator::Allocator::new();

/// The release, and the commit if the build knew it (`build.rs`).
const VERSION: &str = env!("SYNOD_VERSION");

/// Run, break and prove consensus: a replicated key-value store that etcd's clients can use.
#[derive(Parser)]
#[command(name = "synod", version = VERSION)]
struct Cli {
    #[command(flatten)]
    target: Target,
    #[command(subcommand)]
    command: Option<Command>,
}

#[derive(Subcommand)]
enum Command {
    Demo(demo::Options),
    /// Find the strongest consistency level of a history
    #[command(
        args_conflicts_with_subcommands = true,
        subcommand_negates_reqs = true,
        disable_help_subcommand = true
    )]
    #[cfg(feature = "lab")]
    Check {
        /// The checks of etcdctl, which need a running cluster
        #[command(subcommand)]
        cluster: Option<synod_ctl::Check>,
        #[command(flatten)]
        histories: synod_check_cli::Args,
    },
    #[cfg(feature = "lab")]
    Simulate(synod_simulate::Options),
    #[cfg(feature = "lab")]
    Test(Box<synod_harness::Args>),
    #[cfg(feature = "lab")]
    TestClient(synod_test_client::Args),
    #[cfg(feature = "lab")]
    Play(synod_play::Options),
    #[cfg(feature = "lab")]
    Tour(synod_claims::tour::Options),
    /// Test one claim of the textbooks, such as CAP, FLP or the Byzantine generals
    #[cfg(feature = "lab")]
    #[command(subcommand)]
    Experiment(experiment::Experiment),
    Contract(contract::Options),
    Keygen(keygen::Options),
    #[cfg(feature = "lab")]
    Bench(synod_load::Options),
    Proxy(proxy::Options),
    Recover(recover::Options),
    Scale(scale::Options),
    Witness(witness::Options),
    #[command(flatten)]
    Client(synod_ctl::Command),
    /// Print shell completions
    Completions {
        /// The shell
        shell: clap_complete::Shell,
    },
    /// Write a man page for each command into a directory
    Man {
        /// The directory
        #[arg(value_name = "DIR")]
        directory: std::path::PathBuf,
    },
    /// Run one member of a cluster, with etcd's flags
    #[command(disable_help_flag = true)]
    Serve {
        /// etcd's flags
        #[arg(trailing_var_arg = true, allow_hyphen_values = true, value_name = "FLAGS")]
        flags: Vec<String>,
    },
}

/// The commands that use the flags for cluster and output, besides those of [`synod_ctl::Command`].
const CLUSTER_COMMANDS: [&str; 3] = ["bench", "proxy", "check"];

/// The command line. Only commands that talk to a cluster show the flags for that.
fn command() -> clap::Command {
    let of_cluster = synod_ctl::Command::augment_subcommands(clap::Command::new(""));

    let flags = Target::augment_args(clap::Command::new(""));
    let flags: Vec<clap::Arg> = flags.get_arguments().cloned().collect();

    // The actions of `demo` find their demo by this flag.
    let endpoints = flags.iter().find(|flag| flag.get_id() == "endpoints").expect("a flag");
    Cli::command().mut_args(|arg| arg.global(false)).mut_subcommands(|command| {
        let name = command.get_name();
        if CLUSTER_COMMANDS.contains(&name) || of_cluster.find_subcommand(name).is_some() {
            command.args(&flags)
        } else if name == "demo" {
            command.arg(endpoints.clone().hide(true))
        } else {
            command
        }
    })
}

fn parse(words: Vec<OsString>) -> Cli {
    let mut command = serve_flags::with_help(command());
    command.build();
    let words = words::rewrite(&command, words, Dialect::Synod);
    let words = spelling::normalize_protocols(&command, words);
    let matches = help::group_commands(command)
        .try_get_matches_from(words)
        .unwrap_or_else(|error| exit(error));
    let mut cli = Cli::from_arg_matches(&matches).unwrap_or_else(|error| error.exit());
    cli.target.note_defaults(&matches);
    cli
}

/// Prints help or a usage error, and exits.
fn exit(mut error: clap::Error) -> ! {
    if let Some(name) = help::missing_lab_command(&error) {
        eprintln!(
            "synod {name}: this command is part of the laboratory, which this build does not include; \
             build synod with the feature `lab` (without --no-default-features)"
        );
        std::process::exit(error.exit_code());
    }
    spelling::add_hint(&mut error);
    error.exit()
}

/// The checker for `synod demo check`.
#[cfg(feature = "lab")]
const DEMO_CHECKER: Option<demo::Checker> = Some(|history, have_converged| {
    let synod_check_cli::Answer { text, cited_lines, blamed_line } =
        synod_check_cli::answer(history, have_converged)?;
    Ok(demo::Verdict { text, cited_lines, blamed_line })
});
#[cfg(not(feature = "lab"))]
const DEMO_CHECKER: Option<demo::Checker> = None;

/// Exits silently when standard output is a closed pipe, where `println!` would panic.
fn exit_on_broken_pipe() {
    let usual = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        let words = panic.payload_as_str().unwrap_or_default();
        if words.starts_with("failed printing to stdout") && words.contains("Broken pipe") {
            std::process::exit(0);
        }
        usual(panic);
    }));
}

/// The program of etcd that a path names.
fn etcd_program(path: Option<&OsString>) -> Option<&str> {
    let path = path.filter(|path| !path.as_encoded_bytes().starts_with(b"-"))?;
    Path::new(path)
        .file_name()?
        .to_str()
        .filter(|name| matches!(*name, "etcd" | "etcdctl" | "etcdutl"))
}

fn main() -> ExitCode {
    #[cfg(all(target_os = "linux", target_env = "gnu", target_feature = "crt-static"))]
    name_service::use_built_in_sources();
    exit_on_broken_pipe();
    descriptors::reserve();
    let mut words: Vec<OsString> = std::env::args_os().collect();
    // In the container image, a command for etcd's image follows the entry point.
    if etcd_program(words.first()).is_none() && etcd_program(words.get(1)).is_some() {
        words.remove(0);
    }
    // Parsing the command line would settle the allocator's choice, so this comes first.
    let is_serve = words.get(1).is_some_and(|word| word == "serve");
    if is_serve || etcd_program(words.first()) == Some("etcd") {
        ALLOCATOR.prepare_for_member();
    }
    match etcd_program(words.first()) {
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
        Command::Demo(options) => demo::run(&cli.target, &options, DEMO_CHECKER),
        Command::Keygen(options) => keygen::run(&options),
        #[cfg(feature = "lab")]
        Command::Bench(options) => bench::run(&cli.target, options),
        Command::Proxy(options) => proxy::run(&cli.target, &options),
        Command::Scale(options) => scale::run(&options),
        Command::Witness(options) => witness::run(&options),
        Command::Recover(options) => recover::run(&options),
        Command::Client(synod_ctl::Command::Version) => synod_ctl::version(VERSION),
        Command::Client(command) => synod_ctl::run(&cli.target, &command),
        #[cfg(feature = "lab")]
        Command::Experiment(chosen) => experiment::run(&chosen),
        Command::Completions { shell } => {
            let mut script = Vec::new();
            let mut command = serve_flags::with_flags(command());
            clap_complete::generate(shell, &mut command, "synod", &mut script);
            synod_ctl::print::plain(&script);
            ExitCode::SUCCESS
        }
        Command::Man { directory } => man(&directory),
        #[cfg(feature = "lab")]
        Command::Simulate(options) => synod_simulate::run(&options),
        #[cfg(feature = "lab")]
        Command::Test(args) => synod_harness::run(&args),
        #[cfg(feature = "lab")]
        Command::TestClient(args) => synod_test_client::run(&args),
        #[cfg(feature = "lab")]
        Command::Play(options) => synod_play::run(&options, synod_claims::tour::lessons_on),
        #[cfg(feature = "lab")]
        Command::Tour(options) => synod_claims::tour::run(&options),
        Command::Contract(options) => contract::run(&options),
        #[cfg(feature = "lab")]
        Command::Check { cluster: Some(check), .. } => synod_ctl::run_check(&cli.target, &check),
        #[cfg(feature = "lab")]
        Command::Check { histories, .. } => synod_check_cli::run(&histories),
        Command::Serve { flags } => serve::run(serve::Name::Synod, &flags),
    }
}

/// Writes a page for the program and for each of its commands.
fn man(directory: &Path) -> ExitCode {
    let written = std::fs::create_dir_all(directory)
        .and_then(|()| clap_mangen::generate_to(serve_flags::with_flags(command()), directory));
    match written {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("synod man: cannot write into {}: {error}", directory.display());
            ExitCode::FAILURE
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `synod` leaves the flags of a program or a member alone.
    #[test]
    fn arguments_are_reordered() {
        let split =
            |line: &str| ["synod"].into_iter().chain(line.split(' ')).map(OsString::from).collect();
        for (given, expected) in [
            ("--password -x --prefix=true get k", "--password=-x get --prefix k"),
            ("lock n --ttl 5 program --hex=true", "lock --ttl 5 n program --hex=true"),
            ("serve --name a --hex=true", "serve --name a --hex=true"),
            (
                "snapshot restore --data-dir d f --name=n",
                "snapshot restore f --data-dir d --name=n",
            ),
            ("--help get", "--help get"),
        ] {
            let expected: Vec<OsString> = split(expected);
            assert_eq!(
                words::rewrite(&command(), split(given), Dialect::Synod),
                expected,
                "{given}"
            );
        }
    }
}
