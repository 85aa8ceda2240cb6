//! The flags that all claims take.

use std::path::PathBuf;

use clap::Args;

/// The seed, and where the results go.
#[derive(Args)]
pub(super) struct Common {
    /// The seed: the same one gives the same figures
    #[arg(long, default_value_t = 1)]
    pub(super) seed: u64,

    /// Write what was measured as JSON
    #[arg(long)]
    pub(super) json: bool,

    /// Write a page with the picture to this file
    #[arg(long, value_name = "FILE")]
    pub(super) html: Option<PathBuf>,

    /// Write the table as Markdown to this file
    #[arg(long, value_name = "FILE")]
    pub(super) into: Option<PathBuf>,
}
