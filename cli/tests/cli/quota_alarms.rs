//! The quotas of prefixes beside the store's own quota, and the warnings about quotas that can stop
//! Kubernetes.

use serde_json::{Value, json};
use synod_api::Method;

use crate::common::grpc::{call_all, field};
use crate::common::{CallError, Cluster, base64, synod, until};

/// A value that exceeds both quotas of [`nearly_full_cluster`].
const LARGE_BYTES: usize = 120_000;

fn run(cluster: &Cluster, line: &str) -> (bool, String) {
    let endpoint = format!("--endpoints={}", cluster.members[0].endpoint());
    synod(&line.split(' ').chain([endpoint.as_str()]).collect::<Vec<_>>())
}

/// Three members with room for 100 kB, of which the prefix `tenant/` may use 70 kB.
fn nearly_full_cluster() -> Cluster {
    let cluster = Cluster::start(3, &["--quota-backend-bytes=100000"]);
    until("all members know quotas", || run(&cluster, "quota set tenant/ --bytes=70000").0);
    for member in &cluster.members {
        until("the store's quota is in force", || {
            member.metric("etcd_server_quota_backend_bytes") == Some(100_000)
        });
    }
    cluster
}

fn put(key: &str, value_bytes: usize) -> Value {
    json!({ "key": base64(key), "value": base64("v".repeat(value_bytes)) })
}

fn has_alarm(cluster: &Cluster) -> bool {
    let (is_success, alarms) = run(cluster, "alarm list");
    assert!(is_success, "{alarms}");
    alarms.contains("NOSPACE")
}

/// Writes that would fail anyway get their own error and raise no alarm; a write that fills the
/// store does.
#[test]
fn futile_writes_raise_no_alarm() {
    let cluster = nearly_full_cluster();
    let tenants_put = json!([{ "request_put": put("tenant/a", LARGE_BYTES) }]);
    let mut unknown_lease = put("other", LARGE_BYTES);
    unknown_lease["lease"] = json!(9);
    let futile = [
        ("/v3/kv/put", put("tenant/a", LARGE_BYTES), "database space exceeded"),
        ("/v3/kv/txn", json!({ "success": tenants_put }), "database space exceeded"),
        ("/v3/kv/txn", json!({ "failure": tenants_put }), "database space exceeded"),
        ("/v3/kv/put", unknown_lease, "requested lease not found"),
    ];
    for member in &cluster.members {
        for (path, request, expected) in &futile {
            let Err(CallError::Refused(error)) = member.client().call(path, request) else {
                panic!("{path} was not refused");
            };
            assert!(error.to_string().contains(expected), "{error}");
            member.client().put("other", "small").expect("other prefixes are not affected");
        }
    }
    // The command uses gRPC, whose puts take another path than those of the JSON gateway.
    assert!(!run(&cluster, &format!("put tenant/a {}", "v".repeat(LARGE_BYTES))).0);
    assert!(!has_alarm(&cluster));
    assert!(cluster.members.iter().all(|member| !member.log().contains("disarmed")));

    assert!(cluster.members[0].client().call("/v3/kv/put", &put("other", LARGE_BYTES)).is_err());
    assert!(has_alarm(&cluster));
    let member = &cluster.members[0];
    assert_eq!(member.metric(r#"synod_alarm_active{alarm="NOSPACE"}"#), Some(1));
    assert_eq!(member.metric(r#"synod_alarm_active{alarm="CORRUPT"}"#), Some(0));
}

/// Concurrent puts fit when they are proposed, but the second exceeds both quotas when it is
/// applied. Its alarm is disarmed.
#[test]
fn the_alarm_of_a_lost_race_is_disarmed() {
    let cluster = Cluster::start(1, &["--quota-backend-bytes=100000"]);
    let member = &cluster.members[0];
    until("the quota is set", || run(&cluster, "quota set tenant/ --bytes=70000").0);
    let request = [field(1, b"tenant/a"), field(2, &[0; 60_000])].concat();
    until("two puts have raced", || {
        let outcomes = call_all(member.client, Method::Put, &vec![request.clone(); 8]);
        assert!(outcomes.iter().any(|(code, _)| *code != 0), "only one put fits");
        until("no alarm is left", || !has_alarm(&cluster));
        assert!(run(&cluster, "del tenant/a").0);
        let revision =
            member.client().put("other", "small").expect("other prefixes are not affected");
        assert!(run(&cluster, &format!("compact {revision}")).0);
        member.log_so_far().contains("disarmed the NOSPACE alarm")
    });
}

/// The command and the member warn of a quota that can stop Kubernetes, and set it nevertheless.
#[test]
fn unsafe_quotas_get_a_warning() {
    let cluster = Cluster::start(1, &[]);
    let (is_success, output) = run(&cluster, "quota set /registry/events/ --bytes=1GB");
    assert!(is_success && !output.contains("warning"), "{output}");
    for (prefix, consequence) in
        [("/registry/", "pods cannot be deleted"), ("", "compaction stops")]
    {
        let (is_success, output) = run(&cluster, &format!("quota set {prefix} --bytes=1GB"));
        assert!(
            is_success && output.contains("synod: warning") && output.contains(consequence),
            "{output}"
        );
        cluster.members[0].await_log(consequence);
    }
}
