//! The check of a workload's writes: the puts to one key, against its final version and the events
//! of a watch.

use anyhow::{Result, bail, ensure};

/// One change of a key, as a watch reported it.
pub(crate) struct Event {
    /// The number of the put that wrote it.
    pub(crate) value: String,
    pub(crate) version: usize,
    pub(crate) revision: i64,
}

#[derive(Default)]
pub(crate) struct KeyHistory {
    /// The acknowledged revision of each put, or 0 after an error: such a put may have been
    /// applied.
    pub(crate) puts: Vec<i64>,
    pub(crate) events: Vec<Event>,
    pub(crate) final_version: usize,
}

impl KeyHistory {
    /// Every acknowledged put was applied exactly once, every other put at most once, and the watch
    /// missed none.
    pub(crate) fn check(&self) -> Result<()> {
        let KeyHistory { puts, events, final_version } = self;
        let acknowledged = puts.iter().filter(|revision| **revision != 0).count();
        ensure!(
            (acknowledged..=puts.len()).contains(final_version),
            "version {final_version} after {} puts, of which {acknowledged} were acknowledged",
            puts.len()
        );
        let mut applied = vec![None; puts.len()];
        for (previous, Event { value, version, revision }) in events.iter().enumerate() {
            ensure!(
                *version == previous + 1,
                "the watch reported version {version} after version {previous}"
            );
            let Some(put) = value.parse::<usize>().ok().filter(|put| *put < puts.len()) else {
                bail!("the watch reported a value at revision {revision} that nobody wrote");
            };
            if let Some(earlier) = applied[put].replace(*revision) {
                bail!("put {put} was applied twice, at revisions {earlier} and {revision}");
            }
        }
        ensure!(
            events.len() >= *final_version,
            "the watch reported {} of {final_version} versions",
            events.len()
        );
        for (put, &revision) in puts.iter().enumerate() {
            ensure!(
                revision == 0 || applied[put] == Some(revision),
                "put {put} was acknowledged at revision {revision}, but not applied there"
            );
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Three puts, of which the second failed. An event is its put, its version and its revision.
    fn check(final_version: usize, events: &[(usize, usize, i64)]) -> Result<()> {
        let event = |&(put, version, revision): &(usize, _, _)| Event {
            value: put.to_string(),
            version,
            revision,
        };
        KeyHistory {
            puts: vec![10, 0, 12],
            events: events.iter().map(event).collect(),
            final_version,
        }
        .check()
    }

    #[test]
    fn a_failed_put_may_or_may_not_be_applied() {
        check(2, &[(0, 1, 10), (2, 2, 12)]).unwrap();
        check(3, &[(0, 1, 10), (1, 2, 11), (2, 3, 12)]).unwrap();
    }

    #[test]
    fn lost_repeated_and_unreported_writes_are_found() {
        for (result, expected) in [
            (check(1, &[(0, 1, 10)]), "version 1 after 3 puts"),
            (check(4, &[]), "version 4 after 3 puts"),
            (check(3, &[(0, 1, 10), (0, 2, 11), (2, 3, 12)]), "put 0 was applied twice"),
            (check(2, &[(0, 1, 10), (1, 2, 11)]), "put 2 was acknowledged at revision 12"),
            (check(3, &[(0, 1, 10), (2, 3, 12)]), "version 3 after version 1"),
            (check(2, &[(0, 1, 10)]), "1 of 2 versions"),
            (check(2, &[(7, 1, 10)]), "nobody wrote"),
        ] {
            let message = result.expect_err(expected).to_string();
            assert!(message.contains(expected), "{message}");
        }
    }
}
