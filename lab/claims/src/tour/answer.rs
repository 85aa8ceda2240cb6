//! The answer of a stop.

/// What the runs of a stop showed.
pub(super) struct Answer {
    /// The reply to the stop's question.
    pub(super) is_yes: bool,
    /// One for each run.
    pub(super) findings: Vec<Finding>,
    /// The runs as HTML.
    pub(super) picture: String,
}

/// What one run showed.
pub(super) struct Finding {
    /// How it was set up.
    pub(super) setup: &'static str,
    /// Its outcome, in one sentence.
    pub(super) outcome: String,
    /// The clients' history as `synod check` reads it; may be empty.
    pub(super) history: String,
}

/// Describes the outcome of each setup in the same way.
pub(super) fn findings<T, const N: usize>(
    setups: [&'static str; N],
    runs: &[T; N],
    describe: impl Fn(&T) -> String,
) -> Vec<Finding> {
    let finding = |(setup, run)| Finding { setup, outcome: describe(run), history: String::new() };
    setups.into_iter().zip(runs).map(finding).collect()
}

/// `1 ballot`, `12,000 ballots`.
pub(super) fn counted(count: impl ToString, noun: &str) -> String {
    let count = synod_chart::group_digits(&count.to_string());
    format!("{count} {noun}{}", if count == "1" { "" } else { "s" })
}
