//! `synod proxy` with real processes: four members of a PBFT cluster, some of which die, do not
//! answer, or lie with valid signatures.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use prost::Message as _;
use serde_json::json;
use synod_api::synod::Words;
use synod_core::{NodeId, Wire as _};
use synod_protocols::pbft::{Digest, Keys, Subject};
use synod_proxy::testimony::messages::{Ask, Item, Testimony, encode_items, statement};
use synod_rig::Program;

use crate::common::authority::Authority;
use crate::common::relay;
use crate::common::{
    CallError, Client, Cluster, Member, Process, SYNOD, base64, complete_log, ended, free_ports,
    number, until,
};

/// A cluster with its keys.
struct Four {
    cluster: Cluster,
    keys: PathBuf,
}

impl Four {
    fn start() -> Four {
        Four::start_with(|_| Vec::new())
    }

    /// Starts members with additional flags, which may depend on the client port.
    fn start_with(flags: impl Fn(u16) -> Vec<String>) -> Four {
        let program = Program::synod(SYNOD).with_flags(["--protocol=pbft"]).with_keys();
        let cluster = Cluster::of(program, 4);
        let keys = cluster.directory().join("keys");
        for member in &cluster.members {
            // The flags that name the keys; `family` has the default place.
            let key = keys.join(format!("{}.key", member.name));
            member.add_flags([
                format!("--pbft-key={}", key.display()),
                format!("--pbft-peers-keys={}", keys.join("pbft.keys").display()),
            ]);
            member.add_flags(flags(member.client));
            member.start();
        }
        cluster.await_ready();
        Four { cluster, keys }
    }

    fn endpoints(&self) -> Vec<String> {
        self.cluster.members.iter().map(Member::endpoint).collect()
    }

    fn proxy(&self, endpoints: &[String], extra: &[&str]) -> Proxy {
        let proxy =
            Proxy::start(&self.keys.join("pbft.keys"), endpoints, self.cluster.directory(), extra);
        until("the proxy serves", || {
            proxy.client().page("/health").is_ok_and(|page| page.contains("\"true\""))
        });
        proxy
    }
}

/// A running proxy, which ends when this is dropped.
struct Proxy {
    process: Process,
    port: u16,
    log: PathBuf,
}

impl Proxy {
    fn start(keys: &Path, endpoints: &[String], folder: &Path, extra: &[&str]) -> Proxy {
        let port = free_ports(1)[0];
        let log = folder.join(format!("proxy-{port}.log"));
        let mut command = proxy_command(keys, endpoints, port);
        let process =
            Process::start(command.args(extra).stderr(File::create(&log).expect("a log")));
        Proxy { process, port, log }
    }

    fn client(&self) -> Client {
        Client::at(self.port)
    }

    fn complete_log(&self) -> String {
        let client = || synod_rig::http::Client::new(([127, 0, 0, 1], self.port).into());
        complete_log(Some(self.process.rig.id()), client, || self.log())
    }

    /// The lines that are written by now.
    fn log(&self) -> String {
        fs::read_to_string(&self.log).unwrap_or_default()
    }
}

fn proxy_command(keys: &Path, endpoints: &[String], port: u16) -> Command {
    let mut command = Command::new(SYNOD);
    command
        .arg("proxy")
        .arg(format!("--endpoints={}", endpoints.join(",")))
        .arg(format!("--pbft-peers-keys={}", keys.display()))
        .arg(format!("--listen-client-urls=http://127.0.0.1:{port}"));
    command
}

fn refusal(outcome: Result<serde_json::Value, CallError>) -> String {
    match outcome {
        Err(CallError::Refused(why)) => why["message"].as_str().unwrap_or_default().to_owned(),
        other => panic!("it should be refused: {other:?}"),
    }
}

/// All functions of the proxy work, and continue, watches included, when a member is killed.
#[test]
fn a_client_is_served_and_goes_on() {
    let four = Four::start();
    let proxy = four.proxy(&four.endpoints(), &[]);
    let mut client = proxy.client();
    let first = client.put("a", "1").expect("put");
    assert_eq!(client.read("a").expect("read"), Some(base64("1")));
    let compare = json!({ "key": base64("a"), "target": "MOD", "mod_revision": first.to_string() });
    let put =
        json!({ "request_put": { "key": base64("a"), "value": base64("2"), "prev_kv": true } });
    let get = json!({ "request_range": { "key": base64("a") } });
    let txn = json!({ "compare": [compare], "success": [put, get], "failure": [] });
    let reply = client.call("/v3/kv/txn", &txn).expect("txn");
    assert_eq!(reply["succeeded"], true);
    assert_eq!(reply["responses"][1]["response_range"]["kvs"][0]["value"], base64("2"), "{reply}");
    let again = client.call("/v3/kv/txn", &txn).expect("txn");
    assert!(!again["succeeded"].as_bool().unwrap_or_default(), "{again}");
    let old = json!({ "key": base64("a"), "revision": first.to_string(), "serializable": true });
    let read = client.call("/v3/kv/range", &old).expect("an old revision");
    assert_eq!(read["kvs"][0]["value"], base64("1"));

    let mut watching = proxy.client().watch(&json!({ "key": base64("w"), "prev_kv": true }));
    watching.next_with("\"created\":true");
    let mut earlier =
        proxy.client().watch(&json!({ "key": base64("a"), "start_revision": first.to_string() }));
    earlier.next_with(&base64("2"));
    client.put("w", "one").expect("put");
    watching.next_with(&base64("one"));

    let lease =
        client.call("/v3/lease/grant", &json!({ "TTL": "3600" })).expect("grant")["ID"].clone();
    let put = json!({ "key": base64("leased"), "value": base64("x"), "lease": lease });
    client.call("/v3/kv/put", &put).expect("put");
    let alive = client.call("/v3/lease/keepalive", &json!({ "ID": lease })).expect("renewed");
    assert_eq!(alive["result"]["TTL"], "3600", "{alive}");
    let time =
        client.call("/v3/lease/timetolive", &json!({ "ID": lease, "keys": true })).expect("time");
    assert_eq!(
        (&time["grantedTTL"], &time["keys"][0]),
        (&json!("3600"), &json!(base64("leased"))),
        "{time}"
    );
    assert_eq!(
        client.call("/v3/lease/leases", &json!({})).expect("leases")["leases"][0]["ID"],
        lease
    );

    four.cluster.members[1].kill();
    client.call("/v3/lease/revoke", &json!({ "ID": lease })).expect("revoked, without one member");
    assert_eq!(client.read("leased").expect("read"), None);
    for round in 0..8 {
        client.put("w", &format!("more {round}")).expect("put");
        watching.next_with(&base64(format!("more {round}")));
    }
    four.cluster.members[1].start();
    four.cluster.await_ready();
    four.cluster.members[2].kill();
    let last = client.put("w", "last").expect("put, with the one that came back");
    watching.next_with(&base64("last"));
    let gone = client
        .call("/v3/kv/deleterange", &json!({ "key": base64("w"), "prev_kv": true }))
        .expect("gone");
    assert_eq!(
        (&gone["deleted"], &gone["prev_kvs"][0]["value"]),
        (&json!("1"), &json!(base64("last")))
    );
    assert!(watching.next_with("DELETE").contains(&base64("last")));

    client.call("/v3/kv/compaction", &json!({ "revision": last.to_string() })).expect("compacted");
    let why = refusal(client.call("/v3/kv/range", &json!({ "key": base64("a"), "revision": "2" })));
    assert_eq!(why, "etcdserver: mvcc: required revision has been compacted");
    let mut late = proxy.client().watch(&json!({ "key": base64("a"), "start_revision": "2" }));
    assert!(late.next_with("compact_revision").contains(&last.to_string()));
    let why = refusal(client.call("/v3/cluster/member/list", &json!({})));
    assert!(why.contains("the proxy does not support etcdserverpb.Cluster/MemberList"), "{why}");
    let log = proxy.complete_log();
    assert!(!log.contains("signed a different answer"), "nobody lied: {log}");
}

/// A member with a valid key that answers every request falsely, also unsolicited, or authenticates
/// itself and then sends nothing.
struct Fake {
    address: SocketAddr,
    /// Stops it when dropped.
    _ends: tokio::sync::oneshot::Sender<()>,
}

impl Fake {
    fn start(four: &Four, name: &str, lies: bool) -> Fake {
        let mut client = four.cluster.members[0].client();
        let status = client.call("/v3/maintenance/status", &json!({})).expect("status");
        let cluster: u64 =
            status["header"]["cluster_id"].as_str().expect("an id").parse().expect("a number");
        let text = fs::read_to_string(four.keys.join(format!("{name}.key"))).expect("the key");
        let mut secret = [0; 32];
        for (place, byte) in secret.iter_mut().enumerate() {
            *byte = u8::from_str_radix(&text[2 * place..2 * place + 2], 16).expect("hex");
        }
        let public = BTreeMap::from([(NodeId(0), Keys::public_of(secret))]);
        let keys = Keys::new(cluster, NodeId(0), secret, &public).expect("keys");
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        listener.set_nonblocking(true).expect("it can be");
        let address = listener.local_addr().expect("bound");
        let (ends, mut ended) = tokio::sync::oneshot::channel::<()>();
        let name = name.to_owned();
        std::thread::spawn(move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
            runtime.expect("a runtime").block_on(async move {
                let listener = tokio::net::TcpListener::from_std(listener).expect("a socket");
                loop {
                    tokio::select! {
                        _ = &mut ended => return,
                        accepted = listener.accept() => {
                            let Ok((socket, _)) = accepted else { return };
                            tokio::spawn(fake(socket, name.clone(), cluster, keys.clone(), lies));
                        }
                    }
                }
            });
        });
        Fake { address, _ends: ends }
    }
}

async fn fake(
    socket: tokio::net::TcpStream,
    name: String,
    cluster: u64,
    keys: Keys,
    lies: bool,
) -> Option<()> {
    let mut connection = h2::server::handshake(socket).await.ok()?;
    let (request, mut respond) = connection.accept().await?.ok()?;
    tokio::spawn(async move { while connection.accept().await.is_some() {} });
    let mut body = request.into_body();
    let said = body.data().await?.ok()?;
    let words = Words::decode(said.slice(5..)).ok()?;
    let Ok(Ask::Hello { client, nonce }) = Ask::decode_all(words.words) else { return None };
    let head =
        http::Response::builder().header("content-type", "application/grpc").body(()).ok()?;
    let mut out = respond.send_response(head, false).ok()?;
    // A put's result with revision 999, which fits no request.
    let lie = Bytes::from_static(&[0xe7, 0x07, 1, 0xe7, 0x07, 0]);
    let mut place = 0;
    let mut say = |items: &[Item]| {
        let items = encode_items(items);
        let what = Digest(statement(client, nonce, place, &items));
        let signature = keys.sign(Subject::Reply, what).0;
        let said = Testimony { name: name.clone(), cluster, place, items, signature };
        place += 1;
        let message = Words { words: said.to_bytes() }.encode_to_vec();
        let mut framed = vec![0];
        framed.extend_from_slice(&(message.len() as u32).to_be_bytes());
        framed.extend_from_slice(&message);
        out.send_data(framed.into(), false)
    };
    say(&[]).ok()?;
    let mut arrived = Vec::new();
    let mut ticks = tokio::time::interval(Duration::from_millis(10));
    // Catching up would bury the proxy in signatures on a busy machine.
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let mut newest = 1;
    loop {
        let data = tokio::select! {
            data = body.data() => data?.ok()?,
            _ = ticks.tick() => {
                if lies {
                    let numbers = newest..newest + 20;
                    let items = numbers.map(|number| Item::Answer { number, bytes: lie.clone() });
                    say(&items.collect::<Vec<_>>()).ok()?;
                }
                continue;
            }
        };
        let _ = body.flow_control().release_capacity(data.len());
        arrived.extend_from_slice(&data);
        while let Some(prefix) = arrived.first_chunk::<5>() {
            let length = u32::from_be_bytes([prefix[1], prefix[2], prefix[3], prefix[4]]) as usize;
            if arrived.len() < 5 + length {
                break;
            }
            let message: Vec<u8> = arrived.drain(..5 + length).skip(5).collect();
            let asked = Words::decode(&message[..])
                .ok()
                .and_then(|words| Ask::decode_all(words.words).ok());
            if let Some(Ask::Request { number, .. }) = &asked {
                newest = *number;
            }
            if let (true, Some(Ask::Watch(request))) = (lies, asked) {
                let watch = request.watch_id;
                let event = |revision| Item::Event {
                    watch,
                    revision,
                    bytes: Bytes::from_static(b"Z\x02\x12\0"),
                };
                say(&[
                    Item::Watching(watch),
                    event(request.start_revision),
                    event(1_000_000),
                    Item::Progress(i64::MAX),
                ])
                .ok()?;
            }
        }
    }
}

/// One member of four lies with a valid key: responses and events are correct, and the log names
/// the member. With two more silent ones, fewer than f + 1 agree: the proxy refuses, and the error
/// lists the members' answers.
#[test]
fn liars_are_outvoted_and_named() {
    let four = Four::start();
    let liar = Fake::start(&four, "m3", true);
    let mut endpoints = four.endpoints();
    endpoints[3] = liar.address.to_string();
    let proxy = four.proxy(&endpoints, &["--retry-after=0.1"]);
    let mut client = proxy.client();
    let mut watching = proxy.client().watch(&json!({ "key": base64("k") }));
    watching.next_with("\"created\":true");
    for round in 0..40 {
        let revision = client.put("k", &round.to_string()).expect("put");
        assert!(revision < 999, "the liar's answer");
        assert_eq!(client.read("k").expect("read"), Some(base64(round.to_string())));
        let line = watching.next_with("kv");
        assert!(line.contains(&base64(round.to_string())), "round {round}: {line}");
    }
    // Each command was executed once: the key's version counts them.
    let read = client.call("/v3/kv/range", &json!({ "key": base64("k") })).expect("read");
    assert_eq!(number(&read["kvs"][0]["version"]), 40, "{read}");
    until("it is named", || {
        proxy.log().contains("signed a different answer") && proxy.log().contains("m3")
    });
    drop(proxy);

    let (one, two) = (Fake::start(&four, "m1", false), Fake::start(&four, "m2", false));
    (endpoints[1], endpoints[2]) = (one.address.to_string(), two.address.to_string());
    let keys = four.keys.join("pbft.keys");
    let extra = ["--retry-after=0.05", "--command-timeout=5"];
    let proxy = Proxy::start(&keys, &endpoints, four.cluster.directory(), &extra);
    until("it listens", || TcpStream::connect(("127.0.0.1", proxy.port)).is_ok());
    let put = json!({ "key": base64("k"), "value": base64("no") });
    let why = refusal(proxy.client().call("/v3/kv/put", &put));
    assert!(why.contains("1 of 4 members agree on an answer, and 2 are needed"), "{why}");
    assert!(why.contains("m1 is silent, m2 is silent, m0, m3 disagree"), "{why}");
}

/// Forwards a connection in both directions, and changes a byte of the member's data now and then.
fn garble(port: u16) -> u16 {
    let responses = |mut member: &TcpStream, mut client: &TcpStream| {
        let mut buffer = [0; 1024];
        while let count @ 1.. = member.read(&mut buffer)? {
            // Longer than the control frames of HTTP/2: a signed answer, which ends with its
            // signature.
            if count > 60 {
                buffer[count - 1] ^= 1;
            }
            client.write_all(&buffer[..count])?;
        }
        Ok(())
    };
    relay::start(port, relay::unchanged(), Arc::new(responses))
}

/// Data changed in transit is rejected: with one such connection the proxy serves, with three it
/// does not start.
#[test]
fn corrupted_answers_are_rejected() {
    let four = Four::start();
    let mut endpoints = four.endpoints();
    endpoints[0] = format!("127.0.0.1:{}", garble(four.cluster.members[0].client));
    let proxy = four.proxy(&endpoints, &["--retry-after=0.1"]);
    let mut client = proxy.client();
    for round in 0..10 {
        client.put("g", &round.to_string()).expect("put");
        assert_eq!(client.read("g").expect("read"), Some(base64(round.to_string())));
    }
    until("it is told", || proxy.log().contains("no response from this member"));
    for place in [1, 2] {
        endpoints[place] = format!("127.0.0.1:{}", garble(four.cluster.members[place].client));
    }
    let said = fails(&four.keys.join("pbft.keys"), &endpoints, &["--command-timeout=1"]);
    assert!(said.contains("fewer than 2 of 4 members prove by signature"), "{said}");
}

fn fails(keys: &Path, endpoints: &[String], extra: &[&str]) -> String {
    let (status, said) = ended(proxy_command(keys, endpoints, free_ports(1)[0]).args(extra));
    assert!(!status.success());
    said
}

/// Every configuration error is reported in one sentence, with the allowed values.
#[test]
fn wrong_starts_are_refused() {
    let raft = Cluster::start(1, &["--log-level=warn"]);
    let folder = raft.directory();
    let made =
        Command::new(SYNOD).args(["keygen", "a", "b", "c", "d", "--into"]).arg(folder).output();
    assert!(made.expect("keygen runs").status.success());
    let keys = folder.join("pbft.keys");
    let nobody: Vec<String> =
        free_ports(4).iter().map(|port| format!("127.0.0.1:{port}")).collect();
    let said = fails(&folder.join("none"), &nobody, &[]);
    assert!(said.contains("`synod keygen` creates both files"), "{said}");
    let said = fails(&keys, &nobody[..3], &[]);
    assert!(
        said.contains("--endpoints names 3 member(s)") && said.contains("the keys of 4"),
        "{said}"
    );
    let twice: Vec<String> = vec![nobody[0].clone(); 4];
    assert!(fails(&keys, &twice, &[]).contains("is listed twice"));
    assert!(
        fails(&keys, &nobody, &["--retry-after=0"])
            .contains("--retry-after=0: expected 0.001 to 3600 seconds")
    );
    let (_, said) = ended(&mut proxy_command(&keys, &nobody, raft.members[0].client));
    assert!(said.contains("cannot listen on") && said.contains("--listen-client-urls"), "{said}");
    let mut endpoints = nobody.clone();
    endpoints[0] = format!("127.0.0.1:{}", raft.members[0].client);
    let said = fails(&keys, &endpoints, &["--command-timeout=3"]);
    assert!(said.contains("protocol raft does not give signed answers"), "{said}");
    assert!(said.contains("it cannot be reached"), "{said}");
}

/// The proxy reaches members over TLS, and serves clients that show a certificate; without one it
/// refuses them.
#[test]
fn tls_on_both_sides() {
    let certificates = tempfile::tempdir().expect("a folder");
    let folder = certificates.path();
    let authority = Authority::new(folder, "ours");
    let (server, alice) = (authority.sign(folder, "server"), authority.sign(folder, "alice"));
    let four = Four::start_with(|port| {
        vec![
            format!("--listen-client-urls=http://127.0.0.1:{port},https://127.0.0.1:{port}"),
            format!("--cert-file={}", server[0]),
            format!("--key-file={}", server[1]),
        ]
    });
    let endpoints: Vec<_> =
        four.endpoints().iter().map(|endpoint| format!("https://{endpoint}")).collect();
    let secure = format!("https://127.0.0.1:{}", free_ports(1)[0]);
    let (listen, file) =
        (format!("--listen-client-urls={secure}"), authority.file.display().to_string());
    let extra = [
        "--cacert",
        &file,
        "--trusted-ca-file",
        &file,
        "--cert-file",
        &server[0],
        "--key-file",
        &server[1],
    ];
    let proxy = four.proxy(&endpoints, &[&extra[..], &[&listen]].concat());
    let put = |identity: &[&str]| {
        let mut command = Command::new(SYNOD);
        ended(
            command
                .args(["put", "a", "b", "--endpoints", &secure, "--cacert", &file])
                .args(identity),
        )
    };
    let (status, said) = put(&["--cert", &alice[0], "--key", &alice[1]]);
    assert!(status.success(), "{said} {}", proxy.log());
    assert_eq!(four.cluster.members[0].client().read("a").expect("a read"), Some(base64("b")));
    let (status, said) = put(&[]);
    assert!(!status.success() && said.contains("certificate required"), "{said}");
    assert!(said.contains("set --cert and --key"), "{said}");
}
