//! The server that the members of a cluster run: Synod or etcd, which take the same flags.

use std::ffi::OsString;
use std::fs;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};

use crate::process::Environment;

/// An executable, with the settings that all members share.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Program {
    /// Its name in reports.
    pub name: String,
    /// The executable.
    pub path: PathBuf,
    /// The subcommand that serves.
    pub subcommand: Option<&'static str>,
    /// Additional flags. They follow the cluster's own, and so override them.
    pub flags: Vec<String>,
    /// The members' variables.
    pub env: Environment,
    /// Whether its members need keys for PBFT, which the program's `keygen` creates.
    pub needs_keys: bool,
}

impl Program {
    fn new(name: String, path: PathBuf, subcommand: Option<&'static str>) -> Program {
        let program = Program {
            name,
            path,
            subcommand,
            flags: Vec::new(),
            env: Environment::new(),
            needs_keys: false,
        };
        // They are meant for the user's own server, and could name its data directory or its peers.
        program.without_env("ETCD_")
    }

    /// An executable of Synod, which is not run to check that.
    pub fn synod(path: impl Into<PathBuf>) -> Program {
        Program::new("synod".to_owned(), path.into(), Some("serve"))
    }

    /// An executable of etcd, named with its version.
    ///
    /// # Errors
    /// If it cannot be run, or is not etcd.
    pub fn etcd(path: &Path) -> Result<Program> {
        let etcd = Program::identify(path)?.filter(|program| !program.is_synod());
        etcd.with_context(|| format!("{} is not etcd, according to its --version", path.display()))
    }

    /// Synod or etcd, named with its version; `None` if its `--version` says neither.
    ///
    /// # Errors
    /// If it cannot be run.
    pub fn identify(path: &Path) -> Result<Option<Program>> {
        let output = Command::new(path).arg("--version").stdin(Stdio::null()).output();
        let output = output.with_context(|| format!("cannot run {}", path.display()))?;
        let text = String::from_utf8_lossy(&output.stdout);
        if let ["synod", version, ..] = text.split_whitespace().collect::<Vec<_>>()[..] {
            return Ok(Some(Program { name: format!("synod {version}"), ..Program::synod(path) }));
        }
        let version = text.lines().find_map(|line| line.strip_prefix("etcd Version: "));
        Ok(version
            .map(|version| Program::new(format!("etcd {}", version.trim()), path.to_owned(), None)))
    }

    /// Whether it is Synod, and not etcd.
    #[must_use]
    pub fn is_synod(&self) -> bool {
        self.subcommand.is_some()
    }

    /// Adds flags.
    #[must_use]
    pub fn with_flags(mut self, flags: impl IntoIterator<Item = impl AsRef<str>>) -> Program {
        self.flags.extend(flags.into_iter().map(|flag| flag.as_ref().to_owned()));
        self
    }

    /// Sets a variable.
    #[must_use]
    pub fn with_env(mut self, name: &str, value: impl Into<OsString>) -> Program {
        self.env.insert(name.into(), Some(value.into()));
        self
    }

    /// Removes the inherited variables whose names begin with `prefix`.
    #[must_use]
    pub fn without_env(mut self, prefix: &str) -> Program {
        for (name, _) in std::env::vars_os() {
            if name.as_encoded_bytes().starts_with(prefix.as_bytes()) {
                self.env.entry(name).or_insert(None);
            }
        }
        self
    }

    /// Gives the members keys for PBFT.
    #[must_use]
    pub fn with_keys(self) -> Program {
        Program { needs_keys: true, ..self }
    }

    /// Creates each member's data directory below `directory`, with its secret key and all public
    /// keys.
    pub(crate) fn create_keys(&self, names: &[String], directory: &Path) -> Result<()> {
        let keys = directory.join("keys");
        let keygen =
            Command::new(&self.path).arg("keygen").args(names).arg("--into").arg(&keys).output();
        let keygen = keygen.with_context(|| format!("cannot run {}", self.path.display()))?;
        ensure!(
            keygen.status.success(),
            "cannot generate keys: {}",
            String::from_utf8_lossy(&keygen.stderr)
        );
        for name in names {
            let data = directory.join(name);
            fs::DirBuilder::new().mode(0o700).create(&data)?;
            fs::copy(keys.join(format!("{name}.key")), data.join("pbft.key"))?;
            fs::copy(keys.join("pbft.keys"), data.join("pbft.keys"))?;
        }
        Ok(())
    }
}
