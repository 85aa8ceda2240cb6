//! Builds the page of a run: the simulator's diagram, with the verdict and an overview above it.

use synod_sim::diagram::external::{ExternalRun, Kind, Period};

use crate::outcome::{Outcome, Validity};
use crate::{overview, report, trail};

/// The page. It takes the events out of the outcome.
pub(crate) fn page(outcome: &mut Outcome, command: &str) -> String {
    let Outcome { verdict, faults, figures, warnings, events } = outcome;
    let mut story = Vec::new();
    for figure in figures.iter() {
        story.extend(
            figure
                .lines
                .iter()
                .map(|line| (format!("{}: {line}", report::label(figure.name)), None)),
        );
    }
    story.extend(warnings.iter().map(|warning| (format!("Warning: {warning}"), None)));
    let overview = overview::section(faults, events);
    if events.omitted() > 0 {
        story.push((
            format!("{} events from the middle of the run are not shown", events.omitted()),
            None,
        ));
    }
    for fault in faults.iter() {
        events.mark(Kind::Fault, fault.row, fault.from, &report::fault_line(fault));
    }
    let violation = verdict.is_invalid().then_some(verdict.at);
    if let Some(Some(at)) = violation {
        events.mark(Kind::Violation, None, at, &verdict.sentence);
    }
    let periods = faults.iter().map(|it| Period {
        row: it.row,
        from: it.from,
        to: it.to,
        name: it.title.clone(),
    });
    let mut shown = events.take();
    // The page sorts them in the same way, so a position here is one there.
    shown.sort_by_key(|event| event.at);
    let trails = trail::script(&verdict.operations, &shown, faults);
    let run = ExternalRun {
        command: command.to_owned(),
        verdict: verdict.headline(),
        evidence: verdict.evidence.clone(),
        valid: (verdict.validity != Validity::Unknown).then(|| !verdict.is_invalid()),
        violation: violation.flatten(),
        story,
        faults: periods.collect(),
        events: shown,
        rows: std::mem::take(&mut events.rows),
        downtimes: std::mem::take(&mut events.downtimes),
    };
    let mut page = run.page();
    page.insert_str(page.find(r#"<div id="tools""#).expect("the page has a toolbar"), &overview);
    page.insert_str(page.rfind("</body>").expect("the page has a body"), &trails);
    page
}
