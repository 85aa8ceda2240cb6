//! The page of the living cluster, in a real browser.

mod users;

use serde_json::json;

use crate::common::browser::Browser;
use crate::common::{Cluster, base64, free_ports, installed_or_skip, until};

/// The page finds all members through one of them, and charts their latencies. It adds no load of
/// its own, calls no healthy member behind, and outlives the member that has served it.
#[test]
fn the_dashboard_shows_all_members() {
    if !installed_or_skip("chromium", "--version") {
        return;
    }
    let cluster = Cluster::start(3, &[]);
    let page = format!("http://127.0.0.1:{}/dashboard", cluster.members[0].client);
    let mut browser = Browser::start(1200, 900);
    browser.open(&page);
    browser.await_text("#verdict.good", "All 3 members serve");
    browser.await_text("#facts", " is the leader");
    // The page's only call is its first scan, which leaves the list after ten seconds.
    browser.await_text("#scanned", "Scanned at");
    browser.await_text("#tenants", "Busiest clients of ");
    browser.until("document.querySelector('#tenants tbody').rows.length === 0");

    let mut client = cluster.members[0].client();
    until("p50 and p99 of writes are drawn", || {
        (0..8).for_each(|_| _ = client.put("key", "value"));
        // A count of entries appears only beside the state of a member that does not serve.
        assert!(!browser.text("#members li:has(h2 .good)").contains("behind"));
        let lines = "[...document.querySelectorAll('[aria-label^=\"Write latency\"] path')]";
        browser.eval(&format!("{lines}.filter((it) => it.getAttribute('d')).length")) == json!(2)
    });
    browser.until(
        "[...document.querySelectorAll('svg')].every((it) => it.querySelectorAll('.clock').length >= 3)",
    );
    assert_eq!(browser.eval("byId('charts').innerHTML.includes('NaN')"), json!(false));
    cluster.members[0].kill();
    let name = &cluster.members[0].name;
    browser.await_text("#verdict.maybe", &format!("2 of 3 members serve: {name} does not answer"));
    cluster.kill_all();
    browser.await_text("#verdict.bad", "This browser reaches no member");
    assert_eq!(browser.text("#members .good"), "");
}

/// Keys stay text, the store is scanned once and then on request, and a user sees only what they
/// may read.
#[test]
fn the_dashboard_shows_usage() {
    if !installed_or_skip("chromium", "--version") {
        return;
    }
    let metrics = format!("http://127.0.0.1:{}", free_ports(1)[0]);
    let cluster = Cluster::start(1, &["--bcrypt-cost=4", "--listen-metrics-urls", &metrics]);
    // Each call has its own connection: the member closes one that idles while the browser starts.
    let call = |path: &str, request| cluster.members[0].client().call(path, &request).expect(path);
    for key in
        [&b"<img src=x onerror=alert(1)>/a"[..], b"odd\xff/\x1b\n\xe2\x80\xae\xc3\xa9", b"mine/a/b"]
    {
        call("/v3/kv/put", json!({ "key": base64(key) }));
    }
    let mut browser = Browser::start(1200, 900);
    browser.open(&format!("http://127.0.0.1:{}/dashboard", cluster.members[0].client));
    let shows = |browser: &mut Browser, keys: &[&str]| {
        let shown = "[...document.querySelectorAll('#usage .panel:first-child .key')].map((it) => it.textContent)";
        until(&format!("the table has {keys:?}"), || browser.eval(shown) == json!(keys));
    };
    let (image, odd) = ("<img src=x onerror=alert(1)>/", r"odd\xff/\x1b\x0a\xe2\x80\xaeé");
    shows(&mut browser, &[image, &format!("{image}a"), r"odd\xff/", odd, "mine/", "mine/a/"]);
    assert_eq!(browser.eval("document.images.length"), json!(0));
    browser.until("seen.get(survey.member).points.length >= 3");
    let scans = "performance.getEntriesByName(`${location.origin}/v3/synod/usage`).length";
    assert_eq!(browser.eval(scans), json!(1));
    browser.click("#usage button", "odd");
    shows(&mut browser, &[odd]);
    browser
        .eval("byId('separator').value = '中'; byId('order').dispatchEvent(new Event('change'))");
    browser.await_text("#scanned", "The separator must be one ASCII character");
    browser.eval("byId('separator').value = '/'");

    for user in ["root", "anna"] {
        call("/v3/auth/user/add", json!({ "name": user, "password": "secret" }));
        call("/v3/auth/role/add", json!({ "name": user }));
        call("/v3/auth/user/grant", json!({ "user": user, "role": user }));
    }
    let perm = json!({ "permType": "READ", "key": base64("mine/"), "range_end": base64("mine0") });
    call("/v3/auth/role/grant", json!({ "name": "anna", "perm": perm }));
    call("/v3/auth/enable", json!({}));
    browser.await_text("#login", "Log in");
    assert!(!browser.text("body").contains("odd"));
    users::log_in(&mut browser, "anna");
    shows(&mut browser, &["mine/", "mine/a/"]);
    browser.await_text("#scanned", "Only the keys that you may read");

    // The metrics port takes no login, so it offers none.
    browser.open(&format!("{metrics}/dashboard"));
    browser.await_text("#verdict", "The member serves");
    browser.await_text("#scanned", "open this page at a client address");
    assert_eq!(browser.text("#login"), "");
}
