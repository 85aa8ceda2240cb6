//! Liveness beats, the small periodic messages by which peers know that this member is alive. A
//! thread repeats them while the runtime's thread is blocked, so that a long apply causes no
//! election.

use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use bytes::BytesMut;
use parking_lot::Mutex;

use super::Shared;
use super::link::{Link, Urgency};

/// The beats to one peer.
pub(super) struct Beats {
    pub(super) link: Arc<Link>,
    last: Mutex<Option<Beat>>,
}

struct Beat {
    message: BytesMut,
    /// When the node handed it over.
    posted: Instant,
    /// When it was last sent or repeated.
    sent: Instant,
}

impl Beats {
    pub(super) fn new(link: Arc<Link>) -> Beats {
        Beats { link, last: Mutex::default() }
    }

    /// Sends a beat, and keeps it for repetition.
    pub(super) fn send(&self, write: impl FnOnce(&mut BytesMut)) {
        // Held while sending, so that an older beat is never repeated after a newer one.
        let mut last = self.last.lock();
        let mut message = last.take().map(|beat| beat.message).unwrap_or_default();
        message.clear();
        write(&mut message);
        if !self.link.send_if_idle(&message) {
            self.link.send(Urgency::Now, |out| out.extend_from_slice(&message));
        }
        let now = Instant::now();
        *last = Some(Beat { message, posted: now, sent: now });
    }

    /// Sends the last beat again if none was sent for `overdue`. It stops `limit` after the node's
    /// last own beat, so that peers notice a node that hangs.
    fn repeat(&self, overdue: Duration, limit: Duration) {
        let mut last = self.last.lock();
        let Some(beat) = &mut *last else { return };
        if beat.sent.elapsed() <= overdue || beat.posted.elapsed() >= limit {
            return;
        }
        let was_sent = self.link.send_if_idle(&beat.message);
        if was_sent {
            beat.sent = Instant::now();
        }
    }
}

/// The thread that repeats beats; it exits when this is dropped.
pub(super) struct Repeater {
    _stop: mpsc::Sender<!>,
}

impl Repeater {
    /// Starts the thread. It repeats a beat that is a fifth of `heartbeat` late, for up to `limit`
    /// after the node's last own beat.
    pub(super) fn start(
        shared: Weak<Shared>,
        heartbeat: Duration,
        limit: Duration,
    ) -> std::io::Result<Repeater> {
        let (stop, stopped) = mpsc::channel();
        let interval = (heartbeat / 2).max(Duration::from_millis(1));
        let overdue = heartbeat + heartbeat / 5;
        std::thread::Builder::new().name("synod-beats".to_owned()).spawn(move || {
            while stopped.recv_timeout(interval) == Err(RecvTimeoutError::Timeout) {
                let Some(shared) = shared.upgrade() else { return };
                let peers = shared.peers.read();
                for peer in peers.values() {
                    peer.beats.repeat(overdue, limit);
                }
            }
        })?;
        Ok(Repeater { _stop: stop })
    }
}
