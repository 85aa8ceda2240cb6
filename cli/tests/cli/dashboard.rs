//! The page of the living cluster, in a real browser.

use serde_json::json;

use crate::common::browser::Browser;
use crate::common::{Cluster, base64, installed_or_skip, until};

/// The page finds all members through one of them, and charts their latencies, and says when one is
/// lost.
#[test]
fn the_dashboard_shows_all_members() {
    if !installed_or_skip("chromium", "--version") {
        return;
    }
    let cluster = Cluster::start(3, &[]);
    let page = format!("http://127.0.0.1:{}/dashboard", cluster.members[0].client);
    let mut browser = Browser::start(1200, 900);
    browser.open(&page);
    browser.until("document.body.innerText.includes('All 3 members serve, ')");
    let mut client = cluster.members[0].client();
    until("p50 and p99 of writes are drawn", || {
        (0..8).for_each(|_| _ = client.put("key", "value"));
        let lines = "[...document.querySelectorAll('[aria-label^=\"Write latency\"] path')]";
        browser.eval(&format!("{lines}.filter((it) => it.getAttribute('d')).length")) == json!(2)
    });
    browser.until(
        "[...document.querySelectorAll('svg')].every((it) => it.querySelectorAll('.clock').length >= 3)",
    );
    assert_eq!(browser.eval("byId('charts').innerHTML.includes('NaN')"), json!(false));
    cluster.members[2].kill();
    browser.until("document.body.innerText.includes('2 of 3 members serve, ')");
}

/// Keys stay text, the store is scanned once and then on request, and a user sees only what they
/// may read.
#[test]
fn the_dashboard_shows_usage() {
    if !installed_or_skip("chromium", "--version") {
        return;
    }
    let cluster = Cluster::start(1, &["--bcrypt-cost=4"]);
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
    browser.until("seen.get(location.origin).points.length >= 3");
    let scans = "performance.getEntriesByName(`${location.origin}/v3/synod/usage`).length";
    assert_eq!(browser.eval(scans), json!(1));
    browser.click("#usage button", "odd");
    shows(&mut browser, &[odd]);

    for user in ["root", "anna"] {
        call("/v3/auth/user/add", json!({ "name": user, "password": "secret" }));
        call("/v3/auth/role/add", json!({ "name": user }));
        call("/v3/auth/user/grant", json!({ "user": user, "role": user }));
    }
    let perm = json!({ "permType": "READ", "key": base64("mine/"), "range_end": base64("mine0") });
    call("/v3/auth/role/grant", json!({ "name": "anna", "perm": perm }));
    call("/v3/auth/enable", json!({}));
    // The form moves the rest of the page when it appears, so an earlier click could miss its
    // button.
    browser.until("!byId('login').hidden");
    browser.click("#path button", "All keys");
    shows(&mut browser, &[]);
    browser.eval(
        "byId('user').value = 'anna'; byId('password').value = 'secret'; byId('login').requestSubmit()",
    );
    shows(&mut browser, &["mine/", "mine/a/"]);
    browser.until("byId('scanned').textContent.includes('Only the keys that you may read')");
}
