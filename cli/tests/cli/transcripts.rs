//! Recorded sessions of 700 requests each (`tests/data/etcd`), with the responses of a real etcd,
//! HashKV included: ours are the same.

use std::path::Path;

use serde_json::{Value, json};

use crate::common::{CallError, Client, Cluster, number};

/// Every response equals the recorded one.
#[test]
fn every_recorded_answer_is_ours() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/data/etcd/transcripts");
    let mut replayed = 0;
    for entry in std::fs::read_dir(&folder).expect("the transcripts").flatten() {
        let cluster = Cluster::start(1, &[]);
        let mut client = cluster.members[0].client();
        let text = std::fs::read_to_string(entry.path()).expect("a transcript");
        for line in text.lines() {
            let step: Value = serde_json::from_str(line).expect("JSON");
            replay(&step, &mut client, cluster.members[0].client);
            replayed += 1;
        }
    }
    assert_eq!(
        replayed,
        4 * (700 + 1 + 3),
        "each transcript has 700 requests, a watch and three hashes"
    );
}

fn replay(step: &Value, client: &mut Client, port: u16) {
    if step["i"] == "hashkv" {
        let hashed = client
            .call("/v3/maintenance/hashkv", &json!({ "revision": step["rev"] }))
            .expect("a hash");
        assert_eq!(hashed["hash"], step["hash"], "{step}");
        assert_eq!(number(&hashed["compact_revision"]), step["compact_revision"], "{step}");
        return;
    }
    if step["path"] == "/v3/watch" {
        assert_eq!(watched(step, port), step["events"], "{step}");
        return;
    }
    let (path, request) = (step["path"].as_str().expect("a path"), &step["req"]);
    let ours = match client.call(path, request) {
        Ok(reply) => comparable(path, request, reply),
        Err(CallError::Refused(reply)) => error(&reply),
        Err(CallError::Lost(why)) => panic!("{path}: {why}"),
    };
    let recorded = match step["status"].as_u64() {
        Some(200) => comparable(path, request, step["resp"].clone()),
        _ => error(&step["resp"]),
    };
    assert_eq!(ours, recorded, "{path} {request}");
}

/// All events from a revision to another.
fn watched(step: &Value, port: u16) -> Value {
    let mut watch = Client::at(port).watch(&json!({
        "key": "AA==", "range_end": "AA==", "start_revision": step["start_revision"], "prev_kv": true
    }));
    let last = step["until"].as_i64().expect("a revision");
    let mut events: Vec<Value> = Vec::new();
    while events.last().is_none_or(|event| number(&event["kv"]["mod_revision"]) < last) {
        let response: Value = serde_json::from_str(&watch.next_with("\"events\"")).expect("JSON");
        events.extend(response["result"]["events"].as_array().expect("events").iter().cloned());
    }
    Value::Array(events)
}

/// Of an error counts what clients decide by: the code and the sentence.
fn error(reply: &Value) -> Value {
    json!([reply["code"], reply["message"]])
}

/// A reply without what differs from run to run: ids, terms, what is left of a lease, and the order
/// of what is equal.
fn comparable(path: &str, request: &Value, mut reply: Value) -> Value {
    mask(&mut reply);
    match path {
        "/v3/kv/range" => sort_ties(request, &mut reply),
        "/v3/kv/txn" => sort_ties_in_txn(request, &mut reply),
        "/v3/lease/timetolive" if reply["TTL"].is_string() && reply["TTL"] != "-1" => {
            reply["TTL"] = json!("*")
        }
        "/v3/lease/leases" => sort(&mut reply["leases"], |lease| number(&lease["ID"]).to_string()),
        _ => {}
    }
    sort(&mut reply["keys"], Value::to_string);
    reply
}

fn mask(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            for (name, field) in fields {
                match name.as_str() {
                    "cluster_id" | "member_id" | "raft_term" => *field = json!("*"),
                    _ => mask(field),
                }
            }
        }
        Value::Array(members) => members.iter_mut().for_each(mask),
        _ => {}
    }
}

fn sort(list: &mut Value, key: impl Fn(&Value) -> String) {
    if let Value::Array(members) = list {
        members.sort_by_key(|member| key(member));
    }
}

/// etcd sorts by a field and leaves the order of equal ones open; with a limit, which of them are
/// there.
fn sort_ties(request: &Value, reply: &mut Value) {
    let fields = json!({ "VERSION": "version", "CREATE": "create_revision", "MOD": "mod_revision", "VALUE": "value" });
    let Some(field) = request["sort_target"].as_str().and_then(|target| fields[target].as_str())
    else {
        return;
    };
    let Value::Array(pairs) = &mut reply["kvs"] else { return };
    if request.get("limit").is_some() {
        reply["kvs"] = json!(pairs.len());
        return;
    }
    for equal in pairs.chunk_by_mut(|one, other| one[field] == other[field]) {
        equal.sort_by_key(|pair| pair["key"].to_string());
    }
}

fn sort_ties_in_txn(request: &Value, reply: &mut Value) {
    let branch = if reply["succeeded"] == true { "success" } else { "failure" };
    let operations = request[branch].as_array().cloned().unwrap_or_default();
    for (operation, response) in
        operations.iter().zip(reply["responses"].as_array_mut().into_iter().flatten())
    {
        if let Some(range) = operation.get("request_range") {
            sort_ties(range, &mut response["response_range"]);
        }
        if let Some(txn) = operation.get("request_txn") {
            sort_ties_in_txn(txn, &mut response["response_txn"]);
        }
    }
}
