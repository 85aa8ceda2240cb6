//! `synod history` and `synod undo` against a real etcd.

use synod_rig::Program;

use super::{
    SKIPPED, check_permissions, contents, delete, delete_prefix, exits, fails, fill, put, run,
    write,
};
use crate::common::{Cluster, base64, installed_or_skip, is_full_run};

fn start_etcd() -> Option<Cluster> {
    if !installed_or_skip("etcd", "--version") {
        return None;
    }
    let etcd = Cluster::of(Program::etcd("etcd".as_ref()).expect("etcd"), 1);
    etcd.revive(0);
    Some(etcd)
}

/// The list is complete although etcd sends 1,000 revisions at a time, with pauses, and a large
/// deletion is undone in batches.
#[test]
fn history_and_undo_work_against_etcd() {
    let Some(etcd) = &start_etcd() else { return };
    let client = &mut etcd.members[0].client();
    let keys = if is_full_run() { 100_000 } else { 5_000 };
    fill(client, "/k/", keys, 125);
    let mut expected = contents(client, "/k/");
    let mistake = write(client, &[delete_prefix("/k/")]);
    fill(client, "/busy/", 1_100, 1);
    write(client, &[put("/k/1", "repaired"), put("/k/2", "brief")]);
    let last = write(client, &[delete("/k/2")]);
    write(client, &[put("/other", "")]);

    assert_eq!(run(etcd, "history /busy/ --prefix").lines().count(), 1_100);
    assert_eq!(run(etcd, "history /never"), "");
    assert!(run(etcd, "history /k/7 --values").ends_with("deleted /k/7, was \"v7\"\n"));
    let listed = run(etcd, &format!("history /k/ --prefix --from-rev {mistake}"));
    assert!(listed.starts_with(&format!("{mistake}  deleted {keys} keys with the prefix /k/\n")));
    assert!(listed.ends_with(&format!("{last}  deleted /k/2\n")), "{listed}");

    let output = exits(etcd, SKIPPED, &format!("undo {mistake}"));
    assert!(output.contains(&format!("{} keys recreated, 2 keys skipped", keys - 2)), "{output}");
    expected.insert(base64("/k/1"), base64("repaired"));
    expected.remove(&base64("/k/2"));
    assert!(contents(client, "/k/") == expected);

    run(etcd, &format!("compact {last}"));
    fails(etcd, &format!("undo {last}"), "is compacted");
    run(etcd, &format!("undo {}", last + 1));
    assert_eq!(client.read("/other").expect("a read"), None);
}

#[test]
fn the_users_permissions_apply_at_etcd() {
    if let Some(etcd) = start_etcd() {
        check_permissions(&etcd);
    }
}
