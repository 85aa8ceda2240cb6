//! `synod test`: runs real processes under faults, and checks what their clients saw.
//!
//! A *subject* ([`Subject`]) is a system under test together with its clients. In one *run* it
//! starts its nodes, lets clients send requests up to the time limit (the *load*), injects faults
//! meanwhile, and records the clients' operations (the *history*). A *trial*
//! ([`Trial`](subject::Trial)) holds the parameters of a run, and an [`Outcome`](outcome::Outcome)
//! its result. There are two subjects:
//!
//! - `nodes` tests programs that speak the protocol of Maelstrom, Jepsen's workbench for
//!   distributed systems: JSON messages on standard input and output. It also tests any server,
//!   through a client program that speaks this protocol. `workloads` decides what the clients send,
//!   and `message` parses the protocol.
//! - [`cluster`] tests real members of Synod or etcd through the etcd API.
//!
//! A *seed* fixes the random choices of a run. The run's *schedule* is the list of its faults, and
//! a fault's *aim* is the rule that chooses its target or its moment. As in Jepsen, the *nemesis*
//! is the part of a test that injects faults. *Shrinking* repeats a failing run with fewer faults,
//! to find those that the failure needs.
//!
//! A *workload* decides what clients ask, what a reply means for the history, and what the history
//! must satisfy. When all faults have ended, most workloads make *final reads* of all data, which
//! show whether acknowledged writes have survived. An *exchange* is a client's request with its
//! result and its times. The *server file* is the YAML file of `--server`, with the shell commands
//! that run a server and its client.
//!
//! The *checker* (`synod_check`) decides whether a correct system could have produced the history.
//! A run is *valid* if the subject behaved correctly, and *invalid* if it did not. It is *unknown*
//! if it shows too little, or if the check reached a limit. A *figure* is a measurement for the
//! report, such as the latency.
//!
//! Everything around a run is shared by both subjects:
//!
//! | module | contents |
//! |---|---|
//! | [`args`], [`parse`] | the flags of all subjects |
//! | [`schedule`], `fault` | the faults of a run, drawn from a seed or given as text |
//! | [`judge`] | the checker's verdict on a recorded history |
//! | `coverage` | what each fault has tested, and what it has failed to test |
//! | [`outcome`], [`events`] | the result of a run, and the events for its page |
//! | [`campaign`], `shrink` | many seeds side by side, repetition, and shrinking of a failure |
//! | `report`, [`junit`], [`store`] | the result as text, JSON and XML, and its directory |
//! | `page`, `overview`, `trail` | the *page* of a run, `run.html` |

pub mod args;
pub mod campaign;
pub mod cluster;
mod coverage;
pub mod events;
mod fault;
pub mod judge;
pub mod junit;
mod message;
mod nodes;
pub mod outcome;
mod overview;
mod page;
pub mod parse;
mod report;
pub mod schedule;
mod shrink;
pub mod store;
pub mod subject;
mod trail;
mod workloads;

use std::process::ExitCode;

// This is public only for the fuzz targets, which are in another crate.
#[doc(hidden)]
pub use nodes::fuzzing;

use subject::Subject;

/// The exit status if an error has prevented a verdict. The statuses 0, 1 and 3 stand for verdicts,
/// and `campaign::run` returns them.
const EXIT_COULD_NOT_RUN: u8 = 2;

/// The exit status after Ctrl-C. As in shells, it is 128 plus the number of SIGINT.
const EXIT_INTERRUPTED: u8 = 130;

/// Test a distributed program or server, in any language, under faults
#[derive(clap::Args, Debug)]
#[command(
    args_override_self = true,
    after_help = "Exit status: 0 valid, 1 invalid, 2 the test could not run, 3 unknown, 130 interrupted."
)]
pub struct Args {
    #[command(flatten)]
    program: nodes::Args,
    #[command(flatten)]
    common: args::Common,
    #[command(flatten)]
    cluster: cluster::Args,
    /// What the clients do. With --bin or --server: echo, unique-ids, broadcast, g-set, g-counter,
    /// pn-counter, kafka, lin-kv (the default), txn-list-append, txn-rw-register or bank. With
    /// --cluster: one or more of register, watch, lease, lock
    #[arg(long, short, value_name = "NAME")]
    workload: Option<String>,
    /// Arguments for the program under test; put -- before them if one starts with a hyphen
    #[arg(value_name = "ARGS")]
    program_args: Vec<String>,
}

impl Args {
    /// Chooses what is tested: members with `--cluster`, and otherwise a program or server.
    fn subject(&self) -> anyhow::Result<Box<dyn Subject>> {
        if let Some(program) = &self.cluster.cluster {
            // Without `--workload` the list is empty, which selects all workloads together.
            let workloads = self.workload.as_deref().unwrap_or_default();
            return Ok(Box::new(cluster::ClusterTest::new(
                program,
                workloads,
                &self.cluster,
                &self.program_args,
                &self.common,
            )?));
        }
        Ok(Box::new(nodes::Program::new(
            &self.common,
            &self.program,
            self.workload.as_deref(),
            &self.program_args,
        )?))
    }
}

/// Runs `synod test`. It handles Ctrl-C and stops all children of this process, so call it once,
/// from `main`.
pub fn run(args: &Args) -> ExitCode {
    // The supervisor lives until the closure returns. Dropping it kills the remaining children.
    let status = synod_rig::Supervisor::install().and_then(|_supervisor| {
        let subject = args.subject()?;
        campaign::run(&args.common, &*subject)
    });
    // This is checked before `status`, because Ctrl-C makes the runs fail with errors that
    // say nothing about the subject.
    if synod_rig::interrupted() {
        eprintln!("synod test: interrupted; all nodes were stopped");
        return ExitCode::from(EXIT_INTERRUPTED);
    }
    match status {
        Ok(status) => ExitCode::from(status),
        Err(error) => {
            eprintln!("synod test: {error:#}");
            ExitCode::from(EXIT_COULD_NOT_RUN)
        }
    }
}
