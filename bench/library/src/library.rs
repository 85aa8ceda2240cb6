//! The libraries under test, and the interface that each side implements.

use std::path::PathBuf;

use anyhow::Result;
use clap::ValueEnum;

use crate::counter::{Add, Counter};

#[derive(Clone, Copy, Debug, ValueEnum)]
pub enum Library {
    Synod,
    Openraft,
}

impl Library {
    pub fn name(self) -> &'static str {
        match self {
            Library::Synod => "synod",
            Library::Openraft => "openraft",
        }
    }
}

#[derive(clap::Args)]
pub struct Args {
    pub library: Library,
    pub id: u64,
    pub threads: usize,
    pub dir: PathBuf,
    /// The ports of members 1, 2 and 3.
    #[arg(value_delimiter = ',')]
    ports: Vec<u16>,
}

impl Args {
    /// The id and address of each member.
    pub fn members(&self) -> impl Iterator<Item = (u64, String)> {
        (1..).zip(self.ports.iter().map(|port| format!("127.0.0.1:{port}")))
    }
}

/// What the benchmark needs from a library.
pub trait Member: Send + Sync + Sized + 'static {
    async fn start(args: &Args) -> Result<Self>;
    async fn leader(&self) -> Option<u64>;
    /// Submits each command as a proposal of its own, and waits for all replies.
    fn propose_all(&self, commands: Vec<Add>) -> impl Future<Output = Result<()>> + Send;
    async fn counter(&self) -> Result<Counter>;
}
