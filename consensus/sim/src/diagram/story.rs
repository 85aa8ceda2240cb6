//! The story of a recorded run in a few sentences: elections, faults, the longest time without a
//! leader.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::time::Duration;

use synod_core::{NodeId, Time};

use super::RecordedRun;
use super::timeline::{Timeline, is_leader};
use crate::oracle::Violation;
use crate::phrasebook::Phrasebook;
use crate::trace::{TraceEvent, TraceKind};

/// The most sentences in a story.
pub const LINES_MAX: usize = 10;

/// The most kinds of faults that the story names. Rarer kinds are counted as "others".
const KINDS_NAMED_MAX: usize = 6;

/// How many of the last elections, faults, heals and crashes before a violation the story lists.
const TURNS_TOLD: usize = 3;

/// The shortest time without a leader or a decision that the story mentions.
const WORTH_TELLING: Duration = Duration::from_millis(1);

/// The story of a run.
#[derive(Clone, Debug, PartialEq)]
pub struct Story {
    /// The verdict in one sentence.
    pub verdict: String,
    /// The evidence, if a property was violated.
    pub evidence: String,
    /// The sentences, at most [`LINES_MAX`].
    pub lines: Vec<Line>,
}

/// A sentence, and the time that it is about.
#[derive(Clone, Debug, PartialEq)]
pub struct Line {
    /// The sentence.
    pub text: String,
    /// Its time, unless it is about the whole run.
    pub at: Option<(Time, Time)>,
}

/// Tells the story of a run.
#[must_use]
pub fn tell(run: &RecordedRun<'_>, timeline: &Timeline) -> Story {
    let RecordedRun { protocol, violation, happenings, .. } = *run;
    let (verdict, evidence) = match violation {
        None => (format!("Passed: the cluster kept every promise of {protocol}."), String::new()),
        Some(Violation { property, what, at }) => (
            format!("Failed after {}: {property} is violated.", seconds(at.since(Time::ZERO))),
            what.clone(),
        ),
    };
    let mut lines = Vec::new();
    let mut say = |line: Option<Line>| lines.extend(line);
    if let Some(violation) = violation {
        say(before(violation, run));
    }
    say(Some(cluster(happenings, timeline)));
    if timeline.has_leaders {
        say(Some(elections(timeline)));
        say(without_leader(happenings, timeline));
    } else {
        say(Some(whole("All replicas are equal: there is no leader, and no election.".to_owned())));
    }
    say(without_decision(happenings));
    say(faults(timeline));
    say(longest_down(happenings, timeline));
    say(messages(happenings));
    say(healing(happenings));
    say(omitted(happenings));
    lines.truncate(LINES_MAX);
    Story { verdict, evidence, lines }
}

/// Returns a sentence that is about the whole run, and so links to no time.
fn whole(text: String) -> Line {
    Line { text, at: None }
}

/// Describes the last elections, faults and stops before a violation.
fn before(violation: &Violation, run: &RecordedRun<'_>) -> Option<Line> {
    let book = Phrasebook::new(&[]);
    let is_turn = |what: &TraceKind| match what {
        TraceKind::Stands { role, .. } => is_leader(role),
        TraceKind::Injected { .. } | TraceKind::Mended { .. } | TraceKind::Down(_) => true,
        _ => false,
    };
    let turns = run
        .happenings
        .iter()
        .rev()
        .filter(|event| event.at <= violation.at && is_turn(&event.what));
    let mut turns: Vec<&TraceEvent> = turns.take(TURNS_TOLD).collect();
    turns.reverse();
    let first = turns.first()?.at;
    let told: Vec<String> = turns
        .iter()
        .map(|turn| {
            let who = turn.node.map(|node| format!("{node:?}: ")).unwrap_or_default();
            let text = book.event(&turn.what, run.term);
            // Keep only the first clause. The picture has the details.
            let ends = [": ", "; ", " for "].into_iter().filter_map(|end| text.find(end));
            let brief = &text[..ends.min().unwrap_or(text.len())];
            let ago = violation.at.since(turn.at);
            let when =
                if ago.is_zero() { "then".to_owned() } else { format!("{} before", seconds(ago)) };
            format!("{who}{brief} ({when})")
        })
        .collect();
    Some(Line {
        text: format!("Preceding events: {}.", told.join("; ")),
        at: Some((first, violation.at)),
    })
}

/// Describes the size of the cluster, and how far it got.
fn cluster(happenings: &[TraceEvent], timeline: &Timeline) -> Line {
    let mut highest = 0;
    for event in happenings {
        if let TraceKind::Applied { at, .. } = event.what {
            highest = highest.max(at);
        }
    }
    let time = seconds(timeline.end.since(Time::ZERO));
    let nodes = counted(timeline.nodes.len() as u64, "replica", "replicas");
    whole(format!(
        "{nodes} ran for {time} of simulated time; the history reached position {}.",
        number(highest)
    ))
}

/// Describes how often the leader changed, and which replica was the leader for longest.
fn elections(timeline: &Timeline) -> Line {
    let mut led: BTreeMap<NodeId, Duration> = BTreeMap::new();
    for reign in &timeline.reigns {
        *led.entry(reign.node).or_default() += reign.to.since(reign.from);
    }
    let Some((longest, time)) = led.iter().max_by_key(|(_, time)| **time) else {
        return whole("No leader was ever elected.".to_owned());
    };
    let first = &timeline.reigns[0];
    let text = match timeline.reigns.len() {
        1 => format!("One leader: {longest:?}, for {}.", seconds(*time)),
        count => format!(
            "The leader changed {}. The first was {:?}; {longest:?} served longest, {} in all.",
            counted(count as u64 - 1, "time", "times"),
            first.node,
            seconds(*time)
        ),
    };
    Line { text, at: Some((first.from, first.to)) }
}

/// Describes the longest time without a leader, and how it began.
fn without_leader(happenings: &[TraceEvent], timeline: &Timeline) -> Option<Line> {
    let (from, to) =
        timeline.interregnums().into_iter().max_by_key(|(from, to)| to.since(*from))?;
    let time = to.since(from);
    if time < WORTH_TELLING {
        return None;
    }
    let ended = timeline.reigns.iter().rev().find(|reign| reign.to == from);
    let why = match ended {
        None => ", until the first was elected".to_owned(),
        Some(reign) => {
            let went = happenings.iter().any(|event| {
                event.at == from
                    && event.node == Some(reign.node)
                    && matches!(event.what, TraceKind::Down(_))
            });
            format!(
                ", after {:?} {}",
                reign.node,
                if went { "went down" } else { "had stepped down" }
            )
        }
    };
    let text =
        format!("The longest time without a leader: {} from {}{why}.", seconds(time), moment(from));
    Some(Line { text, at: Some((from, to)) })
}

/// Describes the longest time in which the highest applied position of the cluster did not advance.
fn without_decision(happenings: &[TraceEvent]) -> Option<Line> {
    let mut highest = 0;
    let mut last = Time::ZERO;
    let mut longest = (Time::ZERO, Time::ZERO);
    let mut wait = |from: Time, to: Time| {
        if to.since(from) > longest.1.since(longest.0) {
            longest = (from, to);
        }
    };
    for event in happenings {
        if let TraceKind::Applied { at, .. } = event.what
            && at > highest
        {
            wait(last, event.at);
            highest = at;
            last = event.at;
        }
    }
    if highest == 0 {
        return Some(whole("Nothing was ever decided.".to_owned()));
    }
    // The time after the last client event does not count, because there is nothing to decide.
    let asked = happenings.iter().rev().find(|event| matches!(event.what, TraceKind::Client(_)));
    let asked = asked.map_or(last, |event| event.at);
    wait(last, asked);
    let (from, to) = longest;
    let text = format!(
        "The longest time without a new decision: {} from {}{}.",
        seconds(to.since(from)),
        moment(from),
        if from == last { " on" } else { "" }
    );
    (to.since(from) >= WORTH_TELLING).then_some(Line { text, at: Some((from, to)) })
}

/// Counts the injected faults, the most frequent kinds first.
fn faults(timeline: &Timeline) -> Option<Line> {
    let Some(first) = timeline.faults.first() else {
        return Some(whole("No fault was injected.".to_owned()));
    };
    let mut counts: BTreeMap<&str, u64> = BTreeMap::new();
    for fault in &timeline.faults {
        *counts.entry(fault.kind.name()).or_default() += 1;
    }
    let mut counts: Vec<(&str, u64)> = counts.into_iter().collect();
    counts.sort_by_key(|(name, count)| (std::cmp::Reverse(*count), *name));
    let rest: u64 = counts.iter().skip(KINDS_NAMED_MAX).map(|(_, count)| count).sum();
    counts.truncate(KINDS_NAMED_MAX);
    let mut named: Vec<String> =
        counts.iter().map(|(name, count)| format!("{count} × {name}")).collect();
    if rest > 0 {
        named.push(format!("{rest} others"));
    }
    let all = counted(timeline.faults.len() as u64, "fault", "faults");
    Some(Line { text: format!("{all}: {}.", named.join(", ")), at: Some((first.from, first.to)) })
}

/// Describes how often replicas went down, and the longest downtime.
fn longest_down(happenings: &[TraceEvent], timeline: &Timeline) -> Option<Line> {
    let mut since: BTreeMap<NodeId, Time> = BTreeMap::new();
    let mut times: Vec<(NodeId, Time, Time)> = Vec::new();
    for event in happenings {
        match (&event.what, event.node) {
            (TraceKind::Down(_), Some(node)) => {
                since.insert(node, event.at);
            }
            (TraceKind::Started(_), Some(node)) => {
                times.extend(since.remove(&node).map(|from| (node, from, event.at)));
            }
            _ => {}
        }
    }
    times.extend(since.into_iter().map(|(node, from)| (node, from, timeline.end)));
    let count = times.len() as u64;
    let (node, from, to) = times.into_iter().max_by_key(|(_, from, to)| to.since(*from))?;
    let until = if to == timeline.end { " to the end" } else { "" };
    let text = format!(
        "Replicas went down {}; {node:?} for longest, {} from {}{until}.",
        counted(count, "time", "times"),
        seconds(to.since(from)),
        moment(from)
    );
    Some(Line { text, at: Some((from, to)) })
}

/// Counts the sent and lost messages, and names the main cause of loss.
fn messages(happenings: &[TraceEvent]) -> Option<Line> {
    let mut sent = 0u64;
    let mut lost = 0u64;
    let mut reasons: BTreeMap<&str, u64> = BTreeMap::new();
    for event in happenings {
        match &event.what {
            TraceKind::Sent { .. } => sent += 1,
            TraceKind::Lost { why, .. } => {
                lost += 1;
                *reasons.entry(why).or_default() += 1;
            }
            _ => {}
        }
    }
    if sent == 0 {
        return None;
    }
    let mut text = format!("{} messages were sent", number(sent));
    if let Some((most, _)) = reasons.iter().max_by_key(|(_, count)| **count) {
        let _ = write!(
            text,
            "; {} % of them were lost (main cause: {most})",
            (100 * lost).div_ceil(sent).min(100)
        );
    }
    Some(whole(format!("{text}.")))
}

/// Describes the end of all faults, which is a `Mended` event without links, and the first decision
/// after it.
fn healing(happenings: &[TraceEvent]) -> Option<Line> {
    let is_healing = |event: &TraceEvent| match &event.what {
        TraceKind::Mended { links, .. } => links.is_empty(),
        _ => false,
    };
    let place = happenings.iter().position(is_healing)?;
    let (before, after) = happenings.split_at(place);
    let position =
        |event: &TraceEvent| if let TraceKind::Applied { at, .. } = event.what { at } else { 0 };
    let highest = before.iter().map(position).max().unwrap_or_default();
    let healed = after.first()?.at;
    let next = after.iter().find(|event| position(event) > highest).map(|event| event.at);
    let then = match next {
        Some(next) => format!("the next decision came {} later", seconds(next.since(healed))),
        None => "nothing was decided after that".to_owned(),
    };
    let text = format!("At {} the faults ended; {then}.", moment(healed));
    Some(Line { text, at: Some((healed, next.or_else(|| after.last().map(|event| event.at))?)) })
}

/// Reports that the recording is incomplete, if it is.
fn omitted(happenings: &[TraceEvent]) -> Option<Line> {
    let full = happenings.iter().find(|event| matches!(event.what, TraceKind::Omitted(_)))?;
    let text = format!("The recording was full at {}: {}.", moment(full.at), full.what.text());
    Some(Line { text, at: Some((full.at, full.at)) })
}

fn counted(count: u64, one: &str, many: &str) -> String {
    format!("{} {}", number(count), if count == 1 { one } else { many })
}

/// A number with separated thousands.
fn number(number: u64) -> String {
    let digits = number.to_string();
    let mut out = String::new();
    for (place, digit) in digits.chars().enumerate() {
        if place > 0 && (digits.len() - place).is_multiple_of(3) {
            out.push(',');
        }
        out.push(digit);
    }
    out
}

/// Formats a duration in s, ms or µs, with about three digits.
fn seconds(time: Duration) -> String {
    match time.as_secs_f64() {
        seconds if seconds >= 100.0 => format!("{seconds:.0} s"),
        seconds if seconds >= 10.0 => format!("{seconds:.1} s"),
        seconds if seconds >= 1.0 => format!("{seconds:.2} s"),
        seconds if seconds >= 0.01 => format!("{:.0} ms", seconds * 1e3),
        seconds if seconds >= 0.001 => format!("{:.1} ms", seconds * 1e3),
        seconds => format!("{:.0} µs", seconds * 1e6),
    }
}

/// A point in time, as the picture's axis has it.
fn moment(time: Time) -> String {
    format!("{:.2} s", time.since(Time::ZERO).as_secs_f64())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::faults::FaultKind;
    use crate::trace::FaultDuration;

    fn event(millis: u64, node: u64, what: TraceKind) -> TraceEvent {
        let node = (node > 0).then_some(NodeId(node));
        TraceEvent { at: Time(millis * 1_000_000), node, what }
    }

    fn stands(millis: u64, node: u64, role: &str, term: u64) -> TraceEvent {
        event(millis, node, TraceKind::Stands { role: role.to_owned(), term })
    }

    fn applied(millis: u64, node: u64, at: u64) -> TraceEvent {
        event(millis, node, TraceKind::Applied { at, text: "n1#1".to_owned() })
    }

    fn told(violation: Option<&Violation>, happenings: &[TraceEvent]) -> Story {
        let term = |term| format!("term {term}");
        let run = RecordedRun { protocol: "raft", command: "", term, violation, happenings };
        let story = tell(&run, &Timeline::of(happenings));
        assert!(story.lines.len() <= LINES_MAX);
        story
    }

    fn has(story: &Story, text: &str) {
        assert!(
            story.lines.iter().any(|line| line.text == text),
            "{text}\nis not among\n{:#?}",
            story.lines
        );
    }

    /// A run with one crash of the leader: who led, how long none did, and what failed.
    #[test]
    fn a_crash_of_the_leader_is_told() {
        let killed = TraceKind::Injected {
            kind: FaultKind::Kill,
            lasts: FaultDuration::AMoment,
            text: "is killed".to_owned(),
        };
        let story = told(
            None,
            &[
                stands(0, 1, "Follower", 0),
                stands(100, 1, "Leader", 1),
                applied(150, 1, 1),
                event(200, 1, killed),
                event(200, 1, TraceKind::Down("goes down".to_owned())),
                stands(1_450, 2, "Leader", 2),
                applied(1_500, 2, 2),
                event(2_200, 1, TraceKind::Started("starts".to_owned())),
                event(2_500, 2, TraceKind::Synced(9)),
            ],
        );
        assert_eq!(story.verdict, "Passed: the cluster kept every promise of raft.");
        has(&story, "2 replicas ran for 2.50 s of simulated time; the history reached position 2.");
        has(
            &story,
            "The leader changed 1 time. The first was n1; n2 served longest, 1.05 s in all.",
        );
        has(&story, "The longest time without a leader: 1.25 s from 0.20 s, after n1 went down.");
        has(&story, "The longest time without a new decision: 1.35 s from 0.15 s.");
        has(&story, "1 fault: 1 × kill.");
        has(&story, "Replicas went down 1 time; n1 for longest, 2.00 s from 0.20 s.");
    }

    /// A failure comes first, with what led to it.
    #[test]
    fn a_violation_is_told_first() {
        let violation = Violation {
            property: "agreement",
            what: "n1 and n2 differ".to_owned(),
            at: Time(500_000_000),
        };
        let story =
            told(Some(&violation), &[stands(100, 1, "Leader", 1), stands(400, 2, "Leader", 2)]);
        assert_eq!(story.verdict, "Failed after 500 ms: agreement is violated.");
        assert_eq!(story.evidence, "n1 and n2 differ");
        let first = "Preceding events: n1: is the leader in term 1 (400 ms before); n2: is the leader in term 2 (100 ms before).";
        assert_eq!(story.lines[0].text, first);
    }

    /// A run without events, one without leaders, and one whose recording was full have stories,
    /// too.
    #[test]
    fn odd_runs_have_stories() {
        has(&told(None, &[]), "Nothing was ever decided.");
        let equal = told(None, &[stands(0, 1, "Equal", 0), applied(5, 1, 1)]);
        has(&equal, "All replicas are equal: there is no leader, and no election.");
        let full = told(None, &[event(3_000, 1, TraceKind::Omitted(7))]);
        has(&full, "The recording was full at 3.00 s: 7 events after this one are not recorded.");
    }

    /// Numbers are written as people read them.
    #[test]
    fn numbers_can_be_read() {
        assert_eq!(
            (number(0), number(1_234_567), number(100)),
            ("0".into(), "1,234,567".into(), "100".into())
        );
        let written =
            [123_456, 12_345, 1_234, 123, 9].map(|millis| seconds(Duration::from_millis(millis)));
        assert_eq!(written, ["123 s", "12.3 s", "1.23 s", "123 ms", "9.0 ms"]);
    }
}
