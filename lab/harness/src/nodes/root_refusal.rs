//! Starts a server again as the user `nobody` if it refuses to run as root, as PostgreSQL does.
//!
//! Tests in containers often run as root. No exit status stands for this refusal, so it is
//! recognized by the last lines of the server's log. A wrong guess costs one more start.

use anyhow::Context;
use synod_rig::host::{NOBODY, User};

use super::run::{Phase, ProgramRun, Step};
use crate::events::Kind;

/// Whether a line of a log complains about the user root, and does not merely name `/root` or the
/// root of a tree.
fn refuses_root(line: &str) -> bool {
    let line = line.to_lowercase();
    // Keeping `/`, `_` and `-` inside words makes `/root` and `root_dir` differ from `root`.
    let is_separator = |letter: char| !letter.is_alphanumeric() && !"/_-".contains(letter);
    let names_root = line.split(is_separator).any(|word| word == "root");
    // These are parts of words in complaints such as "cannot be run as root". The list is generous,
    // because a wrong guess is cheap.
    let topics = ["as root", "run", "exec", "user", "privilege", "refus", "permitted", "allowed"];
    names_root && topics.iter().any(|topic| line.contains(topic))
}

impl ProgramRun<'_> {
    /// Prepares another first start of a server that has exited because it refuses root. Returns
    /// whether it did.
    pub(super) fn retry_without_root(&mut self, node: usize) -> Step<bool> {
        // A node that runs as `nobody` already gets no further try.
        let is_root = rustix::process::geteuid().is_root()
            && self.switch.machines.user(node) == User::Unchanged;
        let has_complained = self.servers[node].log.tail.iter().any(|line| refuses_root(line));
        // The retry erases the node's files, so it is allowed only before the load has stored data.
        if self.phase != Phase::Startup || !is_root || !has_complained {
            return Ok(false);
        }
        let note = "refuses root, and is restarted as the user nobody";
        self.events.mark(Kind::Note, Some(node), self.now(), note);
        self.switch.machines.set_user(node, User::Nobody);
        // The next start must be a first start too, without the leftovers of this one.
        self.erase_files(node)?;
        // Only a run without namespaces has to hand over the directory. In a user namespace,
        // `nobody` owns the files of the real user already.
        if self.program.namespace_error.is_some() {
            std::os::unix::fs::chown(&self.nodes[node].directory, Some(NOBODY), Some(NOBODY))
                .context("cannot give a node's directory to the user nobody")?;
        }
        Ok(true)
    }
}
