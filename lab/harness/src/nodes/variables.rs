//! The environment variables through which a command of the server file learns about its node and
//! the cluster. `docs/reference/test-servers.md` lists the variables for users.

use std::net::Ipv4Addr;
use std::process::Command;

use super::program::Program;
use super::server_file::ServerFile;

/// The variables that name a proxy. No command inherits them, in lower or in upper case. An HTTP
/// library would send the cluster's traffic to the proxy, to which a node's network has no route.
pub(super) const PROXY_VARIABLES: [&str; 3] = ["http_proxy", "https_proxy", "all_proxy"];

/// Sets the variables for a command on `node`. `addresses` has the address of each node.
pub(super) fn set_variables(
    command: &mut Command,
    program: &Program,
    file: &ServerFile,
    addresses: &[Ipv4Addr],
    node: usize,
) -> std::io::Result<()> {
    let addresses: Vec<String> = addresses.iter().map(Ipv4Addr::to_string).collect();
    // `peer` in the server file is the form of one entry of `PEERS`, by default the bare address.
    // It is trimmed because a YAML block ends with a line feed. `PEERS` includes the node itself,
    // so it is the same on all nodes, as a flag such as etcd's `--initial-cluster` requires.
    let template = file.peer.as_deref().unwrap_or("$ADDRESS").trim();
    let mut peers = Vec::new();
    for peer in 0..addresses.len() {
        peers.push(substitute(template, &node_variables(program, &addresses, peer)));
    }

    command.envs(node_variables(program, &addresses, node));
    // Lists with spaces suit a shell's `for` loop, and one with commas suits a server's flag.
    command.env("NODES", program.nodes.join(" "));
    command.env("ADDRESSES", addresses.join(" "));
    command.env("PEERS", peers.join(","));
    // A client that implements several workloads chooses one by this name.
    command.env("SYNOD_WORKLOAD", program.workload.name.to_string());
    // A server runs in its node's directory, and finds the scripts beside the server file through
    // `HERE`. `SYNOD` is this program, so that a file can start `synod serve` as its server.
    command.env("HERE", &file.directory).env("SYNOD", std::env::current_exe()?);
    for name in PROXY_VARIABLES {
        command.env_remove(name).env_remove(name.to_uppercase());
    }
    Ok(())
}

/// The variables that describe one node, as names and values. Users count nodes from 1.
fn node_variables(
    program: &Program,
    addresses: &[String],
    node: usize,
) -> [(&'static str, String); 3] {
    [
        ("NODE", program.nodes[node].clone()),
        ("ADDRESS", addresses[node].clone()),
        ("NUMBER", (node + 1).to_string()),
    ]
}

/// Replaces each `${NAME}` and `$NAME` of these variables: `$NODE=$ADDRESS:7000` becomes
/// `n1=10.0.0.1:7000`. Unlike a shell, it does not look for the end of a name, so `$NODE_x` becomes
/// `n1_x`.
fn substitute(template: &str, variables: &[(&str, String)]) -> String {
    let mut text = template.to_owned();
    for (name, value) in variables {
        text = text.replace(&format!("${{{name}}}"), value);
        text = text.replace(&format!("${name}"), value);
    }
    text
}
