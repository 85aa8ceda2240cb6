//! Long-running commands outlast a restart of their only member, and their token.

use super::Ctl;
use crate::common::{Cluster, Process, Signal, until};

fn with_root() -> (Cluster, Ctl) {
    let cluster = Cluster::start(1, &["--bcrypt-cost=4"]);
    let ctl = Ctl::of(&cluster);
    ctl.ok("user add root:secret");
    ctl.ok("auth enable");
    (cluster, ctl)
}

/// A restart closes the connections and invalidates the tokens. Every command continues, and no
/// event is repeated.
#[test]
fn commands_continue_after_a_restart() {
    let (source, ctl) = with_root();
    let (destination, mirrored) = with_root();
    let root = |line: &str| format!("--user=root:secret {line}");
    let start = |line: &str| Process::piped(&mut ctl.command(&root(line)));
    ctl.ok(&root("put k 1"));
    let mut watch = start("watch k --rev=1");
    assert_eq!(watch.lines(3), "PUT k 1");
    let mut leader = start("elect e first --ttl=120");
    assert!(leader.lines(2).ends_with(" first"));
    let (mut observer, mut candidate) = (start("elect -l e"), start("elect e second --ttl=120"));
    assert!(observer.lines(2).ends_with(" first"));
    until("both campaign", || ctl.ok(&root("get --prefix e/")).contains("second"));
    let _mirror = start(&format!("make-mirror --prefix=k {}", mirrored.endpoints));
    until("the key is mirrored", || mirrored.ok(&root("get k")) == "k\n1\n");

    assert!(source.members[0].terminate().success());
    destination.members[0].kill();
    source.revive(0);
    ctl.ok(&root("put k 2"));
    assert_eq!(watch.lines(3), "PUT k 2");
    destination.revive(0);
    until("the change is mirrored", || mirrored.ok(&root("get k")) == "k\n2\n");

    leader.signal(Signal::TERM);
    assert!(leader.wait().success());
    assert!(candidate.lines(2).ends_with(" second"));
    assert!(observer.lines(2).ends_with(" second"));
}

/// A lock is released at once, although its holder's token has expired meanwhile.
#[test]
fn a_lock_outlives_its_token() {
    let (_cluster, ctl) = with_root();
    let mut holder =
        Process::piped(&mut ctl.command("--user=root:secret lock --ttl=600 job -- head -n1"));
    until("it holds the lock", || ctl.ok("--user=root:secret get --prefix job/").contains("job/"));
    // This invalidates all of the user's tokens.
    let mut change =
        Process::piped(&mut ctl.command("--user=root:secret user passwd root --interactive=false"));
    change.write("secret\n");
    assert_eq!(change.lines(1), "Password updated");
    holder.write("done\n");
    assert!(holder.wait().success());
    assert_eq!(ctl.ok("--user=root:secret get --prefix job/"), "");
}
