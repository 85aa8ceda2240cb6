//! Finds out what each fault of a run of `synod test` has tested, after the run.
//!
//! A valid run proves little if its faults missed. For example, a leader that is cut off can serve
//! stale reads only if some client still asks it. So this module counts the requests that each node
//! got during a fault, and lists the fault's *shortcomings*: it had no effect, a running node got
//! no request, or no other node took over from an isolated one. They never change the verdict.
//!
//! In a *failover* another node takes over from the leader. The test does not know the protocol, so
//! it judges that by what the clients saw: the node that was hit had acknowledged writes, and
//! another node acknowledged one in the second half of the fault.
//!
//! A fault's `row` is the number of the node that it hit, or `None` if it did not hit exactly one.
//! Its *effect* is `None` if it changed nothing, as when a partition held back no message. A
//! `leader` fault cuts off the leader, and *moves* to the successor whenever another node takes
//! over.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::events::{Answer, EventLog, Exchange};
use crate::outcome::{InjectedFault, NodeRequests, counted};
use crate::schedule::{FaultKind, VERY_SHORT};

/// A running node that gets no request for this long was not tested. This is longer than the
/// default timeout of a request with `--server`, so a client that merely waits for its timeout does
/// not cause a warning.
const LONG_SILENCE: Duration = Duration::from_secs(4);

/// In a fault of at least this duration, every running node should get a request. A shorter fault
/// can fall between two requests by chance.
const BRIEF_FAULT: Duration = Duration::from_secs(1);

/// A `leader` fault that moves to another node is recorded as two faults, of which one ends when
/// the other starts. Their times may differ by less than this.
const LEADER_MOVE_GAP: Duration = Duration::from_millis(10);

/// A node counts as having accepted writes if it acknowledged one of its last so many before a fault.
/// The very last one may have failed on a conflict, and an old one may precede an earlier failover.
const RECENT_WRITES: usize = 8;

const ADVICE_ON_FAILOVER: &str = "if the cluster should fail over, raise --nemesis-interval (or the duration in --schedule) and --time-limit";

/// Whether the system under test may have a leader that another node replaces.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Failover {
    Possible,
    NotExpected,
}

/// Fills in the requests and the shortcomings of each fault. The first `nodes` rows of `events` are
/// the nodes.
pub(crate) fn assess(
    faults: &mut [InjectedFault],
    events: &EventLog,
    nodes: usize,
    failover: Failover,
) {
    let mut exchanges: Vec<&Exchange> = events.exchanges.iter().collect();
    // Exchanges are recorded when they end. Sorted by their start, those of one fault are a slice.
    exchanges.sort_by_key(|exchange| exchange.time.start);
    // The loop uses indexes, because the shortcomings of one fault depend on all others. The counts
    // come first, because the shortcomings use them.
    for number in 0..faults.len() {
        let during = sent_during(&faults[number], &exchanges);
        faults[number].nodes = count_requests(&faults[number], during, events, nodes);
        faults[number].shortcomings = shortcomings(&faults[number], &exchanges, faults, failover);
    }
}

/// The requests that were sent during a fault. `exchanges` are sorted by their start.
fn sent_during<'a>(fault: &InjectedFault, exchanges: &'a [&'a Exchange]) -> &'a [&'a Exchange] {
    let start = exchanges.partition_point(|exchange| exchange.time.start < fault.from);
    let end = exchanges.partition_point(|exchange| exchange.time.start < fault.to);
    // A fault's end is cut back to the end of the run, but its start is not. If that leaves the end
    // before the start, the fault has no requests.
    &exchanges[start..end.max(start)]
}

/// What a fault has failed to test. Below, `during` are the requests sent during it.
fn shortcomings(
    fault: &InjectedFault,
    exchanges: &[&Exchange],
    all_faults: &[InjectedFault],
    failover: Failover,
) -> Vec<String> {
    if fault.effect.is_none() {
        return vec![format!("it tested nothing; {}", remedy(fault))];
    }
    // This fault is a power loss during a node's first start. No client sends requests yet, so the
    // checks below would always complain.
    if fault.planned.kind == FaultKind::StartupPower {
        return Vec::new();
    }
    let mut shortcomings = Vec::new();
    shortcomings.extend(unasked_node(fault, sent_during(fault, exchanges), all_faults));
    if failover == Failover::Possible {
        shortcomings.extend(missing_failover(fault, exchanges, all_faults));
    }
    shortcomings
}

/// One warning for each kind of fault that had a shortcoming, with the longest such fault as the
/// example.
pub(crate) fn warnings(faults: &[InjectedFault]) -> Vec<String> {
    let mut by_kind: BTreeMap<&str, Vec<&InjectedFault>> = BTreeMap::new();
    for fault in faults {
        by_kind.entry(fault.planned.kind.name()).or_default().push(fault);
    }
    let mut warnings = Vec::new();
    for (kind, mut faults) in by_kind {
        let total = counted(faults.len() as u64, &format!("{kind} fault"));
        // Beside longer faults, a very short one is not meant to cause a failover.
        let is_long = |fault: &&InjectedFault| fault.planned.duration >= VERY_SHORT;
        if faults.iter().any(is_long) {
            faults.retain(is_long);
        }
        faults.retain(|fault| !fault.shortcomings.is_empty());
        // The longest fault is the example, because its shortcoming is the least likely to be
        // chance. A kind without shortcomings gets no warning.
        let Some(longest) = faults.iter().max_by_key(|fault| duration(fault)) else { continue };
        warnings.push(format!(
            "{} of {total} tested too little; at {:.2} s, {}",
            faults.len(),
            longest.from.as_secs_f64(),
            longest.shortcomings.join("; ")
        ));
    }
    warnings
}

/// A warning if at most a tenth of the writes, or of the reads, succeeded. A history of failures
/// satisfies every consistency model, so such a run is valid but shows little.
pub(crate) fn few_successes(events: &EventLog) -> Option<String> {
    for (what, is_write) in [("writes", true), ("reads", false)] {
        let requests = events.exchanges.iter().filter(|exchange| exchange.is_write == is_write);
        let all = requests.clone().count();
        let succeeded = requests.filter(|exchange| exchange.answer == Answer::Ok).count();
        // If none succeeded, the verdict itself reports that. The bound of a tenth is arbitrary.
        if succeeded > 0 && succeeded * 10 <= all {
            return Some(format!(
                "nearly all {what} failed: only {succeeded} of {all} succeeded; use fewer faults, or set --availability to fail such a run"
            ));
        }
    }
    None
}

/// A warning if all writes, or all reads, failed for longer than `limit` without a fault, and then
/// succeeded again.
pub(crate) fn long_outage(
    events: &EventLog,
    faults: &[InjectedFault],
    limit: Duration,
) -> Option<String> {
    for (what, is_write) in [("write", true), ("read", false)] {
        // When the first and the last of the failures since the last success or fault were sent.
        let mut outage: Option<(Duration, Duration)> = None;
        for exchange in events.exchanges.iter().filter(|exchange| exchange.is_write == is_write) {
            let sent = exchange.time.start;
            let (from, to) = outage.take().unwrap_or((sent, sent));
            if faults.iter().any(|fault| overlaps(fault, from, exchange.time.end)) {
                continue;
            }
            if exchange.answer != Answer::Ok {
                outage = Some((from, to.max(sent)));
            } else if to - from > limit {
                return Some(format!(
                    "no {what} succeeded from {:.2} to {:.2} s, without a fault; if your nodes may need that long, raise --recovery-time",
                    from.as_secs_f64(),
                    to.as_secs_f64()
                ));
            }
        }
    }
    None
}

fn duration(fault: &InjectedFault) -> Duration {
    fault.to.saturating_sub(fault.from)
}

fn overlaps(fault: &InjectedFault, from: Duration, to: Duration) -> bool {
    from < fault.to && fault.from < to
}

/// For each node, the reads and writes that it got during a fault, and whether it was down at some
/// time during the fault. A request that is neither `ok` nor `refused` counts only as `sent`.
fn count_requests(
    fault: &InjectedFault,
    during: &[&Exchange],
    events: &EventLog,
    node_count: usize,
) -> Vec<NodeRequests> {
    let mut nodes = Vec::new();
    for name in &events.rows[..node_count] {
        nodes.push(NodeRequests { node: name.clone(), ..NodeRequests::default() });
    }
    for &(node, from, to) in &events.downtimes {
        nodes[node].down |= overlaps(fault, from, to);
    }
    for exchange in during {
        let node = &mut nodes[exchange.node];
        let counts = if exchange.is_write { &mut node.writes } else { &mut node.reads };
        counts.sent += 1;
        // A reply after the fault says nothing about what the node could do during it.
        if exchange.time.end > fault.to {
            continue;
        }
        match exchange.answer {
            Answer::Ok => counts.ok += 1,
            Answer::Refused => counts.refused += 1,
            Answer::Unknown => {}
        }
    }
    nodes
}

/// What the user can change about a fault that had no effect.
fn remedy(fault: &InjectedFault) -> &'static str {
    // A fault that hit nothing records its target as, for example, "no node (down already)".
    let found_no_target = fault.target.starts_with("no node");
    if found_no_target {
        return "give it another time or target, or raise --nemesis-interval";
    }
    match fault.planned.kind {
        // This is a fault that the user has defined as a shell command.
        FaultKind::Command(_) => "check its command and its log in node-logs/",
        FaultKind::Clock => "the server must read the wall clock through the C library",
        // A single node has no traffic with other nodes that the fault could affect.
        kind if kind.is_of_network() && fault.nodes.len() == 1 => "raise --node-count",
        kind if kind.is_of_disk() => {
            "the node must write to its directory meanwhile, so raise --rate or --nemesis-interval"
        }
        _ => "no message crossed it, so raise --rate or --nemesis-interval",
    }
}

/// Names the running node that went longest without a request, if that was too long.
fn unasked_node(
    fault: &InjectedFault,
    during: &[&Exchange],
    all_faults: &[InjectedFault],
) -> Option<String> {
    let silences = longest_silences(fault, during);
    // A node counts as unasked if it got no request for the whole fault, or for `LONG_SILENCE` of a
    // longer fault. So the limit is 2 s in a fault of 2 s, and 4 s in a fault of 10 s. In a fault
    // of 0.5 s it is 1 s, which no silence can reach.
    let limit = duration(fault).clamp(BRIEF_FAULT, LONG_SILENCE);
    // A node that is down or paused cannot give a wrong answer, so nothing is lost by not asking.
    let was_running = |node: usize| !fault.nodes[node].down && !was_paused(node, fault, all_faults);
    let node = (0..fault.nodes.len())
        .filter(|&node| silences[node] >= limit && was_running(node))
        .max_by_key(|&node| silences[node])?;
    Some(format!(
        "{} got no request for {:.1} s; if its clients hung, give their reads a timeout and let init succeed without a quorum, or else raise --rate",
        fault.nodes[node].node,
        silences[node].as_secs_f64()
    ))
}

/// For each node, its longest *silence*: a time within the fault in which it got no request. The
/// time before its first request counts too, as does the time after its last one.
fn longest_silences(fault: &InjectedFault, during: &[&Exchange]) -> Vec<Duration> {
    let mut last_request = vec![fault.from; fault.nodes.len()];
    let mut longest = vec![Duration::ZERO; fault.nodes.len()];
    for exchange in during {
        let node = exchange.node;
        let silence = exchange.time.start.saturating_sub(last_request[node]);
        longest[node] = longest[node].max(silence);
        last_request[node] = exchange.time.start;
    }
    for (node, last) in last_request.into_iter().enumerate() {
        let silence_until_end = fault.to.saturating_sub(last);
        longest[node] = longest[node].max(silence_until_end);
    }
    longest
}

/// Whether a node was paused at some time during `fault`.
fn was_paused(node: usize, fault: &InjectedFault, all_faults: &[InjectedFault]) -> bool {
    all_faults.iter().any(|other| {
        // A pause without a row is taken to have hit all nodes.
        let hits_node = other.row.is_none() || other.row == Some(node);
        other.planned.kind == FaultKind::Pause && hits_node && overlaps(fault, other.from, other.to)
    })
}

/// Says why a fault that takes one node out of the cluster has not shown a failover. Returns `None`
/// if it has shown one, or is no such fault.
fn missing_failover(
    fault: &InjectedFault,
    exchanges: &[&Exchange],
    all_faults: &[InjectedFault],
) -> Option<String> {
    // A fault that hit several nodes or none has no single node to take over from.
    let target = fault.row?;
    let has_other_nodes = fault.nodes.len() > 1;
    let needs_proof = match fault.planned.kind {
        // A paused node answers nobody, so it is out of the cluster like an isolated one.
        FaultKind::Pause | FaultKind::Leader => true,
        // After a partial partition the leader may still reach a majority, and rightly stay. A kill
        // or a power loss tests recovery even without a failover, and half of the drawn ones end
        // almost at once, too soon for an election. The other faults leave the node in the cluster,
        // or test something else. A failover that is not demanded costs at most a warning, and
        // never changes the verdict.
        _ => fault.planned.is_complete_partition(),
    };
    // A single node has nobody to fail over to.
    if !has_other_nodes || !needs_proof {
        return None;
    }
    let name = &fault.nodes[target].node;
    // If a standby is cut off, the primary acknowledges writes as before, and nobody takes over.
    let earlier_writes = exchanges.iter().rev().filter(|exchange| {
        exchange.node == target && exchange.is_write && exchange.time.end <= fault.from
    });
    if !earlier_writes.take(RECENT_WRITES).any(|write| write.answer == Answer::Ok) {
        return Some(format!(
            "{name} was not acknowledging writes before it, so no failover was tested; aim at the primary with the target ack"
        ));
    }
    // A `leader` fault moves only when another node has taken over, which is proof enough.
    if fault.planned.kind == FaultKind::Leader && has_moved(fault, all_faults) {
        return None;
    }

    let during = sent_during(fault, exchanges);
    // Early in the fault, a write may still have been committed by the old leader, so only the
    // second half counts.
    let second_half = fault.from + duration(fault) / 2..=fault.to;
    let mut target_acknowledged = false;
    let mut other_node_acknowledged = false;
    for exchange in during {
        let is_acknowledged_write = exchange.is_write && exchange.answer == Answer::Ok;
        if is_acknowledged_write && second_half.contains(&exchange.time.end) {
            target_acknowledged |= exchange.node == target;
            other_node_acknowledged |= exchange.node != target;
        }
    }
    if !other_node_acknowledged {
        return Some(format!(
            "no other node than {name} acknowledged a write in its second half, so no failover was tested; {ADVICE_ON_FAILOVER}"
        ));
    }
    // A write counts for the node that its client was started for, but the client may really send
    // all requests to the leader. A partition cuts only the links between nodes, so the client of
    // n2 can still reach a cut-off leader n1, and its writes then look like a failover to n2. The
    // sign of this is that nobody noticed the fault: n1 acknowledged writes, and no request failed.
    let all_succeeded = during.iter().all(|exchange| exchange.answer == Answer::Ok);
    if target_acknowledged && all_succeeded {
        return Some(format!(
            "all requests succeeded, even writes to {name}, so nothing shows a failover; {ADVICE_ON_FAILOVER}"
        ));
    }
    None
}

/// Whether a `leader` fault has moved to another node at its end, or from one at its start. Both
/// count, because the parts before and after a move belong to one fault, which caused a failover.
fn has_moved(fault: &InjectedFault, all_faults: &[InjectedFault]) -> bool {
    all_faults.iter().any(|other| {
        let follows = other.from.abs_diff(fault.to) < LEADER_MOVE_GAP;
        let precedes = other.to.abs_diff(fault.from) < LEADER_MOVE_GAP;
        other.planned.kind == FaultKind::Leader && other.row != fault.row && (follows || precedes)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Assesses a partition of n1 from 0 to 10 s. Until `last_second`, n1 gets a write each
    /// second; n2 gets one throughout. `before` is the answer to n1's last write before the fault.
    fn partition(before: Answer, answers: [Answer; 2], last_second: u64) -> InjectedFault {
        let mut events = EventLog::default();
        let time = Duration::ZERO..Duration::ZERO;
        events.exchanges.push(Exchange { node: 0, is_write: true, answer: before, time });
        for (name, answer, end) in [("n1", answers[0], last_second), ("n2", answers[1], 20)] {
            let node = events.row(name);
            for time in (1..=end).map(Duration::from_secs) {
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
        let full = partition(Answer::Ok, [Answer::Refused, Answer::Ok], 20);
        assert_eq!((full.nodes[0].writes.refused, full.nodes[1].writes.ok), (9, 9));
        let standby = partition(Answer::Refused, [Answer::Refused, Answer::Ok], 20);
        assert!(standby.shortcomings[0].contains("n1 was not acknowledging writes"));
        assert!(warnings(&[full]).is_empty());
        let early_writes = partition(Answer::Ok, [Answer::Ok, Answer::Ok], 2);
        assert!(!warnings(&[early_writes])[0].contains("failover"));
        for (answers, last_second, phrase) in [
            ([Answer::Unknown, Answer::Ok], 2, "n1 got no request for 8.0 s"),
            ([Answer::Ok, Answer::Refused], 20, "no failover was tested"),
            ([Answer::Ok, Answer::Ok], 20, "nothing shows a failover"),
        ] {
            let warnings = warnings(&[partition(Answer::Ok, answers, last_second)]);
            assert!(warnings[0].contains(phrase), "{warnings:?}");
        }
    }
}
