//! Paces the delivery of watch events to many watchers.
//!
//! A message costs nearly the same with one event as with ten. So after a wake-up of many watchers
//! the next one waits, commands go first, and their events leave together. The first event after a
//! quiet moment is never delayed.

use std::time::Duration;

/// From this many streams woken at once, each adds the pause below: about twice the time to encode
/// its message.
const STREAMS_MIN: usize = 64;
const STREAM_PAUSE: Duration = Duration::from_micros(4);

/// From this many connections woken at once, each adds the pause below. A write to a socket takes
/// about a tenth of it.
const CONNECTIONS_MIN: usize = 16;
const CONNECTION_PAUSE: Duration = Duration::from_micros(120);
/// The longest time that watch events gather, so that many connections get them in one write each.
const GATHERING_MAX: Duration = Duration::from_millis(4);

/// The pause until the next wake-up, after one that woke this many streams and connections.
pub(crate) fn pause_after(streams: usize, connections: usize) -> Duration {
    let pause = |count, min, each| if count < min { Duration::ZERO } else { each * count as u32 };
    let writing = pause(connections, CONNECTIONS_MIN, CONNECTION_PAUSE).min(GATHERING_MAX);
    writing.max(pause(streams, STREAMS_MIN, STREAM_PAUSE))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Few watchers never wait, and the number of connections alone delays an event by 4 ms at
    /// most.
    #[test]
    fn only_crowds_wait() {
        let crowds = [(1, 1), (63, 15), (100, 1), (20, 20), (500, 500), (10_000, 100)];
        let pauses =
            crowds.map(|(streams, connections)| pause_after(streams, connections).as_micros());
        assert_eq!(pauses, [0, 0, 400, 2_400, 4_000, 40_000]);
    }
}
