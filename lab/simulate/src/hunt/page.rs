//! The results of a hunt in Markdown: a full report for the terminal, and a short page for the
//! manual. Neither has timings, so the same code always writes the same text.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{self, Write as _};

use synod_chart::markdown;
use synod_sim::mutants::Mutant;

use super::{Evidence, Finding, HITS, Hunt, harmless};

impl Hunt {
    /// The report for a protocol, with each mutant's description, method and seeds.
    #[must_use]
    pub fn report(&self, protocol: &str, findings: &[Finding]) -> String {
        let tally = tally(findings);
        let Hunt { runs, seconds, .. } = self;
        let mut report = format!(
            "# Mutants under {protocol}\n\n\
             A mutant is our own code with one rule left out. `synod simulate mutants --protocol {protocol}` searches for each \
             mutant, in a build with `--features mutants`.\n\n\
             {tally}\n\n\
             A mutant that can break safety counts as found only if a property fails with the mutant and holds without it. A \
             changed trace is enough only for a mutant that cannot break safety.\n\n\
             A search needs {HITS} failing seeds within {runs} runs. Random runs have \
             `--faults all --seconds {seconds}`. The manual explains [the methods](../../simulator.md#mutants).\n\n"
        );
        report += &markdown::header(&["part", "mutant", "what it does", "method", "result"], &[]);
        for finding in findings {
            let Mutant { part, name, story } = finding.mutant;
            let _ = writeln!(
                report,
                "| {part} | {name} | {} | {} | {finding} |",
                story.trim(),
                finding.method
            );
        }
        let reasons: String =
            findings.iter().filter_map(Finding::reason_for_changed_trace).collect();
        if !reasons.is_empty() {
            report.push_str(
                "\n## Mutants that cannot break safety\n\n\
                 With each of these mutants, a script has other effects than the recorded ones, but no property fails. \
                 The reasons are arguments, which no program checks.\n\n",
            );
            report.push_str(&reasons);
        }
        report
    }

    /// The manual's page for a protocol. It names each mutant once, by method and violated property.
    #[must_use]
    pub fn page(&self, protocol: &str, findings: &[Finding]) -> String {
        let mut survivors = String::new();
        let mut by_method: BTreeMap<&str, BTreeMap<&str, Vec<String>>> = BTreeMap::new();
        for finding in findings {
            let name = format!("`{}`", finding.mutant.name);
            if !finding.is_found() {
                let _ = writeln!(survivors, "- {name} {finding}");
            } else if let Some(property) = finding.violated_property() {
                let by_property = by_method.entry(finding.method_kind).or_default();
                by_property.entry(property).or_default().push(name);
            }
        }

        let mut page = format!(
            "# Mutants under {protocol}\n\n{}\n\n\
             Mutants are listed by [method](../../simulator.md#mutants) and one violated property. A search has at most {} runs. \
             `synod simulate mutants --protocol {protocol}` prints descriptions and seeds.\n",
            tally(findings),
            self.runs
        );
        if !survivors.is_empty() {
            let _ = write!(page, "\n## Survivors\n\n{survivors}");
        }
        for (method, by_property) in by_method {
            let _ = write!(page, "\n## Found by {method}\n\n");
            for (property, names) in by_property {
                let _ = writeln!(page, "- {property}: {}", names.join(", "));
            }
        }
        let reasons: String =
            findings.iter().filter_map(Finding::reason_for_changed_trace).collect();
        if !reasons.is_empty() {
            page.push_str(
                "\n## Found by a changed trace\n\n\
                 These mutants cannot break safety. No program checks the reasons.\n\n",
            );
            page.push_str(&reasons);
        }
        page
    }
}

/// The sentence that counts the findings. `tools/prove/register.toml` has a pattern for it.
fn tally(findings: &[Finding]) -> String {
    let all = findings.len();
    let found = findings.iter().filter(|finding| finding.is_found()).count();
    let changed = findings.iter().filter_map(Finding::reason_for_changed_trace).count();
    let violating = found - changed;
    format!(
        "Result: **found {found} of {all}**, {violating} by a violated property and {changed} by a changed trace."
    )
}

impl Finding {
    /// The violated property. If the seeds violate several, it is the first in the alphabet.
    fn violated_property(&self) -> Option<&'static str> {
        match &self.evidence {
            Evidence::Seeds { hits, .. } => hits.iter().map(|(_, property)| *property).min(),
            Evidence::Violation(property) => Some(property),
            Evidence::ChangedTrace | Evidence::SameTrace => None,
        }
    }

    /// An item for the list of reasons, if this mutant is found only by a changed trace.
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
