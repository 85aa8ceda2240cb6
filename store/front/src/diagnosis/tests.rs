//! Each rule, on three members of which one has a fault.

use super::*;

/// Three healthy members, of which m1 is the leader, after `change` was applied to m2's report.
fn cluster(change: impl FnOnce(&mut MemberReport)) -> Vec<Observation> {
    let healthy =
        MemberReport { has_leader: true, size: 90, quota: 100, ..MemberReport::default() };
    let mut reports =
        [MemberReport { is_leader: true, ..healthy.clone() }, healthy.clone(), healthy];
    change(&mut reports[1]);
    let member = |(id, report)| {
        Observation::new(id, &format!("m{id}"), Vec::new(), false, Answer::Report(Box::new(report)))
    };
    (1..).zip(reports).map(member).collect()
}

fn headline_with(change: impl FnOnce(&mut MemberReport)) -> String {
    diagnose(&cluster(change)).headline
}

/// A healthy cluster has no fault, also without a quota or with a member that gives no report.
#[test]
fn healthy() {
    let mut members = cluster(|report| report.quota = 0);
    members[2].answer = Answer::Connected;
    let diagnosis = diagnose(&members);
    assert_eq!((&*diagnosis.headline, diagnosis.severity), ("All 3 members serve", Severity::Ok));
    assert_eq!(diagnose(&members[..1]).headline, "The member serves");
}

/// The headline names the member and its fault.
#[test]
fn faults_of_one_member() {
    let expiring = |seconds_left| {
        move |report: &mut MemberReport| {
            report.certificates.push(CertificateExpiry { file: "a.pem".to_owned(), seconds_left });
        }
    };
    for (headline, expected) in [
        (headline_with(|it| it.has_leader = false), "2 of 3 members serve: m2 has no leader"),
        (headline_with(|it| it.is_behind = true), "2 of 3 members serve: m2 is behind"),
        (headline_with(|it| it.size = 95), "serve, but m2 uses 95 % of its quota"),
        (headline_with(|it| it.is_disk_full = true), "serve, but the disk of m2 is full"),
        (headline_with(|it| it.backup = "standby".to_owned()), "but the backup is off at m1"),
        (
            headline_with(|it| it.clock_offset_millis = Some(-599_990)),
            "clock of m2 is 10 min behind",
        ),
        (headline_with(expiring(3 * 86_400)), "but a certificate of m2 expires in 3 days"),
        (headline_with(expiring(-30)), "but a certificate of m2 expired 30 s ago"),
        (headline_with(expiring(15 * 86_400)), "All 3 members serve"),
    ] {
        assert!(headline.ends_with(expected), "{headline}");
    }
}

/// One silent member of three is a risk, and two are an outage that does not blame the survivor.
#[test]
fn risk_and_outage() {
    let mut members = cluster(|_| {});
    members[0].answer = Answer::Silent("refused".to_owned());
    let one = diagnose(&members);
    assert_eq!(one.headline, "2 of 3 members serve: m1 does not answer");
    assert_eq!(one.severity, Severity::Risk);

    members[1] = cluster(|report| report.has_leader = false).remove(1);
    members[2].answer = Answer::Silent("refused".to_owned());
    let two = diagnose(&members);
    assert_eq!(two.headline, "0 of 3 members serve: no quorum (and 2 more faults)");
    assert_eq!(two.severity, Severity::Outage);
    let named: Vec<_> = two.faults.iter().map(|fault| fault.member.as_deref()).collect();
    assert_eq!(named, [None, Some("m1"), Some("m3")]);
}

/// An alarm that several members report is one fault, and comes before a risk.
#[test]
fn an_alarm_comes_first() {
    let alarm = AlarmReport { member: "3".to_owned(), kind: "NOSPACE".to_owned() };
    let diagnosis = diagnose(&cluster(|report| {
        report.alarms = vec![alarm.clone(), alarm];
        report.is_disk_stalled = true;
    }));
    assert_eq!(
        diagnosis.headline,
        "All 3 members answer, but writes are refused: alarm NOSPACE at m3 (and 1 more fault)"
    );
}

/// Only a clock that most peers disagree with is off.
#[test]
fn the_majority_has_the_right_time() {
    assert_eq!(clock_offset(&[]), None);
    assert_eq!(clock_offset(&[0, 600_000]), None);
    assert_eq!(clock_offset(&[900, -900]), None);
    assert_eq!(clock_offset(&[-600_000, -599_000]), Some(-599_000));
    assert_eq!(clock_offset(&[5000]), Some(5000));
}
