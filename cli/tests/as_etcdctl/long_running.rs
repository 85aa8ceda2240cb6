//! Long-running commands outlast a restart of their only member, and their token.

use std::io::{BufRead, BufReader, Lines, Write};
use std::process::{Child, ChildStdout, Stdio};

use crate::Ctl;
use crate::common::{Cluster, until};

/// A command in the background; it is killed with the test.
struct Background {
    child: Child,
    lines: Lines<BufReader<ChildStdout>>,
}

impl Background {
    fn start(ctl: &Ctl, line: &str) -> Background {
        let mut child =
            ctl.command(line).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("it starts");
        let lines = BufReader::new(child.stdout.take().expect("piped")).lines();
        Background { child, lines }
    }

    /// Its next lines, joined by spaces.
    fn read(&mut self, count: usize) -> String {
        self.lines.by_ref().take(count).map_while(Result::ok).collect::<Vec<_>>().join(" ")
    }
}

impl Drop for Background {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn with_root(flags: &[&str]) -> (Cluster, Ctl) {
    let cluster = Cluster::start(1, &[&["--bcrypt-cost=4"], flags].concat());
    let ctl = Ctl::of(&cluster);
    ctl.ok("user add root:secret");
    ctl.ok("auth enable");
    (cluster, ctl)
}

/// A restart closes the connections and invalidates the tokens. Every command continues, and no event is repeated.
#[test]
fn commands_continue_after_a_restart() {
    let ((mut source, ctl), (mut destination, mirrored)) = (with_root(&[]), with_root(&[]));
    let root = |line: &str| format!("--user=root:secret {line}");
    let start = |line: &str| Background::start(&ctl, &root(line));
    ctl.ok(&root("put k 1"));
    let mut watch = start("watch k --rev=1");
    assert_eq!(watch.read(3), "PUT k 1");
    let mut leader = start("elect e first --ttl=120");
    assert!(leader.read(2).ends_with(" first"));
    let (mut observer, mut candidate) = (start("elect -l e"), start("elect e second --ttl=120"));
    assert!(observer.read(2).ends_with(" first"));
    until("both campaign", || ctl.ok(&root("get --prefix e/")).contains("second"));
    let _mirror = start(&format!("make-mirror --prefix=k {}", mirrored.endpoints));
    until("the key is mirrored", || mirrored.ok(&root("get k")) == "k\n1\n");

    assert!(source.members[0].terminate().success());
    destination.members[0].kill();
    source.revive(0);
    ctl.ok(&root("put k 2"));
    assert_eq!(watch.read(3), "PUT k 2");
    destination.revive(0);
    until("the change is mirrored", || mirrored.ok(&root("get k")) == "k\n2\n");

    let id = rustix::process::Pid::from_child(&leader.child);
    rustix::process::kill_process(id, rustix::process::Signal::TERM).expect("it is our child");
    assert!(leader.child.wait().expect("it resigns").success());
    assert!(candidate.read(2).ends_with(" second"));
    assert!(observer.read(2).ends_with(" second"));
}

/// A lock is released at once, although its holder's token has expired meanwhile.
#[test]
fn a_lock_outlives_its_token() {
    let (_cluster, ctl) = with_root(&[]);
    let mut holder = Background::start(&ctl, "--user=root:secret lock --ttl=600 job -- head -n1");
    until("it holds the lock", || ctl.ok("--user=root:secret get --prefix job/").contains("job/"));
    // This invalidates all of the user's tokens.
    let mut change = Background::start(&ctl, "--user=root:secret user passwd root --interactive=false");
    change.child.stdin.take().expect("piped").write_all(b"secret\n").expect("it reads");
    assert_eq!(change.read(1), "Password updated");
    holder.child.stdin.take().expect("piped").write_all(b"done\n").expect("it reads");
    assert!(holder.child.wait().expect("it ends").success());
    assert_eq!(ctl.ok("--user=root:secret get --prefix job/"), "");
}
