//! Runs the independent simulations of an experiment on all cores.

use std::sync::Mutex;

use rayon::prelude::*;
use synod_chart::progress;

/// Returns the results in the order of `items`, so they do not depend on the number of cores.
pub(super) fn map<T: Sync, R: Send>(
    items: &[T],
    label: &str,
    work: impl Fn(&T) -> anyhow::Result<R> + Sync,
) -> anyhow::Result<Vec<R>> {
    let done = Mutex::new(0);
    progress::step(0, items.len(), label);
    let counted = |item| {
        let result = work(item);
        let mut done = done.lock().expect("counting does not panic");
        *done += 1;
        progress::step(*done, items.len(), label);
        result
    };
    items.par_iter().with_max_len(1).map(counted).collect()
}
