//! The `make-mirror` command: copies keys to another cluster, and their changes as they come.
//!
//! Only keys and values are copied. The destination assigns its own revisions and versions, and its
//! keys have no leases. To preserve those, use `migrate`.
//!
//! A write without an answer is repeated, and its first attempt may still be on its way. So every
//! write is guarded: it takes effect only if none of its keys has changed since the destination's
//! last answer.

use std::cell::Cell;
use std::collections::HashSet;
use std::ops::ControlFlow;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Result, bail};
use bytes::Bytes;
use clap::{ArgAction, Args, value_parser};
use prost::Message;
use synod_api::Method;
use synod_api::etcdserverpb as pb;
use synod_api::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use synod_api::etcdserverpb::request_op::Request;
use synod_api::etcdserverpb::response_op::Response;
use synod_api::mvccpb::event::EventType;
use synod_api::mvccpb::{Event, KeyValue};
use tokio::sync::mpsc::unbounded_channel;

use super::connection::Connection;
use super::errors::refusal;
use super::login::Login;
use super::security::Security;
use super::session::Session;
use super::style::Style;
use super::target::Target;
use super::{kv, login, print};

/// Keys per page of the first copy.
const PAGE_KEYS: i64 = 1000;
/// The most bytes of keys and values in a transaction of several changes. It is below the default
/// of `--max-request-bytes`.
const TXN_BYTES: usize = 1 << 20;
/// The watch pauses while so many bytes of changes wait for the destination.
const BACKLOG_BYTES: usize = 64 << 20;
/// The interval at which the number of mirrored changes is printed.
const REPORT_EVERY: Duration = Duration::from_secs(30);

/// `synod make-mirror`
#[derive(Args)]
pub struct Mirror {
    /// The endpoint of the other cluster
    destination: String,
    /// Copy only the keys with this prefix
    #[arg(long, default_value = "", hide_default_value = true)]
    prefix: String,
    /// Replace --prefix with this at the destination
    #[arg(long)]
    dest_prefix: Option<String>,
    /// Leave --prefix out at the destination
    #[arg(long, conflicts_with = "dest_prefix")]
    no_dest_prefix: bool,
    /// Copy only the changes from this revision on; 0: everything
    #[arg(long, default_value_t = 0, value_parser = value_parser!(i64).range(0..), allow_negative_numbers = true)]
    rev: i64,
    /// Maximum number of changes in one transaction
    #[arg(long, default_value_t = 128, value_parser = value_parser!(u64).range(1..))]
    max_txn_ops: u64,
    /// Verify the destination's certificate with these CAs
    #[arg(long, value_name = "FILE")]
    dest_cacert: Option<PathBuf>,
    /// Client certificate for the destination
    #[arg(long, value_name = "FILE", requires = "dest_key")]
    dest_cert: Option<PathBuf>,
    /// The key of --dest-cert
    #[arg(long, value_name = "FILE", requires = "dest_cert")]
    dest_key: Option<PathBuf>,
    /// Plain text to the destination, unless another flag or https:// asks for TLS
    #[arg(long, num_args = 0..=1, require_equals = true, default_value_t = true, default_missing_value = "true", action = ArgAction::Set)]
    dest_insecure_transport: bool,
    /// User at the destination, as NAME or NAME:PASSWORD [default: the user at the source]
    #[arg(long, value_name = "NAME[:PASSWORD]")]
    dest_user: Option<String>,
    /// Password of --dest-user
    #[arg(long, value_name = "PASSWORD", requires = "dest_user")]
    dest_password: Option<String>,
}

/// The cluster that receives the changes.
struct Destination<'a> {
    mirror: &'a Mirror,
    session: Session<'a>,
    /// The number of puts and deletes written so far.
    changes: &'a Cell<u64>,
    /// The revision of the destination's last answer; `None` if it refuses guarded writes.
    revision: Option<i64>,
}

/// Builds the connection to the destination from the `--dest-*` flags, and registers its user.
async fn destination_connection(target: &Target, mirror: &Mirror) -> Result<Connection> {
    let text = |path: &Option<PathBuf>| {
        path.as_ref().map_or(String::new(), |path| path.display().to_string())
    };
    let mut security = Security::new(
        &text(&mirror.dest_cacert),
        &text(&mirror.dest_cert),
        &text(&mirror.dest_key),
        false,
    );
    security.is_forced = !mirror.dest_insecure_transport;
    // The source's user is registered already; doing so again would prompt for its password again.
    let target = Target {
        endpoints: vec![mirror.destination.clone()],
        security,
        login: Login::default(),
        ..target.clone()
    };
    let other = Connection::new(&target)?;
    let user =
        login::identity(mirror.dest_user.as_deref(), mirror.dest_password.as_deref(), "dest-")?;
    if let Some((name, password)) = user {
        synod_client::login::register_at(other.endpoints[0].addresses().await?, &name, &password);
    }
    Ok(other)
}

/// Copies the keys, unless `--rev` is given, and then mirrors their changes until an error occurs.
pub(super) async fn run(
    target: &Target,
    connection: &Connection,
    mirror: &Mirror,
) -> Result<ExitCode> {
    let other = destination_connection(target, mirror).await?;
    let changes = Cell::new(0);
    let mut session = Session::open(&other).await?;
    let revision =
        match session.call::<pb::TxnResponse>(Method::Txn, &pb::TxnRequest::default()).await {
            Ok(response) => response.header.map(|header| header.revision),
            // A protocol without a total order has no linearizable reads, and cannot guard a write.
            Err(error) if refusal(&error).is_some() => None,
            Err(error) => return Err(error),
        };
    let mut destination = Destination { mirror, session, changes: &changes, revision };
    let mut source = Session::open(connection).await?;
    // The requests have no time limit, because a page of keys may be large.
    source.timeout = None;

    // The API does not allow an empty key; a zero byte is the smallest one.
    let key = if mirror.prefix.is_empty() {
        Bytes::from_static(b"\0")
    } else {
        mirror.prefix.clone().into()
    };
    let range_end: Bytes = kv::prefix_end(mirror.prefix.as_bytes()).into();
    let start_revision = match mirror.rev {
        0 => copy(&mut source, &mut destination, &key, &range_end).await? + 1,
        revision => revision,
    };
    let mut create =
        pb::WatchCreateRequest { key, range_end, start_revision, ..Default::default() };
    let mut ticks = tokio::time::interval(REPORT_EVERY);
    // etcdctl prints its first count after a full interval, not at once.
    if Style::get().is_etcdctl {
        ticks.reset();
    }
    loop {
        let following = follow(&mut source, &mut destination, create.clone());
        tokio::pin!(following);
        create.start_revision = loop {
            tokio::select! {
                next = &mut following => break next?,
                _ = ticks.tick() => print::say(&changes.get().to_string()),
            }
        };
    }
}

/// Watches the source and applies its changes. To bound memory, the watch stops when the backlog
/// exceeds [`BACKLOG_BYTES`]. The backlog is then written, and the revision at which to resume is
/// returned.
async fn follow(
    source: &mut Session<'_>,
    to: &mut Destination<'_>,
    create: pb::WatchCreateRequest,
) -> Result<i64> {
    let (sender, mut receiver) = unbounded_channel();
    let backlog = Cell::new(0);
    let mut next = create.start_revision;
    let mut cancelled = None;
    let reading = async {
        // Dropped when the watch ends, which lets the writer finish.
        let sender = sender;
        let watching = source.watch(create, |response| {
            if response.canceled {
                cancelled = Some(response);
            } else if let Some(last) = response.events.last().and_then(|event| event.kv.as_ref()) {
                next = last.mod_revision + 1;
                backlog.set(backlog.get() + response.encoded_len());
                let _ = sender.send(response);
            }
            if backlog.get() > BACKLOG_BYTES {
                ControlFlow::Break(())
            } else {
                ControlFlow::Continue(())
            }
        });
        watching.await
    };
    let writing = async {
        while let Some(response) = receiver.recv().await {
            backlog.set(backlog.get() - response.encoded_len());
            to.apply(response.events).await?;
        }
        Ok(())
    };
    tokio::try_join!(reading, writing)?;
    match cancelled {
        None => Ok(next),
        Some(last) if last.compact_revision == 0 => {
            bail!("the watch was cancelled: {}", last.cancel_reason)
        }
        Some(_) if Style::get().is_etcdctl => {
            bail!("etcdserver: mvcc: required revision has been compacted")
        }
        Some(_) => bail!(
            "the source has compacted revision {next}, which is not mirrored yet; start again without --rev"
        ),
    }
}

/// Copies the keys from `key` to `end`, and returns the revision of the copy. All pages are read at
/// the revision of the first page, so a watch can continue from there without a gap.
async fn copy(
    source: &mut Session<'_>,
    to: &mut Destination<'_>,
    key: &Bytes,
    end: &Bytes,
) -> Result<i64> {
    let mut from = key.clone();
    let mut revision = 0;
    loop {
        let request = pb::RangeRequest {
            key: from,
            range_end: end.clone(),
            limit: PAGE_KEYS,
            revision,
            ..pb::RangeRequest::default()
        };
        let page: pb::RangeResponse = source.call(Method::Range, &request).await?;
        if revision == 0 {
            revision = page.header.map_or(0, |header| header.revision);
        }
        let Some(last) = page.kvs.last() else { return Ok(revision) };
        // Appending a zero byte gives the smallest key after the last one.
        from = [&last.key[..], b"\0"].concat().into();
        to.write(page.kvs.into_iter().map(|pair| (EventType::Put, pair)).collect()).await?;
        if !page.more {
            return Ok(revision);
        }
    }
}

impl Destination<'_> {
    /// Applies watch events. The changes of one revision form one transaction, unless they exceed
    /// `--max-txn-ops` or `TXN_BYTES`, or change a key twice.
    async fn apply(&mut self, events: Vec<Event>) -> Result<()> {
        let mut events =
            events.into_iter().filter_map(|event| Some((event.r#type(), event.kv?))).peekable();
        while let Some(first) = events.next() {
            let revision = first.1.mod_revision;
            let mut changes = vec![first];
            while let Some(change) = events.next_if(|(_, pair)| pair.mod_revision == revision) {
                changes.push(change);
            }
            self.write(changes).await?;
        }
        Ok(())
    }

    /// Writes changes in order, split into transactions that fit a server's limits.
    async fn write(&mut self, changes: Vec<(EventType, KeyValue)>) -> Result<()> {
        let mut rest = &changes[..];
        while !rest.is_empty() {
            let (batch, later) = rest.split_at(txn_length(rest, self.mirror.max_txn_ops as usize));
            rest = later;
            let renamed = |(kind, pair): &(EventType, KeyValue)| {
                (*kind, KeyValue { key: self.renamed(&pair.key), ..pair.clone() })
            };
            self.write_once(batch.iter().map(renamed).collect()).await?;
            self.changes.set(self.changes.get() + batch.len() as u64);
        }
        Ok(())
    }

    /// Writes the changes of one transaction, so that no attempt overwrites a later write.
    async fn write_once(&mut self, mut changes: Vec<(EventType, KeyValue)>) -> Result<()> {
        while !changes.is_empty() {
            let txn = transaction(&changes, self.revision);
            let response: pb::TxnResponse = match self.session.call(Method::Txn, &txn).await {
                // A user who may only write cannot compare.
                Err(error) if self.revision.is_some() && is_denied(&error) => {
                    self.revision = None;
                    continue;
                }
                response => response?,
            };
            let Some(guard) = self.revision else { return Ok(()) };
            self.revision = response.header.map(|header| header.revision);
            if response.succeeded {
                return Ok(());
            }
            // After a single attempt, the keys have changed before this write, which replaces them.
            // After several, they have this write or a later one.
            if self.session.was_repeated {
                let changed = changed_since(&response, guard);
                changes.retain(|(_, pair)| !changed.contains(&pair.key));
            }
        }
        Ok(())
    }

    /// Returns the destination's name for a key, which must begin with `--prefix`.
    fn renamed(&self, key: &Bytes) -> Bytes {
        let Mirror { prefix, dest_prefix, no_dest_prefix, .. } = self.mirror;
        if dest_prefix.is_none() && !no_dest_prefix {
            return key.clone();
        }
        let new_prefix = dest_prefix.as_deref().unwrap_or_default();
        [new_prefix.as_bytes(), &key[prefix.len()..]].concat().into()
    }
}

fn is_denied(error: &anyhow::Error) -> bool {
    refusal(error).is_some_and(|why| why.contains("permission denied"))
}

/// The transaction that makes these changes, unless one of their keys is newer than the revision
/// `guard`. It then reads the keys.
fn transaction(changes: &[(EventType, KeyValue)], guard: Option<i64>) -> pb::TxnRequest {
    let operation = |request| pb::RequestOp { request: Some(request) };
    let mut txn = pb::TxnRequest::default();
    for (kind, KeyValue { key, value, .. }) in changes {
        txn.success.push(operation(match kind {
            EventType::Put => Request::RequestPut(pb::PutRequest {
                key: key.clone(),
                value: value.clone(),
                ..pb::PutRequest::default()
            }),
            EventType::Delete => Request::RequestDeleteRange(pb::DeleteRangeRequest {
                key: key.clone(),
                ..pb::DeleteRangeRequest::default()
            }),
        }));
        let Some(guard) = guard else { continue };
        txn.compare.push(pb::Compare {
            key: key.clone(),
            target: CompareTarget::Mod.into(),
            result: CompareResult::Less.into(),
            target_union: Some(TargetUnion::ModRevision(guard + 1)),
            ..pb::Compare::default()
        });
        let read = pb::RangeRequest { key: key.clone(), keys_only: true, ..Default::default() };
        txn.failure.push(operation(Request::RequestRange(read)));
    }
    txn
}

/// The keys that a failed [`transaction`] has found newer than the revision `guard`.
fn changed_since(response: &pb::TxnResponse, guard: i64) -> HashSet<Bytes> {
    let mut changed = HashSet::new();
    for read in &response.responses {
        if let Some(Response::ResponseRange(range)) = &read.response {
            let newer = range.kvs.iter().filter(|pair| pair.mod_revision > guard);
            changed.extend(newer.map(|pair| pair.key.clone()));
        }
    }
    changed
}

/// How many of these changes fit into one transaction; at least one. A transaction cannot change a
/// key twice.
fn txn_length(changes: &[(EventType, KeyValue)], operations_max: usize) -> usize {
    let mut keys = HashSet::new();
    let mut bytes = 0;
    let fits = |(_, pair): &&(EventType, KeyValue)| {
        // The guard names each key twice more.
        bytes += 3 * pair.key.len() + pair.value.len();
        bytes <= TXN_BYTES && keys.insert(pair.key.clone())
    };
    changes.iter().take(operations_max).take_while(fits).count().max(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Transactions respect the limits of a server.
    #[test]
    fn transactions_are_split() {
        let put = |key: &'static str, bytes: usize| {
            (
                EventType::Put,
                KeyValue { key: key.into(), value: vec![0; bytes].into(), ..KeyValue::default() },
            )
        };
        assert_eq!(txn_length(&[put("a", 1), put("b", 1), put("c", 1)], 2), 2);
        assert_eq!(txn_length(&[put("a", 1), put("b", 1), put("a", 1)], 9), 2);
        assert_eq!(txn_length(&[put("a", TXN_BYTES), put("b", 1)], 9), 1);
    }
}
