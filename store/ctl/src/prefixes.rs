//! The `usage` command: size and recent writes by key prefix.

use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt;
use std::process::ExitCode;

use anyhow::Result;
use bytes::Bytes;
use clap::{Args, ValueEnum, value_parser};
use synod_api::Method;
use synod_api::synod::usage_request::Order;
use synod_api::synod::{PrefixUsage, UsageRequest, UsageResponse};
use synod_front::service::usage::{
    USAGE_DEPTH, USAGE_DEPTH_MAX, USAGE_RECENT, USAGE_ROWS, USAGE_ROWS_MAX,
};

use super::connection::Connection;
use super::errors::unless_supported;
use super::print;
use super::style::Format;
use crate::quota;

/// `synod usage`
#[derive(Args)]
pub struct Prefixes {
    /// Count only the keys with this prefix
    prefix: Option<OsString>,
    /// Levels to show below the prefix
    #[arg(long, value_name = "N", default_value_t = USAGE_DEPTH)]
    #[arg(value_parser = value_parser!(u32).range(1..=i64::from(USAGE_DEPTH_MAX)))]
    depth: u32,
    /// Rows to show in each table
    #[arg(long, value_name = "N", default_value_t = USAGE_ROWS)]
    #[arg(value_parser = value_parser!(u32).range(1..=i64::from(USAGE_ROWS_MAX)))]
    top: u32,
    /// The order of the largest prefixes
    #[arg(long, value_enum, ignore_case = true, default_value = "size")]
    sort_by: SortBy,
    /// The character that ends a level
    #[arg(long, value_name = "CHAR", default_value = "/", value_parser = separator)]
    separator: u8,
    /// Count the writes in this many of the most recent revisions
    #[arg(long, value_name = "REVISIONS", default_value_t = USAGE_RECENT)]
    #[arg(value_parser = value_parser!(u64).range(1..))]
    recent: u64,
}

#[derive(Clone, Copy, ValueEnum)]
enum SortBy {
    Size,
    Live,
    History,
    Keys,
}

fn separator(word: &str) -> Result<u8, &'static str> {
    match word.as_bytes() {
        [byte] => Ok(*byte),
        _ => Err("expected one ASCII character"),
    }
}

pub(super) async fn run(connection: &Connection, asked: &Prefixes) -> Result<ExitCode> {
    let order = match asked.sort_by {
        SortBy::Size => Order::Size,
        SortBy::Live => Order::Live,
        SortBy::History => Order::History,
        SortBy::Keys => Order::Keys,
    };
    let request = UsageRequest {
        prefix: Bytes::copy_from_slice(asked.prefix.as_deref().unwrap_or_default().as_bytes()),
        depth: asked.depth,
        top: asked.top,
        order: order as i32,
        separator: vec![asked.separator].into(),
        recent: asked.recent,
    };
    let mut client = connection.connect().await?;
    let answer = connection.ask(&mut client, Method::Usage, &request).await;
    let answer: UsageResponse =
        answer.map_err(|error| unless_supported(error, "does not report usage"))?;
    match connection.format {
        Format::Json => print::json(Method::Usage, &answer)?,
        format => print::say(&text(&answer, format)),
    }
    Ok(ExitCode::SUCCESS)
}

/// Formats the report: the largest prefixes, the busiest prefixes, and any quotas.
fn text(answer: &UsageResponse, format: Format) -> String {
    let total = answer.total.clone().unwrap_or_default();
    let size = |row: &PrefixUsage| row.live_bytes.saturating_add(row.history_bytes);
    let head = ["PREFIX", "SIZE", "SHARE", "LIVE", "HISTORY", "KEYS", "OLD VERSIONS"];
    let largest = table(format, &head, &answer.largest, &total, |row| {
        let [all, live, history] = [size(row), row.live_bytes, row.history_bytes].map(print::size);
        let share = share(size(row), size(&total));
        vec![all, share, live, history, row.keys.to_string(), row.history_versions.to_string()]
    });
    let revision = answer.header.map_or(0, |header| header.revision);
    let mut parts = vec![format!("Largest prefixes at revision {revision}:\n{largest}")];
    parts.push(match (answer.recent, total.writes) {
        (0, _) => "No recent writes: the history is empty.".to_owned(),
        (recent, writes) => {
            let window =
                if recent == 1 { "revision".to_owned() } else { format!("{recent} revisions") };
            let head = ["PREFIX", "WRITES", "SHARE", "WRITTEN"];
            let busiest = table(format, &head, &answer.busiest, &total, |row| {
                vec![
                    row.writes.to_string(),
                    share(row.writes, writes),
                    print::size(row.written_bytes),
                ]
            });
            format!("Busiest prefixes in the last {window}:\n{busiest}")
        }
    });
    if !answer.quotas.is_empty() {
        parts.push(format!("Quotas:\n{}", quota::table(format, &answer.quotas)));
    }
    parts.extend(
        answer.is_partial.then(|| "Only the keys that this user may read are counted.".to_owned()),
    );
    parts.join("\n\n")
}

/// Formats one row for each prefix, and one for the total. `cells` supplies the columns after the
/// name.
fn table(
    format: Format,
    head: &[&str],
    rows: &[PrefixUsage],
    total: &PrefixUsage,
    cells: impl Fn(&PrefixUsage) -> Vec<String>,
) -> String {
    let named = rows.iter().map(|row| (name(row), row)).chain([("(total)".to_owned(), total)]);
    print::figures(format, head, named.map(|(name, row)| [vec![name], cells(row)].concat()))
}

/// A row's prefix on one line, indented by its level.
fn name(row: &PrefixUsage) -> String {
    let text = print::prefix(&row.prefix);
    let indent = "  ".repeat(row.depth.clamp(1, USAGE_DEPTH_MAX) as usize - 1);
    format!("{indent}{text}{}", if row.is_truncated { " ..." } else { "" })
}

fn share(part: i64, whole: i64) -> String {
    format!("{:.1}%", 100.0 * part as f64 / whole.max(1) as f64)
}
