//! The laboratory's commands. `manual` has the demo, the tour, the simulator, the checker and
//! `test-client`.

use std::net::SocketAddr;

use crate::common::shell::Shell;
use crate::common::{Client, Cluster, Process, eventually};

#[test]
fn a_node_is_tested() {
    let node = concat!(env!("CARGO_MANIFEST_DIR"), "/../examples/nodes/unique_ids.py");
    let load = "-w unique-ids --node-count 1 --time-limit 1 --init-timeout 60";
    Shell::new().run(&format!("synod test {load} --bin python3 -- -B '{node}' # prints Valid"));
}

#[test]
fn the_playground_is_served() {
    let shell = Shell::new();
    let mut playground = Process::piped(&mut shell.command("exec synod play --port 0"));
    let address: SocketAddr = eventually("it prints its address", || {
        playground.line().split_once("http://")?.1.split(['/', ' ']).next()?.parse().ok()
    });
    assert!(Client::at(address.port()).page("/").expect("a page").contains("<title>"));
}

#[test]
fn a_load_is_measured() {
    let cluster = Cluster::start(1, &[]);
    let load = "bench load put --requests 50 --warmup 0 --connections 1 --keys 1";
    cluster.run_client(0, &Vec::from_iter(load.split(' ')));
    assert!(cluster.members[0].client().put("a", "b").expect("a put") > 50);
}
