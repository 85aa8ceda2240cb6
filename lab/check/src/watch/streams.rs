//! The guarantees of one watch stream, with a function for each.
//!
//! A stream is a sequence of *responses*. A response has events, or is a progress notification.
//!
//! Each function states its guarantee, and returns a sentence about the first violation. Some
//! compare the stream with the record of all known changes. For example, if a put was answered at
//! revision 6 and a watch of its key delivers revisions 5 and 7, the watch is not reliable.
//!
//! Any key may have changed in a gap, so a check that a gap could explain reports nothing. The same
//! goes for a revision of which the record knows only some keys.
//!
//! A check makes a few passes over the stream's events, and at most one over the recorded changes
//! in the revisions that the stream covers.

use hashbrown::HashSet;

use super::record::{Record, events};
use crate::etcd::{Change, Previous, ResponseKind, WatchEvent, WatchStream};
use crate::history::Key;

/// How a stream violates the guarantee with this name, if it does.
pub(super) fn violation(
    guarantee: &str,
    stream: &WatchStream,
    record: &Record<'_>,
) -> Option<String> {
    match guarantee {
        "ordered" => ordered(stream),
        "unique" => unique(stream, record),
        "atomic" => atomic(stream),
        "reliable" => reliable(stream, record),
        "resumable" => resumable(stream, record),
        "bookmarkable" => bookmarkable(stream, record),
        "filter" => filter(stream, record),
        "previous" => previous(stream, record),
        "created" => events(stream).find_map(|event| created(event, record)),
        // The caller passes only the names in `GUARANTEES`.
        _ => None,
    }
}

/// The revision at which a stream was asked to start; `None` if it was to start "from now on".
fn requested_start(stream: &WatchStream) -> Option<i64> {
    if stream.revision > 0 { Some(stream.revision) } else { None }
}

/// Events come in the order of their revisions. Otherwise a cache would end with an old value.
fn ordered(stream: &WatchStream) -> Option<String> {
    let mut last = 0;
    for response in &stream.responses {
        if let Some(event) = response.events.last()
            && (1..event.revision).contains(&response.revision)
        {
            let header = response.revision;
            let revision = event.revision;
            return Some(format!("a response at revision {header} has an event of {revision}"));
        }
    }
    for event in events(stream) {
        // Equal revisions are in order: all changes of one request share a revision.
        if event.revision < last {
            let revision = event.revision;
            return Some(format!("an event of revision {revision} came after one of {last}"));
        }
        last = event.revision;
    }
    None
}

/// No change is delivered twice.
fn unique(stream: &WatchStream, record: &Record<'_>) -> Option<String> {
    let mut delivered = HashSet::new();
    for &WatchEvent { revision, key, .. } in events(stream) {
        let is_new = delivered.insert((revision, key));
        if !is_new {
            let name = record.key_name(key);
            return Some(format!("the change of {name} at revision {revision} came twice"));
        }
    }
    None
}

/// The events of one revision come in one response, so that no client sees half a transaction.
fn atomic(stream: &WatchStream) -> Option<String> {
    let mut last_revision = None;
    for response in &stream.responses {
        // A response without events, such as a progress notification, splits nothing.
        let (Some(first), Some(last)) = (response.events.first(), response.events.last()) else {
            continue;
        };
        // It suffices to compare with the event just before this response. If a revision returns
        // after other revisions, `ordered` reports that.
        if last_revision == Some(first.revision) {
            let revision = first.revision;
            return Some(format!("the events of revision {revision} came in two responses"));
        }
        last_revision = Some(last.revision);
    }
    None
}

/// No change between the first and the last event is missing, and all reports of a change agree.
fn reliable(stream: &WatchStream, record: &Record<'_>) -> Option<String> {
    // A conflict means that two streams or replies reported one change differently. The record does
    // not know which report is wrong, so the first stream that is checked gets the blame.
    if let Some(conflict) = &record.conflict {
        return Some(conflict.clone());
    }
    let delivered: HashSet<(i64, Key)> =
        events(stream).map(|event| (event.revision, event.key)).collect();
    // The stream may be out of order, so these are the lowest and the highest revision. A stream
    // without events owes nothing here: it may have broken before its first event.
    let first = events(stream).map(|event| event.revision).min()?;
    let last = events(stream).map(|event| event.revision).max()?;
    let was_delivered = |revision, key| delivered.contains(&(revision, key));
    let (revision, key) = record.first_missing(stream, first..=last, was_delivered)?;
    Some(format!(
        "the change of {} at revision {revision} is missing between {first} and {last}",
        record.key_name(key)
    ))
}

/// A stream that starts at a revision begins with the first change from there on. A client that
/// reconnects relies on this to lose nothing.
fn resumable(stream: &WatchStream, record: &Record<'_>) -> Option<String> {
    // A stream "from now on" has no known start, and one without events may just have broken early.
    // Neither can be judged.
    let start = requested_start(stream)?;
    let is_cancelled = stream.responses.iter().any(|response| response.error.contains("compacted"));
    if is_cancelled && start >= record.compacted_max {
        return Some(format!("it was cancelled as compacted, but revision {start} was not"));
    }
    let first = events(stream).next()?.revision;
    // Nothing was delivered before the first event, so every watched change there is missing.
    let (revision, key) = record.first_missing(stream, start..=first - 1, |_, _| false)?;
    Some(format!(
        "it was to begin at revision {start}, but began with {first}: the change of {} at {revision} is missing",
        record.key_name(key)
    ))
}

/// A progress notification promises that every change up to its revision has been delivered. So
/// none of them is missing, and none comes later. A client may resume after that revision.
fn bookmarkable(stream: &WatchStream, record: &Record<'_>) -> Option<String> {
    // The highest revision of a notification so far; 0 before the first.
    let mut promised = 0;
    // The highest revision of an event or a notification so far.
    let mut reached = 0;
    let mut delivered: HashSet<(i64, Key)> = HashSet::new();
    // The first revision that the stream must cover. If it started "from now on", only its first
    // event or notification shows when that was.
    let mut start = requested_start(stream);
    for response in &stream.responses {
        for &WatchEvent { revision, key, .. } in &response.events {
            if revision <= promised {
                return Some(format!(
                    "an event of revision {revision} came after progress {promised} was notified"
                ));
            }
            delivered.insert((revision, key));
            reached = reached.max(revision);
            start.get_or_insert(revision);
        }
        let progress = response.revision;
        // A notification whose revision was not recorded promises nothing.
        if response.kind != ResponseKind::Progress || progress <= 0 {
            continue;
        }
        if progress < reached {
            return Some(format!("progress {progress} was notified after revision {reached}"));
        }
        reached = progress;
        // If a stream "from now on" has had no event yet, it may have started after all changes up
        // to `progress`. So it owes only the later ones.
        let start = *start.get_or_insert(progress + 1);
        // The revisions up to `promised` were checked at an earlier notification.
        let newly_promised = start.max(promised + 1)..=progress;
        let was_delivered = |revision, key| delivered.contains(&(revision, key));
        if let Some((revision, key)) = record.first_missing(stream, newly_promised, was_delivered) {
            let name = record.key_name(key);
            return Some(format!(
                "progress {progress} was notified before the change of {name} at {revision} had come"
            ));
        }
        promised = progress;
    }
    None
}

/// Every event is about a watched key, and none is older than the requested start.
fn filter(stream: &WatchStream, record: &Record<'_>) -> Option<String> {
    for &WatchEvent { revision, key, .. } in events(stream) {
        let is_too_early = requested_start(stream).is_some_and(|start| revision < start);
        if is_too_early || !record.is_watched(key, stream) {
            let name = record.key_name(key);
            return Some(format!(
                "an event of {name} at revision {revision} is not in what was asked for"
            ));
        }
    }
    None
}

/// If the watch asked for previous values, each event has the pair that its change replaced.
fn previous(stream: &WatchStream, record: &Record<'_>) -> Option<String> {
    if stream.previous == Previous::NotWanted {
        return None;
    }
    events(stream).find_map(|event| wrong_previous(event, record))
}

/// How an event's previous pair contradicts the last recorded change of its key. It is `None` if
/// they agree, and also if no earlier change of the key is recorded.
fn wrong_previous(event: &WatchEvent, record: &Record<'_>) -> Option<String> {
    let (changed_at, last_change) = record.change_before(event)?;
    let name = record.key_name(event.key);
    let revision = event.revision;

    // If the input did not record this field, there is nothing to check.
    let reported_pair = event.previous.as_ref()?;
    let Some(pair) = reported_pair else {
        // The event says that there was no previous pair. That is right after a deletion. After a
        // put it has two excuses: a compaction, which discards old values, may have removed the
        // pair, or a gap may hide a deletion.
        let must_have_one = matches!(last_change, Change::Put(_))
            && revision > record.compacted_max
            && !record.may_lack_change(event.key, changed_at, revision);
        if !must_have_one {
            return None;
        }
        return Some(format!(
            "the event of {name} at {revision} has no previous value, but there was one of {changed_at}"
        ));
    };

    // The event has a previous pair. It is right if the last recorded change wrote it. `modified`
    // is the revision that wrote the pair. If that is not positive, the input did not record it,
    // and only the value is compared.
    let modified = pair.modified;
    let is_unrecorded = modified <= 0;
    if last_change == Change::Put(pair.value) && (is_unrecorded || modified == changed_at) {
        return None;
    }
    // A pair that is newer than the last recorded change may have been written in a gap. No gap
    // excuses an older pair, because the recorded change has replaced it.
    let may_be_newer = is_unrecorded || modified > changed_at;
    if may_be_newer && record.may_lack_change(event.key, changed_at, revision) {
        return None;
    }
    Some(match last_change {
        Change::Delete => format!(
            "the event of {name} at {revision} has a previous value, but the key was deleted at {changed_at}"
        ),
        Change::Put(_) => format!(
            "the event of {name} at {revision} has a previous value of revision {modified}, but the last was of {changed_at}"
        ),
    })
}

/// The event of a put says "created" exactly if the key did not exist before it. It is not checked
/// if the flag was not recorded, or if no earlier change of the key is: the key may have existed
/// before the history began.
fn created(event: &WatchEvent, record: &Record<'_>) -> Option<String> {
    let Change::Put(_) = event.change else { return None };
    let says_created = event.created?;
    let (changed_at, last_change) = record.change_before(event)?;
    let revision = event.revision;
    let was_absent = last_change == Change::Delete;
    // A change in a gap may have created or deleted the key.
    if says_created == was_absent || record.may_lack_change(event.key, changed_at, revision) {
        return None;
    }
    let name = record.key_name(event.key);
    Some(match last_change {
        Change::Put(_) => format!(
            "the event of {name} at {revision} says created, but it was there since {changed_at}"
        ),
        Change::Delete => format!(
            "the event of {name} at {revision} does not say created, but it was deleted at {changed_at}"
        ),
    })
}
