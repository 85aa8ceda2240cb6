//! The busiest clients in `synod top`: the lists of all members as one table of rates, and one of
//! the clients with the most watches.

use std::cmp::Reverse;

use synod_api::synod::{ClientLoad, ClientsResponse, WatchHolder};

use crate::print;

/// Clients that `synod top` shows.
const TOP_CLIENTS_MAX: usize = 10;

/// The title and rank of each column. A narrow terminal drops the highest rank first, and never
/// drops rank 0.
pub(super) const COLUMNS: [(&str, u8); 7] = [
    ("user", 0),
    ("address", 0),
    ("member", 3),
    ("calls/s", 0),
    ("in/s", 2),
    ("out/s", 2),
    ("refused/s", 1),
];

/// The columns of the table of watches, as in [`COLUMNS`].
pub(super) const WATCH_COLUMNS: [(&str, u8); 5] =
    [("user", 0), ("address", 0), ("member", 2), ("watches", 0), ("streams", 1)];

/// The column of the member that a client calls, in both tables.
pub(super) const MEMBER: usize = 2;

/// A client's cells.
pub(super) type Cells = [String; COLUMNS.len()];

/// A client's cells in the table of watches.
pub(super) type WatchCells = [String; WATCH_COLUMNS.len()];

/// A user or an address as a cell. The client chooses its name, so that is escaped.
fn name(text: &str) -> String {
    if text.is_empty() { "-".to_owned() } else { text.escape_debug().to_string() }
}

/// Builds the table of watches, the client with the most first. `members` is as in [`rows`].
pub(super) fn watch_rows<'a>(
    members: impl Iterator<Item = (&'a str, &'a ClientsResponse)>,
) -> Vec<WatchCells> {
    let mut holders = Vec::new();
    for (member, response) in members {
        holders.extend(response.watch_holders.iter().map(|holder| (member, holder)));
    }
    holders.sort_by_key(|(_, holder)| Reverse(holder.watches));
    let cells = |(member, holder): (&str, &WatchHolder)| {
        let WatchHolder { user, address, watches, streams } = holder;
        [name(user), name(address), member.to_owned(), watches.to_string(), streams.to_string()]
    };
    holders.into_iter().take(TOP_CLIENTS_MAX).map(cells).collect()
}

/// Builds the table's rows, the busiest client first. `members` yields each member's name and its
/// report of client load.
pub(super) fn rows<'a>(
    members: impl Iterator<Item = (&'a str, &'a ClientsResponse)>,
) -> Vec<Cells> {
    let mut rows = Vec::new();
    for (member, response) in members {
        let rate = |count: i64| count as f64 * 1000.0 / response.milliseconds.max(1) as f64;
        // Rates below 10 per second get one decimal, unless they are zero.
        let number = |count: i64| {
            format!("{:.*}", usize::from(count > 0 && rate(count) < 10.0), rate(count))
        };
        for ClientLoad { user, address, calls, received_bytes, sent_bytes, refusals } in
            &response.clients
        {
            let [user, address] = [name(user), name(address)];
            let [received, sent] =
                [received_bytes, sent_bytes].map(|bytes| print::size(rate(*bytes) as i64));
            // Rank the clients as the members do: one call weighs as much as 1 KiB of traffic.
            let weight = 1024.0 * rate(*calls) + rate(*received_bytes) + rate(*sent_bytes);
            rows.push((
                weight,
                [
                    user,
                    address,
                    member.to_owned(),
                    number(*calls),
                    received,
                    sent,
                    number(*refusals),
                ],
            ));
        }
    }
    rows.sort_by(|a, b| b.0.total_cmp(&a.0));
    rows.into_iter().take(TOP_CLIENTS_MAX).map(|(_, cells)| cells).collect()
}
