//! Runs against a minimal server that answers, stops responding or disconnects: every request is
//! accounted for.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use bytes::BytesMut;
use synod_client::ServerAddress;
use synod_http2::frame::{self, FrameHeader, HEAD, PREFACE, flag, kind};
use synod_load::drive::{Outcome, Shared, run};
use synod_load::plan::{End, Pace, Plan};

/// How the server handles a request, by its number on the connection.
#[derive(Clone, Copy)]
enum Mood {
    Answers,
    SilentAfter(u64),
    HangsUpAfter(u64),
}

/// Starts a server; returns its address and its count of requests. Its threads end with their
/// connections.
fn server(mood: Mood) -> (ServerAddress, Arc<AtomicU64>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let (address, seen) = (listener.local_addr().unwrap(), Arc::new(AtomicU64::new(0)));
    let counted = seen.clone();
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let seen = counted.clone();
            // An error means that the client has disconnected.
            std::thread::spawn(move || serve(stream, mood, &seen));
        }
    });
    (address.into(), seen)
}

fn serve(mut stream: TcpStream, mood: Mood, seen: &AtomicU64) -> std::io::Result<()> {
    stream.read_exact(&mut [0; PREFACE.len()])?;
    let mut out = BytesMut::new();
    frame::put_settings(&mut out, &[]);
    frame::put_window_update(&mut out, 0, 1 << 30);
    stream.write_all(&out)?;
    let mut own = 0;
    loop {
        let mut head = [0; HEAD];
        stream.read_exact(&mut head)?;
        let head = FrameHeader::read(&head).unwrap();
        stream.read_exact(&mut vec![0; head.length])?;
        if head.kind != kind::DATA {
            continue;
        }
        own += 1;
        seen.fetch_add(1, Relaxed);
        match mood {
            Mood::SilentAfter(most) if own > most => continue,
            Mood::HangsUpAfter(most) if own > most => return Ok(()),
            _ => {}
        }
        // `:status 200` from the static table; `grpc-status: 0` as a literal.
        let block = b"\x88\x00\x0bgrpc-status\x010";
        out.clear();
        frame::put_head(
            &mut out,
            block.len(),
            kind::HEADERS,
            flag::END_HEADERS | flag::END_STREAM,
            head.stream,
        );
        out.extend_from_slice(block);
        stream.write_all(&out)?;
    }
}

fn plan(endpoints: &[ServerAddress]) -> Plan {
    Plan {
        endpoints: endpoints.to_vec(),
        connections: 3,
        streams: 10,
        end: End { after: Duration::from_millis(500), requests: u64::MAX },
        warmup: Duration::from_millis(100),
        ..Plan::default()
    }
}

fn outcome(plan: &Plan, watching: impl FnMut(&Shared)) -> anyhow::Result<Outcome> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(run(plan, watching))
}

/// A run with a number of requests sends exactly this many, not also those in flight at the last
/// response.
#[test]
fn a_number_of_requests_is_kept() {
    let (address, seen) = server(Mood::Answers);
    let end = End { after: Duration::from_secs(60), requests: 1000 };
    let outcome =
        outcome(&Plan { end, warmup: Duration::ZERO, ..plan(&[address]) }, |_| {}).unwrap();
    assert_eq!((outcome.meter.succeeded(), seen.load(Relaxed)), (1000, 1000));
    assert!(outcome.elapsed < end.after);
}

/// A server that stops responding does not prevent a run from ending, and the pause lowers its
/// rate.
#[test]
fn silence_is_part_of_the_time() {
    let (address, _) = server(Mood::SilentAfter(100));
    let plan = Plan { warmup: Duration::ZERO, ..plan(&[address]) };
    let closed = outcome(&plan, |_| {}).unwrap();
    assert_eq!((closed.meter.succeeded(), closed.waiting.count), (300, 30));
    assert!(closed.elapsed >= plan.end.after && !closed.waiting.longest.is_zero());

    // An open loop awaits responses, unless it is stopped.
    let end = End { after: Duration::from_secs(3600), requests: u64::MAX };
    let open = Plan { pace: Pace::Open { rate: 30_000.0 }, end, ..plan };
    let stopped = outcome(&open, |shared| {
        if shared.done.load(Relaxed) == 300 {
            shared.stop();
        }
    });
    let stopped = stopped.unwrap();
    assert_eq!((stopped.meter.succeeded(), stopped.waiting.count), (300, 30));
    assert!(stopped.meter.dropped > 0 && stopped.meter.failed() == 0);
}

/// An open loop accounts for each request due in the measured part and for none of the warm-up's:
/// exactly rate times time.
#[test]
fn an_open_loop_adds_up() {
    let due = 500;
    let adds_up = |mood, backlog_max| {
        let plan =
            Plan { pace: Pace::Open { rate: 1000.0 }, backlog_max, ..plan(&[server(mood).0]) };
        let outcome = outcome(&plan, |_| {}).unwrap();
        let meter = &outcome.meter;
        assert_eq!(meter.succeeded() + meter.failed() + meter.dropped, due, "{:?}", meter.errors);
        outcome
    };
    assert_eq!(adds_up(Mood::Answers, 1000).meter.succeeded(), due);
    // Lost connections are replaced, and their requests count as failed.
    let torn = adds_up(Mood::HangsUpAfter(20), 1000);
    assert!(torn.meter.failed() > 0 && torn.meter.succeeded() > 3 * 20, "{:?}", torn.meter.errors);
    assert!(torn.lost.values().sum::<u64>() > 3, "{:?}", torn.lost);
}

/// Requests left over from an overloaded warm-up do not delay those of the measured part.
#[test]
fn the_warm_up_leaves_nothing_behind() {
    let plan = Plan {
        connections: 1,
        pace: Pace::Open { rate: 4e6 },
        backlog_max: 2_000_000,
        warmup: Duration::from_millis(500),
        end: End { after: Duration::from_millis(100), requests: u64::MAX },
        ..plan(&[server(Mood::Answers).0])
    };
    let outcome = outcome(&plan, |_| {}).unwrap();
    assert!(outcome.meter.succeeded() > 0 && outcome.meter.dropped > 0);
}

/// Unreachable endpoints are skipped and reported; without any reachable one the run fails.
#[test]
fn dead_endpoints() {
    let dead = ServerAddress::Tcp(TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap());
    let (alive, seen) = server(Mood::Answers);
    let outcome_of = |endpoints: &[ServerAddress]| outcome(&plan(endpoints), |_| {});
    let outcome = outcome_of(&[dead, alive]).unwrap();
    assert!(outcome.meter.succeeded() > 0 && outcome.connected == 3 && seen.load(Relaxed) > 0);
    assert!(
        outcome.lost.keys().all(|why| why.contains(&dead.to_string())) && outcome.lost.len() == 1
    );
    assert!(format!("{:#}", outcome_of(&[dead]).unwrap_err()).contains(&dead.to_string()));
}

/// A server that does not speak HTTP/2 is given up at once instead of being retried for the whole
/// run.
#[test]
fn a_server_without_http2() {
    let (address, seen) = server(Mood::HangsUpAfter(0));
    let end = End { after: Duration::from_secs(3600), requests: u64::MAX };
    let wrong = outcome(&Plan { end, ..plan(&[address]) }, |_| {}).unwrap_err();
    assert!(wrong.to_string().contains("every connection was lost"), "{wrong}");
    assert_eq!(seen.load(Relaxed), 3);
}
