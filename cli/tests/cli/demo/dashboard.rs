//! The demo's dashboard in a real browser, and the requests that it refuses.

use std::io::{Read, Write};
use std::net::TcpStream;

use serde_json::json;

use super::{assert_has, demo};
use crate::common::browser::Browser;
use crate::common::shell::after;
use crate::common::{installed_or_skip, until};

/// The buttons break the real cluster, the picture follows, and the page survives the member
/// through which it was opened.
#[test]
fn the_buttons_cause_faults() {
    if !installed_or_skip("chromium", "--version") {
        return;
    }
    let (shell, greeting) = demo("");
    shell.run("synod put '<img src=x>' free");
    let mut browser = Browser::start(1280, 800);
    browser.open(&format!("{}/dashboard", after(&greeting, "  m1 ").trim()));
    browser.until("document.querySelectorAll('#demo-picture line.working').length === 3");
    browser.until("document.body.innerText.includes('Protocol raft, Synod ')");
    let press = |browser: &mut Browser, selector: &str, reply: &str| {
        browser.eval(&format!("document.querySelector({selector:?}).click()"));
        browser.until(&format!(
            "document.getElementById('demo-reply').textContent.includes({reply:?})"
        ));
    };

    press(&mut browser, "[aria-label='Cut m3']", "m3 is cut off");
    browser.until("document.querySelectorAll('#demo-picture line.cut').length === 2");
    shell.run("synod put '<img src=x>' sold && synod get '<img src=x>' --member m3 --consistency eventual");
    press(&mut browser, "[data-action='check']", "not linearizable");
    browser.until("document.querySelector('#demo-members dt')?.textContent === '<img src=x>'");
    assert_eq!(browser.eval("document.images.length"), json!(0));
    press(&mut browser, "[data-action='heal']", "All faults have ended");

    press(&mut browser, "[aria-label='Stop m1']", "m1 has stopped");
    browser.until("document.body.innerText.includes('2 of 3 members serve, ')");
    assert_has(&shell.run("synod demo status | grep m1"), "stopped");
}

/// A visitor does the README's experiment with the mouse alone, on a laptop and then on a phone.
#[test]
fn the_readme_works_by_clicks() {
    if !installed_or_skip("chromium", "--version") {
        return;
    }
    let (_shell, greeting) = demo("");
    let mut browser = Browser::start(1280, 800);
    // A click misses if the page moves at that moment, so it is repeated until it has an effect.
    let click = |browser: &mut Browser, selector: &str, effect: &str| {
        browser.until(&format!("Boolean(document.querySelector({selector:?}))"));
        until(effect, || {
            browser.click(selector, "");
            browser.eval(effect) == json!(true)
        });
    };
    let press = |browser: &mut Browser, selector: &str, reply: &str| {
        browser.eval("byId('demo-reply').textContent = ''");
        click(browser, selector, "byId('demo-reply').textContent !== ''");
        browser.until(&format!("byId('demo-reply').textContent.includes({reply:?})"));
    };
    let holds = |browser: &mut Browser, selector: &str, values: &str| {
        let cells = format!("[...document.querySelectorAll('#demo-members {selector}')]");
        browser.until(&format!("{cells}.map((it) => it.textContent).join(' ') === {values:?}"));
    };
    for width in [1280, 390] {
        let size = json!({"width": width, "height": 800, "deviceScaleFactor": 1, "mobile": false});
        browser.call("Emulation.setDeviceMetricsOverride", size);
        browser.open(after(&greeting, "  dashboard ").trim());
        press(&mut browser, "[aria-label='Write m1']", "acknowledged the write seat = free");
        holds(&mut browser, "dd", "free free free");
        press(&mut browser, "[aria-label='Cut m3']", "m3 is cut off");
        browser.until("document.querySelectorAll('#demo-picture line.cut').length === 2");
        click(&mut browser, "[data-value='sold']", "byId('demo-form').value.value === 'sold'");
        press(&mut browser, "[aria-label='Write m1']", "acknowledged the write seat = sold");
        holds(&mut browser, ".differs dd", "sold sold free");
        press(&mut browser, "[aria-label='Read m3']", "too few for a quorum");
        click(&mut browser, "[value='eventual']", "byId('demo-form').level.value === 'eventual'");
        press(&mut browser, "[aria-label='Read m3']", "eventual read: seat = free");
        press(&mut browser, "[data-action='heal']", "have caught up");
        holds(&mut browser, "dd", "sold sold sold");
        press(
            &mut browser,
            "[data-action='check']",
            "sequentially consistent, but not linearizable",
        );

        let clients =
            "[...document.querySelectorAll('#demo-timeline .client')].map((it) => it.textContent)";
        assert_eq!(browser.eval(clients), json!(["m1-client", "m3-client"]));
        let blamed = browser.eval("document.querySelector('#demo-timeline .blamed').textContent");
        assert_has(blamed.as_str().unwrap(), "read seat = free");
        assert_eq!(browser.eval("document.documentElement.scrollWidth <= innerWidth"), json!(true));
        assert_eq!(browser.eval("byId('charts').checkVisibility()"), json!(false));
    }
}

/// What a browser sends for a page of another site is refused, and no member's client port takes a
/// fault.
#[test]
fn other_pages_cannot_cause_faults() {
    let (shell, greeting) = demo("");
    let address = |name: &str| {
        after(&greeting, name)
            .trim()
            .trim_start_matches("http://")
            .trim_end_matches("/dashboard")
            .to_owned()
    };
    let dashboard = address("  dashboard ");
    let fault = ("/action", r#"{"action":"cut","members":["m3"]}"#);
    let write = ("/call", r#"{"call":"write","member":"m1","key":"seat","value":"sold"}"#);
    let send = |address: &str, method: &str, fields: &str, (path, body): (&str, &str)| {
        let length = body.len();
        let mut socket = TcpStream::connect(address).unwrap();
        let request = format!(
            "{method} {path} HTTP/1.1\r\n{fields}\r\nconnection: close\r\ncontent-length: {length}\r\n\r\n{body}"
        );
        socket.write_all(request.as_bytes()).unwrap();
        let mut response = String::new();
        // A server that refuses before it has read the body may reset the connection after its
        // response.
        let _ = socket.read_to_string(&mut response);
        response
    };
    let json = "content-type: application/json";
    for (method, fields) in [
        ("POST", format!("host: {dashboard}\r\norigin: http://other.example\r\n{json}")),
        ("POST", format!("host: {dashboard}\r\norigin: http://127.0.0.1:1\r\n{json}")),
        ("POST", format!("host: {dashboard}\r\norigin: null\r\n{json}")),
        ("POST", format!("host: other.example:80\r\norigin: http://other.example:80\r\n{json}")),
        ("POST", format!("host: {dashboard}\r\ncontent-type: text/plain")),
        ("OPTIONS", format!("host: {dashboard}\r\norigin: http://other.example")),
    ] {
        for request in [fault, write] {
            let response = send(&dashboard, method, &fields, request);
            assert!(
                response.starts_with("HTTP/1.1 403") && !response.contains("access-control"),
                "{fields}: {response}"
            );
        }
    }
    let member = address("  m1 ");
    assert_has(&send(&member, "POST", &format!("host: {member}\r\n{json}"), fault), "HTTP/1.1 404");
    let put = ("/v3/kv/put", r#"{"key":"c2VhdA==","value":"c29sZA=="}"#);
    for (fields, status) in [
        (
            format!("host: {member}\r\norigin: http://other.example\r\ncontent-type: text/plain"),
            403,
        ),
        (format!("host: {member}\r\norigin: null"), 403),
        ("host: other.example:80\r\norigin: http://other.example:80".to_owned(), 421),
    ] {
        let response = send(&member, "POST", &fields, put);
        assert_has(&response, &format!("HTTP/1.1 {status}"));
        assert!(!response.contains("access-control"), "{response}");
    }
    let from_dashboard = format!("host: {member}\r\norigin: http://{dashboard}");
    let response = send(&member, "POST", &from_dashboard, ("/v3/cluster/member/list", "{}"));
    assert_has(&response, &format!("access-control-allow-origin: http://{dashboard}"));
    let (_, peer_url) = response.split_once(r#""peerURLs":["http://"#).expect("a member");
    let (peer, _) = peer_url.split_once('"').expect("a URL");
    let from_other = format!("host: {peer}\r\nOrigin: http://other.example");
    assert_has(&send(peer, "POST", &from_other, ("/synod/membership", "")), "HTTP/1.1 403");
    assert_has(&send(&dashboard, "GET", "host: other.example:80", ("/data", "")), "HTTP/1.1 403");
    assert_eq!(shell.run("synod get seat"), "");
    assert!(!shell.run("synod demo status").contains("cut off"));

    let own = format!("host: {dashboard}\r\norigin: http://{dashboard}\r\n{json}");
    assert_has(&send(&dashboard, "POST", &own, fault), "m3 is cut off");
    assert_has(&send(&dashboard, "POST", &own, write), "has acknowledged");
    for (body, expected) in [
        (r#"{"call":"write","member":"m9","key":"a","value":""}"#, "No member is called 'm9'"),
        (r#"{"call":"write","member":"m1","key":"","value":""}"#, "The key is empty"),
        (r#"{"call":"read","member":"m1","key":"a","level":"strong"}"#, "the level must be"),
    ] {
        assert_has(&send(&dashboard, "POST", &own, ("/call", body)), expected);
    }
}
