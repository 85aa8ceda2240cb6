//! Starts a server again as the user `nobody` if it refuses to run as root, as PostgreSQL does.

use anyhow::Context;
use synod_rig::host::{NOBODY, User};

use super::run::{Phase, ProgramRun, Step};
use crate::events::Kind;

/// Whether a line of a log complains about the user root, and does not merely name `/root` or the
/// root of a tree.
fn refuses_root(line: &str) -> bool {
    let line = line.to_lowercase();
    let mut words = line.split(|letter: char| !letter.is_alphanumeric() && !"/_-".contains(letter));
    let topics = ["as root", "run", "exec", "user", "privilege", "refus", "permitted", "allowed"];
    words.any(|word| word == "root") && topics.iter().any(|topic| line.contains(topic))
}

impl ProgramRun<'_> {
    /// Prepares another first start of a server that has exited because it refuses root. Returns
    /// whether it did.
    pub(super) fn retry_without_root(&mut self, node: usize) -> Step<bool> {
        let is_root = rustix::process::geteuid().is_root()
            && self.switch.machines.user(node) == User::Unchanged;
        let has_complained = self.servers[node].log.tail.iter().any(|line| refuses_root(line));
        if self.phase != Phase::Startup || !is_root || !has_complained {
            return Ok(false);
        }
        self.events.mark(
            Kind::Note,
            Some(node),
            self.now(),
            "refuses root, and is restarted as the user nobody",
        );
        self.switch.machines.set_user(node, User::Nobody);
        self.erase_files(node)?;
        if self.program.without_namespaces.is_some() {
            std::os::unix::fs::chown(&self.nodes[node].directory, Some(NOBODY), Some(NOBODY))
                .context("cannot give a node's directory to the user nobody")?;
        }
        Ok(true)
    }
}
