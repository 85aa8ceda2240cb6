//! The flags that all claims take.

use std::path::PathBuf;

use clap::Args;

use super::sheet::Claim;

/// The random seed and the output files.
#[derive(Args)]
pub(super) struct Common {
    /// Random seed; a simulation with the same seed gives the same results
    #[arg(long, default_value_t = 1)]
    pub(super) seed: u64,

    /// Print the results as JSON
    #[arg(long)]
    pub(super) json: bool,

    /// Write an HTML page with charts to this file
    #[arg(long, value_name = "FILE")]
    pub(super) html: Option<PathBuf>,

    /// Write the results as Markdown to this file
    #[arg(long, value_name = "FILE")]
    pub(super) into: Option<PathBuf>,
}

impl Common {
    /// Whether the results are printed as text.
    pub(super) fn prints_text(&self) -> bool {
        !self.json && self.html.is_none() && self.into.is_none()
    }

    /// Prints the claim, so that the user can read it while the experiment runs.
    pub(super) fn announce(&self, claim: &Claim) {
        if self.prints_text() {
            print!("{}", claim.text());
        }
    }
}
