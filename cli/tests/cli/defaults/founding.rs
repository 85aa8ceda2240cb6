//! A founder with an empty directory creates no cluster against what its machine shows.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::{refused, wipe};
use crate::common::{Cluster, Member, SYNOD, ended, skip, until};

/// Gives the member a state directory within the test's directory, and returns its records' place.
fn keep_records(cluster: &Cluster, member: &Member) -> PathBuf {
    let state = cluster.directory().join("state");
    member.configure(|launch| {
        _ = launch.env.insert("XDG_STATE_HOME".into(), Some(state.clone().into()))
    });
    state.join("synod")
}

fn count_records(place: &Path) -> usize {
    let entries = fs::read_dir(place).into_iter().flatten().flatten();
    entries.filter(|entry| entry.path().extension().is_some_and(|end| end == "json")).count()
}

/// A lone member leaves no record, and starts again when it is wiped. Once it has a peer, only a new
/// token lets it start empty.
#[test]
fn the_founder_of_a_grown_cluster_does_not_found_again() {
    let cluster = Cluster::prepare(1, &[]);
    let founder = &cluster.members[0];
    let records = keep_records(&cluster, founder);
    cluster.revive(0);
    assert_eq!(count_records(&records), 0);
    wipe(founder);
    cluster.revive(0);

    cluster.run_client(0, &["member", "add", "m9", "--learner", "--peer-urls=http://127.0.0.1:9"]);
    until("the growth is recorded", || count_records(&records) == 1);
    wipe(founder);
    assert!(refused(founder).contains("does not list (http://127.0.0.1:9)"));
    for flag in ["--force-new-cluster", "--auto-replace"] {
        let (status, said) = founder.run_to_the_end(flag);
        assert!(!status.success() && said.contains("had peers"), "{flag}: {said}");
    }

    founder.add_flags(["--initial-cluster-token=second"]);
    cluster.revive(0);
    assert_eq!(count_records(&records), 0);
}

/// Without its volume a member does not serve. With a new, empty volume it does.
#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "it needs mount namespaces")]
fn a_member_does_not_start_below_its_mount_point() {
    if !Command::new("unshare").args(["-rm", "true"]).status().is_ok_and(|status| status.success())
    {
        return skip("this user cannot create a mount namespace");
    }
    let cluster = Cluster::prepare(1, &[]);
    let member = &cluster.members[0];
    let records = keep_records(&cluster, member);
    fs::create_dir_all(&member.data).expect("a mount point");
    let mut unmounted = None;
    member.configure(|launch| unmounted = Some(launch.clone()));
    let unmounted = unmounted.expect("configured");
    let mut mounted = unmounted.clone();
    let script = r#"mount -t tmpfs none "$0" && exec "$@""#;
    let prefix = ["-rm", "sh", "-c", script, member.data.to_str().expect("text"), SYNOD, "serve"];
    mounted.path = "unshare".into();
    mounted.subcommand = None;
    mounted.flags.splice(..0, prefix.map(String::from));

    for _ in 0..2 {
        member.configure(|launch| *launch = mounted.clone());
        cluster.revive(0);
        assert_eq!(count_records(&records), 1);
        member.kill();
        member.configure(|launch| *launch = unmounted.clone());
        assert!(refused(member).contains("its volume is not mounted at"));
    }
}

/// The member's own data one level up or down refuses the start; another token overrides that.
#[test]
fn data_one_level_off_is_found() {
    let cluster = Cluster::start(1, &[]);
    let member = &cluster.members[0];
    member.kill();
    let expected = format!("start with --data-dir={}", member.data.display());
    let below = member.data.join("data");
    for wrong in [&below, member.data.parent().expect("a parent")] {
        let (status, said) = member.run_to_the_end(&format!("--data-dir={}", wrong.display()));
        assert!(!status.success() && said.contains(&expected), "{said}");
    }
    member.add_flags([format!("--data-dir={}", below.display())]);
    member.add_flags(["--initial-cluster-token=second"]);
    cluster.revive(0);
}

/// `synod serve` does not start empty beside the directory that the same flags got as `etcd`.
#[test]
fn data_under_the_other_default_name_is_found() {
    let cluster = Cluster::start(1, &[]);
    let member = &cluster.members[0];
    member.kill();
    let name = format!("{}.etcd", member.name);
    fs::rename(&member.data, cluster.directory().join(&name)).expect("renamed");
    let mut command = Command::new(SYNOD);
    command.arg("serve").args(member.flags()).arg("--data-dir=").current_dir(cluster.directory());
    let (status, said) = ended(&mut command);
    assert!(!status.success() && said.contains(&format!("--data-dir={name}")), "{said}");
}
