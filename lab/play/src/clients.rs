//! The clients of a game: what they have requested, and which answers they have got.
//!
//! A script has no client objects. Its commands `submit`, `read` and `state NODE` are the requests,
//! and its effects name the answers.

use std::collections::BTreeMap;

use serde::Serialize;
use synod_core::{CommandId, NodeId, Order};
use synod_sim::script::Cluster;

use crate::excerpt::short;

/// The requests in a frame: the latest ones.
const REQUESTS_MAX: usize = 8;

/// A client's request at one replica.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Request {
    /// The replica that the client asks.
    pub(crate) node: String,
    pub(crate) kind: RequestKind,
    /// The value that is written, or the result of a read once it is answered.
    pub(crate) value: String,
    pub(crate) state: RequestState,
    /// The request's name in the effects, such as `1#2` or `read 1`.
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
    /// The number of writes at each replica. The script's cluster numbers its commands in the same
    /// way.
    writes: BTreeMap<NodeId, u64>,
    /// The number of linearizable reads at each replica.
    reads: BTreeMap<NodeId, u64>,
}

impl Clients {
    /// Takes note of a command that has run, and of its effects.
    pub(crate) fn observe(
        &mut self,
        command: &str,
        effects: &str,
        cluster: &Cluster,
        order: Order,
    ) {
        let words: Vec<&str> = command.split_whitespace().collect();
        match words[..] {
            ["cluster", ..] => *self = Clients::default(),
            [verb, node, ref arguments @ ..] => {
                if let Some(id) = cluster.nodes.keys().find(|id| format!("{id:?}") == node) {
                    self.observe_command(verb, *id, arguments, cluster);
                }
            }
            _ => {}
        }
        for request in
            self.requests.iter_mut().filter(|request| request.state == RequestState::Waiting)
        {
            request.state = request.state_after(effects);
            if request.state == RequestState::Answered && request.kind != RequestKind::Write {
                request.value = visible_values(cluster, &request.node, order);
            }
        }
        let excess = self.requests.len().saturating_sub(REQUESTS_MAX);
        self.requests.drain(..excess);
    }

    fn observe_command(&mut self, verb: &str, id: NodeId, arguments: &[&str], cluster: &Cluster) {
        let node = format!("{id:?}");
        let is_running = cluster.nodes[&id].replica.is_some() && !cluster.nodes[&id].paused;
        let state = if is_running { RequestState::Waiting } else { RequestState::Unanswered };
        let request = |kind, value, name| Request { node: node.clone(), kind, value, state, name };
        match verb {
            "submit" => {
                for value in arguments {
                    let number = self.writes.entry(id).or_default();
                    *number += 1;
                    let name = format!("{:?}", CommandId { origin: id, number: *number });
                    self.requests.push(request(RequestKind::Write, short(value), name));
                }
            }
            "read" => {
                let number = self.reads.entry(id).or_default();
                *number += 1;
                self.requests.push(request(
                    RequestKind::Read,
                    String::new(),
                    format!("read {number}"),
                ));
            }
            "state" if arguments.is_empty() => {
                self.requests.push(request(RequestKind::LocalRead, String::new(), String::new()));
            }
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
}

impl Request {
    /// The state of a waiting request after these effects.
    fn state_after(&self, effects: &str) -> RequestState {
        if self.kind == RequestKind::LocalRead {
            return RequestState::Answered;
        }
        let Request { node, name, .. } = self;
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

/// What a read at this replica returns: the values that it has applied.
///
/// With one order of all writes, `x=2` replaces an earlier `x=1`. Without one, the position in a
/// replica's log does not say which of two writes wins, so the read shows both.
fn visible_values(cluster: &Cluster, node: &str, order: Order) -> String {
    let found = cluster.nodes.iter().find(|(id, _)| format!("{id:?}") == node);
    let Some(replica) = found.and_then(|(_, node)| node.replica.as_ref()) else {
        return String::new();
    };
    let mut values: Vec<String> = Vec::new();
    for (_, _, payload) in &replica.machine().applied {
        let value = String::from_utf8_lossy(payload).into_owned();
        if order == Order::Total
            && let Some(equals_sign) = value.find('=')
        {
            values.retain(|earlier| !earlier.starts_with(&value[..=equals_sign]));
        }
        values.push(value);
    }
    short(&values.join(", "))
}

#[cfg(test)]
mod tests {
    use synod_sim::families::RaftFamily;

    use super::RequestState::{self, Answered, Refused, Unanswered, Waiting};
    use crate::frames::play;
    use crate::protocols::WHYS;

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
