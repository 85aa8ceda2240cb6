//! What each model answers, and the brute force that tries every order. Both work on JSON, and
//! share no code and no type with the checker, except for the names of the models.

use std::collections::HashSet;

use serde_json::{Value as Json, json};
use synod_check::history::ModelKind;

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Ending {
    Answered,
    Failed,
    TimedOut,
}

#[derive(Clone, Debug)]
pub(super) struct Op {
    pub(super) process: usize,
    pub(super) start: i64,
    pub(super) end: i64,
    pub(super) ending: Ending,
    pub(super) f: &'static str,
    pub(super) key: &'static str,
    /// For etcd the request, and for a transaction its accesses.
    pub(super) argument: Json,
    /// For a transaction, the result of each access. An update without a result has null.
    pub(super) reply: Json,
}

impl Op {
    pub(super) fn is_answered(&self) -> bool {
        self.ending == Ending::Answered
    }
}

pub(super) fn list(json: &Json) -> Vec<Json> {
    json.as_array().cloned().unwrap_or_default()
}

pub(super) fn int(json: &Json) -> i64 {
    json.as_i64().unwrap_or(0)
}

fn sorted(mut elements: Vec<Json>) -> Vec<Json> {
    elements.sort_by(|one, other| one.as_f64().partial_cmp(&other.as_f64()).expect("no NaN"));
    elements
}

/// Every reply that an operation can get in `state`, with the state after it. The state is an object
/// with the content of each key, and a missing key is in its initial state.
pub(super) fn outcomes(model: ModelKind, state: &Json, op: &Op) -> Vec<(Json, Json)> {
    if model == ModelKind::Etcd {
        return etcd(state, &op.argument);
    }
    if op.f == "txn" {
        let mut after = state.clone();
        let mut results = Vec::new();
        for access in list(&op.argument) {
            let cell = &mut after[access[1].as_str().expect("a key")];
            results.push(if access[0] == "r" { cell.clone() } else { Json::Null });
            match access[0].as_str() {
                Some("w") => *cell = access[2].clone(),
                Some("append") => *cell = [list(cell), vec![access[2].clone()]].concat().into(),
                _ if model == ModelKind::ListAppend => {
                    *results.last_mut().unwrap() = list(cell).into()
                }
                _ => {}
            }
        }
        return vec![(results.into(), after)];
    }
    let with = |(reply, content)| {
        let mut after = state.clone();
        after[op.key] = content;
        (reply, after)
    };
    of_one_key(model, state[op.key].clone(), op).into_iter().map(with).collect()
}

fn of_one_key(model: ModelKind, now: Json, op: &Op) -> Vec<(Json, Json)> {
    use ModelKind::*;
    let argument = op.argument.clone();
    let nothing = Json::Null;
    let mut elements = list(&now);
    let text = |json: &Json| json.as_str().unwrap_or("").to_string();
    let version = int(&now[0]);
    let taken = |at: usize| {
        let mut rest = list(&now);
        let element = if at < rest.len() { rest.remove(at) } else { Json::Null };
        (element, rest.into())
    };
    vec![match (model, op.f) {
        (Register, "read") => (now.clone(), now),
        (Register, "cas") if now != argument[0] => (json!(false), now),
        (KeyValue, "cas") if text(&now) != text(&argument[0]) => (json!(false), now),
        (Register | KeyValue, "cas") => (json!(true), argument[1].clone()),
        (Register | KeyValue, "write") => (nothing, argument),
        (Register | KeyValue | Versioned, "delete") => (nothing.clone(), nothing),
        (KeyValue, "read") => (text(&now).into(), now),
        (KeyValue, "append") => (nothing, (text(&now) + &text(&argument)).into()),
        (Versioned, "read") => (json!([version, now[1]]), now),
        (Versioned, "cas") if now[1] != argument[0] => (json!(false), now),
        (Versioned, "cas") => (json!(version + 1), json!([version + 1, argument[1]])),
        (Versioned, "write") => (json!(version + 1), json!([version + 1, argument])),
        (Counter, "read") => (int(&now).into(), now),
        (Counter, "increment") => {
            (json!(int(&now) + int(&argument)), json!(int(&now) + int(&argument)))
        }
        (Set, "add" | "remove") => {
            let was_member = elements.contains(&argument);
            elements.retain(|member| *member != argument);
            elements.extend((op.f == "add").then_some(argument));
            (json!(was_member != (op.f == "add")), sorted(elements).into())
        }
        (Set | Queue | Bag | Stack | PriorityQueue, "read") => (elements.into(), now),
        (_, "enqueue") => {
            elements.push(argument);
            let is_sorted = matches!(model, Bag | PriorityQueue);
            (nothing, if is_sorted { sorted(elements) } else { elements }.into())
        }
        (Queue | PriorityQueue, "dequeue") => taken(0),
        (Stack, "dequeue") => taken(elements.len().saturating_sub(1)),
        (Bag, "dequeue") => return (0..elements.len().max(1)).map(taken).collect(),
        // The state is the last fencing token, and whether the mutex is held.
        (Mutex, "acquire") if now[1] == true => (json!(false), now),
        (Mutex, "acquire") => {
            // A token that nobody saw constrains no later one.
            let lowest = version + i64::from(op.is_answered());
            return (lowest..lowest + 20)
                .map(|token| (json!(token), json!([token, true])))
                .collect();
        }
        (Mutex, "release") if now[1] == true => (nothing, json!([version, false])),
        (Mutex, "release") => return Vec::new(),
        // The balances are unknown until the first read.
        (Bank, "read") if now.is_null() => (op.reply.clone(), op.reply.clone()),
        (Bank, "read") => (now.clone(), now),
        (Bank, "transfer") if now.is_null() => (nothing, now),
        (Bank, "transfer") => {
            let mut after = now;
            for (side, sign) in [("from", -1), ("to", 1)] {
                let balance = &mut after[text(&argument[side])];
                *balance = json!(int(balance) + sign * int(&argument["amount"]));
            }
            (nothing, after)
        }
        other => panic!("no definition of {other:?}"),
    }]
}

/// A new store, with these leases. `at` has the pairs at each revision, from revision 0.
pub(super) fn new_etcd(leases: &[i64]) -> Json {
    json!({"at": [{}, {}], "compacted": 0, "leases": leases})
}

pub(super) fn revision(state: &Json) -> i64 {
    state["at"].as_array().map_or(0, |at| at.len() as i64 - 1)
}

fn pairs_in(pairs: &Json, range: &Json) -> Vec<Json> {
    let first = range["key"].as_str();
    let end = range["end"].as_str();
    let is_inside = |key: Option<&str>| key == first || (first < key && key < end);
    let all = pairs.as_object().expect("pairs").values();
    all.filter(|pair| is_inside(pair["key"].as_str())).cloned().collect()
}

/// The store after its pairs have become `pairs`. Only a change creates a revision.
fn committed(mut state: Json, pairs: Json) -> Json {
    let at = state["at"].as_array_mut().expect("revisions");
    if at.last() != Some(&pairs) {
        at.push(pairs);
    }
    state
}

pub(super) fn without_lease(state: &Json, lease: &Json) -> Json {
    let mut after = state.clone();
    after["leases"].as_array_mut().expect("leases").retain(|id| id != lease);
    let mut pairs = state["at"][revision(state) as usize].clone();
    pairs.as_object_mut().expect("pairs").retain(|_, pair| pair["lease"] != *lease);
    committed(after, pairs)
}

fn etcd(state: &Json, request: &Json) -> Vec<(Json, Json)> {
    let now = revision(state);
    let (name, body) = request.as_object().and_then(|map| map.iter().next()).expect("a request");
    let has_lease = |id: &Json| list(&state["leases"]).contains(id);
    let refused = |error: &str| (json!({"error": error, "revision": now}), state.clone());
    let mut after = state.clone();
    let mut reply = json!({});
    match name.as_str() {
        "other" => {}
        "compact" if int(&body["revision"]) > now => return vec![refused("future")],
        "compact" if int(&body["revision"]) <= int(&state["compacted"]) => {
            return vec![refused("compacted")];
        }
        "compact" => after["compacted"] = body["revision"].clone(),
        "lease_grant" if has_lease(&body["id"]) => return vec![refused("lease")],
        "lease_grant" => {
            after["leases"] =
                sorted([list(&state["leases"]), vec![body["id"].clone()]].concat()).into()
        }
        "lease_revoke" if !has_lease(&body["id"]) => return vec![refused("lease")],
        "lease_revoke" => after = without_lease(state, &body["id"]),
        _ => {
            let mut pairs = state["at"][now as usize].clone();
            let holds = list(&body["compare"]).iter().all(|compare| holds(&pairs, compare));
            let steps = if name == "txn" {
                list(&body[if holds { "then" } else { "else" }])
            } else {
                vec![request.clone()]
            };
            let error = |step: &Json| match (int(&step["range"]["revision"]), &step["put"]["lease"])
            {
                (asked, _) if asked > now => Some("future"),
                (asked, _) if asked > 0 && asked < int(&state["compacted"]) => Some("compacted"),
                (_, lease) if int(lease) != 0 && !has_lease(lease) => Some("lease"),
                _ => None,
            };
            let refusals: Vec<_> = steps.iter().filter_map(error).map(refused).collect();
            if !refusals.is_empty() {
                return refusals;
            }
            let replies: Vec<Json> =
                steps.iter().map(|step| execute(state, &mut pairs, step)).collect();
            reply = if name == "txn" {
                json!({"succeeded": holds, "replies": replies})
            } else {
                replies[0][name].clone()
            };
            after = committed(after, pairs);
        }
    }
    reply["revision"] = revision(&after).into();
    vec![(reply, after)]
}

fn holds(pairs: &Json, compare: &Json) -> bool {
    let actual = &pairs[compare["key"].as_str().unwrap()][compare["target"].as_str().unwrap()];
    let order = match compare["target"].as_str() {
        Some("value") if actual.is_null() => return false,
        Some("value") => actual.to_string().cmp(&compare["to"].to_string()),
        _ => int(actual).cmp(&int(&compare["to"])),
    };
    compare["result"] == ["<", "=", ">"][(order as i8 + 1) as usize]
        || (compare["result"] == "!=" && order.is_ne())
}

/// Executes a read, a put or a deletion on the `pairs` of the next revision.
fn execute(state: &Json, pairs: &mut Json, step: &Json) -> Json {
    let next = revision(state) + 1;
    if let Some(range) = step.get("range") {
        let then = match int(&range["revision"]) {
            0 => &*pairs,
            revision => &state["at"][revision as usize],
        };
        let found = pairs_in(then, range);
        let limit =
            range["limit"].as_u64().map_or(found.len(), |limit| found.len().min(limit as usize));
        return json!({"range": {"count": found.len(), "pairs": found[..limit]}});
    }
    if let Some(put) = step.get("put") {
        let pair = &mut pairs[put["key"].as_str().unwrap()];
        let create = pair["create"].as_i64().unwrap_or(next);
        *pair = json!({"key": put["key"], "value": put["value"], "lease": int(&put["lease"]),
            "create": create, "mod": next, "version": int(&pair["version"]) + 1});
        return json!({"put": {}});
    }
    let deleted = pairs_in(pairs, &step["delete"]);
    pairs.as_object_mut().unwrap().retain(|_, pair| !deleted.contains(pair));
    json!({"delete": {"deleted": deleted.len()}})
}

/// The events that a watch must deliver up to the revision `last`.
pub(super) fn events(state: &Json, watch: &Json, last: i64) -> Vec<Json> {
    let mut events = Vec::new();
    for revision in int(&watch["revision"])..=last {
        for key in ["a", "b", "c"].into_iter().filter(|key| Some(*key) < watch["end"].as_str()) {
            let [before, after] = [revision - 1, revision].map(|at| &state["at"][at as usize][key]);
            let mut event =
                json!({"key": key, "revision": revision, "previous": before, "type": "delete"});
            if !after.is_null() {
                event["type"] = "put".into();
                event["value"] = after["value"].clone();
                event["created"] = before.is_null().into();
            }
            events.extend((before != after).then_some(event));
        }
    }
    events
}

/// Whether a recorded reply is the computed one, as far as it has fields. Null is no result.
fn agrees(model: ModelKind, op: &Op, computed: &Json) -> bool {
    fn covers(recorded: &Json, computed: &Json) -> bool {
        match (recorded, computed) {
            (Json::Object(fields), _) => {
                fields.iter().all(|(name, field)| covers(field, &computed[name]))
            }
            (Json::Array(one), Json::Array(other)) => {
                one.len() == other.len()
                    && one.iter().zip(other).all(|(one, other)| covers(one, other))
            }
            _ => recorded == computed,
        }
    }
    match (model, op.f) {
        (ModelKind::Set | ModelKind::Bag | ModelKind::PriorityQueue, "read") => {
            sorted(list(&op.reply)) == list(computed)
        }
        (_, "add" | "remove" | "increment") if op.reply.is_null() => true,
        _ => op.reply.get("error") == computed.get("error") && covers(&op.reply, computed),
    }
}

/// Whether some order of `ops` gives every reply, and ends in a state that `is_final` accepts. An
/// answered operation is before all that it `precedes`, by their indexes. One that timed out may be
/// left out, and a lease may expire at any point.
pub(super) fn has_order(
    model: ModelKind,
    ops: &[Op],
    precedes: &dyn Fn(usize, usize) -> bool,
    is_final: &dyn Fn(&Json) -> bool,
) -> bool {
    // A lease may have been granted before the history.
    let initial = if model == ModelKind::Etcd { new_etcd(&[1, 2]) } else { json!({}) };
    let mut pending = vec![(0u32, initial)];
    let mut seen = HashSet::new();
    while let Some((placed, state)) = pending.pop() {
        if !seen.insert((placed, state.to_string())) {
            continue;
        }
        let open =
            || (0..ops.len()).filter(|i| placed & 1 << i == 0 && ops[*i].ending != Ending::Failed);
        let required = || open().filter(|&i| ops[i].is_answered());
        if required().next().is_none() && is_final(&state) {
            return true;
        }
        pending.extend(list(&state["leases"]).iter().map(|id| (placed, without_lease(&state, id))));
        for i in open().filter(|&i| !required().any(|other| precedes(other, i))) {
            for (reply, after) in outcomes(model, &state, &ops[i]) {
                if !ops[i].is_answered() || agrees(model, &ops[i], &reply) {
                    pending.push((placed | 1 << i, after));
                }
                // The other tokens only rule out more.
                if model == ModelKind::Mutex && !ops[i].is_answered() {
                    break;
                }
            }
        }
    }
    false
}
