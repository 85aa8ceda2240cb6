//! What a client learns without a login.

use crate::common::{Client, Cluster, free_ports, until};

/// The metrics port does not serve the command line. No page and no log line shows a password of
/// the command line.
#[test]
fn passwords_of_the_command_line_are_not_shown() {
    let ports = free_ports(2);
    let (metrics, http) = (ports[0], ports[1]);
    let cluster = Cluster::prepare(
        1,
        &[
            &format!("--listen-metrics-urls=http://127.0.0.1:{metrics}"),
            &format!("--listen-client-http-urls=http://127.0.0.1:{http}"),
            "--enable-grpc-gateway=false",
            "--log-level=debug",
            "--discovery-password",
            "hunter2",
            "-discovery-user=me:hunter2",
        ],
    );
    cluster.start_all();
    until("it serves", || {
        Client::at(http).page("/health").is_ok_and(|page| page.contains("\"true\""))
    });
    let get = |port, path| Client::at(port).page(path).expect("a page");
    for path in ["/metrics", "/health", "/livez", "/readyz", "/version", "/dashboard"] {
        let page = get(metrics, path);
        assert!(!page.starts_with("404") && !page.contains("hunter2"), "{path}: {page}");
    }
    assert_eq!(get(metrics, "/debug/vars"), "404 page not found\n");
    let variables = get(http, "/debug/vars");
    assert!(
        variables.contains("--log-level=debug") && !variables.contains("hunter2"),
        "{variables}"
    );
    // The client port serves no pages here, so only an exit shows that the log is complete.
    assert!(cluster.members[0].terminate().success());
    assert!(!cluster.members[0].log().contains("hunter2"));
}
