//! Builds the page of a run, `run.html`.
//!
//! Its frame is the simulator's space-time diagram (`synod_sim::diagram`), which shows the verdict,
//! a list of notes that it calls the *story*, and the events in a row for each node. This module
//! fills that in, and inserts two parts into the HTML: the *overview*, which has charts of outages
//! and latency, and the trails, which `trail` builds.

use std::time::Duration;

use synod_sim::diagram::external::{ExternalRun, Kind, Period};

use crate::outcome::{InjectedFault, Outcome, Validity};
use crate::{overview, report, trail};

/// Returns the page as HTML. It moves the events out of the outcome, because there can be many.
/// `command` is the shell command that repeats the run.
pub(crate) fn page(outcome: &mut Outcome, command: &str) -> String {
    // The story and the overview read the event log, so they are made before it is emptied below.
    let story = story(outcome);
    let Outcome { verdict, faults, events, .. } = outcome;
    let overview = overview::section(faults, events);

    // Each fault is shown twice. Its *period*, below, has only its title and its times. So it also
    // gets a *mark*, an event at its start that describes its effect and that a trail can list.
    for fault in faults.iter() {
        events.mark(Kind::Fault, fault.row, fault.from, &report::fault_line(fault));
    }
    // An unknown verdict may have a time too, such as when a server failed to recover. That time is
    // not marked as a violation.
    let violation_time = if verdict.is_invalid() { verdict.at } else { None };
    if let Some(at) = violation_time {
        // With `None` as its row, the mark belongs to the whole cluster.
        events.mark(Kind::Violation, None, at, &verdict.sentence);
    }
    let mut shown = events.take();
    // The log returns its events class by class, and the diagram shows them in the order of time.
    // Trails refer to events by their position in the diagram, so they need that order too.
    shown.sort_by_key(|event| event.at);
    let trails = trail::script(&verdict.operations, &shown, faults);

    let valid = match verdict.validity {
        Validity::Valid => Some(true),
        Validity::Invalid(_) => Some(false),
        Validity::Unknown => None,
    };
    let run = ExternalRun {
        command: command.to_owned(),
        verdict: verdict.headline(),
        evidence: verdict.evidence.clone(),
        valid,
        violation: violation_time,
        story,
        faults: faults.iter().map(period).collect(),
        events: shown,
        rows: std::mem::take(&mut events.rows),
        downtimes: std::mem::take(&mut events.downtimes),
    };
    let mut page = run.page();
    // The frame has no slots for the two parts, so they are placed by searching its HTML.
    let toolbar = page.find(r#"<div id="tools""#).expect("the page has a toolbar");
    page.insert_str(toolbar, &overview);
    // The script of the trails calls functions of the diagram's script, so it must come last.
    let end_of_body = page.rfind("</body>").expect("the page has a body");
    page.insert_str(end_of_body, &trails);
    page
}

/// The notes below the verdict: the figures (measurements such as the latency) and the warnings. A
/// note could link to a period of the diagram, but none of these does, so each has `None`.
fn story(outcome: &Outcome) -> Vec<(String, Option<(Duration, Duration)>)> {
    let mut notes = Vec::new();
    for figure in &outcome.figures {
        for line in &figure.lines {
            notes.push(format!("{}: {line}", report::label(figure.name)));
        }
    }
    for warning in &outcome.warnings {
        notes.push(format!("Warning: {warning}"));
    }
    let omitted = outcome.events.omitted();
    if omitted > 0 {
        notes.push(format!("{omitted} events from the middle of the run are not shown"));
    }
    notes.into_iter().map(|note| (note, None)).collect()
}

fn period(fault: &InjectedFault) -> Period {
    Period { row: fault.row, from: fault.from, to: fault.to, name: fault.title.clone() }
}
