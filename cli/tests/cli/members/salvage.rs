//! A member without peers repairs values from its own log, and `synod recover` saves what is left
//! of worse damage.

use std::process::Command;

use super::repair::{files, find, overwrite, spoil, value, write};
use crate::common::{Cluster, SYNOD, base64, ended, eventually, synod, until};

const KEYS: u64 = 70;

fn filled(flags: &[&str]) -> Cluster {
    let cluster = Cluster::start(1, &[flags, &["--value-cache-bytes=0"]].concat());
    (0..KEYS).for_each(|number| _ = write(&cluster, &format!("k{number}"), &value(number)));
    until("values are sealed", || {
        files(&cluster.members[0], "values-")
            .iter()
            .flat_map(std::fs::metadata)
            .any(|it| it.len() > 1_000_000)
    });
    cluster
}

/// The keys that a member lacks. All others must be right.
fn absent(cluster: &Cluster) -> Vec<u64> {
    let is_absent = |number: &u64| {
        let found =
            eventually("a read", || cluster.members[0].client().read(&format!("k{number}")).ok());
        found.map(|found| assert!(found == base64(value(*number)), "k{number}")).is_none()
    };
    (0..KEYS).filter(is_absent).collect()
}

/// A whole file of values comes back from the log, and is still there once that log is gone.
#[test]
fn values_come_from_the_own_log() {
    for protocol in ["raft", "paxos"] {
        let cluster = filled(&[&format!("--protocol={protocol}")]);
        let (member, damaged) = (&cluster.members[0], files(&cluster.members[0], "values-"));
        spoil(member, "values-", "truncated");
        assert_eq!(absent(&cluster), [0; 0]);
        until("the file is replaced", || {
            !damaged[0].exists() && member.log_so_far().contains("saved snapshot")
        });
        member.kill();
        cluster.revive(0);
        assert_eq!(absent(&cluster), [0; 0]);
    }
}

/// Values, snapshot and log are all damaged. The command that the start names saves every other
/// key.
#[test]
fn recover_saves_the_rest() {
    for (protocol, lost) in [("raft", &[0, 55, 67][..]), ("paxos", &[0, 55, 67, 68, 69])] {
        let cluster = filled(&[
            &format!("--protocol={protocol}"),
            "--snapshot-count=1",
            "--snapshot-bytes=2400000",
        ]);
        let member = &cluster.members[0];
        let place = |prefix, number| {
            files(member, prefix)
                .into_iter()
                .find_map(|file| Some((find(&file, &value(number)[..32])?, file)))
        };
        until("a checkpoint", || place("log-", 0).is_none() && place("log-", 55).is_none());
        member.terminate();
        spoil(member, "values-", "changed");
        for (offset, file) in [place("snapshot-", 55), place("log-", 67)].map(Option::unwrap) {
            overwrite(&file, offset);
        }
        let (data, saved) = (member.data.display().to_string(), cluster.directory().join("rest"));
        let (status, said) = member.run_to_the_end("--log-level=info");
        assert!(
            !status.success() && said.contains(&format!("synod recover {data} --save FILE")),
            "{said}"
        );
        let save = ["recover", &data, "--save", saved.to_str().expect("text"), "--accept-loss"];
        let (well, said) = synod(&save[..4]);
        assert!(!well && !saved.exists() && said.contains("add --accept-loss"), "{said}");
        let (well, said) = synod(&save);
        for loss in ["'k0' at revision 2", "between revision 56 and 58", "records of the log"] {
            assert!(well && said.contains(loss), "{said}");
        }
        let new = Cluster::prepare(1, &[]);
        let restored = ended(
            Command::new(SYNOD)
                .args(["snapshot", "restore"])
                .arg(saved)
                .args(new.members[0].flags()),
        );
        assert!(restored.0.success(), "{}", restored.1);
        new.revive(0);
        assert_eq!(absent(&new), lost, "{said}");
    }
}
