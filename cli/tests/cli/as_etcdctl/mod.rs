//! The program under the name `etcdctl`, with the flags that etcd's own has.

mod comparison;
mod long_running;
mod normalise;
mod script;

use std::path::PathBuf;
use std::process::{Command, Stdio};

use serde_json::json;

use crate::common::{Cluster, Process, SYNOD, ended, quiet, until};

struct Ctl {
    program: PathBuf,
    endpoints: String,
    _folder: tempfile::TempDir,
}

impl Ctl {
    fn of(cluster: &Cluster) -> Ctl {
        let folder = tempfile::tempdir().expect("a folder");
        let program = folder.path().join("etcdctl");
        std::os::unix::fs::symlink(SYNOD, &program).expect("a link");
        Ctl { program, endpoints: cluster.endpoints(), _folder: folder }
    }

    fn command(&self, line: &str) -> Command {
        let mut command = Command::new(&self.program);
        quiet(&mut command).arg("--endpoints").arg(&self.endpoints).args(line.split(' '));
        command
    }

    /// Runs a command that must succeed; returns what it printed.
    fn ok(&self, line: &str) -> String {
        let (status, said) = ended(&mut self.command(line));
        assert!(status.success(), "{line}: {said}");
        said
    }

    fn fails(&self, line: &str) -> String {
        let (status, said) = ended(&mut self.command(line));
        assert!(!status.success(), "{line}: {said}");
        said
    }
}

/// Reads can be limited by revisions and come in parts; switches stand where etcdctl takes them.
#[test]
fn flags_of_etcdctl() {
    let cluster = Cluster::start(1, &[]);
    let ctl = Ctl::of(&cluster);
    for key in ["a", "b", "c"] {
        ctl.ok(&format!("put {key} 1"));
    }
    ctl.ok("put a 2");
    let keys = |flags: &str| {
        let said = ctl.ok(&format!("get --keys-only {flags} a z"));
        said.split_whitespace().collect::<String>()
    };
    assert_eq!(keys("--limit=0"), "abc");
    assert_eq!(keys("--min-create-rev=3"), "bc");
    assert_eq!(keys("--max-create-rev=3"), "ab");
    assert_eq!(keys("--min-mod-rev=4"), "ac");
    assert_eq!(keys("--max-mod-rev=4"), "bc");
    assert_eq!(ctl.ok("get --stream a z"), "a\n2\nb\n1\nc\n1\n");
    assert_eq!(ctl.ok("get --stream a z -w json"), ctl.ok("get a z -w json"));
    assert_eq!(ctl.ok("del --range b z"), "2\n");
    assert!(ctl.fails("del --range b").contains("RANGE_END"));
    assert!(ctl.ok("endpoint --cluster health").contains("is healthy"));
    assert!(ctl.ok("member list --consistency=s").contains("started"));
    assert!(ctl.ok("options").contains("--keepalive-timeout"));
    ctl.ok("--keepalive-time=5s --keepalive-timeout=1m --insecure-transport=true get a");
    let wrong = ctl.fails("--max-request-bytes=10 put a 0123456789");
    assert!(wrong.contains("larger than max (15 vs. 10)"), "{wrong}");
    assert!(ctl.fails("--max-recv-bytes=10 get a").contains("received message larger than max"));
    assert!(!ctl.fails("--insecure-transport=false --command-timeout=2s get a").contains("a\n2"));
}

/// Each line of standard input starts a watch, and a wrong one is told.
#[test]
fn watches_are_typed() {
    let cluster = Cluster::start(1, &[]);
    let ctl = Ctl::of(&cluster);
    let errors = tempfile::NamedTempFile::new().expect("a file");
    let mut watch =
        Process::piped(ctl.command("watch -i").stderr(errors.reopen().expect("a file")));
    watch.write("watch 'a b' --rev 1\nnonsense\nwatch c --prefix --rev=1\n");
    let mut client = cluster.members[0].client();
    client.put("a b", "1").expect("a put");
    client.put("cc", "2").expect("a put");
    let mut seen = [watch.lines(3), watch.lines(3)];
    seen.sort();
    assert_eq!(seen, ["PUT a b 1", "PUT cc 2"]);
    watch.write("progress\n");
    assert_eq!([watch.line(), watch.line()], ["progress notify: 3"; 2], "each watch tells");
    // It ends with its input.
    watch.finish();
    assert!(std::fs::read_to_string(errors).expect("text").contains("Invalid command nonsense"));
}

/// A key can come from the environment, as with etcdctl.
#[test]
fn watches_are_named_by_variables() {
    let cluster = Cluster::start(1, &[]);
    let ctl = Ctl::of(&cluster);
    cluster.members[0].client().put("k", "1").expect("a put");
    let mut command = ctl.command("watch --rev 1 --events 1");
    let output = command.env("ETCDCTL_WATCH_KEY", "k").output().expect("it runs");
    assert_eq!(String::from_utf8_lossy(&output.stdout), "PUT\nk\n1\n");
}

/// A token takes the place of user and password, a mirror has a user of its own, and --debug hides
/// what is secret.
#[test]
fn users_and_tokens() {
    let (source, destination) = (Cluster::start(1, &[]), Cluster::start(1, &["--bcrypt-cost=4"]));
    let (from, to) = (Ctl::of(&source), Ctl::of(&destination));
    to.ok("user add root:secret");
    to.ok("user grant-role root root");
    to.ok("auth enable");
    assert!(to.fails("get a").contains("user name is empty"));
    let login = json!({ "name": "root", "password": "secret" });
    let token =
        destination.members[0].client().call("/v3/auth/authenticate", &login).expect("a login");
    let token = token["token"].as_str().expect("a token").to_owned();
    to.ok(&format!("--auth-jwt-token={token} put b 2"));
    assert!(to.fails("--auth-jwt-token=wrong get b").contains("invalid auth token"));
    let said = to.ok("--debug --user=root:secret get b");
    assert!(
        said.contains("ETCDCTL_ENDPOINTS=")
            && said.contains("connecting to")
            && !said.contains("secret"),
        "{said}"
    );

    from.ok("put a 1");
    assert!(from.fails(&format!("make-mirror {}", to.endpoints)).contains("user name is empty"));
    let mut mirror = from
        .command(&format!("make-mirror --dest-user=root --dest-password=secret {}", to.endpoints));
    let _mirror = Process::start(mirror.stdout(Stdio::null()));
    until("the key is there", || to.ok("--user=root:secret get a") == "a\n1\n");
}
