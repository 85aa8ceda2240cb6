//! The file of `--server`: how to start a node, when it is ready, and its client.

use std::fs::File;
use std::io::Read;
use std::num::NonZeroU16;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};
use serde::Deserialize;

/// The size of the file for `synod test --server`.
const SERVER_FILE_BYTES_MAX: u64 = 64 << 10;

/// The most nodes of `synod test --server`.
pub(super) const SERVERS_MAX: usize = 100;

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub(super) struct ServerFile {
    pub(super) start: String,
    pub(super) client: String,
    pub(super) ready_port: Option<NonZeroU16>,
    pub(super) ready_log: Option<String>,
    pub(super) ready_command: Option<String>,
    /// One node in `$PEERS`.
    pub(super) peer: Option<String>,
    pub(super) workload: Option<String>,
    pub(super) nodes: Option<usize>,
    /// The server may exit by itself, and expects to be restarted.
    #[serde(default)]
    pub(super) may_exit: bool,
    /// The absolute path of the file's directory.
    #[serde(skip)]
    pub(super) directory: PathBuf,
}

impl ServerFile {
    pub(super) fn read(path: &Path) -> Result<ServerFile> {
        let mut bytes = Vec::new();
        File::open(path)
            .and_then(|file| file.take(SERVER_FILE_BYTES_MAX + 1).read_to_end(&mut bytes))
            .with_context(|| format!("cannot read --server {}", path.display()))?;
        let mut file = ServerFile::parse(&bytes).with_context(|| format!("--server {}", path.display()))?;
        file.directory = std::path::absolute(path)?;
        file.directory.pop();
        Ok(file)
    }

    pub(super) fn parse(bytes: &[u8]) -> Result<ServerFile> {
        const EXPECTED: &str = "expected a YAML file with the keys start, ready-port and client";
        let limit = SERVER_FILE_BYTES_MAX;
        ensure!(bytes.len() as u64 <= limit, "it is larger than {} KiB; {EXPECTED}", limit >> 10);
        let Some(text) = str::from_utf8(bytes).ok().filter(|text| !text.contains('\0')) else {
            bail!("it is not text in UTF-8; {EXPECTED}");
        };
        let text = text.trim_start_matches('\u{feff}').replace('\u{a0}', " ");
        ensure!(!text.trim().is_empty(), "it is empty; {EXPECTED}");
        // An invisible space after a backslash would end a command early.
        let text: String = text.lines().flat_map(|line| [line.trim_end(), "\n"]).collect();
        let file: ServerFile =
            serde_saphyr::from_str_with_options(&text, serde_saphyr::options! { with_snippet: false })
                .map_err(|error| explain(&error.to_string()))?;
        ensure!(!file.start.trim().is_empty(), "start is empty; give the command that runs a node");
        ensure!(!file.client.trim().is_empty(), "client is empty; give the command that runs the client");
        ensure!(
            file.ready_port.is_some() || file.ready_log.is_some() || file.ready_command.is_some(),
            "it does not say when a node is ready; add ready-port, ready-log or ready-command"
        );
        ensure!(
            file.nodes.is_none_or(|nodes| (1..=SERVERS_MAX).contains(&nodes)),
            "nodes must be from 1 to {SERVERS_MAX}"
        );
        Ok(file)
    }
}

/// The YAML library's message, with advice for the writer of the file.
fn explain(message: &str) -> anyhow::Error {
    match message.split_once(", set DuplicateKeyPolicy") {
        Some((repeated, _)) => anyhow::anyhow!("{repeated}"),
        None if message.contains("field") => anyhow::anyhow!("{message}"),
        None => anyhow::anyhow!(
            "{message}; a command with quotes or colons goes on its own line below `start: |`, indented with spaces"
        ),
    }
}
