//! The output settings of the process: the format, and whether to imitate etcdctl.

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
    /// Maps `Fields` and `Protobuf` to `Json`, so that a command needs only one branch for all
    /// machine-readable formats. [`response`](super::response) reads the actual format from
    /// `Style`.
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
    /// Whether the program was started as `etcdctl` or `etcdutl`, and so must reproduce their
    /// output and exit statuses exactly.
    pub(super) is_etcdctl: bool,
}

static STYLE: OnceLock<Style> = OnceLock::new();

impl Style {
    /// Sets the style for the process. Only the first call has an effect.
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
