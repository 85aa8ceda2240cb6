//! What clients use. `family` has puts, watches and leases, and `manual` has users and `undo`.

use std::process::Command;

use synod_rig::{Program, Tls};

use crate::common::shell::Shell;
use crate::common::{Client, Cluster, Process, SYNOD, base64, free_ports, until};

fn one_member() -> Shell {
    let mut shell = Shell::new();
    shell.serve("synod serve --data-dir data");
    shell
}

#[test]
fn a_transaction_compares() {
    let shell = one_member();
    let transaction =
        r#"printf 'version("a") = "0"\n\nput a first\n\nput a second\n\n' | synod txn"#;
    shell.run(&format!("{transaction} # prints SUCCESS"));
    shell.run(&format!("{transaction} # prints FAILURE"));
    shell.run("synod get a # prints second");
}

#[test]
fn a_lock_is_held_while_its_command_runs() {
    let shell = one_member();
    shell.run("synod lock job -- synod get job/ --prefix --keys-only # prints job/");
    assert_eq!(shell.run("synod get job/ --prefix --keys-only"), "");
}

#[test]
fn a_compaction_discards_old_revisions() {
    let shell = one_member();
    shell.run("synod put a old && synod put a new && synod get a --rev 2 # prints old");
    shell.run("synod compact 3");
    assert!(shell.fail("synod get a --rev 2").contains("compacted"));
}

#[test]
fn a_quota_limits_its_prefix() {
    let shell = one_member();
    shell.run("synod quota set /a/ --keys 1 && synod put /a/1 x && synod put /b/1 x");
    assert!(shell.fail("synod put /a/2 x").contains("quota"));
}

#[test]
fn tls_admits_only_clients_with_a_certificate() {
    let cluster = synod_rig::Cluster::builder(&Program::synod(SYNOD), 1).tls(Tls::Mutual);
    let cluster = cluster.start().expect("a cluster");
    let certificate = cluster.certificate().expect("a certificate");
    let put = format!("synod put a b --endpoints {}", cluster.member(0).client_url);
    let shell = Shell::new();
    shell.run(&format!("{put} {} # prints OK", certificate.client_flags().join(" ")));
    shell.fail(&format!("{put} --cacert {}", certificate.authority.display()));
}

#[test]
fn the_proxy_serves_a_pbft_cluster() {
    let cluster = Cluster::of(Program::synod(SYNOD).with_flags(["--protocol=pbft"]).with_keys(), 4);
    cluster.start_all();
    cluster.await_ready();
    let port = free_ports(1)[0];
    let keys = cluster.directory().join("keys/pbft.keys");
    let _proxy = Process::start(Command::new(SYNOD).args([
        "proxy".to_owned(),
        format!("--endpoints={}", cluster.endpoints()),
        format!("--pbft-peers-keys={}", keys.display()),
        format!("--listen-client-urls=http://127.0.0.1:{port}"),
    ]));
    until("the proxy writes", || Client::at(port).put("a", "b").is_ok());
    until("a member has the write", || {
        cluster.members[0].client().read("a").is_ok_and(|value| value == Some(base64("b")))
    });
}
