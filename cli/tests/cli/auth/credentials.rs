//! Passwords and tokens after a change of users or roles.

use serde_json::json;
use synod_api::Method;

use super::callers::{Guarded, Outcome, call, password_of};
use crate::common::base64;

/// After a password was changed to nothing, neither the old nor the empty one logs in, also after a
/// restart.
#[test]
fn a_password_changed_to_nothing_admits_nobody() {
    let guarded = Guarded::start(&[]);
    guarded.change_as_root("/v3/auth/user/changepw", json!({ "name": "with", "password": "" }));
    for _ in 0..2 {
        for password in [String::new(), password_of("with")] {
            let login = json!({ "name": "with", "password": password });
            let answer = guarded.cluster.members[0].client().call("/v3/auth/authenticate", &login);
            assert!(format!("{answer:?}").contains("authentication failed"), "{answer:?}");
        }
        guarded.cluster.members[0].kill();
        guarded.cluster.revive(0);
    }
    guarded.change_as_root(
        "/v3/auth/user/changepw",
        json!({ "name": "with", "password": password_of("with") }),
    );
    assert!(!guarded.token("with").is_empty());
}

/// A signed token from before a change of roles still renews and reads any lease for root, and one
/// without keys for others.
#[test]
fn leases_are_renewed_after_a_change_of_roles() {
    let secret = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(&secret, "shared").expect("written");
    let guarded = Guarded::start(&[&format!(
        "--auth-token=jwt,sign-method=HS256,priv-key={}",
        secret.path().display()
    )]);
    let (with_keys, without_keys) = (1, 2);
    for id in [with_keys, without_keys] {
        guarded.change_as_root("/v3/lease/grant", json!({ "TTL": 600, "ID": id }));
    }
    guarded.change_as_root("/v3/kv/put", json!({ "key": base64("a/1"), "lease": with_keys }));
    let (root, user) = (guarded.token("root"), guarded.token("with"));
    guarded.change_as_root("/v3/auth/role/add", json!({ "name": "new" }));
    for (token, id, expected) in [
        (&root, with_keys, Outcome::LetIn),
        (&user, without_keys, Outcome::LetIn),
        (&user, with_keys, Outcome::OldToken),
    ] {
        let outcome = |method, request| call(guarded.port, Some(token), method, &request);
        assert_eq!(outcome(Method::LeaseKeepAlive, json!({ "ID": id })), expected);
        assert_eq!(outcome(Method::LeaseTimeToLive, json!({ "ID": id, "keys": true })), expected);
    }
}
