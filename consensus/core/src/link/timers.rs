//! How long a start waits on silence, and how often its peers dial it meanwhile.
//!
//! A start is refused only on evidence: a peer's answer, or its call. A dead machine gives none,
//! and looks like a distant machine, so every wait for evidence is short. A start hears a peer only
//! if the timers of both sides fit together, which the assertions at the end of this file check.

use std::time::Duration;

/// How long a member with its data, an added member that another member has answered, and the only
/// founder of a cluster wait on silence. They then continue as if the silent peers were down.
pub const BRIEF_SILENCE_MAX: Duration = Duration::from_secs(4);
/// How long a founder with other founders, a forced start, and a process that no member has
/// answered wait on silence. They then continue as if the silent peers were down.
pub const LONG_SILENCE_MAX: Duration = Duration::from_secs(12);
/// How long a forced start waits for a witness that does not answer. It then continues alone.
pub const HOLDER_SILENCE_MAX: Duration = Duration::from_secs(30);
/// A start logs what it waits for after this time.
pub const REPORT_WAIT_AFTER: Duration = Duration::from_secs(1);

/// How long the only founder listens for callers, if only its own machine can dial it.
pub const LISTEN_ON_LOOPBACK: Duration = Duration::from_millis(400);
/// How long the only founder listens for callers, if other machines can dial it.
pub const LISTEN_ON_NETWORK: Duration = Duration::from_millis(2300);
/// The shortest time for which a process that can get a new ID listens for callers.
pub const LISTEN_BEFORE_APPLYING: Duration = Duration::from_millis(1500);

/// The longest pause after a failed connection attempt.
pub const BACKOFF_MAX: Duration = Duration::from_secs(1);
/// The longest pause if nothing answers at a peer's port.
pub const CLOSED_PORT_BACKOFF_MAX: Duration = Duration::from_millis(100);
/// The interval of overlapping connects to a distant peer that is down.
pub const KNOCK_EVERY: Duration = Duration::from_millis(200);
/// The interval of pings on a connection.
pub const PING_EVERY: Duration = Duration::from_secs(1);
/// The silence on a connection after which the peer is dialled beside that connection.
pub const OVERDUE_AFTER: Duration = Duration::from_millis(1500);
/// How long a connection waits for a lookup, before it uses the name's earlier addresses.
pub const EARLIER_ADDRESSES_AFTER: Duration = Duration::from_millis(250);
/// The head start of an address before the next one is tried (RFC 8305, section 5).
pub const HEAD_START: Duration = Duration::from_millis(250);

const _: () = {
    // The longest round trip at which a start is certain to hear a peer, in milliseconds.
    let round_trip = 800;
    // A slow lookup, and an address that drops packets, delay a peer's first packet.
    let dial_delay = EARLIER_ADDRESSES_AFTER.as_millis() + HEAD_START.as_millis();
    let on_network = LISTEN_ON_NETWORK.as_millis();
    let brief = BRIEF_SILENCE_MAX.as_millis();

    // A founder was killed and wiped a moment ago. Its peer sees the exit half a round trip later,
    // and knocks. The founder accepts that connection after another one and a half round trips.
    assert!(2 * round_trip + dial_delay + KNOCK_EVERY.as_millis() <= on_network);
    // The same, if the founder has been down for long, and its peer has just begun a pause.
    assert!(BACKOFF_MAX.as_millis() + round_trip * 3 / 2 <= on_network);
    assert!(BACKOFF_MAX.as_millis() < LISTEN_BEFORE_APPLYING.as_millis());
    assert!(2 * CLOSED_PORT_BACKOFF_MAX.as_millis() <= LISTEN_ON_LOOPBACK.as_millis());
    // The founder's machine has lost power, so the peer sees no exit. It dials once a ping is
    // overdue, which must be before the founder stops listening.
    assert!(PING_EVERY.as_millis() < OVERDUE_AFTER.as_millis());
    assert!(OVERDUE_AFTER.as_millis() < on_network);
    // An accepted caller needs up to two round trips for TLS, before it introduces itself.
    assert!(on_network + 2 * round_trip <= brief);
    // A question takes four round trips: one for TCP, up to two for TLS, and the request.
    assert!(dial_delay + 4 * round_trip <= brief);
    assert!(brief < LONG_SILENCE_MAX.as_millis());
};
