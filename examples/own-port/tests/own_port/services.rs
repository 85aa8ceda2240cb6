//! Three processes of each service, of which one is killed and loses its disk.

use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::process::{Child, Command};
use std::time::{Duration, Instant};

use tempfile::TempDir;

const PATIENCE: Duration = Duration::from_secs(60);

struct Cluster {
    program: &'static str,
    directory: TempDir,
    addresses: [String; 3],
    processes: [Option<Child>; 3],
}

impl Cluster {
    fn new(program: &'static str) -> Cluster {
        let ports = [(); 3].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
        let addresses = ports.map(|port| port.local_addr().unwrap().to_string());
        let directory = tempfile::tempdir().unwrap();
        let mut cluster = Cluster { program, directory, addresses, processes: Default::default() };
        cluster.start(&["--create"], 1, "1");
        cluster.start(&[], 2, "2");
        cluster.start(&[], 3, "3");
        cluster
    }

    fn restart(&mut self, id: usize, disk: &str) {
        self.kill(id);
        self.start(&[], id, disk);
    }

    fn start(&mut self, flags: &[&str], id: usize, disk: &str) {
        let mut command = Command::new(self.program);
        command.args(flags);
        command.arg(id.to_string()).arg(self.directory.path().join(disk)).args(&self.addresses);
        self.processes[id - 1] = Some(command.env("PEER_TOKEN", "secret").spawn().unwrap());
    }

    fn kill(&mut self, id: usize) {
        if let Some(mut process) = self.processes[id - 1].take() {
            process.kill().unwrap();
            process.wait().unwrap();
        }
    }

    fn ask(&self, id: usize, request: &str) -> io::Result<String> {
        let mut stream = TcpStream::connect(&self.addresses[id - 1])?;
        stream.set_read_timeout(Some(PATIENCE))?;
        stream.write_all(request.as_bytes())?;
        let mut response = String::new();
        stream.read_to_string(&mut response)?;
        Ok(response)
    }

    /// Repeats a request until the last line of its response is `expected`.
    #[track_caller]
    fn expect(&self, id: usize, request: &str, expected: &str) {
        let began = Instant::now();
        loop {
            let response = self.ask(id, request);
            if response.as_ref().is_ok_and(|text| text.lines().last() == Some(expected)) {
                return;
            }
            assert!(began.elapsed() < PATIENCE, "{request}: {response:?}");
            std::thread::sleep(Duration::from_millis(100));
        }
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for id in 1..=3 {
            self.kill(id);
        }
    }
}

#[test]
fn the_service_of_the_guide_survives_a_lost_disk_and_a_restart() {
    let mut cluster = Cluster::new(env!("CARGO_BIN_EXE_kv_service"));
    for id in 1..=3 {
        cluster.expect(id, &format!("put key{id} value{id}\n"), "ok");
    }
    for _ in 0..2 {
        cluster.restart(1, "new disk");
        cluster.expect(1, "get key2\n", "value2");
    }
}

#[test]
fn two_groups_share_an_http_port() {
    let http = |line: &str| format!("{line} HTTP/1.0\r\n\r\n");
    let mut cluster = Cluster::new(env!("CARGO_BIN_EXE_two_groups"));
    for id in 1..=3 {
        cluster.expect(id, &http("GET /visits"), "0");
        cluster.expect(id, &http("GET /orders"), &(id - 1).to_string());
        cluster.expect(id, &http("POST /orders"), &id.to_string());
    }
    let upgrade = "GET /orders HTTP/1.0\r\nupgrade: synod\r\nauthorization: Bearer other\r\n\r\n";
    cluster.expect(1, upgrade, "wrong peer token");

    cluster.restart(1, "new disk");
    cluster.expect(1, &http("GET /orders"), "3");
    cluster.expect(1, &http("GET /visits"), "0");
    cluster.expect(1, &http("POST /visits"), "1");
    cluster.expect(3, &http("GET /visits"), "1");
}
