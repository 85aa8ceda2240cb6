//! The clients of a game: what they have requested, and which answers they have got.
//!
//! A script has no client objects, so the requests are reconstructed from its commands, and the
//! answers from its effects:
//!
//! | command | request | the effect that answers it |
//! |---|---|---|
//! | `submit n1 x` | a write | `n1 replies to 1#1: ...` |
//! | `read n1` | a linearizable read | `n1 serves read 1` |
//! | `state n1` | a local read | none: it is answered at once |
//!
//! An effect names a request by a number that the cluster gave it: `1#2` is the second write at n1,
//! and `read 2` is a replica's second linearizable read. The command does not show that number, so
//! [`Clients`] counts the requests in the same way as the cluster.

use std::collections::BTreeMap;

use serde::Serialize;
use synod_core::{CommandId, NodeId, Order};
use synod_sim::script::Cluster;

use crate::excerpt::shorten;

/// The requests in a frame: the latest ones.
const REQUESTS_MAX: usize = 8;

/// A client's request at one replica. The page depends on the serialized names of the fields.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Request {
    /// The replica that the client asks.
    pub(crate) node: String,
    pub(crate) kind: RequestKind,
    /// The value that is written, or the result of a read once it is answered.
    pub(crate) value: String,
    pub(crate) state: RequestState,
    /// The request's name in the effects, such as `1#2` or `read 1`. A local read has none.
    #[serde(skip)]
    name: String,
}

/// What a client asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum RequestKind {
    Write,
    /// A linearizable read.
    Read,
    /// A read of the replica's own copy, for which it asks no other replica.
    LocalRead,
}

/// What the client knows of its request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum RequestState {
    Waiting,
    Answered,
    Refused,
    /// The replica crashed, or was not running. The client cannot know whether a write took effect.
    Unanswered,
}

/// The requests of a game so far.
#[derive(Default)]
pub(crate) struct Clients {
    /// The latest requests, oldest first.
    pub(crate) requests: Vec<Request>,
    /// The number of writes that each replica has got, which is also the number of its last write.
    write_counts: BTreeMap<NodeId, u64>,
    /// The number of linearizable reads that each replica has got.
    read_counts: BTreeMap<NodeId, u64>,
}

impl Clients {
    /// Takes note of a command that has run, and of its effects. `cluster` is the state after the
    /// command, and `order` is the order in which its protocol applies writes.
    pub(crate) fn observe(
        &mut self,
        command: &str,
        effects: &str,
        cluster: &Cluster,
        order: Order,
    ) {
        let words: Vec<&str> = command.split_whitespace().collect();
        match words[..] {
            // A new cluster numbers its requests from 1 again.
            ["cluster", ..] => *self = Clients::default(),
            // A command whose second word names no replica, such as `run 5s`, makes no request.
            [verb, node, ref arguments @ ..] => {
                if let Some(id) = find_node(cluster, node) {
                    self.observe_command(verb, id, arguments, cluster);
                }
            }
            _ => {}
        }
        self.observe_answers(effects, cluster, order);

        // Every frame gets a copy of the list, so the list must stay short. The oldest requests are
        // forgotten even if they still wait, and their answers are then ignored.
        let excess = self.requests.len().saturating_sub(REQUESTS_MAX);
        self.requests.drain(..excess);
    }

    /// Adds the requests that a command makes at replica `id`, or ends those that it interrupts.
    fn observe_command(&mut self, verb: &str, id: NodeId, arguments: &[&str], cluster: &Cluster) {
        let node = format!("{id:?}");
        // A replica that is down or paused does not take the request. The cluster still gives the
        // request a number, so it is counted below like any other.
        let is_running = cluster.nodes[&id].replica.is_some() && !cluster.nodes[&id].paused;
        let state = if is_running { RequestState::Waiting } else { RequestState::Unanswered };
        let request = |kind, value, name| Request { node: node.clone(), kind, value, state, name };
        match verb {
            "submit" => {
                // `submit n1 x y` makes two writes, each with its own number and its own reply.
                for value in arguments {
                    let count = self.write_counts.entry(id).or_default();
                    *count += 1;
                    let name = format!("{:?}", CommandId { origin: id, number: *count });
                    self.requests.push(request(RequestKind::Write, shorten(value), name));
                }
            }
            "read" => {
                let count = self.read_counts.entry(id).or_default();
                *count += 1;
                let name = format!("read {count}");
                self.requests.push(request(RequestKind::Read, String::new(), name));
            }
            // `state n1 n2` is the user's look at several replicas, not a client's read.
            "state" if arguments.is_empty() => {
                self.requests.push(request(RequestKind::LocalRead, String::new(), String::new()));
            }
            // The replica forgets its clients, even if it later applies their writes. The counts
            // are not reset, because the cluster never reuses a number.
            "crash" | "restart" | "wipe" => {
                for request in &mut self.requests {
                    if request.node == node && request.state == RequestState::Waiting {
                        request.state = RequestState::Unanswered;
                    }
                }
            }
            _ => {}
        }
    }

    /// Ends the waiting requests that these effects answer or refuse.
    fn observe_answers(&mut self, effects: &str, cluster: &Cluster, order: Order) {
        for request in &mut self.requests {
            if request.state != RequestState::Waiting {
                continue;
            }
            request.state = request.state_after(effects);
            // The effect says only that a read is served, so its result comes from the replica.
            // Only the state after the whole command is available, so the result may include writes
            // that the replica applied after it served the read.
            let is_read = request.kind != RequestKind::Write;
            if is_read && request.state == RequestState::Answered {
                request.value = visible_values(cluster, &request.node, order);
            }
        }
    }
}

impl Request {
    /// The state of a waiting request after these effects.
    fn state_after(&self, effects: &str) -> RequestState {
        if self.kind == RequestKind::LocalRead {
            return RequestState::Answered;
        }
        let Request { node, name, .. } = self;
        // A name must match up to its end, or `1#1` would match `1#10`. In a reply and in a refusal
        // a colon follows the name. A served read ends its line, so that line is compared whole.
        let replied = format!("{node} replies to {name}:");
        let served = format!("{node} serves {name}");
        let refused = format!("{node} refuses {name}:");
        for effect in effects.lines() {
            if effect.starts_with(&replied) || effect == served {
                return RequestState::Answered;
            }
            if effect.starts_with(&refused) {
                return RequestState::Refused;
            }
        }
        RequestState::Waiting
    }
}

/// Returns the ID of the cluster's replica with this name, such as `n1`.
fn find_node(cluster: &Cluster, name: &str) -> Option<NodeId> {
    cluster.nodes.keys().copied().find(|id| format!("{id:?}") == name)
}

/// Returns the result of a read at this replica: the values that it has applied.
///
/// If all replicas apply writes in the same order (`Order::Total`), `x=2` replaces an earlier
/// `x=1`. Otherwise another replica may apply the two writes the other way round, so the local
/// order does not say which write wins, and the read shows both. A value without `=` has no key,
/// and replaces nothing. A replica that is down by now shows no values.
fn visible_values(cluster: &Cluster, node: &str, order: Order) -> String {
    let Some(id) = find_node(cluster, node) else { return String::new() };
    let Some(replica) = &cluster.nodes[&id].replica else { return String::new() };
    let mut values: Vec<String> = Vec::new();
    for (_, _, payload) in &replica.machine().applied {
        let value = String::from_utf8_lossy(payload).into_owned();
        if order == Order::Total
            && let Some(equals_sign) = value.find('=')
        {
            // The prefix includes the `=`, so that `x=2` does not replace `xy=1`.
            let key_prefix = &value[..=equals_sign];
            values.retain(|earlier| !earlier.starts_with(key_prefix));
        }
        values.push(value);
    }
    shorten(&values.join(", "))
}

#[cfg(test)]
mod tests {
    use synod_sim::families::RaftFamily;

    use super::RequestState::{self, Answered, Refused, Unanswered, Waiting};
    use crate::game::play;
    use crate::whys::WHYS;

    /// The value and the state of each request, after these commands in a cluster whose leader is
    /// n1.
    fn requests(commands: &str) -> Vec<(String, RequestState)> {
        let script = format!("cluster 3\ntimeout n1\nsettle\n{commands}");
        let mut played = play::<RaftFamily>(&script, 0, &WHYS);
        assert!(played.error.is_none(), "{:?}", played.error);
        let frame = played.frames.pop().expect("a frame");
        frame.requests.into_iter().map(|request| (request.value, request.state)).collect()
    }

    #[test]
    fn a_read_returns_the_latest_value_of_each_key() {
        let requests = requests("submit n2 x=1 y=1 x=2\nsettle\nread n3\nsettle");
        assert!(requests.iter().all(|(_, state)| *state == Answered), "{requests:?}");
        assert_eq!(requests[3].0, "y=1, x=2");
    }

    #[test]
    fn a_request_may_wait_be_refused_or_lose_its_replica() {
        assert_eq!(requests("submit n1 x")[0].1, Waiting);
        assert_eq!(requests("submit n1 x\ncrash n1")[0].1, Unanswered);
        assert_eq!(requests("crash n2\nsubmit n2 x")[0].1, Unanswered);
        assert_eq!(requests("partition n1 / n2 n3\nread n1\nrun 10s")[0].1, Refused);
    }

    #[test]
    fn a_new_cluster_has_new_clients() {
        let requests = requests("submit n1 x\ncluster 3\ntimeout n1\nsettle\nsubmit n1 y\nsettle");
        assert_eq!(requests, [("y".to_owned(), Answered)]);
    }
}
