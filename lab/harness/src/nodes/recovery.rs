//! Tracks whether reads, writes and nodes work again after the last fault. A cluster that stays
//! down violates no consistency level, and would otherwise pass.
//!
//! Each request counts for several *parts* of the service: its node, its type, and reads or writes
//! as a whole. After the load, [`super::phases`] sends requests until all parts work again, or until
//! `--recovery-time` is over. A part that has only failed since the load makes the verdict unknown.
//!
//! A request counts at the time when it was sent, because one that was sent during a fault may fail
//! long after it. The comparisons rely on `None`, for "never", being less than any time.

use std::collections::BTreeMap;
use std::time::Duration;

use super::history::Completion;
use crate::workloads::Request;

/// The shortest time between two rounds of requests while the cluster recovers.
pub(super) const ROUND_INTERVAL: Duration = Duration::from_millis(100);

/// A part of the service.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Part {
    Writes,
    Reads,
    /// The requests with this `type`.
    Type(&'static str),
    /// The requests to this node.
    Node(usize),
}

/// When the last successful request and the last unsuccessful one were sent.
#[derive(Default)]
struct Record {
    success: Option<Duration>,
    failure: Option<Duration>,
    /// The error of the failure that was recorded last.
    error: String,
}

/// What has not recovered, in sentences.
#[derive(Default)]
pub(super) struct Findings {
    /// The reason for an unknown verdict, if there is one.
    pub(super) objection: Option<String>,
    pub(super) warnings: Vec<String>,
}

impl Findings {
    /// Adds a reason for an unknown verdict. Any after the first becomes a warning.
    fn add_objection(&mut self, sentence: String) {
        if self.objection.is_none() {
            self.objection = Some(sentence);
        } else {
            self.warnings.push(sentence);
        }
    }
}

/// What the requests of a run have shown about each part of the service.
#[derive(Default)]
pub(super) struct Recovery {
    /// The run waits only for the parts that have a record here.
    records: BTreeMap<Part, Record>,
    /// When the write that succeeded first was sent. It shows whether the faults had data to harm.
    first_write: Option<Duration>,
    /// When the last fault ended. It is zero if none has since the load began.
    pub(super) faults_ended: Duration,
    /// From when the parts must work: the end of the load, or before that the end of a
    /// [quiet period](super::progress).
    pub(super) judged_from: Duration,
}

impl Recovery {
    /// Makes the run wait for a successful read and a successful write, even if the load sends
    /// none.
    pub(super) fn expect_reads_and_writes(&mut self) {
        self.records.insert(Part::Writes, Record::default());
        self.records.insert(Part::Reads, Record::default());
    }

    /// Notes how a request to a node has ended.
    pub(super) fn record(
        &mut self,
        node: usize,
        request: &Request,
        completion: &Completion,
        sent: Duration,
    ) {
        // Only `Ok` shows that data was stored. A `Mismatch` is a compare-and-set that has found
        // another value, and has stored nothing.
        if request.is_update && matches!(completion, Completion::Ok(_)) {
            self.first_write.get_or_insert(sent);
        }
        self.record_part(Part::Node(node), completion, sent);
        self.record_part(Part::Type(request.kind), completion, sent);
        if request.is_query {
            self.record_part(Part::Reads, completion, sent);
        }
        // A mismatch shows that the node answers, so it is a success for the parts above. It does
        // not show whether the node can write, so it is neither a success nor a failure of writes.
        let is_mismatch = matches!(completion, Completion::Mismatch { .. });
        if request.is_update && !is_mismatch {
            self.record_part(Part::Writes, completion, sent);
        }
    }

    fn record_part(&mut self, part: Part, completion: &Completion, sent: Duration) {
        // Requests complete in another order than they were sent, so the later time is kept.
        let record = self.records.entry(part).or_default();
        match completion {
            Completion::Ok(_) | Completion::Mismatch { .. } => {
                record.success = record.success.max(Some(sent))
            }
            Completion::Failed(error) | Completion::Unknown(error) => {
                record.failure = record.failure.max(Some(sent));
                record.error.clone_from(error);
            }
        }
    }

    /// Whether a part works again.
    ///
    /// One success since `judged_from` is enough, even if other requests fail: a working program may
    /// refuse single requests, such as a transaction with a conflict. An older success, after the
    /// last fault, counts only if no later request has failed, because the part may have broken
    /// since.
    fn works(&self, record: &Record) -> bool {
        let has_succeeded_lately = record.success >= Some(self.judged_from);
        let has_succeeded_after_faults = record.success >= Some(self.faults_ended);
        has_succeeded_lately || (has_succeeded_after_faults && record.success > record.failure)
    }

    /// Whether a node works. One that has got no request is assumed to.
    pub(super) fn serves(&self, node: usize) -> bool {
        self.records.get(&Part::Node(node)).is_none_or(|record| self.works(record))
    }

    /// Whether every node is expected to work. In some correct programs only the leader serves, and
    /// the followers refuse all requests. Two working nodes show that this program is different.
    fn all_nodes_should_serve(&self) -> bool {
        let serving_nodes = self
            .records
            .iter()
            .filter(|(part, record)| matches!(part, Part::Node(_)) && self.works(record));
        serving_nodes.count() > 1
    }

    /// Whether some part has yet to show that it works.
    pub(super) fn needs_more_requests(&self) -> bool {
        self.records.iter().any(|(part, record)| !self.works(record) && self.awaits(part, record))
    }

    /// Whether a part that the verdict depends on has yet to show that it works. A former leader
    /// may refuse all requests, so one failing node beside a single working one does not count.
    pub(super) fn may_be_stalled(&self) -> bool {
        self.records.iter().any(|(part, record)| {
            !self.works(record) && self.awaits(part, record) && self.is_required(part)
        })
    }

    /// A node is not required if it may be a follower that refuses all requests.
    fn is_required(&self, part: &Part) -> bool {
        !matches!(part, Part::Node(_)) || self.all_nodes_should_serve()
    }

    /// Whether the run should wait for a part that does not work yet.
    fn awaits(&self, part: &Part, record: &Record) -> bool {
        match part {
            // A node that has never served may be a follower that refuses all requests.
            Part::Node(_) => record.success.is_some() || self.all_nodes_should_serve(),
            // Requests are drawn at random, so a rare type may not have been sent since the faults.
            // The run waits for a type only if its latest request has failed.
            Part::Type(_) => record.failure > record.success,
            Part::Reads | Part::Writes => true,
        }
    }

    /// The parts that have only failed since `judged_from`. A part that has got no request since
    /// then is left out, because nothing shows that it is broken.
    fn failing(&self) -> impl Iterator<Item = (&Part, &Record)> {
        self.records
            .iter()
            .filter(|(_, record)| !self.works(record) && record.failure >= Some(self.judged_from))
    }

    /// Whether some part has only failed since `judged_from`.
    pub(super) fn has_failures(&self) -> bool {
        self.failing().next().is_some()
    }

    /// Names the parts that still fail. `names` are those of the nodes.
    pub(super) fn failing_parts(&self, names: &[String]) -> Findings {
        let mut findings = Findings::default();
        for (part, record) in self.failing() {
            let sentence = describe_failing(part, record, names);
            if self.is_required(part) {
                findings.add_objection(sentence);
            } else {
                findings.warnings.push(sentence);
            }
        }
        findings
    }

    /// Judges the recovery after the load, once its time is over.
    pub(super) fn findings(&self, names: &[String]) -> Findings {
        let mut findings = self.failing_parts(names);
        // Faults cannot lose data that is written only after them. If no write has succeeded at
        // all, `first_write` is `None` and this check is skipped: the verdict objects to any type
        // of request that has never succeeded.
        let had_faults = !self.faults_ended.is_zero();
        if had_faults && self.first_write > Some(self.faults_ended) {
            let sentence = "no write succeeded before the last fault ended, so the faults had no data to harm; raise --time-limit and --nemesis-interval";
            // A load that has written only after its faults has still tested the program without
            // faults, and may pass with a warning. A load without any successful write has tested
            // nothing.
            let load_wrote_nothing = self.first_write > Some(self.judged_from);
            if load_wrote_nothing {
                findings.add_objection(sentence.to_owned());
            } else {
                findings.warnings.push(sentence.to_owned());
            }
        }
        findings
    }
}

/// The sentence about a part that does not work. It names the part's last success, if it had one.
fn describe_failing(part: &Part, record: &Record, names: &[String]) -> String {
    let what = match part {
        Part::Writes => "write".to_owned(),
        Part::Reads => "read".to_owned(),
        Part::Type(kind) => format!("{kind} request"),
        Part::Node(node) => format!("request to {}", names[*node]),
    };
    let since = match record.success {
        Some(time) => format!(" after {:.2} s", time.as_secs_f64()),
        None => String::new(),
    };
    format!(
        "no {what} succeeded{since}, not even without faults (--recovery-time); the last one got {}",
        record.error
    )
}
