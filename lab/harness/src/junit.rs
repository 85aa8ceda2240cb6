//! The report of `synod test --junit`: one test case for each run, in the XML format that CI
//! systems read. A run may have no verdict, for example because the checker ran out of time.

use std::fmt::Write as _;
use std::path::Path;
use std::time::Duration;

use anyhow::Context;

/// The test case of one run.
pub struct Case {
    /// The name that the CI system shows, such as `seed 7`.
    pub name: String,
    /// How long the run took.
    pub duration: Duration,
    /// `None` for a valid run.
    pub problem: Option<Problem>,
    /// The report of the run, as it is printed in the terminal.
    pub output: String,
}

/// Why a run has not passed.
pub struct Problem {
    /// True for an invalid run, which JUnit calls a `failure`. False for a run without a verdict,
    /// which is reported as an `error`, because CI systems would show `skipped` as a success.
    pub is_failure: bool,
    /// The kind of problem, such as `crash`, for the attribute `type`. It is written unescaped, so
    /// it must be plain words.
    pub class: &'static str,
    /// The problem in one sentence.
    pub message: String,
}

/// Writes a report with one test suite. It creates missing directories, and replaces an old file.
pub fn write(path: &Path, suite: &str, cases: &[Case]) -> anyhow::Result<()> {
    // Only `/` and the empty path have no parent. Writing to either fails below.
    let directory = path.parent().unwrap_or(path);
    std::fs::create_dir_all(directory)
        .and_then(|()| synod_output::write(path, synod_output::Kind::JUnit, document(suite, cases)))
        .with_context(|| format!("cannot write --junit {}", path.display()))
}

fn document(suite: &str, cases: &[Case]) -> String {
    let totals = total_attributes(cases);
    let suite = escape(suite);
    let mut out = String::from("<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n");
    _ = writeln!(out, "<testsuites {totals}>\n  <testsuite name=\"{suite}\" {totals}>");
    for case in cases {
        write_case(&mut out, &suite, case);
    }
    out + "  </testsuite>\n</testsuites>\n"
}

/// The attributes with a suite's numbers of tests, failures and errors, and its time in seconds.
fn total_attributes(cases: &[Case]) -> String {
    let mut failures = 0;
    let mut errors = 0;
    for case in cases {
        match &case.problem {
            Some(problem) if problem.is_failure => failures += 1,
            Some(_) => errors += 1,
            None => {}
        }
    }
    let tests = cases.len();
    let seconds = cases.iter().map(|case| case.duration).sum::<Duration>().as_secs_f64();
    format!(r#"tests="{tests}" failures="{failures}" errors="{errors}" time="{seconds:.3}""#)
}

/// Appends a `testcase` element. `suite` is already escaped.
fn write_case(out: &mut String, suite: &str, case: &Case) {
    let name = escape(&case.name);
    let output = escape(&case.output);
    let seconds = case.duration.as_secs_f64();
    _ = writeln!(out, r#"    <testcase classname="{suite}" name="{name}" time="{seconds:.3}">"#);
    // The run's report is the text of its problem. A valid run has no such element, so its report
    // goes into `system-out`.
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

/// Escapes text for an element or an attribute. Reports quote the servers' logs, which may have any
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
            // XML forbids these even as references such as `&#27;`, so they are spelled out, as in
            // `\u{1b}`. It allows `\r`, but a parser would turn that into a line feed.
            '\0'..='\u{1f}' | '\u{fffe}' | '\u{ffff}' => out.extend(letter.escape_default()),
            _ => out.push(letter),
        }
    }
    out
}
