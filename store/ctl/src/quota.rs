//! The `quota` command: limits on the bytes and keys of a prefix.

use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt;
use std::process::ExitCode;

use anyhow::Result;
use bytes::Bytes;
use clap::{ArgGroup, Subcommand, value_parser};
use synod_api::Method;
use synod_api::synod as pb;
use synod_front::flag_values;
use synod_kv::quota::{PUT_OVERHEAD_BYTES, QuotaLimits, kubernetes};

use crate::connection::Connection;
use crate::errors::unless_supported;
use crate::print;
use crate::style::Format;

/// `synod quota`
#[derive(Subcommand)]
pub enum Quota {
    /// Limit the bytes or the keys of a prefix; replaces both earlier limits
    #[command(group(ArgGroup::new("limit").required(true).multiple(true)))]
    Set {
        /// The prefix, such as /registry/events/
        prefix: OsString,
        /// Maximum size of the current values and their old revisions, such as 500MB or 1GiB
        #[arg(long, group = "limit", value_name = "SIZE", value_parser = size, allow_negative_numbers = true)]
        bytes: Option<i64>,
        /// The number of keys
        #[arg(long, group = "limit", value_name = "N", value_parser = value_parser!(i64).range(1..), allow_negative_numbers = true)]
        keys: Option<i64>,
    },
    /// List the quotas and their usage
    List,
    /// Remove the quota of a prefix
    Remove {
        /// The prefix, exactly as it was set
        prefix: OsString,
    },
}

fn size(text: &str) -> Result<i64, &'static str> {
    flag_values::size("", text.trim(), 1, i64::MAX)
        .map_err(|_| "expected a size from 1 byte to 7EiB, such as 4096, 500MB or 1.5GiB")
}

pub(super) async fn run(connection: &Connection, command: &Quota) -> Result<ExitCode> {
    let mut client = connection.connect().await?;
    let key = |prefix: &OsString| Bytes::copy_from_slice(prefix.as_bytes());
    let answer = match command {
        Quota::Set { prefix, bytes, keys } => {
            // A limit of 0 means no limit.
            let request = pb::QuotaSetRequest {
                prefix: key(prefix),
                max_bytes: bytes.unwrap_or(0),
                max_keys: keys.unwrap_or(0),
            };
            connection.change(&mut client, Method::QuotaSet, &request).await
        }
        Quota::List => {
            connection.ask(&mut client, Method::QuotaList, &pb::QuotaListRequest {}).await
        }
        Quota::Remove { prefix } => {
            connection
                .change(
                    &mut client,
                    Method::QuotaRemove,
                    &pb::QuotaRemoveRequest { prefix: key(prefix) },
                )
                .await
        }
    };
    let answer: pb::QuotaResponse =
        answer.map_err(|error| unless_supported(error, "has no quotas"))?;
    if matches!(command, Quota::Set { .. }) {
        warn_if_unsafe(&answer.quotas);
    }
    match (connection.format, command) {
        // All three methods have the same response.
        (Format::Json, _) => print::json(Method::QuotaList, &answer)?,
        (_, Quota::Remove { prefix }) => {
            print::say(&format!("Quota of {} removed", print::prefix(prefix.as_bytes())))
        }
        _ if answer.quotas.is_empty() => print::say("No prefix has a quota."),
        (format, _) => print::say(&table(format, &answer.quotas)),
    }
    Ok(ExitCode::SUCCESS)
}

/// Warns about each quota that covers keys that Kubernetes must be able to write.
fn warn_if_unsafe(quotas: &[pb::Quota]) {
    for quota in quotas {
        let limits = QuotaLimits { bytes: quota.max_bytes as u64, keys: quota.max_keys as u64 };
        if let Some(warning) = kubernetes::warning(&quota.prefix, limits) {
            eprintln!("synod: warning: {warning}");
        }
    }
}

/// Formats quotas and their usage as a table. `USED` is the higher of the shares of bytes and keys.
pub(super) fn table(format: Format, quotas: &[pb::Quota]) -> String {
    let row = |quota: &pb::Quota| {
        let limit = |max: i64, text: String| if max > 0 { text } else { "-".to_owned() };
        let share =
            |used: i64, max: i64| if max > 0 { 100.0 * used as f64 / max as f64 } else { 0.0 };
        let used =
            share(quota.used_bytes, quota.max_bytes).max(share(quota.used_keys, quota.max_keys));
        // A quota is full below 100% if not even the smallest put fits.
        let is_full = used >= 100.0
            || share(quota.used_bytes.saturating_add(PUT_OVERHEAD_BYTES as i64), quota.max_bytes)
                >= 100.0;
        vec![
            print::prefix(&quota.prefix),
            print::size(quota.used_bytes),
            limit(quota.max_bytes, print::size(quota.max_bytes)),
            quota.used_keys.to_string(),
            limit(quota.max_keys, quota.max_keys.to_string()),
            format!("{}{used:.1}%", if is_full { "full, " } else { "" }),
            quota.refusals.to_string(),
        ]
    };
    print::figures(
        format,
        &["PREFIX", "SIZE", "MAX SIZE", "KEYS", "MAX KEYS", "USED", "REFUSED"],
        quotas.iter().map(row),
    )
}
