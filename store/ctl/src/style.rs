//! What the command line says about output: the format, and whose words and shapes it has.

use std::sync::OnceLock;

use clap::ValueEnum;

/// The output format.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Format {
    /// Plain lines for people and pipes.
    Simple,
    /// JSON as etcdctl prints it: bytes in base64, numbers as numbers.
    Json,
    /// Tables, if a command has one.
    Table,
    /// Lines of `"Name" : value`.
    Fields,
    /// The response as protobuf.
    Protobuf,
}

impl Format {
    /// What commands distinguish: JSON stands for all formats that [`response`](super::response)
    /// writes.
    pub(super) fn of_rows(self) -> Format {
        match self {
            Format::Fields | Format::Protobuf => Format::Json,
            other => other,
        }
    }
}

/// What the command line says about output, and the name that the program was started under.
#[derive(Clone, Copy, Debug)]
pub(super) struct Style {
    pub(super) format: Format,
    /// Print bytes and IDs in hexadecimal.
    pub(super) hex: bool,
    /// The exact shapes of etcdctl: some differ from what `synod` printed before it had them.
    pub(super) is_etcdctl: bool,
}

static STYLE: OnceLock<Style> = OnceLock::new();

impl Style {
    /// Sets the style for the process.
    pub(super) fn set(self) {
        let _ = STYLE.set(self);
    }

    pub(super) fn get() -> Style {
        STYLE.get().copied().unwrap_or(Style {
            format: Format::Json,
            hex: false,
            is_etcdctl: false,
        })
    }
}
