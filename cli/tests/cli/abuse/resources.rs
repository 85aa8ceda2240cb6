//! Clients that would use up a member's file descriptors or its memory for requests.

use std::io::{Read, Write};
use std::net::TcpStream;

use rustix::process::{Pid, Resource, Rlimit, prlimit};

use super::good::Victim;
use crate::common::{Client, Cluster, PATIENCE, free_ports, until};

fn connect(port: u16) -> TcpStream {
    let stream = TcpStream::connect(("127.0.0.1", port)).expect("the kernel accepts");
    stream.set_read_timeout(Some(PATIENCE)).expect("a timeout");
    stream
}

/// The value of a metric of one kind of port.
fn metric(client: &mut Client, name: &str, port: &str) -> f64 {
    client
        .metric(&format!("synod_connections_{name}{{port=\"{port}\"}}"))
        .expect("the page")
        .expect("the metric")
}

/// More idle connections than a member may open files, on each of its ports: it refuses the excess,
/// still writes a snapshot and a new log file for the client that it has, and serves new clients
/// once there is room.
#[test]
fn idle_connections_leave_descriptors_for_files() {
    const LIMIT: usize = 200;
    let metrics = free_ports(1)[0];
    let flags =
        [&format!("--listen-metrics-urls=http://127.0.0.1:{metrics}"), "--snapshot-count=10"];
    let cluster = Cluster::start(1, &flags);
    let member = &cluster.members[0];
    let limit = Rlimit { current: Some(LIMIT as u64), maximum: Some(LIMIT as u64) };
    prlimit(Pid::from_raw(member.id() as i32), Resource::Nofile, limit).expect("a lower limit");
    let mut client = member.client();
    client.put("before", "the crowd").expect("a put");

    let mut crowd = Vec::new();
    for (port, name) in [(member.client, "client"), (metrics, "metrics"), (member.peer, "peer")] {
        if name == "metrics" {
            Client::at(metrics).page("/livez").expect("a full client port does not affect probes");
        }
        until("connections are refused", || {
            crowd.extend((0..LIMIT).map(|_| connect(port)));
            // Connections are accepted in order, so this waits for all of them.
            let _ = crowd.last().expect("a connection").read(&mut [0]);
            metric(&mut client, "refused_total", name) > 0.0
        });
        assert!(metric(&mut client, "open", name) <= metric(&mut client, "limit", name));
        member.await_log(&format!("too many connections on the {name} port"));
    }
    let value = "v".repeat(500_000);
    for _ in 0..20 {
        client.put("large", &value).expect("the member keeps writing");
    }
    drop(crowd);
    until("a new client is served", || member.client().put("after", "the crowd").is_ok());
}

/// Whether the kernel holds no data on the established connections of a port.
fn queues_are_empty(port: u16) -> bool {
    let (table, port) =
        (std::fs::read_to_string("/proc/net/tcp").expect("the table"), format!(":{port:04X}"));
    table.lines().all(|line| match line.split_whitespace().collect::<Vec<_>>()[..] {
        [_, local, remote, "01", queues, ..]
            if local.ends_with(&port) || remote.ends_with(&port) =>
        {
            queues == "00000000:00000000"
        }
        _ => true,
    })
}

/// Half-sent JSON bodies beyond the budget for incomplete requests take about the budget of 256
/// MiB.
#[test]
fn half_sent_json_bodies() {
    const BYTES: usize = 500_000;
    for path in ["/v3/kv/put", "/v3/watch"] {
        let head =
            format!("POST {path} HTTP/1.1\r\nhost: a\r\ncontent-length: {}\r\n\r\n", 2 * BYTES);
        let request = format!("{head}{{\"key\":\"{}", "A".repeat(BYTES));
        let victim = Victim::start();
        let before = victim.peak();
        let send = |_| {
            let mut stream = connect(victim.port);
            // Beyond the budget the member closes the connection.
            let _ = stream.write_all(request.as_bytes());
            stream
        };
        let _crowd: Vec<TcpStream> = (0..900).map(send).collect();
        until("the member has read everything", || queues_are_empty(victim.port));
        // With the allocator's overhead; all bodies would take 430 MB.
        victim.has_stood_it(before, 390);
    }
}
