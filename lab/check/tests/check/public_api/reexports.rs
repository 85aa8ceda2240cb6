//! The items that release 0.3 exports under two paths. The other files pin each item under its first path.

use synod_check::history::ModelKind;
use synod_check::{budget, linearizable, transactions, verdict, watch};

fn limit(value: verdict::Limit) -> budget::Limit {
    value
}

fn watch_finding(value: watch::WatchFinding) -> verdict::WatchFinding {
    value
}

fn functions() {
    let _: fn(ModelKind) -> bool = linearizable::is_local;
    let _: fn(ModelKind) -> bool = transactions::is_transactional;
}
