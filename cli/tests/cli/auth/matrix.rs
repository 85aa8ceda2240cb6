//! Every method of the API for every kind of caller, generated from the table of methods.

use serde_json::{Value, json};
use synod_api::Method;

use super::callers::{Guarded, Outcome, assert_secret, call, password_of};
use crate::common::base64;

/// The key of signed tokens.
const SHARED_SECRET: &str = "a secret that both ends have";

/// Who calls.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Who {
    /// Without a token.
    Nobody,
    /// With a token that no member made.
    Bad,
    /// With a token from before a change of the user's password.
    Stale,
    /// A user without any role.
    Without,
    /// A user who may touch the keys of the request.
    With,
    Root,
}

const EVERYBODY: [Who; 6] = [Who::Nobody, Who::Bad, Who::Stale, Who::Without, Who::With, Who::Root];

/// What a method demands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Needs {
    Nothing,
    /// Any user.
    Name,
    /// To be the user, or to have the role, of the request.
    Self_,
    /// Permissions for the keys of the request.
    Keys,
    Root,
    /// Never available.
    Never,
}

/// As etcd 3.7 has it.
fn needs(method: Method) -> Needs {
    match method.service() {
        "grpc.health.v1.Health" | "grpc.reflection.v1.ServerReflection" => Needs::Nothing,
        "synod.Witness" => Needs::Never,
        "synod.Storage" => Needs::Keys,
        "v3lockpb.Lock" | "v3electionpb.Election" | "etcdserverpb.Watch" => Needs::Keys,
        "etcdserverpb.KV" if method != Method::Compact => Needs::Keys,
        "etcdserverpb.Lease" if method != Method::LeaseGrant => Needs::Keys,
        "etcdserverpb.Lease" => Needs::Name,
        _ => match method {
            Method::Authenticate | Method::AuthStatus => Needs::Nothing,
            Method::Status | Method::Alarm | Method::MemberList => Needs::Name,
            Method::UserGet | Method::RoleGet => Needs::Self_,
            _ => Needs::Root,
        },
    }
}

fn expected(method: Method, who: Who, jwt: bool) -> Outcome {
    match (needs(method), who) {
        (Needs::Nothing, _) => Outcome::LetIn,
        (Needs::Never, _) => Outcome::NoProxy,
        (_, Who::Nobody) => Outcome::NoName,
        (_, Who::Bad) => Outcome::BadToken,
        (_, Who::Stale) if !jwt => Outcome::BadToken,
        (_, Who::Stale) => Outcome::OldToken,
        (Needs::Name, _) => Outcome::LetIn,
        (_, Who::Without) => Outcome::Denied,
        (Needs::Root, Who::With) => Outcome::Denied,
        (Needs::Self_ | Needs::Keys, Who::With) | (_, Who::Root) => Outcome::LetIn,
    }
}

/// A request that touches keys below `a/` alone, and does no harm to the test when it is carried
/// out. It never waits for another caller.
fn request(method: Method, who: Who, lease: i64) -> Value {
    let name = format!("a/{}", method.name());
    let key = base64(&name);
    let leader = json!({ "name": key, "key": base64(format!("{name}/1")), "rev": 1, "lease": 1 });
    match method {
        Method::Put => json!({ "key": key, "value": "MQ==", "prev_kv": true, "lease": lease }),
        Method::Range | Method::RangeStream => json!({ "key": key }),
        Method::DeleteRange => json!({ "key": key, "prev_kv": true }),
        Method::Txn => json!({
            "compare": [{ "key": key, "target": "VERSION" }],
            "success": [{ "request_put": { "key": key, "lease": lease } }],
            "failure": [{ "request_range": { "key": key } }],
        }),
        Method::Compact => json!({ "revision": 1_000_000 }),
        Method::Watch => json!({ "create_request": { "key": key } }),
        Method::LeaseGrant => json!({ "TTL": 60 }),
        Method::LeaseRevoke | Method::LeaseKeepAlive => json!({ "ID": lease }),
        Method::LeaseTimeToLive => json!({ "ID": lease, "keys": true }),
        Method::MoveLeader => json!({ "targetID": 5 }),
        Method::Downgrade => json!({ "version": "3.5" }),
        Method::MemberRemove | Method::MemberPromote => json!({ "ID": 5 }),
        Method::MemberUpdate => json!({ "ID": 5, "peerURLs": ["http://127.0.0.1:1"] }),
        Method::Authenticate => json!({ "name": "nobody", "password": "wrong" }),
        Method::UserAdd => json!({ "name": "new", "options": { "no_password": true } }),
        Method::UserGet => json!({ "name": "with" }),
        Method::UserDelete | Method::UserChangePassword => json!({ "name": "nobody" }),
        Method::UserGrantRole => json!({ "user": "nobody", "role": "r" }),
        Method::UserRevokeRole => json!({ "name": "nobody", "role": "r" }),
        Method::RoleAdd => json!({ "name": "" }),
        Method::RoleGet => json!({ "role": "r" }),
        Method::RoleDelete => json!({ "role": "none" }),
        Method::RoleGrantPermission => json!({ "name": "none" }),
        Method::RoleRevokePermission => json!({ "role": "none" }),
        Method::Lock | Method::Campaign => json!({ "name": base64(format!("{name}/{who:?}")) }),
        Method::Leader | Method::Observe => json!({ "name": key }),
        Method::Unlock => json!({ "key": key }),
        Method::Proclaim | Method::Resign => json!({ "leader": leader }),
        Method::Usage | Method::QuotaRemove => json!({ "prefix": key }),
        Method::Reflection => json!({ "list_services": "" }),
        Method::QuotaSet => json!({ "prefix": key, "max_keys": 1 }),
        Method::QuotaList
        | Method::Clients
        | Method::LeaseLeases
        | Method::Status
        | Method::Alarm
        | Method::Defragment
        | Method::Hash
        | Method::HashKv
        | Method::Snapshot
        | Method::MemberList
        | Method::MemberAdd
        | Method::AuthEnable
        | Method::AuthDisable
        | Method::AuthStatus
        | Method::UserList
        | Method::RoleList
        | Method::HealthCheck
        | Method::HealthWatch
        | Method::Testify => json!({}),
    }
}

/// Runs the whole matrix; what is wrong, as one line for each cell.
fn run(guarded: &Guarded, jwt: bool) -> (usize, Vec<String>) {
    let mut tokens = Vec::new();
    let (mut cells, mut wrong) = (0, Vec::new());
    // Observe waits until its election has a leader.
    guarded.change_as_root("/v3/kv/put", json!({ "key": base64("a/Observe/1") }));
    // What ends authentication comes last.
    let last = |method: &Method| *method == Method::AuthDisable;
    let methods = Method::ALL.iter().filter(|method| !last(method)).chain(&[Method::AuthDisable]);
    for (number, &method) in methods.enumerate() {
        let lease = 1000 + number as i64;
        guarded.change_as_root("/v3/lease/grant", json!({ "TTL": 600, "ID": lease }));
        let key = base64(format!("a/leased/{lease}"));
        guarded.change_as_root("/v3/kv/put", json!({ "key": key, "lease": lease }));
        let stale = guarded.token("with");
        let password = password_of("with");
        guarded.change_as_root(
            "/v3/auth/user/changepw",
            json!({ "name": "with", "password": password }),
        );
        let token_of = |who| match who {
            Who::Nobody => None,
            Who::Bad => Some("abcdefghijklmnop.3".to_owned()),
            Who::Stale => Some(stale.clone()),
            Who::Without => Some(guarded.token("without")),
            Who::With => Some(guarded.token("with")),
            Who::Root => Some(guarded.token("root")),
        };
        for who in EVERYBODY {
            let token = token_of(who);
            let outcome =
                call(guarded.port, token.as_deref(), method, &request(method, who, lease));
            let expected = expected(method, who, jwt);
            if outcome != expected {
                wrong.push(format!("{method:?} by {who:?}: {outcome:?} instead of {expected:?}"));
            }
            cells += 1;
            tokens.extend(token.filter(|_| who != Who::Bad));
        }
    }
    // The index behind a simple token, and the claims of a signed one, are no secrets.
    let part = |token: &String| match jwt {
        true => token.rsplit('.').next().unwrap_or_default().to_owned(),
        false => token.split('.').next().unwrap_or_default().to_owned(),
    };
    let mut secrets: Vec<String> = tokens.iter().map(part).collect();
    secrets.push(SHARED_SECRET.to_owned());
    secrets.extend(["root", "with", "without"].map(password_of));
    assert_secret(&guarded.cluster, &secrets);
    (cells, wrong)
}

/// No method does what its user may not do, and none refuses a user who may.
#[test]
fn every_method_asks_who_calls() {
    let (cells, wrong) = run(&Guarded::start(&[]), false);
    assert!(wrong.is_empty(), "{} of {cells} cells:\n{}", wrong.len(), wrong.join("\n"));
    assert_eq!(cells, 6 * Method::ALL.len());
}

/// The same with signed tokens, which a change of any user makes void.
#[test]
fn every_method_asks_for_signed_tokens() {
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("key.secret");
    std::fs::write(&file, SHARED_SECRET).expect("written");
    let flag = format!("--auth-token=jwt,sign-method=HS256,priv-key={},ttl=5m", file.display());
    let (cells, wrong) = run(&Guarded::start(&[&flag]), true);
    assert!(wrong.is_empty(), "{} of {cells} cells:\n{}", wrong.len(), wrong.join("\n"));
}
