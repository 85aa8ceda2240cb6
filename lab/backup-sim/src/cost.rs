//! The requests of a healthy backup at a steady rate of writes, and those of a restore from it.

use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use synod_backup::{JOURNAL_BYTES_MAX, Options, Target};
use synod_kv::op::{Op, Put};

use crate::bucket::{Bucket, Quality, Requests};
use crate::cluster::Cluster;
use crate::oracle::Reader;
use crate::scheduler::Scheduler;

const KEYS: u64 = 10_000;
const VALUE_BYTES: usize = 64;
/// The history is compacted so often, as Kubernetes does it.
const COMPACTION_SECONDS: u64 = 300;

/// A steady load, and the settings of its backup.
#[derive(Clone, Copy, Debug)]
pub struct Load {
    /// Puts a second.
    pub rate: u64,
    /// Simulated seconds.
    pub seconds: u64,
    /// `--backup-interval`.
    pub interval: Duration,
}

/// What a load has cost.
pub struct Cost {
    /// The leader's requests after its start.
    pub upload: Requests,
    /// The requests of a restore of the newest state.
    pub restore: Requests,
    /// The time that the restore has waited for them, at 20 ms each.
    pub restore_time: Duration,
    /// The contents of the bucket.
    pub objects: Vec<(String, Bytes)>,
}

impl Requests {
    /// The price on S3 Standard in us-east-1, where deletions are free.
    #[must_use]
    pub fn dollars(&self) -> f64 {
        ((self.puts + self.lists) as f64 * 5.0 + self.gets as f64 * 0.4) / 1e6
    }
}

/// Runs a load with the default retention, and restores its backup with temporary files in
/// `scratch`.
///
/// # Panics
/// If that does not give the last write.
#[must_use]
pub fn measure(Load { rate, seconds, interval }: Load, scratch: &Path) -> Cost {
    let scheduler = Scheduler::new(0);
    let bucket = Bucket::new(&scheduler);
    let options =
        Options { interval, retention: Duration::from_secs(7 * 86_400), ..Options::default() };
    let cluster = Cluster::new(&bucket, 1, &options, JOURNAL_BYTES_MAX);
    let put = |key: u64| {
        Op::Put(Put {
            key: key.to_string().into(),
            value: vec![7; VALUE_BYTES].into(),
            ..Put::default()
        })
    };
    let puts: Vec<_> = (0..KEYS).map(|key| put(key).payload()).collect();
    let (mut puts, requests) = (puts.iter().cycle().cloned(), &cluster.members[0].link.requests);
    let writing = async {
        cluster.start(0, 0);
        cluster.elect(0);
        scheduler.sleep_ms(10_000).await;
        *requests.lock() = Requests::default();
        let batches = rate.clamp(1, 10);
        for tick in 0..seconds * batches {
            if rate > 0 {
                let count = (tick + 1) * rate / batches - tick * rate / batches;
                let compaction = || Op::Compact { revision: cluster.revision() as i64 }.payload();
                let compaction = (tick % (COMPACTION_SECONDS * batches) == 0).then(compaction);
                cluster.commit(puts.by_ref().take(count as usize).chain(compaction));
                cluster.forget_commands();
            }
            scheduler.sleep_ms(1000 / batches).await;
        }
        let upload = *requests.lock();
        scheduler.sleep_ms(interval.as_millis() as u64 + 1000).await;
        upload
    };
    let upload = scheduler.block_on(async {
        tokio::select! { biased; () = cluster.run() => unreachable!("members run until they are dropped"), it = writing => it }
    });
    let reader = Reader::new(&bucket, "", None, Quality::Good);
    let store =
        reader.restore(Target::Newest, None, scratch).expect("a healthy backup is restored");
    assert_eq!(store.revision().unsigned_abs(), 1 + rate * seconds);
    let objects = std::mem::take(&mut bucket.lock().objects)
        .into_iter()
        .map(|(name, it)| (name, it.0))
        .collect();
    Cost {
        upload,
        restore: *reader.link.requests.lock(),
        restore_time: reader.scheduler.elapsed(),
        objects,
    }
}
