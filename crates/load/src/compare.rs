//! Compares Synod with etcd: the same load, the same experiments, alternating for several rounds.
//!
//! Each round starts a new cluster for each server in turn and runs all experiments on it, so that other activity of
//! the machine affects all of them. Ratios are relative to the best etcd result of each row. Rows in which Synod is
//! worse are included.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::Result;

use crate::cluster::{Cluster, Contender};
use crate::experiments::experiment;
use crate::memory;
use crate::results::Results;
pub use crate::rows::names;
use crate::rows::{Experiment, Row, rows};

/// The servers to compare, and the duration.
pub struct Options {
    /// All servers; the first is Synod.
    pub contenders: Vec<Contender>,
    /// How often all experiments are run.
    pub rounds: usize,
    /// The duration of each measurement.
    pub measure: Duration,
    /// The folder for the clusters' data.
    pub folder: PathBuf,
    /// Only experiments whose names begin with one of these.
    pub only: Vec<String>,
    /// Whether free memory is written to before each experiment, for all servers alike.
    pub warms_memory: bool,
}

/// Runs the selected experiments; `say` gets progress messages.
///
/// # Errors
/// If a cluster cannot be started. A failed experiment is recorded as failed, and the others continue.
pub async fn compare(options: &Options, mut say: impl FnMut(&str)) -> Result<Results> {
    let wanted: Vec<Row> = rows()
        .into_iter()
        .filter(|row| match options.only.is_empty() {
            true => !row.name.starts_with("huge"),
            false => options.only.iter().any(|name| row.name.starts_with(name.as_str())),
        })
        .collect();
    let names = options.contenders.iter().map(|contender| contender.name.clone()).collect();
    let mut results = Results::new(names);
    let mut by_cluster: BTreeMap<(bool, usize), Vec<&Row>> = BTreeMap::new();
    for row in &wanted {
        by_cluster.entry((row.has_tls, row.members)).or_default().push(row);
    }
    // Three members first: the usual size.
    let mut groups: Vec<_> = by_cluster.into_iter().collect();
    groups.sort_by_key(|((has_tls, members), _)| (*has_tls, *members != 3, *members));
    for round in 1..=options.rounds {
        // etcd first, because the load of the half-rate experiment depends on its throughput.
        let mut best_etcd_put = 0f64;
        let order: Vec<usize> = (0..options.contenders.len()).rev().collect();
        for ((has_tls, members), group) in &groups {
            for at in &order {
                let contender = &Contender { has_tls: *has_tls, ..options.contenders[*at].clone() };
                let start = async |say: &mut dyn FnMut(&str)| {
                    say(&format!("round {round}: {} with {members} members", contender.name));
                    // The memory of the cluster before this one is given back meanwhile, and not in a measurement.
                    let given_back = tokio::time::sleep(memory::GIVING_BACK);
                    let cluster = Cluster::start(contender, *members, &options.folder).await?;
                    given_back.await;
                    anyhow::Ok(cluster)
                };
                let mut cluster = start(&mut say).await?;
                for row in group {
                    if matches!(row.experiment, Experiment::Keys(_)) {
                        // Its memory must not count for the next cluster.
                        drop(cluster);
                        cluster = start(&mut say).await?;
                    }
                    say(&format!("round {round}: {}: {}", contender.name, row.name));
                    if options.warms_memory {
                        memory::warm();
                    }
                    let figures = experiment(&mut cluster, row, options.measure, best_etcd_put).await;
                    match figures {
                        Ok(figures) => {
                            if contender.name.starts_with("etcd") && row.name == "put" {
                                best_etcd_put = figures[0].value.max(best_etcd_put);
                            }
                            for figure in &figures {
                                say(&format!("    {} {:.2} {}", figure.name, figure.value, figure.unit));
                            }
                            results.note(&row.name, *at, figures);
                        }
                        Err(error) => {
                            let failure =
                                format!("round {round}: {}: {}: {error:#}", contender.name, row.name);
                            say(&failure);
                            results.failed(failure);
                            drop(cluster);
                            cluster = start(&mut say).await?;
                        }
                    }
                }
            }
        }
    }
    Ok(results)
}
