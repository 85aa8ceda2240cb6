//! A member without a quorum gives a stale answer only to a client that has asked for one.

use serde_json::json;

use crate::common::{Cluster, base64};

#[test]
fn a_member_without_a_quorum_confirms_nothing() {
    let cluster = Cluster::start(2, &[]);
    let member = &cluster.members[0];
    let revision = member.client().put("lock", "mine").expect("put");
    let compare =
        json!([{ "key": base64("lock"), "target": "CREATE", "create_revision": revision }]);
    let holds = json!({ "compare": compare });
    assert_eq!(member.client().call("/v3/kv/txn", &holds).expect("a quorum")["succeeded"], true);
    cluster.members[1].kill();

    for (path, request) in [("/v3/kv/txn", &holds), ("/v3/lease/leases", &json!({}))] {
        assert!(member.client().call(path, request).is_err(), "{path}");
        let mut stale = member.client().with_header("synod-consistency", "eventual");
        stale.call(path, request).expect(path);
    }
    let read = json!([{ "request_range": { "key": base64("lock"), "serializable": true } }]);
    let with_stale_read = json!({ "compare": compare, "success": read });
    member.client().call("/v3/kv/txn", &with_stale_read).expect("a stale answer");

    let file = cluster.directory().join("saved.db");
    let save = ["snapshot", "save", file.to_str().expect("text")];
    let (is_saved, said) = cluster.try_client(0, &save);
    assert!(!is_saved && !file.exists() && said.contains("--consistency=s"), "{said}");
    cluster.run_client(0, &[&save[..], &["--consistency=s"]].concat());
    assert!(file.exists());
}
