//! The dashboard: its page, and the two JSON documents that the page polls.
//!
//! In `dashboard/`, `page.html` has the layout and the charts, `cluster.js` the polling and the
//! cards, and `login.js` the login. The page polls these documents instead of the API, so that it
//! does not show up in the load that it displays.

use std::time::Duration;

use bytes::Bytes;
use serde_json::{Value, json};
use synod_api::Method;

use super::{Scope, render};
use crate::call::metadata::Metadata;
use crate::diagnosis::{Answer, MemberReport, Observation, diagnose};
use crate::service::Service;
use crate::service::overview::LoginState;

/// The page that shows the cluster live.
pub const DASHBOARD: &str = concat!(
    include_str!("dashboard/page.html"),
    "<script>\n\"use strict\";\n",
    include_str!("dashboard/login.js"),
    include_str!("dashboard/cluster.js"),
    "</script>\n</html>\n"
);

/// The content security policy of [`DASHBOARD`].
pub const DASHBOARD_POLICY: &str = "default-src 'none'; script-src 'unsafe-inline'; style-src 'unsafe-inline'; \
    connect-src http: https:; frame-ancestors 'none'; base-uri 'none'; form-action 'none'";

/// The time that a document waits for one of its parts. The list of quotas needs a quorum, and must
/// not delay the news that there is none.
const PART_WAIT_MAX: Duration = Duration::from_secs(2);

/// `/dashboard/cluster`: the members and their faults. `None` for a backend that is no member.
///
/// A login needs a quorum, so the members' names and states are shown without one. The causes of
/// faults may name files and buckets, and need the same login as the call Status.
///
/// A member with a slow or cut link is silent to its peers, but may answer the browser, as it would
/// answer `synod status --cluster`. The page passes such answers in `direct`, each as `ID:STATE`.
pub(super) async fn cluster(
    service: &Service,
    scope: Scope,
    metadata: &Metadata,
    direct: &[String],
) -> Option<Value> {
    let quotas = async {
        if scope.has_gateway() { part(service, Method::QuotaList, metadata).await } else { None }
    };
    let (surveyed, quotas) = tokio::join!(service.recent_survey(), quotas);
    if surveyed.is_empty() {
        return None;
    }
    let login = service.login_state(metadata).await;
    let shows_causes =
        scope != Scope::Metrics && matches!(login, LoginState::Needless | LoginState::Valid);
    let completed: Vec<Observation> =
        surveyed.iter().map(|member| with_direct_answer(member, direct)).collect();
    let members = surveyed
        .iter()
        .zip(&completed)
        .map(|(member, completed)| member_json(member, state_name(&completed.answer), scope));
    let diagnosis = diagnose(&completed);
    let faults = diagnosis.faults.iter().map(|fault| {
        let text = if shows_causes { &fault.message } else { &fault.summary };
        json!({ "text": text, "severity": fault.severity })
    });
    let backend = service.backend();
    let identity = backend.identity();
    let revision = backend.store().read().revision();
    let protocol = backend.contract().protocol;
    Some(json!({
        "cluster": format!("{:x}", identity.cluster),
        "member": format!("{:x}", identity.member.0),
        "revision": revision,
        "protocol": protocol,
        "version": env!("CARGO_PKG_VERSION"),
        "has_api": scope.has_gateway(),
        "login": login,
        "headline": diagnosis.headline,
        "severity": diagnosis.severity,
        "faults": Value::from_iter(faults),
        "members": Value::from_iter(members),
        "quotas": quotas,
    }))
}

/// Replaces the silence of a member by the state that it has reported to the browser, if any.
fn with_direct_answer(member: &Observation, direct: &[String]) -> Observation {
    let mut member = member.clone();
    let state = direct.iter().find_map(|it| it.strip_prefix(&member.id)?.strip_prefix(':'));
    if let (Answer::Silent(_), Some(state)) = (&member.answer, state) {
        member.answer = Answer::Report(Box::new(MemberReport {
            has_leader: state != "no-leader",
            is_behind: state == "behind",
            is_leader: state == "leader",
            ..MemberReport::default()
        }));
    }
    member
}

fn state_name(answer: &Answer) -> &'static str {
    match answer {
        Answer::Silent(_) => "silent",
        Answer::Connected => "connected",
        Answer::Report(report) if !report.has_leader => "no-leader",
        Answer::Report(report) if report.is_behind => "behind",
        Answer::Report(report) if report.is_leader => "leader",
        Answer::Report(_) => "serving",
    }
}

fn member_json(member: &Observation, state: &str, scope: Scope) -> Value {
    // The metrics port is often open to a whole network, which need not learn the client addresses.
    let client_urls: &[String] = if scope == Scope::Metrics { &[] } else { &member.client_urls };
    let mut object = json!({
        "id": member.id,
        "name": member.name,
        "client_urls": client_urls,
        "is_learner": member.is_learner,
        "is_silent_to_peer": matches!(member.answer, Answer::Silent(_)),
        "state": state,
    });
    if let Some(report) = member.report() {
        object["applied"] = report.applied.into();
        object["term"] = report.term.into();
    }
    object
}

/// `/dashboard/clients`: this member's busiest clients, if the login may see them.
pub(super) async fn clients(service: &Service, metadata: &Metadata) -> Value {
    let login = service.login_state(metadata).await;
    json!({ "login": login, "load": part(service, Method::Clients, metadata).await })
}

/// The gateway's response to a call without arguments; `None` if the call fails or is not permitted.
/// The call is not counted.
async fn part(service: &Service, method: Method, metadata: &Metadata) -> Option<Value> {
    let call = Box::pin(service.unary(method, metadata, Bytes::new()));
    let response = tokio::time::timeout(PART_WAIT_MAX, call).await.ok()?.ok()?;
    let mut text = Vec::new();
    render::from_protobuf(response.message(), method.output(), &mut text);
    serde_json::from_slice(&text).ok()
}
