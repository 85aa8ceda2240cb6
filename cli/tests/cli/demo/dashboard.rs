//! The demo's dashboard in a real browser, and the requests that it refuses.

use std::io::{Read, Write};
use std::net::TcpStream;

use serde_json::json;

use super::{assert_has, demo, every_protocol};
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
    let (mut shell, greeting) = demo("");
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

    shell.run("synod demo delay m3 1200ms");
    browser.await_text("#verdict", "2 of 3 members serve: m3 is behind");
    shell.run("synod demo heal");

    // The button that replaces Stop keeps the keyboard's focus.
    browser.until("document.querySelectorAll('#demo-picture line.working').length === 3");
    browser.eval("document.querySelector('[aria-label=\"Stop m1\"]').focus()");
    browser.press("Enter", 13, "\r");
    browser.await_text("#demo-reply", "m1 has stopped");
    browser.until("document.activeElement.ariaLabel === 'Start m1'");
    browser.until("document.body.innerText.includes('2 of 3 members serve: m1 does not answer')");
    assert_has(&shell.run("synod demo status | grep m1"), "stopped");

    shell.server = None;
    browser.await_text("#verdict", "The demo has ended");
    let page = browser.text("body");
    assert!(!page.contains("healthy") && !page.contains("authentication"), "{page}");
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
        browser.resize(width, 800);
        browser.open(after(&greeting, "  dashboard ").trim());
        press(&mut browser, "[aria-label='Write m1']", "acknowledged the write seat = free");
        holds(&mut browser, "dd", "free free free");
        if width == 1280 {
            press(&mut browser, "[aria-label='Read m1']", "read: seat = free");
            press(&mut browser, "[data-action='check']", "(2) ");
            assert_has(&browser.text("#demo-timeline"), "(2) read seat = free");
        }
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
    press(&mut browser, "[aria-label='Cut m3']", "m3 is cut off");
    press(&mut browser, "[aria-label='Write m3']", "m3 refuses this write");
    assert!(!browser.text("#demo-reply").contains("eventual read"));
}

/// The page of each protocol has the experiment of the terminal, as clicks, and offers only the
/// levels that the protocol gives.
#[test]
fn each_protocol_has_its_experiment() {
    if !installed_or_skip("chromium", "--version") {
        return;
    }
    let mut browser = Browser::start(1280, 800);
    for flags in every_protocol() {
        let (_shell, greeting) = demo(&flags);
        browser.open(after(&greeting, "  dashboard ").trim());
        browser.await_text("#demo-steps", "Check what clients saw");
        let about = browser.text("#demo-about");
        assert!(about.len() > 100 && greeting.join(" ").contains(&about), "{flags}: {about}");
        let steps = browser.text("#demo-steps");
        let writes =
            greeting.iter().filter(|line| line.contains("synod put ") && line.starts_with("  "));
        assert_eq!(steps.matches("Write ").count(), writes.count(), "{flags}: {steps}");
        assert!(!steps.contains("synod") && !steps.contains("undefined"), "{flags}: {steps}");
        let is_leaderless = flags.contains("causal") || flags.contains("pow");
        assert_eq!(browser.text("#demo-form").contains("linearizable"), !is_leaderless, "{flags}");
    }
}

/// Under proof of work the page draws the fork, its winner, and the write that is mined again. Both
/// writes get their results, although other buttons are clicked while they wait.
#[test]
fn a_fork_is_drawn() {
    if !installed_or_skip("chromium", "--version") {
        return;
    }
    let (_shell, greeting) = demo("--protocol pow --block-spacing 250ms");
    let mut browser = Browser::start(1280, 800);
    let page = after(&greeting, "  dashboard ").trim();
    browser.open(page);
    browser.await_text("#demo-story", "All members follow one chain");
    browser.eval("document.querySelector('[aria-label=\"Cut m3\"]').click()");
    browser.await_text("#demo-reply", "m3 is cut off");
    let waiting = browser.eval(
        "[['alice', 'Write m1'], ['bob', 'Write m3'], ['', 'Read m2']].map(([value, label]) => {
            byId('demo-form').value.value = value;
            document.querySelector(`[aria-label='${label}']`).click();
            return byId('demo-reply').innerText;
        })[1]",
    );
    assert_has(waiting.as_str().expect("a text"), "confirmations");
    for write in
        ["m1 has acknowledged the write seat = alice", "m3 has acknowledged the write seat = bob"]
    {
        browser.await_text("#demo-reply", write);
    }
    browser.await_text("#demo-story", "The chain has forked after block");
    browser.await_text("#demo-blocks tbody tr:nth-child(1)", "seat = alice");
    browser.await_text("#demo-blocks tbody tr:nth-child(3)", "seat = bob");
    assert!(!browser.text("#demo-blocks tbody tr:nth-child(1)").contains("bob"));

    browser.eval("document.querySelector('[data-action=heal]').click()");
    browser.await_text("#demo-reply", "have caught up");
    // The abandoned branch is still there for a page that is opened only now.
    browser.open(page);
    browser.await_text("#demo-story", "has won, and the branch of");
    browser.await_text("#demo-story", "was undone, and is mined again in block");
    browser.await_text("#demo-blocks .abandoned", "seat = ");
    browser.await_text("#demo-blocks tbody tr:nth-child(1)", "mined again");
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
