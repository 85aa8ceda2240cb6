//! What is wrong with a cluster, for `synod status --cluster`: turns the members' answers into the
//! input of [`synod_front::diagnosis`], and prints its result.

use synod_api::etcdserverpb as pb;
use synod_front::diagnosis::{AlarmReport, Diagnosis, MemberReport, Severity};
use synod_front::service::StatusExtension;

use super::print::{self, Colour};

/// A member's report. etcd and older releases send none, so theirs is derived from their status.
pub(super) fn report_of(status: &pb::StatusResponse, extension: &StatusExtension) -> MemberReport {
    if let Ok(report) = serde_json::from_str(&extension.report) {
        return report;
    }
    let header = status.header.unwrap_or_default();
    MemberReport {
        has_leader: !status.errors.iter().any(|error| error.contains("no leader")),
        is_leader: status.leader == header.member_id,
        term: status.raft_term,
        applied: status.raft_applied_index,
        revision: header.revision,
        size: status.db_size.try_into().unwrap_or(0),
        quota: status.db_size_quota.try_into().unwrap_or(0),
        alarms: status.errors.iter().filter_map(|error| alarm_in(error)).collect(),
        backup: extension.backup.clone(),
        witness: extension.witness.clone(),
        ..MemberReport::default()
    }
}

/// Parses an error such as `memberID:12 alarm:NOSPACE`. It is in protobuf's text format, whose
/// spacing varies, and which omits an ID of 0.
fn alarm_in(error: &str) -> Option<AlarmReport> {
    let field = |name| error.split_whitespace().find_map(|word| word.strip_prefix(name));
    let member = field("memberID:").and_then(|id| id.parse().ok()).unwrap_or(0);
    Some(AlarmReport { member: print::hex(member), kind: field("alarm:")?.to_owned() })
}

/// Prints the headline, and a line for each fault.
pub(super) fn print(diagnosis: &Diagnosis) {
    let colour = if diagnosis.severity == Severity::Ok { Colour::Green } else { Colour::Red };
    print::inked(colour, diagnosis.headline.as_bytes());
    for fault in &diagnosis.faults {
        print::plain(format!("- {}", fault.message).as_bytes());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The errors in etcd's status become alarms and a missing leader.
    #[test]
    fn a_report_from_etcds_status() {
        let errors = ["etcdserver: no leader", "memberID:255  alarm:NOSPACE ", "alarm:CORRUPT"];
        let status =
            pb::StatusResponse { errors: errors.map(str::to_owned).into(), ..Default::default() };
        let report = report_of(&status, &StatusExtension::default());
        let alarms: Vec<_> =
            report.alarms.iter().map(|alarm| (&*alarm.member, &*alarm.kind)).collect();
        assert_eq!(alarms, [("ff", "NOSPACE"), ("0", "CORRUPT")]);
        assert!(!report.has_leader);
    }
}
