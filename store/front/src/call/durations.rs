//! The histogram `etcd_server_request_duration_seconds`, with the labels of etcd 3.7.
//!
//! etcd observes its reads, and the requests that it proposes. Other calls have no type.

use std::time::Duration;

use synod_api::Method;
use synod_net::Histogram;
use synod_net::metrics_page::{Kind, Page};

use super::record::Record;
use crate::status::Code;

const NAME: &str = "etcd_server_request_duration_seconds";

/// The durations of the calls of one type.
struct Outcomes {
    label: String,
    succeeded: Histogram,
    failed: Histogram,
}

impl Outcomes {
    fn new(label: String) -> Outcomes {
        let histogram = || Histogram::doubling(Duration::from_millis(1), 14);
        Outcomes { label, succeeded: histogram(), failed: histogram() }
    }
}

/// The durations of all types.
pub(crate) struct RequestDurations {
    by_method: Box<[Option<Outcomes>]>,
    read_only_txn: Outcomes,
}

impl RequestDurations {
    pub(crate) fn new() -> RequestDurations {
        RequestDurations {
            by_method: Method::ALL.iter().map(|method| label(*method).map(Outcomes::new)).collect(),
            read_only_txn: Outcomes::new("ReadonlyTxn".to_owned()),
        }
    }

    pub(crate) fn observe(&self, call: &Record, code: Code, took: Duration) {
        let outcomes = match &self.by_method[call.method as usize] {
            None => return,
            Some(_) if call.is_read_only_txn => &self.read_only_txn,
            Some(outcomes) => outcomes,
        };
        let histogram = if code == Code::Ok { &outcomes.succeeded } else { &outcomes.failed };
        histogram.observe(took);
    }

    /// Writes the histograms that have a call. The empty ones would add hundreds of series.
    pub(crate) fn write(&self, page: &mut Page) {
        page.family(NAME, Kind::Histogram, "The duration of requests, by type and outcome.");
        for outcomes in self.by_method.iter().flatten().chain([&self.read_only_txn]) {
            for (success, histogram) in [("true", &outcomes.succeeded), ("false", &outcomes.failed)]
            {
                if histogram.buckets().any(|(_, count)| count > 0) {
                    let labels = [("success", success), ("type", outcomes.label.as_str())];
                    page.histogram_samples(NAME, &labels, histogram);
                }
            }
        }
    }
}

/// The value of the label `type` for a method.
fn label(method: Method) -> Option<String> {
    let name = method.name();
    match method {
        Method::Range
        | Method::Put
        | Method::DeleteRange
        | Method::Txn
        | Method::LeaseGrant
        | Method::LeaseRevoke
        | Method::Alarm => Some(name.to_owned()),
        Method::Compact => Some("Compaction".to_owned()),
        // For example, `AuthEnable` and `AuthUserAdd`.
        _ if method.service() == Method::AuthEnable.service() => {
            Some(format!("Auth{}", name.trim_start_matches("Auth")))
        }
        _ => None,
    }
}
