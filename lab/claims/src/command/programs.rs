//! The servers for experiments with real members: this program, or etcd.

use std::path::Path;

use anyhow::Context;
use synod_harness::cluster::{self, Program};

/// This program as a server.
pub(super) fn synod(protocol: &str) -> anyhow::Result<Program> {
    let path = std::env::current_exe().context("cannot find this program's executable")?;
    let flags = [format!("--protocol={protocol}"), "--log-level=warn".to_owned()];
    Ok(Program { name: protocol.to_owned(), ..cluster::identify(&path, &flags)? })
}

/// An etcd, named by its version.
pub(super) fn etcd(path: &Path) -> anyhow::Result<Program> {
    let etcd = Program::etcd(path).with_context(|| format!("--etcd {}", path.display()))?;
    Ok(Program { flags: vec!["--log-level=error".to_owned()], ..etcd })
}
