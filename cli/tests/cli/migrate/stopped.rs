//! `migrate --from-dir` on the data directories of a real etcd cluster that was killed.

use std::process::Command;

use synod_rig::Program;

use crate::common::{Client, Cluster, SYNOD, ended, installed_or_skip, until};

/// One member lags, and the others are killed just after a write. Every majority gives all
/// acknowledged writes, and anything less fails.
#[test]
fn no_acknowledged_write_is_omitted() {
    if !installed_or_skip("etcd", "--version") {
        return;
    }
    let etcd = Cluster::of(Program::etcd("etcd".as_ref()).expect("etcd"), 3);
    let put = |member: usize, key: &str| {
        let port = etcd.members[member].client;
        until("etcd takes a write", || Client::at(port).put(key, "").is_ok());
    };
    for member in &etcd.members {
        member.start();
    }
    put(0, "first");
    etcd.members[0].kill();
    put(1, "second");
    put(1, "third");
    etcd.members[1].kill();
    etcd.members[2].kill();

    let file = etcd.directory().join("copy.db");
    let migrate = |members: &[usize], flags: &[&str]| {
        let mut command = Command::new(SYNOD);
        command.args(["migrate", "--into"]).arg(&file).args(flags);
        for member in members {
            command.arg("--from-dir").arg(&etcd.members[*member].data);
        }
        ended(&mut command)
    };
    for minority in [&[0][..], &[1], &[2, 2]] {
        let (status, said) = migrate(minority, &[]);
        assert!(!status.success() && said.contains("only 1 of etcd's 3 voters"), "{said}");
        assert!(!file.exists());
    }
    for majority in [[0, 1], [2, 0], [1, 2]] {
        let (status, said) = migrate(&majority, &[]);
        assert!(status.success(), "{said}");
        let (_, said) =
            ended(Command::new(SYNOD).args(["snapshot", "status", "-wjson"]).arg(&file));
        assert!(said.contains("\"totalKey\":3,"), "{said}");
    }

    let (status, said) = migrate(&[0], &["--uncommitted"]);
    assert!(status.success() && said.contains("may lack acknowledged writes"), "{said}");
    let other_cluster = format!("--from-dir={}", super::fixture().0.display());
    let (status, said) = migrate(&[0, 1], &[&other_cluster]);
    assert!(!status.success() && said.contains("different etcd clusters"), "{said}");
    let (status, said) = migrate(&[0, 1], &["--wal-dir=log"]);
    assert!(status.code() == Some(2) && said.contains("once for each"), "{said}");
}
