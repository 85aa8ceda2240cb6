//! Versioned registers: the versions give the order of writes.
//!
//! A write belongs at its version, a read after the write of its version, so all operations are one
//! block in the sense of [`super::blocks`]. A version that no reply claims belongs to a write of
//! unknown outcome: one with the value that was read at that version, if any, that was called
//! before the version or a later one was seen. Those with a known value are filled first, each by
//! the latest possible call, which leaves the early ones for the rest.

use std::collections::BTreeMap;

use super::blocks::{Member, Placement};
use crate::containers::Impossible;
use crate::explain::words;
use crate::history::{Call, Datum, History, NEVER, Outcome, Reply, Time, Value};

/// The known state of a version.
#[derive(Clone, Copy)]
struct Version {
    writer: Option<u32>,
    /// Its value, once known, and the operation that shows it.
    value: Option<(Value, u32)>,
    /// When it, or a later one, had been seen.
    seen: Time,
}

/// A version that no answer claims, and when it or a later one had been seen.
type Gap = (i64, Time);

/// Places the operations of one register.
pub(super) fn place(history: &History, part: &[u32]) -> Placement {
    let of = |i: u32| &history.operations[i as usize];
    let mut versions: BTreeMap<i64, Version> = BTreeMap::new();
    let mut members: Vec<(u32, i64, u32)> = Vec::with_capacity(part.len());
    let mut unknown: Vec<u32> = Vec::new();
    let new = Version { writer: None, value: None, seen: NEVER };
    versions.insert(0, Version { value: Some((Value::NIL, u32::MAX)), ..new });
    for &i in part {
        let operation = of(i);
        let (version, value) = match (&operation.call, &operation.outcome) {
            (_, Outcome::Failed) | (Call::Read, Outcome::Unknown | Outcome::Ok(Reply::Done)) => {
                continue;
            }
            (Call::Write(_) | Call::Cas { .. }, Outcome::Unknown) => {
                unknown.push(i);
                continue;
            }
            (Call::Read, Outcome::Ok(Reply::Values(read))) => match read[..] {
                [version, value] => match history.value(version) {
                    Datum::Int(version) => (*version, value),
                    _ => return Placement::Declined("a read came without its version"),
                },
                _ => return Placement::Declined("a read came without its version"),
            },
            (
                Call::Write(value) | Call::Cas { new: value, .. },
                Outcome::Ok(Reply::Number(version)),
            ) => (*version, *value),
            _ => return Placement::Declined("not only reads and writes with their versions"),
        };
        let known = versions.entry(version).or_insert(new);
        let writes = operation.call != Call::Read;
        if version < 0 || (version == 0 && writes) {
            let reason = format!("a write cannot make version {version}");
            return impossible(vec![i], reason);
        }
        if writes && let Some(other) = known.writer.replace(i) {
            return impossible(vec![other, i], format!("two writes both made version {version}"));
        }
        match known.value {
            Some((said, who)) if said != value => {
                let (one, other) =
                    (words::short(history.value(said)), words::short(history.value(value)));
                let others = (who != u32::MAX).then_some(who);
                return impossible(
                    others.into_iter().chain([i]).collect(),
                    format!("version {version} was {one} to one and {other} to another"),
                );
            }
            Some(_) => {}
            None => known.value = Some((value, i)),
        }
        known.seen = known.seen.min(operation.completed);
        members.push((i, version, u32::from(!writes)));
    }
    let last = versions.keys().next_back().copied().unwrap_or(0);
    let claimed =
        versions.iter().filter(|(version, known)| **version == 0 || known.writer.is_some()).count();
    // Before anything is made for each of them: a version may be any number.
    let gaps = (last as u64).saturating_add(1).saturating_sub(claimed as u64);
    if gaps > unknown.len() as u64 {
        let seen = versions.get(&last).and_then(|known| known.value).map_or(0, |(_, who)| who);
        let writes = claimed as u64 - 1 + unknown.len() as u64;
        return impossible(
            unknown.iter().copied().chain([seen]).collect(),
            format!("version {last} was seen, but there were at most {writes} writes"),
        );
    }
    // A comparison that held saw the version before.
    for &(i, version, _) in &members {
        let Call::Cas { expected, .. } = of(i).call else { continue };
        let before = versions.entry(version - 1).or_insert(new);
        let (found, who) = *before.value.get_or_insert((expected, i));
        if found != expected {
            let (expected, found) =
                (words::short(history.value(expected)), words::short(history.value(found)));
            let others = (who != u32::MAX).then_some(who);
            return impossible(
                others.into_iter().chain([i]).collect(),
                format!(
                    "version {version} replaced {expected}, but the version before it was {found}"
                ),
            );
        }
    }
    if let Err(placement) = fill(history, &mut versions, last, unknown, &mut members) {
        return placement;
    }
    // One that was chosen for a version may not fit what was chosen for the one before.
    let fits = |&(i, version, _): &(u32, i64, u32)| match of(i).call {
        Call::Cas { expected, .. } => versions
            .get(&(version - 1))
            .and_then(|known| known.value)
            .is_some_and(|(found, _)| found == expected),
        _ => true,
    };
    if !members.iter().all(fits) {
        return Placement::Declined("comparisons of unknown outcome may have made a version");
    }
    let members = members
        .into_iter()
        .map(|(operation, version, reads)| Member {
            operation,
            block: 0,
            position: (2 * version.min(i64::from(u32::MAX / 4)) as u32) + reads,
        })
        .collect();
    Placement::Blocks { members, blocks: 1 }
}

/// Finds writes of unknown outcome for the versions that no answer claims.
fn fill(
    history: &History,
    versions: &mut BTreeMap<i64, Version>,
    last: i64,
    mut unknown: Vec<u32>,
    members: &mut Vec<(u32, i64, u32)>,
) -> Result<(), Placement> {
    let of = |i: u32| &history.operations[i as usize];
    let new = Version { writer: None, value: None, seen: NEVER };
    let mut seen = NEVER;
    let mut gaps: Vec<Gap> = Vec::new();
    for version in (1..=last).rev() {
        let known = versions.entry(version).or_insert(new);
        seen = seen.min(known.seen);
        if known.writer.is_none() {
            gaps.push((version, seen));
        }
    }
    gaps.reverse();
    let compares = unknown.iter().any(|&i| matches!(of(i).call, Call::Cas { .. }));
    let known = |versions: &BTreeMap<i64, Version>, version: i64| {
        versions[&version].value.map(|(value, _)| value)
    };
    let (told, rest): (Vec<Gap>, Vec<Gap>) =
        gaps.into_iter().partition(|(version, _)| known(versions, *version).is_some());
    for (version, seen) in told.into_iter().chain(rest) {
        let (wanted, before) = (known(versions, version), known(versions, version - 1));
        let fits = |&i: &u32| match of(i).call {
            Call::Write(value) => wanted.is_none_or(|wanted| wanted == value),
            Call::Cas { expected, new } => {
                wanted.is_none_or(|wanted| wanted == new)
                    && before.is_none_or(|before| before == expected)
            }
            _ => false,
        };
        // Ascending by call: the last that can have made it, or the first where any would do.
        let mut possible =
            (0..unknown.len()).filter(|&at| fits(&unknown[at]) && of(unknown[at]).invoked <= seen);
        let Some(at) = (if wanted.is_some() { possible.next_back() } else { possible.next() })
        else {
            if compares {
                return Err(Placement::Declined(
                    "comparisons of unknown outcome may have made a version",
                ));
            }
            let who = versions[&version].value.map(|(_, who)| who);
            let next = members.iter().filter(|(_, at, _)| *at >= version).map(|(i, ..)| *i);
            let who = who.or_else(|| next.min_by_key(|&i| of(i).completed));
            let what = wanted.map(|value| format!(" as {}", words::short(history.value(value))));
            return Err(impossible(
                who.into_iter().collect(),
                format!(
                    "version {version} was seen{}, but no write can have made it",
                    what.unwrap_or_default()
                ),
            ));
        };
        let writer = unknown.remove(at);
        members.push((writer, version, 0));
        if let (None, Some(value)) = (wanted, of(writer).value_written())
            && let Some(known) = versions.get_mut(&version)
        {
            known.value = Some((value, writer));
        }
    }
    Ok(())
}

fn impossible(mut operations: Vec<u32>, reason: String) -> Placement {
    operations.sort_unstable();
    operations.dedup();
    Placement::Impossible(Impossible { operations, reason })
}
