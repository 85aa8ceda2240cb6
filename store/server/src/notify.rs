//! systemd's readiness protocol.
//!
//! Sending blocks while systemd does not read its socket, so each notification has its own thread.

use std::ffi::OsStr;
use std::io;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use synod_net::threads;

/// How long an exiting process waits for systemd to take its notifications; then they are lost.
const FLUSH_MAX: Duration = Duration::from_secs(1);

/// The thread of the last notification.
static LAST: Mutex<Option<JoinHandle<()>>> = Mutex::new(None);

/// What systemd is notified of.
#[derive(Clone, Copy)]
pub(crate) enum State {
    Ready,
    Stopping,
}

/// Notifies systemd that the service is ready or stopping; does nothing without `NOTIFY_SOCKET`.
pub(crate) fn notify(state: State) {
    let Some(socket) = std::env::var_os("NOTIFY_SOCKET") else { return };
    let mut last = LAST.lock();
    let previous = last.take();
    let send = move || {
        // Notifications must arrive in order.
        if let Some(previous) = previous {
            let _ = previous.join();
        }
        if let Err(error) = send_to(&socket, state) {
            tracing::warn!(%error, "cannot notify systemd");
        }
    };
    match std::thread::Builder::new().name("notify".to_owned()).spawn(send) {
        Ok(thread) => *last = Some(thread),
        Err(error) => tracing::warn!(%error, "cannot notify systemd"),
    }
}

/// Sends one datagram, as sd_notify(3) describes it.
fn send_to(socket: &OsStr, state: State) -> io::Result<()> {
    let text = match state {
        State::Ready => "READY=1\n",
        State::Stopping => "STOPPING=1\n",
    };
    UnixDatagram::unbound()?.send_to_addr(text.as_bytes(), &address(socket)?)?;
    Ok(())
}

/// The address in `NOTIFY_SOCKET`: a path, or after `@` a name in Linux's abstract namespace.
fn address(socket: &OsStr) -> io::Result<SocketAddr> {
    #[cfg(target_os = "linux")]
    if let Some(name) = socket.as_encoded_bytes().strip_prefix(b"@") {
        use std::os::linux::net::SocketAddrExt;
        return SocketAddr::from_abstract_name(name);
    }
    SocketAddr::from_pathname(socket)
}

/// Waits until all notifications are sent, for at most [`FLUSH_MAX`].
pub(crate) fn flush() {
    let Some(last) = LAST.lock().take() else { return };
    if !threads::join_by(last, Instant::now() + FLUSH_MAX) {
        tracing::warn!("cannot notify systemd: it does not read its socket");
    }
}
