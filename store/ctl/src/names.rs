//! The program under the names `etcdctl` and `etcdutl`.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Result, anyhow, ensure};
use clap::builder::BoolishValueParser;
use clap::error::{ContextKind, ErrorKind};
use clap::parser::ValueSource;
use clap::{ArgAction, ArgMatches, CommandFactory, FromArgMatches, Parser, Subcommand};
use synod_front::service::ETCD_VERSION;
use synod_member::recover::examine;
use synod_member::restore::{Hash, Image};

use super::check::Check;
use super::options::{self, Options};
use super::snapshot::Snapshot;
use super::style::{Format, Style};
use super::target::Target;
use super::usage::{etcdctl_status, exit_code};
use super::words::{self, Dialect};
use super::{Command, etcdctl_json, maintenance, print, snapshot};

/// A command-line client for etcd's v3 API
#[derive(Parser)]
#[command(name = "etcdctl", disable_version_flag = true, args_override_self = true)]
struct Etcdctl {
    #[command(flatten)]
    target: Target,
    #[command(flatten)]
    options: Options,
    #[command(subcommand)]
    command: EtcdctlCommand,
}

#[derive(Subcommand)]
enum EtcdctlCommand {
    #[command(flatten)]
    Client(Command),
    /// Check the performance of the cluster
    #[command(subcommand)]
    Check(Check),
    /// List the flags that every command takes
    Options,
    /// Write a completion script to standard output
    Completion {
        /// The shell
        shell: clap_complete::Shell,
    },
}

/// Builds the parser for `etcdctl`. As in etcdctl, an empty environment variable counts as unset,
/// and the variable of a boolean flag may be 1 or 0.
pub(super) fn etcdctl_command() -> clap::Command {
    // etcdctl accepts a negative `--limit` or `--rev`, which means the same as 0.
    let any_number = |arg: clap::Arg| arg.value_parser(clap::value_parser!(i64));
    let get = |get: clap::Command| get.mut_arg("limit", any_number).mut_arg("rev", any_number);
    Etcdctl::command().mut_subcommand("get", get).mut_args(|arg| {
        let is_empty =
            arg.get_env().and_then(std::env::var_os).is_some_and(|value| value.is_empty());
        let arg = if is_empty { arg.env(None) } else { arg };
        let is_boolean =
            matches!(arg.get_action(), ArgAction::SetTrue) || arg.is_require_equals_set();
        if is_boolean { arg.value_parser(BoolishValueParser::new()) } else { arg }
    })
}

/// Runs the program as `etcdctl`.
pub fn etcdctl(words: Vec<OsString>) -> ExitCode {
    let root = etcdctl_command();
    let (Etcdctl { mut target, options, command }, matches) = parse(&root, words);
    Style { format: target.write_out, hex: target.hex, is_etcdctl: true }.set();
    if options.is_debugging() {
        options::print_values(&root, &matches);
    }
    let has_timeout = matches.value_source("command_timeout") != Some(ValueSource::DefaultValue);
    if let Err(error) = options.apply(&mut target, has_timeout) {
        print::complain(&error);
        return exit_code(&error);
    }
    match command {
        EtcdctlCommand::Client(command) => super::run(&target, &command),
        EtcdctlCommand::Check(check) => super::run_check(&target, &check),
        EtcdctlCommand::Options => {
            options::list(&root);
            ExitCode::SUCCESS
        }
        EtcdctlCommand::Completion { shell } => complete::<Etcdctl>(shell, "etcdctl"),
    }
}

/// Prints the shell completion script for the program `name`.
fn complete<P: CommandFactory>(shell: clap_complete::Shell, name: &str) -> ExitCode {
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut P::command(), name, &mut script);
    print::plain(&script);
    ExitCode::SUCCESS
}

/// Administration of snapshots and data directories without a running member
#[derive(Parser)]
#[command(name = "etcdutl", disable_version_flag = true, args_override_self = true)]
struct Etcdutl {
    /// Output format
    #[arg(short = 'w', long, global = true, value_enum, default_value = "simple")]
    write_out: Format,
    #[command(subcommand)]
    command: EtcdutlCommand,
}

#[derive(Subcommand)]
enum EtcdutlCommand {
    /// Inspect and restore snapshots
    #[command(subcommand)]
    Snapshot(Offline),
    /// Print the HashKV of a snapshot or of a storage file
    Hashkv {
        /// The file
        file: PathBuf,
        /// The last revision to hash; 0: the latest
        #[arg(long, default_value_t = 0, value_parser = clap::value_parser!(i64).range(0..))]
        rev: i64,
    },
    /// Verify the data directory of a stopped member; Synod needs no defragmentation
    Defrag {
        /// The data directory
        #[arg(long)]
        data_dir: PathBuf,
    },
    /// Print the version
    Version,
    /// Write a completion script to standard output
    Completion {
        /// The shell
        shell: clap_complete::Shell,
    },
}

#[derive(Subcommand)]
enum Offline {
    /// Print what a snapshot contains
    Status {
        /// The file
        file: PathBuf,
    },
    /// Prepare a member's data directory from a snapshot
    Restore {
        /// The file
        file: PathBuf,
        /// The flags of etcdutl, or of the member
        #[arg(trailing_var_arg = true, allow_hyphen_values = true, value_name = "FLAGS")]
        flags: Vec<String>,
    },
}

/// Runs the program as `etcdutl`.
pub fn etcdutl(words: Vec<OsString>) -> ExitCode {
    let (Etcdutl { write_out, command }, _) = parse(&Etcdutl::command(), words);
    Style { format: write_out, hex: false, is_etcdctl: true }.set();
    let format = write_out.of_rows();
    let outcome = match command {
        EtcdutlCommand::Snapshot(Offline::Status { file }) => {
            snapshot::offline(format, &Snapshot::Status { file })
        }
        EtcdutlCommand::Snapshot(Offline::Restore { file, flags }) => {
            snapshot::offline(format, &Snapshot::Restore { file, flags })
        }
        EtcdutlCommand::Hashkv { file, rev } => hash_kv(format, &file, rev),
        EtcdutlCommand::Defrag { data_dir } => defrag(&data_dir),
        EtcdutlCommand::Version => {
            print::say(&format!("etcdutl version: {ETCD_VERSION}"));
            print::say(&format!("API version: {}", maintenance::api_version()));
            Ok(ExitCode::SUCCESS)
        }
        EtcdutlCommand::Completion { shell } => Ok(complete::<Etcdutl>(shell, "etcdutl")),
    };
    outcome.unwrap_or_else(|error| {
        print::complain(&error);
        exit_code(&error)
    })
}

/// Runs `etcdutl defrag`. Synod needs no defragmentation, so this only verifies the directory.
fn defrag(directory: &Path) -> Result<ExitCode> {
    let found = examine(directory)?.everything;
    let directory = directory.display();
    print::say(&format!(
        "finished defragmenting directory[{directory}]: intact up to revision {}, with nothing to free",
        found.revision
    ));
    Ok(ExitCode::SUCCESS)
}

/// Runs `etcdutl hashkv`: prints the hash of a file's key history up to `revision`.
fn hash_kv(format: Format, file: &Path, revision: i64) -> Result<ExitCode> {
    let (store, _) = Image::open(file, Hash::Skipped)?.read()?;
    ensure!(
        revision <= store.revision(),
        "--rev={revision}: the file ends with revision {}",
        store.revision()
    );
    let hash =
        store.view().hash_kv(revision).map_err(|error| anyhow!("{}: {error}", file.display()))?;
    let row =
        [hash.hash.to_string(), hash.hash_revision.to_string(), hash.compact_revision.to_string()];
    match Style::get().format {
        Format::Fields => {
            for (name, value) in ["Hash", "Hash revision", "Compact revision"].into_iter().zip(row)
            {
                print::say(&format!("\"{name}\" : {value}"));
            }
        }
        Format::Json | Format::Protobuf => {
            print::say(&etcdctl_json::object(
                ["hash", "hashRevision", "compactRevision"].into_iter().zip(row),
            ));
        }
        _ => {
            print::rows(format, &["hash", "hash revision", "compact revision"], vec![row.to_vec()])
        }
    }
    Ok(ExitCode::SUCCESS)
}

/// Parses a command line, or exits as etcd's tools do.
fn parse<P: FromArgMatches>(root: &clap::Command, words: Vec<OsString>) -> (P, ArgMatches) {
    let words = words::rewrite(root, words, Dialect::Etcd);
    let matches = root.clone().try_get_matches_from(&words);
    let error = match matches.and_then(|matches| Ok((P::from_arg_matches(&matches)?, matches))) {
        Ok(parsed) => return parsed,
        Err(error) => error,
    };
    match error.kind() {
        // A group of commands prints its help, and succeeds.
        ErrorKind::MissingSubcommand | ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand => {
            let asked =
                root.clone().try_get_matches_from(words.into_iter().chain(["--help".into()]));
            asked.err().unwrap_or(error).exit()
        }
        // clap reports `--help` as an error that goes to standard output.
        _ if !error.use_stderr() => error.exit(),
        _ => {
            eprint!("Error: {}", error.to_string().trim_start_matches("error: "));
            std::process::exit(usage_status(&error).into())
        }
    }
}

/// Returns etcdctl's exit status for a usage error: 1 if its flag parser would reject the command
/// line, and 4 or 128 if the command itself would.
fn usage_status(error: &clap::Error) -> u8 {
    let context = |kind| error.get(kind).map(ToString::to_string).unwrap_or_default();
    let argument = context(ContextKind::InvalidArg);
    // etcdctl parses the value of `--lease` in the command, not in its flag parser.
    let is_flag = argument.starts_with('-') && !argument.starts_with("--lease");
    match error.kind() {
        ErrorKind::InvalidSubcommand => etcdctl_status::ERROR,
        ErrorKind::InvalidValue if is_flag && !context(ContextKind::InvalidValue).is_empty() => {
            etcdctl_status::BAD_FEATURE
        }
        ErrorKind::InvalidValue
        | ErrorKind::ValueValidation
        | ErrorKind::UnknownArgument
        | ErrorKind::TooManyValues
            if is_flag =>
        {
            etcdctl_status::ERROR
        }
        _ => etcdctl_status::BAD_ARGUMENTS,
    }
}
