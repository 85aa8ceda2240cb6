//! The `migrate` command: moves the contents of an etcd cluster into a new Synod cluster.
//!
//! A running etcd is copied with a snapshot and followed with a watch, until the copy is up to
//! date. The change-over then makes the source refuse writes with the alarm that etcd has for
//! damaged clusters, waits for the last write, compares HashKV of both sides, and creates the new
//! cluster's files. To roll back, disarm the alarm.
//!
//! `source` talks to the running cluster, `change_over` follows it and does the last steps,
//! `stopped_source` reads the data directories of a stopped cluster, `destination` is where the
//! contents go, `split` checks the members of the new cluster, and `command_line` prints the
//! commands that come next.

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Result, bail};
use clap::Args;
use synod_member::config::{Invocation, data_dir, usage};
use synod_member::migration::{self, Progress};

use super::change_over::Trigger;
use super::connection::Connection;
use super::destination::Destination;
use super::print::{self, say};
use super::split::FewerMembers;
use super::stopped_source::StoppedSource;
use super::target::Target;
use super::usage::Usage;
use super::{change_over, command_line, member_flags};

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
        required_unless_present_any = ["from_dir", "wait"]
    )]
    from: Vec<String>,
    /// The data directory of a stopped member of etcd. Repeat it for a majority of the voters
    #[arg(long, value_name = "DIR", conflicts_with = "from")]
    from_dir: Vec<PathBuf>,
    /// The directory of etcd's log, if etcd ran with --wal-dir; once for each --from-dir
    #[arg(long, value_name = "DIR", requires = "from_dir")]
    wal_dir: Vec<PathBuf>,
    /// Use the whole log without comparing it with a majority of the voters. If another member has
    /// a newer log, acknowledged writes are lost
    #[arg(long, requires = "from_dir")]
    uncommitted: bool,
    /// Switch over as soon as the copy is up to date, without a prompt
    #[arg(long, requires = "from")]
    now: bool,
    /// Rehearse: do everything but stop the source's writes, keep no file, and forecast the pause
    #[arg(long, requires = "from", conflicts_with = "now")]
    dry_run: bool,
    /// After a migration, wait until the member with these FLAGS serves, and print the whole pause
    #[arg(long, requires = "flags", conflicts_with_all = ["from", "from_dir", "into"])]
    wait: bool,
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
    if migrate.wait {
        return await_member(&migrate.flags).await;
    }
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
    if migrate.from_dir.is_empty() {
        let target = Target { endpoints: migrate.from.clone(), ..target.clone() };
        let disarm = command_line::disarm(&target);
        let trigger = match (migrate.dry_run, migrate.now) {
            (true, _) => Trigger::Rehearsal,
            (false, true) => Trigger::Now,
            (false, false) => Trigger::Prompt,
        };
        change_over::follow(&Connection::new(&target)?, trigger, destination, &disarm).await?;
    } else {
        migrate_directories(migrate, &destination).await?;
    }
    Ok(ExitCode::SUCCESS)
}

/// Runs `migrate --wait`. The pause ends only when the new cluster serves, which is after the
/// command that has prepared the member has exited.
async fn await_member(flags: &[String]) -> Result<ExitCode> {
    let Invocation::Run(values) = member_flags::read(flags)? else {
        return Err(Usage("--wait needs the flags of the new member after --".to_owned()).into());
    };
    let data_dir = data_dir(&values, member_flags::DIRECTORY_SUFFIX);
    let mut has_reported = false;
    loop {
        match migration::progress(&data_dir) {
            None => bail!(
                "{} was not prepared by `migrate --from`, or cannot be read",
                data_dir.display()
            ),
            Some(Progress::Outdated) => bail!(migration::OUTDATED_MESSAGE),
            Some(Progress::Served(pause)) => {
                say(&format!(
                    "the new cluster serves; writes were paused for {:.1} s",
                    pause.as_secs_f64()
                ));
                return Ok(ExitCode::SUCCESS);
            }
            Some(Progress::Prepared(_)) if !has_reported => {
                has_reported = true;
                say("waiting until the new cluster serves; start its members, and stop etcd");
            }
            Some(Progress::Prepared(_)) => tokio::time::sleep(Duration::from_millis(50)).await,
        }
    }
}

/// Runs `migrate --from-dir`: fills the destination from the data directories of stopped etcd
/// members.
async fn migrate_directories(migrate: &Migrate, destination: &Destination) -> Result<()> {
    let source = StoppedSource::read(&migrate.from_dir, &migrate.wal_dir)?;
    destination.check_member(&source.members()).await?;
    if !source.has_majority() {
        if !migrate.uncommitted {
            bail!(source.refusal());
        }
        say(&source.warning());
    }
    destination.fill(source.into_store(), None).inspect_err(|_| destination.clear())?;
    destination.commit().inspect_err(|_| destination.clear())?;
    say(&format!("next: {}", destination.next_step()));
    Ok(())
}
