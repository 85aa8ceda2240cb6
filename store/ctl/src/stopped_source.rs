//! The source of `migrate --from-dir`: the data directories of a stopped etcd cluster.
//!
//! One member's directory cannot show that it has every acknowledged write, because the other
//! members may have continued without it. But among a majority of the voters, the newest log has
//! every committed entry (Raft, 5.4.1).
//!
//! That log is used to its end, because etcd acknowledges a write before it saves the commit index.
//! This is safe: the majority could elect that member, which would then commit its whole log.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use anyhow::{Result, bail, ensure};
use synod_api::etcdserverpb::Member;
use synod_etcd_files::directory::{MemberData, MemberDirectory, Until};
use synod_kv::Store;

use super::print::say;
use super::usage::Usage;

/// The result of comparing the directories.
pub(super) struct StoppedSource {
    /// The contents of the directory with the newest log.
    newest: MemberData,
    /// The IDs of the members whose directories were read.
    compared: BTreeSet<u64>,
}

impl StoppedSource {
    /// Reads at least one data directory. `logs` is empty, or has the `--wal-dir` of each.
    pub(super) fn read(paths: &[PathBuf], logs: &[PathBuf]) -> Result<StoppedSource> {
        if !logs.is_empty() && logs.len() != paths.len() {
            let why = "give --wal-dir once for each --from-dir, in the same order";
            return Err(Usage(why.to_owned()).into());
        }
        let mut newest = read_member(&paths[0], logs.first())?;
        let mut compared = BTreeSet::from([newest.member]);
        for (number, path) in paths.iter().enumerate().skip(1) {
            let data = read_member(path, logs.get(number))?;
            ensure!(
                data.cluster == newest.cluster,
                "{} and {} belong to different etcd clusters",
                paths[0].display(),
                path.display()
            );
            compared.insert(data.member);
            if data.last_entry > newest.last_entry {
                newest = data;
            }
        }
        if paths.len() > 1 {
            say(&format!(
                "member {:x} has the newest log; use these same directories for every new member",
                newest.member
            ));
        }
        Ok(StoppedSource { newest, compared })
    }

    /// The members at the end of the newest log.
    pub(super) fn members(&self) -> Vec<Member> {
        self.newest.contents.members.values().cloned().collect()
    }

    fn voters(&self) -> BTreeSet<u64> {
        let members = self.newest.contents.members.values();
        members.filter(|member| !member.is_learner).map(|member| member.id).collect()
    }

    fn compared_voters(&self) -> usize {
        self.voters().intersection(&self.compared).count()
    }

    /// Whether a majority of the voters was compared, so that no acknowledged write is missing.
    pub(super) fn has_majority(&self) -> bool {
        self.compared_voters() > self.voters().len() / 2
    }

    /// The error of a migration without a majority.
    pub(super) fn refusal(&self) -> String {
        format!(
            "--from-dir covers only {} of etcd's {} voters, so the copy could lack acknowledged \
             writes. Nothing was written. Do one of these:\n  \
             - Restart etcd, and use --from.\n  \
             - Stop all members, copy the data directories of a majority to one machine, and give \
             --from-dir for each.\n  \
             - If the other directories are lost, add --uncommitted to accept the risk.",
            self.compared_voters(),
            self.voters().len()
        )
    }

    /// Says what remains to do after `--uncommitted` has waived the majority.
    pub(super) fn warning(&self) -> String {
        let (term, index) = self.newest.last_entry;
        format!(
            "warning: if another member has a newer log, this copy may lack acknowledged writes.\n\
             This member's log ends at term {term}, index {index}.\n\
             Compare that with a majority of etcd's voters: the newest log has the highest term, then\n\
             the highest index. Save that member's copy with --into FILE, and restore that one file on\n\
             all new members, with `synod snapshot restore`."
        )
    }

    pub(super) fn into_store(self) -> Store {
        self.newest.store
    }
}

/// Reads one member's directory with its whole log, and prints a summary.
fn read_member(path: &Path, log: Option<&PathBuf>) -> Result<MemberData> {
    let Some(mut directory) = MemberDirectory::find(path) else {
        bail!(
            "{} is not an etcd data directory: it has neither member/snap/db nor a log in member/wal",
            path.display()
        )
    };
    if let Some(log) = log {
        directory = directory.with_wal(log);
    }
    let mut data = directory.read(Until::End)?;
    // After a restore by etcd 3.4, only the log has the members.
    if directory.is_just_restored()? {
        let members = directory.restored_members()?;
        data.contents.members = members.into_iter().map(|member| (member.id, member)).collect();
    }
    say(&format!(
        "{}: member {:x} of the etcd cluster {:x}: revision {}, {} keys, {} leases, {} users",
        path.display(),
        data.member,
        data.cluster,
        data.store.revision(),
        data.store.keys_held(),
        data.store.leases().len(),
        data.contents.auth.users.len()
    ));
    Ok(data)
}
