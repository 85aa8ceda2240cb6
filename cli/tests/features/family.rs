//! The same test for every protocol, within its contract.
//!
//! The protocol's description and contract determine what is tested, so no protocol is named here:
//! put, get, watch and lease over the JSON gateway; `kill -9` of as many members as the protocol
//! tolerates, while the others serve; then of all members, after which everything acknowledged is
//! there again.

use serde_json::{Value, json};
use synod_front::contract::{Call, Contract, Level};
use synod_member::protocol::{self, Chosen, PROTOCOLS, ServedProtocol, find};
use synod_rig::Program;

use crate::common::{CallError, Client, Cluster, SYNOD, base64, until};

/// A test for each protocol.
macro_rules! stories {
    ($($test:ident: $protocol:ident,)*) => { $(
        #[test]
        fn $test() {
            story(<synod_protocols::$test::$protocol as synod_core::Described>::NAME);
        }
    )* };
}

synod_protocols::each_protocol!(stories);

/// Flags for faster tests: a shorter block interval for proof of work, and reads after a failover
/// for asynchronous primary-backup.
const EXTRA: &[(&str, &str)] = &[("after-loss", "serve"), ("block-spacing", "250ms")];

/// A folder of another protocol is refused, as is a member that runs another one; flags or cluster
/// sizes that the protocol does not support are refused before anything is written.
#[test]
fn protocols_do_not_mix() {
    let cluster = Cluster::start(1, &[]);
    cluster.members[0].client().put("a", "b").expect("it serves");
    cluster.members[0].kill();
    // A protocol with keys would report the missing keys first.
    let others =
        || PROTOCOLS.iter().filter(|served| served.row.name != "raft" && served.row.name != "pbft");
    for other in others() {
        let (status, said) =
            cluster.members[0].run_to_the_end(&format!("--protocol={}", other.row.name));
        assert!(!status.success() && said.contains("was written by --protocol=raft"), "{said}");
        for flag in
            other.row.flags.iter().filter(|flag| !protocol::owners(flag.name).contains(&"raft"))
        {
            let (status, said) =
                cluster.members[0].run_to_the_end(&format!("--{}=true", flag.name));
            assert!(
                !status.success() && said.contains("does not apply to --protocol=raft"),
                "{said}"
            );
        }
    }
    for served in PROTOCOLS.iter().filter(|served| !(served.row.sizes.possible)(1)) {
        let alone = Cluster::prepare(1, &["--log-level=error"]);
        let (status, said) =
            alone.members[0].run_to_the_end(&format!("--protocol={}", served.row.name));
        let why = format!(
            "--protocol={} cannot be started with 1 member: expected {}",
            served.row.name, served.row.sizes.rule
        );
        assert!(!status.success() && said.contains(&why), "{said}");
    }
    // One of two members runs another protocol: neither accepts the other's messages, and both log
    // the reason.
    let other =
        others().find(|served| (served.row.sizes.possible)(2)).expect("a protocol for two members");
    let two = Cluster::prepare(2, &["--log-level=warn"]);
    two.members[0].start();
    two.members[1].start_with(&format!("--protocol={}", other.row.name));
    let why = format!(
        "protocol mismatch: the peer runs \"{}\", this member runs \"raft\"",
        other.row.name
    );
    until("it is refused", || two.members[0].log_so_far().replace("\\", "").contains(&why));
}

/// The test of one protocol, and how its cluster is started.
struct Story {
    cluster: Cluster,
    served: &'static ServedProtocol,
    contract: Contract,
}

fn story(name: &str) {
    let served = find(name).expect("it is in the family");
    let extra =
        || EXTRA.iter().filter(|(flag, _)| served.row.flags.iter().any(|own| own.name == *flag));
    let variants: Vec<Vec<(&str, &str)>> = match served.row.variants {
        [] => vec![Vec::new()],
        variants => variants.iter().map(|variant| variant.flags.to_vec()).collect(),
    };
    for variant in variants {
        let given: Vec<(&str, &str)> = variant.into_iter().chain(extra().copied()).collect();
        let flags = Chosen::of(&served.row, &given).expect("its own flags");
        let mut words: Vec<String> =
            given.iter().map(|(flag, value)| format!("--{flag}={value}")).collect();
        words.push(format!("--protocol={name}"));
        let mut program = Program::synod(SYNOD).with_flags(words);
        if served.row.flags.iter().any(|flag| flag.name == "pbft-key") {
            program = program.with_keys();
        }
        let cluster = Cluster::of(program, served.row.sizes.usual);
        cluster.start_all();
        cluster.await_ready();
        let contract = synod_member::contract::of(served, &flags);
        Story { cluster, served, contract }.run();
    }
}

impl Story {
    fn run(self) {
        self.keys();
        self.watch();
        self.lease();
        self.refusals();
        self.losses();
        self.all_killed();
    }

    fn count(&self) -> usize {
        self.cluster.members.len()
    }

    fn gives(&self, call: Call, level: Level) -> bool {
        self.contract.check(call, level).is_ok()
    }

    fn client(&self, member: usize) -> Client {
        // The strongest level that the protocol supports.
        let level = Level::ALL
            .into_iter()
            .find(|level| self.gives(Call::Read, *level))
            .expect("one at least");
        self.client_at(member, level)
    }

    fn client_at(&self, member: usize, level: Level) -> Client {
        self.cluster.members[member].client().with_header("synod-consistency", level.name())
    }

    /// Puts a key at a member, with retries while there is no leader.
    fn put(&self, member: usize, key: &str, value: &str) {
        until("a put is acknowledged", || match self.client(member).put(key, value) {
            Ok(_) => true,
            Err(CallError::Refused(why)) if why["code"] != 14 => {
                panic!("{}: {why}", self.served.row.name)
            }
            Err(_) => false,
        });
    }

    /// Reads a key at a member until it has the expected value: at once for linearizable reads, and
    /// eventually otherwise.
    fn shows(&self, member: usize, key: &str, value: Option<&str>) {
        let wanted = value.map(base64);
        let once = self.gives(Call::Read, Level::Linearizable);
        until("a read shows it", || match self.client(member).read(key) {
            Ok(found) => {
                assert!(!once || found == wanted, "{key}: {found:?} instead of {wanted:?}");
                found == wanted
            }
            Err(CallError::Refused(why)) if why["code"] != 14 => {
                panic!("{}: {why}", self.served.row.name)
            }
            Err(_) => false,
        });
    }

    /// A write acknowledged by any member is visible at every member.
    fn keys(&self) {
        for member in 0..self.count() {
            self.put(member, &format!("from-{member}"), "1");
        }
        for member in 0..self.count() {
            for other in 0..self.count() {
                self.shows(member, &format!("from-{other}"), Some("1"));
            }
        }
    }

    /// A watch at one member gets the events of a put at another.
    fn watch(&self) {
        let (at, from) = (self.count() - 1, 0);
        let mut watch =
            self.cluster.members[at].client().watch(&json!({ "key": base64("watched") }));
        watch.next_with("\"created\":true");
        self.put(from, "watched", "seen");
        watch.next_with(&base64("seen"));
    }

    /// A key with a lease exists while the lease is renewed, and is deleted when it expires.
    fn lease(&self) {
        let granted = self.client(0).call("/v3/lease/grant", &json!({ "TTL": "3600" }));
        if !self.gives(Call::Lease, Level::Linearizable) {
            self.is_refusal(Call::Lease, granted);
            return;
        }
        let id = granted.expect("a lease")["ID"].clone();
        let put = json!({ "key": base64("leased"), "value": base64("1"), "lease": id });
        self.client(0).call("/v3/kv/put", &put).expect("put");
        let alive =
            self.client(1).call("/v3/lease/keepalive", &json!({ "ID": id })).expect("renewed");
        assert_eq!(alive["result"]["TTL"], "3600", "{alive}");
        self.shows(1, "leased", Some("1"));
        self.client(1).call("/v3/lease/revoke", &json!({ "ID": id })).expect("revoked");
        self.shows(0, "leased", None);
        // This lease is not renewed.
        until("a key is put before its lease expires", || {
            let short =
                self.client(0).call("/v3/lease/grant", &json!({ "TTL": "1" })).expect("a lease");
            let put = json!({ "key": base64("short"), "value": base64("1"), "lease": short["ID"] });
            self.client(0).call("/v3/kv/put", &put).is_ok()
        });
        until("the lease ends", || self.client(0).read("short").is_ok_and(|found| found.is_none()));
    }

    /// The server refuses what the contract lacks, with the contract's text.
    fn refusals(&self) {
        let read = json!({ "key": base64("from-0") });
        for level in Level::ALL.into_iter().filter(|level| !self.gives(Call::Read, *level)) {
            let mut client = self.client_at(0, level);
            self.is(self.contract.check(Call::Read, level), client.call("/v3/kv/range", &read));
        }
        if !self.gives(Call::Compare, Level::Linearizable) {
            let txn = json!({ "compare": [{ "key": base64("a"), "target": "VERSION" }] });
            self.is_refusal(Call::Compare, self.client(0).call("/v3/kv/txn", &txn));
        }
        if !self.gives(Call::Compact, Level::Linearizable) {
            self.is_refusal(
                Call::Compact,
                self.client(0).call("/v3/kv/compaction", &json!({ "revision": "1" })),
            );
        }
    }

    fn is_refusal(&self, call: Call, outcome: Result<Value, CallError>) {
        self.is(self.contract.check(call, Level::Linearizable), outcome);
    }

    fn is(
        &self,
        expected: Result<(), synod_front::status::Status>,
        outcome: Result<Value, CallError>,
    ) {
        let expected = expected.expect_err("the contract refuses it");
        match outcome {
            Err(CallError::Refused(reply)) => {
                assert_eq!(reply["code"], expected.code as u16, "{reply}");
                assert_eq!(reply["message"], *expected.message, "{reply}");
            }
            other => panic!("{}: {other:?}", expected.message),
        }
    }

    /// As many members as the protocol tolerates are killed, including the leader; the others
    /// serve, and the killed ones catch up after a restart.
    fn losses(&self) {
        let losses = (self.served.row.losses_max)(self.count());
        let first = self.cluster.leader().unwrap_or(0);
        let lost: Vec<usize> =
            (first..first + losses).map(|member| member % self.count()).collect();
        for member in &lost {
            self.cluster.members[*member].kill();
        }
        let there: Vec<usize> = (0..self.count()).filter(|member| !lost.contains(member)).collect();
        for member in &there {
            self.put(*member, &format!("without-{member}"), "1");
        }
        self.cluster.start_all();
        self.cluster.await_ready();
        for member in 0..self.count() {
            for from in &there {
                self.shows(member, &format!("without-{from}"), Some("1"));
            }
        }
    }

    /// After all members were killed at once, everything acknowledged is there.
    fn all_killed(&self) {
        self.put(0, "last", "1");
        for member in 0..self.count() {
            self.shows(member, "last", Some("1"));
        }
        self.cluster.kill_all();
        self.cluster.start_all();
        self.cluster.await_ready();
        for member in 0..self.count() {
            for key in ["from-0", "watched", "last"] {
                let value = if key == "watched" { "seen" } else { "1" };
                self.shows(member, key, Some(value));
            }
        }
        self.put(0, "afterwards", "1");
    }
}
