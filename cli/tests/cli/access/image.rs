//! The image's own command asks for protection, and every command keeps its data on the volume.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

use synod_member::config::{self, Invocation};

use crate::common::{Client, Process, SYNOD, free_ports, until};

const CONTAINERFILE: &str = include_str!("../../../../packages/container/Containerfile");

/// Where the image's own command listens for clients, with these variables.
fn listener(variables: &str) -> Result<String, String> {
    let command = CONTAINERFILE.lines().rev().find_map(|line| line.strip_prefix("CMD "));
    let words: Vec<String> = serde_json::from_str(command.expect("a command")).expect("a list");
    let variables = variables.split(' ').filter_map(|word| word.split_once('='));
    match config::parse(&words[1..], variables.map(|(name, value)| (name.into(), value.into()))) {
        Ok(Invocation::Run(values)) => Ok(values.get("listen-client-urls").to_owned()),
        other => Err(format!("{other:?}")),
    }
}

/// It listens on all addresses only with a password, client certificates or the opt-out.
#[test]
fn the_own_command_asks_for_protection() {
    let certificate = "ETCD_CERT_FILE=c ETCD_KEY_FILE=k";
    for variables in ["", "ALLOW_NONE_AUTHENTICATION=no", "ETCD_NAME=a", certificate] {
        let refusal = listener(variables).expect_err(variables);
        assert!(refusal.contains("ALLOW_NONE_AUTHENTICATION=yes"), "{refusal}");
    }
    for (variables, url) in [
        ("ETCD_ROOT_PASSWORD=x", "http://0.0.0.0:2379"),
        ("ETCD_ROOT_PASSWORD_FILE=f", "http://0.0.0.0:2379"),
        ("ALLOW_NONE_AUTHENTICATION=Yes", "http://0.0.0.0:2379"),
        (&format!("{certificate} ETCD_TRUSTED_CA_FILE=ca"), "https://0.0.0.0:2379"),
        (&format!("{certificate} ETCD_ROOT_PASSWORD=x"), "https://0.0.0.0:2379"),
        ("ETCD_LISTEN_CLIENT_URLS=http://0.0.0.0:1", "http://0.0.0.0:1"),
    ] {
        assert_eq!(listener(variables).as_deref(), Ok(url), "{variables}");
    }
}

/// Runs a member until it has written `key`; returns whether it had the key `first`.
fn run(directory: &Path, volume: Option<&Path>, flags: &[&str], key: &str) -> bool {
    fs::create_dir_all(directory).expect("a directory");
    let ports = free_ports(2);
    let [client, peer] = [0, 1].map(|number| format!("http://127.0.0.1:{}", ports[number]));
    let mut command = Command::new(SYNOD);
    command.args(["serve", "--listen-peer-urls", &peer]).args(flags).current_dir(directory);
    command.args(["--listen-client-urls", &client, "--advertise-client-urls", &client]);
    command.stderr(Stdio::null());
    let mut member = Process::start(command.envs(volume.map(|path| ("SYNOD_VOLUME", path))));
    until("the member writes", || {
        assert!(!member.has_exited(), "the member has exited");
        Client::at(ports[0]).put(key, "value").is_ok()
    });
    Client::at(ports[0]).read("first").expect("a read").is_some()
}

/// A second container, with a new working directory, finds the data of the first.
#[test]
fn own_flags_keep_the_data_on_the_volume() {
    assert!(CONTAINERFILE.contains("\nENV SYNOD_VOLUME=/var/lib/synod\n"));
    for flags in [&[][..], &["--data-dir=mine", "--wal-dir=log"]] {
        let root = tempfile::tempdir().expect("a directory");
        let [volume, first, second] = ["volume", "1", "2"].map(|name| root.path().join(name));
        run(&first, Some(&volume), flags, "first");
        assert_eq!(first.read_dir().expect("a directory").count(), 0, "{flags:?}");
        assert!(run(&second, Some(&volume), flags, "second"), "{flags:?}");
    }
}

/// Data that an earlier image has stored in the working directory is still used.
#[test]
fn data_at_the_former_place_is_found() {
    let root = tempfile::tempdir().expect("a directory");
    let volume = root.path().join("volume");
    run(root.path(), None, &[], "first");
    assert!(run(root.path(), Some(&volume), &[], "second"));
    assert!(!volume.exists());
}
