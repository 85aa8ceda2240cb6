//! NATS: JetStream's key-value store with three replicas, synced at every write.

use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, bail, ensure};
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;

use super::servers::{Servers, connect, loopback, printed_version};

pub(super) const PROMISE: &str = "put: on the disks of a majority; get: the state of the bucket's leader, which may have been replaced";

/// The stream behind the bucket `bench`, and the subjects of its keys.
const STREAM: &str = "KV_bench";
const SUBJECTS: &str = "$KV.bench";

pub(super) fn version(program: &Path) -> Result<String> {
    let text = printed_version(program)?;
    let version = text.strip_prefix("nats-server: v");
    Ok(format!(
        "NATS {}",
        version.with_context(|| format!("{} is not nats-server", program.display()))?
    ))
}

pub(super) async fn start(program: &Path, directory: &Path) -> Result<Servers> {
    let mut servers = Servers::new(directory)?;
    let ports = servers.reserve_ports::<6>()?;
    let (clients, routes) = ports.split_at(3);
    let all: Vec<String> = routes.iter().map(|port| format!("nats://127.0.0.1:{port}")).collect();
    for (member, (client, route)) in clients.iter().zip(routes).enumerate() {
        let own = servers.own(member)?;
        let settings = json!({
            "host": "127.0.0.1",
            "port": client,
            "server_name": format!("m{member}"),
            "jetstream": { "store_dir": own, "sync_interval": "always" },
            "cluster": { "name": "bench", "host": "127.0.0.1", "port": route, "routes": all },
        });
        let file = format!("{own}/settings.json");
        std::fs::write(&file, settings.to_string())?;
        servers.start(Command::new(program).args(["--config", &file]))?;
    }
    servers.endpoints = clients.iter().map(|port| loopback(*port)).collect();
    let endpoints = servers.endpoints.clone();
    servers
        .until_served(async || Session::connect(endpoints[0]).await?.make_bucket().await)
        .await?;
    servers
        .until_served(async || Session::connect(endpoints[2]).await?.put("served", b"v").await)
        .await?;
    Ok(servers)
}

/// The subject for a connection's answers. Connections to different members may have the same local
/// port.
fn inbox(local: SocketAddr, member: SocketAddr) -> String {
    format!("_INBOX.{}.{}", local.port(), member.port())
}

/// A connection in NATS' protocol.
pub(super) struct Session {
    socket: BufReader<TcpStream>,
    /// Where answers go.
    inbox: String,
}

impl Session {
    pub(super) async fn connect(endpoint: SocketAddr) -> Result<Session> {
        let socket = connect(endpoint).await?;
        let inbox = inbox(socket.get_ref().local_addr()?, endpoint);
        let mut session = Session { socket, inbox };
        let options = json!({
            "verbose": false, "pedantic": false, "headers": true, "no_responders": true, "protocol": 1,
            "lang": "synod-bench", "version": "1",
        });
        let hello = format!("CONNECT {options}\r\nSUB {} 1\r\n", session.inbox);
        session.socket.get_mut().write_all(hello.as_bytes()).await?;
        Ok(session)
    }

    async fn make_bucket(&mut self) -> Result<()> {
        let stream = json!({
            "name": STREAM, "subjects": [format!("{SUBJECTS}.>")], "max_msgs_per_subject": 1, "num_replicas": 3,
            "storage": "file", "discard": "new", "allow_rollup_hdrs": true, "deny_delete": true,
        });
        self.request(&format!("$JS.API.STREAM.CREATE.{STREAM}"), stream.to_string().as_bytes())
            .await
            .map(drop)
    }

    pub(super) async fn put(&mut self, key: &str, value: &[u8]) -> Result<()> {
        self.request(&format!("{SUBJECTS}.{key}"), value).await.map(drop)
    }

    pub(super) async fn get(&mut self, key: &str) -> Result<usize> {
        let wanted = json!({ "last_by_subj": format!("{SUBJECTS}.{key}") });
        let subject = format!("$JS.API.STREAM.MSG.GET.{STREAM}");
        let found = self.request(&subject, wanted.to_string().as_bytes()).await?;
        let data =
            found["message"]["data"].as_str().with_context(|| format!("{key} is missing"))?;
        // Base64: four letters for three bytes.
        Ok(data.len() / 4 * 3 - data.bytes().rev().take_while(|letter| *letter == b'=').count())
    }

    /// Sends a request to a subject; returns the answer, unless it is an error.
    async fn request(&mut self, subject: &str, body: &[u8]) -> Result<Value> {
        let mut request = format!("PUB {subject} {} {}\r\n", self.inbox, body.len()).into_bytes();
        request.extend_from_slice(body);
        request.extend_from_slice(b"\r\n");
        self.socket.get_mut().write_all(&request).await?;
        loop {
            let mut line = String::new();
            ensure!(
                self.socket.read_line(&mut line).await? > 0,
                "the server closed the connection"
            );
            let words: Vec<&str> = line.split_whitespace().collect();
            match words.first().copied() {
                Some("MSG") => {
                    let length: usize = words.last().context("no length")?.parse()?;
                    let mut answer = vec![0; length + 2];
                    self.socket.read_exact(&mut answer).await?;
                    let answer: Value = serde_json::from_slice(&answer)?;
                    return match answer.get("error") {
                        Some(error) => {
                            bail!("{}", error["description"].as_str().unwrap_or("an error"))
                        }
                        None => Ok(answer),
                    };
                }
                // Only headers: no server answers this subject yet.
                Some("HMSG") => {
                    let length: usize = words.last().context("no length")?.parse()?;
                    self.socket.read_exact(&mut vec![0; length + 2]).await?;
                    bail!("no server answers {subject}");
                }
                Some("PING") => self.socket.get_mut().write_all(b"PONG\r\n").await?,
                Some("-ERR") => bail!("{}", line.trim_end()),
                _ => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// No client gets the answers of another that shares one of its ports.
    #[test]
    fn inboxes_differ() {
        let inbox = |local, member| inbox(loopback(local), loopback(member));
        assert_ne!(inbox(40_000, 4222), inbox(40_000, 4223));
        assert_ne!(inbox(40_000, 4222), inbox(40_001, 4222));
    }
}
