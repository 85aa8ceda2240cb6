//! The life of a cluster with users, with `synod`'s own commands and, where it is installed, with
//! etcdctl.

use std::process::{Command, Stdio};
use std::time::Duration;

use serde_json::json;
use synod_api::Method;

use super::callers::{Guarded, Outcome, assert_secret, call};
use crate::common::{Cluster, Process, SYNOD, eventually, installed_or_skip, quiet, until};

/// A command-line client.
struct Ctl<'a> {
    program: &'a str,
    endpoints: String,
}

impl Ctl<'_> {
    fn command(&self, user: &str, words: &[&str]) -> Command {
        let mut command = Command::new(self.program);
        quiet(&mut command).arg(format!("--endpoints={}", self.endpoints));
        command.args(["--dial-timeout=45s", "--command-timeout=45s"]).args(words);
        command.env("ETCDCTL_API", "3").stdin(Stdio::null());
        if let Some((name, password)) = user.split_once(':') {
            command.env("ETCDCTL_USER", name).env("ETCDCTL_PASSWORD", password);
        }
        command
    }

    /// Runs a command: whether it succeeded, its output, and its errors.
    fn run(&self, user: &str, words: &[&str]) -> (bool, String, String) {
        let out = self.command(user, words).output().expect("it starts");
        let text = |bytes: Vec<u8>| String::from_utf8_lossy(&bytes).trim_end().to_owned();
        (out.status.success(), text(out.stdout), text(out.stderr))
    }

    fn ok(&self, user: &str, words: &[&str]) -> String {
        let (succeeded, said, wrong) = self.run(user, words);
        assert!(succeeded, "{} {words:?} by {user:?}: {said}{wrong}", self.program);
        said
    }

    fn fails(&self, user: &str, words: &[&str], why: &str) {
        let (succeeded, said, wrong) = self.run(user, words);
        assert!(
            !succeeded && wrong.contains(why),
            "{} {words:?} by {user:?}: {said}{wrong}",
            self.program
        );
    }
}

const ROOT: &str = "root:root-pass-phrase";
const ANNA: &str = "anna:anna-pass-phrase";

/// The member that leads; only users may ask for that.
fn leader(cluster: &Cluster) -> Option<usize> {
    let (name, password) = ANNA.split_once(':')?;
    cluster.members.iter().position(|member| {
        let mut client = member.client();
        let asked =
            client.call("/v3/auth/authenticate", &json!({ "name": name, "password": password }));
        let Some(token) = asked.ok().and_then(|answer| answer["token"].as_str().map(str::to_owned))
        else {
            return false;
        };
        let status =
            client.with_header("Authorization", &token).call("/v3/maintenance/status", &json!({}));
        status.is_ok_and(|status| status["leader"] == status["header"]["member_id"])
    })
}

/// Three members; users are added, authentication is enabled, a right is revoked while its watch is
/// open, the leader is killed, and all members are restarted.
fn story(program: &str) {
    let cluster = Cluster::start(3, &["--bcrypt-cost=4", "--log-level=debug"]);
    let ctl = Ctl { program, endpoints: cluster.endpoints() };
    for (words, said) in [
        (&["user", "add", ROOT][..], "User root created"),
        (&["user", "add", ANNA], "User anna created"),
        (&["role", "add", "kitchen"], "Role kitchen created"),
        (
            &["role", "grant-permission", "--prefix", "kitchen", "readwrite", "soup/"],
            "Role kitchen updated",
        ),
        (&["role", "grant-permission", "kitchen", "read", "menu"], "Role kitchen updated"),
        (&["user", "grant-role", "anna", "kitchen"], "Role kitchen is granted to user anna"),
        (&["auth", "enable"], "Authentication Enabled"),
    ] {
        assert_eq!(ctl.ok("", words), said);
    }
    ctl.fails("", &["get", "menu"], "user name is empty");
    ctl.fails("anna:wrong", &["get", "menu"], "authentication failed");
    ctl.ok(ROOT, &["put", "menu", "soup"]);
    assert_eq!(ctl.ok(ANNA, &["get", "menu"]), "menu\nsoup");
    ctl.fails(ANNA, &["put", "menu", "pie"], "permission denied");
    ctl.fails(ANNA, &["auth", "disable"], "permission denied");
    assert_eq!(ctl.ok(ANNA, &["put", "soup/1", "leek"]), "OK");
    assert_eq!(ctl.ok(ANNA, &["user", "get", "anna"]), "User: anna\nRoles: kitchen");
    let role = "Role kitchen\nKV Read:\n\tmenu\n\t[soup/, soup0) (prefix soup/)\nKV Write:\n\t[soup/, soup0) (prefix soup/)";
    assert_eq!(ctl.ok(ANNA, &["role", "get", "kitchen"]), role);

    let mut watch = Process::piped(
        ctl.command(ANNA, &["watch", "--rev=1", "--prefix", "soup/"]).stderr(Stdio::null()),
    );
    assert_eq!(watch.lines(3), "PUT soup/1 leek");
    ctl.ok(ANNA, &["put", "soup/1", "potato"]);
    assert_eq!(watch.lines(3), "PUT soup/1 potato");
    let revoked = ctl.ok(ROOT, &["role", "revoke-permission", "--prefix", "kitchen", "soup/"]);
    assert!(revoked.contains("is revoked from role kitchen"), "{revoked}");
    ctl.ok(ROOT, &["put", "soup/secret", "not for anna"]);
    until("the watch ends", || watch.has_exited());
    let (_, rest) = watch.finish();
    assert!(!rest.contains("not for anna"), "{rest}");
    ctl.fails(ANNA, &["put", "soup/1", "leek"], "permission denied");

    cluster.members[eventually("somebody leads", || leader(&cluster))].kill();
    until("another member leads", || ctl.run(ANNA, &["get", "menu"]).0);
    ctl.fails(ANNA, &["get", "soup/1"], "permission denied");
    for member in &cluster.members {
        member.kill();
        member.start();
    }
    cluster.await_ready();
    ctl.fails("", &["get", "menu"], "user name is empty");
    assert_eq!(ctl.ok(ANNA, &["get", "menu"]), "menu\nsoup");
    ctl.fails(ANNA, &["get", "soup/1"], "permission denied");
    assert_eq!(ctl.ok(ROOT, &["auth", "disable"]), "Authentication Disabled");
    assert_eq!(ctl.ok("", &["get", "soup/1"]), "soup/1\npotato");
    let secrets = [ROOT, ANNA].map(|user| user.split_once(':').expect("a password").1.to_owned());
    assert_secret(&cluster, &secrets);
}

/// The whole story with `synod`'s own commands.
#[test]
fn synod_manages_users() {
    story(SYNOD);
}

/// The same with etcd's client.
#[test]
fn etcdctl_manages_users() {
    if installed_or_skip("etcdctl", "--help") {
        story("etcdctl");
    }
}

/// A simple token ends when it has not been used for `--auth-token-ttl`, and lives on while it is.
#[test]
fn unused_tokens_expire() {
    let guarded = Guarded::start(&["--auth-token-ttl=2"]);
    let status = |token: &str| call(guarded.port, Some(token), Method::Status, &json!({}));
    // If this thread is held up for the whole TTL, both kinds of token expire, and the attempt is
    // repeated.
    until("a token in use outlives a younger, unused one", || {
        let used = guarded.token("with");
        // A look at a token is a use, so each poll takes another.
        let unused: Vec<String> = (0..50).map(|_| guarded.token("with")).collect();
        let has_expired = unused.iter().any(|token| {
            std::thread::sleep(Duration::from_millis(100));
            status(&used);
            status(token) == Outcome::BadToken
        });
        has_expired && status(&used) == Outcome::LetIn
    });
}
