//! `synod contract`: the guarantees of each protocol, and the errors for what it lacks.

use std::process::ExitCode;

use clap::{Args, ValueEnum};
use synod_member::contract::{self, Format};
use synod_member::protocol;

/// Print what each protocol guarantees and supports
#[derive(Args)]
pub struct Options {
    /// Only this protocol
    #[arg(long, value_name = "NAME")]
    protocol: Option<String>,
    /// Output format
    #[arg(long, value_name = "FORMAT", default_value = "table")]
    format: Shape,
}

#[derive(Clone, Copy, ValueEnum)]
enum Shape {
    /// For a terminal
    Table,
    /// As in docs/reference/contract.md
    Markdown,
    /// One object for each cell
    Json,
}

/// Prints the table.
pub fn run(options: &Options) -> ExitCode {
    if let Some(wrong) = options.protocol.as_deref().and_then(|name| protocol::find(name).err()) {
        eprintln!("synod contract: {wrong}");
        return ExitCode::from(2);
    }
    let format = match options.format {
        Shape::Table => Format::Table,
        Shape::Markdown => Format::Markdown,
        Shape::Json => Format::Json,
    };
    print!("{}", contract::print(options.protocol.as_deref(), format));
    ExitCode::SUCCESS
}
