//! The results of a hunt as a page of the manual. It has no timings, so the same code always writes the same page.

use std::collections::BTreeSet;
use std::fmt::{self, Write as _};

use synod_sim::mutants::Mutant;

use super::{Evidence, Finding, HITS, Hunt};

impl Hunt {
    /// The page for a protocol.
    #[must_use]
    pub fn page(&self, protocol: &str, findings: &[Finding]) -> String {
        let (found, all) = (findings.iter().filter(|it| it.is_found()).count(), findings.len());
        let changed = findings.iter().filter(|it| matches!(it.evidence, Evidence::ChangedTrace)).count();
        let (violating, runs, seconds) = (found - changed, self.runs, self.seconds);
        let mut page = format!(
            "# Mutants under {protocol}\n\n\
             Our own code with one rule left out at a time, hunted by `synod simulate mutants --protocol {protocol}` in a build \
             with `--features mutants`: **found {found} of {all}**, {violating} by a violated property and {changed} by a changed trace.\n\n\
             A search needs {HITS} failing seeds within {runs} runs, and each must pass without the mutant. Random runs have \
             `--faults all --seconds {seconds}`. The manual explains [the methods](../../simulator.md#mutants).\n\n\
             | part | mutant | what it does | method | result |\n|---|---|---|---|---|\n"
        );
        for finding in findings {
            let Mutant { part, name, story } = finding.mutant;
            let _ = writeln!(page, "| {part} | {name} | {} | {} | {finding} |", story.trim(), finding.method);
        }
        page
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.evidence {
            Evidence::Seeds { hits, runs } if self.is_found() => {
                let seeds: Vec<String> = hits.iter().map(|(seed, _)| seed.to_string()).collect();
                let properties: BTreeSet<String> = hits.iter().map(|(_, it)| format!("*{it}*")).collect();
                let properties = Vec::from_iter(properties).join(", ");
                write!(f, "violates {properties}: seeds {} in {runs} runs", seeds.join(", "))
            }
            Evidence::Seeds { hits, runs } => write!(f, "**survives**: {} of {runs} runs fail", hits.len()),
            Evidence::Violation(property) => write!(f, "violates *{property}*"),
            Evidence::ChangedTrace => f.write_str("changes the trace"),
            Evidence::SameTrace => f.write_str("**survives**: the trace is unchanged"),
        }
    }
}
