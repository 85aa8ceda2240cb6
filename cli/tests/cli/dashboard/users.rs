//! The dashboard of three members with users.

use serde_json::{Value, json};
use synod_rig::Tls;

use crate::common::browser::Browser;
use crate::common::{Client, Cluster, Profile, base64, eventually, installed_or_skip, until};

/// Logs in with the form, once the page shows it. Every user has the same password.
pub(super) fn log_in(browser: &mut Browser, user: &str) {
    browser.await_text("#login", "Log in");
    // A login fails during an election.
    browser.until(&format!(
        "(() => {{
            if (byId('login').hidden) return true;
            if (byId('login-note').textContent.startsWith('Logging in')) return false;
            byId('user').value = '{user}';
            byId('password').value = 'secret';
            byId('login').requestSubmit();
        }})()"
    ));
    browser.await_text("#account", &format!("Logged in as {user}"));
}

/// Adds root, and anna, who may read `mine/`, with a key for each. Then enables authentication.
fn add_users(cluster: &Cluster) {
    // A call that has failed during an election may have taken effect.
    let call = |path: &str, request: Value| {
        until(path, || match cluster.members[0].client().call(path, &request) {
            Ok(_) => true,
            Err(error) => {
                ["already", "user name is empty"].iter().any(|it| error.to_string().contains(it))
            }
        });
    };
    for key in ["mine/a", "payroll/a"] {
        call("/v3/kv/put", json!({ "key": base64(key) }));
    }
    for user in ["root", "anna"] {
        call("/v3/auth/user/add", json!({ "name": user, "password": "secret" }));
        call("/v3/auth/role/add", json!({ "name": user }));
        call("/v3/auth/user/grant", json!({ "user": user, "role": user }));
    }
    let perm = json!({ "permType": "READ", "key": base64("mine/"), "range_end": base64("mine0") });
    call("/v3/auth/role/grant", json!({ "name": "anna", "perm": perm }));
    call("/v3/auth/enable", json!({}));
}

/// A client of a member, logged in as this user.
fn client_of(cluster: &Cluster, member: usize, user: &str) -> Client {
    let login = json!({ "name": user, "password": "secret" });
    let answer = eventually("a login", || {
        cluster.members[0].client().call("/v3/auth/authenticate", &login).ok()
    });
    let token = answer["token"].as_str().expect("a token");
    cluster.members[member].client().with_header("authorization", token)
}

/// Waits until the page has the headline of `synod status --cluster`, and that contains `part`.
fn await_headline(browser: &mut Browser, cluster: &Cluster, part: &str) {
    browser.await_text("#verdict", part);
    until("the page and the command have the same headline", || {
        let status = ["--user=root:secret", "status", "--cluster", "-w", "json"];
        let (_, output) = cluster.try_client(0, &status);
        let headline = browser.text("#verdict");
        headline.contains(part) && output.contains(&format!("\"headline\":{}", json!(headline)))
    });
}

/// Over TLS, a login is shown, ended and renewed, and its keys go with it. The headline follows a
/// full quota and the loss of a quorum.
#[test]
fn logins_and_outages_are_shown() {
    if !installed_or_skip("chromium", "--version") {
        return;
    }
    let flags = ["--bcrypt-cost=4", "--quota-backend-bytes=100000"];
    let cluster = Cluster::prepare_with(3, &flags, |rig| rig.tls(Tls::Server));
    cluster.start_all();
    cluster.await_ready();
    add_users(&cluster);
    let names: Vec<&str> = cluster.members.iter().map(|member| member.name.as_str()).collect();
    let mut browser = Browser::start(1280, 800);
    browser.call("Security.setIgnoreCertificateErrors", json!({"ignore": true}));
    let page = format!("{}/dashboard", cluster.members[0].client_url);
    browser.open(&page);
    await_headline(&mut browser, &cluster, "All 3 members serve");
    let is_on_top =
        "byId('login').getBoundingClientRect().top < byId('members').getBoundingClientRect().top";
    assert_eq!(browser.eval(is_on_top), json!(true));

    log_in(&mut browser, "root");
    browser.await_text("#usage", "payroll/");
    browser.await_text("#tenants", &format!("Busiest clients of {}", names.join(", ")));
    browser.eval("byId('logout').click()");
    assert!(!browser.text("body").contains("payroll"));

    log_in(&mut browser, "anna");
    browser.await_text("#usage", "mine/");
    browser.await_text("#restricted", "anna lacks the role root");
    assert!(!browser.text("body").contains("payroll"));
    until("anna is deleted", || {
        let _ =
            client_of(&cluster, 0, "root").call("/v3/auth/user/delete", &json!({"name": "anna"}));
        browser.text("#account").contains("The login of anna has ended")
    });
    assert!(!browser.text("body").contains("mine/"));

    // The login is valid at every member, so it outlives the member that has served the page.
    log_in(&mut browser, "root");
    cluster.members[0].kill();
    browser.await_text("#verdict", &format!("2 of 3 members serve: {} does not answer", names[0]));
    assert!(browser.text("#account").contains("Logged in as root"));
    cluster.kill_all();
    cluster.start_all();
    cluster.await_ready();
    browser.await_text("#account", "The login of root has ended");
    assert!(!browser.text("body").contains("payroll"));
    log_in(&mut browser, "root");
    browser.await_text("#usage", "payroll/");

    let mut root = client_of(&cluster, 0, "root");
    until("the quota is full", || {
        root.put("large", &"x".repeat(40_000))
            .is_err_and(|it| it.to_string().contains("space exceeded"))
    });
    await_headline(&mut browser, &cluster, "writes are refused: alarm NOSPACE");
    assert_ne!(browser.text("#verdict.bad"), "");

    // Without a quorum nobody can log in, so a new page must name the missing members without that.
    cluster.members[1].pause();
    cluster.members[2].pause();
    browser.open(&page);
    browser.await_text("#verdict.bad", "0 of 3 members");
    for name in &names[1..] {
        browser.await_text("#alarms", &format!("{name} does not answer"));
        browser.await_text("#members h2", &format!("{name}\nno answer"));
    }
}

/// A member that its peers cannot reach is shown with its own state, its lag, its figures and its
/// clients.
#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "the relays need Linux")]
fn a_member_that_is_cut_off_is_shown_with_its_clients() {
    if !installed_or_skip("chromium", "--version") {
        return;
    }
    let cluster = Cluster::start_in(Profile::Relayed, 3, &["--bcrypt-cost=4"]);
    add_users(&cluster);
    let name = &cluster.members[2].name;
    let mut browser = Browser::start(1280, 800);
    browser.open(&format!("{}/dashboard", cluster.members[0].client_url));
    log_in(&mut browser, "root");
    // Both logins must reach the member before the cut.
    let mut reader = client_of(&cluster, 2, "anna");
    let read = json!({"key": base64("mine/a"), "serializable": true});
    until("anna reads", || reader.call("/v3/kv/range", &read).is_ok());

    cluster.rig().isolate(2);
    browser.await_text("#verdict", &format!("2 of 3 members serve: {name} has no leader"));
    let mut writer = client_of(&cluster, 0, "root");
    until("the page shows the member's lag and its client", || {
        let _ = writer.put("key", "value");
        let _ = reader.call("/v3/kv/range", &read);
        let card = browser.text("#members li:last-child");
        let clients = browser.text("#tenants tbody tr");
        card.contains(" behind)")
            && card.contains("Calls")
            && clients.lines().any(|row| row.starts_with("anna") && row.contains(name.as_str()))
    });
}
