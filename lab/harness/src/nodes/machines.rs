//! What a server or a client finds on its machine besides the network: temporary directories, and
//! its user.

use std::cell::Cell;
use std::fs;
use std::io::Read;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};
use synod_rig::host::{Host, NOBODY, Temporary, User};

use super::program::Program;

/// How much of a script is searched for the paths that it needs.
const SCRIPT_BYTES: u64 = 64 << 10;

#[derive(Default)]
pub(super) struct Machines {
    /// Holds all temporary directories of the run, and is removed with it.
    directory: PathBuf,
    /// The entries of the real temporary directories that stay visible.
    shared: Vec<PathBuf>,
    nodes: Vec<(Temporary, User)>,
    started_clients: Cell<u64>,
}

impl Machines {
    pub(super) fn new(program: &Program, run: &Path) -> Result<Machines> {
        let mut machines = Machines::default();
        machines.directory = run.canonicalize()?.join("temporary");
        machines.shared = Temporary::entries_named_in(&needed_paths(program, run)?);
        for name in &program.nodes {
            let temporary = machines.create_temporary(name)?;
            machines.nodes.push((temporary, User::Unchanged));
        }
        Ok(machines)
    }

    fn create_temporary(&self, name: &str) -> Result<Temporary> {
        Temporary::create(self.directory.join(name), &self.shared)
            .with_context(|| format!("cannot create the temporary directories of {name}"))
    }

    /// A shell on the machine of a node. The number after the last node's gives a client a machine
    /// of its own: JVMs with the same process ID must not share `/tmp`. `host` is `None` where
    /// namespaces are forbidden.
    pub(super) fn shell(
        &self,
        number: usize,
        host: Option<&Host>,
        hosts_file: &Path,
    ) -> Result<Command> {
        let of_client;
        let (temporary, user) = match self.nodes.get(number) {
            Some((temporary, user)) => (temporary, *user),
            None => {
                self.started_clients.update(|count| count + 1);
                of_client =
                    self.create_temporary(&format!("client+{}", self.started_clients.get()))?;
                (&of_client, User::Unchanged)
            }
        };
        if let Some(host) = host {
            return Ok(host.shell(hosts_file, Some(temporary), user)?);
        }
        let mut command = Command::new("/bin/sh");
        command.env("TMPDIR", temporary.private("/tmp"));
        if user == User::Nobody {
            command.uid(NOBODY).gid(NOBODY);
        }
        Ok(command)
    }

    pub(super) fn user(&self, node: usize) -> User {
        self.nodes[node].1
    }

    pub(super) fn set_user(&mut self, node: usize, user: User) {
        self.nodes[node].1 = user;
    }

    /// Empties the temporary directories of a node, if it is a server.
    pub(super) fn reboot(&self, node: usize) -> Result<()> {
        let Some((temporary, _)) = self.nodes.get(node) else { return Ok(()) };
        temporary.clear().context("cannot empty a node's temporary directories")
    }
}

impl Drop for Machines {
    fn drop(&mut self) {
        _ = fs::remove_dir_all(&self.directory);
    }
}

/// A text with the paths that the commands of a server's file may need.
fn needed_paths(program: &Program, run: &Path) -> Result<String> {
    let file = program.server.as_ref().context("the test has no server")?;
    let mut paths =
        vec![std::path::absolute(run)?, std::env::current_exe()?, file.directory.clone()];
    paths.extend(program.arguments.iter().map(PathBuf::from));
    // The file's neighbors may be links to a build, or the file may lie in /tmp itself.
    paths.extend(
        fs::read_dir(&file.directory).into_iter().flatten().flatten().map(|entry| entry.path()),
    );
    for (name, value) in std::env::vars_os() {
        if name != "TMPDIR" && name != "OLDPWD" {
            paths.extend(std::env::split_paths(&value));
        }
    }
    let targets: Vec<PathBuf> = paths.iter().filter_map(|path| path.canonicalize().ok()).collect();
    let mut lines: Vec<String> =
        paths.iter().chain(&targets).map(|path| path.display().to_string()).collect();
    lines.extend(paths.iter().filter_map(|path| read_script(path)));
    // A comment counts too, so that a user can name what is not found otherwise.
    let text = program.args.server.as_ref().and_then(|path| fs::read_to_string(path).ok());
    lines.extend([text.unwrap_or_default(), file.start.clone(), file.client.clone()]);
    Ok(lines.join("\n"))
}

/// The start of a file, if it is a script.
fn read_script(path: &Path) -> Option<String> {
    if !path.is_file() {
        return None;
    }
    let mut bytes = Vec::new();
    fs::File::open(path).ok()?.take(SCRIPT_BYTES).read_to_end(&mut bytes).ok()?;
    bytes.starts_with(b"#!").then(|| String::from_utf8_lossy(&bytes).into_owned())
}
