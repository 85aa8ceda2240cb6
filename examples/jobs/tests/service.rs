//! Three processes serve the queue, and keep it when one of them is killed.

use std::io::{BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::process::{Child, Command, Stdio};

struct Server(Child);

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

impl Server {
    fn start(id: u64, directory: &Path, peers: &[String]) -> Server {
        let mut command = Command::new(env!("CARGO_BIN_EXE_jobs"));
        command
            .args((id == 1).then_some("--create"))
            .arg(id.to_string())
            .arg(directory.join(id.to_string()))
            .arg("127.0.0.1:0")
            .args(peers);
        Server(command.stdout(Stdio::piped()).spawn().expect("the program starts"))
    }

    fn connect(&mut self) -> Client {
        let mut line = String::new();
        BufReader::new(self.0.stdout.as_mut().expect("a pipe"))
            .read_line(&mut line)
            .expect("a line");
        let address = line.split_whitespace().last().expect("the client address");
        Client(BufReader::new(TcpStream::connect(address).expect("it listens")))
    }
}

struct Client(BufReader<TcpStream>);

impl Client {
    fn ask(&mut self, request: &str) -> String {
        writeln!(self.0.get_mut(), "{request}").expect("the connection is open");
        let mut reply = String::new();
        self.0.read_line(&mut reply).expect("a reply");
        reply.trim_end().to_owned()
    }

    /// The statistics, once there is a leader.
    fn stats(&mut self) -> String {
        (0..10)
            .map(|_| self.ask("stats"))
            .find(|reply| !reply.starts_with("error"))
            .expect("a leader")
    }
}

#[test]
fn a_job_outlives_its_worker_and_a_node() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let ports = [(); 3].map(|()| TcpListener::bind("127.0.0.1:0").expect("a free port"));
    let peers = ports.map(|port| port.local_addr().expect("an address").to_string());
    let mut servers = [1, 2, 3].map(|id| Server::start(id, directory.path(), &peers));
    let [mut one, mut two, mut three] = servers.each_mut().map(Server::connect);

    assert_eq!(one.stats(), "waiting 0 claimed 0 completed 0");
    assert_eq!(one.ask("enqueue resize a.png"), "enqueued 1");
    // This claim times out at once.
    assert_eq!(one.ask("claim 0"), "job 1 1 resize a.png");
    let [first, _second, _third] = servers;
    drop(first);

    assert_eq!(two.stats(), "waiting 1 claimed 0 completed 0");
    assert_eq!(two.ask("claim 600"), "job 1 2 resize a.png");
    assert_eq!(three.ask("claim 600"), "empty");
    assert_eq!(three.ask("complete 1 1"), "not claimed");
    assert_eq!(three.ask("complete 1 2"), "completed");
    assert_eq!(two.stats(), "waiting 0 claimed 0 completed 1");
    assert!(two.ask("claim soon").starts_with("error: "));
}
