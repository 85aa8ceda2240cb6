//! Writes a generated history in each format that the checker reads.

use serde_json::{Value as Json, json};
use synod_check::history::ModelKind::{self, *};

use super::generate::{Case, accesses};
use super::spelling::Spelling;
use super::store::{Ending, Op, int, list};

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Format {
    Lines,
    Cases,
    Edn,
    Events,
    Log,
    Textbook,
    Robustness,
    Dbcop,
    DbcopText,
    Plume,
}

impl Format {
    /// The formats that can hold a history of this model. JSON lines can say the most, so they are
    /// listed more often.
    pub(super) fn all_for(model: ModelKind) -> Vec<Format> {
        use Format::*;
        let mut all = vec![Lines, Lines, Lines, Edn, Events, Log];
        match model {
            Etcd => return vec![Lines, Lines, Lines, Robustness],
            Register => all.extend([Cases, Textbook]),
            TxnRegister => all.extend([Dbcop, DbcopText, Plume]),
            _ => {}
        }
        all
    }

    pub(super) fn has_times(self) -> bool {
        !matches!(self, Format::Dbcop | Format::DbcopText | Format::Plume)
    }

    pub(super) fn has_timeouts(self) -> bool {
        self.has_times() && self != Format::Textbook
    }

    pub(super) fn has_failures(self) -> bool {
        !matches!(self, Format::Textbook | Format::Robustness | Format::Plume)
    }

    /// Removes from an operation what this format cannot say.
    pub(super) fn drop_unwritable(self, op: &mut Op) {
        fn drop_fields(json: &mut Json) {
            match json {
                Json::Array(items) => items.iter_mut().for_each(drop_fields),
                Json::Object(fields) => {
                    fields.retain(|name, _| name != "create" && name != "lease");
                    fields.values_mut().for_each(drop_fields);
                }
                _ => {}
            }
        }
        match (self, op.f) {
            (Format::Lines | Format::Cases, _) => {}
            (Format::Robustness, _) => drop_fields(&mut op.reply),
            // A result that equals the argument is an echo.
            (_, "increment") if op.reply == op.argument => op.reply = Json::Null,
            _ => {}
        }
    }
}

pub(super) fn write(case: &Case) -> String {
    let lines =
        |each: &dyn Fn(&Op) -> String| case.ops.iter().map(each).collect::<Vec<_>>().join("\n");
    let sessions = || (0..3).map(|process| case.ops.iter().filter(move |op| op.process == process));
    let spelling = &Spelling::of(case);
    let number = |key: &Json| i64::from(key == "y");
    match case.format {
        Format::Lines => lines(&|op| notes(spelling, case.format) + &line(case.model, op, spelling).to_string()) + &case.watch.as_ref().map(watch).unwrap_or_default(),
        Format::Cases => json!({"id": 1, "initial_value": null, "ops": Json::from_iter(case.ops.iter().map(|op| line(case.model, op, spelling)))}).to_string(),
        Format::Edn | Format::Events | Format::Log => events(case, spelling),
        Format::Textbook => lines(&|op| {
            let value = if op.f == "read" { &op.reply } else { &op.argument };
            format!("P{}: {}({},{value})[{},{}]", op.process, op.f, op.key, op.start, op.end)
        }),
        Format::Robustness => lines(&|op| robustness(op).to_string()),
        Format::Plume => lines(&|op| {
            let write = |access: &Json| format!("{}({},{},{},{})", access[0].as_str().unwrap(), number(&access[1]), int(&access[2]), op.process, op.start);
            accesses(op).iter().map(write).collect::<Vec<_>>().join("\n")
        }),
        Format::Dbcop => {
            let event = |access: &Json| json!({"write": access[0] == "w", "variable": number(&access[1]), "value": int(&access[2]), "success": true});
            let transaction = |op: &Op| json!({"events": Json::from_iter(accesses(op).iter().map(event)), "success": op.is_answered()});
            json!({"data": Json::from_iter(sessions().map(|session| Json::from_iter(session.map(transaction))))}).to_string()
        }
        Format::DbcopText => {
            let event = |access: &Json| format!("{}{}{} ", access[1].as_str().unwrap(), if access[0] == "w" { ":=" } else { "==" }, access[2]).replace("null", "?");
            let transaction = |op: &Op| format!("[{}]{}\n", String::from_iter(accesses(op).iter().map(event)), if op.is_answered() { "" } else { "!" });
            sessions().map(|session| String::from_iter(session.map(transaction))).collect::<Vec<_>>().join("---\n")
        }
    }
}

fn ending(op: &Op) -> &'static str {
    match op.ending {
        Ending::Answered => "ok",
        Ending::Failed => "fail",
        Ending::TimedOut => "info",
    }
}

/// The `value` of an operation's invocation, or else of its completion.
fn value(model: ModelKind, op: &Op, is_call: bool) -> Json {
    let reply = if is_call || !op.is_answered() { Json::Null } else { op.reply.clone() };
    match op.f {
        "txn" if !is_call => accesses(op).into(),
        "read" | "dequeue" | "acquire" => reply,
        "write" | "cas" if model == Versioned => json!([reply.as_i64(), op.argument]),
        _ => op.argument.clone(),
    }
}

fn line(model: ModelKind, op: &Op, spelling: &Spelling) -> Json {
    let mut line = json!({"process": spelling.client(op.process), "start": op.start, "end": op.end, "type": ending(op)});
    if model == Etcd {
        line["request"] = op.argument.clone();
        line["reply"] = op.reply.clone();
        return line;
    }
    line["f"] = op.f.into();
    line["value"] = value(model, op, false);
    if !matches!(op.f, "txn" | "transfer") {
        line["key"] = spelling.key(op.key).clone();
    }
    if op.is_answered() && !matches!(op.f, "txn" | "read" | "dequeue" | "acquire") {
        line["result"] = op.reply.clone();
    }
    line
}

fn watch([request, events, progress]: &[Json; 3]) -> String {
    let mut responses = vec![json!({"events": events})];
    responses
        .extend(progress.as_i64().map(|revision| json!({"progress": true, "revision": revision})));
    format!("\n{}", json!({"watch": request, "responses": responses}))
}

/// `suffix` follows each whole number.
fn edn(json: &Json, suffix: &str) -> String {
    let edn = |json| edn(json, suffix);
    match json {
        Json::Null => "nil".into(),
        Json::Array(items) => format!("[{}]", items.iter().map(edn).collect::<Vec<_>>().join(" ")),
        Json::Object(fields) => format!(
            "{{{}}}",
            String::from_iter(
                fields.iter().map(|(name, field)| format!(":{name} {} ", edn(field)))
            )
        ),
        Json::String(text) if ["r", "w", "append"].contains(&&text[..]) => format!(":{text}"),
        Json::Number(number) if !number.is_f64() => format!("{number}{suffix}"),
        _ => json.to_string(),
    }
}

/// A note and an event of the nemesis, if the spelling has those.
fn notes(spelling: &Spelling, format: Format) -> String {
    let notes = match format {
        _ if !spelling.has_notes => "",
        Format::Log => "INFO  jepsen.core - loading\n:nemesis\t:info\t:add\t#\"\\d\"\n",
        Format::Edn => {
            "{:type :info :stage 1}\n{:process :nemesis :type :info :f :add :value ##NaN}\n"
        }
        _ => {
            "{\"stage\":1}\n{\"process\":\"nemesis\",\"type\":\"info\",\"f\":\"kill\",\"value\":NaN}\n"
        }
    };
    notes.into()
}

/// The `value` of an event. The completion of an update has its result, if there is one.
fn event_value(case: &Case, op: &Op, is_call: bool, spelling: &Spelling) -> Json {
    let has_result = matches!(op.f, "add" | "remove" | "increment") && !op.reply.is_null()
        || op.f == "cas" && op.reply == false;
    let value = match has_result && !is_call && op.is_answered() {
        true => op.reply.clone(),
        false => value(case.model, op, is_call),
    };
    match value {
        _ if !spelling.has_keys_in_values => value,
        Json::Array(pair) if op.f == "cas" && spelling.has_flat_cas => {
            json!([spelling.key(op.key), pair[0], pair[1]])
        }
        _ => json!([spelling.key(op.key), value]),
    }
}

fn events(case: &Case, spelling: &Spelling) -> String {
    let mut events = Vec::new();
    for op in &case.ops {
        for (time, kind) in [(op.start, "invoke"), (op.end, ending(op))] {
            let is_call = time == op.start;
            let value = event_value(case, op, is_call, spelling);
            let (process, f) = (spelling.client(op.process), op.f);
            let key = if spelling.has_keys_in_values { &Json::Null } else { spelling.key(op.key) };
            let spelt = edn(&value, if is_call { "" } else { spelling.number_suffix });
            let event = match case.format {
                Format::Log => {
                    format!("{}\t:{kind}\t:{f}\t{spelt}", edn(process, "").trim_matches('"'))
                }
                Format::Edn => {
                    let (process, key) = (edn(process, ""), edn(key, ""));
                    format!(
                        "{{:process {process} :type :{kind} :f :{f} :key {key} :value {spelt}}}"
                    )
                }
                _ => json!({"process": process, "type": kind, "f": f, "key": key, "value": value})
                    .to_string(),
            };
            events.push((time, format!("{}{event}\n", notes(spelling, case.format))));
        }
    }
    events.sort();
    events.into_iter().map(|(_, event)| event).collect()
}

/// An operation as etcd's robustness tests report it. They write only in transactions.
fn robustness(op: &Op) -> Json {
    let text = |value: &Json| json!({"Value": value.to_string()});
    let range = |range: &Json| json!({"Start": range["key"], "End": range["end"], "Revision": range["revision"], "Limit": range["limit"]});
    let steps = |steps: &Json| {
        Json::from_iter(list(steps).iter().map(|step| {
        let (name, body) = step.as_object().and_then(|map| map.iter().next()).expect("a step");
        let put = json!({"Key": body["key"], "Value": text(&body["value"]), "LeaseID": body["lease"]});
        json!({"Type": format!("{name}-operation"), "Range": range(body), "Put": put, "Delete": {"Key": body["key"]}})
    }))
    };
    let result = |body: &Json| {
        let pair = |pair: &Json| json!({"Key": pair["key"], "Value": text(&pair["value"]), "ModRevision": pair["mod"], "Version": pair["version"]});
        json!({"KVs": Json::from_iter(list(&body["pairs"]).iter().map(pair)), "Count": body["count"], "Deleted": body["deleted"]})
    };
    let (name, body) =
        op.argument.as_object().and_then(|map| map.iter().next()).expect("a request");
    let mut output = json!({"Revision": op.reply["revision"], "Range": result(&op.reply), "Txn": {"Results": [result(&op.reply)]}});
    let input = match name.as_str() {
        "range" => json!({"Type": "range", "Range": range(body)}),
        "compact" => json!({"Type": "compact", "Compact": {"Revision": body["revision"]}}),
        "lease_grant" => json!({"Type": "leaseGrant", "LeaseGrant": {"LeaseID": body["id"]}}),
        "lease_revoke" => json!({"Type": "leaseRevoke", "LeaseRevoke": {"LeaseID": body["id"]}}),
        "txn" => {
            let results = list(&op.reply["replies"])
                .into_iter()
                .map(|reply| result(reply.get("range").unwrap_or(&reply["delete"])));
            output["Txn"] = json!({"Failure": op.reply["succeeded"] == false, "Results": Json::from_iter(results)});
            let condition = json!({"Key": body["compare"][0]["key"], "ExpectedRevision": body["compare"][0]["to"]});
            json!({"Type": "txn", "Txn": {"Conditions": [condition], "OperationsOnSuccess": steps(&body["then"]), "OperationsOnFailure": steps(&body["else"])}})
        }
        _ => json!({"Type": "txn", "Txn": {"OperationsOnSuccess": steps(&json!([op.argument]))}}),
    };
    output["Error"] = match op.reply["error"].as_str() {
        _ if !op.is_answered() => "context deadline exceeded",
        Some("compacted") => "required revision has been compacted",
        Some("future") => "required revision is a future revision",
        Some(_) => "requested lease not found",
        None => "",
    }
    .into();
    json!({"ClientId": op.process, "Call": op.start, "Return": op.end, "Input": input, "Output": output})
}
