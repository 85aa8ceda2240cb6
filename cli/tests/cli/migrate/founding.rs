//! A new member that meets a cluster of etcd, or finds the others through a discovery service.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;

use serde_json::json;

use crate::common::{Client, Cluster, until};

/// Serves the peer port of an etcd member, which keeps connections open after its response; returns
/// the port.
fn etcd_peer() -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let port = listener.local_addr().expect("an address").port();
    std::thread::spawn(move || {
        let mut open = Vec::new();
        for mut stream in listener.incoming().flatten() {
            let mut request = Vec::new();
            let _ = BufReader::new(&stream).read_until(b'\n', &mut request);
            let (status, body) = match request.starts_with(b"GET /version ") {
                true => ("200 OK", r#"{"etcdserver":"3.5.21","etcdcluster":"3.5.0"}"#),
                false => ("404 Not Found", "404 page not found\n"),
            };
            let _ =
                write!(stream, "HTTP/1.1 {status}\r\nContent-Length: {}\r\n\r\n{body}", body.len());
            open.push(stream);
        }
    });
    port
}

/// A member that joins a cluster of etcd exits, one that founds a cluster with etcd warns, and so
/// does one that etcd connects to. All point to `migrate`.
#[test]
fn etcd_and_synod_cannot_be_mixed() {
    let cluster = Cluster::prepare(1, &["--log-level=warn"]);
    let member = &cluster.members[0];
    let list = format!(
        "--initial-cluster=m0=http://127.0.0.1:{},old=http://127.0.0.1:{}",
        member.peer,
        etcd_peer()
    );
    member.add_flags([list]);
    let is_explained =
        |text: &str| text.contains("runs etcd 3.5.21") && text.contains("`synod migrate`");
    let (status, said) = member.run_to_the_end("--initial-cluster-state=existing");
    assert!(!status.success() && is_explained(&said) && said.contains("cannot be mixed"), "{said}");

    member.start();
    until("the member warns", || is_explained(&member.log_so_far()));
    until("the peer port answers", || Client::at(member.peer).page("/raft/probing").is_ok());
    member.await_log("a member of etcd is connecting");
}

/// Members wait for a discovery service that starts after them, and that restarts while they wait
/// for one another.
#[test]
fn discovery_outlasts_its_service() {
    let service = Cluster::start(1, &["--log-level=warn"]);
    service.members[0].client().put("/_etcd/registry/t/_config/size", "2").expect("a token");
    service.members[0]
        .client()
        .put("/_etcd/registry/t/members/other", "not a member")
        .expect("a key");
    service.members[0].kill();
    let endpoints = format!("--discovery-endpoints={}", service.endpoints());
    let cluster = Cluster::prepare(
        2,
        &["--log-level=warn", "--initial-cluster=", "--discovery-token=t", &endpoints],
    );

    let retries = |cluster: &Cluster| cluster.members[0].log_so_far().matches("retrying").count();
    cluster.members[0].start();
    until("the member retries", || retries(&cluster) > 0);
    service.revive(0);
    cluster.members[0].await_log("1 of 2 members");
    let before = retries(&cluster);
    service.members[0].kill();
    until("the member retries again", || retries(&cluster) > before);
    service.revive(0);
    cluster.revive(1);
    let list = cluster.members[0]
        .client()
        .call("/v3/cluster/member/list", &json!({}))
        .expect("the members");
    assert_eq!(list["members"].as_array().map(Vec::len), Some(2));

    // Retrying would not help these.
    let late = Cluster::prepare(1, &["--initial-cluster=", &endpoints]);
    for (token, why) in [("t", "already has its 2 members"), ("unknown", "the token is not known")]
    {
        let (status, said) = late.members[0].run_to_the_end(&format!("--discovery-token={token}"));
        assert!(!status.success() && said.contains(why), "{said}");
    }
}
