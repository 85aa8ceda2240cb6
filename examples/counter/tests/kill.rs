//! Three real processes, killed one at a time and all at once.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::path::Path;
use std::process::{Child, Command, Stdio};

struct Process(Child);

impl Process {
    fn start(flags: &[&str], id: usize, directory: &Path, addresses: &[String]) -> Process {
        let mut command = Command::new(env!("CARGO_BIN_EXE_counter"));
        command.args(flags).arg(id.to_string()).arg(directory.join(id.to_string())).args(addresses);
        Process(command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap())
    }

    fn ask(&mut self, line: &str) -> String {
        writeln!(self.0.stdin.as_mut().unwrap(), "{line}").unwrap();
        let mut answer = String::new();
        BufReader::new(self.0.stdout.as_mut().unwrap()).read_line(&mut answer).unwrap();
        answer.trim().to_owned()
    }

    /// A read can be repeated until the cluster is up.
    fn get(&mut self) -> u64 {
        let attempt = |_| {
            self.ask("get")
                .parse()
                .map_err(|_| std::thread::sleep(std::time::Duration::from_millis(200)))
                .ok()
        };
        (0..50).find_map(attempt).expect("the cluster answers")
    }
}

/// Sends SIGKILL.
impl Drop for Process {
    fn drop(&mut self) {
        self.0.kill().unwrap();
        self.0.wait().unwrap();
    }
}

#[test]
fn three_processes_survive_being_killed() {
    let directory = tempfile::tempdir().unwrap();
    let ports = [(); 3].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
    let addresses = ports.map(|port| port.local_addr().unwrap().to_string());
    let start = |place: usize| Process::start(&[], place + 1, directory.path(), &addresses);

    let creator = Process::start(&["--create"], 1, directory.path(), &addresses);
    let mut processes = Vec::from([creator, start(1), start(2)].map(Some));
    for (round, victim) in (0..6).zip((0..3).cycle()) {
        assert!(processes.iter_mut().flatten().all(|process| process.get() == round));
        processes[victim] = None;
        assert_eq!(
            processes[(victim + 1) % 3].as_mut().unwrap().ask("add 1"),
            (round + 1).to_string()
        );
        processes[victim] = Some(start(victim));
    }
    processes.clear();
    let mut processes: Vec<_> = (0..3).map(start).collect();
    assert!(processes.iter_mut().all(|process| process.get() == 6));
}
