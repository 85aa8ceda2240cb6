//! One seed: random settings, then writes and a random subset of the faults, and at last a quiet
//! time.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use synod_backup::{Error, Key, Options};
use synod_kv::op::{DeleteRange, Op, Put};

use crate::bucket::{Bucket, Quality};
use crate::cluster::Cluster;
use crate::oracle::{CheckResult, Oracle};
use crate::scheduler::Scheduler;

/// The number of steps in a run. Each step has some writes, a check, and perhaps a fault.
const STEPS: usize = 24;
/// The quiet time after the faults. It is longer than a request can hang, and than the first audit
/// takes.
const RECOVERY: Duration = Duration::from_secs(45);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    Handover,
    /// The leader is cut off from its peers, but not from the bucket.
    DeposedLeader,
    /// A restarted member without the recent changes is the leader for a moment.
    ShortLeadership,
    Restart,
    RestartAll,
    BadLink,
    /// The bucket is down for all, and the leader changes meanwhile.
    Outage,
    LostObject,
    DamagedObject,
    ClockJump,
    /// A second cluster starts from a prefix of the log and writes to the same bucket, or stops.
    Copy,
    /// A member without the encryption key is the leader for a while.
    MissingKey,
}

const FAULTS: [Fault; 12] = [
    Fault::Handover,
    Fault::DeposedLeader,
    Fault::ShortLeadership,
    Fault::Restart,
    Fault::RestartAll,
    Fault::BadLink,
    Fault::Outage,
    Fault::LostObject,
    Fault::DamagedObject,
    Fault::ClockJump,
    Fault::Copy,
    Fault::MissingKey,
];

/// What a seed has done and found.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Outcome {
    /// The first violation.
    pub violation: Option<String>,
    /// How often each fault and check occurred.
    pub counts: BTreeMap<String, u64>,
    /// The settings, the faults with the members' status, and at last the bucket's objects.
    pub trace: Vec<String>,
}

/// The writes, faults and checks of one seed. All draw from the scheduler's one random generator,
/// so a change in the order of the draws changes every seed.
struct Scenario<'a> {
    scheduler: &'a Arc<Scheduler>,
    cluster: &'a Cluster,
    /// The cluster of one member that [`Fault::Copy`] starts.
    copy: &'a Cluster,
    oracle: Oracle,
    /// Whether an object has changed but kept its size, which only reading it shows.
    has_flipped_bit: bool,
    outcome: Outcome,
}

/// Runs one seed.
#[must_use]
pub fn run(seed: u64) -> Outcome {
    let scheduler = &Scheduler::new(seed);
    let bucket = Bucket::new(scheduler);
    let is_write_once = scheduler.chance(0.2);
    bucket.lock().is_write_once = is_write_once;
    let options = draw_options(scheduler, is_write_once);
    let journal_bytes = scheduler.pick(&[4 << 10, 1 << 20]);
    let [cluster, copy] = &[3, 1].map(|size| Cluster::new(&bucket, size, &options, journal_bytes));
    let trace =
        vec![format!("{options:?}, write-once: {is_write_once}, journal: {journal_bytes} bytes")];
    let oracle = Oracle {
        bucket: bucket.clone(),
        options,
        reported: BTreeMap::new(),
        has_losses: false,
        has_recent_loss: false,
        has_lost_tail: false,
        first_jump: None,
        has_copy: false,
    };
    let mut run = Scenario {
        scheduler,
        cluster,
        copy,
        oracle,
        has_flipped_bit: false,
        outcome: Outcome { trace, ..Outcome::default() },
    };
    let verdict = scheduler.block_on(async {
        tokio::select! {
            biased;
            _ = async { tokio::join!(cluster.run(), copy.run()) } => unreachable!("members run until they are dropped"),
            verdict = run.drive() => verdict,
        }
    });
    run.note("end");
    for (name, (bytes, _)) in &bucket.lock().objects {
        run.outcome.trace.push(format!("{name}: {} bytes", bytes.len()));
    }
    Outcome { violation: verdict.err(), ..run.outcome }
}

fn draw_options(scheduler: &Scheduler, is_write_once: bool) -> Options {
    let interval = Duration::from_millis(scheduler.pick(&[400, 1000, 3000]));
    let retention = if is_write_once {
        Duration::MAX
    } else {
        Duration::from_secs(scheduler.pick(&[30, 40, 120, 86_400]))
    };
    let is_encrypted = scheduler.chance(0.3);
    let key = is_encrypted.then(|| Key::parse(&[1; 32]).expect("a key has 32 bytes"));
    Options { url: "s3://simulated".to_owned(), interval, retention, key }
}

impl Scenario<'_> {
    fn count(&mut self, event: &str) {
        *self.outcome.counts.entry(event.to_owned()).or_default() += 1;
    }

    /// Adds an event to the trace, with the status of each running member's backup.
    fn note(&mut self, event: &str) {
        let members = self.cluster.members.iter().chain(&self.copy.members);
        let status: Vec<_> = members
            .filter_map(|member| Some(member.process()?.backup.health().to_string()))
            .collect();
        let time = self.scheduler.elapsed();
        let index = self.cluster.log.borrow().len();
        let revision = self.cluster.revision();
        self.outcome.trace.push(format!(
            "{time:.3?} index {index} revision {revision}: {event} [{}]",
            status.join(" | ")
        ));
    }

    /// Runs the steps and the quiet time, and then restores to random times and a random revision.
    async fn drive(&mut self) -> CheckResult {
        let Scenario { scheduler, cluster, .. } = *self;
        // With only some kinds in a seed, each kind recurs often enough to meet its own
        // consequences.
        let mut faults = Vec::new();
        for fault in FAULTS {
            if scheduler.chance(0.35) {
                faults.push(fault);
            }
        }
        faults.push(Fault::BadLink);
        (0..3).for_each(|number| cluster.start(number, 0));
        cluster.elect(0);
        for step in 0..STEPS {
            // The oracle excuses failed restores after a loss. A recovery makes it strict again.
            if step == STEPS / 2 && self.oracle.has_recent_loss {
                self.recover().await?;
            }
            for _ in 0..=scheduler.below(3) {
                self.write();
                self.pass(10 + scheduler.below(scheduler.pick(&[100, 1000, 4000]))).await?;
            }
            self.count("checks of reported revisions");
            self.oracle.check_reports(cluster)?;
            self.reconnect();
            if scheduler.chance(0.3) {
                self.set_links(Quality::Good);
            }
            if scheduler.chance(0.6) {
                let fault = scheduler.pick(&faults);
                self.note(&format!("{fault:?}"));
                self.count(&format!("fault {fault:?}"));
                self.inject(fault).await?;
            }
        }
        let busy = scheduler.elapsed();
        let end = scheduler.true_time();
        self.recover().await?;
        for _ in 0..3 {
            let at = end.minus(Duration::from_millis(scheduler.below(busy.as_millis() as u64)));
            let is_restored = self.oracle.check_time(cluster, at)?;
            self.count(if is_restored { "times restored" } else { "times expired or refused" });
        }
        self.oracle.check_revision(cluster, 1 + scheduler.below(cluster.revision()))
    }

    /// Ends all faults, and gives the audit the time that the manual promises.
    async fn recover(&mut self) -> CheckResult {
        self.note("faults end");
        self.copy.members[0].kill();
        self.reconnect();
        self.set_links(Quality::Good);
        self.write();
        let needs_audit = self.oracle.has_recent_loss || self.oracle.has_copy;
        let rounds = if !needs_audit {
            0
        } else if self.has_flipped_bit {
            // The audit finds such damage only by reading the objects, a few in each round.
            4 + self.oracle.bucket.lock().objects.len() as u32 / 6
        } else {
            2
        };
        let period = Duration::from_secs(60).min(self.oracle.options.retention / 4);
        for _ in 0..(RECOVERY + period * rounds).as_secs().div_ceil(3) {
            self.pass(3000).await?;
        }
        self.oracle.has_recent_loss = false;
        self.oracle.has_lost_tail = false;
        self.oracle.check_recovery(self.cluster)
    }

    /// Lets the uploaders work for some simulated time, and checks what they have deleted.
    async fn pass(&mut self, milliseconds: u64) -> CheckResult {
        self.scheduler.sleep_ms(milliseconds).await;
        self.oracle.observe(self.cluster);
        if self.cluster.leader().backup.health().error() == Some(&Error::Panicked) {
            return Err("an assertion of the uploader has failed".to_owned());
        }
        self.oracle.check_retention(self.cluster)
    }

    /// Commits a random batch, which ends with a put so that the revision advances. A running copy
    /// commits other batches, and so diverges.
    fn write(&self) {
        let scheduler = self.scheduler;
        let key = || format!("k{}", scheduler.below(8)).into();
        let put = || {
            Op::Put(Put {
                key: key(),
                value: scheduler.below(u64::MAX).to_string().into(),
                ..Put::default()
            })
        };
        let any = |_| match scheduler.below(6) {
            0 => Op::DeleteRange(DeleteRange { key: key(), ..DeleteRange::default() }),
            1 => Op::LeaseGrant { id: 1 + scheduler.below(3) as i64, ttl: 60 },
            2 => Op::LeaseRevoke { id: 1 + scheduler.below(3) as i64 },
            _ => put(),
        };
        let batch = || (0..scheduler.below(3)).map(any).chain([put()]).map(|op| op.payload());
        self.cluster.commit(batch());
        if self.copy.members[0].process().is_some() {
            (0..scheduler.below(4)).for_each(|_| self.copy.commit(batch()));
        }
    }

    fn reconnect(&self) {
        for member in &self.cluster.members {
            member.is_connected.set(true);
        }
        self.cluster.replicate();
    }

    fn set_links(&self, quality: Quality) {
        for member in &self.cluster.members {
            *member.link.quality.lock() = quality;
        }
    }

    /// Draws the start of the log, its end, or any index.
    fn some_index(&self) -> usize {
        let last = self.cluster.log.borrow().len();
        self.scheduler.pick(&[0, last, self.scheduler.below(last as u64) as usize])
    }

    async fn inject(&mut self, fault: Fault) -> CheckResult {
        let Scenario { scheduler, cluster, copy, .. } = *self;
        let leader = cluster.leader.get();
        let any = scheduler.below(3) as usize;
        let follower = (leader + 1 + scheduler.below(2) as usize) % 3;
        match fault {
            Fault::Handover => cluster.elect(follower),
            Fault::DeposedLeader => {
                cluster.members[leader].is_connected.set(false);
                cluster.elect(follower);
            }
            Fault::ShortLeadership => {
                self.write();
                cluster.start(follower, cluster.log.borrow().len());
                cluster.elect(follower);
                self.pass(scheduler.below(300)).await?;
                cluster.members[follower].is_connected.set(scheduler.chance(0.5));
                let third = 3 - leader - follower;
                cluster.elect(third);
            }
            Fault::Restart => {
                cluster.start(any, self.some_index());
                cluster.elect(scheduler.pick(&[any, leader]));
            }
            Fault::RestartAll => {
                for member in &cluster.members {
                    member.kill();
                }
                scheduler.sleep_ms(scheduler.below(20_000)).await;
                (0..3).for_each(|number| cluster.start(number, self.some_index()));
                cluster.elect(any);
            }
            Fault::BadLink => {
                let quality = scheduler.pick(&[
                    Quality::Slow,
                    Quality::Flaky,
                    Quality::Down,
                    Quality::RefusesParts,
                ]);
                *cluster.members[scheduler.pick(&[leader, any])].link.quality.lock() = quality;
            }
            Fault::Outage => self.outage(follower).await?,
            Fault::LostObject | Fault::DamagedObject => self.spoil_object(fault),
            Fault::ClockJump => {
                self.oracle.first_jump.get_or_insert(scheduler.true_time());
                let error = scheduler.pick(&[0, 20_000, 3_600_000, 40_000_000_000])
                    * scheduler.pick(&[1, -1]);
                cluster.members[leader].machine.clock_error_ms.store(error, Relaxed);
                // A directory on the member's own machine has the same clock.
                self.oracle
                    .bucket
                    .lock()
                    .machine
                    .clock_error_ms
                    .store(scheduler.pick(&[0, error]), Relaxed);
            }
            Fault::Copy if copy.members[0].process().is_some() => copy.members[0].kill(),
            Fault::Copy => {
                self.oracle.has_copy = true;
                let length = self.some_index();
                copy.log.replace(cluster.log.borrow()[..length].to_vec());
                copy.start(0, scheduler.pick(&[0, length]));
                copy.elect(0);
            }
            Fault::MissingKey => {
                let key = cluster.members[follower].options.borrow_mut().key.take();
                cluster.start(follower, self.some_index());
                cluster.elect(follower);
                self.pass(2000).await?;
                self.oracle.check_encryption(cluster)?;
                cluster.members[follower].options.borrow_mut().key = key;
                cluster.start(follower, self.some_index());
                cluster.elect(leader);
            }
        }
        Ok(())
    }

    /// Replaces the leader while the bucket is down. The successor has restarted, and must still
    /// report the lag since the outage began.
    async fn outage(&mut self, successor: usize) -> CheckResult {
        self.set_links(Quality::Down);
        let since = self.scheduler.true_time();
        for _ in 0..3 {
            self.write();
            self.pass(3000).await?;
        }
        self.cluster.start(successor, self.some_index());
        self.cluster.elect(successor);
        self.pass(500).await?;
        self.set_links(Quality::Good);
        self.oracle.check_lag(self.cluster, since)
    }

    /// Deletes or damages one of the last ten objects of a random kind.
    fn spoil_object(&mut self, fault: Fault) {
        let mut bucket = self.oracle.bucket.lock();
        let kind = self.scheduler.pick(&["/changes/", "/changes/", "/parts/", "/bases/"]);
        let names: Vec<_> =
            bucket.objects.keys().rev().filter(|name| name.contains(kind)).cloned().collect();
        let place = self.scheduler.below(names.len().clamp(1, 10) as u64) as usize;
        let Some(name) = names.get(place) else { return };
        let (name, (bytes, time)) = bucket.objects.remove_entry(name).expect("it was just listed");
        self.oracle.has_losses = true;
        self.oracle.has_recent_loss = true;
        self.outcome.trace.push(format!("  {name}"));
        if fault == Fault::LostObject {
            self.oracle.has_lost_tail |= place == 0 && kind == "/changes/";
            return;
        }
        let mut bytes = bytes.to_vec();
        let middle = bytes.len() / 2;
        match self.scheduler.below(3) {
            0 => bytes.clear(),
            1 => bytes.truncate(middle),
            _ => {
                if let Some(byte) = bytes.get_mut(middle) {
                    *byte = byte.wrapping_add(1);
                }
            }
        }
        // A truncation counts too, because a later leader does not know the size of an object of
        // changes.
        self.has_flipped_bit |= !bytes.is_empty();
        bucket.objects.insert(name, (bytes.into(), time));
    }
}
