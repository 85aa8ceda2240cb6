//! Whether reads, writes and nodes work again after the last fault. A cluster that stays down
//! violates no level.

use std::collections::BTreeMap;
use std::time::Duration;

use super::history::Completion;
use crate::workloads::Request;

/// A part of the service.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Part {
    Writes,
    Reads,
    Type(&'static str),
    Node(usize),
}

/// When the last successful request and the last unsuccessful one were sent.
#[derive(Default)]
struct Record {
    success: Option<Duration>,
    failure: Option<Duration>,
    error: String,
}

#[derive(Default)]
pub(super) struct Recovery {
    records: BTreeMap<Part, Record>,
    /// When the first successful write was sent.
    first_write: Option<Duration>,
    pub(super) faults_ended: Duration,
    pub(super) load_ended: Duration,
}

impl Recovery {
    pub(super) fn expect_reads_and_writes(&mut self) {
        self.records.extend([Part::Writes, Part::Reads].map(|part| (part, Record::default())));
    }

    pub(super) fn record(
        &mut self,
        node: usize,
        request: &Request,
        completion: &Completion,
        sent: Duration,
    ) {
        if request.is_update && matches!(completion, Completion::Ok(_)) {
            self.first_write.get_or_insert(sent);
        }
        let is_refused = matches!(completion, Completion::Mismatch(..));
        let parts = [
            Some(Part::Node(node)),
            Some(Part::Type(request.kind)),
            request.is_query.then_some(Part::Reads),
            (request.is_update && !is_refused).then_some(Part::Writes),
        ];
        for part in parts.into_iter().flatten() {
            let record = self.records.entry(part).or_default();
            match completion {
                Completion::Ok(_) | Completion::Mismatch(..) => {
                    record.success = record.success.max(Some(sent))
                }
                Completion::Failed(error) | Completion::Unknown(error) => {
                    record.failure = record.failure.max(Some(sent));
                    record.error.clone_from(error);
                }
            }
        }
    }

    fn works(&self, record: &Record) -> bool {
        record.success >= Some(self.load_ended)
            || (record.success >= Some(self.faults_ended) && record.success > record.failure)
    }

    pub(super) fn serves(&self, node: usize) -> bool {
        self.records.get(&Part::Node(node)).is_none_or(|record| self.works(record))
    }

    /// In some programs only the leader serves. If two nodes do, all should.
    fn all_nodes_should_serve(&self) -> bool {
        self.records
            .iter()
            .filter(|(part, record)| matches!(part, Part::Node(_)) && self.works(record))
            .count()
            > 1
    }

    /// Whether more requests are needed to show that all works.
    pub(super) fn is_open(&self) -> bool {
        self.records.iter().any(|(part, record)| match part {
            _ if self.works(record) => false,
            Part::Node(_) => record.success.is_some() || self.all_nodes_should_serve(),
            Part::Type(_) => record.failure > record.success,
            Part::Reads | Part::Writes => true,
        })
    }

    /// The parts that have only failed since the load ended.
    fn failing(&self) -> impl Iterator<Item = (&Part, &Record)> {
        self.records
            .iter()
            .filter(|(_, record)| !self.works(record) && record.failure >= Some(self.load_ended))
    }

    pub(super) fn has_failures(&self) -> bool {
        self.failing().next().is_some()
    }

    /// What has not recovered: the reason for an unknown verdict, and warnings.
    pub(super) fn findings(&self, names: &[String]) -> (Option<String>, Vec<String>) {
        let (mut objection, mut warnings) = (None, Vec::new());
        for (part, record) in self.failing() {
            let what = match part {
                Part::Writes => "write".to_owned(),
                Part::Reads => "read".to_owned(),
                Part::Type(kind) => format!("{kind} request"),
                Part::Node(node) => format!("request to {}", names[*node]),
            };
            let since = record
                .success
                .map_or(String::new(), |at| format!(" after {:.2} s", at.as_secs_f64()));
            let sentence = format!(
                "no {what} succeeded{since}, not even without faults (--recovery-time); the last one got {}",
                record.error
            );
            let is_required = !matches!(part, Part::Node(_)) || self.all_nodes_should_serve();
            if is_required && objection.is_none() {
                objection = Some(sentence);
            } else {
                warnings.push(sentence);
            }
        }
        if !self.faults_ended.is_zero() && self.first_write > Some(self.faults_ended) {
            let sentence = "no write succeeded before the last fault ended, so the faults had no data to harm; raise --time-limit and --nemesis-interval";
            if self.first_write > Some(self.load_ended) && objection.is_none() {
                objection = Some(sentence.to_owned());
            } else {
                warnings.push(sentence.to_owned());
            }
        }
        (objection, warnings)
    }
}
