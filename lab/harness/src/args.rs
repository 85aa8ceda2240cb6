//! The flags that all subjects of `synod test` share: the load, the faults, the seeds and the
//! output.
//!
//! In `--schedule`, `kill@8+1:ack` kills a node at second 8 for one second, and chooses the next
//! node that acknowledges a write.
//!
//! The doc comments of the fields of [`Common`] are the text of `--help`. A flag is an `Option` if
//! its default depends on the subject or on other flags. The parser `count::<N>` accepts the whole
//! numbers from 1 to `N`.

use std::path::PathBuf;
use std::time::Duration;

use crate::parse::{count, non_negative, positive_seconds};
use crate::schedule::{FaultKind, Schedule};

// Each node is a process on this machine.
/// The most nodes in one run of `synod test`.
pub const NODES_MAX: usize = 500;

/// The most concurrent clients in one run of `synod test`.
pub const CLIENTS_MAX: usize = 10_000;

/// The flags of all subjects.
#[derive(clap::Args, Clone, Debug)]
pub struct Common {
    /// Number of nodes
    #[arg(long, value_name = "N", value_parser = count::<NODES_MAX>, help_heading = "Load")]
    pub node_count: Option<usize>,
    /// How long clients send requests
    #[arg(long, value_name = "SECONDS", default_value = "60", value_parser = positive_seconds, help_heading = "Load")]
    pub time_limit: Duration,
    /// Requests per second, of all clients together [default with --bin: 5, with --server: 50]
    #[arg(long, value_name = "N", value_parser = non_negative, help_heading = "Load")]
    pub rate: Option<f64>,
    /// Number of clients; 4n means four for each node [default with --bin: 1n, with --server: 4n]
    #[arg(long, value_name = "N", value_parser = concurrency, help_heading = "Load")]
    pub concurrency: Option<Concurrency>,

    /// Faults to inject, separated by commas: partition, kill, pause, loss, duplicate, reorder,
    /// leader, power, slow-disk, disk-error, members, a fault that the server file defines, or all.
    /// These are not part of all: wipe, corrupt, disk-full, startup-power, clock
    #[arg(long, value_name = "FAULTS", value_delimiter = ',', value_parser = nemesis, help_heading = "Faults")]
    pub nemesis: Vec<Nemesis>,
    /// Average duration of a fault, and of the pause before the next fault of its kind [default: a
    /// fifth of the time limit, at most 10]
    #[arg(long, value_name = "SECONDS", value_parser = positive_seconds, help_heading = "Faults")]
    pub nemesis_interval: Option<Duration>,
    /// Inject exactly these faults instead of random ones, for example
    /// partition:halves@2+5,kill@8+1:ack
    #[arg(long, value_name = "FAULTS", help_heading = "Faults")]
    pub schedule: Option<Schedule>,

    /// Seed of the faults and the requests [default: random]
    #[arg(long, value_name = "N", help_heading = "Runs")]
    pub seed: Option<u64>,
    /// Run this many consecutive seeds in parallel
    #[arg(long, value_name = "N", value_parser = count::<1_000_000>, help_heading = "Runs")]
    pub seeds: Option<usize>,
    /// Run this many consecutive seeds, one after another
    #[arg(long, value_name = "N", value_parser = count::<1_000_000>, conflicts_with = "seeds", help_heading = "Runs")]
    pub test_count: Option<usize>,
    /// Run one seed this many times, and count how often it fails
    #[arg(long, value_name = "N", value_parser = count::<1_000>, conflicts_with_all = ["seeds", "test_count"], help_heading = "Runs")]
    pub repeat: Option<usize>,
    /// Number of runs at the same time [default: by the number of CPU cores and nodes]
    #[arg(long, short, value_name = "N", value_parser = count::<1_000>, help_heading = "Runs")]
    pub jobs: Option<usize>,
    /// Run the remaining seeds after one has failed
    #[arg(long, help_heading = "Runs")]
    pub keep_going: bool,
    /// Reduce a failing schedule to the fewest faults, and count how often the reduced schedule
    /// fails
    #[arg(long, help_heading = "Runs")]
    pub shrink: bool,

    /// Directory for the results; DIR/latest links to the reported run
    #[arg(long, value_name = "DIR", default_value = "store", help_heading = "Output")]
    pub store: PathBuf,
    /// Print one JSON object for each run; all other text goes to standard error
    #[arg(long, help_heading = "Output")]
    pub json: bool,
    /// Write a JUnit XML report, with one test case for each run
    #[arg(long, value_name = "FILE", help_heading = "Output")]
    pub junit: Option<PathBuf>,
}

/// The value of `--concurrency`: how many clients send requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Concurrency {
    /// This many clients in all, written as `12`.
    Total(usize),
    /// This many clients for each node, written as `4n`.
    PerNode(usize),
}

impl Concurrency {
    /// The total number of clients in a run with this number of nodes.
    ///
    /// # Errors
    /// If it exceeds [`CLIENTS_MAX`].
    pub fn clients(self, nodes: usize) -> anyhow::Result<usize> {
        // The parser has bounded the number as it was written. But it does not know the number of
        // nodes, so the product is checked here.
        let clients = match self {
            Concurrency::Total(clients) => clients,
            Concurrency::PerNode(each) => each * nodes,
        };
        anyhow::ensure!(
            clients <= CLIENTS_MAX,
            "--concurrency gives {clients} clients; the limit is {CLIENTS_MAX}"
        );
        Ok(clients)
    }
}

/// One item of the list in `--nemesis`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Nemesis {
    /// No fault. A test of a cluster injects all faults by default, and `--nemesis none` turns them
    /// off. Next to other items it changes nothing: `kill,none` is the same as `kill`.
    None,
    /// Every kind in the subject's [`fault_kinds`](crate::subject::Subject::fault_kinds). The list
    /// differs between subjects, so it is filled in only after the flags are parsed.
    All,
    /// One kind, given by its name.
    Kind(FaultKind),
}

fn nemesis(word: &str) -> Result<Nemesis, String> {
    match word.trim() {
        // An empty word, as in `--nemesis ""` or after a trailing comma, names no fault.
        "" | "none" => Ok(Nemesis::None),
        "all" => Ok(Nemesis::All),
        // A server file can define faults of its own, and has not been read yet. So an unknown name
        // is accepted here, and is refused before the first run if the file does not define it.
        name => name.parse().map(Nemesis::Kind),
    }
}

fn concurrency(text: &str) -> Result<Concurrency, String> {
    let parsed = match text.trim().strip_suffix('n') {
        Some(each) => count::<CLIENTS_MAX>(each).map(Concurrency::PerNode),
        None => count::<CLIENTS_MAX>(text).map(Concurrency::Total),
    };
    parsed.map_err(|error| format!("{error}, or a multiple of the node count such as 2n"))
}
