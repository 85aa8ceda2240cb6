//! Writers that continue through faults, and remember what was acknowledged.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};

use super::client::Client;
use super::cluster::Cluster;
use super::wait::{eventually, until};

const WRITERS: usize = 6;

/// The value and the revision of each acknowledged write, by key.
pub(crate) type Acknowledged = BTreeMap<String, (String, i64)>;

/// Sets a flag when it is dropped, so that scoped threads end also if an assertion fails.
pub(crate) struct StopOnDrop<'a>(pub(crate) &'a AtomicBool);

impl Drop for StopOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Relaxed);
    }
}

/// Running writers. Each writes keys of its own, `wWRITER-TURN`, once each.
pub(crate) struct Load {
    shared: Arc<Shared>,
    writers: Vec<JoinHandle<()>>,
}

#[derive(Default)]
struct Shared {
    acknowledged: Mutex<Acknowledged>,
    stop: AtomicBool,
}

impl Load {
    pub(crate) fn start(cluster: &Cluster) -> Load {
        let ports: Vec<u16> = cluster.members.iter().map(|member| member.client).collect();
        let shared = Arc::new(Shared::default());
        let mut writers = Vec::new();
        for writer in 0..WRITERS {
            let ports = ports.clone();
            let shared = shared.clone();
            writers.push(thread::spawn(move || write(writer, &ports, &shared)));
        }
        Load { shared, writers }
    }

    /// Waits until another hundred writes are acknowledged.
    #[track_caller]
    pub(crate) fn await_writes(&self) {
        let count = || self.shared.acknowledged.lock().expect("no panic").len();
        let before = count();
        until("writes are acknowledged", || count() > before + 100);
    }

    pub(crate) fn stop(mut self) -> Acknowledged {
        self.shared.stop.store(true, Relaxed);
        self.writers.drain(..).for_each(|writer| writer.join().expect("the writer ends"));
        std::mem::take(&mut self.shared.acknowledged.lock().expect("no panic"))
    }
}

/// The writers of a failed test must not slow down the other tests.
impl Drop for Load {
    fn drop(&mut self) {
        self.shared.stop.store(true, Relaxed);
    }
}

fn write(writer: usize, ports: &[u16], shared: &Shared) {
    let mut ports = ports.iter().copied().cycle().skip(writer);
    let mut connect = || Client::at(ports.next().expect("a member"));
    let mut client = connect();
    let mut turn = 0;
    while !shared.stop.load(Relaxed) {
        eventually("a member acknowledges a write", || {
            let key = format!("w{writer}-{turn:08}");
            let value = format!("value {turn}");
            // A write that fails may have been executed, so its key is not used again.
            turn += 1;
            let Ok(revision) = client.put(&key, &value) else {
                client = connect();
                return shared.stop.load(Relaxed).then_some(());
            };
            shared.acknowledged.lock().expect("no panic").insert(key, (value, revision));
            Some(())
        });
    }
}
