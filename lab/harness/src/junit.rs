//! The report of `--junit`: one test case for each run, in the XML format that CI systems read.

use std::fmt::Write as _;
use std::path::Path;
use std::time::Duration;

use anyhow::Context;

/// One run.
pub struct Case {
    /// The name of the test case.
    pub name: String,
    /// How long the run took.
    pub duration: Duration,
    /// `None` for a valid run.
    pub problem: Option<Problem>,
    /// The report of the run.
    pub output: String,
}

/// Why a run has not passed.
pub struct Problem {
    /// An invalid run is a failure. Other runs are errors: a CI system would show a skipped test as
    /// a success.
    pub is_failure: bool,
    /// The kind of problem, for the attribute `type`.
    pub class: &'static str,
    /// The problem in one sentence.
    pub message: String,
}

/// Writes the report of a suite.
pub fn write(path: &Path, suite: &str, cases: &[Case]) -> anyhow::Result<()> {
    let directory = path.parent().unwrap_or(path);
    std::fs::create_dir_all(directory)
        .and_then(|()| std::fs::write(path, document(suite, cases)))
        .with_context(|| format!("cannot write --junit {}", path.display()))
}

fn document(suite: &str, cases: &[Case]) -> String {
    let problems = || cases.iter().filter_map(|case| case.problem.as_ref());
    let failures = problems().filter(|problem| problem.is_failure).count();
    let errors = problems().count() - failures;
    let seconds = cases.iter().map(|case| case.duration).sum::<Duration>().as_secs_f64();
    let totals = format!(
        r#"tests="{}" failures="{failures}" errors="{errors}" time="{seconds:.3}""#,
        cases.len()
    );
    let suite = escape(suite);
    let mut out = String::from("<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n");
    _ = writeln!(out, "<testsuites {totals}>\n  <testsuite name=\"{suite}\" {totals}>");
    for case in cases {
        let name = escape(&case.name);
        let output = escape(&case.output);
        let seconds = case.duration.as_secs_f64();
        _ = writeln!(
            out,
            r#"    <testcase classname="{suite}" name="{name}" time="{seconds:.3}">"#
        );
        if let Some(Problem { is_failure, class, message }) = &case.problem {
            let element = if *is_failure { "failure" } else { "error" };
            let message = escape(message);
            _ = writeln!(
                out,
                r#"      <{element} type="{class}" message="{message}">{output}</{element}>"#
            );
        } else {
            _ = writeln!(out, "      <system-out>{output}</system-out>");
        }
        out.push_str("    </testcase>\n");
    }
    out + "  </testsuite>\n</testsuites>\n"
}

/// Text for an element or an attribute. Reports quote the servers' logs, which may have any
/// character.
fn escape(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for letter in text.chars() {
        match letter {
            '&' => out.push_str("&amp;"),
            '<' => out.push_str("&lt;"),
            '>' => out.push_str("&gt;"),
            '"' => out.push_str("&quot;"),
            '\n' | '\t' => out.push(letter),
            // XML cannot contain most of these, not even as references.
            '\0'..='\u{1f}' | '\u{fffe}' | '\u{ffff}' => out.extend(letter.escape_default()),
            _ => out.push(letter),
        }
    }
    out
}
