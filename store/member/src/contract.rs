//! `synod contract`: the table of each protocol's guarantees, from the same data and check as the
//! server's errors.

use std::fmt::Write as _;

use synod_front::contract::{Call, Cell, Contract, Level};

use crate::protocol::{Chosen, Coordinator, PROTOCOLS, ServedProtocol};

/// The guarantees of a protocol with these flags.
#[must_use]
pub fn of(served: &ServedProtocol, flags: &Chosen) -> Contract {
    let mut offer = (served.offer)(flags);
    if served.row.coordinator != Coordinator::Leader && !matches!(offer.leases, Cell::No(_)) {
        // The coordinator expires leases. Without a leader, two members that cannot reach each
        // other would both be coordinator.
        offer.leases =
            Cell::No("no single member keeps time, so a lease's expiry could overtake its renewal");
    }
    Contract { protocol: served.row.name, offer }
}

/// A row of the table.
struct Shown {
    call: Call,
    name: &'static str,
    methods: &'static str,
    /// Whether clients can choose the consistency level.
    leveled: bool,
}

const fn shown(call: Call, name: &'static str, methods: &'static str) -> Shown {
    Shown { call, name, methods, leveled: matches!(call, Call::Read | Call::ReadAt) }
}

/// All calls, in the order of the table.
const CALLS: [Shown; 19] = [
    shown(Call::Read, "read", "Range, RangeStream, Txn (reads only)"),
    shown(Call::ReadAt, "read at a revision", "Range, RangeStream, Txn (reads only)"),
    shown(
        Call::ReadBounded,
        "read with synod-max-staleness",
        "Range, RangeStream, Txn (reads only)",
    ),
    shown(Call::Write, "write", "Put, DeleteRange"),
    shown(Call::WriteLeased, "write with a lease", "Put"),
    shown(Call::Group, "writes without comparison", "Txn"),
    shown(Call::Compare, "compare and write", "Txn"),
    shown(Call::Compact, "compact", "Compact"),
    shown(Call::Watch, "watch from now on", "Watch"),
    shown(Call::WatchFrom, "watch from a revision", "Watch"),
    shown(
        Call::Lease,
        "leases",
        "LeaseGrant, LeaseRevoke, LeaseKeepAlive, LeaseTimeToLive, LeaseLeases",
    ),
    shown(
        Call::Queue,
        "locks and elections",
        "Lock, Unlock, Campaign, Proclaim, Leader, Observe, Resign",
    ),
    shown(
        Call::Reconfigure,
        "change membership",
        "MemberAdd, MemberRemove, MemberUpdate, MemberPromote",
    ),
    shown(Call::Members, "list the members", "MemberList"),
    shown(Call::Transfer, "move the leader", "MoveLeader"),
    shown(Call::Alarm, "alarms", "Alarm"),
    shown(
        Call::Users,
        "users and roles",
        "AuthEnable, AuthDisable, UserAdd, UserGet, UserList, UserDelete, UserChangePassword, \
         UserGrantRole, UserRevokeRole, RoleAdd, RoleGet, RoleList, RoleDelete, \
         RoleGrantPermission, RoleRevokePermission",
    ),
    shown(Call::HashKv, "compare replicas", "HashKV"),
    shown(
        Call::Local,
        "inspect one member",
        "Status, Usage, QuotaList, Clients, Defragment, Hash, Snapshot, Health, AuthStatus, \
         Authenticate",
    ),
];

/// The output format.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    /// For a terminal.
    Table,
    /// For the documentation.
    Markdown,
    /// For programs.
    Json,
}

/// A protocol with flags, as a section of the table.
struct Entry {
    title: String,
    about: &'static str,
    contract: Contract,
}

impl Entry {
    /// `yes` or `no`, with a note or the reason.
    fn answer(&self, call: Call, level: Level) -> (&'static str, Option<String>) {
        let (what, cell) = self.contract.cell(call, level);
        match cell {
            Cell::Yes => ("yes", None),
            Cell::Noted(note) => ("yes", Some(note.to_owned())),
            Cell::No(why) => ("no", Some(self.contract.refusal(what, why).message.into_owned())),
        }
    }

    /// Whether the call is refused, or has a note, at any level that a client can choose.
    fn restricts(&self, shown: &Shown) -> bool {
        let levels = if shown.leveled { &Level::ALL[..] } else { &Level::ALL[..1] };
        levels.iter().any(|level| self.answer(shown.call, *level).1.is_some())
    }
}

/// The sections for the protocol named `only`, or for all protocols: one for each variant, or one
/// with the default flags if a protocol has no variants.
fn entries(only: Option<&str>) -> Vec<Entry> {
    let mut entries = Vec::new();
    for served in PROTOCOLS.iter().filter(|served| only.is_none_or(|only| only == served.row.name))
    {
        let row = &served.row;
        let mut add = |title: String, flags: &Chosen| {
            entries.push(Entry { title, about: row.about, contract: of(served, flags) });
        };
        if row.variants.is_empty() {
            add(row.name.to_owned(), &Chosen::defaults(row));
        }
        for variant in row.variants {
            // A test checks that the flags of all variants are valid.
            if let Ok(flags) = Chosen::of(row, variant.flags) {
                add(format!("{} ({})", row.name, variant.name), &flags);
            }
        }
    }
    entries
}

/// The contract of one protocol, or of all, as text.
#[must_use]
pub fn print(only: Option<&str>, format: Format) -> String {
    let entries = entries(only);
    match format {
        Format::Json => json(&entries),
        Format::Markdown => markdown(&entries),
        Format::Table => entries.iter().map(full_table).collect::<Vec<_>>().join("\n"),
    }
}

/// Pads the columns of a line.
fn pad(columns: &[&str]) -> String {
    let mut line = String::new();
    for (column, width) in columns.iter().zip([31, 14, 14, 14, 14]) {
        // Writing to a string cannot fail.
        let _ = write!(line, "{column:<width$}");
    }
    line.trim_end().to_owned()
}

/// Joins the columns into a row of a Markdown table.
fn pipes(columns: &[&str]) -> String {
    format!("| {} |", columns.join(" | "))
}

/// All calls of one protocol, for a terminal.
fn full_table(entry: &Entry) -> String {
    let head = pad(&column_names());
    let rows = rows(entry, &CALLS.each_ref(), pad);
    format!("{}\n\n{}.\n\n{head}\n{rows}", entry.title, entry.about)
}

fn column_names() -> Vec<&'static str> {
    let mut names = vec!["call"];
    names.extend(Level::ALL.map(Level::name));
    names
}

/// A row for each of `calls`, with a column for each level, and the notes that the numbers refer
/// to. `line` formats a row.
fn rows(entry: &Entry, calls: &[&Shown], line: fn(&[&str]) -> String) -> String {
    let mut text = String::new();
    let mut notes: Vec<String> = Vec::new();
    for shown in calls {
        let mut columns = vec![shown.name.to_owned()];
        for level in Level::ALL {
            let (word, note) = entry.answer(shown.call, level);
            // Equal notes share one number.
            let number = note.map(|note| {
                let at = notes.iter().position(|known| *known == note).unwrap_or_else(|| {
                    notes.push(note);
                    notes.len() - 1
                });
                format!(" ({})", at + 1)
            });
            columns.push(format!("{word}{}", number.unwrap_or_default()));
            if !shown.leveled {
                columns.extend(["", "", ""].map(str::to_owned));
                break;
            }
        }
        let columns: Vec<&str> = columns.iter().map(String::as_str).collect();
        text.push_str(&line(&columns));
        text.push('\n');
    }
    if !notes.is_empty() {
        text.push('\n');
    }
    for (number, note) in notes.iter().enumerate() {
        let _ = writeln!(text, "{}. {note}", number + 1);
    }
    text
}

/// The opening of the manual's page.
const INTRODUCTION: &str = "\
# The contract

This page lists the calls that each protocol refuses, or serves with a restriction. `synod contract`
prints the same for all calls:

```text
$ synod contract --protocol causal
...
call                           linearizable  sequential    causal        eventual
read                           no (1)        no (2)        yes           yes
...
```

A call marked `no` fails with FAILED_PRECONDITION, and with exactly the message below its table.
Only reads have a [consistency level](../consistency.md), so other calls fill only the first column.
The code that enforces the contract also generates this page (`synod contract --format markdown`).

The calls stand for these gRPC methods:

";

fn markdown(entries: &[Entry]) -> String {
    let mut text = INTRODUCTION.to_owned();
    for shown in &CALLS {
        let _ = writeln!(text, "- {}: {}", shown.name, shown.methods);
    }
    for entry in entries {
        let _ = write!(text, "\n## {}\n\n{}.\n\n", entry.title, entry.about);
        text.push_str(&restrictions(entry));
    }
    text
}

/// The calls that a protocol refuses or restricts, in Markdown.
fn restrictions(entry: &Entry) -> String {
    let restricted: Vec<&Shown> = CALLS.iter().filter(|shown| entry.restricts(shown)).collect();
    if restricted.is_empty() {
        return "It serves every call, at every level.\n".to_owned();
    }
    let head = pipes(&column_names());
    let rows = rows(entry, &restricted, pipes);
    format!(
        "It serves all calls without restriction, except for these:\n\n\
         {head}\n|---|---|---|---|---|\n{rows}"
    )
}

fn json(entries: &[Entry]) -> String {
    let mut cells = Vec::new();
    for entry in entries {
        for shown in &CALLS {
            for level in Level::ALL {
                let (answer, text) = entry.answer(shown.call, level);
                cells.push(serde_json::json!({
                    "protocol": entry.title,
                    "call": shown.name,
                    "methods": shown.methods.split(", ").collect::<Vec<_>>(),
                    "level": shown.leveled.then_some(level.name()),
                    "answer": answer,
                    "text": text,
                }));
                if !shown.leveled {
                    break;
                }
            }
        }
    }
    // One cell per line, so that tools such as `diff` can compare two tables.
    let lines: Vec<String> = cells.iter().map(|cell| format!("  {cell}")).collect();
    format!("[\n{}\n]\n", lines.join(",\n"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use synod_api::Method;
    use synod_front::contract::Offer;
    use synod_front::status::Code;

    const BARE: Contract = Contract {
        protocol: "bare",
        offer: Offer {
            linearizable: Cell::No("there is no single order"),
            leases: Cell::No("nobody keeps the time"),
            ..Offer::EVERYTHING
        },
    };

    /// A missing guarantee is refused with its reason, and calls that do not depend on it are
    /// accepted.
    #[test]
    fn what_lacks_is_refused_by_name() {
        let wrong = BARE.check(Call::Read, Level::Linearizable).expect_err("no order");
        assert_eq!(wrong.code, Code::FailedPrecondition);
        assert_eq!(
            wrong.message,
            "synod: protocol bare does not give linearizable reads: there is no single order"
        );
        assert_eq!(BARE.check(Call::Read, Level::Causal), Ok(()));
        assert_eq!(BARE.check(Call::Write, Level::Linearizable), Ok(()));
        assert!(BARE.check(Call::WriteLeased, Level::Eventual).is_err());
        assert!(BARE.check(Call::ReadBounded, Level::Eventual).is_err());
    }

    /// Every implemented method is in a row of the table.
    #[test]
    fn every_method_is_in_the_table() {
        for method in Method::ALL {
            if method.service() == "grpc.health.v1.Health"
                || method.service().starts_with("grpc.reflection")
                // PBFT's additional method serves `synod proxy` only, see
                // docs/reference/protocols/pbft.md.
                || *method == Method::Testify
                // It changes nothing.
                || *method == Method::Downgrade
                // The store itself refuses them without a total order, see
                // docs/reference/overload.md.
                || matches!(method, Method::QuotaSet | Method::QuotaRemove)
            {
                continue;
            }
            let name = method.name();
            let shown =
                CALLS.iter().any(|shown| shown.methods.split([',', ' ']).any(|word| word == name));
            assert!(shown, "{name}");
        }
    }

    /// The table in the documentation matches the code.
    #[test]
    fn the_documents_say_what_the_code_does() {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/contract.md");
        let printed = print(None, Format::Markdown);
        if std::env::var_os("SYNOD_WRITE_CONTRACT").is_some() {
            std::fs::write(path, &printed).expect("written");
        }
        let committed = std::fs::read_to_string(path).unwrap_or_default();
        assert!(
            committed == printed,
            "docs/reference/contract.md is not what `synod contract --format markdown` prints: regenerate it"
        );
    }
}
