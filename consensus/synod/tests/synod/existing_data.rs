//! Files that hold data from before the first command, and files at a wrong path.

use futures_util::future::join_all;
use synod::protocol::{Described, MultiPaxos, Paxos, PrimaryBackup, Raft};
use synod::sim::Simulation;
use synod::{Config, Error, Node};

use crate::site::{Site, fails_with, until};
use crate::table::{HasData, Table};

const BOTH: [HasData; 2] = [HasData::Implemented, HasData::Default];

impl Site {
    /// Opens the files with this number, and adds rows without replication.
    fn table(&self, number: u64, has_data: HasData, rows: &[u64]) -> Table {
        let mut table = Table::open(&self.files(number)).unwrap();
        table.has_data = has_data;
        table.rows.extend(rows);
        table.save().unwrap();
        table
    }

    pub(crate) fn second(&self) -> Config {
        self.config(2).join_as(&self.0[1])
    }
}

/// Reads all rows, and retries until the node answers or stops.
pub(crate) async fn rows(node: &Node<Table>) -> Result<Vec<u64>, Error> {
    let mut found = Err(Error::Timeout);
    until(async || {
        found = node.read(|table| table.rows.clone()).await;
        matches!(found, Ok(_) | Err(Error::Stopped(_)))
    })
    .await;
    found
}

async fn grows<P: Described + Send + 'static>(has_data: HasData) {
    let site = Site::with_founders(1);
    let existing = site.table(1, has_data, &[7, 8]);
    let first = Node::start_with::<P>(site.config(1), existing).await.unwrap();
    until(async || first.add_learner(2, &site.0[1]).await.is_ok()).await;
    // The second start is on files that have the imported rows, and still no command.
    for _ in 0..2 {
        let second = Node::start_with::<P>(site.second(), site.table(2, has_data, &[])).await;
        assert_eq!(rows(&second.unwrap()).await, Ok(vec![7, 8]));
    }
    assert_eq!(first.propose(9).await, Ok(2));
}

#[tokio::test]
async fn a_new_node_gets_the_founders_rows_under_every_protocol() {
    grows::<Raft>(HasData::Default).await;
    grows::<Raft>(HasData::Implemented).await;
    grows::<MultiPaxos>(HasData::Implemented).await;
    grows::<Paxos>(HasData::Implemented).await;
    grows::<PrimaryBackup>(HasData::Implemented).await;
}

#[tokio::test]
async fn a_backup_has_the_founders_rows_and_replaces_no_rows() {
    let site = Site::with_founders(1);
    let table = |number, rows| site.table(number, HasData::Implemented, rows);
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
    for has_data in BOTH {
        let site = Site::with_founders(1);
        let first = Node::start(site.config(1), site.table(1, has_data, &[])).await.unwrap();
        first.propose(1).await.unwrap();
        first.add_learner(2, &site.0[1]).await.unwrap();
        let join = async |table| rows(&Node::start(site.second(), table).await?).await;
        fails_with(join(site.table(2, has_data, &[5])).await, &["Table", "does not know"]);
        assert_eq!(site.table(2, has_data, &[]).rows, [5]);
        assert_eq!(join(site.table(3, has_data, &[])).await, Ok(vec![1]));
    }
}

/// Without `has_data`, founders may have equal rows. No read shows the rows of a founder that
/// differs.
#[tokio::test]
async fn a_founder_with_other_rows_is_refused() {
    let site = Site::with_founders(3);
    let start = |id, row| Node::start(site.config(id), site.table(id, HasData::Default, &[row]));
    let equal = join_all([start(1, 5), start(2, 5)]).await;
    for node in &equal {
        assert_eq!(rows(node.as_ref().unwrap()).await, Ok(vec![5]));
    }
    fails_with(async { rows(&start(3, 6).await?).await }.await, &["differ from those"]);
}

#[tokio::test]
async fn a_wrong_path_fails_the_start_and_harms_nothing() {
    for (founders, has_data) in [1, 3].into_iter().zip(BOTH) {
        let site = Site::with_founders(founders);
        let table = |number| site.table(number, has_data, &[]);
        let nodes = site.start_each::<Raft, _>(|config| config, table).await;
        nodes[0].propose(1).await.unwrap();
        until(async || !nodes[0].metrics().await.contains("\nsynod_snapshot_index 0\n")).await;
        drop(nodes);
        for rows in [&[][..], &[5]] {
            let wrong = site.table(9, has_data, rows);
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
