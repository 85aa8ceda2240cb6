//! Two real members with `synod witness`. `tests/witness` has the buckets and the older release.

use std::fs;
use std::process::{Command, Stdio};

use serde_json::json;
use tempfile::TempDir;

use crate::common::authority::Authority;
use crate::common::{
    Client, Cluster, Member, Process, Profile, SYNOD, Signal, base64, eventually, free_ports,
    synod, until,
};

/// The port and the directory of a `synod witness`.
struct Witness {
    port: u16,
    directory: TempDir,
}

impl Witness {
    fn new() -> Witness {
        Witness { port: free_ports(1)[0], directory: tempfile::tempdir().unwrap() }
    }

    fn flag(&self) -> String {
        format!("--witness-url=http://127.0.0.1:{}", self.port)
    }

    fn start(&self) -> Process {
        self.start_with("http", &[])
    }

    fn start_with(&self, scheme: &str, flags: &[&str]) -> Process {
        let mut command = Command::new(SYNOD);
        command.args(["witness", &format!("--listen-url={scheme}://127.0.0.1:{}", self.port)]);
        command.args(flags).arg("--data-dir").arg(self.directory.path());
        let process = Process::start(command.stderr(Stdio::null()));
        until("the witness answers", || Client::at(self.port).get("/health").is_ok());
        process
    }

    /// Returns the status and the ETag of a write with this condition.
    fn put(&self, name: &str, (header, value): (&str, &str), body: &[u8]) -> (u16, String) {
        let mut client = Client::at(self.port).with_header(header, value);
        let response = client.request("PUT", &format!("/v1/objects/{name}"), body).unwrap();
        (response.status, response.header("etag").unwrap_or_default().to_owned())
    }
}

#[track_caller]
fn await_status(member: &Member, expected: &str) {
    until(expected, || synod(&["status", "--endpoints", &member.endpoint()]).1.contains(expected));
}

#[track_caller]
pub(super) fn await_protection(cluster: &Cluster) {
    let is_protected = |member: &Member| member.metric("synod_witness_can_lose_member") == Some(1);
    until("the pair can lose a member", || cluster.members[..2].iter().all(is_protected));
}

/// Kills one of the first two members, and lets the other write `alone`.
#[track_caller]
fn lose(cluster: &Cluster, victim: usize) {
    await_protection(cluster);
    cluster.members[victim].kill();
    until("the survivor writes", || cluster.members[1 - victim].client().put("alone", "x").is_ok());
}

/// Of concurrent writes one wins, it survives a kill, and bad requests and damage grant nothing.
#[test]
fn the_server_swaps_atomically_within_its_limits() {
    let witness = Witness::new();
    let process = witness.start_with("http", &["--max-objects=2"]);
    let create = ("if-none-match", "*");
    let (_, version) = witness.put("a", create, b"old");
    let mut statuses = std::thread::scope(|scope| {
        let write = || witness.put("a", ("if-match", &version), b"new").0;
        [(); 4].map(|()| scope.spawn(write)).map(|writer| writer.join().unwrap())
    });
    statuses.sort_unstable();
    assert_eq!(statuses, [200, 412, 412, 412]);
    drop(process);

    let _process = witness.start_with("http", &["--max-objects=2"]);
    let send = |method, name| {
        Client::at(witness.port).request(method, &format!("/v1/objects/{name}"), b"").unwrap()
    };
    assert_eq!(send("GET", "a").body, b"new");
    assert_eq!((send("PUT", "a").status, send("DELETE", "a").status), (428, 405));
    assert_eq!(witness.put("b", create, &[0; 4097]).0, 400);
    for (name, status) in [("a", 412), ("a/b", 400), ("", 400), ("b-race", 200), ("c", 507)] {
        assert_eq!(witness.put(name, create, b"x").0, status, "{name}");
    }
    send("DELETE", "b-race");
    assert_eq!(witness.put("c", create, b"x").0, 200);

    let file = witness.directory.path().join("a.object");
    fs::write(&file, [fs::read(&file).unwrap(), vec![0]].concat()).unwrap();
    assert_eq!(send("GET", "a").status, 404);
}

/// A witness that cannot write says so before a member needs it.
#[test]
fn a_witness_that_cannot_write_is_unhealthy() {
    let witness = Witness::new();
    let _process = witness.start();
    let status = |path| Client::at(witness.port).get(path).unwrap().status;
    assert_eq!(status("/v1/objects/a"), 404);
    fs::remove_dir_all(witness.directory.path()).unwrap();
    until("the witness notices", || status("/health") == 500);
    assert_eq!(status("/v1/objects/a"), 500);
}

/// Calls cause no request to the witness and need none, and a lost object is replaced.
#[test]
fn clients_do_not_depend_on_the_witness() {
    let witness = Witness::new();
    let process = witness.start();
    // A false suspicion on a busy machine would cause a claim.
    let cluster = Cluster::start(2, &[&witness.flag(), "--election-timeout=2000"]);
    await_protection(&cluster);
    let count = |kind| {
        Client::at(witness.port)
            .metric(&format!("synod_witness_server_{kind}_total"))
            .unwrap()
            .unwrap()
    };
    let make_calls = || {
        for member in cluster.members.iter().cycle().take(100) {
            member.client().put("key", "value").unwrap();
            member.client().read("key").unwrap();
        }
    };
    let start = std::time::Instant::now();
    let reads = count("reads");
    let writes = count("writes");
    make_calls();
    let requests = count("reads") - reads + count("writes") - writes;
    assert!(requests <= 10.0 + start.elapsed().as_secs_f64(), "only periodic requests");

    drop(process);
    await_status(&cluster.members[0], "witness: UNREACHABLE");
    make_calls();
    assert_eq!(cluster.members[0].client().page("/readyz").unwrap(), "ok\n");
    fs::remove_dir_all(witness.directory.path()).unwrap();
    let _process = witness.start();
    lose(&cluster, 0);

    // The holder could not restart without its object, and says so.
    for file in fs::read_dir(witness.directory.path()).unwrap().flatten() {
        if file.path().extension().is_some_and(|extension| extension == "object") {
            fs::remove_file(file.path()).unwrap();
        }
    }
    await_status(&cluster.members[1], "do not restart it");
    assert_eq!(cluster.members[1].metric("synod_witness_faulty"), Some(1));
}

/// In a rolling reboot, the holder stops only when its peer can continue, and until then that peer
/// is not ready.
#[test]
fn a_planned_stop_waits_for_the_peer() {
    let witness = Witness::new();
    let _process = witness.start();
    let cluster = Cluster::start(2, &[&witness.flag(), "--witness-stop-timeout=5m"]);
    let [holder, peer] = &cluster.members[..] else { unreachable!() };
    lose(&cluster, 1);
    await_status(holder, "witness: ALONE: m0");
    holder.signal(Signal::TERM).unwrap();
    holder.await_log("delaying the stop");
    holder.client().put("key", "late").unwrap();
    peer.start();
    assert!(holder.await_exit().success());
    assert_eq!(
        eventually("the peer serves", || peer.client().read("key").ok()),
        Some(base64("late"))
    );

    holder.start();
    until("it is ready", || holder.client().page("/readyz").is_ok_and(|page| page == "ok\n"));
    peer.kill();
    until("a ready member can take over", || holder.client().put("key", "last").is_ok());
}

/// When the holder is lost, its peer waits, until it is forced to continue without the last writes.
#[test]
fn the_way_out_is_a_forced_start() {
    let witness = Witness::new();
    let _process = witness.start();
    let cluster = Cluster::start(2, &[&witness.flag()]);
    let [holder, peer] = &cluster.members[..] else { unreachable!() };
    holder.client().put("both", "x").unwrap();
    lose(&cluster, 1);
    holder.kill();
    peer.start();
    await_status(peer, "witness: ALONE: m0 has the only copy");
    assert!(peer.client().read("both").is_err());
    assert_eq!(peer.client().get("/readyz/witness").unwrap().status, 503);
    peer.terminate();
    peer.start_with("--force-new-cluster");
    cluster.await_ready();
    assert_eq!(peer.client().read("both").unwrap(), Some(base64("x")));
    assert_eq!(peer.client().read("alone").unwrap(), None);
}

/// The loser of a cut sees that the holder lives, and is forced only with the override.
#[test]
fn a_forced_start_is_refused_beside_the_holder() {
    let witness = Witness::new();
    let _process = witness.start();
    let cluster = Cluster::start_in(Profile::Relayed, 2, &[&witness.flag()]);
    let loser = &cluster.members[1];
    lose(&cluster, 1);
    cluster.rig().isolate(1);
    loser.start();
    await_status(loser, "m0 decides alone, and last wrote to the witness");
    loser.kill();
    let (status, said) = loser.run_to_the_end("--force-new-cluster");
    assert!(!status.success() && said.contains("still writes to the witness"), "{said}");

    loser.add_flags(["--witness-ignore-holder"]);
    loser.start_with("--force-new-cluster");
    loser.await_log("no longer waiting for them");
    await_status(&cluster.members[0], "has closed the witness's object");
}

/// A read replica with the holder's last writes is named, and locks the holder out when it is forced.
#[test]
fn a_read_replica_saves_the_holders_writes() {
    let witness = Witness::new();
    let _process = witness.start();
    let mut cluster = Cluster::start(2, &[&witness.flag()]);
    super::read_replicas::add_learner(&mut cluster, "--read-replica");
    let [holder, peer, replica] = &cluster.members[..] else { unreachable!() };
    super::put(&cluster, 1, "both");
    lose(&cluster, 1);
    super::holds(&cluster, 2, "alone");
    holder.kill();
    peer.start();
    await_status(peer, "a read replica or learner has newer data");
    peer.kill();
    let (_, said) = peer.run_to_the_end("--force-new-cluster");
    assert!(said.contains(&format!("{} has newer data", replica.peer_url)), "{said}");

    replica.kill();
    replica.add_flags(["--read-replica=false", "--witness-ignore-holder", "--log-level=info"]);
    replica.start_with("--force-new-cluster");
    super::holds(&cluster, 2, "alone");
    replica.await_log("retiring the witness's registration");
    replica.kill();
    holder.start();
    await_status(holder, "has closed the witness's object");
}

/// A replacement that is added as a voter stops no write, and gets its vote by itself.
#[test]
fn a_replacement_needs_no_promotion() {
    let witness = Witness::new();
    let _process = witness.start();
    let cluster = Cluster::start(2, &[&witness.flag()]);
    let lost = super::id_of(&cluster, 0, 1);
    lose(&cluster, 1);
    super::call(&cluster, 0, "remove", &json!({ "ID": lost })).unwrap();
    fs::remove_dir_all(&cluster.members[1].data).unwrap();
    let request = json!({ "peerURLs": [cluster.members[1].peer_url] });
    let added = super::call(&cluster, 0, "add", &request).unwrap();
    assert_eq!(added["member"]["isLearner"], true);
    super::put(&cluster, 0, "meanwhile");
    cluster.members[1].start_with("--initial-cluster-state=existing");
    lose(&cluster, 0);
    super::holds(&cluster, 1, "meanwhile");
}

/// Rolling restarts add, move and remove a witness. The old witness serves until the new one works.
#[test]
fn the_witness_is_added_moved_and_removed() {
    let cluster = Cluster::start(2, &[]);
    let restart_with = |flag: &str| {
        for member in &cluster.members {
            member.terminate();
            member.start_with(flag);
            cluster.await_ready();
        }
    };
    let [old, new] = [Witness::new(), Witness::new()];
    let old_process = old.start();
    restart_with(&old.flag());
    await_protection(&cluster);

    restart_with(&new.flag());
    await_status(&cluster.members[0], "fails its test");
    lose(&cluster, 1);
    cluster.revive(1);

    let _new_process = new.start();
    for member in &cluster.members {
        await_status(member, &format!("(using http://127.0.0.1:{})", new.port));
    }
    drop(old_process);
    lose(&cluster, 0);
    cluster.revive(0);

    restart_with("--witness-url=");
    until("there is no witness", || {
        cluster.members[0].metric("synod_witness_configured") == Some(0)
    });
}

/// Three voters do not use the witness, and the remaining two use it again.
#[test]
fn a_pair_grows_to_three_and_returns() {
    let witness = Witness::new();
    let _process = witness.start();
    let mut cluster = Cluster::start(2, &[&witness.flag()]);
    await_protection(&cluster);
    cluster.prepare_member();
    let change =
        |path, request| eventually(path, || cluster.members[0].client().call(path, &request).ok());
    let added =
        change("/v3/cluster/member/add", json!({ "peerURLs": [cluster.members[2].peer_url] }));
    cluster.revive(2);
    await_status(&cluster.members[0], "witness: NOT IN USE");
    change("/v3/cluster/member/remove", json!({ "ID": added["member"]["ID"] }));
    lose(&cluster, 1);
}

/// The witness serves only members with an allowed certificate.
#[test]
fn the_witness_checks_client_certificates() {
    let directory = tempfile::tempdir().unwrap();
    let authority = Authority::new(directory.path(), "ca");
    let ca = authority.file.to_str().unwrap();
    let [certificate, key] = authority.sign(directory.path(), "witness");
    let witness = Witness::new();
    let files = ["--cert-file", &certificate, "--key-file", &key, "--trusted-ca-file", ca];
    let _process =
        witness.start_with("https", &[&files[..], &["--client-cert-allowed-cn=shop"]].concat());
    let url = witness.flag().replace("http", "https");
    let start_as = |name| {
        let [certificate, key] = authority.sign(directory.path(), name);
        Cluster::start(
            2,
            &[
                &url,
                "--witness-cert-file",
                &certificate,
                "--witness-key-file",
                &key,
                "--witness-trusted-ca-file",
                ca,
            ],
        )
    };
    await_status(&start_as("stranger").members[0], "last error");
    lose(&start_as("shop"), 0);
}

/// Unusable flags stop the start, and no message repeats a password.
#[test]
fn bad_flags_are_refused() {
    let url = Witness::new().flag();
    let cluster = Cluster::prepare(1, &[&url]);
    for (flag, expected) in [
        ("--witness-url=file:///shared", "a file system cannot be a witness"),
        ("--witness-url=http://user:hush@127.0.0.1:1", "without credentials"),
        ("--protocol=multipaxos", "needs --protocol=raft"),
        ("--witness-key-file=key", "need each other"),
        ("--witness-trusted-ca-file=ca", "need https://"),
    ] {
        let (status, output) = cluster.members[0].run_to_the_end(flag);
        assert!(
            !status.success() && output.contains(expected) && !output.contains("hush"),
            "{output}"
        );
    }
}
