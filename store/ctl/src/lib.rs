//! The commands that talk to a cluster of Synod or any other server with the etcd v3 API.
//!
//! A command for a single write retries only after a refusal for lack of a quorum, when the write
//! was certainly not executed. Without a response, it reports the write as possibly executed.
//! Long-running commands use `session::Session`, which retries in that case too.
//!
//! "Under the name etcdctl" means that the program was started as `etcdctl` or `etcdutl`. It then
//! reproduces their output and exit statuses.

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests may block"))]

mod address;
mod backup;
mod busiest;
mod chain;
mod change;
mod change_over;
mod check;
mod cluster;
mod command_line;
mod connection;
pub mod demo_link;
mod destination;
mod endpoint;
mod errors;
mod etcdctl_json;
mod failover;
mod faults;
mod history;
mod key_call;
mod kv;
mod lease;
mod limits;
mod lock;
mod login;
mod long_list;
mod maintenance;
pub mod member_flags;
mod member_name;
mod migrate;
mod mirror;
mod named_session;
pub mod names;
mod options;
mod poll;
mod prefixes;
pub mod print;
mod progress;
mod quota;
mod quoting;
mod response;
mod roles;
mod route;
mod screen;
pub mod security;
mod selection;
mod session;
mod signals;
mod snapshot;
mod software;
mod source;
mod split;
pub mod srv;
mod status;
mod stopped_source;
mod style;
pub mod target;
mod top;
mod txn;
mod usage;
mod users;
mod watch;
pub mod words;

use std::process::ExitCode;

use anyhow::Result;
use clap::{Args, Subcommand};

pub use self::check::Check;
use self::connection::Connection;
use self::key_call::Caller;
pub use self::maintenance::version;
use self::route::{MemberChoice, Route};
pub use self::style::Format;
use self::style::Style;
use self::target::Target;
use self::usage::{etcdctl_status, with_status};

/// The client commands.
#[derive(Subcommand)]
pub enum Command {
    /// Write a key
    Put(WithFlags<kv::Put, Caller>),
    /// Read a key, or a range of keys
    Get(WithFlags<kv::Get, Caller>),
    /// Delete a key, or a range of keys
    #[command(alias = "delete")]
    Del(WithFlags<kv::Del, Caller>),
    /// Run a transaction with conditions, read from standard input
    Txn(WithFlags<txn::Txn, Caller>),
    /// Watch a key, or a range of keys
    Watch(WithFlags<watch::Watch, MemberChoice>),
    /// List the changes of a key or a range; with a backup also their times and users
    History(history::list::History),
    /// Put back what one revision changed, without overwriting later changes
    Undo(history::undo::Undo),
    /// Grant, revoke, renew and list leases
    #[command(subcommand)]
    Lease(lease::Lease),
    /// Discard the revisions before a given one, to free their space
    #[command(alias = "compaction")]
    Compact(cluster::Compact),
    /// Acquire a lock, and optionally run a command under it
    Lock(lock::Lock),
    /// Campaign in an election, or observe it
    Elect(lock::Elect),
    /// Print the status of each endpoint; with --cluster, first what is wrong
    Status(status::StatusArgs),
    /// Show what fills the store: size and recent writes by key prefix
    Usage(prefixes::Prefixes),
    /// Print and verify the blocks of a proof-of-work cluster, or find the block of a write
    Chain(chain::Chain),
    /// Limit the bytes and keys of a prefix
    #[command(subcommand)]
    Quota(quota::Quota),
    /// Compare the members' data by hash, to detect corruption
    Hashkv(cluster::HashKv),
    /// List and clear alarms
    #[command(subcommand)]
    Alarm(cluster::Alarm),
    /// List, add, remove, update and promote members
    #[command(subcommand)]
    Member(cluster::Member),
    /// Enable or disable authentication
    #[command(subcommand)]
    Auth(users::Auth),
    /// Manage users, their passwords and their roles
    #[command(subcommand)]
    User(users::User),
    /// Manage roles and their permissions
    #[command(subcommand)]
    Role(roles::Role),
    /// Save a snapshot, inspect it, or restore a cluster from it
    #[command(subcommand)]
    Snapshot(snapshot::Snapshot),
    /// List, verify and restore a continuous backup
    #[command(subcommand)]
    Backup(backup::Backup),
    /// Migrate an etcd cluster or data directory to Synod
    Migrate(migrate::Migrate),
    /// Copy keys and their changes to another cluster
    MakeMirror(mirror::Mirror),
    /// Print the status, the health or the hash of each endpoint
    #[command(subcommand)]
    Endpoint(endpoint::EndpointCommand),
    /// Release the unused memory of each endpoint
    Defrag(maintenance::Defrag),
    /// Transfer leadership to another member
    MoveLeader(maintenance::MoveLeader),
    /// Prepare the cluster for members of an older version
    #[command(subcommand)]
    Downgrade(maintenance::Downgrade),
    /// Print the version
    Version,
    /// Show the members' roles, rates, latencies and busiest clients live
    Top(top::Top),
}

// A command's arguments, plus flags such as `--member`. They are separate types because the
// operations inside a transaction are parsed like the commands, but must not accept these flags.
#[derive(Args)]
#[doc(hidden)]
pub struct WithFlags<C: Args, F: Args> {
    #[command(flatten)]
    command: C,
    #[command(flatten)]
    flags: F,
}

/// Runs a command.
pub fn run(target: &Target, command: &Command) -> ExitCode {
    finish(target, async || carry_out(target, command).await)
}

/// Runs `check perf` or `check datascale`.
pub fn run_check(target: &Target, check: &check::Check) -> ExitCode {
    finish(target, async || check::run(&Connection::new(target)?, check).await)
}

/// Runs `work` on a new runtime, prints its error if it fails, and returns the exit status.
fn finish(target: &Target, work: impl AsyncFnOnce() -> Result<ExitCode>) -> ExitCode {
    // This has no effect under the name etcdctl, which has set the style already.
    Style { format: target.write_out, hex: target.hex, is_etcdctl: false }.set();
    let runtime = match tokio::runtime::Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => {
            eprintln!("synod: cannot start: {error}");
            return ExitCode::FAILURE;
        }
    };
    runtime.block_on(work()).unwrap_or_else(|wrong| {
        print::complain(&wrong);
        usage::exit_code(&wrong)
    })
}

async fn carry_out(target: &Target, command: &Command) -> Result<ExitCode> {
    // These commands do not use `--endpoints`.
    match command {
        Command::Version => return Ok(version(env!("CARGO_PKG_VERSION"))),
        Command::Snapshot(command) if command.is_offline() => {
            return snapshot::offline(target.write_out.of_rows(), command);
        }
        Command::Backup(backup) => return backup::run(target.write_out, backup).await,
        Command::Migrate(migrate) => return migrate::run(target, migrate).await,
        _ => {}
    }
    // These commands take `--member`, and so choose their own connection.
    match command {
        Command::Put(put) => return kv::put(target, &put.flags, &put.command).await,
        Command::Get(get) => return kv::get(target, &get.flags, &get.command).await,
        Command::Del(del) => return kv::del(target, &del.flags, &del.command).await,
        Command::Txn(txn) => return txn::run(target, &txn.flags, &txn.command).await,
        Command::Watch(watch) => {
            let route = Route::to_one(target, &watch.flags).await?;
            return watch::run(&route.connection, &watch.command).await;
        }
        _ => {}
    }
    let connection = Route::to_endpoints(target).await?;
    match command {
        Command::History(asked) => history::list::run(&connection, asked).await,
        Command::Undo(undo) => history::undo::run(&connection, undo).await,
        Command::Lease(lease) => lease::run(&connection, lease).await,
        Command::Compact(compact) => cluster::compact(&connection, compact).await,
        Command::Lock(lock) => lock::lock(&connection, lock).await,
        Command::Elect(elect) => lock::elect(&connection, elect).await,
        Command::Status(status) => status::run(&connection, status).await,
        Command::Usage(asked) => prefixes::run(&connection, asked).await,
        Command::Chain(asked) => chain::run(&connection, asked).await,
        Command::Quota(quota) => quota::run(&connection, quota).await,
        Command::Hashkv(hash) => cluster::hash_kv(&connection, hash).await,
        Command::Alarm(alarm) => cluster::alarm(&connection, alarm).await,
        Command::Member(member) => cluster::member(&connection, member).await,
        Command::Auth(auth) => users::auth(&connection, auth).await,
        Command::User(user) => users::user(&connection, user).await,
        Command::Role(role) => roles::run(&connection, role).await,
        Command::Snapshot(snapshot) => snapshot::run(&connection, snapshot)
            .await
            .map_err(|error| with_status(etcdctl_status::INTERRUPTED, error)),
        Command::MakeMirror(mirror) => mirror::run(target, &connection, mirror).await,
        Command::Endpoint(endpoint) => endpoint::run(&connection, endpoint).await,
        Command::Defrag(defrag) => maintenance::defrag(&connection, defrag).await,
        Command::MoveLeader(to) => maintenance::move_leader(&connection, to).await,
        Command::Downgrade(downgrade) => maintenance::downgrade(&connection, downgrade).await,
        Command::Top(top) => top::run(&connection, top).await,
        Command::Backup(_)
        | Command::Migrate(_)
        | Command::Version
        | Command::Put(_)
        | Command::Get(_)
        | Command::Del(_)
        | Command::Txn(_)
        | Command::Watch(_) => unreachable!("carried out above"),
    }
}
