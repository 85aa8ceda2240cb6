//! The `watch` command.
//!
//! If its member fails, it continues at another one, or at the same one after its restart, and
//! misses no event.

use std::ffi::OsString;
use std::io::Write;
use std::ops::ControlFlow;
use std::process::{Command, ExitCode, ExitStatus, Stdio};

use anyhow::{Context, Result, anyhow, bail};
use clap::{Args, Parser, value_parser};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use synod_api::Method;
use synod_api::etcdserverpb as pb;
use synod_api::etcdserverpb::watch_request::RequestUnion;
use synod_api::mvccpb::event::EventType;
use synod_api::mvccpb::{Event, KeyValue};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

use super::connection::Connection;
use super::kv::Keys;
use super::print::{self, Colour};
use super::quoting::words;
use super::response;
use super::session::Session;
use super::signals::describe_exit;
use super::style::{Format, Style};
use super::usage::{etcdctl_status, with_status};

/// A longer value is passed to the command by standard input only, because systems limit the size
/// of variables.
const VARIABLE_MAX: usize = 64 << 10;

/// `synod watch`
#[derive(Args)]
#[command(
    mut_arg("key", |key| key.index(1).required(false).required_unless_present("interactive").env("ETCDCTL_WATCH_KEY")),
    mut_arg("range_end", |end| end.index(2).env("ETCDCTL_WATCH_RANGE_END"))
)]
pub struct Watch {
    #[command(flatten)]
    keys: Keys,
    /// Read watches from standard input, one a line: watch KEY [END] [FLAGS] [-- COMMAND]
    #[arg(short, long)]
    interactive: bool,
    /// Start at this revision; 0: now
    #[arg(long, default_value_t = 0, value_parser = value_parser!(i64).range(0..), allow_negative_numbers = true)]
    rev: i64,
    /// Also print the previous key and value
    #[arg(long)]
    prev_kv: bool,
    /// Ask the server for progress notifications
    #[arg(long)]
    progress_notify: bool,
    /// Exit after this number of events
    #[arg(long, value_parser = value_parser!(u64).range(1..))]
    events: Option<u64>,
    /// Run this command for each event. Its standard input is the value; ETCD_WATCH_EVENT_TYPE,
    /// _KEY, _VALUE and _REVISION are set and quoted as by etcdctl
    #[arg(last = true, index = 3)]
    command: Vec<OsString>,
}

/// A line of standard input with --interactive.
#[derive(Parser)]
#[command(no_binary_name = true, disable_help_flag = true, disable_help_subcommand = true)]
enum Line {
    Watch(Watch),
    /// Request a progress notification for each watch
    Progress,
}

/// Starts a watch for each line of standard input. As with etcdctl, the watches run until the input
/// ends.
async fn interactive(connection: &Connection) -> Result<ExitCode> {
    let (sender, mut lines) = unbounded_channel();
    // A thread, because reading from a terminal blocks.
    std::thread::spawn(move || {
        for line in std::io::stdin().lines().map_while(Result::ok) {
            if sender.send(line).is_err() {
                return;
            }
        }
    });
    let mut watches = FuturesUnordered::new();
    // One sender for each watch, through which `progress` sends its request.
    let mut askers: Vec<UnboundedSender<pb::WatchRequest>> = Vec::new();
    loop {
        tokio::select! {
            Some(ended) = watches.next() => {
                if let Err(error) = ended {
                    print::complain(&error);
                }
            }
            line = lines.recv() => {
                let Some(line) = line else {
                    let end = anyhow!("error reading watch request line: EOF");
                    // etcdctl treats the end of its input as an error.
                    if Style::get().is_etcdctl {
                        return Err(with_status(etcdctl_status::INVALID_INPUT, end));
                    }
                    return Ok(ExitCode::SUCCESS);
                };
                let words = words(&line)?;
                if words.is_empty() {
                    continue;
                }
                match Line::try_parse_from(words) {
                    Ok(Line::Watch(watch)) if !watch.interactive => {
                        let (asker, mut asked) = unbounded_channel();
                        askers.push(asker);
                        watches.push(async move { one(connection, &watch, &mut asked).await });
                    }
                    Ok(Line::Progress) => {
                        let progress = RequestUnion::ProgressRequest(pb::WatchProgressRequest {});
                        let request = pb::WatchRequest { request_union: Some(progress) };
                        // Send to every watch, and forget the watches that have ended.
                        askers.retain(|asker| asker.send(request.clone()).is_ok());
                    }
                    _ if Style::get().is_etcdctl => eprintln!("Invalid command {line} (only support watch)"),
                    _ => eprintln!("Invalid command {line} (watch and progress supported)"),
                }
            }
        }
    }
}

pub(super) async fn run(connection: &Connection, watch: &Watch) -> Result<ExitCode> {
    if watch.interactive {
        interactive(connection).await
    } else {
        one(connection, watch, &mut unbounded_channel().1).await
    }
}

/// Runs one watch. `asked` delivers progress requests to send on the watch's stream.
async fn one(
    connection: &Connection,
    watch: &Watch,
    asked: &mut UnboundedReceiver<pb::WatchRequest>,
) -> Result<ExitCode> {
    let (key, range_end) = watch.keys.range()?;
    let create = pb::WatchCreateRequest {
        key,
        range_end,
        start_revision: watch.rev,
        progress_notify: watch.progress_notify,
        prev_kv: watch.prev_kv,
        ..pb::WatchCreateRequest::default()
    };
    let mut left = watch.events.unwrap_or(u64::MAX);
    let mut outcome = Ok(());
    let on_response = |answer: pb::WatchResponse| {
        outcome = print_events(connection, watch, &answer);
        left = left.saturating_sub(answer.events.len() as u64);
        if left == 0 || outcome.is_err() {
            ControlFlow::Break(())
        } else {
            ControlFlow::Continue(())
        }
    };
    Session::open(connection).await?.watch_with(create, asked, on_response).await?;
    outcome.map(|()| ExitCode::SUCCESS)
}

/// Reports a watch that the server has cancelled. Always returns an error.
fn cancelled(connection: &Connection, answer: &pb::WatchResponse) -> Result<()> {
    let reason = &answer.cancel_reason;
    let compacted = answer.compact_revision;
    match (Style::get().is_etcdctl, compacted) {
        (false, 0) => bail!("the watch was cancelled: {reason}"),
        (false, _) => bail!(
            "the watch was cancelled: the history before revision {compacted} was compacted; start there, with --rev={compacted}"
        ),
        (true, 0) => eprintln!("watch was canceled ({reason})"),
        (true, _) => {
            eprintln!("watch was canceled (etcdserver: mvcc: required revision has been compacted)")
        }
    }
    if connection.format == Format::Json {
        print::json(Method::Watch, answer)?;
    }
    Err(with_status(etcdctl_status::INTERRUPTED, anyhow!("watch is canceled by the server")))
}

/// Prints one watch response, and runs the user's command, if any, for each of its events.
fn print_events(connection: &Connection, watch: &Watch, answer: &pb::WatchResponse) -> Result<()> {
    if answer.canceled {
        return cancelled(connection, answer);
    }
    let json = connection.format == Format::Json;
    let is_etcdctl = Style::get().is_etcdctl;
    let revision = answer.header.as_ref().map_or(0, |header| header.revision);
    // The response to a progress request has the watch ID -1.
    let expects_progress = watch.progress_notify || answer.watch_id == -1;
    let is_progress = expects_progress && answer.events.is_empty() && !answer.created;
    // With JSON output, etcdctl prints a progress notification both as text and as JSON. Synod
    // omits it there.
    let shows_progress = !json || is_etcdctl;
    let prints_progress = is_progress && shows_progress;
    if prints_progress {
        print::say(&format!("progress notify: {revision}"));
    }
    let has_output = prints_progress || !answer.events.is_empty();
    if json && has_output {
        print::json(Method::Watch, answer)?;
    }
    // etcdctl prints all events of a response before it runs the command for any of them.
    for events in answer.events.chunks(if is_etcdctl { usize::MAX } else { 1 }) {
        if !json {
            for event in events {
                match event.r#type() {
                    EventType::Put => print::inked(Colour::Green, b"PUT"),
                    EventType::Delete => print::inked(Colour::Red, b"DELETE"),
                }
                event.prev_kv.iter().chain(&event.kv).for_each(print::pair);
            }
        }
        let Some((program, words)) = watch.command.split_first() else { continue };
        for (event, pair) in events.iter().filter_map(|event| Some((event, event.kv.as_ref()?))) {
            // etcdctl passes the revision of the response's header, and Synod the event's own
            // revision.
            let revision = if is_etcdctl { revision } else { pair.mod_revision };
            let status = run_for(program, words, event, pair, revision)
                .with_context(|| format!("cannot run {}", program.to_string_lossy()))?;
            if is_etcdctl && !status.success() {
                let words =
                    watch.command.iter().map(|word| response::quoted(word.as_encoded_bytes()));
                let words = words.collect::<Vec<_>>().join(" ");
                eprintln!("command [{words}] error ({})", describe_exit(status));
                std::process::exit(1);
            }
        }
    }
    Ok(())
}

/// Runs the command and waits for it, so that events are handled in order.
fn run_for(
    program: &OsString,
    words: &[OsString],
    event: &Event,
    pair: &KeyValue,
    revision: i64,
) -> std::io::Result<ExitStatus> {
    let quoted = |bytes: &[u8]| {
        if Style::get().is_etcdctl {
            response::quoted(bytes)
        } else {
            format!("{:?}", String::from_utf8_lossy(bytes))
        }
    };
    let mut command = Command::new(program);
    command
        .args(words)
        .env("ETCD_WATCH_REVISION", revision.to_string())
        .env("ETCD_WATCH_EVENT_TYPE", quoted(event.r#type().as_str_name().as_bytes()))
        .env("ETCD_WATCH_KEY", quoted(&pair.key));
    if pair.value.len() <= VARIABLE_MAX {
        command.env("ETCD_WATCH_VALUE", quoted(&pair.value));
    }
    let mut child = match command.stdin(Stdio::piped()).spawn() {
        // Quoting can make a value several times longer, and so too long for a variable.
        Err(error) if error.kind() == std::io::ErrorKind::ArgumentListTooLong => {
            command.env_remove("ETCD_WATCH_VALUE").spawn()?
        }
        spawned => spawned?,
    };
    if let Some(mut input) = child.stdin.take() {
        // The command need not read its input.
        let _ = input.write_all(&pair.value);
    }
    child.wait()
}
