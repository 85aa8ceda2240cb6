//! A regular client that runs during attacks, and the member whose memory is measured.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;

use crate::common::{Client, Cluster, base64};

/// A request times out after two election timeouts. A single member elects itself without waiting
/// for one.
const PATIENT: &str = "--election-timeout=20000";

/// A member for one test.
pub(crate) struct Victim {
    pub(crate) cluster: Cluster,
    pub(crate) port: u16,
}

impl Victim {
    pub(crate) fn start() -> Victim {
        let cluster = Cluster::start(1, &["--log-level=warn", PATIENT]);
        let port = cluster.members[0].client;
        Victim { cluster, port }
    }

    /// Runs an attack on a new member's port, while a regular client goes on; see
    /// [`Victim::has_stood_it`]. What the attack returns, such as open connections, stays until
    /// then.
    pub(crate) fn stands<T>(growth_max: u64, attack: impl FnOnce(u16) -> T) {
        let victim = Victim::start();
        let before = victim.peak();
        let good = Good::at(victim.port);
        let _held = attack(victim.port);
        good.was_served();
        victim.has_stood_it(before, growth_max);
    }

    pub(crate) fn client(&self) -> Client {
        Client::at(self.port)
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

    /// Checks after an attack that the member runs, serves, has grown by at most `growth_max` MB,
    /// and has not logged a panic.
    pub(crate) fn has_stood_it(&self, before: u64, growth_max: u64) {
        let growth = self.peak().saturating_sub(before);
        println!("grew by {growth} MB at most, of {growth_max} allowed");
        assert!(growth <= growth_max, "it grew by {growth} MB, and {growth_max} are allowed");
        self.client().put("after", "all").expect("it serves");
        let log = self.cluster.members[0].log();
        assert!(!log.contains("panic"), "{log}");
    }
}

/// A client that puts and gets until it is stopped.
pub(crate) struct Good {
    stop: Arc<AtomicBool>,
    working: JoinHandle<()>,
}

impl Good {
    pub(crate) fn at(port: u16) -> Good {
        let stop = Arc::new(AtomicBool::new(false));
        let is_stopped = stop.clone();
        let working = std::thread::spawn(move || {
            let mut client = Client::at(port);
            // At least once, however short the attack is.
            for round in 0_u64.. {
                let value = round.to_string();
                client.put("good", &value).expect("a quiet client is never refused");
                let read = client.read("good").expect("a quiet client is never refused");
                assert_eq!(read, Some(base64(&value)), "a good client reads what it wrote");
                if is_stopped.load(Ordering::Relaxed) {
                    break;
                }
            }
        });
        Good { stop, working }
    }

    /// Checks that the client was served all the time.
    pub(crate) fn was_served(self) {
        self.stop.store(true, Ordering::Relaxed);
        self.working.join().expect("a good client is served");
    }
}
