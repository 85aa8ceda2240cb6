//! No command's output destroys a file of another kind.

use std::fs;

use crate::common::{Cluster, synod};

const HISTORY: &str = "P1: w(x,1); P2: r(x,1)\n";

/// Each command refuses the name of a history, and replaces its own earlier output.
#[test]
fn an_output_replaces_only_its_own_kind() {
    let cluster = Cluster::start(1, &[]);
    let stopped = Cluster::start(1, &[]);
    stopped.kill_all();
    let path = |name: &str| cluster.directory().join(name).to_str().expect("text").to_owned();
    let history = path("history.txt");
    fs::write(&history, HISTORY).expect("written");

    let mut commands = vec![
        format!("snapshot save --endpoints {}", cluster.endpoints()),
        format!("recover {} --save", stopped.members[0].data.display()),
    ];
    if cfg!(feature = "lab") {
        commands.extend([
            format!("check {history} --html"),
            "simulate --seed 1 --seconds 1 --trace".to_owned(),
            "simulate --seed 1 --seconds 1 --history".to_owned(),
            "simulate generals --generals 4 --seed 7 --into".to_owned(),
            "tour raft --html".to_owned(),
        ]);
    }
    for (number, command) in commands.iter().enumerate() {
        let run = |output: &str| synod(&Vec::from_iter(command.split(' ').chain([output])));
        let (is_success, said) = run(&history);
        assert!(!is_success && said.contains("name another file"), "{command}: {said}");
        assert_eq!(fs::read_to_string(&history).expect("read"), HISTORY);
        for _ in 0..2 {
            let (is_success, said) = run(&path(&format!("output-{number}.md")));
            assert!(is_success, "{command}: {said}");
        }
    }
}
