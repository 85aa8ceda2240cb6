//! What a server or a client finds on its machine besides the network: temporary directories, and
//! its user.
//!
//! Each server has its own `/tmp`, `/var/tmp` and `/dev/shm`, as on a real machine. Otherwise the
//! servers' lock files and sockets would collide, and a power loss could not empty them.
//!
//! A private `/tmp` would also hide what the test itself needs, such as a server that was built in
//! `/tmp/build`. So an entry of the real directories stays visible if its path is mentioned
//! anywhere: in the server file, a script next to it, an argument or an environment variable.

use std::cell::Cell;
use std::fs;
use std::io::Read;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};
use synod_rig::host::{Host, NOBODY, Temporary, User};

use super::program::Program;

/// How much of a script is searched for the paths that it needs. The limit keeps a huge file from
/// being read whole.
const SCRIPT_BYTES: u64 = 64 << 10;

/// The machine of one node.
struct Machine {
    /// Its private `/tmp`, `/var/tmp` and `/dev/shm`.
    temporary: Temporary,
    /// Who runs its server: `Unchanged` is the user of the test, and `Nobody` replaces it once the
    /// server has refused to run as root.
    user: User,
}

/// The machines of a run. Without servers there are none.
#[derive(Default)]
pub(super) struct Machines {
    /// Holds all temporary directories of the run, and is removed with it.
    directory: PathBuf,
    /// The entries of the real temporary directories that stay visible.
    shared: Vec<PathBuf>,
    nodes: Vec<Machine>,
    /// How many client processes have got a machine. It makes the names of their directories
    /// unique.
    started_clients: Cell<u64>,
}

impl Machines {
    /// Creates the machines in `run`, the directory of a run.
    pub(super) fn new(program: &Program, run: &Path) -> Result<Machines> {
        // The value exists before its directories do, so that its `drop` removes them if a later
        // step fails.
        let mut machines = Machines::default();
        machines.directory = run.canonicalize()?.join("temporary");
        machines.shared = Temporary::entries_named_in(&text_with_needed_paths(program, run)?);
        for name in &program.nodes {
            let temporary = machines.create_temporary(name)?;
            machines.nodes.push(Machine { temporary, user: User::Unchanged });
        }
        Ok(machines)
    }

    fn create_temporary(&self, name: &str) -> Result<Temporary> {
        Temporary::create(self.directory.join(name), &self.shared)
            .with_context(|| format!("cannot create the temporary directories of {name}"))
    }

    /// A shell on the machine of the node `number`. `host` is the set of Linux namespaces in which
    /// it runs, and is `None` where namespaces are forbidden. The shell sees `hosts_file` as
    /// `/etc/hosts`.
    ///
    /// A `number` equal to the count of nodes stands for a client. Each client process gets a new
    /// machine, because its files could otherwise collide with another client's. For example, a JVM
    /// names a file in `/tmp` after its process ID, and processes in different PID namespaces can
    /// have the same ID.
    pub(super) fn shell(
        &self,
        number: usize,
        host: Option<&Host>,
        hosts_file: &Path,
    ) -> Result<Command> {
        let of_client;
        let (temporary, user) = match self.nodes.get(number) {
            Some(machine) => (&machine.temporary, machine.user),
            None => {
                // No node can have a `+` in its name, so this directory is not that of a node.
                self.started_clients.update(|count| count + 1);
                of_client =
                    self.create_temporary(&format!("client+{}", self.started_clients.get()))?;
                (&of_client, User::Unchanged)
            }
        };
        if let Some(host) = host {
            return Ok(host.shell(hosts_file, Some(temporary), user)?);
        }
        // Without a mount namespace, only programs that respect `TMPDIR` get their own directory.
        let mut command = Command::new("/bin/sh");
        command.env("TMPDIR", temporary.private("/tmp"));
        if user == User::Nobody {
            command.uid(NOBODY).gid(NOBODY);
        }
        Ok(command)
    }

    pub(super) fn user(&self, node: usize) -> User {
        self.nodes[node].user
    }

    pub(super) fn set_user(&mut self, node: usize, user: User) {
        self.nodes[node].user = user;
    }

    /// Empties the temporary directories of a node, as a reboot does. With `--bin` a node has no
    /// machine, and nothing happens.
    pub(super) fn reboot(&self, node: usize) -> Result<()> {
        let Some(machine) = self.nodes.get(node) else { return Ok(()) };
        machine.temporary.clear().context("cannot empty a node's temporary directories")
    }
}

impl Drop for Machines {
    fn drop(&mut self) {
        // Without servers the path is empty, and this fails harmlessly.
        _ = fs::remove_dir_all(&self.directory);
    }
}

/// A text that mentions every path that the commands of the server file may need. It errs on the
/// side of too many paths, because a needless path only leaves one more entry visible.
fn text_with_needed_paths(program: &Program, run: &Path) -> Result<String> {
    let file = program.server.as_ref().context("the test has no server")?;
    let mut paths =
        vec![std::path::absolute(run)?, std::env::current_exe()?, file.directory.clone()];
    paths.extend(program.arguments.iter().map(PathBuf::from));
    // The server file's neighbors count too. They may be scripts that name further paths, or links
    // to a build. And if the server file is in `/tmp` itself, each neighbor is an entry that would
    // be hidden.
    if let Ok(neighbors) = fs::read_dir(&file.directory) {
        paths.extend(neighbors.flatten().map(|entry| entry.path()));
    }
    for (name, value) in std::env::vars_os() {
        // `TMPDIR` is the user's own temporary directory, and `OLDPWD` is the shell's previous
        // directory. Both may be in `/tmp`, but neither is a sign that the server needs it.
        if name != "TMPDIR" && name != "OLDPWD" {
            paths.extend(std::env::split_paths(&value));
        }
    }

    // A link works only if its target is visible too.
    let targets: Vec<PathBuf> = paths.iter().filter_map(|path| path.canonicalize().ok()).collect();
    let mut lines: Vec<String> =
        paths.iter().chain(&targets).map(|path| path.display().to_string()).collect();
    lines.extend(paths.iter().filter_map(|path| read_script(path)));
    // The whole server file is included, with its comments, so that a user can name what is not
    // found otherwise. `start` and `client` are added from the parsed file too, so they count even
    // if the file cannot be read a second time.
    let text = program.args.server.as_ref().and_then(|path| fs::read_to_string(path).ok());
    lines.extend([text.unwrap_or_default(), file.start.clone(), file.client.clone()]);
    Ok(lines.join("\n"))
}

/// The start of a file, if it is a script. Most of the paths are only guesses, so one that cannot
/// be read is no error.
fn read_script(path: &Path) -> Option<String> {
    // Opening a named pipe, or reading from a terminal, would block.
    if !path.is_file() {
        return None;
    }
    let file = fs::File::open(path).ok()?;
    let mut bytes = Vec::new();
    file.take(SCRIPT_BYTES).read_to_end(&mut bytes).ok()?;
    if !bytes.starts_with(b"#!") {
        return None;
    }
    Some(String::from_utf8_lossy(&bytes).into_owned())
}
