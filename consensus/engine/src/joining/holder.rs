//! Reads the witness during a forced start, which is refused while the holder still writes.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use synod_core::{NodeId, Time};
use synod_node::{HolderWatch, WitnessRecord};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::witness::Stores;
use crate::witness::request::perform;

const READ_EVERY: Duration = Duration::from_millis(500);

/// Reads the object until it is dropped.
pub(super) struct HolderReader {
    pub(super) location: String,
    pub(super) findings: Arc<Mutex<Findings>>,
    _task: JoinSet<()>,
}

/// The results of the reads so far.
pub(super) struct Findings {
    pub(super) watch: HolderWatch,
    pub(super) last_error: Option<String>,
}

impl HolderReader {
    pub(super) fn start(me: NodeId, record: &WitnessRecord, mut stores: Stores) -> HolderReader {
        let request = record.request();
        let location = request.location.clone();
        let watch = HolderWatch::new(me, request.id);
        let findings = Arc::new(Mutex::new(Findings { watch, last_error: None }));
        let shared = findings.clone();
        let began = Instant::now();
        let mut task = JoinSet::new();
        task.spawn(async move {
            loop {
                match perform(stores.open(&request.location), &request).await {
                    Ok(answer) => {
                        shared.lock().watch.on_answer(Time::ZERO + began.elapsed(), &answer)
                    }
                    Err(error) => shared.lock().last_error = Some(error.to_string()),
                }
                sleep(READ_EVERY).await;
            }
        });
        HolderReader { location, findings, _task: task }
    }
}
