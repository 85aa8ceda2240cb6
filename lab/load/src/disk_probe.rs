//! Times small syncs beside a load, to tell a server that is slow from a disk that stands still.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

/// Between two syncs: short enough to meet every long stall, long enough to add little to the
/// members' own syncs.
const PAUSE: Duration = Duration::from_millis(5);

/// A thread that writes one page again and again, and syncs it. Dropping it ends the thread.
pub(crate) struct DiskProbe {
    stop: mpsc::Sender<()>,
    thread: JoinHandle<io::Result<Vec<TimedSync>>>,
}

struct TimedSync {
    ended: Instant,
    took: Duration,
}

impl DiskProbe {
    /// Starts on the disk of `directory`, with a file that has no name.
    pub(crate) fn start(directory: &Path) -> io::Result<DiskProbe> {
        let file = tempfile::tempfile_in(directory)?;
        let (stop, stopped) = mpsc::channel();
        let thread = thread::Builder::new().name("disk-probe".to_owned()).spawn(move || {
            let mut syncs = vec![sync(&file)?];
            while stopped.recv_timeout(PAUSE) == Err(RecvTimeoutError::Timeout) {
                syncs.push(sync(&file)?);
            }
            Ok(syncs)
        })?;
        Ok(DiskProbe { stop, thread })
    }

    /// Ends the probe; returns the longest sync that ended after `since`.
    pub(crate) fn longest(self, since: Instant) -> io::Result<Duration> {
        drop(self.stop);
        let syncs =
            self.thread.join().map_err(|_| io::Error::other("the disk probe panicked"))??;
        Ok(syncs
            .iter()
            .filter(|sync| sync.ended > since)
            .map(|sync| sync.took)
            .max()
            .unwrap_or_default())
    }
}

fn sync(file: &File) -> io::Result<TimedSync> {
    let began = Instant::now();
    file.write_all_at(&[1; 4096], 0)?;
    file.sync_data()?;
    Ok(TimedSync { ended: Instant::now(), took: began.elapsed() })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Only syncs after the given moment count, and the probe leaves no file.
    #[test]
    fn earlier_syncs_do_not_count() -> io::Result<()> {
        let (directory, before) = (tempfile::tempdir()?, Instant::now());
        let longest = |since| DiskProbe::start(directory.path())?.longest(since);
        assert!(longest(before)? > Duration::ZERO);
        assert_eq!(longest(before + Duration::from_secs(86_400))?, Duration::ZERO);
        assert_eq!(directory.path().read_dir()?.count(), 0);
        Ok(())
    }
}
