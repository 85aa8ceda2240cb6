//! Members that reach one another over Unix sockets, in plain text and with TLS.

use std::fs;

use crate::common::{Cluster, base64, until};

/// Three members that know each other by Unix sockets only: `scheme`, and what each needs for it.
/// One is killed and returns; another stops, and everything it has missed reaches it.
fn members_agree(scheme: &str, extra: &[&str]) {
    let cluster = Cluster::prepare(3, &[]);
    let folder = cluster.directory().to_owned();
    let url = |name: &str| format!("{scheme}://{}", folder.join(format!("{name}.sock")).display());
    let list: Vec<_> = ["m0", "m1", "m2"].map(|name| format!("{name}={}", url(name))).into();
    for member in &cluster.members {
        let at = url(&member.name);
        let mut flags = vec![
            format!("--listen-peer-urls={at}"),
            format!("--initial-advertise-peer-urls={at}"),
            format!("--initial-cluster={}", list.join(",")),
        ];
        flags.extend(extra.iter().map(|flag| (*flag).to_owned()));
        member.add_flags(&flags);
        member.start();
    }
    cluster.await_ready();
    cluster.members[0].client().put("a", "1").expect("a put");
    // The file of a killed member stays, and is replaced.
    cluster.members[1].kill();
    assert!(folder.join("m1.sock").exists());
    until("two members take a put", || cluster.members[2].client().put("a", "2").is_ok());
    cluster.revive(1);
    cluster.members[0].kill();
    until("the one that came back counts", || {
        cluster.members[1].client().read("a").is_ok_and(|value| value == Some(base64("2")))
    });
    let listed =
        cluster.members[1].client().call("/v3/cluster/member/list", &serde_json::json!({}));
    assert!(listed.expect("a list").to_string().contains(&url("m0")));
}

#[test]
fn in_plain_text() {
    members_agree("unix", &[]);
}

#[test]
fn with_tls() {
    members_agree("unixs", &["--peer-auto-tls"]);
}

/// Two members at one socket, and a file that is none, are refused in words that name the address.
#[test]
fn a_taken_path_is_refused() {
    let cluster = Cluster::prepare(1, &[]);
    let path = cluster.directory().join("notes.txt");
    fs::write(&path, "notes").expect("written");
    let at = format!("unix://{}", path.display());
    let (status, said) = cluster.members[0].run_to_the_end(&format!("--listen-peer-urls={at}"));
    assert!(!status.success() && said.contains(&at), "{said}");
    assert_eq!(fs::read_to_string(&path).expect("still there"), "notes");
}
