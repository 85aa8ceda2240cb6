//! Today's server opens the data directories of a cluster of release 0.2. `tests/data/README.md` says
//! how they were made.
//!
//! The expected values are those that release 0.2 reported just before it stopped.

use std::path::Path;

use serde_json::json;

use crate::common::{base64, synod, until};
use crate::release_0_3::{key_value, run_for_json, start_on_unix_socket};
use crate::release_0_4::prepare;

const LEASE_ID: i64 = 8_422_573_444_098_444_938;
/// The HashKV at revision 7, the last one.
const HASH: u32 = 1_285_489_024;
const AS_ROOT: &str = "--user=root:secret";

/// That release is too old to be a peer, so its members are stopped and upgraded together. Each
/// keeps the keys, the history, the lease and the users, and the cluster then takes newer commands.
#[test]
fn a_cluster_is_upgraded_with_all_members_stopped() {
    let fixture =
        Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/data/release-0.2/store/cluster");
    let cluster = prepare(&fixture, 3, &[]);
    let mut leased = key_value("leased", "short", 4, 4, 1);
    leased["lease"] = json!(LEASE_ID);
    let long = key_value("long", &"long-value".repeat(1000), 3, 3, 1);
    let expected = json!([key_value("key", "value", 2, 6, 2), leased, long]);

    // The second start reads what today's code has added to the old files.
    for _ in 0..2 {
        let start = |member| start_on_unix_socket(&cluster, member);
        let _processes: Vec<_> = cluster.members.iter().map(start).collect();
        for member in &cluster.members {
            let endpoint = member.endpoint();
            let run = |words: &[&str]| synod(&[words, &["--endpoints", &endpoint]].concat());
            let as_root = |words: &[&str]| run_for_json(member, &[words, &[AS_ROOT]].concat());
            until("root reads", || run(&["get", "key", AS_ROOT]).0);
            let (is_success, output) = run(&["get", "key"]);
            assert!(!is_success && output.contains("user name is empty"), "{output}");

            assert_eq!(as_root(&["get", "--prefix", ""])["kvs"], expected);
            assert_eq!(as_root(&["get", "gone", "--rev=5"])["kvs"][0]["value"], base64("x"));
            assert_eq!(as_root(&["hashkv", "--rev=7"])[0]["HashKV"]["hash"], HASH);
            let lease = as_root(&["lease", "timetolive", &format!("{LEASE_ID:x}")]);
            assert_eq!(lease["granted-ttl"], 31_536_000);

            // The directories say that the peers know no quotas, until those have connected.
            until("a quota is set", || run(&["quota", "set", "new/", "--keys=1", AS_ROOT]).0);
        }
    }
}
