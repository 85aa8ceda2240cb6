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

use anyhow::{Result, bail};
use clap::Args;
use synod_member::config::usage;

use super::connection::Connection;
use super::destination::Destination;
use super::print::{self, say};
use super::split::FewerMembers;
use super::stopped_source::StoppedSource;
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
    if migrate.from_dir.is_empty() {
        let target = Target { endpoints: migrate.from.clone(), ..target.clone() };
        let disarm = command_line::disarm(&target);
        change_over::follow(&Connection::new(&target)?, migrate.now, destination, &disarm).await?;
    } else {
        migrate_directories(migrate, &destination)?;
    }
    Ok(ExitCode::SUCCESS)
}

/// Runs `migrate --from-dir`: fills the destination from the data directories of stopped etcd
/// members.
fn migrate_directories(migrate: &Migrate, destination: &Destination) -> Result<()> {
    let source = StoppedSource::read(&migrate.from_dir, &migrate.wal_dir)?;
    destination.check_members(&source.members())?;
    if !source.has_majority() {
        if !migrate.uncommitted {
            bail!(source.refusal());
        }
        say(&source.warning());
    }
    destination.fill(source.into_store()).inspect_err(|_| destination.clear())?;
    destination.commit().inspect_err(|_| destination.clear())?;
    say(&format!("next: {}", destination.next_step()));
    Ok(())
}
