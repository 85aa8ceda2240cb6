//! The commands `lock` and `elect`: the recipes of etcd's client library, with keys, leases and
//! watches.
//!
//! Each participant creates a key with a common prefix and its own lease. The oldest key is the
//! owner. Every other participant watches the key just before its own, so that a deleted key wakes
//! one of them only.
//!
//! A lease depends on time: a paused owner may believe that it still holds the lock. The protected
//! resource should therefore refuse a fencing token lower than one that it has seen. The token is
//! the create revision of the key, and is printed.
//!
//! If a command runs under the lock, the lock is released after the command has exited. If the
//! lease is lost first, the command gets SIGTERM, and runs without the lock until it exits.

use std::ffi::OsString;
use std::ops::ControlFlow;
use std::os::unix::process::ExitStatusExt;
use std::pin::pin;
use std::process::{ExitCode, ExitStatus};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail, ensure};
use bytes::Bytes;
use clap::Args;
use rustix::process::{Pid, Signal, kill_process};
use synod_api::Method;
use synod_api::etcdserverpb as pb;
use synod_api::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use synod_api::etcdserverpb::request_op::Request;
use synod_api::etcdserverpb::response_op::Response;
use synod_api::mvccpb::event::EventType;
use tokio::process::Child;

use super::connection::Connection;
use super::errors::refusal;
use super::session::Session;
use super::signals::{StopSignals, describe_exit, ended_by};
use super::style::{Format, Style};
use super::usage::{etcdctl_status, with_status};
use super::{kv, lease, print};

/// `synod lock`
#[derive(Args)]
pub struct Lock {
    /// Name of the lock
    name: String,
    /// TTL of the lock after its holder has failed, in seconds
    #[arg(long, default_value_t = 10, value_parser = super::target::ttl, allow_negative_numbers = true)]
    ttl: i64,
    /// Run this command while the lock is held, with its key and fencing token in SYNOD_LOCK_KEY
    /// and SYNOD_LOCK_REV (also ETCD_LOCK_KEY and _REV)
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    command: Vec<OsString>,
}

/// `synod elect`
#[derive(Args)]
pub struct Elect {
    /// Name of the election
    name: String,
    /// Value to publish as leader; without it, observe the election
    value: Option<String>,
    /// Observe the election
    #[arg(short, long, conflicts_with = "value")]
    listen: bool,
    /// TTL of the leadership after the leader has failed, in seconds
    #[arg(long, default_value_t = 10, value_parser = super::target::ttl, allow_negative_numbers = true)]
    ttl: i64,
}

/// This participant's place in the queue of a lock or election: a key that lives as long as its
/// lease.
struct Place {
    /// The prefix that the keys of all participants share: `NAME/`.
    prefix: String,
    key: String,
    lease: i64,
    /// The time to live that the server granted, in seconds.
    ttl: i64,
    /// When the grant was sent. The server's countdown cannot have started earlier.
    granted_at: Instant,
    /// The key's create revision, which orders the queue and is the fencing token.
    created: i64,
}

pub(super) async fn lock(connection: &Connection, lock: &Lock) -> Result<ExitCode> {
    let mut signals = StopSignals::new()?;
    let place = Place::take(connection, &lock.name, "", lock.ttl).await?;
    let outcome = place.hold(connection, &mut signals, &lock.command, &[&place.key]).await;
    place.leave(connection).await;
    outcome
}

pub(super) async fn elect(connection: &Connection, elect: &Elect) -> Result<ExitCode> {
    let mut signals = StopSignals::new()?;
    let Some(value) = &elect.value else {
        return tokio::select! {
            outcome = listen(connection, &elect.name) => outcome,
            signal = signals.recv() => Ok(stopped_by(signal)),
        };
    };
    let place = Place::take(connection, &elect.name, value, elect.ttl).await?;
    let outcome = place.hold(connection, &mut signals, &[], &[&place.key, value]).await;
    place.leave(connection).await;
    outcome
}

impl Place {
    /// Joins the queue: obtains a lease, and creates a key that is attached to it.
    async fn take(connection: &Connection, name: &str, value: &str, ttl: i64) -> Result<Place> {
        let mut session = Session::open(connection).await?;
        session.patience = Some(connection.timeout);
        // The session may repeat both requests, which is safe: a repeated grant leaves an unused
        // lease, which expires, and the transaction is idempotent.
        let grant = pb::LeaseGrantRequest { ttl, id: 0 };
        let granted: pb::LeaseGrantResponse = session.call(Method::LeaseGrant, &grant).await?;
        let prefix = format!("{name}/");
        let lease = granted.id;
        let granted_at = session.sent;
        let key = format!("{prefix}{}", print::hex(lease as u64));
        let bytes = Bytes::from(key.clone());
        let put = pb::PutRequest {
            key: bytes.clone(),
            value: Bytes::copy_from_slice(value.as_bytes()),
            lease,
            ..pb::PutRequest::default()
        };
        let get = pb::RangeRequest { key: bytes.clone(), ..pb::RangeRequest::default() };
        let absent = pb::Compare {
            result: CompareResult::Equal.into(),
            target: CompareTarget::Create.into(),
            key: bytes,
            target_union: Some(TargetUnion::CreateRevision(0)),
            ..pb::Compare::default()
        };
        let op = |request| pb::RequestOp { request: Some(request) };
        let txn = pb::TxnRequest {
            compare: vec![absent],
            success: vec![op(Request::RequestPut(put))],
            failure: vec![op(Request::RequestRange(get))],
        };
        let answer: pb::TxnResponse = session.call(Method::Txn, &txn).await?;
        let created = match answer.responses.first().and_then(|response| response.response.as_ref())
        {
            // The key exists already: an earlier attempt succeeded, but its response was lost.
            Some(Response::ResponseRange(range)) => {
                range.kvs.first().map_or(0, |pair| pair.create_revision)
            }
            _ => answer.header.as_ref().map_or(0, |header| header.revision),
        };
        Ok(Place { prefix, key, lease, ttl: granted.ttl, granted_at, created })
    }

    /// Waits for the lock and holds it while the command runs; without a command, until a signal.
    ///
    /// Without a command, `details` are printed once the lock is acquired. Under the name etcdctl,
    /// the key and its value are printed instead, as etcdctl does.
    async fn hold(
        &self,
        connection: &Connection,
        signals: &mut StopSignals,
        command: &[OsString],
        details: &[&String],
    ) -> Result<ExitCode> {
        let is_etcdctl = Style::get().is_etcdctl;
        let mut lost = pin!(async {
            let renewing = lease::keep(
                Session::lazy(connection),
                self.lease,
                self.ttl,
                self.granted_at,
                |_| Ok(()),
            );
            renewing.await.map_or_else(|error| error, |loss| loss.into_error(self.lease))
        });
        let own = tokio::select! {
            reached = self.wait(connection) => reached?,
            error = &mut lost => return Err(error.context("the place in the queue is lost")),
            signal = signals.recv() => {
                if is_etcdctl {
                    // etcdctl reports the interruption with this error of Go.
                    bail!("context canceled");
                }
                return Ok(ended_by(signal.as_raw()));
            }
        };
        let Some((program, words)) = command.split_first() else {
            if is_etcdctl {
                print_owner(connection, &own)?;
            } else {
                details.iter().for_each(|line| print::say(line));
            }
            return tokio::select! {
                error = &mut lost => Err(error.context("the lock is lost")),
                signal = signals.recv() => Ok(stopped_by(signal)),
            };
        };
        let mut command = tokio::process::Command::new(program);
        command.args(words);
        // etcdctl passes the revision at which the lock was acquired.
        let acquired = if is_etcdctl { revision_of(&own) } else { self.created };
        for (name, revision) in [("SYNOD_LOCK", self.created), ("ETCD_LOCK", acquired)] {
            command
                .env(format!("{name}_KEY"), &self.key)
                .env(format!("{name}_REV"), revision.to_string());
        }
        let program = program.to_string_lossy();
        let mut child = command.spawn().with_context(|| format!("cannot run {program}"))?;
        loop {
            tokio::select! {
                ended = child.wait() => return code(ended?),
                error = &mut lost => {
                    pass(&child, Signal::TERM);
                    child.wait().await?;
                    return Err(error.context(format!("the lock is lost, and {program} was stopped")));
                }
                // Ctrl-C on a terminal reaches the command as well, which then decides when to end.
                signal = signals.recv() => if signal != Signal::INT { pass(&child, signal) },
            }
        }
    }

    /// Waits until this participant's key is the oldest in the queue, and so owns the lock. Returns
    /// a read of that key.
    async fn wait(&self, connection: &Connection) -> Result<pb::RangeResponse> {
        let mut session = Session::lazy(connection);
        let newest_before = pb::RangeRequest {
            max_create_revision: self.created - 1,
            sort_order: pb::range_request::SortOrder::Descend.into(),
            ..first_of(&self.prefix)
        };
        // A predecessor may leave without ever owning the lock, so look again after each deletion.
        loop {
            let answer: pb::RangeResponse = session.call(Method::Range, &newest_before).await?;
            let Some(before) = answer.kvs.first() else { break };
            let create = pb::WatchCreateRequest {
                key: before.key.clone(),
                start_revision: revision_of(&answer) + 1,
                ..pb::WatchCreateRequest::default()
            };
            let gone = |answer: &pb::WatchResponse| {
                answer.events.iter().any(|event| event.r#type() == EventType::Delete)
            };
            follow(&mut session, create, gone).await?;
        }
        // Our own key may have been deleted meanwhile. Then a later participant may own the lock.
        let request =
            pb::RangeRequest { key: self.key.clone().into(), ..pb::RangeRequest::default() };
        let own: pb::RangeResponse = session.call(Method::Range, &request).await?;
        ensure!(
            !own.kvs.is_empty(),
            "the place in the queue is lost: the key {} was deleted",
            self.key
        );
        Ok(own)
    }

    /// Releases the lock by revoking its lease.
    async fn leave(&self, connection: &Connection) {
        let mut session = Session::lazy(connection);
        session.patience =
            Some(connection.timeout.min(Duration::from_secs(self.ttl.unsigned_abs())));
        let request = pb::LeaseRevokeRequest { id: self.lease };
        // If this fails, the lease expires; a lost one has expired already.
        let revoked = session.call::<pb::LeaseRevokeResponse>(Method::LeaseRevoke, &request).await;
        if let Err(error) = revoked
            && !refusal(&error).is_some_and(|message| message.contains("lease not found"))
        {
            print::complain(&error.context("the key stays until its lease expires"));
        }
    }
}

/// Returns the exit status of a holder or an observer that a signal has stopped. etcdctl treats
/// this as success.
fn stopped_by(signal: Signal) -> ExitCode {
    if Style::get().is_etcdctl { ExitCode::SUCCESS } else { ended_by(signal.as_raw()) }
}

fn revision_of(answer: &pb::RangeResponse) -> i64 {
    answer.header.as_ref().map_or(0, |header| header.revision)
}

fn print_owner(connection: &Connection, answer: &pb::RangeResponse) -> Result<()> {
    match connection.format {
        Format::Json => print::json(Method::Range, answer)?,
        _ => answer.kvs.iter().for_each(print::pair),
    }
    Ok(())
}

/// The exit status of a command, as shells report it; etcdctl also prints a failure.
fn code(ended: ExitStatus) -> Result<ExitCode> {
    let code = ended.code().map(|code| code.clamp(0, 255) as u8);
    if Style::get().is_etcdctl && !ended.success() {
        return Err(with_status(
            code.unwrap_or(etcdctl_status::SIGNALLED),
            anyhow!(describe_exit(ended)),
        ));
    }
    Ok(code.map_or_else(|| ended_by(ended.signal().unwrap_or(0)), ExitCode::from))
}

/// Forwards a signal to the command.
fn pass(child: &Child, signal: Signal) {
    if let Some(process) = child.id().and_then(|id| Pid::from_raw(id as i32)) {
        // The command may have exited just now.
        let _ = kill_process(process, signal);
    }
}

/// A read of the oldest key of a queue.
fn first_of(prefix: &str) -> pb::RangeRequest {
    pb::RangeRequest {
        key: Bytes::copy_from_slice(prefix.as_bytes()),
        range_end: kv::prefix_end(prefix.as_bytes()).into(),
        limit: 1,
        sort_order: pb::range_request::SortOrder::Ascend.into(),
        sort_target: pb::range_request::SortTarget::Create.into(),
        ..pb::RangeRequest::default()
    }
}

/// Watches until `enough` returns true, or until the state must be read again because the revision
/// is compacted.
async fn follow(
    session: &mut Session<'_>,
    create: pb::WatchCreateRequest,
    enough: impl Fn(&pb::WatchResponse) -> bool,
) -> Result<()> {
    let mut refused = None;
    let watching = session.watch(create, |answer| {
        if answer.canceled && answer.compact_revision == 0 {
            refused = Some(answer.cancel_reason.clone());
        }
        if enough(&answer) { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    });
    watching.await?;
    match refused {
        Some(why) => bail!("the watch was cancelled: {why}"),
        None => Ok(()),
    }
}

/// Prints the leader whenever it changes.
async fn listen(connection: &Connection, name: &str) -> Result<ExitCode> {
    let prefix = format!("{name}/");
    let mut session = Session::open(connection).await?;
    let mut printed = None;
    loop {
        let answer: pb::RangeResponse = session.call(Method::Range, &first_of(&prefix)).await?;
        let elected = answer.kvs.first().map(|pair| (pair.key.clone(), pair.value.clone()));
        if elected.is_some() && elected != printed {
            if Style::get().is_etcdctl {
                // etcdctl's observer reports the leader's key without a count.
                let uncounted = pb::RangeResponse { count: 0, more: false, ..answer.clone() };
                print_owner(connection, &uncounted)?;
            } else {
                print_owner(connection, &answer)?;
            }
            printed = elected;
        }
        let create = pb::WatchCreateRequest {
            key: prefix.clone().into(),
            range_end: kv::prefix_end(prefix.as_bytes()).into(),
            start_revision: revision_of(&answer) + 1,
            ..pb::WatchCreateRequest::default()
        };
        follow(&mut session, create, |answer| !answer.events.is_empty()).await?;
    }
}
