//! The broadcast and g-set workloads: clients add integers, and in the end every node must have all
//! of them.
//!
//! An element's stable latency is the time from when it is first known (its add or a read of it
//! completes) to the start of the last read that lacks it. That is the latency that the Gossip
//! Glomers challenges set limits for.

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::{Value, json};
use synod_core::Rng;

use super::simple::FinalReads;
use super::topology::Topology;
use super::workload::{Missing, Reply, Request, Workload};
use crate::outcome::{Figure, Latencies, counted};

#[derive(Clone, Default)]
struct Element {
    known: Option<Duration>,
    last_absent: Duration,
    is_lost: bool,
}

pub(super) struct Set {
    /// Only broadcast has one.
    topology: Option<Topology>,
    /// The element is the position.
    elements: Vec<Element>,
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
}

impl Workload for Set {
    fn setup(&self, nodes: &[String]) -> Option<Request> {
        self.topology
            .map(|topology| Request::new("topology", json!({"topology": topology.of(nodes)})))
    }

    fn next(&mut self, _client: usize) -> Request {
        if self.rng.chance(0.5) {
            return Request::query("read", json!({}));
        }
        let element = json!(self.elements.len());
        self.elements.push(Element::default());
        match self.topology {
            Some(_) => Request::update("broadcast", json!({"message": element}), element),
            None => Request::update("add", json!({"element": element}), element),
        }
    }

    fn result(
        &mut self,
        client: usize,
        request: &Request,
        reply: &Reply<'_>,
    ) -> Result<Value, Missing> {
        if let Some(added) = request.value.as_u64() {
            self.elements[added as usize].known.get_or_insert(reply.received);
            return Ok(request.value.clone());
        }
        let (field, missing) = match self.topology {
            Some(_) => ("messages", "a list of integers in \"messages\""),
            None => ("value", "a list of integers in \"value\""),
        };
        // Go prints an empty list as null.
        let mut members =
            reply.body.get::<Option<Vec<i64>>>(field).ok_or(missing)?.unwrap_or_default();
        members.sort_unstable();
        // The history keeps duplicates, because they are a violation.
        let result = json!(members);
        members.dedup();
        let mut present = members.iter().skip_while(|member| **member < 0).peekable();
        for (number, element) in (0..).zip(&mut self.elements) {
            if present.next_if_eq(&&number).is_some() {
                element.known.get_or_insert(reply.received);
            } else {
                element.last_absent = element.last_absent.max(reply.sent);
                element.is_lost |= request.is_final;
            }
        }
        if request.is_final {
            self.final_members.insert(client, members);
        }
        Ok(result)
    }

    fn final_read(&mut self, client: usize) -> Option<Request> {
        self.finals.next(client)
    }

    fn locate_missing(&self, nodes: &[String]) -> Option<String> {
        let mut missing = Vec::new();
        for (number, element) in (0..).zip(&self.elements) {
            if element.is_lost && element.known.is_some() {
                missing.push(number);
            }
        }
        if missing.is_empty() {
            return None;
        }
        // The nodes, by how many of the missing elements they have.
        let mut holders: BTreeMap<usize, Vec<&str>> = BTreeMap::new();
        for (node, members) in &self.final_members {
            let count =
                missing.iter().filter(|element| members.binary_search(element).is_ok()).count();
            if count > 0 {
                holders.entry(count).or_default().push(&nodes[*node]);
            }
        }
        if holders.is_empty() {
            return Some("no final read has the missing elements".to_owned());
        }
        let mut parts = Vec::new();
        for (count, names) in holders.iter().rev() {
            let verb = if names.len() == 1 { "has" } else { "have" };
            let share = if *count == missing.len() { "all".to_owned() } else { count.to_string() };
            parts.push(format!("{} {verb} {share}", names.join(" and ")));
        }
        let is_anywhere = |element| {
            self.final_members.values().any(|members| members.binary_search(element).is_ok())
        };
        let nowhere = missing.iter().filter(|element| !is_anywhere(element)).count();
        if nowhere > 0 {
            parts.push(format!("no node has {nowhere}"));
        }
        Some(format!(
            "of the {} that some node lacks, {}",
            counted(missing.len() as u64, "element"),
            parts.join(", ")
        ))
    }

    fn figure(&self) -> Option<Figure> {
        let mut latencies = Latencies::default();
        for element in self.elements.iter().filter(|element| !element.is_lost) {
            if let Some(known) = element.known {
                latencies.record(element.last_absent.saturating_sub(known));
            }
        }
        (!latencies.is_empty()).then(|| Figure {
            name: "stable_latency",
            lines: vec![latencies.text()],
            json: latencies.json(),
        })
    }
}
