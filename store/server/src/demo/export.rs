//! Turns the recorded calls of a demo into a history that the checker can judge.
//!
//! Three questions must be answered on the way, and a wrong answer would accuse a correct cluster:
//!
//! - **Which calls belong to one client?** Calls with the same session name do. A call without a
//!   session carries no token, so the store promises an order only among the calls at one member.
//!   Those count as one client, such as `m3-client`.
//! - **What did a key hold before the recording began?** The demo keeps its data between runs. A
//!   value that no recorded write explains counts as written at the beginning. If a key shows
//!   several such values, it is left out.
//! - **Which write has a read seen, if several wrote the same value?** `repeats` answers that.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::json;

use super::history::{Access, Call, CallId, History, Value, shown};
use super::lies::FORGED;
use super::repeats::numbered_values;

/// A history in the checker's JSON lines.
pub(super) struct Export {
    pub(super) text: String,
    /// The number of recorded calls in `text`.
    pub(super) calls: usize,
    /// Whether those calls include writes from before `synod demo forget`.
    pub(super) has_kept_writes: bool,
    /// The repeated values that have a number in `text`, such as `sold #2`.
    pub(super) numbered_values: BTreeSet<String>,
    /// The keys of those calls.
    pub(super) keys: Vec<Vec<u8>>,
    /// The keys whose calls cannot be checked.
    pub(super) left_out: Vec<String>,
}

/// Exports the history. With `has_one_order`, a revision means the same state at every member.
pub(super) fn export(history: &History, has_one_order: bool) -> Export {
    // A read without a result shows nothing.
    let is_evidence =
        |call: &&Call| call.completion.is_some() || matches!(call.access, Access::Write(_));
    let mut by_key: BTreeMap<&[u8], Vec<&Call>> = BTreeMap::new();
    for call in history.calls.iter().filter(is_evidence) {
        by_key.entry(&call.key).or_default().push(call);
    }

    let mut checked: Vec<&Call> = Vec::new();
    let mut initial_values: BTreeMap<&[u8], &String> = BTreeMap::new();
    let mut numbered: BTreeMap<CallId, String> = BTreeMap::new();
    let mut keys = Vec::new();
    let mut left_out = Vec::new();
    for (key, calls) in by_key {
        // Skip a key that has only the writes that `synod demo forget` has kept.
        if calls.iter().all(|call| call.began_at <= history.forgotten_at) {
            continue;
        }
        let earlier = earlier_values(history, &calls, has_one_order);
        if !history.is_checkable(key) || earlier.len() > 1 {
            left_out.push(shown(key));
            continue;
        }
        if let Some(Some(value)) = earlier.first() {
            initial_values.insert(key, value);
        }
        numbered.extend(numbered_values(
            history,
            &calls,
            initial_values.get(key).copied(),
            has_one_order,
        ));
        keys.push(key.to_vec());
        checked.extend(calls);
    }

    checked.sort_by_key(|call| call.began_at);
    let mut clients = Clients::default();
    let processes: Vec<String> = checked.iter().map(|call| clients.assign(call)).collect();
    let mut lines = prologue(&initial_values, &checked, &processes);
    let times = ConsecutiveTimes::of(&checked, lines.len());
    for (call, process) in checked.iter().zip(&processes) {
        let mut line = line(call, process, &times);
        if let Some(value) = numbered.get(&call.began_at) {
            line["value"] = value.as_str().into();
        }
        lines.push(line);
    }

    let header = json!({ "synod": "history", "version": 1, "model": "register", "initial": null });
    let text = [header].iter().chain(&lines).map(|line| format!("{line}\n")).collect();
    let has_kept_writes = checked.iter().any(|call| call.began_at <= history.forgotten_at);
    let numbered_values = numbered.into_values().collect();
    Export { text, calls: checked.len(), has_kept_writes, numbered_values, keys, left_out }
}

/// Operations that give keys their values from before the recording, one at each time from 0.
///
/// The checker has one initial value for all keys, so each value gets a write. Every writer of the
/// key then reads that value, which orders it before all recorded writes, as an initial value is.
fn prologue(
    initial_values: &BTreeMap<&[u8], &String>,
    calls: &[&Call],
    processes: &[String],
) -> Vec<serde_json::Value> {
    let mut writers: BTreeSet<(&[u8], &str)> = BTreeSet::new();
    for (call, process) in calls.iter().zip(processes) {
        if matches!(call.access, Access::Write(_)) && initial_values.contains_key(&call.key[..]) {
            writers.insert((&call.key, process));
        }
    }
    let writes = initial_values.keys().map(|key| ("write", *key, "earlier-client"));
    let reads = writers.into_iter().map(|(key, process)| ("read", key, process));
    let lines = writes.chain(reads).enumerate().map(|(time, (function, key, process))| {
        json!({
            "process": process, "f": function, "key": shown(key), "value": initial_values[key],
            "start": time, "end": time, "note": "the value before the recording",
        })
    });
    lines.collect()
}

/// Converts a call to the checker's format. `process` is the checker's word for a client, and the
/// type `info` marks an unknown outcome.
fn line(call: &Call, process: &str, times: &ConsecutiveTimes) -> serde_json::Value {
    let mut line = match &call.access {
        Access::Write(Some(value)) => json!({ "f": "write", "value": value }),
        Access::Write(None) => json!({ "f": "delete" }),
        Access::Read(level) => json!({
            "f": "read",
            "value": call.completion.as_ref().and_then(|completion| completion.value.as_ref()),
            "note": format!("{}, at {}", level.name(), call.server),
        }),
    };
    line["process"] = process.into();
    line["key"] = shown(&call.key).into();
    line["start"] = times.renumber(call.began_at).into();
    match &call.completion {
        Some(completion) => line["end"] = times.renumber(completion.at).into(),
        None => line["type"] = "info".into(),
    }
    line
}

/// The values that the reads of one key have returned, and that were there before the recording
/// began.
fn earlier_values<'a>(
    history: &History,
    calls: &[&'a Call],
    has_one_order: bool,
) -> BTreeSet<&'a Value> {
    let writes: Vec<&Call> =
        calls.iter().copied().filter(|call| matches!(call.access, Access::Write(_))).collect();
    // A write with an unknown outcome has an unknown revision, which may be the lowest.
    let first_revision = writes
        .iter()
        .map(|write| write.completion.as_ref().map_or(0, |completion| completion.revision))
        .min();

    let mut earlier = BTreeSet::new();
    for call in calls {
        let (Access::Read(_), Some(read)) = (&call.access, &call.completion) else { continue };
        // A lie must reach the checker as a value that nobody wrote.
        if read.value.as_deref() == Some(FORGED) {
            continue;
        }
        let could_explain = |write: &&Call| {
            history.may_have_seen(call, write) && write.access == Access::Write(read.value.clone())
        };
        // A user who repeats an experiment writes the same values again, so an equal value does not
        // prove that a recorded write was read. A lower revision proves that it was not.
        let is_older_than_all_writes = has_one_order
            && read.value.is_some()
            && first_revision.is_some_and(|first| read.revision < first);
        if is_older_than_all_writes || !writes.iter().any(could_explain) {
            earlier.insert(&read.value);
        }
    }
    earlier
}

/// Numbers the beginnings and ends of the exported calls again, so that refused calls leave no
/// gaps.
struct ConsecutiveTimes {
    /// The recorded times at which the exported calls began and ended, ascending.
    sorted: Vec<u64>,
    /// The number of time steps that the prologue uses. The first call begins at `offset + 1`.
    offset: usize,
}

impl ConsecutiveTimes {
    fn of(calls: &[&Call], offset: usize) -> ConsecutiveTimes {
        let mut sorted: Vec<u64> = calls.iter().map(|call| call.began_at).collect();
        sorted.extend(calls.iter().filter_map(|call| Some(call.completion.as_ref()?.at)));
        sorted.sort_unstable();
        ConsecutiveTimes { sorted, offset }
    }

    fn renumber(&self, time: u64) -> usize {
        self.offset + self.sorted.partition_point(|other| *other <= time)
    }
}

/// Gives each call to a client of the checker, which may have only one call in flight.
#[derive(Default)]
struct Clients {
    /// For each name, when each of the clients with that name ends its last call.
    busy_until: BTreeMap<String, Vec<u64>>,
}

impl Clients {
    /// Returns the name of a client that is idle when the call begins: `alice`, or for overlapping
    /// calls `alice-2`, `alice-3` and so on. Calls must come in the order in which they began.
    fn assign(&mut self, call: &Call) -> String {
        let name = call.session.clone().unwrap_or_else(|| format!("{}-client", call.server));
        let clients = self.busy_until.entry(name.clone()).or_default();
        let place = clients
            .iter()
            .position(|busy_until| *busy_until < call.began_at)
            .unwrap_or(clients.len());
        if place == clients.len() {
            clients.push(0);
        }
        // A call with an unknown outcome never ends, so its client stays busy.
        clients[place] = call.completion.as_ref().map_or(u64::MAX, |completion| completion.at);
        if place == 0 { name } else { format!("{name}-{}", place + 1) }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use prost::Message;
    use synod_api::{Method, etcdserverpb as pb, mvccpb};
    use synod_front::call::metadata::Metadata;
    use synod_front::outcome::Failure;

    use super::super::history::CALLS_MAX;
    use super::*;

    fn begin(
        history: &mut History,
        server: &str,
        method: Method,
        request: &impl Message,
    ) -> Option<u64> {
        history.begin(server, method, &Metadata::default(), &request.encode_to_vec().into())
    }

    fn begin_put(history: &mut History, value: &'static str) -> Option<u64> {
        let request = pb::PutRequest { key: "k".into(), value: value.into(), ..Default::default() };
        begin(history, "m1", Method::Put, &request)
    }

    fn put(history: &mut History, value: &'static str, revision: i64) {
        let id = begin_put(history, value).unwrap();
        let header = Some(pb::ResponseHeader { revision, ..Default::default() });
        history.end(id, Ok(&pb::PutResponse { header, prev_kv: None }.encode_to_vec().into()));
    }

    fn begin_get(history: &mut History) -> u64 {
        begin(
            history,
            "m3",
            Method::Range,
            &pb::RangeRequest { key: "k".into(), ..Default::default() },
        )
        .unwrap()
    }

    fn found(value: &'static str, mod_revision: i64) -> Bytes {
        let pair = mvccpb::KeyValue {
            key: "k".into(),
            value: value.into(),
            mod_revision,
            ..Default::default()
        };
        pb::RangeResponse { kvs: vec![pair], ..Default::default() }.encode_to_vec().into()
    }

    fn get(history: &mut History, value: &'static str, revision: i64) {
        let id = begin_get(history);
        history.end(id, Ok(&found(value, revision)));
    }

    /// Each exported call as `process f value`.
    fn calls(history: &History) -> Vec<String> {
        let describe = |line: &str| {
            let call: serde_json::Value = serde_json::from_str(line).unwrap();
            ["process", "f", "value"].map(|field| call[field].as_str().unwrap()).join(" ")
        };
        export(history, true).text.lines().skip(1).map(describe).collect()
    }

    /// A stale read of the last run's value is not taken for a read of this run's write of the same
    /// value.
    #[test]
    fn a_value_from_before_the_recording_gets_a_writer() {
        let mut history = History::default();
        put(&mut history, "sold", 8);
        get(&mut history, "sold", 5);
        assert_eq!(
            calls(&history),
            [
                "earlier-client write sold",
                "m1-client read sold",
                "m1-client write sold #2",
                "m3-client read sold"
            ]
        );
        get(&mut history, "free", 4);
        assert_eq!(
            export(&history, true).left_out,
            ["k"],
            "the order of two earlier values is unknown"
        );
    }

    #[test]
    fn a_repeated_value_is_numbered_by_its_revision() {
        let mut history = History::default();
        put(&mut history, "free", 2);
        put(&mut history, "free", 3);
        get(&mut history, "free", 2);
        get(&mut history, "free", 3);
        let values = ["write free", "write free #2", "read free", "read free #2"];
        assert!(calls(&history).iter().zip(values).all(|(call, value)| call.ends_with(value)));
        put(&mut history, "free #2", 4);
        assert_eq!(calls(&history)[1], "m1-client write free", "that name is the user's now");
    }

    /// If each member has its own revisions, only a sync point between two writes tells them apart.
    #[test]
    fn without_one_order_a_doubtful_value_keeps_its_name() {
        for has_sync_point in [false, true] {
            let mut history = History::default();
            put(&mut history, "free", 2);
            if has_sync_point {
                history.note_sync_point(history.now(), [("m3".to_owned(), 7)].into());
            }
            put(&mut history, "free", 3);
            get(&mut history, "free", 7);
            get(&mut history, "free", 8);
            let numbered = export(&history, false).text.matches("free #2").count();
            assert_eq!(numbered, if has_sync_point { 2 } else { 0 });
        }
    }

    #[test]
    fn a_lie_gets_no_writer() {
        let mut history = History::default();
        get(&mut history, FORGED, 1);
        assert_eq!(calls(&history), ["m3-client read forged"]);
    }

    /// A refused write is dropped. One that timed out stays in flight forever, so its client
    /// continues under another name.
    #[test]
    fn only_writes_that_may_have_happened_are_kept() {
        let mut history = History::default();
        for (value, failure) in [("a", Failure::NoLeader), ("b", Failure::LeaderChanged)] {
            let id = begin_put(&mut history, value).unwrap();
            history.end(id, Err(&failure.into()));
        }
        put(&mut history, "c", 2);
        assert_eq!(calls(&history), ["m1-client write b", "m1-client-2 write c"]);
        history.forget(false);
        put(&mut history, "d", 3);
        assert_eq!(calls(&history), ["m1-client write b", "m1-client-2 write d"]);
    }

    /// A member that was cut off before the calls were forgotten is still seen to be stale.
    #[test]
    fn the_last_write_of_a_key_is_not_forgotten() {
        let mut history = History::default();
        put(&mut history, "free", 2);
        put(&mut history, "sold", 3);
        history.forget(true);
        assert_eq!(export(&history, true).calls, 0);
        get(&mut history, "free", 2);
        assert_eq!(calls(&history)[2..], ["m1-client write sold", "m3-client read free"]);
        assert!(export(&history, true).has_kept_writes);
    }

    #[test]
    fn the_deletion_of_a_range_leaves_its_keys_out() {
        let mut history = History::default();
        put(&mut history, "a", 2);
        let delete = |key: &'static str, end: &'static str| pb::DeleteRangeRequest {
            key: key.into(),
            range_end: end.into(),
            prev_kv: false,
        };
        begin(&mut history, "m1", Method::DeleteRange, &delete("a", "k"));
        assert_eq!(export(&history, true).calls, 1);
        begin(&mut history, "m1", Method::DeleteRange, &delete("j", "\0"));
        assert_eq!(export(&history, true).left_out, ["k"]);
    }

    /// A read that is in flight when the history fills could return a write that is not recorded.
    #[test]
    fn a_full_history_takes_no_more_calls_or_reads() {
        let mut history = History::default();
        let read = begin_get(&mut history);
        for _ in 1..CALLS_MAX {
            put(&mut history, "a", 2);
        }
        assert_eq!(begin_put(&mut history, "b"), None);
        history.end(read, Ok(&found("b", 3)));
        assert!(history.is_full());
        assert_eq!(export(&history, true).calls, CALLS_MAX - 1);
        history.forget(true);
        assert!(begin_put(&mut history, "c").is_some());
    }

    #[test]
    fn long_and_binary_values_stay_short_and_distinct() {
        let long = |last: u8| shown(&[&[b'x'; 1 << 20][..], &[last]].concat());
        assert!(long(1).len() < 64 && long(1) != long(2));
        assert_eq!(shown(b"\x1b[2J\xff\xe5\xba\xa7"), "\\u{1b}[2J\\xff座");
    }
}
