//! The `migrate` command: moves the contents of an etcd cluster into a new Synod cluster.
//!
//! A running etcd is copied with a snapshot and followed with a watch, until the copy is up to
//! date. The change-over then makes the source refuse writes with the alarm that etcd has for
//! damaged clusters, waits for the last write, compares HashKV of both sides, and creates the new
//! cluster's files. To roll back, disarm the alarm.
//!
//! `source` talks to the running cluster, `change_over` follows it and does the last steps,
//! `destination` is where the contents go, `split` checks the members of the new cluster, and
//! `command_line` prints the commands that come next.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Result, bail};
use clap::Args;
use synod_etcd_files::directory::{MemberDirectory, Until};
use synod_member::config::usage;

use super::connection::Connection;
use super::destination::Destination;
use super::print::{self, say};
use super::split::FewerMembers;
use super::target::Target;
use super::{change_over, command_line};

/// `synod migrate`
#[derive(Args)]
#[command(after_help = "Examples:\n  \
        synod migrate --from 10.0.0.1:2379 --now -- --name m1 --data-dir /var/lib/synod &&\n    \
        synod serve --name m1 --data-dir /var/lib/synod\n  \
        synod migrate --from-dir /var/lib/etcd --into backup.db")]
pub struct Migrate {
    /// The running etcd cluster to copy and to follow
    #[arg(
        long,
        value_name = "ENDPOINTS",
        value_delimiter = ',',
        required_unless_present = "from_dir"
    )]
    from: Vec<String>,
    /// The data directory of a stopped member of etcd
    #[arg(long, value_name = "DIR", conflicts_with = "from")]
    from_dir: Option<PathBuf>,
    /// The directory of etcd's log, if etcd ran with --wal-dir
    #[arg(long, value_name = "DIR", requires = "from_dir")]
    wal_dir: Option<PathBuf>,
    /// Use all entries of etcd's log, including those after the saved commit index. They may be
    /// acknowledged writes, for example after etcd was killed. Use the member with the newest log
    #[arg(long, requires = "from_dir")]
    uncommitted: bool,
    /// Switch over as soon as the copy is up to date, without a prompt
    #[arg(long, requires = "from")]
    now: bool,
    /// Allow a new cluster that keeps some members of the source and leaves out the others
    #[arg(long)]
    fewer_members: bool,
    /// Save the contents as a snapshot, for `synod snapshot restore` or `etcdutl snapshot restore`
    #[arg(long, value_name = "FILE")]
    into: Option<PathBuf>,
    /// The flags of a member of the new cluster, as for `synod serve`. The command prepares that
    /// member's data directory
    #[arg(last = true, value_name = "FLAGS")]
    flags: Vec<String>,
}

pub(super) async fn run(target: &Target, migrate: &Migrate) -> Result<ExitCode> {
    // `--uncommitted` also rescues a cluster without a majority, so missing members are expected.
    let fewer = if migrate.fewer_members || migrate.uncommitted {
        FewerMembers::Intended
    } else {
        FewerMembers::Refused
    };
    let Some(destination) = Destination::new(migrate.into.as_deref(), &migrate.flags, fewer)?
    else {
        print::plain(usage("synod migrate --from ENDPOINTS --").as_bytes());
        return Ok(ExitCode::SUCCESS);
    };
    match &migrate.from_dir {
        Some(directory) => migrate_directory(migrate, directory, &destination)?,
        None => {
            let target = Target { endpoints: migrate.from.clone(), ..target.clone() };
            let disarm = command_line::disarm(&target);
            change_over::follow(&Connection::new(&target)?, migrate.now, destination, &disarm)
                .await?;
        }
    }
    Ok(ExitCode::SUCCESS)
}

/// Runs `migrate --from-dir`: fills the destination from the data directory of a stopped etcd
/// member.
fn migrate_directory(migrate: &Migrate, path: &Path, destination: &Destination) -> Result<()> {
    let Some(mut directory) = MemberDirectory::find(path) else {
        bail!(
            "{} is not an etcd data directory: it has neither member/snap/db nor a log in member/wal",
            path.display()
        )
    };
    if let Some(wal) = &migrate.wal_dir {
        directory = directory.with_wal(wal);
    }
    let holding =
        directory.read(if migrate.uncommitted { Until::End } else { Until::Committed })?;
    let store = holding.store;
    let contents = holding.contents;
    say(&format!(
        "{}: member {:x} of the etcd cluster {:x}: revision {}, {} keys, {} leases, {} users",
        path.display(),
        holding.member,
        holding.cluster,
        store.revision(),
        store.keys_held(),
        store.leases().len(),
        contents.auth.users.len()
    ));
    let has_peers = contents.members.values().any(|member| member.id != holding.member);
    if has_peers && migrate.uncommitted {
        say(&newest_log_warning(holding.last_entry));
    } else if has_peers || holding.beyond > 0 {
        say(&missing_writes_warning(holding.beyond, holding.last_entry));
    }
    destination.check_members(&Vec::from_iter(contents.members.into_values()))?;
    destination.fill(store).inspect_err(|_| destination.clear())?;
    destination.commit().inspect_err(|_| destination.clear())?;
    if holding.beyond > 0 {
        say("next: do not use this copy; move it aside, and migrate again as described above");
    } else {
        say(&format!("next: {}", destination.next_step()));
    }
    Ok(())
}

/// Explains why one member's directory may lack acknowledged writes, and how to keep them all.
///
/// etcd acknowledges a write before it saves the commit index, so the `omitted` entries may be
/// committed even if no member says so. Revisions do not identify the newest log: a deposed leader
/// can have the most entries.
fn missing_writes_warning(omitted: u64, (term, index): (u64, u64)) -> String {
    let risk = match omitted {
        0 => "if another member has a newer log, this copy may lack acknowledged writes".to_owned(),
        1 => "this copy omits 1 log entry, which may be an acknowledged write".to_owned(),
        _ => format!("this copy omits {omitted} log entries, which may be acknowledged writes"),
    };
    format!(
        "warning: {risk}.\n\
         This member's log ends at term {term}, index {index}.\n\
         To keep every acknowledged write, restart etcd and use --from. If you cannot:\n  \
         1. Stop all etcd members. On each, run\n     \
         `synod migrate --from-dir DIR --uncommitted --into FILE`.\n  \
         2. Choose the member whose log ends at the highest term, then the highest index.\n  \
         3. Restore that one file on all new members, with `synod snapshot restore`.\n\
         Writes can still be missing if you compare fewer than a majority of the voters."
    )
}

/// Says what remains to do after `--uncommitted` has copied the whole log of one member.
fn newest_log_warning((term, index): (u64, u64)) -> String {
    format!(
        "warning: if another member has a newer log, this copy may lack acknowledged writes.\n\
         This member's log ends at term {term}, index {index}.\n\
         Compare that with a majority of etcd's voters: the newest log has the highest term, then\n\
         the highest index. Save that member's copy with --into FILE, and restore that one file on\n\
         all new members, with `synod snapshot restore`."
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A member that omits nothing may still lag, so every warning leads to the newest whole log.
    #[test]
    fn the_warning_leads_to_the_newest_log() {
        for (omitted, risk) in [(0, "a newer log"), (1, "1 log entry,"), (2, "2 log entries,")] {
            let warning = missing_writes_warning(omitted, (3, 9));
            for part in [risk, "term 3, index 9", "--uncommitted --into", "that one file"] {
                assert!(warning.contains(part), "{warning}");
            }
        }
    }

    /// After `--uncommitted`, the warning gives the next step, and not the command that has just run.
    #[test]
    fn the_whole_log_is_compared_with_the_others() {
        let warning = newest_log_warning((3, 9));
        assert!(
            warning.contains("term 3, index 9") && warning.contains("that one file"),
            "{warning}"
        );
        assert!(!warning.contains("--uncommitted"), "{warning}");
    }
}
