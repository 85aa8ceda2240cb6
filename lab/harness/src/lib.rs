//! `synod test`: runs real processes under faults, and checks what their clients saw.
//!
//! A [`Subject`] is something that can be tested. It executes one [`Trial`](subject::Trial) and
//! returns an [`Outcome`](outcome::Outcome). Everything around that is shared:
//!
//! | module | contents |
//! |---|---|
//! | [`args`] | the flags of all subjects |
//! | [`schedule`] | the faults of a run, drawn from a seed or given as text |
//! | [`judge`] | the checker's verdict on a recorded history |
//! | [`outcome`], [`events`] | the result of a run, and the events for its page |
//! | [`campaign`] | many seeds side by side, repetition, shrinking, reports |
//! | [`cluster`] | the subject of `--cluster`: real members of Synod or etcd |
//!
//! `nodes` is the subject for programs that speak Maelstrom's protocol and for servers whose client
//! does. `workloads` are its clients.

pub mod args;
pub mod campaign;
pub mod cluster;
mod coverage;
pub mod events;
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

#[doc(hidden)]
pub use nodes::fuzzing;

use subject::Subject;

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
    let status = synod_rig::Supervisor::install().and_then(|_supervisor| {
        let subject = args.subject()?;
        campaign::run(&args.common, &*subject)
    });
    // Ctrl-C makes the runs fail with errors that say nothing about the subject.
    if synod_rig::interrupted() {
        eprintln!("synod test: interrupted; all nodes were stopped");
        return ExitCode::from(130);
    }
    match status {
        Ok(status) => ExitCode::from(status),
        Err(error) => {
            eprintln!("synod test: {error:#}");
            ExitCode::from(2)
        }
    }
}
