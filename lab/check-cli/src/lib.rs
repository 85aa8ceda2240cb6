//! `synod check`: the strongest consistency level of a history, and why it does not have the next
//! one.
//!
//! Reads histories in any supported format and prints a report, or with `--json` one object per
//! history. The exit status is for CI: 0 the level of `--require` holds, or else any level; 1 it
//! does not, or none does; 2 the input is invalid; 3 unknown. The checker itself is a library
//! without clock or terminal; this crate adds both.

use std::fs::File;
use std::io::{BufRead, BufReader, ErrorKind, Read, Write};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use anyhow::Context;
use synod_chart::{progress, text};
use synod_check::bracket::Bracket;
use synod_check::budget::{Budget, Watcher};
use synod_check::formats::{Format, ImportError, Keys, Mapping, Options, Reader, Robustness};
use synod_check::history::{Datum, History, ModelKind};
use synod_check::verdict::Property;
use synod_check::{Wanted, explain, html, json};

mod answer;
mod argument;
mod directories;
mod report;
mod status;

pub use answer::{Answer, answer};
use report::{Checked, Report, Required, Style};
use status::Status;

/// The name of a history that is given as an argument.
const ARGUMENT: &str = "the argument";

/// Find the strongest consistency level of a history
#[derive(clap::Args)]
pub struct Args {
    /// Histories: files in any supported format (gzip too), a directory of etcd robustness
    /// reports, - for standard input, or a short history itself, such as 'P1: w(x,1); P2: r(x,0)'
    #[arg(required = true, value_name = "FILE")]
    files: Vec<PathBuf>,
    /// Print one JSON object for each history
    #[arg(long)]
    json: bool,
    /// Exit with 1 unless every history has this level or guarantee (3 if that is unknown).
    /// In a long history, other levels are then not checked
    /// [default: any level]
    #[arg(long, value_name = "LEVEL", value_parser = parse_requirement)]
    require: Option<Bracket>,
    /// List all operations and steps of the violation
    #[arg(long)]
    explain: bool,
    /// Also print every other level, the algorithms and their times, and the levels of single keys
    #[arg(long)]
    details: bool,
    /// Write a self-contained page with the history and the violation
    #[arg(long, value_name = "FILE")]
    html: Option<PathBuf>,
    /// The format, instead of detecting it: edn, events, jepsen-log, synod, cases, robustness,
    /// dbcop, plume or textbook
    #[arg(long, value_name = "FORMAT", value_parser = parse_format)]
    format: Option<Format>,
    /// The model, instead of detecting it: register, versioned-register, kv, etcd, set, counter,
    /// queue, unordered-queue, stack, priority-queue, mutex, list-append, txn-register or bank
    #[arg(long, value_name = "MODEL", value_parser = parse_model)]
    model: Option<ModelKind>,
    /// The meaning of a pair [a b], if the history is ambiguous: the value b of key a (each), or a
    /// single value (one)
    #[arg(long, value_name = "each|one", value_parser = parse_keys)]
    keys: Option<Keys>,
    /// Initial value of every register: a number, a text, or nil
    #[arg(long, value_name = "VALUE", value_parser = parse_datum, allow_hyphen_values = true)]
    initial: Option<Datum>,
    /// The sum of a bank's balances [default: the sum that was read before the first transfer, or
    /// else the most frequent sum]
    #[arg(long, alias = "total-amount", value_name = "AMOUNT", allow_negative_numbers = true)]
    total: Option<i64>,
    /// Your own names for operations, for example fetch=read,store=write; NAME=ignore skips an
    /// operation
    #[arg(long, value_name = "NAME=OPERATION", value_parser = parse_renaming, value_delimiter = ',')]
    map: Vec<(String, String)>,
    /// Limit of search steps for each level and key
    #[arg(long, value_name = "N", default_value_t = 200_000_000)]
    steps_max: u64,
    /// Memory limit for the search, in MiB
    #[arg(long, value_name = "MIB", default_value_t = 1024)]
    memory_max: usize,
    /// Time limit for each history, in seconds
    #[arg(long, value_name = "SECONDS")]
    time_max: Option<u64>,
    /// Number of threads [default: one per CPU core]
    #[arg(long, value_name = "N")]
    threads: Option<usize>,
}

fn parse_requirement(name: &str) -> Result<Bracket, String> {
    let of_transactions =
        Property::TRANSACTIONS.into_iter().filter(|level| !Property::OPERATIONS.contains(level));
    let levels = Property::OPERATIONS.into_iter().chain(of_transactions).map(Property::name);
    let known: Vec<&str> =
        levels.chain(Property::GUARANTEES.map(Property::name)).chain(Bracket::names()).collect();
    Bracket::by_name(name).ok_or_else(|| format!("unknown level; use one of {}", known.join(", ")))
}

fn parse_format(name: &str) -> Result<Format, String> {
    let known = || Format::ALL.map(|(_, name)| name).join(", ");
    let name = if name == "polysi" { Format::Plume.name() } else { name };
    Format::by_name(name).ok_or_else(|| format!("unknown format; use one of {}", known()))
}

fn parse_renaming(pair: &str) -> Result<(String, String), String> {
    let (name, operation) =
        pair.split_once('=').ok_or("expected NAME=OPERATION, for example fetch=read")?;
    Mapping::default().insert(name, operation).map_err(|error| error.to_string())?;
    Ok((name.to_string(), operation.to_string()))
}

fn parse_model(name: &str) -> Result<ModelKind, String> {
    let known = || ModelKind::ALL.map(|(_, name)| name).join(", ");
    ModelKind::by_name(name).ok_or_else(|| format!("unknown model; use one of {}", known()))
}

fn parse_keys(name: &str) -> Result<Keys, String> {
    match name {
        "each" => Ok(Keys::Each),
        "one" => Ok(Keys::One),
        _ => {
            Err("expected each (a pair is a key and its value) or one (a pair is a value)"
                .to_string())
        }
    }
}

fn parse_datum(text: &str) -> Result<Datum, String> {
    Ok(match (text, text.parse()) {
        ("nil" | "null", _) => Datum::Nil,
        (_, Ok(number)) => Datum::Int(number),
        _ => Datum::text(text),
    })
}

/// Checks every history of every file.
pub fn run(args: &Args) -> ExitCode {
    check(args).unwrap_or_else(|error| {
        eprintln!("synod check: {error:#}");
        Status::Unusable.into()
    })
}

/// Fails if a page or standard output cannot be written. An invalid input only sets the exit
/// status.
fn check(args: &Args) -> anyhow::Result<ExitCode> {
    if let Some(page) = &args.html {
        let inputs = Vec::from_iter(args.files.iter().map(PathBuf::as_path));
        synod_output::check(page, synod_output::Kind::Page, &inputs)
            .with_context(|| format!("--html takes the page to write, not {}", page.display()))?;
    }
    let mut reader = Reader::default();
    reader.options =
        Options { format: args.format, model: args.model, initial: args.initial.clone() };
    reader.keys = args.keys;
    reader.threads = args.threads;
    for (name, operation) in &args.map {
        reader.mapping.insert(name, operation)?;
    }
    let mut batch = Batch { args, status: Status::Holds, checked: 0, failed: None };
    batch.check_arguments(&reader)?;
    match batch.failed {
        Some(error) => Err(error),
        None => Ok(batch.status.into()),
    }
}

/// Whether these files are the reports of one run of etcd's robustness suite, which form one
/// history.
fn is_robustness_run(files: &[PathBuf]) -> bool {
    let named = |file: &PathBuf| {
        file.file_name().is_some_and(|name| name == "operations.json" || name == "watch.json")
    };
    files.len() > 1 && files.iter().all(named)
}

/// The client's number in `.../client-7/operations.json`.
fn client_of(file: &Path) -> i64 {
    let directory =
        file.parent().and_then(Path::file_name).map(|name| name.to_string_lossy().into_owned());
    directory.and_then(|name| name.strip_prefix("client-")?.parse().ok()).unwrap_or(0)
}

/// The reports in a directory and in its `client-N` directories.
fn robustness_reports(directory: &Path) -> anyhow::Result<Vec<PathBuf>> {
    let mut directories = vec![directory.to_path_buf()];
    let entries = std::fs::read_dir(directory)
        .with_context(|| format!("cannot read {}", directory.display()))?;
    for entry in entries {
        let path = entry.with_context(|| format!("cannot read {}", directory.display()))?.path();
        if path.is_dir() {
            directories.push(path);
        }
    }
    directories.sort_by_key(|directory| (client_of(&directory.join("x")), directory.clone()));
    let named =
        |directory: &PathBuf| ["operations.json", "watch.json"].map(|name| directory.join(name));
    let files = directories.iter().flat_map(named).filter(|file| file.is_file());
    Ok(files.collect())
}

/// The checks of one command line. An invalid input is reported, and the other inputs are still
/// checked.
struct Batch<'a> {
    args: &'a Args,
    /// The worst result so far.
    status: Status,
    /// The number of histories so far, including the current one.
    checked: usize,
    /// An error of this program rather than of the input. No history is checked after it.
    failed: Option<anyhow::Error>,
}

impl Batch<'_> {
    /// Checks every file, directory and literal history of the command line.
    fn check_arguments(&mut self, reader: &Reader) -> anyhow::Result<()> {
        let files = &self.args.files;
        if is_robustness_run(files) {
            self.check_robustness("robustness", files);
            return Ok(());
        }
        // Each argument may hold one process. Checked one by one, they would hide a violation.
        let lines: Vec<&str> = files.iter().filter_map(|file| argument::history(file)).collect();
        if !lines.is_empty() {
            self.check_input(Path::new(ARGUMENT), lines.join("\n").as_bytes(), ARGUMENT, reader);
        }
        for file in files.iter().filter(|file| argument::history(file).is_none()) {
            if file.is_dir() {
                self.check_directory(file, reader)?;
            } else {
                let name = file.file_name().unwrap_or(file.as_os_str()).to_string_lossy();
                self.check_file(file, &name, reader);
            }
        }
        Ok(())
    }

    /// Checks etcd's robustness reports in a directory, or else the histories of Jepsen or
    /// Maelstrom.
    fn check_directory(&mut self, directory: &Path, reader: &Reader) -> anyhow::Result<()> {
        let reports = robustness_reports(directory)?;
        if !reports.is_empty() {
            self.check_robustness(&directory.display().to_string(), &reports);
            return Ok(());
        }
        let histories = directories::histories(directory)?;
        if histories.is_empty() {
            self.reject(
                directory,
                &"no history found; expected a Jepsen or Maelstrom store, or etcd's \
                 operations.json or watch.json",
            );
        }
        for (file, name) in &histories {
            self.check_file(file, name, reader);
        }
        Ok(())
    }

    /// Reports an input that cannot be checked, and sets the exit status.
    fn reject(&mut self, file: &Path, why: &dyn std::fmt::Display) {
        progress::clear();
        eprintln!("{}: {why}", file.display());
        self.status = self.status.max(Status::Unusable);
    }

    /// Checks the histories in a file, or on standard input for `-`.
    fn check_file(&mut self, file: &Path, name: &str, reader: &Reader) {
        let input: Box<dyn Read> = if file == Path::new("-") {
            Box::new(std::io::stdin().lock())
        } else {
            match File::open(file) {
                Ok(opened) => Box::new(opened),
                Err(error) => {
                    self.reject(file, &error);
                    let may_be_history = file.to_string_lossy().contains(' ');
                    if may_be_history && error.kind() == std::io::ErrorKind::NotFound {
                        eprintln!(
                            "To type a history, write: synod check 'Alice: w(x,1); Bob: r(x,0)'"
                        );
                    }
                    return;
                }
            }
        };
        let input = BufReader::with_capacity(1 << 16, input);
        // A progress line would disturb a person who types on standard input.
        if file.is_file() {
            progress::step(0, 1, &format!("{name}: reading"));
        }
        self.check_input(file, input, name, reader);
    }

    fn check_input(&mut self, file: &Path, input: impl BufRead, name: &str, reader: &Reader) {
        if let Err(error) = reader.read(input, name, &mut |history| self.check_history(history)) {
            self.reject_unreadable(file, &error);
        }
    }

    /// An error about text that a person typed quotes that text, on a line of its own.
    fn reject_unreadable(&mut self, file: &Path, error: &ImportError) {
        let message = format!("{}: {error}", file.display());
        let Some((expected, found)) = message.rsplit_once('\n') else {
            self.reject(file, error);
            return;
        };
        progress::clear();
        eprintln!("{}{found}", text::paragraph(expected));
        self.status = self.status.max(Status::Unusable);
    }

    /// Checks the reports of all clients of one run of etcd's robustness suite, as one history.
    fn check_robustness(&mut self, name: &str, files: &[PathBuf]) {
        let mut run = Robustness::new(name);
        for file in files {
            let opened = match File::open(file) {
                Ok(opened) => opened,
                Err(error) => {
                    self.reject(file, &error);
                    return;
                }
            };
            run.set_client(client_of(file));
            if let Err(error) = run.read(BufReader::with_capacity(1 << 16, opened)) {
                self.reject(file, &error);
                return;
            }
        }
        self.check_history(run.finish());
    }

    /// Applies the flags that change what a history means, and judges it.
    fn check_history(&mut self, mut history: History) {
        if self.failed.is_some() {
            return;
        }
        self.checked += 1;
        if let Some(total) = self.args.total {
            if history.model != ModelKind::Bank {
                let why = format!(
                    "--total applies to a bank, but this was read as {}",
                    history.read_as()
                );
                self.reject(Path::new(&history.name), &why);
                return;
            }
            history.total = Some(total);
        }
        if self.args.require.as_ref().is_some_and(Bracket::is_isolation_level) {
            history.judge_as_transactions();
        }
        if let Err(error) = self.judge(&history) {
            self.failed = Some(error);
        }
    }

    /// Sets the exit status by `--require`, and returns the answer.
    fn require<'a>(&mut self, model: &'a Bracket, checked: &Checked<'_>) -> Required<'a> {
        let file = &checked.history.name;
        let (holds, by) = model.decided(&checked.report);
        let (status, reason) = match holds {
            Some(true) => (Status::Holds, "holds, because it follows from"),
            Some(false) => (Status::Fails, "is violated, because it implies"),
            None => (Status::Unknown, "is unknown, because the checker can only derive it from"),
        };
        let is_derived = !model.is_exact() && model.own_guarantee() != Some(by);
        if is_derived {
            eprintln!("{file}: {} {reason} {}", model.name, by.name());
        } else if !by.is_level() && checked.report.finding(by).is_none() {
            eprintln!("{file}: {} does not apply to {}", by.name(), checked.history.read_as());
        }
        self.status = self.status.max(status);
        let derived_name = is_derived.then_some(model.name.as_str());
        Required { derived_name, decided_by: by, holds }
    }

    /// Judges a history, prints the result, and writes the page of `--html`.
    fn judge(&mut self, history: &History) -> anyhow::Result<()> {
        let terminal = Terminal::new(&history.name);
        let budget = budget(self.args, &terminal);
        let required = self.args.require.as_ref().map(Bracket::properties);
        let wanted = required.as_deref().map_or(Wanted::All, Wanted::Required);
        let checked = Checked { history, report: synod_check::check(history, wanted, &budget) };
        progress::clear();
        let mut required = None;
        if let Some(model) = &self.args.require {
            required = Some(self.require(model, &checked));
        } else {
            self.status = self.status.max(Status::without_requirement(history, &checked.report));
        }
        if self.args.json {
            print(&format!("{}\n", json::line(history, &checked.report)))?;
            // With --json, standard output has JSON only.
            if self.args.explain
                && let Some(words) = explain::explanation(
                    history,
                    &checked.report,
                    required.map(|required| required.decided_by),
                    &budget,
                )
            {
                eprintln!("{words}");
            }
        } else {
            let is_named = !["-", ARGUMENT].contains(&history.name.as_str());
            let style = Style { is_named, explains: self.args.explain, notes: None };
            let report = Report::new(&checked, required.as_ref(), &style, &budget);
            let gap = if self.checked > 1 { "\n" } else { "" };
            print(&format!("{gap}{}{}", report.text(), report.footer(self.args.details)))?;
        }
        if let Some(page) = &self.args.html {
            let page = numbered(page, self.checked);
            synod_output::write(
                &page,
                synod_output::Kind::Page,
                html::page(history, &checked.report, &budget),
            )
            .with_context(|| format!("cannot write {}", page.display()))?;
        }
        Ok(())
    }
}

/// Writes to standard output. A reader such as `head` may leave early. The checks then continue,
/// because the exit status must be the verdict on all histories.
fn print(text: &str) -> anyhow::Result<()> {
    match std::io::stdout().write_all(text.as_bytes()) {
        Err(error) if error.kind() == ErrorKind::BrokenPipe => Ok(()),
        result => result.context("cannot write to standard output"),
    }
}

/// The limits that the flags set for one history.
fn budget<'a>(args: &Args, watcher: &'a dyn Watcher) -> Budget<'a> {
    const MIB: usize = 1 << 20;
    let search_bytes = args.memory_max.saturating_mul(MIB).saturating_sub(OWN_BYTES);
    Budget {
        steps_max: args.steps_max,
        memory_max: search_bytes.max(MIB),
        deadline: args.time_max.map(Duration::from_secs),
        threads: args.threads.unwrap_or_else(cpu_cores).max(1),
        watcher,
    }
}

fn cpu_cores() -> usize {
    std::thread::available_parallelism().map_or(1, std::num::NonZero::get)
}

/// `page.html`, then `page-2.html` and so on for inputs with several histories.
fn numbered(page: &Path, number: usize) -> PathBuf {
    if number == 1 {
        return page.to_path_buf();
    }
    let stem = page.file_stem().unwrap_or_default().to_string_lossy();
    let extension = page
        .extension()
        .map(|extension| format!(".{}", extension.to_string_lossy()))
        .unwrap_or_default();
    page.with_file_name(format!("{stem}-{number}{extension}"))
}

/// Memory of the command without any search state; the limit applies to the whole.
const OWN_BYTES: usize = 12 << 20;

/// A clock, and progress on standard error.
struct Terminal {
    start: Instant,
    name: String,
    /// The time of the last step, in tenths of a second.
    shown_at: AtomicU64,
}

impl Terminal {
    fn new(name: &str) -> Terminal {
        progress::step(0, 1, &format!("{name}: checking"));
        Terminal { start: Instant::now(), name: name.to_string(), shown_at: AtomicU64::new(0) }
    }
}

impl Watcher for Terminal {
    fn now(&self) -> Duration {
        self.start.elapsed()
    }

    fn progress(&self, phase: &str, done: u64, all: u64) {
        // It is called for every key, so most calls must be cheap.
        let tenths = (self.now().as_millis() / 100) as u64;
        if done >= all {
            return;
        }
        let shown_at = self.shown_at.swap(tenths, Relaxed);
        if shown_at != tenths {
            progress::step(done as usize, all as usize, &format!("{}: {phase}", self.name));
        }
    }
}
