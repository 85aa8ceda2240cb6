//! Views that fail, panic, or do not show one moment.

use std::io::Write;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use futures_util::future::join_all;
use synod::sim::{FailureKind, Simulation};
use synod::{BoxError, Node, StateView};

use crate::existing_data::rows;
use crate::site::{Site, fails_with, until};
use crate::table::Table;

#[derive(Clone, Copy, PartialEq)]
enum Fault {
    PanicsWhenTaken,
    PanicsWhenSpooled,
    PanicsWhenStreamed,
    FailsAfterLastByte,
    TooShort,
    TooLong,
}

struct FaultyView(Vec<u8>, Fault);

impl StateView for FaultyView {
    fn write_to(&mut self, out: &mut dyn Write) -> Result<(), BoxError> {
        out.write_all(&self.0)?;
        match self.1 {
            Fault::TooShort | Fault::TooLong => Ok(()),
            Fault::FailsAfterLastByte => Err("planted".into()),
            _ => panic!("planted"),
        }
    }

    fn size(&self) -> Option<u64> {
        let bytes = self.0.len() as u64;
        match self.1 {
            Fault::PanicsWhenSpooled => None,
            Fault::TooShort => Some(bytes + 1),
            Fault::TooLong => Some(bytes - 1),
            _ => Some(bytes),
        }
    }
}

async fn survives(fault: Fault, reason: &str) {
    let site = Site::with_founders(1);
    let is_repaired = Arc::new(AtomicBool::new(false));
    let mut table = Table::open(&site.files(1)).unwrap();
    let works = is_repaired.clone();
    table.view = Box::new(move |bytes| {
        if works.load(Relaxed) {
            return Box::new(bytes);
        }
        assert!(fault != Fault::PanicsWhenTaken, "planted");
        Box::new(FaultyView(bytes, fault))
    });
    let first = Node::start(site.config(1), table).await.unwrap();
    first.propose(1).await.unwrap();
    first.add_learner(2, &site.0[1]).await.unwrap();
    let second = Node::start(site.joiner(2), Table::open(&site.files(2)).unwrap()).await.unwrap();

    let error = async || first.followers().await.remove(0).snapshot_error;
    until(async || error().await.is_some_and(|error| error.contains(reason))).await;
    let metrics = first.metrics().await;
    let (_, count) = metrics.split_once("synod_snapshot_send_failures_total{peer=\"2\"} ").unwrap();
    assert!(!count.starts_with('0'));
    fails_with(first.backup(site.1.path().join("backup")).await, &[reason]);
    first.propose(2).await.unwrap();

    is_repaired.store(true, Relaxed);
    assert_eq!(rows(&second).await, Ok(vec![1, 2]));
    until(async || error().await.is_none()).await;
}

#[tokio::test]
async fn a_failed_copy_is_reported_and_retried_and_its_sender_continues() {
    join_all([
        survives(Fault::PanicsWhenTaken, "panicked: planted"),
        survives(Fault::PanicsWhenSpooled, "panicked: planted"),
        survives(Fault::PanicsWhenStreamed, "panicked: planted"),
        survives(Fault::FailsAfterLastByte, "planted"),
        survives(Fault::TooShort, "`size`"),
        survives(Fault::TooLong, "`size`"),
    ])
    .await;
}

/// Reads the table's file only when it is written.
struct LateView(PathBuf);

impl StateView for LateView {
    fn write_to(&mut self, out: &mut dyn Write) -> Result<(), BoxError> {
        Ok(out.write_all(&std::fs::read(&self.0)?)?)
    }
}

#[test]
fn the_simulator_finds_a_view_that_is_not_a_point_in_time() {
    let open = |directory: &Path| {
        let mut table = Table::open(directory)?;
        table.save()?;
        let path = table.path.clone();
        table.view = Box::new(move |_| Box::new(LateView(path.clone())));
        Ok(table)
    };
    let simulation = Simulation::on_disk(open, |table| table.rows.clone(), |rng| rng.below(9));
    let failure = simulation.run().expect_err("a bug");
    assert_eq!(failure.kind, FailureKind::SnapshotLosesState);
    assert!(failure.message.contains("its view was taken"), "{failure}");
}
