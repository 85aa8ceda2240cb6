//! What can happen to a source while it is migrated. A relay between `migrate` and the source
//! chooses the moment.

use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::process::Command;
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Duration;

use bytes::BytesMut;
use serde_json::{Value, json};
use synod_http2::{frame, hpack};

use crate::common::relay;
use crate::common::{Client, Cluster, SYNOD, base64, ended, number, until};

/// The request that stops the source's writes: the last moment for changes.
const ALARM: &str = "Maintenance/Alarm";

/// Sees the headers of each request from `migrate`, and may change them. All new requests wait
/// while it runs.
type Hook = Box<dyn FnMut(&mut [u8]) + Send>;

fn find(bytes: &[u8], text: &str) -> Option<usize> {
    bytes.windows(text.len()).position(|part| part == text.as_bytes())
}

/// Runs `action` before the source gets the first request for `method`.
fn before(method: &'static str, action: impl FnOnce() + Send + 'static) -> Hook {
    let mut action = Some(action);
    Box::new(move |bytes| {
        if let Some(action) = action.take_if(|_| find(bytes, method).is_some()) {
            action();
        }
    })
}

/// Forwards frames. Headers go on without compression, so that the hook can read and change the
/// method.
fn forward_requests(
    mut from: &TcpStream,
    mut to: &TcpStream,
    hook: &Mutex<Hook>,
) -> io::Result<()> {
    let mut preface = *frame::PREFACE;
    from.read_exact(&mut preface)?;
    to.write_all(&preface)?;
    let mut decoder = hpack::Decoder::default();
    loop {
        let mut head = [0; frame::HEAD];
        from.read_exact(&mut head)?;
        let head = frame::FrameHeader::read(&head).expect("a whole head");
        let mut payload = BytesMut::zeroed(head.length);
        from.read_exact(&mut payload)?;
        if head.kind == frame::kind::HEADERS {
            let mut fields = Vec::new();
            decoder
                .decode(&payload.split(), usize::MAX, &mut fields)
                .expect("a whole header block");
            for field in fields {
                hpack::put_literal(&mut payload, &field.name, &field.value);
            }
            hook.lock().expect("the hook has not panicked")(&mut payload);
        }
        let mut out = BytesMut::new();
        frame::put_head(&mut out, payload.len(), head.kind, head.flags, head.stream);
        out.extend_from_slice(&payload);
        to.write_all(&out)?;
    }
}

fn source(flags: &[&str]) -> (Cluster, u16) {
    let cluster = Cluster::start(1, &[&["--log-level=warn", "--bcrypt-cost=4"], flags].concat());
    let port = cluster.members[0].client;
    put(port, "k", 0);
    (cluster, port)
}

fn call(port: u16, path: &str, request: Value) -> Value {
    Client::at(port).call(&format!("/v3/{path}"), &request).expect(path)
}

fn put(port: u16, key: &str, lease: i64) -> i64 {
    number(
        &call(port, "kv/put", json!({ "key": base64(key), "lease": lease }))["header"]["revision"],
    )
}

/// Overwrites a key, and compacts at the current revision.
fn compact(port: u16) {
    put(port, "k", 0);
    call(port, "kv/compaction", json!({ "revision": put(port, "k", 0), "physical": true }));
}

/// Runs `migrate --now` through a relay; returns the new cluster, not started, whether it
/// succeeded, and its output.
fn try_migrate(port: u16, flags: &[&str], hook: Hook) -> (Cluster, bool, String) {
    let new = Cluster::prepare(1, &["--log-level=warn"]);
    let hook = Mutex::new(hook);
    let requests =
        Arc::new(move |from: &TcpStream, to: &TcpStream| forward_requests(from, to, &hook));
    let from = format!("--from=127.0.0.1:{}", relay::start(port, requests, relay::unchanged()));
    let mut command = Command::new(SYNOD);
    let (status, said) = ended(
        command
            .args(["migrate", "--now", &from])
            .args(flags)
            .arg("--")
            .args(new.members[0].flags()),
    );
    (new, status.success(), said)
}

/// Migrates with so many snapshots, and starts the new member; returns its port too.
fn migrate(port: u16, flags: &[&str], copies: usize, hook: Hook) -> (Cluster, u16) {
    let (new, is_success, said) = try_migrate(port, flags, hook);
    assert!(is_success && said.matches("copied ").count() == copies, "{said}");
    new.revive(0);
    let port = new.members[0].client;
    (new, port)
}

fn version(port: u16, key: &str) -> i64 {
    number(&call(port, "kv/range", json!({ "key": base64(key) }))["kvs"][0]["version"])
}

/// A source that is compacted at its current revision is migrated, also if that happens at the last
/// moment.
#[test]
fn compaction_at_the_current_revision() {
    for moment in ["Maintenance/Snapshot", ALARM] {
        let (_old, port) = source(&[]);
        // The watch may be cancelled if it has not caught up, which costs another copy.
        let (new, is_success, said) = try_migrate(port, &[], before(moment, move || compact(port)));
        assert!(is_success && !said.contains("HashKV differs"), "{said}");
        new.revive(0);
        assert_eq!(version(new.members[0].client, "k"), 3);
        assert!(
            new.members[0]
                .client()
                .call("/v3/kv/range", &json!({ "key": base64("k"), "revision": 3 }))
                .is_err()
        );
    }
}

/// If the source compacts events before the watch has read them, a second copy is taken.
#[test]
fn compaction_overtakes_the_watch() {
    let (_old, port) = source(&[]);
    let (_new, port) = migrate(port, &[], 2, before("Watch/Watch", move || compact(port)));
    assert_eq!(version(port, "k"), 3);
}

/// A deleted user and a changed password arrive, also from a source without AuthStatus, as etcd 3.4
/// is.
#[test]
fn users_change_at_the_last_moment() {
    for has_auth_status in [true, false] {
        let (_old, port) = source(&[]);
        for name in ["root", "former"] {
            call(port, "auth/user/add", json!({ "name": name, "password": "old" }));
        }
        call(port, "auth/user/grant", json!({ "user": "root", "role": "root" }));
        let mut change = before(ALARM, move || {
            call(port, "auth/user/delete", json!({ "name": "former" }));
            call(port, "auth/user/changepw", json!({ "name": "root", "password": "new" }));
        });
        let hook = move |bytes: &mut [u8]| {
            if let Some(at) = find(bytes, "AuthStatus").filter(|_| !has_auth_status) {
                bytes[at] = b'X';
            }
            change(bytes);
        };
        let (_new, port) = migrate(port, &[], 2, Box::new(hook));
        assert_eq!(call(port, "auth/user/list", json!({}))["users"], json!(["root"]));
        call(port, "auth/enable", json!({}));
        call(port, "auth/authenticate", json!({ "name": "root", "password": "new" }));
    }
}

/// Leases that are revoked and granted again have their new time to live, with and without keys.
#[test]
fn leases_are_granted_again() {
    let (_old, port) = source(&[]);
    let grant = move |id, ttl| call(port, "lease/grant", json!({ "ID": id, "TTL": ttl }));
    // More than one connection reads.
    (1..=70).for_each(|id| drop(grant(id, 1000)));
    put(port, "leased", 1);
    let again = move || {
        [1, 2, 70].into_iter().for_each(|id| drop(call(port, "lease/revoke", json!({ "ID": id }))));
        [1, 70].into_iter().for_each(|id| drop(grant(id, 5000)));
        put(port, "again", 1);
    };
    let (_new, port) = migrate(port, &[], 1, before(ALARM, again));
    let lease = |id| call(port, "lease/timetolive", json!({ "ID": id, "keys": true }));
    assert_eq!([1, 2, 3, 70].map(|id| number(&lease(id)["grantedTTL"])), [5000, 0, 1000, 5000]);
    assert_eq!(lease(1)["keys"], json!([base64("again")]));
}

/// A transaction can put and delete one key in one revision, in either order, with a range that is
/// open at its end.
#[test]
fn put_and_delete_in_one_revision() {
    let (_old, port) = source(&[]);
    let write = move || {
        let put = |key| json!({ "requestPut": { "key": base64(key) } });
        let delete =
            json!({ "requestDeleteRange": { "key": base64("j"), "range_end": base64("\0") } });
        call(port, "kv/txn", json!({ "success": [put("x"), delete, put("k")] }));
    };
    let (_new, port) = migrate(port, &[], 1, before(ALARM, write));
    assert_eq!((version(port, "x"), version(port, "k")), (0, 1));
}

/// The snapshot and the hash of a large source may take longer than `--command-timeout`.
#[test]
fn a_slow_source_outlasts_the_command_timeout() {
    let (_old, port) = source(&[]);
    let slow = |bytes: &mut [u8]| {
        if find(bytes, "HashKV").or(find(bytes, "Snapshot")).is_some() {
            thread::sleep(Duration::from_millis(2500));
        }
    };
    migrate(port, &["--command-timeout=2s", "--dial-timeout=30s"], 1, Box::new(slow));
}

/// `migrate` logs in again when its token has expired.
#[test]
fn a_token_expires() {
    let directory = tempfile::tempdir().expect("a directory");
    let key = directory.path().join("key");
    std::fs::write(&key, [b'7'; 32]).expect("a key");
    let (_old, port) =
        source(&[&format!("--auth-token=jwt,sign-method=HS256,priv-key={},ttl=4s", key.display())]);
    call(port, "auth/user/add", json!({ "name": "root", "password": "p" }));
    call(port, "auth/user/grant", json!({ "user": "root", "role": "root" }));
    call(port, "auth/enable", json!({}));
    let expire = move || {
        let login = call(port, "auth/authenticate", json!({ "name": "root", "password": "p" }));
        let mut client = Client::at(port)
            .with_header("Authorization", login["token"].as_str().expect("a token"));
        until("a newer token has expired", || client.read("k").is_err());
    };
    let (_new, is_success, said) = try_migrate(port, &["--user=root:p"], before(ALARM, expire));
    assert!(is_success && said.contains("--user=root alarm disarm"), "{said}");
}

/// If the source accepts writes again during the change-over, no outdated data directory remains.
#[test]
fn the_alarm_is_disarmed_meanwhile() {
    let (_old, port) = source(&[]);
    let disarm = move || {
        ended(Command::new(SYNOD).args([
            "alarm",
            "disarm",
            &format!("--endpoints=127.0.0.1:{port}"),
        ]));
    };
    let (new, is_success, said) = try_migrate(port, &[], before("HashKV", disarm));
    assert!(!is_success && said.contains("its alarm was disarmed"), "{said}");
    assert!(!new.members[0].data.exists());
}

/// The alarm does not stop changes of users. One that comes after the first comparison under the
/// alarm, while the destination is written, leads to a new copy.
#[test]
fn users_change_during_the_last_step() {
    let (_old, port) = source(&[]);
    for name in ["stays", "former"] {
        call(port, "auth/user/add", json!({ "name": name, "password": "p" }));
    }
    let delete = move || drop(call(port, "auth/user/delete", json!({ "name": "former" })));
    let (_new, port) = migrate(port, &[], 2, before("HashKV", delete));
    assert_eq!(call(port, "auth/user/list", json!({}))["users"], json!(["stays"]));
}

/// Many leases are not read one by one, and a lease that was granted again still has its new TTL.
#[test]
fn many_leases_take_no_request_each() {
    let (_old, port) = source(&[]);
    let grant = move |id, ttl| call(port, "lease/grant", json!({ "ID": id, "TTL": ttl }));
    (1..=100).for_each(|id| drop(grant(id, 1000)));
    let mut change = before(ALARM, move || {
        call(port, "lease/revoke", json!({ "ID": 1 }));
        grant(1, 5000);
        grant(101, 7000);
    });
    let reads = Arc::new(Mutex::new(0));
    let counted = reads.clone();
    let hook = move |bytes: &mut [u8]| {
        *counted.lock().expect("a count") += usize::from(find(bytes, "LeaseTimeToLive").is_some());
        change(bytes);
    };
    let (_new, port) = migrate(port, &[], 1, Box::new(hook));
    assert_eq!(*reads.lock().expect("a count"), 0);
    let ttl = |id| number(&call(port, "lease/timetolive", json!({ "ID": id }))["grantedTTL"]);
    assert_eq!([1, 2, 101].map(ttl), [5000, 1000, 7000]);
}

/// A rehearsal forecasts the pause, raises no alarm, and leaves no data directory.
#[test]
fn a_rehearsal_changes_nothing() {
    let (old, port) = source(&[]);
    let new = Cluster::prepare(1, &[]);
    let mut command = Command::new(SYNOD);
    command.args(["migrate", "--dry-run", "--from", &old.endpoints(), "--"]);
    let (status, said) = ended(command.args(new.members[0].flags()));
    assert!(status.success() && said.contains("would refuse writes for about"), "{said}");
    assert!(!new.members[0].data.exists());
    let page = old.members[0].client().page("/metrics").expect("metrics");
    assert!(!page.contains("grpc_code=\"OK\",grpc_method=\"Alarm\""));
    put(port, "k", 0);
}
