//! Every pair of model and level gets the verdict of its definition, on random small histories.
//!
//! `generate` lets a store answer some calls, and may spoil a reply. `files` writes the history in
//! one of the formats and in a random `spelling`, and the checker reads and judges that text. The
//! right verdict comes from the generated operations, by a brute force that shares no code with the
//! checker: `store` for the levels with one order, `brute` for the causal levels, and the
//! verifier's `isolation` for the weaker levels of transactions. Where a level has no definition,
//! the verdict must be unknown or implied.
//!
//! `SYNOD_HISTORIES` sets the number of histories for each model.

mod files;
mod generate;
mod spelling;
mod store;

use crate::referees::brute;
use serde_json::{Value as Json, json};
use synod_check::Wanted;
use synod_check::budget::Budget;
use synod_check::builder::Builder;
use synod_check::formats::Reader;
use synod_check::history::{
    self, Access, AccessKind, Call, Datum, History, ModelKind, Outcome, Reply,
};
use synod_check::verdict::{Property, Report, Verdict};

use self::files::Format;
use self::generate::{Case, accesses};
use self::store::{Ending, Op, events, has_order, int, list, revision};
use crate::planted::verifier::isolation;

/// For each of the 14 models. Debug builds are slow, and take a sample.
const HISTORIES: u64 = if cfg!(debug_assertions) { 400 } else { 4_000 };

/// Whether some order explains the replies of a case, and its watch if `is_watched`.
fn is_ordered(case: &Case, level: Property, is_watched: bool) -> bool {
    // A compaction takes effect first, and gets its header afterwards.
    let mut ops = Vec::new();
    for op in &case.ops {
        if op.argument.get("compact").is_some()
            && op.is_answered()
            && op.reply.get("error").is_none()
        {
            ops.push(Op { reply: json!({}), ..op.clone() });
            ops.push(Op { argument: json!({"other": {}}), ..op.clone() });
        } else {
            ops.push(op.clone());
        }
    }
    let precedes = |one: usize, other: usize| match level {
        Property::Linearizable => {
            ops[one].end < ops[other].start || (ops[one].start == ops[other].start && one < other)
        }
        Property::Sequential => ops[one].process == ops[other].process && one < other,
        _ => false,
    };
    let is_slice = |state: &Json| {
        let Some([request, delivered, progress]) = case.watch.as_ref().filter(|_| is_watched)
        else {
            return true;
        };
        let mut delivered = list(delivered);
        let last_event = delivered.last().map_or(0, |event| int(&event["revision"]));
        let last = progress.as_i64().unwrap_or(last_event);
        let is_ascending = delivered.is_sorted_by_key(|event| int(&event["revision"]));
        delivered.sort_by_key(|event| (int(&event["revision"]), event["key"].to_string()));
        is_ascending && last <= revision(state) && delivered == events(state, request, last)
    };
    has_order(case.model, &ops, &precedes, &is_slice)
}

/// The value that an operation saw and the value that it wrote, if it is one of a register. Where
/// replies number the writes, the number is a part of the value.
fn as_register(case: &Case, op: &Op) -> Option<(String, Option<Json>, Option<Json>)> {
    let is_empty = |value: &Json| case.model == ModelKind::KeyValue && value == "";
    let plain = |value: &Json| Some(if is_empty(value) { Json::Null } else { value.clone() });
    let numbered = |number: i64, value: &Json| {
        Some(if number == 0 && value.is_null() {
            Json::Null
        } else {
            json!(format!("{number} {value}"))
        })
    };
    let version = int(&op.reply);
    let (read, written) = match (case.model, op.f) {
        (ModelKind::Etcd | ModelKind::Versioned, _) if !op.is_answered() => return None,
        (ModelKind::Etcd, _) => {
            let (put, range, pair) =
                (&op.argument["put"], &op.argument["range"], &op.reply["pairs"][0]);
            let is_get =
                range.is_object() && range["end"].is_null() && int(&range["revision"]) == 0;
            return match (put.is_object(), op.reply.get("error")) {
                (true, None) if op.reply.get("revision").is_some() => Some((
                    put["key"].to_string(),
                    None,
                    numbered(int(&op.reply["revision"]), &put["value"]),
                )),
                (false, None)
                    if is_get
                        && (pair.is_object()
                            || case.ops.iter().all(|op| op.argument.get("delete").is_none())) =>
                {
                    Some((
                        range["key"].to_string(),
                        numbered(int(&pair["mod"]), &pair["value"]),
                        None,
                    ))
                }
                _ => None,
            };
        }
        (ModelKind::Versioned, "read") => (numbered(int(&op.reply[0]), &op.reply[1]), None),
        (ModelKind::Versioned, "write") => (None, numbered(version, &op.argument)),
        (ModelKind::Versioned, "cas") if version > 0 => {
            (numbered(version - 1, &op.argument[0]), numbered(version, &op.argument[1]))
        }
        (ModelKind::Register | ModelKind::KeyValue, "read") => (plain(&op.reply), None),
        (ModelKind::Register | ModelKind::KeyValue, "write" | "delete") => {
            (None, plain(&op.argument))
        }
        (ModelKind::Register | ModelKind::KeyValue, "cas")
            if op.reply == false && op.is_answered() =>
        {
            (None, None)
        }
        (ModelKind::Register | ModelKind::KeyValue, "cas") => {
            (plain(&op.argument[0]), plain(&op.argument[1]))
        }
        _ => return None,
    };
    Some((op.key.to_string(), read, written))
}

/// The case as a history of plain registers or of transactions, for `brute` and `isolation`.
fn plain_history(case: &Case) -> Option<History> {
    let mut builder = Builder::new("case", "none", case.model);
    for op in case.ops.iter().filter(|op| op.ending != Ending::Failed) {
        let value = |builder: &mut Builder, json: &Json| {
            builder.value(if json.is_null() { Datum::Nil } else { Datum::text(json.to_string()) })
        };
        let (key, call, reply) = if op.f == "txn" {
            let mut steps = Vec::new();
            for access in accesses(op) {
                let kind = match (access[0].as_str(), &access[2]) {
                    (Some("w"), written) => AccessKind::Write(value(&mut builder, written)),
                    (Some("append"), element) => AccessKind::Append(value(&mut builder, element)),
                    _ if !op.is_answered() => AccessKind::Read(None),
                    (_, Json::Array(all)) => AccessKind::ReadList(Some(
                        all.iter().map(|one| value(&mut builder, one)).collect(),
                    )),
                    (_, read) => AccessKind::Read(Some(value(&mut builder, read))),
                };
                steps.push(Access { key: builder.key(Datum::text(access[1].to_string())), kind });
            }
            (String::new(), Call::Txn(steps[..].into()), Reply::Txn(steps.into()))
        } else {
            let (key, read, written) = as_register(case, op)?;
            match [read, written].map(|json| json.map(|json| value(&mut builder, &json))) {
                [Some(expected), Some(new)] => (key, Call::Cas { expected, new }, Reply::Done),
                [Some(read), None] => (key, Call::Read, Reply::Value(read)),
                [None, Some(written)] => (key, Call::Write(written), Reply::Done),
                // A comparison that failed has no part in the levels below sequential consistency.
                [None, None] => continue,
            }
        };
        let (process, key) =
            (builder.process(Datum::Int(op.process as i64)), builder.key(Datum::text(key)));
        let outcome = if op.is_answered() { Outcome::Ok(reply) } else { Outcome::Unknown };
        builder.push(history::Operation {
            process,
            key,
            call,
            outcome,
            invoked: op.start,
            completed: op.end,
            id: 0,
            line: 0,
        });
    }
    Some(builder.finish())
}

/// Whether each read of a register shows which write it saw, as the causal levels require.
fn has_unique_sources(history: &History) -> bool {
    history.operations.iter().all(|op| {
        let seen =
            if let Call::Cas { expected, .. } = op.call { Some(expected) } else { op.value_read() };
        let writers = history
            .operations
            .iter()
            .filter(|other| other.key == op.key && other.value_written() == seen);
        let is_read = |value| {
            history.operations.iter().any(|other| {
                other.value_read() == Some(value)
                    || matches!(other.call, Call::Cas { expected, .. } if expected == value)
            })
        };
        let matters = op.is_ok() || op.value_written().is_some_and(is_read);
        !matters
            || seen.is_none()
            || writers.count() + usize::from(seen == Some(history.initial)) <= 1
    })
}

/// Whether the final reads of the sets or counters have converged.
fn converges(case: &Case) -> bool {
    ["x", "y"].into_iter().all(|key| {
        let ops: Vec<&Op> = case.ops.iter().filter(|op| op.key == key).collect();
        let updates = || ops.iter().filter(|op| op.f != "read" && op.ending != Ending::Failed);
        let reads = || ops.iter().filter(|op| op.f == "read" && op.is_answered());
        let is_final = |read: &&&Op| {
            updates().all(|update| {
                read.start > if update.is_answered() { update.end } else { update.start }
            }) && !ops.iter().any(|later| later.process == read.process && later.start > read.start)
        };
        if case.model == ModelKind::Counter {
            let mut sums = vec![0];
            for update in updates() {
                let with = sums.iter().map(|sum| sum + int(&update.argument)).collect();
                sums = if update.is_answered() { with } else { [sums, with].concat() };
            }
            return reads().filter(is_final).all(|read| sums.contains(&int(&read.reply)));
        }
        let times_in = |read: &Op, element: &Json| {
            list(&read.reply).iter().filter(|one| *one == element).count()
        };
        let of = |f: &'static str, element: Json| {
            updates().filter(move |op| op.f == f && op.argument == element)
        };
        let is_sound = |read: &&Op| {
            list(&read.reply)
                .into_iter()
                .all(|one| times_in(read, &one) == 1 && of("add", one).next().is_some())
        };
        let is_complete = |read: &&Op| {
            updates().filter(|add| add.f == "add").all(|add| {
                let element = &add.argument;
                if of("remove", element.clone()).next().is_some() {
                    let is_pending =
                        updates().any(|op| op.argument == *element && !op.is_answered());
                    return is_pending
                        || reads()
                            .filter(is_final)
                            .all(|other| times_in(other, element) == times_in(read, element));
                }
                let is_known = add.is_answered()
                    || reads().any(|other| other.end < read.start && times_in(other, element) > 0);
                !is_known || times_in(read, element) > 0
            })
        };
        reads().all(is_sound) && reads().filter(is_final).all(is_complete)
    })
}

/// The verdicts on a level that are not wrong. Unknown never is.
fn allowed(case: &Case, level: Property, sequential: bool, plain: Option<&History>) -> Vec<bool> {
    use ModelKind::*;
    let is_numbered = matches!(case.model, Versioned | Etcd);
    let defined = match (level, case.model, plain) {
        (Property::Sequential, ..) => sequential,
        (Property::Linearizable | Property::Serializable, ..) => is_ordered(case, level, false),
        (Property::RepeatableRead, ..) => is_ordered(case, Property::Serializable, false),
        (_, ListAppend | TxnRegister, Some(history)) => {
            isolation::holds(history, level).expect("it is small")
        }
        (Property::Eventual, Set | Counter, _) => converges(case),
        // `brute` takes a write of unknown outcome for the source of every read of its value.
        (Property::Eventual, ..) if is_ordered(case, Property::Linearizable, false) => true,
        (_, Register | KeyValue | Versioned | Etcd, Some(history))
            if level == Property::Eventual || has_unique_sources(history) =>
        {
            brute::holds(history, level).expect("it is small")
        }
        // Their writes of unknown outcome and their deletions have no number to go by.
        _ if is_numbered && (!sequential || level == Property::Eventual) => {
            return vec![false, true];
        }
        (Property::Eventual, ..) => false,
        (_, Bank, _) if !sequential && Property::Serializable.implies(level) => {
            is_ordered(case, Property::Serializable, false)
        }
        _ => sequential,
    };
    vec![defined]
}

/// Strong session snapshot isolation is snapshot isolation of the transactions, if each also reads
/// and overwrites a key of its process. That needs all of them to be answered.
fn has_session_snapshots(case: &Case) -> Option<bool> {
    let mut ops = case.ops.clone();
    let mut earlier = vec![Json::Null; 3];
    for op in &mut ops {
        if !op.is_answered() {
            return None;
        }
        let key = format!("session {}", op.process);
        let read = std::mem::replace(&mut earlier[op.process], op.start.into());
        op.argument =
            [list(&op.argument), vec![json!(["r", key, null]), json!(["w", key, op.start])]]
                .concat()
                .into();
        op.reply = [list(&op.reply), vec![read, Json::Null]].concat().into();
    }
    let history = plain_history(&Case { ops, watch: None, ..*case })?;
    isolation::holds(&history, Property::SnapshotIsolation)
}

/// Checks one case, and returns its verdict on linearizability.
fn check(case: &Case, seed: u64) -> Option<bool> {
    let text = files::write(case);
    let context = format!("{:?}, seed {seed}, {:?}:\n{text}", case.model, case.format);
    let mut reader = Reader::default();
    // Without a declared model, transactions of one access each are read as plain registers.
    reader.options.model = Some(case.model).filter(|&model| model != ModelKind::TxnRegister);
    let starts_with_zero = matches!(case.format, Format::Dbcop | Format::Plume);
    reader.options.initial = Some(if starts_with_zero { Datum::Int(0) } else { Datum::Nil });
    let recording = reader
        .read_all(text.as_bytes(), "case")
        .unwrap_or_else(|error| panic!("{error}: {context}"))
        .remove(0);
    let wanted = Wanted::AllAnd(Property::StrongSessionSnapshotIsolation);
    let report = synod_check::check(&recording, wanted, &Budget::default());
    let found = |report: &Report, level| report.finding(level)?.verdict.decided();
    let linearizable = found(&report, Property::Linearizable);
    if case.begins_late {
        assert_ne!(linearizable, Some(false), "{:?}: {context}", report);
        return linearizable;
    }

    let sequential = is_ordered(case, Property::Sequential, false);
    let plain = plain_history(case);
    let has_transactions = history::is_transactional(case.model);
    for &level in if has_transactions { &Property::TRANSACTIONS[..] } else { &Property::OPERATIONS }
    {
        let finding = report.finding(level).expect("every level has a finding");
        let Some(verdict) = finding.verdict.decided() else { continue };
        let is_right = allowed(case, level, sequential, plain.as_ref()).contains(&verdict);
        // Without times, linearizability is refuted by the order of the sessions, or by final
        // reads that differ: such a run is taken to have ended idle.
        let is_refuted = !sequential || finding.algorithm == "implied by eventual";
        let is_untimed = level == Property::Linearizable && !case.format.has_times();
        assert!(is_right || (is_untimed && is_refuted && !verdict), "{finding:?}: {context}");
        assert!(!finding.algorithm.contains("not confirmed"), "{finding:?}: {context}");
        if let Verdict::Violated(evidence) = &finding.verdict {
            // Reads of a, b and a again contradict either order of the two writes.
            let has_two_cases = evidence.reason.contains("reads a value again");
            let (cycle, reasons) = evidence.cycle_and_reasons();
            assert!(
                !cycle.is_empty() || reasons.is_empty() || has_two_cases,
                "no cycle comes first in {finding:?}: {context}"
            );
        }
    }
    if matches!(case.model, ModelKind::ListAppend | ModelKind::TxnRegister) {
        let guarantee = Property::StrongSessionSnapshotIsolation;
        if let Some(verdict) = report.decided(guarantee) {
            assert_ne!(has_session_snapshots(case), Some(!verdict), "{guarantee:?}: {context}");
        }
    }
    if case.watch.is_some() && linearizable == Some(true) {
        let verdicts: Vec<_> =
            report.watch.iter().map(|finding| finding.verdict.decided()).collect();
        let is_slice = is_ordered(case, Property::Linearizable, true);
        let is_right = if is_slice {
            !verdicts.contains(&Some(false))
        } else {
            verdicts.iter().any(|verdict| *verdict != Some(true))
        };
        assert!(is_right, "{:?}: {context}", report.watch);
    }
    if case.format.has_times() { linearizable } else { found(&report, Property::Sequential) }
}

/// Besides being right, the checker must decide nearly all histories, and in both ways.
fn sweep(model: ModelKind) {
    let histories = std::env::var("SYNOD_HISTORIES")
        .map_or(HISTORIES, |count| count.parse().expect("a number"));
    let formats = Format::all_for(model);
    let mut verdicts = Vec::new();
    let mut wrong = 0;
    for seed in 0..histories {
        let case = generate::case(model, formats[seed as usize % formats.len()], seed);
        if case.ops.iter().any(Op::is_answered) {
            // Several wrong verdicts show their kind better than one.
            match std::panic::catch_unwind(|| check(&case, seed)) {
                Ok(verdict) => verdicts.push(verdict),
                Err(_) => wrong += 1,
            }
            assert!(wrong < 10, "more verdicts may be wrong");
        }
    }
    let [holding, violated, unknown] = [Some(true), Some(false), None]
        .map(|wanted| verdicts.iter().filter(|&&verdict| verdict == wanted).count());
    println!("{}: {holding} hold, {violated} are violated, {unknown} are unknown", model.name());
    assert_eq!(wrong, 0, "wrong verdicts");
    assert!(holding.min(violated) * 20 > verdicts.len() && unknown * 50 < verdicts.len());
}

/// If nothing is declared, each syntax of a history gives the same model and the same verdicts.
#[test]
fn the_syntax_changes_nothing_that_is_inferred() {
    for (model, _) in ModelKind::ALL {
        // Only our lines can hold etcd's requests, and they show versions only if that is declared.
        if matches!(model, ModelKind::Etcd | ModelKind::Versioned) {
            continue;
        }
        for seed in 0..100 {
            let mut case = generate::case(model, Format::Log, seed);
            // Reads alone suggest a register, whose initial value depends on whether it has a key.
            if case.ops.iter().all(|op| op.f == "read") {
                continue;
            }
            let results = [Format::Log, Format::Edn, Format::Events, Format::Lines].map(|format| {
                case.format = format;
                crate::workloads::syntaxes::inferred(&files::write(&case))
            });
            assert!(results.iter().all(|one| *one == results[0]), "{results:?}: {:?}", case.ops);
        }
    }
}

macro_rules! sweeps {
    ($($name:ident: $model:ident,)+) => {
        $(#[test]
        fn $name() {
            sweep(ModelKind::$model);
        })+

        const _: () = assert!([$(ModelKind::$model),+].len() == ModelKind::ALL.len());
    };
}

sweeps! {
    register: Register, versioned_register: Versioned, kv: KeyValue, etcd: Etcd, set: Set,
    counter: Counter, queue: Queue, unordered_queue: Bag, stack: Stack, mutex: Mutex, bank: Bank,
    priority_queue: PriorityQueue, list_append: ListAppend, txn_register: TxnRegister,
}
