//! The broadcast and g-set workloads: clients add the integers 0, 1, 2 and so on to a set, and in
//! the end every node must have all of them. The two differ only in the names in their messages,
//! and in that broadcast suggests a *topology*, a list of neighbors for each node.
//!
//! The checker judges the history. This file also follows each element through the reads, to say
//! where missing elements are, and to measure how fast elements spread.
//!
//! An element is *known* once its add, or a read that has it, completes. Its *stable latency* is
//! the time from then to the start of the last read that lacks it. For example, if an add completes
//! at 1.0 s and a read sent at 1.3 s is the last without the element, that is 0.3 s. Fly.io's
//! exercises in distributed systems, Gossip Glomers, set limits for this latency.

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::{Value, json};
use synod_core::Rng;

use super::simple::FinalReads;
use super::topology::Topology;
use super::workload::{Missing, Reply, Request, Workload};
use crate::outcome::{Figure, Latencies, counted};

/// What the replies have shown of one element.
#[derive(Clone, Default)]
struct Element {
    /// `None` while nothing shows that its add has taken effect.
    known_since: Option<Duration>,
    /// The start of the last read that lacked it; zero if no read has lacked it.
    last_absent: Duration,
    /// Whether the final read of some node lacked it.
    is_missing_in_the_end: bool,
}

pub(super) struct Set {
    /// `Some` for broadcast, and `None` for g-set.
    topology: Option<Topology>,
    /// The element with the value n is at position n.
    elements: Vec<Element>,
    /// Which clients have made their final read.
    finals: FinalReads,
    /// The sorted result of each node's final read.
    final_members: BTreeMap<usize, Vec<i64>>,
    rng: Rng,
}

impl Set {
    pub(super) fn new(topology: Option<Topology>, rng: Rng) -> Set {
        Set {
            topology,
            elements: Vec::new(),
            finals: FinalReads::default(),
            final_members: BTreeMap::new(),
            rng,
        }
    }

    fn is_broadcast(&self) -> bool {
        self.topology.is_some()
    }

    /// The integers in the reply to a read, sorted.
    fn parse_members(&self, reply: &Reply<'_>) -> Result<Vec<i64>, Missing> {
        let members: Option<Vec<i64>> = if self.is_broadcast() {
            reply.body.get("messages").ok_or("a list of integers in \"messages\"")?
        } else {
            reply.body.get("value").ok_or("a list of integers in \"value\"")?
        };
        // Go prints an empty list as null.
        let mut members = members.unwrap_or_default();
        members.sort_unstable();
        Ok(members)
    }

    /// Notes for each element whether a read has it. `members` are sorted and distinct, so one pass
    /// over both lists is enough. Members that nobody has added are left to the checker.
    fn record_read(&mut self, members: &[i64], request: &Request, reply: &Reply<'_>) {
        // A faulty node may return negative numbers. The pass below advances only past a member
        // that matches an element, so it would never get past those.
        let mut members = members.iter().copied().skip_while(|member| *member < 0).peekable();
        for (value, element) in (0..).zip(&mut self.elements) {
            let is_present = members.next_if_eq(&value).is_some();
            if is_present {
                element.known_since.get_or_insert(reply.received);
            } else {
                // Replies may arrive in another order than their reads were sent.
                element.last_absent = element.last_absent.max(reply.sent);
                element.is_missing_in_the_end |= request.is_final;
            }
        }
    }

    /// The elements that were known, and that the final read of some node lacks. An element that
    /// was never known may rightly be absent, because its add may have had no effect.
    fn missing_elements(&self) -> Vec<i64> {
        let mut missing = Vec::new();
        for (value, element) in (0..).zip(&self.elements) {
            if element.is_missing_in_the_end && element.known_since.is_some() {
                missing.push(value);
            }
        }
        missing
    }

    /// Says how many of the `missing` elements each node has, as in "n1 and n2 have all" and "n3
    /// has 2". The nodes with the most come first, and those with none are left out.
    fn describe_holders(&self, missing: &[i64], nodes: &[String]) -> Vec<String> {
        let mut nodes_by_count: BTreeMap<usize, Vec<&str>> = BTreeMap::new();
        for (node, members) in &self.final_members {
            let count = missing.iter().filter(|value| members.binary_search(value).is_ok()).count();
            if count > 0 {
                nodes_by_count.entry(count).or_default().push(&nodes[*node]);
            }
        }
        let mut clauses = Vec::new();
        for (count, names) in nodes_by_count.iter().rev() {
            let verb = if names.len() == 1 { "has" } else { "have" };
            let share = if *count == missing.len() { "all".to_owned() } else { count.to_string() };
            clauses.push(format!("{} {verb} {share}", names.join(" and ")));
        }
        clauses
    }

    fn is_in_any_final_read(&self, value: i64) -> bool {
        self.final_members.values().any(|members| members.binary_search(&value).is_ok())
    }
}

impl Workload for Set {
    fn setup(&self, nodes: &[String]) -> Option<Request> {
        // g-set has no topology, and so needs no setup.
        let topology = self.topology?;
        Some(Request::new("topology", json!({"topology": topology.of(nodes)})))
    }

    fn next(&mut self, _client: usize) -> Request {
        if self.rng.chance(0.5) {
            return Request::read_all();
        }
        let value = json!(self.elements.len());
        self.elements.push(Element::default());
        if self.is_broadcast() {
            Request::update("broadcast", json!({"message": value}), value)
        } else {
            Request::update("add", json!({"element": value}), value)
        }
    }

    fn result(
        &mut self,
        client: usize,
        request: &Request,
        reply: &Reply<'_>,
    ) -> Result<Value, Missing> {
        // The value of an add is its element, and that of a read is null.
        if let Some(added) = request.value.as_u64() {
            // A read may have shown the element before this reply, and that earlier time counts.
            self.elements[added as usize].known_since.get_or_insert(reply.received);
            return Ok(request.value.clone());
        }
        let mut members = self.parse_members(reply)?;
        // The history keeps duplicates, because they are a violation that the checker must see.
        // `record_read` needs distinct members, so they are removed afterwards.
        let result = json!(members);
        members.dedup();
        self.record_read(&members, request, reply);
        if request.is_final {
            // The client of a final read has the number of its node.
            self.final_members.insert(client, members);
        }
        Ok(result)
    }

    fn final_read(&mut self, client: usize) -> Option<Request> {
        self.finals.next(client)
    }

    /// Says where the missing elements are, such as "of the 3 elements that some node lacks, n1 has
    /// 2, no node has 1". An element that some node has was not replicated; the others are lost.
    fn locate_missing(&self, nodes: &[String]) -> Option<String> {
        let missing = self.missing_elements();
        if missing.is_empty() {
            return None;
        }
        let mut clauses = self.describe_holders(&missing, nodes);
        if clauses.is_empty() {
            return Some("no final read has the missing elements".to_owned());
        }
        let nowhere = missing.iter().filter(|value| !self.is_in_any_final_read(**value)).count();
        if nowhere > 0 {
            clauses.push(format!("no node has {nowhere}"));
        }
        let elements = counted(missing.len() as u64, "element");
        Some(format!("of the {elements} that some node lacks, {}", clauses.join(", ")))
    }

    fn figure(&self) -> Option<Figure> {
        let mut latencies = Latencies::default();
        for element in &self.elements {
            // An element that is missing in the end has never become stable.
            if let Some(known_since) = element.known_since
                && !element.is_missing_in_the_end
            {
                // The latency is 0 if every read that lacks it started before it was known.
                latencies.record(element.last_absent.saturating_sub(known_since));
            }
        }
        if latencies.is_empty() {
            return None;
        }
        Some(Figure {
            name: "stable_latency",
            lines: vec![latencies.text()],
            json: latencies.json(),
        })
    }
}
