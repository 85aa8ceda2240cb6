//! The manual's page of the tour, and the experiments that it names.

use std::collections::BTreeSet;

use crate::common::shell::Shell;
use crate::common::{Process, eventually, is_full_run};

/// The lines of a page's `sh` blocks.
fn commands(page: &str) -> Vec<&str> {
    let blocks = page.split("```").filter_map(|block| block.strip_prefix("sh\n"));
    let lines: Vec<&str> = blocks.flat_map(str::lines).collect();
    assert!(!lines.is_empty(), "the page has commands");
    lines
}

/// The page's commands succeed, and its table has the tour's stops in order, with the same terms.
/// The experiments that the stops name succeed too.
#[test]
fn the_tour_page_works() {
    let page = include_str!("../../../docs/tour.md");
    let shell = Shell::new();
    let outputs: Vec<String> = commands(page).into_iter().map(|line| shell.run(line)).collect();
    let mut experiments = BTreeSet::new();
    let mut stops = String::new();
    for row in page.lines().filter(|line| line.contains("| `synod tour ")) {
        let cells: Vec<&str> =
            row.split(" | ").map(|cell| cell.trim_matches(['|', ' ', '`'])).collect();
        let [_, chinese, stop] = cells[..] else { panic!("three cells: {row}") };
        let text = shell.run(stop);
        assert!(text.contains(chinese), "{row}\n{text}");
        let deeper = text.lines().find_map(|line| line.trim().strip_prefix("More: "));
        experiments.insert(deeper.expect("an experiment").to_owned());
        stops += &text;
    }
    for command in experiments {
        // A quick run leaves the other experiments to `tour.rs`.
        if is_full_run()
            || command.starts_with("synod simulate --")
            || command.contains("synod check")
        {
            shell.run(&command);
        }
    }
    assert_eq!(stops, outputs[0]);
    let html = std::fs::read_to_string(shell.directory.path().join("tour.html")).expect("the page");
    assert_eq!(html.matches("<figure>").count(), stops.matches("More: ").count());
}

/// An experiment that would take days prints its claim and its computed tables, and then its
/// progress, also into a pipe.
#[test]
fn a_long_experiment_is_not_silent() {
    let shell = Shell::new();
    let mut nines =
        Process::piped(&mut shell.command("exec synod experiment nines --years 100000 2>&1"));
    assert_eq!(nines.line(), "Nines");
    for expected in ["99.999 %", "/100000 years"] {
        eventually(expected, || nines.line().contains(expected).then_some(()));
    }
}
