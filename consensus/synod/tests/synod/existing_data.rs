//! Files that hold data from before the first command, and files at a wrong path.

use std::assert_matches;

use futures_util::future::try_join_all;
use synod::protocol::{Described, MultiPaxos, Paxos, PrimaryBackup, Raft};
use synod::sim::Simulation;
use synod::{Error, Node, StartError};

use crate::site::{Site, fails_with, until};
use crate::table::Table;

impl Site {
    /// Opens the files with this number, and adds rows without replication.
    fn table(&self, number: u64, rows: &[u64]) -> Table {
        let mut table = Table::open(&self.files(number)).unwrap();
        table.rows.extend(rows);
        table.save().unwrap();
        table
    }
}

/// Reads all rows, and retries until the node answers or stops.
pub(crate) async fn rows(node: &Node<Table>) -> Result<Vec<u64>, Error> {
    let mut found = Err(Error::Unavailable);
    until(async || {
        found = node.read(|table| table.rows.clone()).await;
        matches!(found, Ok(_) | Err(Error::Stopped(_)))
    })
    .await;
    found
}

async fn grows<P: Described + Send + 'static>() {
    let site = Site::with_founders(1);
    let existing = site.table(1, &[7, 8]);
    let first = Node::start_with::<P>(site.config(1), existing).await.unwrap();
    first.add_learner(2, &site.0[1]).await.unwrap();
    // The second start is on files that have the imported rows, and still no command.
    for _ in 0..2 {
        let second = Node::start_with::<P>(site.joiner(2), site.table(2, &[])).await;
        assert_eq!(rows(&second.unwrap()).await, Ok(vec![7, 8]));
    }
    assert_eq!(first.propose(9).await, Ok(2));
}

#[tokio::test]
async fn a_new_node_gets_the_founders_rows_under_every_protocol() {
    grows::<Raft>().await;
    grows::<MultiPaxos>().await;
    grows::<Paxos>().await;
    grows::<PrimaryBackup>().await;
}

#[tokio::test]
async fn a_backup_has_the_founders_rows_and_replaces_no_rows() {
    let site = Site::with_founders(1);
    let table = |number, rows| site.table(number, rows);
    let backup = site.1.path().join("backup");
    let node = Node::start(site.config(1), table(1, &[7])).await.unwrap();
    node.backup(&backup).await.unwrap();

    let other = Site::with_founders(1);
    let config = other.config(1).restore_from(&backup);
    fails_with(Node::start(config.clone(), table(2, &[1])).await, &["does not know"]);
    assert_eq!(rows(&Node::start(config, table(3, &[])).await.unwrap()).await, Ok(vec![7]));
}

#[tokio::test]
async fn a_new_node_with_rows_is_refused_and_keeps_them() {
    let site = Site::with_founders(1);
    let first = Node::start(site.config(1), site.table(1, &[])).await.unwrap();
    first.propose(1).await.unwrap();
    first.add_learner(2, &site.0[1]).await.unwrap();
    let refused = Node::start(site.joiner(2), site.table(2, &[5])).await;
    assert_matches!(refused, Err(StartError::ForeignData { .. }));
    assert_eq!(site.table(2, &[]).rows, [5]);
    let second = Node::start(site.joiner(2), site.table(3, &[])).await.unwrap();
    assert_eq!(rows(&second).await, Ok(vec![1]));
}

/// The log cannot carry rows to the other founders.
#[tokio::test]
async fn one_of_several_founders_with_rows_is_refused() {
    let site = Site::with_founders(3);
    for id in [1, 2] {
        let refused = Node::start(site.config(id), site.table(id, &[5])).await;
        assert_matches!(refused, Err(StartError::ForeignData { .. }));
        assert_eq!(site.table(id, &[]).rows, [5]);
    }
}

/// The member lags so far that it needs a copy, which must not replace the other database.
#[tokio::test]
async fn a_lagging_member_keeps_the_database_of_another_cluster() {
    let other = Site::with_founders(1);
    let node = Node::start(other.config(1), other.table(1, &[])).await.unwrap();
    for row in 0..30 {
        node.propose(row).await.unwrap();
    }
    node.shutdown().await.unwrap();

    let site = Site::with_founders(3);
    let mut nodes = site.start_each::<Raft, _>(|config| config, |id| site.table(id, &[])).await;
    nodes.pop().unwrap().shutdown().await.unwrap();
    for row in 0..60 {
        nodes[0].propose(row).await.unwrap();
    }
    for node in &nodes {
        node.snapshot().await.unwrap();
    }
    drop(nodes);
    // After a restart, no member has the log before its snapshot.
    let starts = [1, 2].map(|id| Node::start(site.config(id), site.table(id, &[])));
    let _running = try_join_all(starts).await.unwrap();

    let refused = Node::start(site.config(3), other.table(1, &[])).await;
    assert_matches!(refused, Err(StartError::ForeignData { .. }));
    assert_eq!(other.table(1, &[]).rows, Vec::from_iter(0..30));
    let third = Node::start(site.config(3), site.table(3, &[])).await.unwrap();
    assert_eq!(rows(&third).await, Ok(Vec::from_iter(0..60)));
}

#[tokio::test]
async fn a_wrong_path_fails_the_start_and_harms_nothing() {
    for founders in [1, 3] {
        let site = Site::with_founders(founders);
        let table = |number| site.table(number, &[]);
        let nodes = site.start_each::<Raft, _>(|config| config, table).await;
        nodes[0].propose(1).await.unwrap();
        until(async || !nodes[0].metrics().await.contains("\nsynod_snapshot_index 0\n")).await;
        drop(nodes);
        for rows in [&[][..], &[5]] {
            let wrong = site.table(9, rows);
            fails_with(Node::start(site.config(1), wrong).await, &["check their path"]);
        }
        let nodes = site.start_each::<Raft, _>(|config| config, table).await;
        assert_eq!(rows(&nodes[0]).await, Ok(vec![1]));
    }
}

/// The files of one cluster end before the other's snapshot, whose files end after the first log.
#[tokio::test]
async fn the_swapped_files_of_two_clusters_fail_both_starts() {
    let short = Site::with_founders(1);
    let long = Site::with_founders(3);
    for (site, commands) in [(&short, 1), (&long, 20)] {
        let nodes = site.ledgers(|config| config).await;
        for _ in 0..commands {
            nodes[0].propose(1).await.unwrap();
        }
        nodes[0].snapshot().await.unwrap();
    }
    fails_with(Node::start(short.config(1), long.ledger(1)).await, &["another cluster"]);
    fails_with(Node::start(long.config(1), short.ledger(1)).await, &["another cluster"]);
}

#[test]
fn the_simulator_runs_imports_backups_and_back_pressure() {
    let summary = Simulation::on_disk(Table::open, |table| table.rows.clone(), |rng| rng.below(9))
        .model(0, |count, _| {
            *count += 1;
            *count - 1
        })
        .seeds(1..=8)
        .check();
    assert!(summary.imports > 0 && summary.backups > 0 && summary.holds > 0, "{summary:?}");
}
