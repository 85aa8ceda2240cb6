//! Everything that may stand inside of a transaction, at any depth, for users with every
//! combination of permissions.
//!
//! The expectation is computed from the single accesses that an operation consists of.

use serde_json::{Value, json};
use synod_api::Method;

use super::callers::{Guarded, Outcome, call, password_of};
use crate::common::base64;

/// A single access to a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Access {
    key: &'static str,
    writes: bool,
}

const fn reads(key: &'static str) -> Access {
    Access { key, writes: false }
}

const fn writes(key: &'static str) -> Access {
    Access { key, writes: true }
}

/// The lease of the key `b/leased`.
const LEASE: i64 = 77;

/// Operations, each with all that it does; `compare` marks what is no operation but a condition.
fn samples() -> Vec<(&'static str, Value, Vec<Access>)> {
    let key = |key: &str| base64(key);
    vec![
        ("compare", json!({ "key": key("a/x"), "target": "VERSION" }), vec![reads("a/x")]),
        ("request_range", json!({ "key": key("a/x") }), vec![reads("a/x")]),
        (
            "request_range",
            json!({ "key": key("a/x"), "range_end": key("c") }),
            vec![reads("a/x"), reads("b/x")],
        ),
        ("request_put", json!({ "key": key("a/x") }), vec![writes("a/x")]),
        (
            "request_put",
            json!({ "key": key("a/x"), "prev_kv": true }),
            vec![writes("a/x"), reads("a/x")],
        ),
        (
            "request_put",
            json!({ "key": key("a/x"), "lease": LEASE }),
            vec![writes("a/x"), writes("b/leased")],
        ),
        ("request_delete_range", json!({ "key": key("a/x") }), vec![writes("a/x")]),
        (
            "request_delete_range",
            json!({ "key": key("a/x"), "prev_kv": true }),
            vec![writes("a/x"), reads("a/x")],
        ),
        (
            "request_delete_range",
            json!({ "key": key("a/x"), "range_end": key("b/b") }),
            vec![writes("a/x"), writes("b/x")],
        ),
    ]
}

/// The permissions: each user has one subset of them, and its number as a name.
const PERMISSIONS: [(&str, &str, &str); 4] =
    [("READ", "a/", "b"), ("WRITE", "a/", "b"), ("READ", "b", "c"), ("WRITE", "b", "c")];

fn may(user: usize, access: Access) -> bool {
    PERMISSIONS.iter().enumerate().any(|(number, (kind, key, end))| {
        let is_held = user & (1 << number) != 0;
        is_held && (*kind == "WRITE") == access.writes && *key <= access.key && access.key < *end
    })
}

/// The operation in one branch of a transaction, `depth` transactions deep.
fn transaction(kind: &str, operation: &Value, depth: usize, branch: &str) -> Value {
    let mut txn = match kind {
        "compare" => json!({ "compare": [operation] }),
        kind => json!({ branch: [{ kind: operation }] }),
    };
    for _ in 0..depth {
        txn = json!({ "failure": [{ "request_txn": txn }] });
    }
    txn
}

/// A transaction is let in exactly if its user may do everything in it, also in the branch that is
/// not taken.
#[test]
fn nothing_hides_in_a_transaction() {
    let guarded = Guarded::start(&[]);
    guarded.change_as_root("/v3/lease/grant", json!({ "TTL": 600, "ID": LEASE }));
    guarded.change_as_root("/v3/kv/put", json!({ "key": base64("b/leased"), "lease": LEASE }));
    let users = 1 << PERMISSIONS.len();
    for user in 0..users {
        let name = format!("u{user}");
        let password = password_of(&name);
        guarded.change_as_root("/v3/auth/user/add", json!({ "name": name, "password": password }));
        guarded.change_as_root("/v3/auth/role/add", json!({ "name": name }));
        guarded.change_as_root("/v3/auth/user/grant", json!({ "user": name, "role": name }));
        for (number, (kind, key, end)) in PERMISSIONS.iter().enumerate() {
            if user & (1 << number) != 0 {
                let perm =
                    json!({ "permType": kind, "key": base64(key), "range_end": base64(end) });
                // A second permission for the same interval would replace the first one.
                let (role, other) = (&name, format!("{name}-{number}"));
                let role = if *kind == "WRITE" { &other } else { role };
                if *kind == "WRITE" {
                    guarded.change_as_root("/v3/auth/role/add", json!({ "name": role }));
                    guarded.change_as_root(
                        "/v3/auth/user/grant",
                        json!({ "user": name, "role": role }),
                    );
                }
                guarded
                    .change_as_root("/v3/auth/role/grant", json!({ "name": role, "perm": perm }));
            }
        }
    }
    let (mut let_in, mut wrong) = ([0, 0], Vec::new());
    for user in 0..users {
        let token = guarded.token(&format!("u{user}"));
        for (kind, operation, accesses) in samples() {
            let allowed = accesses.iter().all(|access| may(user, *access));
            for (depth, branch) in [(0, "success"), (0, "failure"), (2, "success"), (3, "failure")]
            {
                let request = transaction(kind, &operation, depth, branch);
                let outcome = call(guarded.port, Some(&token), Method::Txn, &request);
                let expected = if allowed { Outcome::LetIn } else { Outcome::Denied };
                let_in[usize::from(allowed)] += 1;
                if outcome != expected {
                    wrong.push(format!(
                        "user {user:04b}: {outcome:?} instead of {expected:?}: {request}"
                    ));
                }
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    assert!(let_in.iter().all(|count| *count > 50), "both kinds occur: {let_in:?}");
}
