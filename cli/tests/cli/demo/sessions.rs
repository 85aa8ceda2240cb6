//! `--member` and `--session` with a cluster that is no demo.

use super::assert_has;
use crate::common::Cluster;
use crate::common::shell::Shell;

/// A session is kept for each cluster, and a member is found by its name in the list of members.
#[test]
fn sessions_and_members_work_outside_the_demo() {
    let mut shell = Shell::new();
    let clusters = [Cluster::start(3, &[]), Cluster::start(1, &[])];
    for cluster in &clusters {
        shell.endpoints = cluster.endpoints();
        let last = format!("m{}", cluster.members.len() - 1);
        for round in 0..3 {
            shell.run(&format!("synod put seat {round} --member m0 --session alice"));
            let read =
                format!("synod get seat --member {last} --session alice --consistency sequential");
            assert_eq!(shell.run(&read), format!("seat\n{round}\n"));
        }
    }
    assert_eq!(shell.run("ls synod/sessions/*/alice").lines().count(), 2);
    assert_has(&shell.fail("synod get seat --member m7"), "no member has this name; expected m0");
    assert_has(&shell.fail("synod demo cut m0"), "no demo of this user answers");

    shell.run("for file in synod/sessions/*/alice; do echo broken >$file; done");
    assert_has(&shell.fail("synod get seat --session alice"), "is damaged; delete it");
}
