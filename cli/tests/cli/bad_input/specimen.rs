//! A data folder with acknowledged writes, damaged copies of it, and how a member handles them.

use std::fs;
use std::path::{Path, PathBuf};

use serde_json::json;

use crate::common::{Client, Cluster, Process, base64, complete_log, number, until};

/// Short timers, because each test starts a member many times. A single member cannot lose an
/// election.
const QUICK: &str = "--heartbeat-interval=5";

/// The folder of a stopped member, and its acknowledged writes.
pub(crate) struct Specimen {
    cluster: Cluster,
    data: PathBuf,
    /// Every acknowledged key with its value in base64 and its revision, ascending.
    acknowledged: Vec<(String, String, i64)>,
}

/// How a specimen's member was stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum End {
    Orderly,
    Killed,
}

/// The result of a start.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    /// It serves, with everything acknowledged.
    Whole,
    /// It ended with this error.
    Refused(String),
}

impl Specimen {
    /// A member that stored `puts` values of `bytes` bytes each, and was stopped in this way.
    pub(crate) fn make(
        token: &str,
        puts: usize,
        bytes: usize,
        extra: &[&str],
        end: End,
    ) -> Specimen {
        let flag = format!("--initial-cluster-token={token}");
        let flags = [&[QUICK], extra, &[flag.as_str()]].concat();
        let cluster = Cluster::start(1, &flags);
        let mut client = cluster.members[0].client();
        let acknowledged = (0..puts).map(|i| {
            let (key, value) = (format!("key-{i:05}"), format!("{i:08}{}", "v".repeat(bytes)));
            let revision = client.put(&key, &value).expect("acknowledged");
            (base64(&key), base64(&value), revision)
        });
        let acknowledged = acknowledged.collect();
        match end {
            End::Orderly => assert!(cluster.members[0].terminate().success()),
            End::Killed => cluster.members[0].kill(),
        }
        let data = cluster.members[0].data.clone();
        Specimen { cluster, data, acknowledged }
    }

    /// The names of the files with this prefix, in order.
    pub(crate) fn files(&self, prefix: &str) -> Vec<String> {
        let mut names: Vec<String> = ["member", "member/wal"]
            .iter()
            .flat_map(|dir| fs::read_dir(self.data.join(dir)).expect("a directory"))
            .flatten()
            .filter_map(|entry| entry.file_name().into_string().ok())
            .filter(|name| name.starts_with(prefix) && name != "wal" && name != "snap")
            // The reserves hold only zeros, and no start needs them.
            .filter(|name| !name.ends_with(".reserve"))
            .collect();
        names.sort();
        names.dedup();
        names
    }

    /// The content of a file.
    pub(crate) fn content(&self, name: &str) -> Vec<u8> {
        fs::read(place(&self.data, name)).expect("a file")
    }

    /// Damages a copy of the folder with `spoil`; the member must then serve everything
    /// acknowledged, or refuse to start.
    pub(crate) fn spoilt(&self, spoil: impl FnOnce(&Path)) -> Outcome {
        let home = tempfile::tempdir().expect("a folder");
        let data = home.path().join("data");
        // `spoil` finds all files in one directory.
        let flat = home.path().join("flat");
        fs::create_dir(&flat).expect("made");
        for name in self.files("") {
            fs::copy(place(&self.data, &name), flat.join(&name)).expect("copied");
        }
        spoil(&flat);
        fs::create_dir_all(data.join("member/wal")).expect("made");
        for entry in fs::read_dir(&flat).expect("a directory").flatten() {
            fs::rename(entry.path(), place(&data, &entry.file_name().to_string_lossy()))
                .expect("moved");
        }
        self.judge(home.path(), &data)
    }

    /// Starts a member with the folder `data`, and waits until it serves or has ended.
    fn judge(&self, home: &Path, data: &Path) -> Outcome {
        let original = &self.cluster.members[0];
        let said = home.join("said");
        let mut command = original.command();
        command.arg(format!("--data-dir={}", data.display())).arg("--log-format=console");
        let mut member = Process::start(command.stderr(fs::File::create(&said).expect("a file")));
        until("the member serves or exits", || member.has_exited() || original.is_healthy());
        let status = member.rig.exit_status();
        let found = status.is_none().then(|| everything(&mut original.client()));
        let pid = status.is_none().then(|| member.rig.id());
        let read = || fs::read_to_string(&said).expect("a log");
        let told = complete_log(pid, || original.http(), read);
        drop(member);
        assert!(!told.contains("panicked"), "{told}");
        match (status, found) {
            (Some(status), _) => {
                assert!(status.code().is_some_and(|code| code != 0), "{status}: {told}");
                Outcome::Refused(told)
            }
            (None, found) => {
                assert_eq!(
                    found.as_ref(),
                    Some(&self.acknowledged),
                    "promises were broken: {told}"
                );
                Outcome::Whole
            }
        }
    }

    pub(crate) fn acknowledged(&self) -> &[(String, String, i64)] {
        &self.acknowledged
    }
}

/// Where a file is in a data directory.
fn place(data: &Path, name: &str) -> PathBuf {
    data.join(if name.starts_with("log-") { "member/wal" } else { "member" }).join(name)
}

/// All pairs of a member: key, value, revision.
pub(crate) fn everything(client: &mut Client) -> Vec<(String, String, i64)> {
    let all = json!({ "key": base64(b"\0"), "range_end": base64(b"\0") });
    let answer = client.call("/v3/kv/range", &all).expect("a range of everything");
    let text = |value: &serde_json::Value| value.as_str().unwrap_or_default().to_owned();
    answer["kvs"]
        .as_array()
        .into_iter()
        .flatten()
        .map(|kv| (text(&kv["key"]), text(&kv["value"]), number(&kv["mod_revision"])))
        .collect()
}
