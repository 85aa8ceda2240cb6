//! A member's process, and the load that it generates when it is the leader.
//!
//! It answers each line on standard input with a line of numbers:
//!
//! | request | answer |
//! |---|---|
//! | `leader` | the leader's id, or 0 |
//! | `load IN_FLIGHT MILLISECONDS` | the expected count and checksum; the commands and nanoseconds after the warm-up |
//! | `counter` | this member's count and checksum |

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use tokio::runtime::Builder;
use tokio::task::JoinSet;

use crate::counter::{Add, Counter};
use crate::library::{Args, Library, Member};
use crate::openraft_side::OpenraftMember;
use crate::synod_side::SynodMember;

/// Concurrent tasks. Each submits its share of the proposals in flight, waits for all replies, and
/// repeats.
const TASKS: usize = 8;
const WARM_UP: Duration = Duration::from_millis(500);

pub fn run(args: &Args) -> Result<()> {
    let runtime = match args.threads {
        1 => Builder::new_current_thread().enable_all().build()?,
        threads => Builder::new_multi_thread().worker_threads(threads).enable_all().build()?,
    };
    match args.library {
        Library::Synod => runtime.block_on(serve::<SynodMember>(args)),
        Library::Openraft => runtime.block_on(serve::<OpenraftMember>(args)),
    }
}

async fn serve<M: Member>(args: &Args) -> Result<()> {
    let (sender, mut requests) = tokio::sync::mpsc::unbounded_channel();
    std::thread::spawn(move || {
        std::io::stdin().lines().map_while(Result::ok).try_for_each(|line| sender.send(line))
    });
    let member = Arc::new(M::start(args).await?);
    while let Some(request) = requests.recv().await {
        match request.split(' ').collect::<Vec<_>>()[..] {
            ["leader"] => println!("{}", member.leader().await.unwrap_or(0)),
            ["load", in_flight, millis] => {
                let duration = Duration::from_millis(millis.parse()?);
                let (expected, measured, elapsed) =
                    load(&member, in_flight.parse()?, duration).await?;
                println!(
                    "{} {} {measured} {}",
                    expected.count,
                    expected.checksum,
                    elapsed.as_nanos()
                );
            }
            ["counter"] => {
                let Counter { count, checksum } = member.counter().await?;
                println!("{count} {checksum}");
            }
            _ => bail!("unknown request `{request}`"),
        }
    }
    Ok(())
}

#[derive(Default)]
struct Progress {
    submitted: AtomicU64,
    answered: AtomicU64,
    is_stopping: AtomicBool,
}

/// Returns the counter that all members must reach, and the commands that were answered in the
/// measured time.
async fn load<M: Member>(
    member: &Arc<M>,
    in_flight: usize,
    duration: Duration,
) -> Result<(Counter, u64, Duration)> {
    let share = in_flight.div_ceil(TASKS) as u64;
    let progress = Arc::new(Progress::default());
    let mut tasks = JoinSet::new();
    for _ in 0..TASKS.min(in_flight) {
        let (member, progress) = (member.clone(), progress.clone());
        tasks.spawn(async move {
            while !progress.is_stopping.load(Relaxed) {
                let first = progress.submitted.fetch_add(share, Relaxed);
                member.propose_all((first..first + share).map(Add::one).collect()).await?;
                progress.answered.fetch_add(share, Relaxed);
            }
            anyhow::Ok(())
        });
    }
    tokio::time::sleep(WARM_UP).await;
    let (before, started) = (progress.answered.load(Relaxed), Instant::now());
    tokio::time::sleep(duration).await;
    let (measured, elapsed) = (progress.answered.load(Relaxed) - before, started.elapsed());
    progress.is_stopping.store(true, Relaxed);
    tasks.join_all().await.into_iter().collect::<Result<()>>()?;
    let count = progress.answered.load(Relaxed);
    Ok((Counter { count, checksum: (0..count).fold(0, u64::wrapping_add) }, measured, elapsed))
}
