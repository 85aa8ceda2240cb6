//! The recent load of each client, for `synod top` and the dashboard.
//!
//! Each user of a connection has an account, so a call is counted without a lookup. A closed
//! account is added to the sum of its user and host, which shows a client that connects for every
//! request.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ops::AddAssign;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use crate::fairness::ClientId;

/// The time between two calls of `ClientTable::rotate`. The reported load covers the current
/// interval and the one before.
pub(crate) const INTERVAL: Duration = Duration::from_secs(5);

/// Rows of the list of the busiest clients.
const CLIENT_ROWS_MAX: usize = 20;

/// Connections of one user and host with a row of their own in that list; further ones share a row.
const HOST_ROWS_MAX: usize = 4;

/// Pairs of user and host whose closed connections are counted apart; further ones share the
/// address `other`.
const CLOSED_CLIENTS_MAX: usize = 1024;

/// Bytes of a user's name in the list of clients and in the request log; a longer one is cut.
const USER_BYTES_MAX: usize = 128;

/// The calls and the traffic of a client within some time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Load {
    pub(crate) calls: u64,
    pub(crate) received_bytes: u64,
    pub(crate) sent_bytes: u64,
    /// The calls that have failed with RESOURCE_EXHAUSTED.
    pub(crate) refusals: u64,
}

impl Load {
    /// Returns the number by which clients are ranked. As in fair admission, a KiB counts as much
    /// as a call.
    fn weight(&self) -> u64 {
        1024 * self.calls + self.received_bytes + self.sent_bytes
    }
}

impl AddAssign for Load {
    fn add_assign(&mut self, other: Load) {
        self.calls += other.calls;
        self.received_bytes += other.received_bytes;
        self.sent_bytes += other.sent_bytes;
        self.refusals += other.refusals;
    }
}

/// The load of two intervals. With only one, the list would be empty after each rotation.
#[derive(Clone, Copy, Debug, Default)]
struct RecentLoad {
    previous: Load,
    current: Load,
}

impl RecentLoad {
    fn sum(mut self) -> Load {
        self.current += self.previous;
        self.current
    }

    fn rotate(&mut self) {
        self.previous = std::mem::take(&mut self.current);
    }
}

/// A user at an address.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ClientName {
    pub(crate) user: Arc<str>,
    pub(crate) address: Arc<str>,
}

impl ClientName {
    pub(super) fn without_port(&self) -> ClientName {
        let host = self.address.rsplit_once(':').map_or(&*self.address, |(host, _)| host);
        ClientName { user: self.user.clone(), address: host.into() }
    }
}

/// The clients of a member.
pub(crate) struct ClientTable(Mutex<Table>);

struct Table {
    /// The open accounts, by their numbers.
    open: BTreeMap<u64, (ClientName, Arc<Mutex<RecentLoad>>)>,
    /// The sums of closed accounts, by user and host.
    closed: BTreeMap<ClientName, RecentLoad>,
    /// The number of the newest account.
    opened: u64,
    /// The starts of the previous and of the current interval.
    starts: [Instant; 2],
}

/// The row that the connections of a user and host share if they have none of their own.
#[derive(Default)]
struct HostRow {
    /// The number of connections of this user and host that have a row of their own.
    own_rows: usize,
    load: Load,
}

/// One user of one connection.
pub(crate) struct Account {
    pub(crate) name: ClientName,
    /// The identity under which fair admission counts the account's calls.
    pub(crate) id: ClientId,
    /// The account's key in `Table::open`.
    pub(super) number: u64,
    load: Arc<Mutex<RecentLoad>>,
    table: Arc<ClientTable>,
}

impl ClientTable {
    pub(crate) fn new() -> Arc<ClientTable> {
        let table = Table {
            open: BTreeMap::new(),
            closed: BTreeMap::new(),
            opened: 0,
            starts: [Instant::now(); 2],
        };
        Arc::new(ClientTable(Mutex::new(table)))
    }

    /// Opens an account, which stays in the table until it is dropped.
    pub(crate) fn open(self: &Arc<Self>, user: &str, address: Arc<str>) -> Account {
        let name =
            ClientName { user: user[..user.floor_char_boundary(USER_BYTES_MAX)].into(), address };
        let load = Arc::<Mutex<RecentLoad>>::default();
        let mut table = self.0.lock();
        table.opened += 1;
        let number = table.opened;
        table.open.insert(number, (name.clone(), load.clone()));
        Account { name, id: ClientId::new(user, number), number, load, table: self.clone() }
    }

    /// Starts the next interval.
    pub(crate) fn rotate(&self) {
        let mut table = self.0.lock();
        table.starts = [table.starts[1], Instant::now()];
        table.open.values().for_each(|(_, load)| load.lock().rotate());
        table.closed.retain(|_, load| load.current != Load::default());
        table.closed.values_mut().for_each(RecentLoad::rotate);
    }

    /// Returns the busiest clients, the busiest first, and the duration that their counts cover.
    pub(crate) fn busiest(&self) -> (Vec<(ClientName, Load)>, Duration) {
        let table = self.0.lock();
        let mut connections: Vec<_> =
            table.open.values().map(|(name, load)| (name.clone(), load.lock().sum())).collect();
        let mut hosts = BTreeMap::new();
        for (name, load) in &table.closed {
            hosts.insert(name.clone(), HostRow { own_rows: 0, load: load.sum() });
        }
        let covered = table.starts[0].elapsed();
        drop(table);

        // Only the busiest connections of a host get their own rows, or one host could fill the
        // list.
        connections.sort_by_key(|(_, load)| Reverse(load.weight()));
        let mut rows = Vec::new();
        for (name, load) in connections {
            let host = name.without_port();
            // The clients of a Unix socket have no port to tell them apart.
            let has_port = host != name;
            let host_row = hosts.entry(host).or_default();
            if has_port && host_row.own_rows < HOST_ROWS_MAX {
                host_row.own_rows += 1;
                rows.push((name, load));
            } else {
                host_row.load += load;
            }
        }
        rows.extend(hosts.into_iter().map(|(name, row)| (name, row.load)));
        rows.retain(|(_, load)| load.weight() > 0);
        rows.sort_by_key(|(_, load)| Reverse(load.weight()));
        rows.truncate(CLIENT_ROWS_MAX);
        (rows, covered)
    }
}

impl Account {
    pub(crate) fn add(&self, load: Load) {
        self.load.lock().current += load;
    }

    /// An account for another user of the same connection.
    pub(crate) fn sibling(&self, user: &str) -> Account {
        self.table.open(user, self.name.address.clone())
    }

    /// Whether this is the account of `user`. It compares IDs, because `name` may be truncated.
    pub(crate) fn is_of(&self, user: &str) -> bool {
        self.id == ClientId::new(user, self.number)
    }
}

impl Drop for Account {
    fn drop(&mut self) {
        let load = *self.load.lock();
        let mut table = self.table.0.lock();
        table.open.remove(&self.number);
        if load.sum() == Load::default() {
            return;
        }
        let mut name = self.name.without_port();
        if table.closed.len() >= CLOSED_CLIENTS_MAX && !table.closed.contains_key(&name) {
            name = ClientName { user: "".into(), address: "other".into() };
        }
        let sum = table.closed.entry(name).or_default();
        sum.previous += load.previous;
        sum.current += load.current;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Many small connections of a host add up, closed ones take bounded memory, and all is
    /// forgotten in two intervals.
    #[test]
    fn clients_add_up_in_bounded_memory() {
        let table = ClientTable::new();
        let call = |address: String, calls| {
            let account = table.open("anna", address.into());
            account.add(Load { calls, ..Load::default() });
            account
        };
        let _crowd: Vec<_> = (0..100).map(|port| call(format!("[::1]:{port}"), 1)).collect();
        let _single = call("single:1".into(), 50);
        (0..CLOSED_CLIENTS_MAX + 10).for_each(|host| drop(call(format!("{host}:1"), 1)));
        table.rotate();
        let (rows, _) = table.busiest();
        let top: Vec<_> =
            rows[..3].iter().map(|(name, load)| (&*name.address, load.calls)).collect();
        assert_eq!(top, [("[::1]", 96), ("single:1", 50), ("other", 10)]);
        table.rotate();
        assert!(table.busiest().0.is_empty() && table.0.lock().closed.is_empty());
    }
}
