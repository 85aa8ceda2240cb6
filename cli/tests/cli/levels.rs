//! The four consistency levels with real members: what a session reads from a replica that was
//! suspended, and which reads have no such guarantee.

use serde_json::json;

use crate::common::{CallError, Client, Cluster, base64, eventually, until};

/// A client of a member, with these headers.
fn client(cluster: &Cluster, member: usize, headers: &[(&str, &str)]) -> Client {
    let client = cluster.members[member].client();
    headers.iter().fold(client, |client, (name, value)| client.with_header(name, value))
}

/// The code and message of an error.
fn refused<T: std::fmt::Debug>(outcome: Result<T, CallError>) -> (i64, String) {
    match outcome {
        Err(CallError::Refused(reply)) => (
            reply["code"].as_i64().unwrap_or_default(),
            reply["message"].as_str().unwrap_or_default().to_owned(),
        ),
        other => panic!("{other:?}"),
    }
}

/// With a token, a session sees its own writes and earlier reads at a replica that was suspended
/// meanwhile; without one, that replica may return an old state. An isolated replica answers only
/// reads that it can guarantee, and refuses the others with the reason.
#[test]
fn sessions_read_their_writes_at_any_replica() {
    // The reads below must end by their own limits, before the replica notices its isolation.
    let cluster = Cluster::start(3, &["--election-timeout=10000"]);
    let leader = cluster.await_leader();
    let sleeper = (leader + 1) % 3;
    let third = 3 - leader - sleeper;

    let mut tokens = Vec::new();
    for round in 0..20 {
        cluster.members[sleeper].pause();
        let token = client(&cluster, leader, &[]).put_for_header(
            "k",
            &format!("v{round}"),
            "synod-session",
        );
        cluster.members[sleeper].resume();
        for level in ["sequential", "causal", "eventual"] {
            let mut reader = client(
                &cluster,
                sleeper,
                &[("synod-consistency", level), ("synod-session", &token)],
            );
            assert_eq!(
                reader.read("k").expect("it comes so far"),
                Some(base64(format!("v{round}"))),
                "{level}"
            );
        }
        tokens.push(token);
    }
    // All tokens received, in one request.
    let all = tokens.join(",");
    let mut reader =
        client(&cluster, third, &[("synod-session", &all), ("synod-consistency", "causal")]);
    assert_eq!(reader.read("k").expect("it has all"), Some(base64("v19")));
    let bounded = [("synod-max-staleness", "1m")];
    assert_eq!(client(&cluster, sleeper, &bounded).read("k").expect("fresh"), Some(base64("v19")));

    // Isolated: the others are suspended.
    let mut writer = client(&cluster, leader, &[]);
    cluster.members[sleeper].pause();
    let unseen = writer.put_for_header("k", "unseen", "synod-session");
    for other in [leader, third] {
        cluster.members[other].pause();
    }
    cluster.members[sleeper].resume();
    // The replica may still receive what was in its sockets when it was suspended, but nothing that
    // the others never sent.
    assert!(
        client(&cluster, sleeper, &[("synod-consistency", "eventual")])
            .read("k")
            .expect("local")
            .is_some()
    );
    let mut strict = client(&cluster, sleeper, &[("synod-max-staleness", "1ms")]);
    let (code, why) = refused(eventually("the replica is stale", || {
        Some(strict.read("k")).filter(Result::is_err)
    }));
    assert!(code == 14 && why.contains("may lag more than 1ms behind"), "{why}");
    let ahead = client(
        &cluster,
        sleeper,
        &[
            ("synod-session", &unseen),
            ("synod-consistency", "sequential"),
            ("grpc-timeout", "500m"),
        ],
    )
    .read("k");
    match ahead {
        // The write had reached it before it was suspended.
        Ok(value) => assert_eq!(value, Some(base64("unseen"))),
        outcome => assert_eq!(refused(outcome).0, 4),
    }
    for other in [leader, third] {
        cluster.members[other].resume();
    }
    until("all is well again", || {
        client(&cluster, sleeper, &[]).read("k").is_ok_and(|value| value == Some(base64("unseen")))
    });
}

/// A leader with lease reads that is suspended until another one is elected does not return
/// overwritten values when it resumes.
#[test]
fn a_lease_does_not_outlive_a_pause() {
    let cluster = Cluster::start(3, &["--lease-reads=true"]);
    for round in 0..3 {
        let old = format!("old {round}");
        let new = format!("new {round}");
        let leader = cluster.await_leader();
        let mut reader = client(&cluster, leader, &[]);
        until("a write", || reader.put("k", &old).is_ok());
        assert_eq!(eventually("a read by its lease", || reader.read("k").ok()), Some(base64(&old)));
        cluster.members[leader].pause();
        until("the others elect one of them", || {
            client(&cluster, (leader + 1) % 3, &[("grpc-timeout", "1000m")]).put("k", &new).is_ok()
        });
        cluster.members[leader].resume();
        assert_eq!(
            eventually("it asks the new leader", || reader.read("k").ok()),
            Some(base64(&new))
        );
    }
}

/// Tokens of another cluster and invalid levels or durations are refused by name, and the
/// connection stays usable.
#[test]
fn nonsense_is_refused_by_name() {
    let cluster = Cluster::start(1, &["--log-level=warn"]);
    let other = Cluster::start(1, &["--log-level=warn"]);
    let foreign = other.members[0].client().put_for_header("a", "b", "synod-session");
    let cut = &foreign[..foreign.len() - 2];
    for (header, value, why) in [
        ("synod-session", foreign.as_str(), "token of cluster"),
        ("synod-session", cut, "checksum does not match"),
        ("synod-session", "-", "not hexadecimal"),
        ("synod-consistency", "strong", "must be linearizable, sequential, causal or eventual"),
        ("synod-max-staleness", "soon", "must be a duration"),
        ("Grpc-Metadata-synod-max-staleness", "-1s", "must be a duration"),
    ] {
        let mut client = client(&cluster, 0, &[(header, value)]);
        let (code, output) = refused(client.put("a", "c"));
        assert!(code == 3 && output.contains(why), "{header}: {value}: {output}");
        client.headers.clear();
        let reply = client
            .call("/v3/kv/range", &json!({ "key": base64("a") }))
            .expect("the connection lives on");
        assert_eq!(reply["count"].as_str(), None, "nothing was written: {reply}");
    }
}
