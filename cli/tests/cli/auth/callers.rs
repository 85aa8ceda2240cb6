//! A member with users, and calls in their names.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::path::Path;

use prost_reflect::DynamicMessage;
use serde_json::{Value, json};
use synod_api::etcdserverpb as pb;
use synod_api::{Method, Shape};

use crate::common::grpc;
use crate::common::{Client, Cluster, base64};

/// The passwords of all users in these tests; none of them may be found anywhere afterwards.
pub(crate) fn password_of(user: &str) -> String {
    format!("pass-{user}-phrase")
}

/// How a call ended, as far as users matter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    /// Successful, or refused for another reason.
    LetIn,
    /// "user name is empty"
    NoName,
    /// "invalid auth token"
    BadToken,
    /// "revision of auth store is old"
    OldToken,
    /// "permission denied"
    Denied,
    /// "connect to a member"
    NoProxy,
}

impl Outcome {
    fn of(message: &str) -> Outcome {
        let kinds = [
            ("user name is empty", Outcome::NoName),
            ("invalid auth token", Outcome::BadToken),
            ("revision of auth store is old", Outcome::OldToken),
            ("permission denied", Outcome::Denied),
            ("connect to a member", Outcome::NoProxy),
        ];
        kinds
            .iter()
            .find(|(text, _)| message.contains(text))
            .map_or(Outcome::LetIn, |(_, kind)| *kind)
    }
}

/// Calls any method with a request in JSON, up to its first response.
pub(crate) fn call(port: u16, token: Option<&str>, method: Method, request: &Value) -> Outcome {
    let request =
        DynamicMessage::deserialize(method.input(), request).expect("a request of this method");
    let metadata = token.map(|token| ("token".to_owned(), token.to_owned())).into_iter().collect();
    // A watch is refused in a response, not in the call's status.
    let mut cancel_reason = String::new();
    let outcome =
        grpc::with_client(port, metadata, async |client| match (method, method.shape()) {
            (_, Shape::Unary) => client.call::<()>(method, &request).await,
            (Method::Watch, _) => {
                let keep_reason = |response: pb::WatchResponse| {
                    cancel_reason = response.cancel_reason;
                    ControlFlow::Break(())
                };
                client.stream(method, &request, keep_reason).await
            }
            _ => client.stream(method, &request, |()| ControlFlow::Break(())).await,
        });
    let (code, message) = grpc::status(outcome);
    Outcome::of(if code == 0 { &cancel_reason } else { &message })
}

/// A member with the users `root`, `with`, who may do everything below `a/`, and `without`, who may
/// do nothing.
pub(crate) struct Guarded {
    pub(crate) cluster: Cluster,
    pub(crate) port: u16,
}

impl Guarded {
    pub(crate) fn start(extra: &[&str]) -> Guarded {
        let flags: Vec<&str> =
            ["--bcrypt-cost=4", "--log-level=debug"].iter().chain(extra).copied().collect();
        let cluster = Cluster::start(1, &flags);
        let port = cluster.members[0].client;
        let guarded = Guarded { cluster, port };
        for user in ["root", "with", "without"] {
            guarded.change(
                "/v3/auth/user/add",
                json!({ "name": user, "password": password_of(user) }),
            );
        }
        guarded.change("/v3/auth/user/grant", json!({ "user": "root", "role": "root" }));
        guarded.grant("r", "READWRITE", "a/", "a0");
        guarded.change("/v3/auth/user/grant", json!({ "user": "with", "role": "r" }));
        guarded.change("/v3/auth/enable", json!({}));
        guarded
    }

    /// Grants a permission to a role, which is created where needed.
    pub(crate) fn grant(&self, role: &str, kind: &str, key: &str, end: &str) {
        // It may be there already.
        let _ = self.member().call("/v3/auth/role/add", &json!({ "name": role }));
        let perm = json!({ "permType": kind, "key": base64(key), "range_end": base64(end) });
        self.change("/v3/auth/role/grant", json!({ "name": role, "perm": perm }));
    }

    fn member(&self) -> Client {
        self.cluster.members[0].client()
    }

    /// A change before authentication is enabled.
    pub(crate) fn change(&self, path: &str, request: Value) {
        self.member().call(path, &request).unwrap_or_else(|error| panic!("{path}: {error:?}"));
    }

    /// The same afterwards, by root.
    pub(crate) fn change_as_root(&self, path: &str, request: Value) {
        let mut client = self.member().with_header("Authorization", &self.token("root"));
        client.call(path, &request).unwrap_or_else(|error| panic!("{path}: {error:?}"));
    }

    /// A new token.
    pub(crate) fn token(&self, user: &str) -> String {
        let request = json!({ "name": user, "password": password_of(user) });
        let answer =
            self.member().call("/v3/auth/authenticate", &request).expect("the right password");
        answer["token"].as_str().expect("a token").to_owned()
    }
}

/// All secrets are longer.
const SECRET_BYTES_MIN: usize = 12;

/// Asserts that none of the secrets is in the data, the log or the pages of any member.
pub(crate) fn assert_secret(cluster: &Cluster, secrets: &[String]) {
    let beginnings: BTreeMap<&[u8], &String> =
        secrets.iter().map(|secret| (&secret.as_bytes()[..SECRET_BYTES_MIN], secret)).collect();
    let mut places = Vec::new();
    files(cluster.directory(), &mut places);
    for member in &cluster.members {
        for page in ["/metrics", "/debug/vars"] {
            places
                .push((page.to_owned(), member.client().page(page).expect("a page").into_bytes()));
        }
    }
    assert!(
        places.iter().any(|(name, bytes)| name.contains("m0") && !bytes.is_empty()),
        "there is data"
    );
    for (place, bytes) in &places {
        // The log's files end with zeros.
        for text in bytes.split(|byte| *byte == 0).filter(|text| text.len() >= SECRET_BYTES_MIN) {
            for window in text.windows(SECRET_BYTES_MIN) {
                let found = beginnings
                    .get(window)
                    .filter(|secret| text.windows(secret.len()).any(|it| it == secret.as_bytes()));
                assert!(found.is_none(), "{place} contains {found:?}");
            }
        }
    }
}

fn files(folder: &Path, out: &mut Vec<(String, Vec<u8>)>) {
    for entry in std::fs::read_dir(folder).expect("a folder").flatten() {
        let path = entry.path();
        if path.is_dir() {
            files(&path, out);
        } else if path.extension().is_none_or(|extension| extension != "secret") {
            // A file may be removed meanwhile.
            out.push((path.display().to_string(), std::fs::read(&path).unwrap_or_default()));
        }
    }
}
