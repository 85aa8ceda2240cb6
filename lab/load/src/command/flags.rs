//! The flags that all kinds of load share.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, bail};
use clap::Args;
use serde_json::Value;

use crate::html::{self, Chapter};

/// The options of all kinds of load.
#[derive(Args)]
pub(super) struct Common {
    /// Number of connections, spread over the endpoints
    #[arg(long, default_value_t = 20)]
    pub(super) connections: usize,
    /// Duration of the measurement, in seconds
    #[arg(long, default_value_t = 10.0)]
    pub(super) seconds: f64,
    /// Process ids of the servers, to measure their CPU time per request and their memory
    #[arg(long, value_delimiter = ',')]
    pub(super) pids: Vec<u32>,
    /// Print JSON instead of text
    #[arg(long)]
    pub(super) json: bool,
    /// Write an HTML page with charts
    #[arg(long, value_name = "FILE")]
    pub(super) html: Option<PathBuf>,
}

impl Common {
    pub(super) fn after(&self) -> Result<Duration> {
        seconds("seconds", self.seconds)
    }

    /// Checks before the run that the page can be written; an existing file is kept until the end.
    pub(super) fn check_page(&self) -> Result<()> {
        let Some(file) = &self.html else { return Ok(()) };
        synod_output::check(file, synod_output::Kind::Page, &[])
            .with_context(|| cannot_write(file))?;
        let opened = File::options().create(true).append(true).open(file);
        opened.map(drop).with_context(|| cannot_write(file))
    }

    /// Prints the results and writes the page.
    pub(super) fn report(&self, text: &str, json: &Value, chapter: Chapter<'_>) -> Result<()> {
        match self.json {
            true => println!("{json:#}"),
            false => print!("{text}"),
        }
        let Some(file) = &self.html else { return Ok(()) };
        let typed: Vec<String> = std::env::args().skip(1).collect();
        synod_output::write(
            file,
            synod_output::Kind::Page,
            html::page(&[chapter], &format!("synod {}", typed.join(" "))),
        )
        .with_context(|| cannot_write(file))
    }
}

fn cannot_write(file: &Path) -> String {
    format!("--html: cannot write {}", file.display())
}

/// As [`seconds`], where 0 turns something off.
pub(super) fn seconds_or_off(flag: &str, value: f64) -> Result<Option<Duration>> {
    Ok(Some(seconds(flag, value)?).filter(|duration| !duration.is_zero()))
}

pub(super) fn seconds(flag: &str, value: f64) -> Result<Duration> {
    if !(0.0..=86_400.0 * 7.0).contains(&value) {
        bail!("--{flag}={value}: expected 0 to 604800 seconds");
    }
    Ok(Duration::from_secs_f64(value))
}
