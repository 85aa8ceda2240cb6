//! Invalid and unusual transactions.

use serde_json::{Value, json};
use synod_api::Method;

use super::bench::{
    Bench, Expect, INVALID, OUT_OF_RANGE, Row, answer, op_delete, op_put, op_range, op_txn, refused,
};
use crate::common::base64;
use crate::common::grpc;

const TXN: &str = "kv/txn";
const TOO_MANY: &str = "etcdserver: too many operations in txn request";
const DUPLICATE: &str = "etcdserver: duplicate key given in txn request";
const NO_KEY: &str = "etcdserver: key is not provided";

fn branch(success: Vec<Value>) -> Value {
    json!({ "success": success })
}

fn puts(prefix: &str, count: usize) -> Vec<Value> {
    (0..count).map(|i| op_put(&format!("{prefix}{i}"))).collect()
}

/// A success with this many responses.
fn done() -> Expect {
    Expect::Passes(|answer| answer["succeeded"] == true && answer["responses"].is_array())
}

/// 128 operations are accepted and 129 refused, in each of the three lists and in total with nested
/// transactions.
#[test]
fn sizes() {
    let mut bench = Bench::start(&[]);
    let compares = |count: usize| -> Vec<Value> {
        let compare =
            |i: usize| json!({ "key": base64(format!("c{i}")), "target": "VERSION", "version": 0 });
        (0..count).map(compare).collect()
    };
    let many = || refused(INVALID, TOO_MANY);
    bench.ask([
        ("128 puts", TXN, branch(puts("a", 128)), done()),
        ("129 puts", TXN, branch(puts("b", 129)), many()),
        ("129 reads", TXN, branch((0..129).map(|_| op_range("a0")).collect()), many()),
        (
            "129 in the branch not taken",
            TXN,
            json!({ "success": [op_put("x")], "failure": puts("f", 129) }),
            many(),
        ),
        (
            "128 in each list",
            TXN,
            json!({ "compare": compares(128), "success": puts("s", 128), "failure": puts("s", 128) }),
            done(),
        ),
        ("129 compares", TXN, json!({ "compare": compares(129), "success": [op_put("x")] }), many()),
        (
            "64 and then 64 in a nested one",
            TXN,
            branch([puts("o", 63), vec![op_txn(puts("i", 64), vec![])]].concat()),
            done(),
        ),
        (
            "64 and then 65 in a nested one",
            TXN,
            branch([puts("p", 63), vec![op_txn(puts("q", 65), vec![])]].concat()),
            many(),
        ),
    ]);
    let rows = ["b0", "x", "p0", "q0"];
    let nothing = rows.map(|key| -> Row {
        (
            "nothing of a refused one happened",
            "kv/range",
            json!({ "key": base64(key) }),
            answer(json!({})),
        )
    });
    bench.ask(nothing);
    bench.is_sound("the sizes");
}

/// A transaction whose only operation is a transaction, and so on.
fn nested(depth: usize) -> Vec<u8> {
    const SUCCESS: u32 = 2;
    const REQUEST_TXN: u32 = 4;
    // Lengths are known from the inside out, so the bytes are collected backwards.
    let mut message = Vec::new();
    for _ in 1..depth {
        for field in [REQUEST_TXN, SUCCESS] {
            message.extend(grpc::field_head(field, message.len()).iter().rev());
        }
    }
    message.reverse();
    message
}

/// Every depth from 1 to 1000 gets a response: success up to the limit of operations, and an error
/// beyond it.
#[test]
fn depths() {
    let mut bench = Bench::start(&[]);
    let too_many = (INVALID, TOO_MANY.to_owned());
    let messages: Vec<Vec<u8>> = (1..=1000).map(nested).collect();
    for (depth, status) in (1..).zip(grpc::call_all(bench.port(), Method::Txn, &messages)) {
        match depth {
            ..=128 => assert_eq!(status, (0, String::new()), "depth {depth}"),
            _ => assert_eq!(status, too_many, "depth {depth}"),
        }
    }
    // Far deeper than a recursive decoder's stack, within the size limit.
    assert_eq!(grpc::call(bench.port(), Method::Txn, nested(100_000)), too_many);
    bench.is_sound("the depths");
}

/// Two writes of one key in one branch are refused in any form; in exclusive branches they are
/// accepted.
#[test]
fn duplicates() {
    let mut bench = Bench::start(&[]);
    let duplicate = || refused(INVALID, DUPLICATE);
    bench.ask([
        ("two puts", TXN, branch(vec![op_put("a"), op_put("a")]), duplicate()),
        (
            "in the branch not taken",
            TXN,
            json!({ "failure": [op_put("a"), op_put("a")] }),
            duplicate(),
        ),
        ("a put and its delete", TXN, branch(vec![op_put("a"), op_delete("a", "")]), duplicate()),
        (
            "a delete and then its put",
            TXN,
            branch(vec![op_delete("a", ""), op_put("a")]),
            duplicate(),
        ),
        (
            "a put in a deleted range",
            TXN,
            branch(vec![op_delete("a", "c"), op_put("b")]),
            duplicate(),
        ),
        (
            "a put deeper",
            TXN,
            branch(vec![op_put("a"), op_txn(vec![op_txn(vec![], vec![op_put("a")])], vec![])]),
            duplicate(),
        ),
        (
            "a put deeper in a range deleted above",
            TXN,
            branch(vec![op_delete("a", "c"), op_txn(vec![], vec![op_put("b")])]),
            duplicate(),
        ),
        (
            "a put above in a range deleted deeper",
            TXN,
            branch(vec![op_put("b"), op_txn(vec![op_delete("a", "c")], vec![])]),
            duplicate(),
        ),
        (
            "two nested ones side by side",
            TXN,
            branch(vec![op_txn(vec![op_put("a")], vec![]), op_txn(vec![], vec![op_put("a")])]),
            duplicate(),
        ),
        (
            "nothing happened so far",
            "kv/range",
            json!({ "key": base64("a"), "range_end": base64("c") }),
            answer(json!({})),
        ),
        (
            "in both branches",
            TXN,
            json!({ "success": [op_put("a")], "failure": [op_put("a")] }),
            done(),
        ),
        (
            "in both branches of a nested one",
            TXN,
            branch(vec![op_txn(vec![op_put("b")], vec![op_put("b")])]),
            done(),
        ),
        // etcd's check treats a range end of NUL as a key and not as the end of all keys, so both
        // operations run in order.
        (
            "everything deleted, and then a put",
            TXN,
            branch(vec![op_delete("\0", "\0"), op_put("b")]),
            done(),
        ),
        (
            "it is there",
            "kv/range",
            json!({ "key": base64("b"), "count_only": true }),
            answer(json!({ "count": "1" })),
        ),
        (
            "a put, and then everything deleted",
            TXN,
            branch(vec![op_put("b"), op_delete("\0", "\0")]),
            done(),
        ),
        (
            "it is gone",
            "kv/range",
            json!({ "key": base64("b"), "count_only": true }),
            answer(json!({})),
        ),
        ("two deletes", TXN, branch(vec![op_delete("a", "c"), op_delete("b", "d")]), done()),
        (
            "a range that ends where the put is",
            TXN,
            branch(vec![op_delete("a", "b"), op_put("b")]),
            done(),
        ),
        (
            "a range whose end is before its key",
            TXN,
            branch(vec![op_delete("c", "a"), op_put("b")]),
            done(),
        ),
    ]);
    bench.is_sound("the duplicates");
}

/// Empty or invalid operations and comparisons get etcd's error at any position.
#[test]
fn contents() {
    let mut bench = Bench::start(&[]);
    bench.put("k", "v");
    let compare = |compare: Value| json!({ "compare": [compare], "success": [op_put("s")], "failure": [op_put("f")] });
    let no_key = || refused(INVALID, NO_KEY);
    let holds = || Expect::Passes(|answer| answer["succeeded"] == true);
    let fails =
        || Expect::Passes(|answer| answer["succeeded"].is_null() && answer["responses"].is_array());
    let nil = || refused(INVALID, "etcdserver: key not found");
    bench.ask([
        ("nothing at all", TXN, json!({}), answer(json!({ "succeeded": true }))),
        ("an operation without content", TXN, branch(vec![json!({})]), nil()),
        ("behind a put", TXN, branch(vec![op_put("n"), json!({})]), nil()),
        ("in a nested one", TXN, branch(vec![op_txn(vec![json!({})], vec![])]), nil()),
        ("a put without a key", TXN, branch(vec![json!({ "request_put": {} })]), no_key()),
        ("a read without a key", TXN, json!({ "failure": [{ "request_range": {} }] }), no_key()),
        ("a delete without a key", TXN, branch(vec![json!({ "request_delete_range": {} })]), no_key()),
        ("a compare without a key", TXN, compare(json!({})), no_key()),
        ("a compare with an end and no key", TXN, compare(json!({ "range_end": base64("z") })), no_key()),
        (
            "a read with order 99",
            TXN,
            branch(vec![json!({ "request_range": { "key": base64("k"), "sort_order": 99 } })]),
            refused(INVALID, "etcdserver: invalid sort option"),
        ),
        (
            "a put of a value that it is to ignore",
            TXN,
            branch(vec![op_put("n"), json!({ "request_put": { "key": base64("k"), "value": "eA==", "ignore_value": true } })]),
            refused(INVALID, "etcdserver: value is provided"),
        ),
        (
            "a put with an unknown lease beside one without",
            TXN,
            branch(vec![op_put("n"), json!({ "request_put": { "key": base64("k"), "lease": 424_242 } })]),
            refused(5, "etcdserver: requested lease not found"),
        ),
        (
            "ignore_value of a missing key beside a put",
            TXN,
            branch(vec![op_put("n"), json!({ "request_put": { "key": base64("missing"), "ignore_value": true } })]),
            nil(),
        ),
        ("nothing happened so far", "kv/range", json!({ "key": base64("n") }), answer(json!({}))),
        (
            "a range of which all were made",
            TXN,
            compare(json!({ "key": base64("k"), "range_end": base64("l"), "target": "CREATE", "result": "GREATER", "create_revision": 0 })),
            holds(),
        ),
        (
            "a range in which nothing is, compared with zero",
            TXN,
            compare(json!({ "key": base64("y"), "range_end": base64("z"), "target": "VERSION", "version": 0 })),
            holds(),
        ),
        (
            "a range in which nothing is, compared by value",
            TXN,
            compare(json!({ "key": base64("y"), "range_end": base64("z"), "target": "VALUE", "result": "NOT_EQUAL", "value": "eA==" })),
            fails(),
        ),
        ("an end before the key", TXN, compare(json!({ "key": base64("z"), "range_end": base64("a"), "target": "MOD", "mod_revision": 0 })), holds()),
        ("result 99 is true", TXN, compare(json!({ "key": base64("k"), "result": 99, "version": 7 })), holds()),
    ]);
    bench.is_sound("the contents");
}

/// If a transaction reads a compacted or a future revision, none of its writes is executed.
#[test]
fn reads_of_lost_revisions_take_the_writes_with_them() {
    let mut bench = Bench::start(&[]);
    let first = bench.put("k", "1");
    let current = bench.put("k", "2");
    bench.must("kv/compaction", &json!({ "revision": current }));
    let read =
        |revision: i64| json!({ "request_range": { "key": base64("k"), "revision": revision } });
    let compacted =
        || refused(OUT_OF_RANGE, "etcdserver: mvcc: required revision has been compacted");
    let future =
        || refused(OUT_OF_RANGE, "etcdserver: mvcc: required revision is a future revision");
    bench.ask([
        ("compacted, behind the write", TXN, branch(vec![op_put("w"), read(first)]), compacted()),
        ("compacted, before it", TXN, branch(vec![read(first), op_put("w")]), compacted()),
        (
            "compacted, and the write deeper",
            TXN,
            branch(vec![read(first), op_txn(vec![op_put("w")], vec![])]),
            compacted(),
        ),
        (
            "compacted, deeper than the write",
            TXN,
            branch(vec![op_put("w"), op_txn(vec![read(first)], vec![])]),
            compacted(),
        ),
        ("compacted, and no write", TXN, branch(vec![read(first)]), compacted()),
        // The write would create this revision, which does not exist when the transaction starts.
        ("of the future", TXN, branch(vec![op_put("w"), read(current + 1)]), future()),
        ("of the far future", TXN, branch(vec![op_put("w"), read(i64::MAX)]), future()),
        (
            "none of the writes happened",
            "kv/range",
            json!({ "key": base64("w") }),
            answer(json!({})),
        ),
        (
            "in the branch that is not taken it does not matter",
            TXN,
            json!({ "success": [op_put("w")], "failure": [read(first), op_put("w")] }),
            done(),
        ),
        ("what is compacted to can be read", TXN, branch(vec![read(current), op_put("v")]), done()),
    ]);
    bench.is_sound("the lost revisions");
}
