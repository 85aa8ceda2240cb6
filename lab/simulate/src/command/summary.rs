//! What `synod simulate` tells a person about a campaign: its clusters, its figures, its failures
//! and its verdict.
//!
//! Sentences are wrapped to 100 columns. A command stays on one line, so that it can be copied.

use std::fmt::Write as _;

use synod_chart::text::paragraph;
use synod_sim::faults::FaultKind;
use synod_sim::report::{self, Report};
use synod_sim::swarm::RunOptions;
use synod_sim::world::LIVENESS_ELECTIONS_MAX;
use synod_store_sim::protocols::Simulator;

/// Up to this many seeds, the number of members is given for each seed.
const SEEDS_NAMED: usize = 5;

fn counted(count: u64, noun: &str) -> String {
    if count == 1 { format!("1 {noun}") } else { format!("{count} {noun}s") }
}

/// How many members the cluster of each seed starts with.
pub(super) fn members(
    simulator: &Simulator,
    report: &Report,
    options: &RunOptions,
) -> anyhow::Result<String> {
    let mut sizes = Vec::new();
    for run in &report.seeds {
        sizes.push(simulator.draw(run.seed, options)?.nodes);
    }
    let Some(&smallest) = sizes.iter().min() else { return Ok(String::new()) };
    let largest = sizes.iter().copied().max().unwrap_or(smallest);
    let mut text = if sizes.len() <= SEEDS_NAMED {
        let mut text =
            format!("Seed {} starts with {}", report.seeds[0].seed, counted(sizes[0], "member"));
        for (run, size) in report.seeds.iter().zip(&sizes).skip(1) {
            write!(text, ", seed {} with {size}", run.seed)?;
        }
        text + "."
    } else if smallest == largest {
        format!("Each seed starts with {}.", counted(smallest, "member"))
    } else {
        format!("The seeds start with {smallest} to {largest} members.")
    };
    if options.nodes.is_none() && largest == 1 {
        let usual = (*simulator.nodes().start()).max(3);
        write!(text, " To start with a cluster of several members, add --nodes {usual}.")?;
    } else if options.nodes.is_none() {
        text.push_str(" To choose the number, add --nodes N.");
    }
    if let Some(liars) = options.liars {
        write!(text, " {liars} of them may lie.")?;
    }
    Ok(paragraph(&text))
}

/// The main figures and the failures. The text depends on the report alone, so merged shards give
/// the same text.
pub(super) fn figures(report: &Report) -> String {
    let count = |name: &str| report.counts.get(name).copied().unwrap_or_default();
    let seeds = report.seeds.len();
    // These two hit single packets and connections, by the hundred. The page of a run does not list
    // them among its faults, so they are counted apart here too.
    let mut faults: u64 = report.faults.values().sum();
    let mut besides = String::new();
    for (kind, noun) in [
        (FaultKind::Corrupt, "corrupted packet"),
        (FaultKind::MissingHint, "unnoticed disconnection"),
    ] {
        if let Some(&count) = report.faults.get(kind.name()) {
            faults -= count;
            besides += if besides.is_empty() { ", plus " } else { " and " };
            besides += &counted(count, noun);
        }
    }
    let mut text = paragraph(&format!(
        "The simulator ran {} of {} and injected {}{besides}.",
        counted(seeds as u64, "cluster"),
        report.protocol,
        counted(faults, "fault"),
    ));
    text += &paragraph(&format!(
        "Clients sent {} and got an answer to {}.",
        counted(count("operations"), "operation"),
        count("operations answered"),
    ));
    if count("recoveries") > 0 {
        text += &paragraph(&format!(
            "After the faults, recovery took at most {:.2} election timeouts; the limit is {LIVENESS_ELECTIONS_MAX}.",
            report.worst_recovery_elections,
        ));
    }
    // Scripts read the totals from this row, so its form is fixed.
    let failed = report.failures.len();
    let _ = writeln!(
        text,
        "  seeds       {seeds} run, {failed} failed, {:.0} s simulated",
        report.simulated_seconds
    );
    for failure in &report.failures {
        text.push('\n');
        text += &paragraph(&format!(
            "seed {} violates {}: {}",
            failure.seed, failure.property, failure.what
        ));
        let _ = writeln!(text, "  replay:   {}", failure.replay);
        let _ =
            writeln!(text, "  smallest: {}   ({} faults)", failure.smallest, failure.faults_left);
    }
    text
}

/// Whether all seeds passed, and what to do next.
pub(super) fn verdict(report: &Report, options: &RunOptions) -> String {
    let Some(last) = report.seeds.last() else { return paragraph("No seed was run.") };
    let seeds = report.seeds.len();
    if let Some(first) = report.failures.first() {
        let failed = report.failures.len();
        let play = first.smallest.replacen("synod simulate", "synod play", 1);
        return format!(
            "Failed: {failed} of {} broke a promise. The commands above run them again.\n\
             To see the moment before the failure in the browser:\n  {play}\n",
            counted(seeds as u64, "cluster"),
        );
    }
    let protocol = &report.protocol;
    // The default faults need no flag, and without it the command fits one line.
    let command = report::command(protocol, last.seed, options).replace(" --faults=all ", " ");
    let clusters =
        if seeds == 1 { "the cluster".to_owned() } else { format!("all {seeds} clusters") };
    format!(
        "Passed: {clusters} kept every promise of {protocol}.\n\
         To see seed {} as a page:\n  {command} --trace run.html\n",
        last.seed,
    )
}
