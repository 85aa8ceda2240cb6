//! Jepsen text logs of one register with few values and many timeouts: generated ones, and the
//! public ones.
//!
//! If values repeat, a read does not show which write it saw, so only the checker's search can
//! judge these logs. The generated logs imitate the public ones, which are not in the repository. A
//! line has the process, the type of the event, the function and the value. The type is `invoke`,
//! `ok`, `fail`, or `info` for a timeout.

use crate::referees::generate::Random;
use synod_check::formats::Reader;
use synod_check::history::History;

/// The number of clients that run at the same time.
const CLIENTS: usize = 5;
/// The number of different values. It is small, so that values repeat and compare-and-sets often
/// succeed.
const VALUES: usize = 5;

#[derive(Clone, Copy)]
enum Call {
    Read,
    Write(usize),
    Cas(usize, usize),
}

impl Call {
    /// The function and its argument, as the log has them.
    fn text(self) -> (&'static str, String) {
        match self {
            Call::Read => ("read", "nil".to_owned()),
            Call::Write(value) => ("write", value.to_string()),
            Call::Cas(expected, new) => ("cas", format!("[{expected} {new}]")),
        }
    }
}

/// Where a client is in its current call. Each turn of the generator advances one client.
enum Client {
    Idle,
    Invoked(Call),
    /// The call has taken effect, with this outcome and value.
    Applied(Call, &'static str, String),
}

/// A log of `operations` calls, in which `stale_percent` of the reads return a random one of the
/// values that the register has had. If that percentage is 0, the log is linearizable, because each
/// call takes effect at one instant between its invocation and its completion.
pub(crate) fn generated(seed: u64, operations: usize, stale_percent: usize) -> History {
    let mut random = Random::new(seed);
    let mut clients: Vec<(usize, Client)> =
        (0..CLIENTS).map(|process| (process, Client::Idle)).collect();
    // Every value that the register has had, starting with nil.
    let mut versions: Vec<Option<usize>> = vec![None];
    let mut log = String::new();
    let mut invoked = 0;
    let mut completed = 0;
    while completed < operations {
        let (process, client) = &mut clients[random.below(CLIENTS)];
        let mut line = |kind: &str, call: Call, value: &str| {
            log +=
                &format!("INFO  jepsen.util - {process}\t:{kind}\t:{}\t{value}\n", call.text().0);
        };
        *client = match *client {
            Client::Idle if invoked == operations => Client::Idle,
            Client::Idle => {
                let a = random.below(VALUES);
                let b = random.below(VALUES);
                let call = [Call::Read, Call::Write(a), Call::Cas(a, b)][random.below(3)];
                line("invoke", call, &call.text().1);
                invoked += 1;
                Client::Invoked(call)
            }
            // A timeout, before or after the effect. Jepsen then continues with a new process.
            Client::Invoked(call) | Client::Applied(call, ..) if random.percent(4) => {
                line("info", call, ":timed-out");
                *process += CLIENTS;
                completed += 1;
                Client::Idle
            }
            Client::Invoked(call @ Call::Read) => {
                let at = if random.percent(stale_percent) {
                    random.below(versions.len())
                } else {
                    versions.len() - 1
                };
                let value = versions[at].map_or("nil".to_owned(), |value| value.to_string());
                Client::Applied(call, "ok", value)
            }
            Client::Invoked(call @ Call::Cas(expected, _))
                if versions.last() != Some(&Some(expected)) =>
            {
                Client::Applied(call, "fail", call.text().1)
            }
            Client::Invoked(call @ (Call::Write(new) | Call::Cas(_, new))) => {
                versions.push(Some(new));
                Client::Applied(call, "ok", call.text().1)
            }
            Client::Applied(call, outcome, ref value) => {
                line(outcome, call, value);
                completed += 1;
                Client::Idle
            }
        };
    }
    parse(log.as_bytes(), &format!("generated log {seed}"))
}

/// Logs with stale reads; most are not linearizable.
pub(crate) fn with_stale_reads() -> impl Iterator<Item = History> {
    (0..60).map(|seed| generated(seed, 80, 40))
}

/// Every second one of the logs of etcd that come with Porcupine, another linearizability checker.
pub(crate) fn public() -> impl Iterator<Item = History> {
    (0..=102).step_by(2).map(|number| {
        let name = format!("porcupine/test_data/jepsen/etcd_{number:03}.log");
        parse(&std::fs::read(super::oracles().join(&name)).expect(&name), &name)
    })
}

fn parse(log: &[u8], name: &str) -> History {
    Reader::default()
        .read_all(log, name)
        .unwrap_or_else(|error| panic!("{name}: {error}"))
        .remove(0)
}
