//! What web pages of other sites get, and what pages without a login show.

use std::process::{Command, Stdio};

use serde_json::json;

use crate::common::browser::Browser;
use crate::common::{Client, Cluster, Process, SYNOD, free_ports, installed_or_skip, until};

const FIREFOX: &str = "Mozilla/5.0 (X11; Linux x86_64; rv:140.0) Gecko/20100101 Firefox/140.0";

/// The status of a request whose headers are given as `Name: value|Name: value`.
fn status(port: u16, method: &str, path: &str, headers: &str) -> u16 {
    let mut client = Client::at(port);
    for (name, value) in headers.split('|').filter_map(|header| header.split_once(": ")) {
        client = client.with_header(name, &value.replace("PORT", &port.to_string()));
    }
    let body: &[u8] = if method == "POST" { br#"{"key":"aw=="}"# } else { b"" };
    client.request(method, path, body).expect("a response").status
}

/// A page of another site can neither read nor write, also if its name leads to the member.
#[test]
fn other_sites_get_nothing() {
    let cluster = Cluster::start(1, &[]);
    let member = &cluster.members[0];
    let rebound = "Host: news.example:PORT|Origin: http://news.example:PORT";
    for headers in [
        "Origin: https://news.example",
        "Origin: null",
        "Origin: http://localhost:1",
        "Origin: http://127.0.0.1.news.example:PORT",
        "Origin: https://news.example|X-Forwarded-Host: news.example",
        rebound,
        // A script may set these for its own origin.
        &format!("{rebound}|X-Forwarded-For: 10.0.0.1|X-Forwarded-Proto: https|Synod-Dashboard: 1"),
    ] {
        for method in ["POST", "OPTIONS"] {
            assert_eq!(status(member.client, method, "/v3/kv/put", headers), 403, "{headers}");
        }
        let upgrade = format!("{headers}|Upgrade: websocket|Connection: Upgrade");
        assert_eq!(status(member.client, "GET", "/v3/watch", &upgrade), 403, "{headers}");
    }
    let count = member.client().call("/v3/kv/range", &json!({ "key": "aw==" })).expect("a read");
    assert!(count["kvs"].is_null(), "{count}");

    // A GET for the page's own origin names none.
    for sign in [format!("User-Agent: {FIREFOX}"), "Accept-Language: en".to_owned()] {
        let headers = format!("Host: news.example:PORT|{sign}");
        for path in ["/metrics", "/debug/vars", "/chain"] {
            assert_eq!(status(member.client, "GET", path, &headers), 403, "{path} {headers}");
        }
        assert_eq!(status(member.peer, "GET", "/members", &headers), 403, "{headers}");
    }
}

/// Own pages and other clients are served, also behind proxies, and so are the pages in `--cors`.
#[test]
fn own_pages_and_other_clients_are_served() {
    let cluster = Cluster::start(1, &["--cors=https://app.example/,http://store.example:1"]);
    let port = cluster.members[0].client;
    for headers in [
        "Origin: http://127.0.0.1:PORT",
        "Host: localhost:1|Origin: http://localhost:1",
        "Host: [::1]:1|Origin: http://[::1]:1",
        "Host: db.shop.svc.cluster.local:1|Origin: http://db.shop.svc.cluster.local:1",
        "Origin: https://app.example",
        "Host: store.example:1|Origin: http://store.example:1",
        // Proxies that keep the host, and proxies that replace it.
        "Host: db.example|Origin: https://db.example",
        "Host: db.example|Origin: http://db.example|X-Forwarded-For: 10.0.0.1",
        "Origin: https://db.example|Sec-Fetch-Site: same-origin",
        "Origin: http://db.example|Synod-Dashboard: 1",
        "Host: balancer.example:1",
    ] {
        assert_eq!(status(port, "POST", "/v3/kv/put", headers), 200, "{headers}");
    }
    for headers in [
        "User-Agent: curl/8",
        "User-Agent: Mozilla/5.0 (Windows NT 10.0) PowerShell/7.5",
        "User-Agent: node|Accept-Language: *|Sec-Fetch-Mode: cors",
    ] {
        let headers = format!("Host: balancer.example:1|{headers}");
        assert_eq!(status(port, "GET", "/metrics", &headers), 200, "{headers}");
    }
}

/// In a real browser, one member's dashboard reads another member, and any other page cannot write.
#[test]
fn a_browser_is_held_to_its_own_cluster() {
    if !installed_or_skip("chromium", "--version") {
        return;
    }
    let cluster = Cluster::start(2, &[]);
    let other = Cluster::start(1, &[]);
    let mut browser = Browser::start(1200, 800);
    browser.open(&format!("http://localhost:{}/dashboard", cluster.members[0].client));
    browser.until("document.getElementById('verdict').textContent.includes('All 2 members serve')");
    let target = other.members[0].endpoint();
    browser.eval(&format!(
        "fetch('http://{target}/v3/kv/put', {{method: 'POST', mode: 'no-cors', \
         body: JSON.stringify({{key: btoa('k'), value: btoa('v')}})}}).then(() => true)"
    ));
    assert_eq!(other.members[0].client().read("k").expect("a read"), None);
}

/// A page that has rebound its name cannot write to a witness.
#[test]
fn a_witness_refuses_pages() {
    let directory = tempfile::tempdir().expect("a directory");
    let port = free_ports(1)[0];
    let mut command = Command::new(SYNOD);
    command.args(["witness", &format!("--listen-url=http://127.0.0.1:{port}")]);
    let _witness = Process::start(command.current_dir(&directory).stderr(Stdio::null()));
    until("the witness serves", || Client::at(port).page("/health").is_ok());
    let rebound = "Host: news.example:PORT|Origin: http://news.example:PORT";
    assert_eq!(status(port, "PUT", "/health", rebound), 403);
    assert_eq!(status(port, "GET", "/health", &format!("User-Agent: {FIREFOX}")), 200);
}

/// No page without a login has the cluster token, or a URL that may contain credentials.
#[test]
fn pages_without_a_login_have_no_secret() {
    let url = "--restore-url=https://127.0.0.1:1/old.db?signature=hidden-2";
    let cluster = Cluster::start(1, &["--initial-cluster-token", "hidden-1"]);
    let member = &cluster.members[0];
    member.kill();
    member.add_flags([url.to_owned()]);
    cluster.revive(0);
    let variables = member.client().page("/debug/vars").expect("a page");
    assert!(variables.contains("--restore-url=[redacted]"), "{variables}");
    for port in [member.client, member.peer] {
        for path in ["/debug/vars", "/metrics", "/health", "/members", "/synod/cluster"] {
            let page = Client::at(port).page(path).expect("a page");
            assert!(!page.contains("hidden-"), "{path}: {page}");
        }
    }
}
