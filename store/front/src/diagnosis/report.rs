//! What a member reports about itself. Members and commands of different releases exchange these
//! types as JSON, so every field has a default. IDs are in hexadecimal.

use serde::{Deserialize, Serialize};

/// A member of the cluster, and what it has answered.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Observation {
    /// The member's ID.
    pub id: String,
    /// The member's name, or its ID if it has not published a name.
    pub name: String,
    /// The URLs for its clients.
    pub client_urls: Vec<String>,
    /// Whether it is a learner, which has no vote.
    pub is_learner: bool,
    /// Its answer.
    pub answer: Answer,
}

impl Observation {
    /// Describes the member with this ID. `name` may be empty.
    #[must_use]
    pub fn new(
        id: u64,
        name: &str,
        client_urls: Vec<String>,
        is_learner: bool,
        answer: Answer,
    ) -> Observation {
        let id = format!("{id:x}");
        let name = if name.is_empty() { id.clone() } else { name.to_owned() };
        Observation { id, name, client_urls, is_learner, answer }
    }

    /// The member's report, if it has given one.
    #[must_use]
    pub fn report(&self) -> Option<&MemberReport> {
        match &self.answer {
            Answer::Report(report) => Some(report),
            Answer::Silent(_) | Answer::Connected => None,
        }
    }

    /// Whether the member serves linearizable reads, as far as is known.
    #[must_use]
    pub fn serves(&self) -> bool {
        match &self.answer {
            Answer::Report(report) => report.has_leader && !report.is_behind,
            Answer::Silent(_) => false,
            Answer::Connected => true,
        }
    }
}

/// The outcome of asking a member for its report.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Answer {
    /// The member has answered.
    Report(Box<MemberReport>),
    /// The member has not answered, for this reason.
    Silent(String),
    /// The member takes part in the cluster, but gives no report: it runs an older release, or a
    /// certificate is refused on new connections.
    Connected,
}

/// The state of one member.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct MemberReport {
    /// Whether it knows a leader; under a protocol without a leader, a quorum.
    pub has_leader: bool,
    /// Whether it is the leader.
    pub is_leader: bool,
    /// Whether it has a leader, but could not complete a linearizable read in time.
    pub is_behind: bool,
    /// Its term.
    pub term: u64,
    /// Its applied index.
    pub applied: u64,
    /// The revision of its store.
    pub revision: i64,
    /// The bytes that count against the quota.
    pub size: u64,
    /// The size that raises the NOSPACE alarm; 0 if there is none.
    pub quota: u64,
    /// The cluster's active alarms.
    pub alarms: Vec<AlarmReport>,
    /// Whether its writes wait or are refused for lack of disk space.
    pub is_disk_full: bool,
    /// Whether its disk has stopped completing writes.
    pub is_disk_stalled: bool,
    /// One line about the continuous backup; empty without one.
    pub backup: String,
    /// One line about the witness; empty without one.
    pub witness: String,
    /// Its files of certificates.
    pub certificates: Vec<CertificateExpiry>,
    /// The certificates that were refused when it last connected to its peers.
    pub refusals: Vec<CertificateRefusal>,
    /// How far its clock is ahead of most of its peers' clocks; negative if it is behind. `None` if
    /// the clocks agree.
    pub clock_offset_millis: Option<i64>,
}

/// An active alarm.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct AlarmReport {
    /// The ID of the member that it names.
    pub member: String,
    /// `NOSPACE` or `CORRUPT`.
    pub kind: String,
}

/// When the first certificate in a file expires.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct CertificateExpiry {
    /// The file's path.
    pub file: String,
    /// The remaining time by the member's clock; negative after the expiry.
    pub seconds_left: i64,
}

/// A TLS handshake between two members in which a certificate was refused.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct CertificateRefusal {
    /// The name of the member whose certificate was refused.
    pub owner: String,
    /// The name of the member that has refused it.
    pub refused_by: String,
    /// The error of the handshake.
    pub reason: String,
}
