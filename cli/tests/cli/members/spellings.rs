//! One address under two peer URLs: `localhost` and `127.0.0.1`. It may be one member's address, or
//! an address that an unrelated cluster has reused.

use std::fs;

use serde_json::json;

use super::{call, holds, list, put, side_by_side};
use crate::common::{Cluster, Member, Profile, until};

fn by_name(member: &Member) -> String {
    format!("http://localhost:{}", member.peer)
}

/// A cluster of one has the same member name and token as a cluster that still dials its address.
/// It is created, restarts, and only logs the calls.
#[test]
fn a_stranger_stops_no_cluster() {
    let reuse_address = |flag: &str| {
        let shop = Cluster::start_in(Profile::Loopback, 3, &[]);
        (0..3).for_each(|member| put(&shop, member, "order"));
        let blog = &shop.members[0];
        blog.kill();
        fs::remove_dir_all(&blog.data).expect("removed");
        blog.add_flags([
            format!("--initial-cluster={}={}", blog.name, by_name(blog)),
            format!("--initial-advertise-peer-urls={}", by_name(blog)),
            flag.to_owned(),
        ]);
        for run in 1..=2 {
            blog.start();
            until("both callers are logged", || {
                blog.log_so_far().matches("a member of another cluster dials").count() >= 2 * run
            });
            put(&shop, 0, "post");
            assert_eq!(list(&shop, 0).len(), 1);
            assert_eq!(blog.metric("synod_history_conflicts_total"), Some(0));
            blog.kill();
        }
        put(&shop, 1, "order");
    };
    let flags = ["--auto-replace", "--auto-replace=false"];
    side_by_side(flags.map(|flag| (flag, move || reuse_address(flag))));
}

/// A member that was added by name, and starts with its IP address, joins and is later replaced.
#[test]
fn a_member_that_was_added_by_name_joins_by_its_ip_address() {
    let mut cluster = Cluster::start_in(Profile::Loopback, 1, &["--auto-replace"]);
    put(&cluster, 0, "before");
    let new = cluster.prepare_member();
    let member = &cluster.members[new];
    let addition = json!({ "peerURLs": [by_name(member)], "isLearner": true });
    let added = call(&cluster, 0, "add", &addition).expect("added");
    for keeps_id in [true, false] {
        member.start();
        holds(&cluster, new, "before");
        let published =
            || list(&cluster, 0).into_iter().find(|listed| listed["name"] == member.name);
        until("it has published its name", || published().is_some());
        assert_eq!(published().expect("listed")["ID"] == added["member"]["ID"], keeps_id);
        member.kill();
        fs::remove_dir_all(&member.data).expect("removed");
    }
}
