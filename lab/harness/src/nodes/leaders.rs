//! Recognizes a change of leadership from the traffic alone, so that faults can aim at a new leader
//! without knowing the protocol. The heuristic is our own. A wrong guess only wastes a fault.
//!
//! A leader keeps broadcasting one type of message, so the type that is broadcast most often is
//! taken for the *heartbeat*. A node that starts to send that type is the new leader, and is known
//! before its first heartbeat arrives. In Raft, for example, n2's vote requests change nothing, but
//! its first append makes it the leader. The former leader n1 may be isolated, and keep sending
//! appends too. It can become the leader again only after it has broadcast another type, as it does
//! in its next election.
//!
//! A message costs a search of its body and a few hash lookups.
//!
//! Real servers (`--server`) exchange packets, which have no types. Among them, the new leader is
//! the node that has clearly become the busiest.

use std::collections::HashMap;
use std::time::Duration;

use crate::message;

/// Two messages of one type to different nodes are a broadcast if they are this close. The value is
/// a rule of thumb: it must exceed the time of one loop over the peers, and stay below the interval
/// of heartbeats.
const BROADCAST_GAP: Duration = Duration::from_millis(10);

/// How many types of broadcasts `synod test` counts to find the leader.
const TYPES_MAX: usize = 64;

/// To count as the new leader, a server must have sent a quarter more packets than the old leader,
/// and this many on top. Without these margins, noise would move the leadership between equally
/// busy servers.
const LEAD_PACKETS: u64 = 5;

#[derive(Default)]
struct SentMessage {
    /// The `type` of its body.
    label: String,
    to: usize,
    time: Duration,
}

#[derive(Default)]
struct Sender {
    last: SentMessage,
    /// It has sent a heartbeat, and has broadcast no other type since then.
    acts_as_leader: bool,
}

/// How often each type of message was broadcast.
#[derive(Default)]
struct Broadcasts {
    counts: HashMap<String, u64>,
    /// The most common type. It is empty before the first broadcast.
    heartbeat: String,
    heartbeat_count: u64,
}

impl Broadcasts {
    /// Counts a broadcast of the type `label`. `key` is an owned copy of `label` that the caller
    /// has left over, so the map gets its key without an allocation.
    fn count(&mut self, label: &str, key: String) {
        // A program may put anything into `type`, and must not fill the memory that way.
        if self.counts.len() >= TYPES_MAX && !self.counts.contains_key(label) {
            return;
        }
        let count = self.counts.entry(key).or_default();
        *count += 1;
        if *count > self.heartbeat_count {
            self.heartbeat_count = *count;
            self.heartbeat = label.to_owned();
        }
    }
}

#[derive(Default)]
pub(super) struct Leaders {
    /// The node that was last recognized as the leader.
    pub(super) current: Option<usize>,
    senders: HashMap<usize, Sender>,
    broadcasts: Broadcasts,
}

impl Leaders {
    /// Notes a message between two nodes. Returns whether its sender has just become the leader.
    pub(super) fn observe(&mut self, from: usize, to: usize, body: &str, now: Duration) -> bool {
        // Replies to several peers in a row would look like a broadcast.
        if is_reply(body) {
            return false;
        }
        let label = message::label(body);
        let sender = self.senders.entry(from).or_default();
        // A broadcast is recognized by comparing each message with its sender's previous one.
        let message = SentMessage { label: label.to_owned(), to, time: now };
        let last = std::mem::replace(&mut sender.last, message);
        let is_broadcast = last.label == label && last.to != to && now - last.time < BROADCAST_GAP;
        if is_broadcast {
            // A node that broadcasts another type, such as a vote request, has probably stepped
            // down. Its next heartbeat may then make it the leader again.
            if label != self.broadcasts.heartbeat {
                sender.acts_as_leader = false;
            }
            self.broadcasts.count(label, last.label);
        }

        // Only a node's first heartbeat counts. Otherwise an isolated former leader would seem to
        // take over again with each heartbeat that it sends.
        let is_first_heartbeat = label == self.broadcasts.heartbeat && !sender.acts_as_leader;
        if !is_first_heartbeat {
            return false;
        }
        sender.acts_as_leader = true;
        let previous_leader = self.current.replace(from);
        // The current leader comes here too, if it has broadcast another type between two
        // heartbeats. That is no change of leadership.
        previous_leader != Some(from)
    }

    /// Takes the number of packets that each server has sent recently, by node. Returns the server
    /// that has just overtaken the leader, if one has.
    pub(super) fn observe_activity(&mut self, activity: &[u64]) -> Option<usize> {
        let busiest = (0..activity.len()).max_by_key(|&node| activity[node])?;
        // Before the first leader is known, any server with more than a few packets becomes it.
        let of_leader = self.current.map_or(0, |leader| activity[leader]);
        let is_clearly_busier = activity[busiest] > of_leader + of_leader / 4 + LEAD_PACKETS;
        if !is_clearly_busier {
            return None;
        }
        self.current = Some(busiest);
        self.current
    }
}

fn is_reply(body: &str) -> bool {
    // Most bodies lack this text, and need no parsing. The others do, because the text may be in a
    // nested object.
    if !body.contains("\"in_reply_to\"") {
        return false;
    }
    message::Object::parse(body).is_some_and(|object| object.get::<u64>("in_reply_to").is_some())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A new leader is known by its first heartbeat. Neither a candidate nor the isolated former
    /// leader counts.
    #[test]
    fn the_first_heartbeat_shows_the_leader() {
        let mut leaders = Leaders::default();
        let mut now = Duration::ZERO;
        let mut broadcast = |from: usize, label: &str| {
            now += Duration::from_millis(50);
            [1, 2].map(|step| {
                leaders.observe(from, (from + step) % 3, &format!(r#"{{"type":"{label}"}}"#), now)
            })
        };
        for label in ["vote", "beat", "beat", "beat", "beat"] {
            broadcast(0, label);
        }
        for (from, label, is_new) in [
            (1, "vote", false),
            (1, "beat", true),
            (0, "beat", false),
            (1, "beat", false),
            (0, "vote", false),
            (0, "beat", true),
        ] {
            // A broadcast is two messages, and only the first of them can reveal a new leader.
            assert_eq!(broadcast(from, label), [is_new, false], "{from} {label}");
        }
    }
}
