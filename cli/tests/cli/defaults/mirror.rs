//! `make-mirror` repeats a write that got no answer, whose first attempt may still arrive.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpStream};
use std::process::Command;
use std::sync::{Arc, Mutex, mpsc};

use crate::common::{Cluster, Process, SYNOD, base64, relay, until};

/// Reading a connection returns this value in one piece, because each request is one small write.
const LATE_VALUE: &str = "the-late-value";

#[test]
fn a_late_attempt_does_not_overwrite_a_newer_value() {
    let (source, destination) = (Cluster::start(1, &[]), Cluster::start(1, &[]));
    let (release, released) = mpsc::channel::<()>();
    let released = Mutex::new(Some(released));
    // The relay holds the first request with the value back, and ends the mirror's connection.
    let requests: relay::Forward = Arc::new(move |mut from: &TcpStream, mut to: &TcpStream| {
        let mut buffer = vec![0; 1 << 16];
        loop {
            let length = from.read(&mut buffer)?;
            let bytes = &buffer[..length];
            let has_value = String::from_utf8_lossy(bytes).contains(LATE_VALUE);
            let held = has_value.then(|| released.lock().expect("no panic").take()).flatten();
            if let Some(released) = held {
                from.shutdown(Shutdown::Both)?;
                let _ = released.recv();
                to.write_all(bytes)?;
                // The connection stays open until the test ends, so that the request is served.
                let _ = released.recv();
            }
            if length == 0 {
                return Ok(());
            }
            to.write_all(bytes)?;
        }
    });
    let member = &destination.members[0];
    let port = relay::start(member.client, requests, relay::unchanged());
    let _mirror = Process::start(Command::new(SYNOD).args([
        "make-mirror",
        "--endpoints",
        &source.endpoints(),
        &format!("127.0.0.1:{port}"),
    ]));
    let has = |value: &str| member.client().read("key").expect("a read") == Some(base64(value));
    for value in [LATE_VALUE, "newer"] {
        source.members[0].client().put("key", value).expect("a put");
        until("the mirror has the value", || has(value));
    }

    let proposals = || member.metric("etcd_server_proposals_applied_total");
    let before = proposals();
    release.send(()).expect("the relay waits");
    until("the late attempt is applied", || proposals() > before);
    assert!(has("newer"));
}
