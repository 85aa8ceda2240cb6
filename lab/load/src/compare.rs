//! Compares Synod with etcd: the same load, the same experiments, alternating for several rounds.
//!
//! Each round starts a new cluster for each server. The servers take turns in every row, because a
//! shared machine's speed changes within seconds. Ratios are relative to the best etcd result of
//! each row. Rows in which Synod is worse are included.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Result;
use synod_rig::{Program, Tls};

use crate::cluster::{Cluster, settle};
use crate::experiments::experiment;
use crate::memory;
use crate::results::{Figure, Results};
pub use crate::rows::names;
use crate::rows::{Row, rows};

/// The servers to compare, and the duration.
pub struct Options {
    /// All servers; the first is Synod.
    pub contenders: Vec<Program>,
    /// How often all experiments are run.
    pub rounds: usize,
    /// How often each server is measured in a row, in each round.
    pub turns: usize,
    /// The duration of each measurement.
    pub measure: Duration,
    /// The period of compactions during write loads.
    pub compact_every: Option<Duration>,
    /// The directory for the clusters' data.
    pub directory: PathBuf,
    /// Only experiments whose names begin with one of these.
    pub only: Vec<String>,
    /// Whether free memory is written to before each experiment, for all servers alike.
    pub warms_memory: bool,
}

impl Options {
    /// Whether a row is measured. The rows `huge` and `operations` run only on request.
    fn selects(&self, row: &Row) -> bool {
        if self.only.is_empty() {
            return !row.name.starts_with("huge") && !row.name.starts_with("operations");
        }
        self.only.iter().any(|name| row.name.starts_with(name.as_str()))
    }
}

/// Groups the rows that can share a cluster. Clusters without TLS come first, and among those the
/// usual size of three members.
fn group_by_cluster(rows: &[Row]) -> Vec<Vec<&Row>> {
    let mut groups: BTreeMap<_, Vec<&Row>> = BTreeMap::new();
    for row in rows {
        groups.entry((row.has_tls, row.members != 3, row.members)).or_default().push(row);
    }
    groups.into_values().collect()
}

/// Runs the selected experiments; `say` gets progress messages.
///
/// # Errors
/// If a cluster cannot be started. A failed experiment is recorded as failed, and the others
/// continue.
pub async fn compare(options: &Options, mut say: impl FnMut(&str)) -> Result<Results> {
    let wanted: Vec<Row> = rows().into_iter().filter(|row| options.selects(row)).collect();
    let names = options.contenders.iter().map(|contender| contender.name.clone()).collect();
    let mut results = Results::new(names);
    // etcd keeps working long after a load, so beside it the clusters are paused between their
    // turns. Synod soon falls idle, and a pause would cost it an election in each turn.
    let pauses = results.has_etcd();
    let groups = group_by_cluster(&wanted);
    for round in 1..=options.rounds {
        // The half-rate experiment takes its load from etcd's best rate of puts in this round.
        let mut best_etcd_put = 0f64;
        for group in &groups {
            let mut clusters: Vec<Option<Cluster>> =
                options.contenders.iter().map(|_| None).collect();
            for row in group {
                if options.turns > 1 {
                    // The stores grow with every turn, so each row starts with new clusters.
                    clusters.fill_with(|| None);
                }
                let turns = if row.needs_new_cluster() { 1 } else { options.turns };
                for (turn, at) in order(clusters.len(), round * turns..(round + 1) * turns) {
                    let name = &options.contenders[at].name;
                    say(&format!("round {round}: {name}: {}", row.name));
                    if row.needs_new_cluster() {
                        clusters[at] = None;
                    }
                    let cluster = match clusters[at].take() {
                        Some(cluster) => cluster,
                        None => start(&options.contenders[at], row, &options.directory).await?,
                    };
                    match take_turn(&cluster, row, options, pauses, best_etcd_put).await {
                        Ok(figures) => {
                            if name.starts_with("etcd") && row.name == "put" {
                                best_etcd_put = figures[0].value.max(best_etcd_put);
                            }
                            for figure in &figures {
                                say(&format!(
                                    "    {} {:.2} {}",
                                    figure.name, figure.value, figure.unit
                                ));
                            }
                            results.note(&row.name, at, turn, figures);
                            clusters[at] = Some(cluster);
                        }
                        Err(error) => {
                            let failure = format!("round {round}: {name}: {}: {error:#}", row.name);
                            say(&failure);
                            results.failed(failure);
                            drop(cluster);
                            // The next server's cluster runs already, so no `start` will wait until
                            // the memory of this one is given back.
                            tokio::time::sleep(memory::GIVING_BACK).await;
                        }
                    }
                }
            }
        }
    }
    Ok(results)
}

/// Returns the pairs of turn and server. In each turn another server goes first.
fn order(servers: usize, turns: Range<usize>) -> impl Iterator<Item = (usize, usize)> {
    turns.flat_map(move |turn| (0..servers).map(move |place| (turn, (turn + place) % servers)))
}

/// Measures a row, and leaves the cluster so that it takes nothing from the next server's turn.
async fn take_turn(
    cluster: &Cluster,
    row: &Row,
    options: &Options,
    pauses: bool,
    etcd_put: f64,
) -> Result<Vec<Figure>> {
    if pauses {
        cluster.resume().await?;
        settle(cluster).await?;
    }
    if options.warms_memory {
        memory::warm();
    }
    let figures =
        experiment(cluster, row, options.measure, options.compact_every, etcd_put).await?;
    if pauses {
        cluster.pause();
    } else {
        settle(cluster).await?;
    }
    Ok(figures)
}

/// A new cluster of the kind that a row needs.
async fn start(contender: &Program, row: &Row, directory: &Path) -> Result<Cluster> {
    // The memory of the cluster before this one is given back meanwhile, and not in a measurement.
    let given_back = tokio::time::sleep(memory::GIVING_BACK);
    let tls = if row.has_tls { Tls::Server } else { Tls::None };
    let cluster = Cluster::start(contender, row.members, directory, tls).await?;
    given_back.await;
    Ok(cluster)
}
