//! Connects to whichever of several addresses answers first (RFC 8305, "Happy Eyeballs").

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use synod_core::link::timers::HEAD_START;
use tokio::net::{TcpSocket, TcpStream};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

use super::limit::timed_out;

/// Silent addresses get a further attempt at this interval. TCP doubles its own pauses, so it would
/// notice the end of a partition late.
const REPEAT_EVERY: Duration = Duration::from_secs(2);
/// How long a host's silent addresses are waited for once another one has refused the connection,
/// in addition to twice the time of that refusal. The host then counts as refusing.
const AFTER_REFUSAL_MAX: Duration = Duration::from_secs(2);

/// Connects to one of these addresses, from the address `local` if there is one. Earlier addresses
/// are preferred. Each has `limit` to answer.
///
/// # Errors
/// `ConnectionRefused` if an address has refused and none has accepted. Otherwise `TimedOut` if an
/// address was silent, or else the last error.
pub async fn race(
    sockets: &[SocketAddr],
    local: Option<IpAddr>,
    limit: Duration,
) -> io::Result<TcpStream> {
    // The addresses that have not failed. The first `tried` of them have an attempt in flight.
    let mut remaining = alternate_families(sockets);
    remaining.retain(|socket| local.is_none_or(|local| local.is_ipv4() == socket.is_ipv4()));
    let mut tried = 0;
    let mut attempts = JoinSet::new();
    let began = Instant::now();
    let mut next_at = began;
    let mut deadline = began + limit;
    let mut refusal = None;
    let mut failure = None;
    while !remaining.is_empty() {
        let now = Instant::now();
        if now >= next_at {
            let due = if tried < remaining.len() {
                tried += 1;
                deadline = now + limit;
                &remaining[tried - 1..tried]
            } else {
                &remaining[..]
            };
            for &socket in due {
                attempts.spawn(async move { (socket, connect(socket, local).await) });
            }
            next_at = now + if tried < remaining.len() { HEAD_START } else { REPEAT_EVERY };
        }
        if tried == remaining.len()
            && let Some((_, patience_ends)) = &refusal
        {
            deadline = deadline.min(*patience_ends);
        }
        let (socket, error) = tokio::select! {
            biased;
            Some(ended) = attempts.join_next() => match ended? {
                (_, Ok(stream)) => return Ok(stream),
                (socket, Err(error)) => (socket, error),
            },
            () = sleep_until(deadline), if tried == remaining.len() => {
                failure = Some(timed_out(&format!("the connect to {}", list(&remaining)), limit));
                break;
            }
            () = sleep_until(next_at) => continue,
        };
        if let Some(place) = remaining.iter().position(|other| *other == socket) {
            remaining.remove(place);
            tried -= 1;
        }
        if tried < remaining.len() {
            next_at = Instant::now();
        }
        if error.kind() == io::ErrorKind::ConnectionRefused {
            refusal = Some((error, Instant::now() + AFTER_REFUSAL_MAX + began.elapsed() * 2));
        } else {
            failure = Some(error);
        }
    }
    let error = refusal.map(|(error, _)| error).or(failure);
    Err(error.unwrap_or_else(|| {
        io::Error::other(format!("none of {} is in the local address's family", list(sockets)))
    }))
}

fn list(sockets: &[SocketAddr]) -> String {
    sockets.iter().map(SocketAddr::to_string).collect::<Vec<_>>().join(", ")
}

/// Orders distinct addresses so that IPv4 and IPv6 alternate, beginning with the family of the
/// first. A family that is dead as a whole then costs only one head start (RFC 8305, section 4).
fn alternate_families(sockets: &[SocketAddr]) -> Vec<SocketAddr> {
    let mut families = [Vec::new(), Vec::new()];
    for socket in sockets {
        let family = &mut families[usize::from(socket.is_ipv4() != sockets[0].is_ipv4())];
        if !family.contains(socket) {
            family.push(*socket);
        }
    }
    let mut ordered = Vec::new();
    for place in 0..sockets.len() {
        ordered.extend(families.iter().filter_map(|family| family.get(place)));
    }
    ordered
}

async fn connect(remote: SocketAddr, local: Option<IpAddr>) -> io::Result<TcpStream> {
    let socket = if remote.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
    if let Some(local) = local {
        socket.bind((local, 0).into())?;
    }
    let stream = socket.connect(remote).await?;
    stream.set_nodelay(true)?;
    Ok(stream)
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;

    /// A test that takes longer than this hangs.
    const PATIENCE: Duration = Duration::from_secs(60);

    /// A port that is bound, and so stays free of other tests, but refuses connections.
    fn refusing() -> (TcpSocket, SocketAddr) {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let address = socket.local_addr().unwrap();
        (socket, address)
    }

    /// A port that drops packets, because its queue of connections is full.
    async fn silent() -> (impl Sized, SocketAddr) {
        let (socket, address) = refusing();
        let listener = socket.listen(0).unwrap();
        let mut queued = Vec::new();
        while let Ok(stream) = race(&[address], None, Duration::from_millis(300)).await {
            queued.push(stream);
        }
        ((listener, queued), address)
    }

    /// The address that accepts wins, whatever precedes it.
    #[tokio::test]
    async fn dead_addresses_are_passed() {
        let (_silent, silent) = silent().await;
        let (_refusing, refusing) = refusing();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let alive = listener.local_addr().unwrap();
        let stream = race(&[silent, refusing, silent, alive], None, PATIENCE).await.unwrap();
        assert_eq!(stream.peer_addr().unwrap(), alive);
    }

    /// Silence is a timeout that names the address. Beside a refusal it is a refusal.
    #[tokio::test]
    async fn only_a_refusal_proves_absence() {
        let (_silent, silent) = silent().await;
        let (_refusing, refusing) = refusing();
        let error = race(&[silent], None, Duration::from_millis(300)).await.unwrap_err();
        assert!(error.to_string().contains(&format!("the connect to {silent}")), "{error}");
        assert!(!crate::connect::proves_absence(&error));
        for sockets in [[silent, refusing], [refusing, silent]] {
            let error = race(&sockets, None, PATIENCE).await.unwrap_err();
            assert!(crate::connect::proves_absence(&error), "{error}");
        }
    }

    /// The families alternate, and each keeps its order.
    #[test]
    fn families_alternate() {
        let parse = |texts: &[&str]| -> Vec<SocketAddr> {
            texts.iter().map(|text| text.parse().unwrap()).collect()
        };
        assert_eq!(
            alternate_families(&parse(&["[::2]:1", "[::3]:1", "[::4]:1", "10.0.0.1:1"])),
            parse(&["[::2]:1", "10.0.0.1:1", "[::3]:1", "[::4]:1"])
        );
    }
}
