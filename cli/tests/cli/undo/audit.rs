//! The audit lines for deletions, compactions, alarms and quotas.

use std::time::Duration;

use serde_json::{Value, json};

use super::{delete, delete_prefix, enable_users, exits, fill, log_in, range_of, run, write};
use crate::common::{Cluster, Member, base64};

/// The audit lines of an event in a member's log.
fn lines_of(member: &Member, event: &str) -> Vec<Value> {
    let log = member.log();
    let lines = log.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
    lines.filter(|line| line["msg"] == format!("audit: {event}")).collect()
}

/// Checks the last line of an event.
#[track_caller]
fn assert_logged(member: &Member, event: &str, fields: Value) {
    let line = lines_of(member, event).pop().expect(event);
    assert!(line["remote"].as_str().is_some_and(|remote| remote.contains(':')), "{line}");
    for (name, value) in fields.as_object().expect("fields") {
        assert_eq!(line[name], *value, "{line}");
    }
}

/// Each way to delete many keys, and each action on the whole cluster, names its user, address and
/// revision. Small and refused ones leave no line.
#[test]
fn changes_of_much_data_name_their_user() {
    let cluster = &Cluster::start(1, &["--bcrypt-cost=4"]);
    let member = &cluster.members[0];
    let root = &mut enable_users(cluster);
    let as_root = |line: &str| run(cluster, &format!("--user=root:secret {line}"));
    fill(root, "/a/", 9, 9);
    as_root("del /a/ --prefix");
    fill(root, "/b/", 20, 20);
    exits(cluster, 1, "--user=anna:secret del /b/ --prefix");
    assert_eq!(lines_of(member, "keys deleted"), [] as [Value; 0]);

    fill(root, "/a/", 20, 20);
    run(cluster, "--user=anna:secret del /a/ --prefix");
    let fields =
        json!({ "user": "anna", "key": "/a/", "range-end": "/a0", "deleted": 20, "revision": 6 });
    assert_logged(member, "keys deleted", fields);
    let revision = write(root, &[delete("/absent"), delete_prefix("/b/")]);
    assert_logged(
        member,
        "keys deleted",
        json!({ "user": "root", "key": "/b/", "revision": revision }),
    );
    fill(root, "/a/", 12, 12);
    let singles: Vec<_> = (0..12).map(|number| delete(format!("/a/{number}"))).collect();
    write(&mut log_in(cluster, "anna"), &singles);
    assert_logged(member, "keys deleted", json!({ "user": "anna", "deleted": 12 }));
    root.call("/v3/lease/grant", &json!({ "ID": 26, "TTL": 3600 })).expect("a lease");
    let leased = |number: u8| json!({ "request_put": { "key": base64([number]), "lease": 26 } });
    let revision = write(root, &(1..=11).map(leased).collect::<Vec<_>>()) + 1;
    as_root("lease revoke 1a");
    assert_logged(
        member,
        "keys deleted",
        json!({ "lease": "1a", "deleted": 11, "revision": revision }),
    );

    as_root("compact 4");
    exits(cluster, 1, "--user=root:secret compact 3");
    let fields = json!({ "user": "root", "compact-revision": 4, "revision": revision });
    assert_logged(member, "history compacted", fields);
    as_root("quota set /a/ --keys 5");
    let fields = json!({ "user": "root", "prefix": "/a/", "max-keys": 5, "revision": revision });
    assert_logged(member, "quota set", fields);
    as_root("quota remove /a/");
    assert_logged(member, "quota removed", json!({ "user": "root", "prefix": "/a/" }));
    let alarm = json!({ "action": "ACTIVATE", "memberID": 1, "alarm": "NOSPACE" });
    root.call("/v3/maintenance/alarm", &alarm).expect("an alarm");
    as_root("alarm disarm");
    for event in ["alarm raised", "alarm disarmed"] {
        assert_logged(
            member,
            event,
            json!({ "user": "root", "alarm": "NOSPACE", "revision": revision }),
        );
    }
}

/// The write that fills the store is logged, and the writes that the alarm then refuses are not.
#[test]
fn the_write_that_raises_the_alarm_names_its_user() {
    let cluster = &Cluster::start(1, &["--bcrypt-cost=4", "--quota-backend-bytes=1000000"]);
    enable_users(cluster);
    let mut anna = log_in(cluster, "anna");
    let refused = (0..30).filter(|_| anna.put("/a/1", &"x".repeat(100_000)).is_err()).count();
    assert!(refused > 1);
    let member = &cluster.members[0];
    assert_eq!(lines_of(member, "alarm raised by a write").len(), 1);
    assert_logged(member, "alarm raised by a write", json!({ "user": "anna", "alarm": "NOSPACE" }));
}

/// An application that deletes prefixes all day gets a few lines, and does not hide a mistake.
#[test]
fn routine_deletions_do_not_flood_the_log() {
    let cluster = Cluster::start(1, &[]);
    let member = &cluster.members[0];
    for job in 0..50 {
        let prefix = format!("/jobs/{job}/");
        fill(&mut member.client(), &prefix, 20, 20);
        write(&mut member.client(), &[delete_prefix(&prefix)]);
    }
    assert_eq!(lines_of(member, "keys deleted").len(), 5);
    fill(&mut member.client(), "/routes/", 20, 20);
    write(&mut member.client(), &[delete_prefix("/routes/")]);
    assert_logged(member, "keys deleted", json!({ "key": "/routes/" }));
}

/// A client cannot hide a deletion by leaving before it is committed.
#[test]
fn an_abandoned_deletion_is_logged() {
    // Without the flag, the leader would soon know that it has no quorum, and refuse the call.
    let cluster = Cluster::start(2, &["--election-timeout=5000"]);
    let leader = cluster.await_leader();
    let member = &cluster.members[leader];
    fill(&mut member.client(), "/routes/", 20, 20);
    cluster.members[1 - leader].pause();
    let mut hasty = member.http().with_timeout(Duration::from_secs(1));
    assert!(hasty.call("/v3/kv/deleterange", &range_of("/routes/")).is_err());
    drop(hasty);
    member.await_log("audit: unconfirmed: keys deleted");
    assert_logged(member, "unconfirmed: keys deleted", json!({ "key": "/routes/" }));
}
