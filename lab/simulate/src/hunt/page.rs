//! The results of a hunt as a page of the manual. It has no timings, so the same code always writes
//! the same page.

use std::collections::BTreeSet;
use std::fmt::{self, Write as _};

use synod_chart::markdown;
use synod_sim::mutants::Mutant;

use super::{Evidence, Finding, HITS, Hunt, harmless};

impl Hunt {
    /// The page for a protocol.
    #[must_use]
    pub fn page(&self, protocol: &str, findings: &[Finding]) -> String {
        let all = findings.len();
        let found = findings.iter().filter(|finding| finding.is_found()).count();
        let reasons: Vec<String> =
            findings.iter().filter_map(Finding::reason_for_changed_trace).collect();
        let changed = reasons.len();
        let violating = found - changed;
        let Hunt { runs, seconds, .. } = self;
        let mut page = format!(
            "# Mutants under {protocol}\n\n\
             A mutant is our own code with one rule left out. `synod simulate mutants --protocol {protocol}` searches for each \
             mutant, in a build with `--features mutants`.\n\n\
             Result: **found {found} of {all}**, {violating} by a violated property and {changed} by a changed trace.\n\n\
             A mutant that can break safety counts as found only if a property fails with the mutant and holds without it. A \
             changed trace is enough only for a mutant that cannot break safety.\n\n\
             A search needs {HITS} failing seeds within {runs} runs. Random runs have \
             `--faults all --seconds {seconds}`. The manual explains [the methods](../../simulator.md#mutants).\n\n"
        );
        page += &markdown::header(&["part", "mutant", "what it does", "method", "result"], &[]);
        for finding in findings {
            let Mutant { part, name, story } = finding.mutant;
            let _ = writeln!(
                page,
                "| {part} | {name} | {} | {} | {finding} |",
                story.trim(),
                finding.method
            );
        }
        if !reasons.is_empty() {
            page.push_str(
                "\n## Mutants that cannot break safety\n\n\
                 With each of these mutants, a script has other effects than the recorded ones, but no property fails. \
                 The reasons are arguments, which no program checks.\n\n",
            );
            page.push_str(&reasons.concat());
        }
        page
    }
}

impl Finding {
    /// An item for the page's list of reasons, if this mutant is found only by a changed trace.
    fn reason_for_changed_trace(&self) -> Option<String> {
        if !matches!(self.evidence, Evidence::ChangedTrace) {
            return None;
        }
        let reason = harmless::reason(self.mutant)?;
        Some(format!("- `{}`: {reason}\n", self.mutant.name))
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.evidence {
            Evidence::Seeds { hits, runs } if self.is_found() => {
                let seeds: Vec<String> = hits.iter().map(|(seed, _)| seed.to_string()).collect();
                let properties: BTreeSet<String> =
                    hits.iter().map(|(_, property)| format!("*{property}*")).collect();
                let properties = Vec::from_iter(properties).join(", ");
                write!(f, "violates {properties}: seeds {} in {runs} runs", seeds.join(", "))
            }
            Evidence::Seeds { hits, runs } => {
                write!(f, "**survives**: {} of {runs} runs fail", hits.len())
            }
            Evidence::Violation(property) => write!(f, "violates *{property}*"),
            Evidence::ChangedTrace if self.is_found() => {
                f.write_str("changes the trace; cannot break safety")
            }
            Evidence::ChangedTrace => {
                f.write_str("**survives**: the trace changes, but no property is violated")
            }
            Evidence::SameTrace => f.write_str("**survives**: the trace is unchanged"),
        }
    }
}
