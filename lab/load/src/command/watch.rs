//! `synod bench watch`: many watchers, and the latency of their events.

use std::ops::ControlFlow;
use std::process::ExitCode;

use anyhow::Result;
use clap::Args;

use super::flags::Common;
use super::monitor::Monitor;
use super::setting::Setting;
use crate::report::WatchReport;
use crate::watch::{self, Puts, WatchPlan};

#[derive(Args)]
pub(super) struct Options {
    #[command(flatten)]
    pub(super) common: Common,
    /// Number of watchers, each with its own stream
    #[arg(long, default_value_t = 1000)]
    watchers: usize,
    /// Send this many puts per second (an open loop); latency counts from when a put was due.
    /// Without this flag, puts are sent one at a time
    #[arg(long)]
    rate: Option<f64>,
    /// Length of a value, in bytes; at least 20, because it contains the time of the put
    #[arg(long, default_value_t = 256)]
    value_bytes: usize,
}

pub(super) async fn run(setting: &Setting<'_>, options: &Options) -> Result<ExitCode> {
    let common = &options.common;
    let plan = WatchPlan {
        endpoints: (setting.endpoints)()?,
        watchers: options.watchers,
        connections: common.connections,
        puts: Puts { after: common.after()?, rate: options.rate, value_bytes: options.value_bytes },
    };
    plan.check()?;
    common.check_page()?;
    let mut monitor = Monitor::new(&common.pids, plan.puts.after)?;
    let outcome = watch::follow(&plan, |progress| {
        let message = match progress.has_begun {
            false => format!("{} of {} watches created", progress.created, plan.watchers),
            true => format!("{} events", progress.events),
        };
        match monitor.look(progress.has_begun, 0.0, message) {
            true => ControlFlow::Continue(()),
            false => ControlFlow::Break(()),
        }
    })
    .await?;
    let report = WatchReport { plan, outcome, used: monitor.used() };
    let is_interrupted = monitor.is_interrupted();
    drop(monitor);
    common.report(&report.text(), &report.json(), report.chapter())?;
    let outcome = &report.outcome;
    let is_whole = outcome.lost == 0 && outcome.cut.is_none() && outcome.meter.succeeded() > 0;
    Ok(if is_whole || is_interrupted { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}
