//! Discovery: reads the initial members of a cluster from DNS, or from another cluster, instead of
//! from `--initial-cluster`.

mod records;
mod registry;

use anyhow::{Context, Result, bail};
use synod_member::config::Values;

/// The flags that define the initial members. At most one may be set.
const WAYS: [&str; 3] = ["initial-cluster", "discovery-srv", "discovery-token"];

/// Runs discovery if a flag asks for it, and puts the result into `--initial-cluster`. A member
/// that already has data skips discovery. Without `--data-dir`, that data is in `NAME.suffix`.
///
/// # Errors
/// If the flags conflict or are invalid, or discovery fails.
pub(crate) fn fill_in(values: &mut Values, suffix: &str) -> Result<()> {
    let given = |flag: &str| !values.get(flag).is_empty() && values.is_set(flag);
    let ways: Vec<_> = WAYS.into_iter().filter(|flag| given(flag)).collect();
    if given("discovery-endpoints") && !given("discovery-token") {
        bail!("--discovery-endpoints needs --discovery-token");
    }
    let way = match ways[..] {
        [] | ["initial-cluster"] => return Ok(()),
        [way] => way,
        _ => bail!("--{} are mutually exclusive: each defines the members", ways.join(" and --")),
    };
    if synod_member::has_member(&synod_member::config::data_dir(values, suffix)) {
        return Ok(());
    }
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let found = match way {
        "discovery-srv" => runtime.block_on(records::find(values)).context("--discovery-srv")?,
        _ => runtime.block_on(registry::join(values)).context("--discovery-token")?,
    };
    runtime.shutdown_background();
    tracing::info!(cluster = found, "discovered the members");
    values.set("initial-cluster", &found)?;
    Ok(())
}
