//! A flag of the command line: its syntax, its default, and how Synod treats it.

/// A flag of the command line and its `ETCD_*` variable.
#[derive(Clone, Copy, Debug)]
pub struct Flag {
    /// The name without the leading dashes.
    pub name: &'static str,
    /// The syntax of its value.
    pub kind: Kind,
    /// The default value.
    pub default: &'static str,
    /// How Synod treats it.
    pub support: Support,
    /// The line in `--help`.
    pub help: &'static str,
}

/// The syntax of a flag's value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// `--flag` alone means true; a value needs the equals sign.
    Switch,
    /// `--flag value` or `--flag=value`.
    Value,
}

/// How Synod treats a flag.
#[derive(Clone, Copy, Debug)]
pub enum Support {
    /// Parsed, checked and applied.
    Honoured,
    /// Accepted at these values only; others are refused by name.
    Only {
        /// The accepted values; the first is etcd's default.
        values: &'static [&'static str],
        /// The reason in the error for any other value.
        lacks: &'static str,
    },
    /// Accepted at any value and ignored, so that start scripts for etcd keep working. The text is
    /// logged if the value differs from the default.
    Told(&'static str),
    /// Another name of the honoured flag that the text names.
    Twin(&'static str),
}

impl Kind {
    /// The syntax of a flag with this default: only switches are true or false.
    #[must_use]
    pub const fn of(default: &str) -> Kind {
        match default.as_bytes() {
            b"true" | b"false" => Kind::Switch,
            _ => Kind::Value,
        }
    }
}

impl Flag {
    /// An honoured flag. `help` may begin with a space, as the text of a comment does.
    #[must_use]
    pub const fn honoured(name: &'static str, default: &'static str, help: &'static str) -> Flag {
        let help = help.trim_ascii_start();
        Flag { name, kind: Kind::of(default), default, support: Support::Honoured, help }
    }
}
