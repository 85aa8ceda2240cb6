//! The rules for what is wrong with a cluster: from the members' reports to faults and a headline.
//!
//! `synod status --cluster`, the dashboard and the members' logs all use these rules. They read no
//! clock and make no call. The thresholds are those of `packages/monitoring/alerts.yaml`.

mod report;
#[cfg(test)]
mod tests;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

pub use self::report::{
    AlarmReport, Answer, CertificateExpiry, CertificateRefusal, MemberReport, Observation,
};

/// The alarm with which `synod migrate` stops writes carries this number in place of a member ID:
/// "synod" in ASCII.
pub const MIGRATION_MEMBER_ID: u64 = 0x73_796e_6f64;

/// A store that uses more of its quota is a fault.
const QUOTA_PERCENT_MAX: u64 = 90;
/// A certificate that expires sooner is a fault.
const CERTIFICATE_SECONDS_MIN: i64 = 14 * 86_400;
/// Two clocks that differ by more disagree, as in etcd.
const CLOCK_OFFSET_MILLIS_MAX: i64 = 1000;

/// How bad a fault is, in ascending order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Severity {
    /// There is no fault.
    Ok,
    /// The cluster serves, but needs attention.
    Risk,
    /// The cluster refuses writes.
    Outage,
}

/// The kinds of faults. Among faults of one severity, an earlier kind is reported first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum FaultKind {
    /// No member serves.
    NoQuorum,
    /// A member does not answer.
    Silent,
    /// A member's disk is full or has stalled.
    Disk,
    /// A member has no leader, while others serve.
    NoLeader,
    /// A member cannot keep up with its leader.
    Behind,
    /// An alarm is active.
    Alarm,
    /// A store has nearly reached its quota.
    Quota,
    /// The continuous backup fails or lags.
    Backup,
    /// Members refuse a member's certificate on new connections.
    CertificateRefused,
    /// A certificate expires soon, or has expired.
    CertificateExpiry,
    /// A member's clock differs from the others'.
    Clock,
}

/// One thing that is wrong.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fault {
    /// Its kind.
    pub kind: FaultKind,
    /// How bad it is.
    pub severity: Severity,
    /// The name of the member that has the fault; `None` for a fault of the whole cluster.
    pub member: Option<String>,
    /// A few words for the headline.
    pub summary: String,
    /// The summary, followed by the cause or by what to do.
    pub message: String,
}

impl Fault {
    fn new(kind: FaultKind, member: Option<&str>, summary: String, detail: &str) -> Fault {
        let is_outage = matches!(kind, FaultKind::NoQuorum | FaultKind::Alarm);
        Fault {
            kind,
            severity: if is_outage { Severity::Outage } else { Severity::Risk },
            member: member.map(str::to_owned),
            message: format!("{summary}: {detail}"),
            summary,
        }
    }
}

/// The state of a cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Diagnosis {
    /// How many members serve, and the worst fault.
    pub headline: String,
    /// The severity of the worst fault.
    pub severity: Severity,
    /// The number of members that serve linearizable reads.
    pub serving: usize,
    /// The number of members, with learners.
    pub members: usize,
    /// All faults, the worst first.
    pub faults: Vec<Fault>,
}

/// Finds the faults of a cluster. `members` must have an entry for each of its members.
#[must_use]
pub fn diagnose(members: &[Observation]) -> Diagnosis {
    let serving = members.iter().filter(|member| member.serves()).count();
    let mut faults = Vec::new();
    if serving == 0 {
        let advice =
            "check that a majority of the voters runs, and that they reach each other's peer ports";
        faults.push(Fault::new(FaultKind::NoQuorum, None, "no quorum".to_owned(), advice));
    }
    for member in members {
        // Without a quorum every member lacks a leader, which is no fault of its own.
        let is_news = |fault: &Fault| serving > 0 || fault.kind == FaultKind::Silent;
        faults.extend(availability(member).filter(is_news));
        if let Some(report) = member.report() {
            faults.extend(resources(&member.name, report));
            faults.extend(expiring_certificates(&member.name, report));
            faults.extend(wrong_clock(&member.name, report));
        }
    }
    faults.extend(alarms(members));
    faults.extend(backup(members));
    faults.extend(refused_certificates(members));
    faults.sort_by_key(|fault| (Reverse(fault.severity), fault.kind));
    Diagnosis {
        headline: headline(serving, members.len(), &faults),
        severity: faults.first().map_or(Severity::Ok, |worst| worst.severity),
        serving,
        members: members.len(),
        faults,
    }
}

/// How far a member's clock is ahead of the others', if more than half of its peers disagree with
/// it. `offsets` has that figure for each peer that has answered, in milliseconds. So of three
/// members only the one with the wrong clock is named, and of two members both are.
#[must_use]
pub fn clock_offset(offsets: &[i64]) -> Option<i64> {
    let mut large = offsets.to_vec();
    large.retain(|offset| offset.saturating_abs() > CLOCK_OFFSET_MILLIS_MAX);
    if 2 * large.len() <= offsets.len() {
        return None;
    }
    large.into_iter().min_by_key(|offset| offset.unsigned_abs())
}

fn headline(serving: usize, members: usize, faults: &[Fault]) -> String {
    let all = |verb: &str| match members {
        1 => format!("The member {verb}s"),
        _ => format!("All {members} members {verb}"),
    };
    let Some((worst, others)) = faults.split_first() else { return all("serve") };
    let summary = &worst.summary;
    let headline = match (serving == members, worst.kind == FaultKind::Alarm) {
        (true, true) => format!("{}, but writes are refused: {summary}", all("answer")),
        (true, false) => format!("{}, but {summary}", all("serve")),
        (false, true) => {
            format!("{serving} of {members} members answer, and writes are refused: {summary}")
        }
        (false, false) => format!("{serving} of {members} members serve: {summary}"),
    };
    match others.len() {
        0 => headline,
        1 => format!("{headline} (and 1 more fault)"),
        more => format!("{headline} (and {more} more faults)"),
    }
}

/// Why a member does not serve.
fn availability(member: &Observation) -> Option<Fault> {
    let (kind, predicate, detail) = match &member.answer {
        Answer::Silent(why) => (FaultKind::Silent, "does not answer", why.as_str()),
        Answer::Report(report) if !report.has_leader => {
            (FaultKind::NoLeader, "has no leader", "check the network between it and its peers")
        }
        Answer::Report(report) if report.is_behind => (
            FaultKind::Behind,
            "is behind",
            "it cannot complete a linearizable read in time; check its disk, its CPU and its network",
        ),
        Answer::Report(_) | Answer::Connected => return None,
    };
    Some(Fault::new(kind, Some(&member.name), format!("{} {predicate}", member.name), detail))
}

/// The faults of a member's disk and quota.
fn resources(name: &str, report: &MemberReport) -> Vec<Fault> {
    let mut faults = Vec::new();
    let mut add =
        |kind, summary, advice| faults.push(Fault::new(kind, Some(name), summary, advice));
    if report.is_disk_full {
        let advice = "enlarge the volume, or delete keys and compact";
        add(FaultKind::Disk, format!("the disk of {name} is full"), advice);
    } else if report.is_disk_stalled {
        add(FaultKind::Disk, format!("the disk of {name} has stalled"), "it completes no write");
    }
    let percent = report.size.saturating_mul(100).checked_div(report.quota).unwrap_or(0);
    if percent > QUOTA_PERCENT_MAX {
        let advice = "compact the history, or raise --quota-backend-bytes";
        add(FaultKind::Quota, format!("{name} uses {percent} % of its quota"), advice);
    }
    faults
}

fn expiring_certificates(name: &str, report: &MemberReport) -> Vec<Fault> {
    let fault = |certificate: &CertificateExpiry| {
        let time = approximately(certificate.seconds_left.unsigned_abs());
        let summary = if certificate.seconds_left < 0 {
            format!("a certificate of {name} expired {time} ago")
        } else {
            format!("a certificate of {name} expires in {time}")
        };
        let advice = format!("renew it in {}", certificate.file);
        Fault::new(FaultKind::CertificateExpiry, Some(name), summary, &advice)
    };
    let expires =
        |certificate: &&CertificateExpiry| certificate.seconds_left < CERTIFICATE_SECONDS_MIN;
    report.certificates.iter().filter(expires).map(fault).collect()
}

fn wrong_clock(name: &str, report: &MemberReport) -> Option<Fault> {
    let millis = report.clock_offset_millis?;
    let time = approximately(millis.unsigned_abs() / 1000);
    let direction = if millis < 0 { "behind" } else { "ahead" };
    let summary = format!("the clock of {name} is {time} {direction}");
    let advice = "tokens, certificates and the times in the backup depend on it; check NTP";
    Some(Fault::new(FaultKind::Clock, Some(name), summary, advice))
}

/// One fault for each alarm. Alarms are replicated, so every member reports all of them.
fn alarms(members: &[Observation]) -> Vec<Fault> {
    let reported = members.iter().filter_map(Observation::report).flat_map(|report| &report.alarms);
    let distinct: BTreeSet<_> = reported.map(|alarm| (&alarm.kind, &alarm.member)).collect();
    let fault = |(kind, id): (&String, &String)| {
        if *id == format!("{MIGRATION_MEMBER_ID:x}") {
            let advice = "no data is damaged; `synod alarm disarm` cancels the migration";
            return Fault::new(
                FaultKind::Alarm,
                None,
                "alarm of `synod migrate`".to_owned(),
                advice,
            );
        }
        let name = members.iter().find(|member| member.id == *id).map(|member| &*member.name);
        let at = name.map(|name| format!(" at {name}")).unwrap_or_default();
        let advice = match kind.as_str() {
            "NOSPACE" => {
                "the quota is used up; compact the history or raise --quota-backend-bytes, then run `synod alarm disarm`"
            }
            _ => "the members' data differs; compare them with `synod hashkv --cluster`",
        };
        Fault::new(FaultKind::Alarm, name, format!("alarm {kind}{at}"), advice)
    };
    distinct.into_iter().map(fault).collect()
}

/// The faults of the continuous backup, which only the leader uploads.
fn backup(members: &[Observation]) -> Vec<Fault> {
    let reports = || members.iter().filter_map(|member| Some((&member.name, member.report()?)));
    let is_configured = reports().any(|(_, report)| !report.backup.is_empty());
    let fault = |(name, report): (&String, &MemberReport)| {
        let (predicate, detail) = match report.backup.as_str() {
            line if line.starts_with("FAILING") => ("is failing", line),
            line if line.starts_with("SLOW") => ("is behind", line),
            "" if report.is_leader && is_configured => ("is off", "the leader has no --backup-url"),
            _ => return None,
        };
        let summary = format!("the backup {predicate} at {name}");
        Some(Fault::new(FaultKind::Backup, Some(name), summary, detail))
    };
    reports().filter_map(fault).collect()
}

/// One fault for each member whose certificate is refused. Both sides of a handshake may report it.
fn refused_certificates(members: &[Observation]) -> Vec<Fault> {
    let mut by_owner: BTreeMap<&str, Vec<&CertificateRefusal>> = BTreeMap::new();
    for refusal in
        members.iter().filter_map(Observation::report).flat_map(|report| &report.refusals)
    {
        by_owner.entry(&refusal.owner).or_default().push(refusal);
    }
    let fault = |(owner, refusals): (&str, Vec<&CertificateRefusal>)| {
        let refusers: BTreeSet<&str> =
            refusals.iter().map(|refusal| &*refusal.refused_by).collect();
        let refusers = Vec::from_iter(refusers).join(", ");
        let summary = format!("the peer certificate of {owner} is refused by {refusers}");
        // The refusing side knows the cause. The other side sees only a short alert.
        let reasons = refusals.iter().map(|refusal| &*refusal.reason);
        let reason = reasons.max_by_key(|reason| reason.len()).unwrap_or_default();
        let detail =
            format!("{reason}. Open connections still work, so fix this before any restart");
        Fault::new(FaultKind::CertificateRefused, Some(owner), summary, &detail)
    };
    by_owner.into_iter().map(fault).collect()
}

/// Formats a duration in the largest unit of which it has at least two.
fn approximately(seconds: u64) -> String {
    for (unit, length) in [("days", 86_400), ("h", 3600), ("min", 60)] {
        if seconds >= 2 * length {
            return format!("{} {unit}", seconds.saturating_add(length / 2) / length);
        }
    }
    format!("{seconds} s")
}
