//! What each fault has tested: the requests that each node got meanwhile, and what was missing.
//!
//! The test does not know the protocol, so it judges a failover by what the clients saw: a write
//! that another node acknowledged in the second half of the fault.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::events::{Answer, EventLog, Exchange};
use crate::outcome::{InjectedFault, NodeRequests, counted};
use crate::schedule::FaultKind;

/// A running node that gets no request for this long was not tested. It is longer than the default
/// timeout of a server's client.
const LONG_SILENCE: Duration = Duration::from_secs(4);

/// In a fault of at least this duration, every running node should get a request.
const BRIEF_FAULT: Duration = Duration::from_secs(1);

const LONGER_FAULTS: &str = "if the cluster should fail over, raise --nemesis-interval (or the duration in --schedule) and --time-limit";

/// Whether the system under test may have a leader that another node replaces.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Failover {
    Possible,
    NotExpected,
}

/// Fills in the requests and the shortcomings of each fault. The first rows of `events` are the
/// nodes.
pub(crate) fn assess(
    faults: &mut [InjectedFault],
    events: &EventLog,
    nodes: usize,
    failover: Failover,
) {
    let mut exchanges: Vec<&Exchange> = events.exchanges.iter().collect();
    exchanges.sort_by_key(|exchange| exchange.time.start);
    let position = |time| exchanges.partition_point(|exchange| exchange.time.start < time);
    for number in 0..faults.len() {
        let first = position(faults[number].from);
        let during = &exchanges[first..position(faults[number].to).max(first)];
        faults[number].nodes = count_requests(&faults[number], during, events, nodes);
        let fault = &faults[number];
        let mut shortcomings = Vec::new();
        if fault.effect.is_none() {
            shortcomings.push(format!("it tested nothing; {}", remedy(fault)));
        } else if fault.planned.kind != FaultKind::StartupPower {
            shortcomings.extend(silent_node(fault, during, faults));
            if failover == Failover::Possible {
                shortcomings.extend(missing_failover(fault, during, faults));
            }
        }
        faults[number].shortcomings = shortcomings;
    }
}

/// One warning for each kind of fault that had a shortcoming.
pub(crate) fn warnings(faults: &[InjectedFault]) -> Vec<String> {
    let mut by_kind: BTreeMap<&str, Vec<&InjectedFault>> = BTreeMap::new();
    for fault in faults {
        by_kind.entry(fault.planned.kind.name()).or_default().push(fault);
    }
    let mut warnings = Vec::new();
    for (kind, mut faults) in by_kind {
        let all = counted(faults.len() as u64, &format!("{kind} fault"));
        faults.retain(|fault| !fault.shortcomings.is_empty());
        let Some(longest) = faults.iter().max_by_key(|fault| fault.to.saturating_sub(fault.from))
        else {
            continue;
        };
        warnings.push(format!(
            "{} of {all} tested too little; at {:.2} s, {}",
            faults.len(),
            longest.from.as_secs_f64(),
            longest.shortcomings.join("; ")
        ));
    }
    warnings
}

/// A warning if at most a tenth of the writes, or of the reads, succeeded.
pub(crate) fn few_successes(events: &EventLog) -> Option<String> {
    for (what, is_write) in [("writes", true), ("reads", false)] {
        let requests = events.exchanges.iter().filter(|exchange| exchange.is_write == is_write);
        let all = requests.clone().count();
        let succeeded = requests.filter(|exchange| exchange.answer == Answer::Ok).count();
        if succeeded > 0 && succeeded * 10 <= all {
            return Some(format!(
                "nearly all {what} failed: only {succeeded} of {all} succeeded; use fewer faults, or set --availability to fail such a run"
            ));
        }
    }
    None
}

fn count_requests(
    fault: &InjectedFault,
    during: &[&Exchange],
    events: &EventLog,
    nodes: usize,
) -> Vec<NodeRequests> {
    let unasked = |name: &String| NodeRequests { node: name.clone(), ..NodeRequests::default() };
    let mut nodes: Vec<NodeRequests> = events.rows[..nodes].iter().map(unasked).collect();
    for &(node, from, to) in &events.downtimes {
        nodes[node].down |= from < fault.to && fault.from < to;
    }
    for exchange in during {
        let node = &mut nodes[exchange.node];
        let counts = if exchange.is_write { &mut node.writes } else { &mut node.reads };
        counts.sent += 1;
        if exchange.time.end <= fault.to {
            counts.ok += u64::from(exchange.answer == Answer::Ok);
            counts.refused += u64::from(exchange.answer == Answer::Refused);
        }
    }
    nodes
}

/// What to change about a fault that had no effect.
fn remedy(fault: &InjectedFault) -> &'static str {
    match fault.planned.kind {
        _ if fault.target.starts_with("no node") => {
            "give it another time or target, or raise --nemesis-interval"
        }
        FaultKind::Command(_) => "check its command and its log in node-logs/",
        FaultKind::Clock => "the server must read the wall clock through the C library",
        kind if kind.is_of_network() && fault.nodes.len() == 1 => "raise --node-count",
        kind if kind.is_of_disk() => {
            "the node must write to its directory meanwhile, so raise --rate or --nemesis-interval"
        }
        _ => "no message crossed it, so raise --rate or --nemesis-interval",
    }
}

/// Names the running node that went longest without a request, if that was too long.
fn silent_node(
    fault: &InjectedFault,
    during: &[&Exchange],
    all: &[InjectedFault],
) -> Option<String> {
    let mut last_request = vec![fault.from; fault.nodes.len()];
    let mut silences = vec![Duration::ZERO; fault.nodes.len()];
    let requests = during.iter().map(|exchange| (exchange.node, exchange.time.start));
    for (node, time) in requests.chain((0..fault.nodes.len()).map(|node| (node, fault.to))) {
        silences[node] = silences[node].max(time.saturating_sub(last_request[node]));
        last_request[node] = time;
    }
    let is_paused = |node: usize| {
        let mut pauses = all.iter().filter(|other| other.planned.kind == FaultKind::Pause);
        pauses.any(|pause| {
            pause.row.is_none_or(|row| row == node)
                && pause.from < fault.to
                && fault.from < pause.to
        })
    };
    let limit = fault.to.saturating_sub(fault.from).clamp(BRIEF_FAULT, LONG_SILENCE);
    let silent = (0..fault.nodes.len())
        .filter(|&node| silences[node] >= limit && !fault.nodes[node].down && !is_paused(node));
    let node = silent.max_by_key(|&node| silences[node])?;
    Some(format!(
        "{} got no request for {:.1} s; if its clients hung, give their reads a timeout and let init succeed without a quorum, or else raise --rate",
        fault.nodes[node].node,
        silences[node].as_secs_f64()
    ))
}

/// Says why a fault that takes one node out of the cluster has not shown a failover.
fn missing_failover(
    fault: &InjectedFault,
    during: &[&Exchange],
    all: &[InjectedFault],
) -> Option<String> {
    let target = fault.row.filter(|_| fault.nodes.len() > 1)?;
    let is_leader_fault = |fault: &InjectedFault| fault.planned.kind == FaultKind::Leader;
    // A `leader` fault that has moved on to another node has seen a failover.
    let has_moved = |other: &InjectedFault| {
        let gap = other.from.abs_diff(fault.to).min(fault.from.abs_diff(other.to));
        is_leader_fault(other) && other.row != fault.row && gap < Duration::from_millis(10)
    };
    let isolates = fault.planned.is_complete_partition()
        || fault.planned.kind == FaultKind::Pause
        || (is_leader_fault(fault) && !all.iter().any(has_moved));
    if !isolates {
        return None;
    }
    let name = &fault.nodes[target].node;
    // The old leader may still have acknowledged the first writes, so those show nothing.
    let middle = fault.from + fault.to.saturating_sub(fault.from) / 2;
    let mut late_writes = during.iter().filter(|exchange| {
        let is_late = (middle..=fault.to).contains(&exchange.time.end);
        exchange.is_write && exchange.answer == Answer::Ok && is_late
    });
    if late_writes.clone().all(|write| write.node == target) {
        return Some(format!(
            "no other node than {name} acknowledged a write in its second half, so no failover was tested; {LONGER_FAULTS}"
        ));
    }
    // Clients that follow the primary still reach it, because partitions spare their packets.
    let is_unnoticed = late_writes.any(|write| write.node == target)
        && during.iter().all(|exchange| exchange.answer == Answer::Ok);
    is_unnoticed.then(|| format!("all requests succeeded, even writes to {name}, so nothing shows a failover; {LONGER_FAULTS}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Assesses a partition of n1 from 0 to 10 s. Until `last_second`, n1 gets a write each
    /// second; n2 gets one throughout.
    fn partition(answers: [Answer; 2], last_second: u64) -> InjectedFault {
        let mut events = EventLog::default();
        for (name, answer, end) in [("n1", answers[0], last_second), ("n2", answers[1], 20)] {
            let node = events.row(name);
            for time in (0..=end).map(Duration::from_secs) {
                events.exchanges.push(Exchange { node, is_write: true, answer, time: time..time });
            }
        }
        let mut faults = [InjectedFault {
            title: "partition".into(),
            row: Some(0),
            target: "n1".into(),
            from: Duration::ZERO,
            to: Duration::from_secs(10),
            effect: Some("dropped 1 packet".into()),
            planned: "partition@0+10:n1".parse().unwrap(),
            nodes: Vec::new(),
            shortcomings: Vec::new(),
        }];
        assess(&mut faults, &events, 2, Failover::Possible);
        faults[0].clone()
    }

    /// A partition is a full test only if all nodes were asked, and the other side made progress.
    #[test]
    fn a_partition_says_what_it_lacked() {
        let full = partition([Answer::Refused, Answer::Ok], 20);
        assert_eq!((full.nodes[0].writes.refused, full.nodes[1].writes.ok), (10, 10));
        assert!(warnings(&[full]).is_empty());
        let early_writes = partition([Answer::Ok, Answer::Ok], 2);
        assert!(!warnings(&[early_writes])[0].contains("failover"));
        for (answers, last_second, phrase) in [
            ([Answer::Unknown, Answer::Ok], 2, "n1 got no request for 8.0 s"),
            ([Answer::Ok, Answer::Refused], 20, "no failover was tested"),
            ([Answer::Ok, Answer::Ok], 20, "nothing shows a failover"),
        ] {
            let warnings = warnings(&[partition(answers, last_second)]);
            assert!(warnings[0].contains(phrase), "{warnings:?}");
        }
    }
}
