//! Starts a server again as the user `nobody` if it refuses to run as root, as PostgreSQL does.
//!
//! Tests in containers often run as root. No exit status stands for this refusal, so it is
//! recognized by the last lines of the server's log. A wrong guess only costs one more start: if
//! the server exits as `nobody` too, that exit is reported as usual.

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
    /// Handles a server that has just exited. If the reason seems to be that it refuses root, this
    /// prepares its next start as `nobody` and returns `true`. The caller then excuses the exit,
    /// and restarts the server.
    pub(super) fn retry_without_root(&mut self, node: usize) -> Step<bool> {
        // A server inherits the user of this process, unless an earlier retry has changed its user.
        // So each server gets at most one retry.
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
        // The failed start may have left files that belong to root, or that are only half written.
        self.erase_files(node)?;
        // `nobody` must be able to write in the node's directory. A server normally runs in a Linux
        // user namespace, in which `nobody` owns the files of the real user already. Where the
        // system forbids namespaces, the directory must really change its owner.
        let lacks_namespaces = self.program.namespace_error.is_some();
        if lacks_namespaces {
            std::os::unix::fs::chown(&self.nodes[node].directory, Some(NOBODY), Some(NOBODY))
                .context("cannot give a node's directory to the user nobody")?;
        }
        Ok(true)
    }
}
