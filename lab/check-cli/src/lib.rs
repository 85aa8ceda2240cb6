//! `synod check`: the strongest consistency level of a history, and why it does not have the next
//! one.
//!
//! Reads histories in any supported format and prints a report, or with `--json` one object per
//! history. With `--require`, the exit status is for CI: 0 the level holds, 1 it does not, 2 the
//! input is invalid, 3 unknown within the limits. The checker itself is a library without clock or
//! terminal; this crate adds both.

use std::fs::File;
use std::io::{BufRead, BufReader, Read, Write};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use anyhow::Context;
use synod_chart::{progress, text};
use synod_check::assessment::{Assessment, Recording, Requirement};
use synod_check::bracket::Bracket;
use synod_check::budget::{Budget, Watcher};
use synod_check::formats::{Format, ImportError, Keys, Mapping, Options, Reader, Robustness};
use synod_check::guarantees::Guarantee;
use synod_check::history::{Datum, ModelKind};
use synod_check::verdict::Level;
use synod_check::{html, json};

mod answer;
mod argument;
mod directories;
mod report;

pub use answer::answer;
use report::{Report, Required, Style};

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
    /// Exit with 1 unless every history has this level or guarantee (3 if that is unknown)
    #[arg(long, value_name = "LEVEL", value_parser = requirement)]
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
    #[arg(long, value_name = "FORMAT", value_parser = format)]
    format: Option<Format>,
    /// The model, instead of detecting it: register, versioned-register, kv, etcd, set, counter,
    /// queue, unordered-queue, stack, priority-queue, mutex, list-append, txn-register or bank
    #[arg(long, value_name = "MODEL", value_parser = model)]
    model: Option<ModelKind>,
    /// The meaning of a pair [a b], if the history is ambiguous: the value b of key a (each), or a
    /// single value (one)
    #[arg(long, value_name = "each|one", value_parser = keys)]
    keys: Option<Keys>,
    /// Initial value of every register: a number, a text, or nil
    #[arg(long, value_name = "VALUE", value_parser = datum, allow_hyphen_values = true)]
    initial: Option<Datum>,
    /// The sum of a bank's balances [default: that of the reads before the first transfer, or else
    /// of most reads]
    #[arg(long, alias = "total-amount", value_name = "AMOUNT", allow_negative_numbers = true)]
    total: Option<i64>,
    /// Your own names for operations, for example fetch=read,store=write; NAME=ignore skips an
    /// operation
    #[arg(long, value_name = "NAME=OPERATION", value_parser = renaming, value_delimiter = ',')]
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

fn requirement(name: &str) -> Result<Bracket, String> {
    let of_transactions =
        Level::TRANSACTIONS.into_iter().filter(|level| !Level::ALL.contains(level));
    let levels = Level::ALL.into_iter().chain(of_transactions).map(Level::name);
    let known: Vec<&str> = levels
        .chain(Guarantee::ALL.iter().map(|guarantee| guarantee.name()))
        .chain(Bracket::names())
        .collect();
    Bracket::by_name(name).ok_or_else(|| format!("unknown level; use one of {}", known.join(", ")))
}

fn format(name: &str) -> Result<Format, String> {
    let known = || Format::ALL.map(|(_, name)| name).join(", ");
    match name {
        // The library reads this notation of sessions along with dbcop's.
        "plume" | "polysi" => Ok(Format::Dbcop),
        "textbook" => Ok(Format::Cases),
        _ => Format::by_name(name)
            .ok_or_else(|| format!("unknown format; use one of {}, plume, textbook", known())),
    }
}

fn renaming(pair: &str) -> Result<(String, String), String> {
    let (name, operation) =
        pair.split_once('=').ok_or("expected NAME=OPERATION, for example fetch=read")?;
    Mapping::default().insert(name, operation).map_err(|error| error.to_string())?;
    Ok((name.to_string(), operation.to_string()))
}

fn model(name: &str) -> Result<ModelKind, String> {
    let known = || ModelKind::ALL.map(|(_, name)| name).join(", ");
    ModelKind::by_name(name).ok_or_else(|| format!("unknown model; use one of {}", known()))
}

fn keys(name: &str) -> Result<Keys, String> {
    match name {
        "each" => Ok(Keys::Each),
        "one" => Ok(Keys::One),
        _ => {
            Err("expected each (a pair is a key and its value) or one (a pair is a value)"
                .to_string())
        }
    }
}

fn datum(text: &str) -> Result<Datum, String> {
    Ok(match (text, text.parse()) {
        ("nil" | "null", _) => Datum::Nil,
        (_, Ok(number)) => Datum::Int(number),
        _ => Datum::text(text),
    })
}

/// The result of the whole run; a later variant takes precedence.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Status {
    Holds,
    Unknown,
    Fails,
    Unusable,
}

impl From<Status> for ExitCode {
    fn from(status: Status) -> ExitCode {
        ExitCode::from(match status {
            Status::Holds => 0,
            Status::Fails => 1,
            Status::Unusable => 2,
            Status::Unknown => 3,
        })
    }
}

/// Checks every history of every file.
#[must_use]
pub fn run(args: &Args) -> ExitCode {
    check(args).unwrap_or_else(|error| {
        eprintln!("synod check: {error:#}");
        Status::Unusable.into()
    })
}

/// Fails if a page cannot be written or standard output is closed. An invalid input only sets the
/// exit status.
fn check(args: &Args) -> anyhow::Result<ExitCode> {
    let mut reader = Reader::default();
    reader.options =
        Options { format: args.format, model: args.model, initial: args.initial.clone() };
    reader.keys = args.keys;
    for (name, operation) in &args.map {
        reader.mapping.insert(name, operation)?;
    }
    let mut run = Run { args, status: Status::Holds, checked: 0, failed: None };
    if is_robustness_run(&args.files) {
        let files: Vec<(PathBuf, i64)> =
            args.files.iter().map(|file| (file.clone(), client_of(file))).collect();
        run.robustness("robustness", &files);
    } else {
        // Each argument may hold one process. Checked one by one, they would hide a violation.
        let lines: Vec<&str> =
            args.files.iter().filter_map(|file| argument::history(file)).collect();
        if !lines.is_empty() {
            run.input(Path::new(ARGUMENT), lines.join("\n").as_bytes(), ARGUMENT, &reader);
        }
        for file in args.files.iter().filter(|file| argument::history(file).is_none()) {
            if file.is_dir() {
                let files = reports(file)?;
                let histories =
                    if files.is_empty() { directories::histories(file)? } else { Vec::new() };
                if histories.is_empty() {
                    run.robustness(&file.display().to_string(), &files);
                }
                histories.iter().for_each(|(file, name)| run.file(file, name, &reader));
            } else {
                let name = file.file_name().unwrap_or(file.as_os_str()).to_string_lossy();
                run.file(file, &name, &reader);
            }
        }
    }
    match run.failed.take() {
        Some(error) => Err(error),
        None => Ok(run.status.into()),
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
fn reports(directory: &Path) -> anyhow::Result<Vec<(PathBuf, i64)>> {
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
    Ok(files.map(|file| (file.clone(), client_of(&file))).collect())
}

struct Run<'a> {
    args: &'a Args,
    status: Status,
    checked: usize,
    /// An error of this program rather than of the input.
    failed: Option<anyhow::Error>,
}

impl Run<'_> {
    fn unusable(&mut self, file: &Path, why: &dyn std::fmt::Display) {
        progress::clear();
        eprintln!("{}: {why}", file.display());
        self.status = self.status.max(Status::Unusable);
    }

    fn file(&mut self, file: &Path, name: &str, reader: &Reader) {
        let input: Box<dyn Read> = if file == Path::new("-") {
            Box::new(std::io::stdin().lock())
        } else {
            match File::open(file) {
                Ok(opened) => Box::new(opened),
                Err(error) => return self.unusable(file, &error),
            }
        };
        let input = BufReader::with_capacity(1 << 16, input);
        // Standard input may be typed.
        if file.is_file() {
            progress::step(0, 1, &format!("{name}: reading"));
        }
        self.input(file, input, name, reader);
    }

    fn input(&mut self, file: &Path, input: impl BufRead, name: &str, reader: &Reader) {
        if let Err(error) = reader.read(input, name, &mut |recording| self.history(recording)) {
            self.unreadable(file, &error);
        }
    }

    /// An error about text that a person typed quotes that text, on a line of its own.
    fn unreadable(&mut self, file: &Path, error: &ImportError) {
        let message = format!("{}: {error}", file.display());
        let Some((expected, found)) = message.rsplit_once('\n') else {
            return self.unusable(file, error);
        };
        progress::clear();
        eprintln!("{}{found}", text::paragraph(expected));
        self.status = self.status.max(Status::Unusable);
    }

    fn robustness(&mut self, name: &str, files: &[(PathBuf, i64)]) {
        let mut run = Robustness::new(name);
        for (file, client) in files {
            let opened = match File::open(file) {
                Ok(opened) => opened,
                Err(error) => return self.unusable(file, &error),
            };
            run.set_client(*client);
            if let Err(error) = run.read(BufReader::with_capacity(1 << 16, opened)) {
                return self.unusable(file, &error);
            }
        }
        if files.is_empty() {
            return self.unusable(
                Path::new(name),
                &"no history found; expected a Jepsen or Maelstrom store, or etcd's \
                 operations.json or watch.json",
            );
        }
        self.history(run.finish().into());
    }

    fn history(&mut self, mut recording: Recording) {
        if self.failed.is_some() {
            return;
        }
        self.checked += 1;
        if let Some(total) = self.args.total {
            if recording.history.model != ModelKind::Bank {
                let why = format!(
                    "--total applies to a bank, but this was read as {}",
                    recording.read_as()
                );
                return self.unusable(Path::new(&recording.history.name), &why);
            }
            recording.set_total(total);
        }
        if self.args.require.as_ref().is_some_and(Bracket::is_isolation_level) {
            recording.judge_as_transactions();
        }
        if let Err(error) = self.judge(&recording) {
            self.failed = Some(error);
        }
    }

    /// Sets the exit status by `--require`, and returns the answer.
    fn require<'a>(&mut self, model: &'a Bracket, assessment: &Assessment<'_>) -> Required<'a> {
        let file = &assessment.recording.history.name;
        let (holds, by) = model.decided(assessment);
        let (status, reason) = match holds {
            Some(true) => (Status::Holds, "holds, because it follows from"),
            Some(false) => (Status::Fails, "is violated, because it implies"),
            None => (Status::Unknown, "is unknown, because the checker can only derive it from"),
        };
        if !model.is_exact() {
            eprintln!("{file}: {} {reason} {}", model.name, by.name());
        } else if matches!(by, Requirement::Guarantee(guarantee) if assessment.guarantee(guarantee).is_none())
        {
            eprintln!("{file}: {} does not apply to {}", by.name(), assessment.recording.read_as());
        }
        self.status = self.status.max(status);
        let derived_name = if model.is_exact() { None } else { Some(model.name.as_str()) };
        Required { derived_name, decided_by: by, holds }
    }

    fn judge(&mut self, recording: &Recording) -> anyhow::Result<()> {
        let history = &recording.history;
        let terminal = Terminal::new(&history.name);
        let budget = Budget {
            steps_max: self.args.steps_max,
            memory_max: self
                .args
                .memory_max
                .saturating_mul(1 << 20)
                .saturating_sub(OWN_BYTES)
                .max(1 << 20),
            deadline: self.args.time_max.map(Duration::from_secs),
            threads: self.args.threads.unwrap_or_else(cpu_cores).max(1),
            watcher: &terminal,
        };
        let assessment = Assessment::of(recording, &budget);
        progress::clear();
        let required = self.args.require.as_ref().map(|model| self.require(model, &assessment));
        let mut out = std::io::stdout().lock();
        if self.args.json {
            writeln!(out, "{}", json::assessment_line(&assessment))?;
            // With --json, standard output has JSON only.
            if self.args.explain
                && let Some(words) =
                    assessment.explanation(required.map(|required| required.decided_by))
            {
                eprintln!("{words}");
            }
        } else {
            let is_named = !["-", ARGUMENT].contains(&history.name.as_str());
            let style = Style { is_named, explains: self.args.explain, notes: None };
            let report = Report::new(&assessment, required.as_ref(), &style);
            let gap = if self.checked > 1 { "\n" } else { "" };
            write!(out, "{gap}{}{}", report.text(), report.footer(self.args.details))?;
        }
        if let Some(page) = &self.args.html {
            let page = numbered(page, self.checked);
            std::fs::write(&page, html::page(history, &assessment.report))
                .with_context(|| format!("cannot write {}", page.display()))?;
        }
        Ok(())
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
        if done < all && self.shown_at.swap(tenths, Relaxed) != tenths {
            progress::step(done as usize, all as usize, &format!("{}: {phase}", self.name));
        }
    }
}
