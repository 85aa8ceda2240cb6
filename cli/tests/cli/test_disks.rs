//! `synod test --server`: what a node's machine offers besides the network, and what its disk says
//! about a run.

use std::fs;

use crate::common::skip;
use crate::test_nodes::{Sandbox, side_by_side};
use crate::test_servers::has_namespaces;

const LOAD: &str = "--server set.yaml --time-limit 2 --recovery-time 0.5";

/// Describes a correct server. The commands run before each start of the server and of a client.
fn describe(sandbox: &Sandbox, before_server: &str, before_client: &str) {
    let file = format!(
        "workload: g-set\nnodes: 1\nready-port: 7400\n\
         start: |\n  {before_server}\n  exec python3 \"$HERE/fixtures/set_server.py\"\n\
         client: |\n  {before_client}\n  exec python3 fixtures/set_server.py client\n"
    );
    fs::write(sandbox.path("set.yaml"), file).expect("a file");
}

#[test]
fn temporary_directories_are_private_and_survive_a_kill_but_no_power_loss() {
    if !has_namespaces() {
        return;
    }
    side_by_side(
        &[("kill", "new\nused\n"), ("power", "new\nnew\n")],
        |sandbox, (fault, expected)| {
            let elsewhere = tempfile::tempdir_in("/tmp").unwrap();
            let claim = "mkdir /tmp/claim /var/tmp/claim /dev/shm/claim";
            let notes = elsewhere.path().display();
            let server = format!("if {claim}; then echo new; else echo used; fi >> {notes}/$NODE");
            describe(sandbox, &server, &format!("{claim} || touch {notes}/shared"));
            let (_, text) =
                sandbox.text(&format!("{LOAD} --node-count 2 --schedule {fault}@1+0.1:n2"));
            let read = |node| fs::read_to_string(elsewhere.path().join(node)).ok();
            assert_eq!(read("n1").as_deref(), Some("new\n"), "{text}");
            assert_eq!(read("n2").as_deref(), Some(*expected), "{text}");
            assert_eq!(read("shared"), None, "{text}");
        },
    );
}

#[test]
fn a_server_that_refuses_root_runs_as_another_user() {
    if !rustix::process::geteuid().is_root() {
        return skip("this user is not root");
    }
    if !has_namespaces() {
        return;
    }
    let refuses =
        "mkdir once || exit; [ $(id -u) != 0 ] || { echo 'cannot be run as root'; exit 1; }";
    let changes = "touch own && chown 7:7 own && setpriv --reuid 7 --regid 7 --clear-groups test -O own || exit";
    side_by_side(&[refuses, changes], |sandbox, command| {
        describe(sandbox, command, ":");
        let (status, text) = sandbox.text(LOAD);
        assert_eq!(status, Some(0), "{text}");
    });
}

#[test]
fn settings_in_the_directory_do_not_pass_for_data() {
    let sandbox = Sandbox::new();
    describe(&sandbox, "date > settings; sync settings; cd \"$HERE\"", ":");
    let (status, text) = sandbox.text(&format!("{LOAD} --schedule power@1+0.1"));
    assert!(
        status == Some(3) && text.contains("elements, and none wrote in its directory"),
        "{text}"
    );
}

#[test]
fn every_warning_is_shown_and_none_is_about_a_temporary_file() {
    if !has_namespaces() {
        return;
    }
    let sandbox = Sandbox::new();
    let writes = "date | tee /tmp/scratch /dev/shm/scratch \"$HERE/note\" ../moved; mv ../moved .";
    describe(&sandbox, writes, ":");
    let (_, text) = sandbox.text(&format!("{LOAD} --schedule power@1+0.1:ack"));
    assert!(text.contains("/note") && text.contains("renamed a file into"), "{text}");
    assert!(!text.contains("scratch"), "{text}");
}
