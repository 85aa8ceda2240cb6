//! The demo's dashboard in a real browser, and the requests that it refuses.

use std::io::{Read, Write};
use std::net::TcpStream;

use serde_json::json;

use super::{assert_has, demo};
use crate::common::browser::Browser;
use crate::common::installed_or_skip;
use crate::common::shell::after;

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
    assert_eq!(browser.eval("document.images.length"), json!(0));
    press(&mut browser, "[data-action='heal']", "All faults have ended");

    press(&mut browser, "[aria-label='Stop m1']", "m1 has stopped");
    browser.until("document.body.innerText.includes('2 of 3 members serve, ')");
    assert_has(&shell.run("synod demo status | grep m1"), "stopped");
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
    let send = |address: &str, method: &str, fields: &str| {
        let body = r#"{"action":"cut","members":["m3"]}"#;
        let length = body.len();
        let mut socket = TcpStream::connect(address).unwrap();
        let request = format!(
            "{method} /action HTTP/1.1\r\n{fields}\r\nconnection: close\r\ncontent-length: {length}\r\n\r\n{body}"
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
        let response = send(&dashboard, method, &fields);
        assert!(
            response.starts_with("HTTP/1.1 403") && !response.contains("access-control"),
            "{fields}: {response}"
        );
    }
    let member = address("  m1 ");
    assert_has(&send(&member, "POST", &format!("host: {member}\r\n{json}")), "HTTP/1.1 404");
    assert!(!shell.run("synod demo status").contains("cut off"));

    let own = format!("host: {dashboard}\r\norigin: http://{dashboard}\r\n{json}");
    assert_has(&send(&dashboard, "POST", &own), "m3 is cut off");
}
