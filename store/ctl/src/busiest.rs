//! The busiest clients in `synod top`: the lists of all members as one table of rates.

use synod_api::synod::{ClientLoad, ClientsResponse};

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

/// The column of the member that a client calls.
pub(super) const MEMBER: usize = 2;

/// A client's cells.
pub(super) type Cells = [String; COLUMNS.len()];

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
            let [user, address] = [user, address].map(|text| {
                if text.is_empty() { "-".to_owned() } else { text.escape_debug().to_string() }
            });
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
