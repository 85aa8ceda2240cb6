//! `synod history` and `synod undo` on one member, without a backup.

use std::os::unix::ffi::OsStrExt;

use serde_json::{Value, json};

use super::{
    SKIPPED, check_permissions, command, contents, delete, delete_prefix, enable_users, exits,
    fails, fill, put, run, write,
};
use crate::common::memory_limit::start_limited;
use crate::common::{Cluster, base64, ended, has_slow_profile};

/// The list ends by itself, also if the last revisions changed other keys, or none matches.
#[test]
fn history_lists_each_revision_of_a_span() {
    let cluster = &Cluster::start(1, &[]);
    assert_eq!(run(cluster, "history /k/a"), "");
    let client = &mut cluster.members[0].client();
    write(client, &[put("/k/a", "one")]);
    write(client, &[put("/k/a", "two words"), put("/k/b", "")]);
    fill(client, "/k/many/", 20, 20);
    write(client, &[delete_prefix("/k/many/"), delete("/k/a"), put("/k/c", "new")]);
    write(client, &[put("/other", "")]);

    let all = "2  created /k/a\n3  updated /k/a\n3  created /k/b\n\
        4  created 20 keys with the prefix /k/many/\n\
        5  deleted 21 keys, created 1 key with the prefix /k/\n";
    assert_eq!(run(cluster, "history /k/ --prefix"), all);
    assert_eq!(run(cluster, "history /k/a --from-rev 3 --to-rev 4"), "3  updated /k/a\n");
    assert_eq!(run(cluster, "history /never"), "");
    assert_eq!(run(cluster, "history /k/a --from-rev 7"), "");
    let values = "2  created /k/a = \"one\"\n3  updated /k/a = \"two words\", was \"one\"\n\
        5  deleted /k/a, was \"two words\"\n";
    assert_eq!(run(cluster, "history /k/a --values"), values);

    let line = run(cluster, "history /k/ --prefix --from-rev 5 --values -w json");
    let line: Value = serde_json::from_str(&line).expect("one line of JSON");
    let changes = line["changes"].as_array().expect("changes");
    assert_eq!((&line["revision"], changes.len()), (&json!(5), 22));
    let deleted =
        json!({ "type": "deleted", "key": base64("/k/a"), "prevValue": base64("two words") });
    assert_eq!(changes[20], deleted);

    fails(cluster, "history /k/a --from-rev 8", "only at revision 6");
    assert!(exits(cluster, 2, "history /k/a --from-rev 4 --to-rev 3").contains("ends before"));
    assert!(exits(cluster, 2, "history /k/a --since 1772375400").contains("--backup"));
}

/// Deleted keys return, overwritten ones get their former value, and created ones go, in one
/// revision that watchers see. A dry run and a repetition write nothing.
#[test]
fn a_revision_is_undone_in_one_transaction() {
    let cluster = &Cluster::start(1, &[]);
    let client = &mut cluster.members[0].client();
    write(client, &[put("/k/gone", "a"), put("/k/changed", "b"), put("/k/same", "c")]);
    let before = contents(client, "/k/");
    write(
        client,
        &[delete("/k/gone"), put("/k/changed", "x"), put("/k/same", "c"), put("/k/new", "y")],
    );

    let plan = "revert /k/changed\nrecreate /k/gone\ndelete /k/new\nundo of revision 3: 1 key recreated, \
        1 key reverted, 1 key deleted, 1 key already undone (dry run: nothing was written)\n";
    assert_eq!(run(cluster, "undo 3 --dry-run"), plan);
    let mut watch = cluster.members[0].client().watch(&json!({ "key": base64("/k/gone") }));
    watch.next_with("created");
    assert!(run(cluster, "undo 3").ends_with("(written in revision 4)\n"));
    assert!(watch.next_with("events").contains(r#""mod_revision":"4""#));
    assert_eq!(contents(client, "/k/"), before);
    assert_eq!(run(cluster, "undo 3"), "undo of revision 3: 4 keys already undone\n");

    // The undo is a revision like any other.
    let report: Value =
        serde_json::from_str(&run(cluster, "undo 4 --prefix /k/n -w json")).expect("JSON");
    let key = json!({ "key": base64("/k/new"), "action": "recreate", "status": "undone" });
    assert_eq!(
        report,
        json!({ "revision": 4, "dryRun": false, "writtenRevisions": [5], "keys": [key] })
    );

    fails(cluster, "undo 3 --prefix /other", "changed no key with the prefix /other");
    fails(cluster, "undo 6", "the cluster is at revision 5");
    fails(cluster, "undo 1", "changed no key");
    exits(cluster, 2, "undo -1");
}

/// No later change is overwritten, not even the deletion of a key that was created again.
#[test]
fn keys_that_have_changed_since_are_skipped() {
    let cluster = &Cluster::start(1, &[]);
    let client = &mut cluster.members[0].client();
    fill(client, "/k/", 5, 5);
    write(
        client,
        &[delete("/k/0"), delete("/k/1"), delete("/k/2"), put("/k/3", "x"), put("/k/4", "x")],
    );
    write(client, &[put("/k/1", "repaired"), put("/k/2", "brief"), put("/k/3", "x")]);
    write(client, &[delete("/k/2"), delete("/k/4")]);
    let mut expected = contents(client, "/k/");
    expected.insert(base64("/k/0"), base64("v0"));

    let skipped = "skip /k/1: changed in revision 4\nskip /k/2: changed in revision 5\n\
        skip /k/3: changed in revision 4\nskip /k/4: changed in revision 5\n";
    assert!(exits(cluster, SKIPPED, "undo 3 --dry-run").contains(skipped));
    for _ in 0..2 {
        let output = exits(cluster, SKIPPED, "undo 3");
        assert!(output.starts_with(skipped), "{output}");
        assert_eq!(contents(client, "/k/"), expected);
    }
}

/// A key returns with its lease, or not at all.
#[test]
fn no_key_outlives_its_lease() {
    let cluster = &Cluster::start(1, &[]);
    let client = &mut cluster.members[0].client();
    for (id, key) in [(1, "/k/alive"), (2, "/k/ended"), (2, "/j/ended")] {
        let _ = client.call("/v3/lease/grant", &json!({ "ID": id, "TTL": 3600 }));
        run(cluster, &format!("put {key} value --lease {id}"));
    }
    let mistake = write(client, &[delete_prefix("/k/")]);
    run(cluster, "lease revoke 2");

    let output = exits(cluster, SKIPPED, &format!("undo {mistake}"));
    assert!(output.starts_with("skip /k/ended: its lease 2 has ended\n"), "{output}");
    let output = exits(cluster, SKIPPED, &format!("undo {}", mistake + 1));
    assert!(output.starts_with("skip /j/ended: its lease 2 has ended\n"), "{output}");
    assert_eq!((contents(client, "/k/").len(), contents(client, "/j/").len()), (1, 0));
    run(cluster, "lease revoke 1");
    assert!(contents(client, "/k/").is_empty());
}

/// The revision of a compaction has lost its former values, and the next one has not.
#[test]
fn a_compaction_ends_the_undo_of_its_own_revision() {
    let cluster = &Cluster::start(1, &[]);
    let client = &mut cluster.members[0].client();
    for value in ["a", "b", "c"] {
        write(client, &[put("/k/1", value)]);
    }
    run(cluster, "compact 3");
    let listed = run(cluster, "history /k/1 --values");
    let expected =
        "4  updated /k/1 = \"c\", was \"b\"\nsynod: warning: revisions 2 to 3 are compacted";
    assert!(listed.starts_with(expected), "{listed}");
    fails(cluster, "history /k/1 --from-rev 3", "revisions 3 to 3 are compacted; add --backup");
    fails(cluster, "undo 3", "revision 3 is compacted");
    run(cluster, "undo 4");
    assert_eq!(client.read("/k/1").expect("a read"), Some(base64("b")));
    run(cluster, "compact 5");
    assert!(run(cluster, "history /k/1").starts_with("synod: warning: revisions 2 to 5"));
}

/// Batches adapt to the server's limits. A value that fits no transaction is skipped.
#[test]
fn batches_fit_the_limits_of_the_server() {
    let cluster = &Cluster::start(1, &["--max-txn-ops=10", "--max-request-bytes=100000"]);
    let client = &mut cluster.members[0].client();
    fill(client, "/k/", 300, 10);
    for number in 0..30 {
        client.put(&format!("/k/large/{number}"), &"x".repeat(60_000)).expect("a put");
    }
    let before = contents(client, "/k/");
    client.put("/k/limit", &"x".repeat(99_980)).expect("a put");
    let mistake = write(client, &[delete_prefix("/k/")]);
    let output = exits(cluster, SKIPPED, &format!("undo {mistake}"));
    assert!(output.starts_with("skip /k/limit: too large"), "{output}");
    assert!(contents(client, "/k/") == before);
}

/// A member refuses to send a revision's former values at once if they exceed its memory limit.
#[test]
fn values_that_fit_no_watch_response_are_read_in_pages() {
    // It needs user and mount namespaces too.
    if !has_slow_profile() {
        return;
    }
    let cluster = &Cluster::prepare(1, &["--log-level=error"]);
    let _member = start_limited(cluster);
    let client = &mut cluster.members[0].client();
    let value = |number: usize| format!("{number:04}").repeat(250_000);
    for number in 0..20 {
        client.put(&format!("/k/{number}"), &value(number)).expect("a put");
    }
    let mistake = write(client, &[delete_prefix("/k/")]);
    let listed = run(cluster, &format!("history /k/ --prefix --values --rev={mistake}"));
    assert!(listed.lines().count() == 20 && listed.ends_with(&format!("{}\"\n", value(9))));
    assert!(run(cluster, &format!("undo {mistake}")).contains("20 keys recreated"));
    assert!(client.read("/k/17").expect("a read") == Some(base64(value(17))));
}

/// A full quota stops the undo, which continues once there is room.
#[test]
fn an_undo_continues_after_a_full_quota() {
    let cluster = &Cluster::start(1, &[]);
    let client = &mut cluster.members[0].client();
    fill(client, "/k/", 300, 100);
    let before = contents(client, "/k/");
    let undo = format!("undo {}", write(client, &[delete_prefix("/k/")]));
    run(cluster, "quota set /k/ --keys 130");
    let output = exits(cluster, 1, &undo);
    assert!(output.contains("keys remaining") && output.contains("raise the quota"), "{output}");
    run(cluster, "quota remove /k/");
    assert!(run(cluster, &undo).contains("keys already undone"));
    assert_eq!(contents(client, "/k/"), before);
}

/// Any bytes are restored exactly, and none can forge a line or reach a terminal.
#[test]
fn binary_keys_stay_text() {
    let cluster = &Cluster::start(1, &[]);
    let client = &mut cluster.members[0].client();
    let key = b"/k/\xff\x1b[2J\n9  deleted";
    write(client, &[put(key, b"\0\x07\xfe"), put("/k/other", "")]);
    let before = contents(client, "/k/");
    write(client, &[delete_prefix("/k/")]);
    let shown = r#""/k/\xff\x1b[2J\n9  deleted""#;
    let listed = run(cluster, "history /k/ --prefix --rev=3 --values");
    assert!(listed.ends_with(&format!("3  deleted {shown}, was \"\\x00\\a\\xfe\"\n")), "{listed}");
    assert!(run(cluster, "undo 3 --dry-run").contains(&format!("recreate {shown}\n")));
    let prefix = std::ffi::OsStr::from_bytes(b"/k/\xff");
    let (_, output) = ended(command(cluster, "undo 3 --prefix").arg(prefix));
    assert!(output.contains(": 1 key recreated ("), "{output}");
    run(cluster, "undo 3");
    assert_eq!(contents(client, "/k/"), before);
}

#[test]
fn the_users_permissions_apply() {
    check_permissions(&Cluster::start(1, &["--bcrypt-cost=4"]));
}

/// In a batch with keys that the user may not write, the others are still undone.
#[test]
fn forbidden_keys_do_not_stop_the_others() {
    let cluster = &Cluster::start(1, &["--bcrypt-cost=4"]);
    let root = &mut enable_users(cluster);
    run(cluster, "--user=root:secret role grant-permission team read / --prefix");
    fill(root, "/a/", 150, 75);
    fill(root, "/b/", 20, 20);
    let mistake = write(root, &["/a/", "/b/"].map(delete_prefix));
    let output = exits(cluster, SKIPPED, &format!("--user=anna:secret undo {mistake} --prefix /"));
    assert!(output.contains("150 keys recreated, 20 keys skipped"), "{output}");
    assert_eq!((contents(root, "/a/").len(), contents(root, "/b/").len()), (150, 0));
}
