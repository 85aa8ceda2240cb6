//! Recognizes a change of leadership from the traffic alone.
//!
//! A leader keeps broadcasting one type of message, which so becomes the most common broadcast. A
//! node that starts to send that type is the new leader, and is known before its first such message
//! arrives. Packets have no types, so among servers the new leader is the node that has clearly
//! become the busiest.

use std::collections::HashMap;
use std::time::Duration;

use crate::message;

/// Two messages of one type to different nodes are a broadcast if they are this close.
const BROADCAST_GAP: Duration = Duration::from_millis(10);

/// How many types of broadcasts `synod test` counts to find the leader.
const TYPES_MAX: usize = 64;

#[derive(Default)]
struct Sender {
    /// The type, the receiver and the time of its last message.
    last: (String, usize, Duration),
    /// Its last broadcast was of the leader's type. An isolated former leader continues with those.
    acts_as_leader: bool,
}

#[derive(Default)]
pub(super) struct Leaders {
    pub(super) current: Option<usize>,
    senders: HashMap<usize, Sender>,
    broadcasts: HashMap<String, u64>,
    /// The most common type of broadcast, and its count.
    heartbeat: (String, u64),
}

impl Leaders {
    /// Whether a message shows that its sender has just become the leader.
    pub(super) fn observe(&mut self, from: usize, to: usize, body: &str, now: Duration) -> bool {
        if body.contains("\"in_reply_to\"")
            && message::Object::parse(body).is_some_and(|it| it.get::<u64>("in_reply_to").is_some())
        {
            return false;
        }
        let label = message::label(body);
        let sender = self.senders.entry(from).or_default();
        let (last_label, last_to, last_time) =
            std::mem::replace(&mut sender.last, (label.to_owned(), to, now));
        if last_label == label && last_to != to && now - last_time < BROADCAST_GAP {
            sender.acts_as_leader &= label == self.heartbeat.0;
            if self.broadcasts.len() < TYPES_MAX || self.broadcasts.contains_key(label) {
                let count =
                    *self.broadcasts.entry(last_label).and_modify(|count| *count += 1).or_insert(1);
                if count > self.heartbeat.1 {
                    self.heartbeat = (label.to_owned(), count);
                }
            }
        }
        label == self.heartbeat.0
            && !std::mem::replace(&mut sender.acts_as_leader, true)
            && self.current.replace(from) != Some(from)
    }

    /// The node that has just overtaken the leader, given how much each has sent recently.
    pub(super) fn compare(&mut self, activity: &[u64]) -> Option<usize> {
        let busiest = (0..activity.len()).max_by_key(|&node| activity[node])?;
        let needed = self.current.map_or(0, |leader| activity[leader] + activity[leader] / 4) + 5;
        (activity[busiest] > needed).then(|| *self.current.insert(busiest))
    }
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
            assert_eq!(broadcast(from, label), [is_new, false], "{from} {label}");
        }
    }
}
