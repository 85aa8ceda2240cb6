//! Long values, which members keep in files of their own.

use std::fs;
use std::ops::ControlFlow;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use serde_json::json;
use synod_api::Method;
use synod_api::etcdserverpb::watch_request::RequestUnion;
use synod_api::etcdserverpb::{WatchCreateRequest, WatchRequest, WatchResponse};
use synod_core::Rng;

use crate::common::load::StopOnDrop;
use crate::common::{CallError, Client, Cluster, Member, base64, grpc, until};

const FLAGS: [&str; 3] =
    ["--snapshot-count=1", "--snapshot-bytes=2000000", "--value-cache-bytes=0"];

/// 40 KB that compress to half.
fn value(number: u64) -> String {
    let mut rng = Rng::new(number);
    (0..2500).map(|_| format!("{:016x}", rng.next_u64())).collect()
}

fn files(member: &Member) -> Vec<PathBuf> {
    let all = fs::read_dir(member.data.join("member")).expect("a directory").flatten();
    let mut files: Vec<_> = all
        .filter(|file| file.file_name().to_string_lossy().starts_with("values-"))
        .map(|file| file.path())
        .collect();
    files.sort();
    files
}

fn file_bytes(member: &Member) -> u64 {
    files(member).iter().flat_map(fs::metadata).map(|file| file.len()).sum()
}

/// One member with the keys `k0` to `k199`, restarted so that the first ones are only in its files.
fn filled() -> Cluster {
    let cluster = Cluster::start(1, &FLAGS);
    let mut client = cluster.members[0].client();
    (0..200).for_each(|number| _ = client.put(&format!("k{number}"), &value(number)).expect("put"));
    until("snapshots name the files", || {
        cluster.members[0].log_so_far().matches("saved snapshot").count() >= 3
    });
    cluster.members[0].kill();
    cluster.revive(0);
    cluster
}

fn everything() -> serde_json::Value {
    json!({ "key": base64("k"), "range_end": base64("l") })
}

/// Lists, previous pairs and the events of the past get their values from the files.
#[test]
fn cold_values_are_read() {
    let cluster = filled();
    let (member, mut client) = (&cluster.members[0], cluster.members[0].client());
    assert!((2 << 20..5 << 20).contains(&file_bytes(member)), "{}", file_bytes(member));
    let list = client.call("/v3/kv/range", &everything()).expect("a list");
    for number in 0..200 {
        let is_it = |pair: &&serde_json::Value| pair["key"] == base64(format!("k{number}"));
        assert!(
            list["kvs"].as_array().unwrap().iter().find(is_it).unwrap()["value"]
                == base64(value(number))
        );
    }
    let mut create = everything();
    create["start_revision"] = 2.into();
    let mut watch = member.client().watch(&create);
    watch.next_with(&base64(value(199)));
    let mut delete = json!({ "key": base64("k1"), "range_end": base64("k11"), "prev_kv": true });
    let deleted = client.call("/v3/kv/deleterange", &delete).expect("a deletion");
    assert!(deleted["prev_kvs"][11]["value"] == base64(value(109)));
    delete["revision"] = 201.into();
    delete.as_object_mut().unwrap().remove("prev_kv");
    assert!(client.call("/v3/kv/range", &delete).expect("the past")["kvs"] == deleted["prev_kvs"]);
}

/// A damaged block fails the reads that need it, and the log names it; a missing file keeps the
/// member from starting.
#[test]
fn damaged_values_are_errors() {
    let cluster = filled();
    let file = files(&cluster.members[0]).remove(0);
    let mut bytes = fs::read(&file).expect("a file");
    bytes[100] ^= 1;
    fs::write(&file, bytes).expect("written");
    let member = &cluster.members[0];
    let mut client = member.client();
    let Err(CallError::Refused(error)) = client.read("k0") else {
        panic!("a value from a damaged block")
    };
    assert!(error["code"] == 14 && error.to_string().contains("cannot be read"), "{error}");
    assert!(
        member.log().contains("values-0000000000000001: the block at offset 12"),
        "{}",
        member.log()
    );
    assert_eq!(client.read("k1").expect("another block"), Some(base64(value(1))));
    assert!(client.call("/v3/kv/range", &everything()).is_err(), "a list without a value");
    member.kill();
    fs::remove_file(file).expect("removed");
    let (status, said) = member.run_to_the_end("--log-level=info");
    assert!(!status.success() && said.contains("values-0000000000000001"), "{said}");
}

/// A response that meets damage after its status was sent does not end as if it were complete, and
/// a watch ends with the error after which etcd's client resumes it.
#[test]
fn clients_notice_damage() {
    let cluster = filled();
    let member = &cluster.members[0];
    let file = files(member).remove(0);
    let mut bytes = fs::read(&file).expect("a file");
    bytes[1_500_000] ^= 1;
    fs::write(&file, bytes).expect("written");

    for (path, request) in [("/v3/kv/range", everything()), ("/v3/maintenance/snapshot", json!({}))]
    {
        let mut response = member.http().stream(path, request.to_string()).expect("a status");
        let read = std::io::copy(&mut response.body, &mut std::io::sink());
        assert!(response.status != 200 || read.is_err(), "{path}: {read:?}");
    }

    let create = WatchCreateRequest {
        key: "k".into(),
        range_end: "l".into(),
        start_revision: 2,
        ..WatchCreateRequest::default()
    };
    let request = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
    let outcome = grpc::with_client(member.client, Vec::new(), async |client| {
        let on = |response: WatchResponse| {
            assert!(!response.canceled, "a canceled watch is not resumed");
            ControlFlow::Continue(())
        };
        client.stream(Method::Watch, &request, on).await
    });
    let (code, message) = grpc::status(outcome);
    assert!(code == 14 && message.contains("cannot be read"), "{code}: {message}");

    let mut create = everything();
    create["start_revision"] = 2.into();
    assert!(member.client().watch(&create).next_with("cannot be read").contains("\"error\""));
}

/// A member is killed again and again while it seals values and reclaims their space. No
/// acknowledged value is lost, and in the end its files hold little more than what is kept.
#[test]
fn kills_lose_nothing_and_space_comes_back() {
    let cluster = Cluster::start(1, &FLAGS);
    let (port, stop) = (cluster.members[0].client, AtomicBool::new(false));
    let write = || {
        let (mut client, mut kept) = (Client::at(port), Vec::new());
        for number in (0..).take_while(|_| !stop.load(Relaxed)) {
            // One value in ten outlives its neighbours, so that files are rewritten.
            let key =
                if number % 10 == 0 { format!("k{number}") } else { "overwritten".to_owned() };
            match client.put(&key, &value(number)) {
                Ok(_) if number % 10 == 0 => kept.push(number),
                Ok(revision) if number % 50 == 1 => {
                    drop(client.call("/v3/kv/compaction", &json!({ "revision": revision })));
                }
                Ok(_) => std::thread::sleep(Duration::from_millis(2)),
                Err(_) => std::thread::sleep(Duration::from_millis(10)),
            }
        }
        kept
    };
    let kept = std::thread::scope(|scope| {
        let writer = scope.spawn(write);
        let ending = StopOnDrop(&stop);
        for kill in 0..6 {
            // Space is reclaimed half a second after the start; the kills are spread around that
            // moment.
            std::thread::sleep(Duration::from_millis(470 + 20 * kill));
            cluster.members[0].kill();
            cluster.revive(0);
        }
        drop(ending);
        writer.join().expect("the writer")
    });
    let (member, mut client) = (&cluster.members[0], cluster.members[0].client());
    for number in &kept {
        assert!(
            client.read(&format!("k{number}")).expect("read") == Some(base64(value(*number))),
            "{number}"
        );
    }
    (0..900).for_each(|_| _ = client.put("overwritten", &value(0)).expect("put"));
    let before = file_bytes(member);
    client.call("/v3/kv/deleterange", &everything()).expect("deleted");
    let revision = client.put("overwritten", "").expect("put");
    client.call("/v3/kv/compaction", &json!({ "revision": revision })).expect("compacted");
    until("the files shrink", || file_bytes(member) < before / 10);
}
