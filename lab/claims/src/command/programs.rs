//! The servers for experiments with real members: this program, or etcd.

use std::path::Path;

use anyhow::Context;
use synod_rig::Program;

/// This program as a server.
pub(super) fn synod(protocol: &str) -> anyhow::Result<Program> {
    let path = std::env::current_exe().context("cannot find this program's executable")?;
    let flags = [format!("--protocol={protocol}"), "--log-level=warn".to_owned()];
    let synod = Program::synod(path).with_flags(flags);
    Ok(Program { name: protocol.to_owned(), needs_keys: protocol == "pbft", ..synod })
}

/// An etcd, named by its version.
pub(super) fn etcd(path: &Path) -> anyhow::Result<Program> {
    let etcd = Program::etcd(path).with_context(|| format!("--etcd {}", path.display()))?;
    Ok(etcd.with_flags(["--log-level=error"]))
}
