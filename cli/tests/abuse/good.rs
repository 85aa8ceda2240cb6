//! A regular client that runs during attacks, and the member whose memory is measured.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use crate::common::{CallError, Client, Cluster, base64};

/// A member for one test.
pub(crate) struct Victim {
    pub(crate) cluster: Cluster,
    pub(crate) port: u16,
}

impl Victim {
    pub(crate) fn start() -> Victim {
        let cluster = Cluster::start(1, &["--log-level=warn"]);
        let port = cluster.members[0].client;
        Victim { cluster, port }
    }

    /// Runs an attack on a new member's port, while a regular client goes on; see [`Victim::has_stood_it`]. What the
    /// attack returns, such as open connections, stays until then.
    pub(crate) fn stands<T>(growth_max: u64, attack: impl FnOnce(u16) -> T) {
        let mut victim = Victim::start();
        let before = victim.peak();
        let good = Good::at(victim.port);
        let _held = attack(victim.port);
        good.was_served();
        victim.has_stood_it(before, growth_max);
    }

    pub(crate) fn client(&self) -> Client {
        Client::at(self.port, Duration::from_secs(30))
    }

    /// Peak resident memory of the process, in MB.
    pub(crate) fn peak(&self) -> u64 {
        self.status("VmHWM:")
    }

    /// Current resident memory of the process, in MB.
    pub(crate) fn resident(&self) -> u64 {
        self.status("VmRSS:")
    }

    fn status(&self, wanted: &str) -> u64 {
        let id = self.cluster.members[0].id();
        let status = std::fs::read_to_string(format!("/proc/{id}/status")).expect("a process");
        let line = status.lines().find_map(|line| line.strip_prefix(wanted)).expect("a figure");
        line.trim().trim_end_matches(" kB").parse::<u64>().expect("a number") / 1024
    }

    /// Checks after an attack that the member runs, serves, has grown by at most `growth_max` MB, and has not logged a
    /// panic.
    pub(crate) fn has_stood_it(&mut self, before: u64, growth_max: u64) {
        let growth = self.peak().saturating_sub(before);
        println!("grew by {growth} MB at most, of {growth_max} allowed");
        assert!(growth <= growth_max, "it grew by {growth} MB, and {growth_max} are allowed");
        assert_eq!(self.client().put("after", "all").map(|revision| revision > 0).ok(), Some(true));
        let log = self.cluster.members[0].log();
        assert!(!log.contains("panic"), "{log}");
    }
}

/// A client that puts and gets until it is stopped.
pub(crate) struct Good {
    stop: Arc<AtomicBool>,
    working: JoinHandle<(usize, Duration)>,
}

/// The longest accepted latency of a regular client during an attack; generous, because other tests use the same
/// machine.
const SERVED_WITHIN: Duration = Duration::from_secs(20);

/// Makes a call until it is admitted: a refused client waits and retries.
fn patiently<T>(begun: Instant, mut call: impl FnMut() -> Result<T, CallError>) -> T {
    loop {
        match call() {
            Ok(answer) => return answer,
            Err(why) => {
                let busy = matches!(&why, CallError::Refused(why) if why["code"] == 8);
                assert!(busy && begun.elapsed() < SERVED_WITHIN, "a good client's call: {why:?}");
                std::thread::yield_now();
            }
        }
    }
}

impl Good {
    pub(crate) fn at(port: u16) -> Good {
        let stop = Arc::new(AtomicBool::new(false));
        let is_stopped = stop.clone();
        let working = std::thread::spawn(move || {
            let mut client = Client::at(port, SERVED_WITHIN);
            let (mut served, mut worst) = (0, Duration::ZERO);
            // At least once, however short the attack is.
            while served == 0 || !is_stopped.load(Ordering::Relaxed) {
                let begun = Instant::now();
                let value = served.to_string();
                patiently(begun, || client.put("good", &value));
                let read = patiently(begun, || client.read("good"));
                assert_eq!(read, Some(base64(&value)), "a good client reads what it wrote");
                worst = worst.max(begun.elapsed());
                served += 1;
            }
            (served, worst)
        });
        Good { stop, working }
    }

    /// Checks that the client was served all the time.
    pub(crate) fn was_served(self) {
        self.stop.store(true, Ordering::Relaxed);
        let (served, worst) = self.working.join().expect("a good client is served");
        println!("a good client's {served} puts and gets, at worst {worst:?} for both");
        assert!(served > 0);
    }
}
