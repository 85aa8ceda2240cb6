//! The commands `put`, `get` and `del`.

use std::ffi::OsString;
use std::io::{IsTerminal, Read};
use std::ops::ControlFlow;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, Result};
use bytes::Bytes;
use clap::{Args, ValueEnum, value_parser};
use synod_api::Method;
use synod_api::etcdserverpb as pb;

use super::connection::{Client, Connection};
use super::errors::explain;
use super::failover::Failover;
use super::key_call::{CallKind, Caller};
use super::style::{Format, Style};
use super::target::Target;
use super::usage::Usage;
use super::{print, response};

/// The selected keys.
#[derive(Args)]
pub struct Keys {
    /// The key, or the first key of a range
    #[arg(required = true)]
    key: Option<OsString>,
    /// End of the range, exclusive
    range_end: Option<OsString>,
    /// All keys with the prefix KEY; an empty KEY means all keys
    #[arg(long, conflicts_with_all = ["range_end", "from_key"])]
    prefix: bool,
    /// All keys from KEY on
    #[arg(long, conflicts_with = "range_end")]
    from_key: bool,
}

impl Keys {
    /// The key as it was given.
    pub(super) fn given(&self) -> String {
        self.key.clone().unwrap_or_default().to_string_lossy().into_owned()
    }

    /// Returns the key and range end for etcd's API, where an empty end means one key, and a zero
    /// byte means no upper bound.
    pub(super) fn range(&self) -> Result<(Bytes, Bytes)> {
        let key = self.key.clone().unwrap_or_default().into_encoded_bytes();
        if key.is_empty() && !self.prefix && !self.from_key {
            // etcdctl sends the empty key, and lets the server refuse it.
            if Style::get().is_etcdctl {
                return Ok((
                    Bytes::new(),
                    self.range_end.clone().unwrap_or_default().into_encoded_bytes().into(),
                ));
            }
            let why = "an empty key needs --prefix or --from-key: together they mean all keys";
            return Err(Usage(why.to_owned()).into());
        }
        let end = match (&self.range_end, self.prefix, self.from_key) {
            (Some(end), _, _) => end.clone().into_encoded_bytes(),
            (_, true, _) => prefix_end(&key),
            (_, _, true) => vec![0],
            _ => Vec::new(),
        };
        // The API does not allow an empty key; a zero byte is the smallest one.
        let key = if key.is_empty() { vec![0] } else { key };
        Ok((key.into(), end.into()))
    }
}

/// The range end that covers all keys with `prefix`. If the prefix is empty or all 0xff, that is a
/// zero byte, which means no upper bound.
pub(super) fn prefix_end(prefix: &[u8]) -> Vec<u8> {
    let mut end = prefix.to_vec();
    while let Some(last) = end.pop() {
        if last < 0xff {
            end.push(last + 1);
            return end;
        }
    }
    vec![0]
}

/// `synod put`
#[derive(Args)]
pub struct Put {
    /// The key
    key: OsString,
    /// The value; read from standard input if omitted. '-' means the same, unless the program is
    /// run as etcdctl
    #[arg(allow_negative_numbers = true)]
    value: Option<OsString>,
    /// Attach the key to this lease (hexadecimal)
    #[arg(long, value_parser = print::parse_hex, default_value = "0")]
    lease: u64,
    /// Print the previous key and value
    #[arg(long)]
    prev_kv: bool,
    /// Keep the value, change the lease
    #[arg(long)]
    ignore_value: bool,
    /// Keep the lease, change the value
    #[arg(long, conflicts_with = "lease")]
    ignore_lease: bool,
}

impl Put {
    /// Builds the request. `otherwise` provides the value if none was given or, under the name
    /// `synod`, if it is `-`.
    pub(super) fn request(
        &self,
        otherwise: impl FnOnce() -> Result<Vec<u8>>,
    ) -> Result<pb::PutRequest> {
        let value = match self.value.clone() {
            Some(_) if self.ignore_value => {
                return Err(Usage("--ignore-value takes no VALUE".to_owned()).into());
            }
            None if self.ignore_value => Vec::new(),
            Some(value) if value != "-" || Style::get().is_etcdctl => value.into_encoded_bytes(),
            _ => otherwise()?,
        };
        Ok(pb::PutRequest {
            key: self.key.clone().into_encoded_bytes().into(),
            value: value.into(),
            lease: self.lease as i64,
            prev_kv: self.prev_kv,
            ignore_value: self.ignore_value,
            ignore_lease: self.ignore_lease,
        })
    }
}

pub(super) async fn put(target: &Target, caller: &Caller, put: &Put) -> Result<ExitCode> {
    let request = put.request(|| {
        let mut input = std::io::stdin();
        if input.is_terminal() {
            eprintln!("Type the value, then press Ctrl-D at the beginning of a line.");
        }
        let mut value = Vec::new();
        input.read_to_end(&mut value).context("reading the value from standard input")?;
        // etcdctl refuses empty input, so a failed command at the start of a pipe cannot empty the
        // key.
        if value.is_empty() && Style::get().is_etcdctl {
            return Err(Usage(
                "put command needs 1 argument and input from stdin or 2 arguments".to_owned(),
            )
            .into());
        }
        Ok(value)
    })?;
    let answer: pb::PutResponse =
        caller.change(target, CallKind::Write, Method::Put, &request).await?;
    if target.write_out.of_rows() == Format::Json {
        print::json(Method::Put, &answer)?;
    } else {
        print::say("OK");
        answer.prev_kv.iter().for_each(print::pair);
    }
    Ok(ExitCode::SUCCESS)
}

#[derive(Clone, Copy, ValueEnum)]
enum SortBy {
    Key,
    Version,
    Create,
    Modify,
    Value,
}

#[derive(Clone, Copy, ValueEnum)]
enum Order {
    Ascend,
    Descend,
}

#[derive(Clone, Copy, ValueEnum)]
enum Level {
    /// Sees every write that was acknowledged before the read began
    #[value(alias = "l")]
    Linearizable,
    /// Never older than this session's reads and writes; all clients see one order
    Sequential,
    /// Sees all that this session has read or written, and the writes that led to it
    Causal,
    /// The member's current state, possibly stale
    #[value(aliases = ["serializable", "s"])]
    Eventual,
}

/// The selection and order of a read.
#[derive(Args)]
pub(super) struct Select {
    #[command(flatten)]
    keys: Keys,
    /// Maximum number of keys to return; 0: no limit
    #[arg(long, default_value_t = 0, value_parser = value_parser!(i64).range(0..), allow_negative_numbers = true)]
    limit: i64,
    /// Read at this revision; 0: now
    #[arg(long, default_value_t = 0, value_parser = value_parser!(i64).range(0..), allow_negative_numbers = true)]
    rev: i64,
    /// Sort by this field
    #[arg(long, value_enum, ignore_case = true)]
    sort_by: Option<SortBy>,
    /// Sort order
    #[arg(long, value_enum, ignore_case = true)]
    order: Option<Order>,
    /// Only keys last changed at this revision or later; 0: any
    #[arg(long, default_value_t = 0, value_parser = value_parser!(i64).range(0..), allow_negative_numbers = true)]
    min_mod_rev: i64,
    /// Only keys last changed at this revision or before; 0: any
    #[arg(long, default_value_t = 0, value_parser = value_parser!(i64).range(0..), allow_negative_numbers = true)]
    max_mod_rev: i64,
    /// Only keys created at this revision or later; 0: any
    #[arg(long, default_value_t = 0, value_parser = value_parser!(i64).range(0..), allow_negative_numbers = true)]
    min_create_rev: i64,
    /// Only keys created at this revision or before; 0: any
    #[arg(long, default_value_t = 0, value_parser = value_parser!(i64).range(0..), allow_negative_numbers = true)]
    max_create_rev: i64,
    /// Print keys only
    #[arg(long)]
    keys_only: bool,
    /// Print the number of keys only
    #[arg(long)]
    count_only: bool,
}

impl Select {
    pub(super) fn request(&self) -> Result<pb::RangeRequest> {
        let (key, range_end) = self.keys.range()?;
        let target = self.sort_by.map_or(pb::range_request::SortTarget::Key, |by| match by {
            SortBy::Key => pb::range_request::SortTarget::Key,
            SortBy::Version => pb::range_request::SortTarget::Version,
            SortBy::Create => pb::range_request::SortTarget::Create,
            SortBy::Modify => pb::range_request::SortTarget::Mod,
            SortBy::Value => pb::range_request::SortTarget::Value,
        });
        let order = match (self.order, self.sort_by) {
            (Some(Order::Descend), _) => pb::range_request::SortOrder::Descend,
            (Some(Order::Ascend), _) | (None, Some(_)) => pb::range_request::SortOrder::Ascend,
            (None, None) => pb::range_request::SortOrder::None,
        };
        Ok(pb::RangeRequest {
            key,
            range_end,
            limit: self.limit,
            revision: self.rev,
            sort_order: order.into(),
            sort_target: target.into(),
            keys_only: self.keys_only,
            count_only: self.count_only,
            min_mod_revision: self.min_mod_rev,
            max_mod_revision: self.max_mod_rev,
            min_create_revision: self.min_create_rev,
            max_create_revision: self.max_create_rev,
            ..pb::RangeRequest::default()
        })
    }
}

/// `synod get`
#[derive(Args)]
pub struct Get {
    #[command(flatten)]
    select: Select,
    /// Print values only
    #[arg(long)]
    print_value_only: bool,
    /// Stream the result, which may then exceed the size limit of one response
    #[arg(long)]
    stream: bool,
    /// Consistency level (extension; etcd has linearizable, or l, and serializable, or s)
    #[arg(long, value_enum, ignore_case = true, default_value = "linearizable")]
    consistency: Level,
}

pub(super) async fn get(target: &Target, caller: &Caller, get: &Get) -> Result<ExitCode> {
    // etcd's API has a field for the strongest and the weakest level. The two between need Synod's
    // extension.
    let (kind, extension) = match get.consistency {
        Level::Linearizable => (CallKind::LinearizableRead, None),
        Level::Sequential => (CallKind::SessionRead, Some("sequential")),
        Level::Causal => (CallKind::SessionRead, Some("causal")),
        Level::Eventual => (CallKind::EventualRead, None),
    };
    let metadata =
        Vec::from_iter(extension.map(|level| ("synod-consistency".to_owned(), level.to_owned())));
    let request =
        pb::RangeRequest { serializable: kind == CallKind::EventualRead, ..get.select.request()? };
    let read = async |connection: &Connection, client: &mut Client| {
        if get.stream {
            in_parts(connection, client, &request).await
        } else {
            connection.ask(client, Method::Range, &request).await
        }
    };
    let answer = caller.call(target, kind, metadata, read).await?;
    match target.write_out.of_rows() {
        Format::Json => print::range(&answer)?,
        _ if get.select.count_only => print::say(&answer.count.to_string()),
        Format::Table => {
            let text = |bytes: &Bytes| String::from_utf8_lossy(bytes).into_owned();
            let row = |pair: &synod_api::mvccpb::KeyValue| {
                vec![
                    text(&pair.key),
                    text(&pair.value),
                    pair.create_revision.to_string(),
                    pair.mod_revision.to_string(),
                    pair.version.to_string(),
                    print::hex(pair.lease as u64),
                ]
            };
            let head = ["key", "value", "created", "modified", "version", "lease"];
            print::table(&head, answer.kvs.iter().map(row).collect());
        }
        _ => print::batched(|| {
            for pair in &answer.kvs {
                // If both flags are set, `--print-value-only` wins in etcdctl, and `--keys-only` in
                // Synod.
                let value_wins = get.print_value_only && Style::get().is_etcdctl;
                if get.select.keys_only && !value_wins {
                    print::key(&pair.key);
                } else if get.print_value_only {
                    print::value(&pair.value);
                } else {
                    print::pair(pair);
                }
            }
        }),
    }
    Ok(ExitCode::SUCCESS)
}

/// Reads a range with `RangeStream`, and merges the parts into one response. The command timeout
/// limits only the retries, not the transfer.
async fn in_parts(
    connection: &Connection,
    client: &mut Client,
    request: &pb::RangeRequest,
) -> Result<pb::RangeResponse> {
    let mut failover = Failover::new(connection);
    loop {
        let mut whole = pb::RangeResponse::default();
        let ended = client.stream(Method::RangeStream, request, |part: pb::RangeStreamResponse| {
            if let Some(part) = part.range_response {
                whole.header = part.header.or(whole.header.take());
                whole.kvs.extend(part.kvs);
                whole.more |= part.more;
                whole.count = whole.count.max(part.count);
            }
            ControlFlow::Continue(())
        });
        match ended.await {
            Ok(()) => return Ok(whole),
            Err(error) if error.is_no_quorum() => failover.next(client).await?,
            Err(error) => return Err(explain(error, "")),
        }
    }
}

/// `synod del`
#[derive(Args)]
pub struct Del {
    #[command(flatten)]
    keys: Keys,
    /// Confirm that the second argument is the end of a range to delete
    #[arg(long, requires = "range_end")]
    range: bool,
    /// Print the deleted keys and their values
    #[arg(long)]
    prev_kv: bool,
}

impl Del {
    pub(super) fn request(&self) -> Result<pb::DeleteRangeRequest> {
        let (key, range_end) = self.keys.range()?;
        Ok(pb::DeleteRangeRequest { key, range_end, prev_kv: self.prev_kv })
    }
}

pub(super) async fn del(target: &Target, caller: &Caller, del: &Del) -> Result<ExitCode> {
    let request = del.request()?;
    // As etcdctl does, leave time to cancel: the user may have meant two keys, not a range.
    if Style::get().is_etcdctl && del.keys.range_end.is_some() && !del.range {
        let key = response::quoted(&request.key);
        let end = response::quoted(&request.range_end);
        eprintln!(
            "Warning: Keys between {key} and {end} will be deleted. Please interrupt the command within next 2 seconds to cancel. You can provide `--range` flag to avoid the delay."
        );
        tokio::time::sleep(Duration::from_secs(2)).await;
    }
    let answer: pb::DeleteRangeResponse =
        caller.change(target, CallKind::Write, Method::DeleteRange, &request).await?;
    if target.write_out.of_rows() == Format::Json {
        print::json(Method::DeleteRange, &answer)?;
    } else {
        print::say(&answer.deleted.to_string());
        answer.prev_kvs.iter().for_each(print::pair);
    }
    Ok(ExitCode::SUCCESS)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The end of a prefix is the smallest key greater than all keys with it, if there is one.
    #[test]
    fn ends_of_prefixes() {
        assert_eq!(prefix_end(b"ab"), b"ac");
        assert_eq!(prefix_end(b"a\xff\xff"), b"b");
        assert_eq!(prefix_end(b"\xff"), b"\0");
        assert_eq!(prefix_end(b""), b"\0");
    }
}
