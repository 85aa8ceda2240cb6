//! The experiments of the comparison with etcd.

use crate::greedy::Form;
use crate::plan::Kind;

/// An experiment on a cluster.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Experiment {
    /// A closed loop.
    Closed { kind: Kind, connections: usize, streams: usize, value_bytes: usize },
    /// An open loop of puts at half of the best etcd's throughput; then the same while snapshots
    /// are read.
    HalfRate,
    /// Memory, restart and a large range with this many keys.
    Keys(u64),
    /// Watchers on one prefix.
    Watchers(usize),
    /// New connections, each for one answer.
    Connecting,
    /// Puts at a fixed rate while one client reads everything.
    Greedy(Form),
    /// Every kind of operation, with this many keys.
    Operations(u64),
}

/// A row of the table, with several figures.
pub(crate) struct Row {
    pub(crate) name: String,
    /// The size of the cluster.
    pub(crate) members: usize,
    /// Whether clients and members speak TLS.
    pub(crate) has_tls: bool,
    pub(crate) experiment: Experiment,
}

impl Row {
    /// Whether it measures memory, or fills gigabytes: the stores of all servers are in memory at
    /// the same time.
    pub(crate) fn needs_new_cluster(&self) -> bool {
        matches!(
            self.experiment,
            Experiment::Keys(_)
                | Experiment::Operations(_)
                | Experiment::Closed { kind: Kind::Put, value_bytes: 65_536.., .. }
        )
    }
}

/// A figure's name in tables. Its key in JSON cannot change.
pub(crate) fn label(figure: &str) -> &str {
    match figure {
        "with by without" => "p99.9 slowdown from a snapshot",
        "growth by it" => "memory growth from the range",
        other => other,
    }
}

/// All experiments in order; a name begins with its topic.
pub(crate) fn rows() -> Vec<Row> {
    let closed = |kind, connections, streams, value_bytes| Experiment::Closed {
        kind,
        connections,
        streams,
        value_bytes,
    };
    let row = |name: &str, members, experiment| Row {
        name: name.to_owned(),
        members,
        has_tls: name.starts_with("tls: "),
        experiment,
    };
    let mut rows = vec![
        row("put", 3, closed(Kind::Put, 20, 50, 256)),
        row("get", 3, closed(Kind::Get, 20, 50, 256)),
        row("get-serializable", 3, closed(Kind::SerializableGet, 20, 50, 256)),
        row("put, one client", 3, closed(Kind::Put, 1, 1, 256)),
        row("get, one client", 3, closed(Kind::Get, 1, 1, 256)),
        row("put at half rate", 3, Experiment::HalfRate),
        row("mixed", 3, closed(Kind::Mixed { reads: 90 }, 20, 50, 256)),
        row("txn", 3, closed(Kind::Txn, 20, 50, 256)),
        row("range of 100", 3, closed(Kind::Range { limit: 100 }, 20, 5, 256)),
        row("lease", 3, closed(Kind::Lease, 20, 50, 256)),
        row("10000 watchers", 3, Experiment::Watchers(10_000)),
        row("greedy: gRPC", 3, Experiment::Greedy(Form::Grpc)),
        row("greedy: JSON", 3, Experiment::Greedy(Form::Json)),
        row("1000000 keys", 3, Experiment::Keys(1_000_000)),
        row("tls: put", 3, closed(Kind::Put, 20, 50, 256)),
        row("tls: get", 3, closed(Kind::Get, 20, 50, 256)),
        row("tls: put, one client", 3, closed(Kind::Put, 1, 1, 256)),
        row("tls: new connections", 3, Experiment::Connecting),
        row("tls: 10000 watchers", 3, Experiment::Watchers(10_000)),
    ];
    for members in [1, 5, 7, 9] {
        rows.push(row(
            &format!("scale: put, {members} members"),
            members,
            closed(Kind::Put, 20, 50, 256),
        ));
        rows.push(row(
            &format!("scale: get, {members} members"),
            members,
            closed(Kind::Get, 20, 50, 256),
        ));
    }
    for (connections, streams) in [(1, 10), (10, 10), (100, 100)] {
        let clients = connections * streams;
        rows.push(row(
            &format!("scale: put, {clients} clients"),
            3,
            closed(Kind::Put, connections, streams, 256),
        ));
        rows.push(row(
            &format!("scale: get, {clients} clients"),
            3,
            closed(Kind::Get, connections, streams, 256),
        ));
    }
    for (name, kind) in [("put", Kind::Put), ("get", Kind::Get)] {
        rows.push(row(
            &format!("scale: {name}, 10000 connections"),
            3,
            closed(kind, 10_000, 1, 256),
        ));
    }
    // The last is just below the limit of a request, 1.5 MiB.
    for bytes in [16, 4096, 65_536, 1 << 20, 1_570_000] {
        let streams = if bytes > 100_000 { 1 } else { 10 };
        rows.push(row(
            &format!("scale: put, values of {bytes}"),
            3,
            closed(Kind::Put, 10, streams, bytes),
        ));
        rows.push(row(
            &format!("scale: get, values of {bytes}"),
            3,
            closed(Kind::Get, 10, streams, bytes),
        ));
    }
    for watchers in [1, 100, 1000] {
        rows.push(row(&format!("scale: {watchers} watchers"), 3, Experiment::Watchers(watchers)));
    }
    for keys in [10_000, 100_000] {
        rows.push(row(&format!("scale: {keys} keys"), 3, Experiment::Keys(keys)));
    }
    for keys in [1000, 100_000, 1_000_000] {
        rows.push(row(&format!("operations: {keys} keys"), 1, Experiment::Operations(keys)));
    }
    // Three members of etcd would need 28 GB of memory.
    rows.push(row("huge: 10000000 keys, 1 member", 1, Experiment::Keys(10_000_000)));
    rows
}

/// The names of all experiments.
#[must_use]
pub fn names() -> Vec<String> {
    rows().into_iter().map(|row| row.name).collect()
}
