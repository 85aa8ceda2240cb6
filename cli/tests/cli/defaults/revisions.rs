//! A recovered cluster uses no revision twice.

use serde_json::json;

use super::wipe;
use crate::common::{Cluster, Member, base64, eventually, number, synod};

fn put(member: &Member) -> i64 {
    eventually("a put", || member.client().put("new", "value").ok())
}

/// Checks that a client that has seen the revision `seen` must read again. Returns a new revision.
fn assert_skipped(member: &Member, seen: i64) -> i64 {
    let revision = put(member);
    assert!(revision > seen + 1, "{revision} after {seen}");
    let resumed = json!({ "key": base64("new"), "start_revision": seen + 1 });
    member.client().watch(&resumed).next_with("compact_revision");
    let old = member.client().call("/v3/kv/range", &json!({ "key": base64("old") })).expect("read");
    assert_eq!(number(&old["kvs"][0]["mod_revision"]), 2);
    revision
}

fn cluster_with_a_key() -> Cluster {
    let cluster = Cluster::start(1, &[]);
    cluster.members[0].client().put("old", "value").expect("put");
    cluster
}

/// One snapshot is restored twice. A founder that starts late, and a restart, skip nothing more.
#[test]
fn each_restore_skips_what_clients_have_seen() {
    let old = cluster_with_a_key();
    let file = old.save_snapshot();
    let mut seen = put(&old.members[0]);
    let new = Cluster::prepare(3, &[]);
    for _ in 0..2 {
        for member in &new.members {
            let flags = member.flags();
            let mut words = vec!["snapshot", "restore", &file];
            words.extend(flags.iter().map(String::as_str));
            member.run(&words);
        }
        new.members[0].start();
        new.revive(1);
        seen = assert_skipped(&new.members[0], seen);

        new.revive(2);
        new.members[0].kill();
        new.revive(0);
        let at_seen = json!({ "key": base64("new"), "revision": seen });
        eventually("a read", || new.members[2].client().call("/v3/kv/range", &at_seen).ok());
        new.members.iter().for_each(wipe);
    }
}

/// Release 0.6 refuses an identity with a line that it does not know. It must not serve before a
/// skip, but a downgrade needs a directory that it opens.
#[test]
fn only_a_restore_that_skips_rules_out_older_releases() {
    let old = cluster_with_a_key();
    let file = old.save_snapshot();
    for (bump, is_ruled_out) in
        [(&[][..], true), (&["--bump-revision=1000000000", "--mark-compacted"], false)]
    {
        let new = Cluster::prepare(1, &[]);
        let member = &new.members[0];
        let flags = member.flags();
        let flags: Vec<_> = flags.iter().map(String::as_str).collect();
        member.run(&[&["snapshot", "restore", &file], bump, &flags].concat());
        let identity = std::fs::read_to_string(member.data.join("member/identity"));
        assert_eq!(identity.expect("a file").contains("\nneeds release 0.7"), is_ruled_out);
    }
}

/// A forced start skips once, unless it is a drill.
#[test]
fn a_forced_start_skips_revisions() {
    let cluster = cluster_with_a_key();
    let member = &cluster.members[0];
    member.kill();
    member.add_flags(["--force-new-cluster"]);
    member.start_with("--restore-bump-revision=0");
    assert_eq!(put(member), 3);

    member.kill();
    std::fs::remove_file(member.data.join("member/forced")).expect("removed");
    member.start_with("--restore-bump-revision=");
    let revision = assert_skipped(member, 40);
    member.kill();
    member.start();
    assert_eq!(put(member), revision + 1);
}

/// The backup of a restored cluster has the skip, and refuses the revisions within it.
#[test]
fn a_skipped_revision_is_not_restored() {
    let old = cluster_with_a_key();
    let url = format!("file://{}/backup", old.directory().display());
    let new = Cluster::start(1, &["--restore-url", &old.save_snapshot(), "--backup-url", &url]);
    let revision = assert_skipped(&new.members[0], 40);
    super::backups::await_backup(&new, revision);
    let output = new.directory().join("restored.db");
    let restore = |revision: i64| {
        let output = output.to_str().expect("text");
        synod(&["backup", "restore", &url, "-o", output, "--revision", &revision.to_string()])
    };
    assert!(restore(revision).0);
    let (is_restored, said) = restore(40);
    assert!(!is_restored && said.contains("revision 40"), "{said}");
}
