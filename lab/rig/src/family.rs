//! The descendants of a process, and how long their threads wait for a CPU. Only Linux reports
//! either.

use std::collections::HashMap;
use std::fs;
use std::path::PathBuf;
use std::time::Duration;

/// The largest share of the time that `synod test` counts as waiting for a CPU, so that every
/// timeout ends.
const WAIT_SHARE_MAX: f64 = 0.95;

/// A process and its descendants, each with the `/proc` directories of its threads.
fn family(root: u32) -> Vec<(u32, Vec<PathBuf>)> {
    let mut found = Vec::new();
    let mut open = vec![root];
    while let Some(pid) = open.pop() {
        let entries = fs::read_dir(format!("/proc/{pid}/task")).into_iter().flatten().flatten();
        let threads: Vec<PathBuf> = entries.map(|entry| entry.path()).collect();
        for children in
            threads.iter().filter_map(|thread| fs::read_to_string(thread.join("children")).ok())
        {
            open.extend(children.split_whitespace().filter_map(|child| child.parse::<u32>().ok()));
        }
        found.push((pid, threads));
    }
    found
}

/// A process, followed by its descendants.
#[must_use]
pub fn processes(root: u32) -> Vec<u32> {
    family(root).into_iter().map(|(pid, _)| pid).collect()
}

/// The time for which some processes were held up by a busy machine: in each interval, the longest
/// wait of any thread.
#[derive(Default)]
pub struct CpuWait {
    /// The total wait of each thread at the last sample.
    threads: HashMap<PathBuf, Duration>,
    sampled: Duration,
    /// The kernel reports a wait when it ends, so one may exceed its interval. The rest counts in
    /// the next.
    carried: Duration,
    total: Duration,
}

impl CpuWait {
    /// The time so far.
    #[must_use]
    pub fn total(&self) -> Duration {
        self.total
    }

    /// Measures the calling thread, these processes and all their descendants, unless it has done
    /// so just before.
    pub fn sample(&mut self, now: Duration, roots: impl Iterator<Item = u32>) {
        let interval = now.saturating_sub(self.sampled);
        // The measurement itself must stay near one percent of a CPU.
        if interval < Duration::from_millis(50 + 5 * self.threads.len() as u64) {
            return;
        }
        let before = std::mem::take(&mut self.threads);
        let mut longest = Duration::ZERO;
        for thread in roots
            .flat_map(family)
            .flat_map(|(_, threads)| threads)
            .chain(["/proc/thread-self".into()])
        {
            let text = fs::read_to_string(thread.join("schedstat")).unwrap_or_default();
            let mut times =
                text.split(' ').filter_map(|nanos| nanos.parse().ok()).map(Duration::from_nanos);
            let Some((ran, waited)) = times.next().zip(times.next()) else { continue };
            longest = longest.max(match before.get(&thread) {
                Some(earlier) => waited.saturating_sub(*earlier),
                // It stands for the short-lived ones that no sample sees, such as the commands of a
                // script.
                None if is_runnable(&thread) => match ran.is_zero() {
                    true => interval,
                    false => interval.mul_f64(waited.div_duration_f64(ran + waited)),
                },
                None => waited,
            });
            self.threads.insert(thread, waited);
        }
        let counted = (longest + self.carried).min(interval.mul_f64(WAIT_SHARE_MAX));
        self.carried = (longest + self.carried - counted).min(Duration::from_secs(1));
        self.total += counted;
        self.sampled = now;
    }
}

fn is_runnable(thread: &std::path::Path) -> bool {
    fs::read_to_string(thread.join("status")).is_ok_and(|status| status.contains("State:\tR"))
}
