//! Redis: a primary with two replicas, the append-only file synced at every write.

use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, bail, ensure};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;

use super::servers::{Servers, connect, loopback, printed_version};

pub(super) const PROMISE: &str = "put: on the primary's disk and in a replica's memory (WAIT 1), lost in some failovers; get: the primary's state";

pub(super) fn version(program: &Path) -> Result<String> {
    let text = printed_version(program)?;
    let version = text.split_whitespace().find_map(|word| word.strip_prefix("v="));
    Ok(format!("Redis {}", version.with_context(|| format!("{} is not Redis", program.display()))?))
}

pub(super) async fn start(program: &Path, directory: &Path) -> Result<Servers> {
    let mut servers = Servers::new(directory)?;
    let ports = servers.reserve_ports::<3>()?;
    for (member, port) in ports.into_iter().enumerate() {
        let mut command = Command::new(program);
        command.args([
            "--port",
            &port.to_string(),
            "--bind",
            "127.0.0.1",
            "--dir",
            &servers.own(member)?,
        ]);
        command.args([
            "--appendonly",
            "yes",
            "--appendfsync",
            "always",
            "--save",
            "",
            "--maxclients",
            "10000",
        ]);
        if member > 0 {
            command.args(["--replicaof", "127.0.0.1", &ports[0].to_string()]);
        }
        servers.start(&mut command)?;
    }
    let primary = loopback(ports[0]);
    servers.endpoints = vec![primary];
    // Served once a replica follows.
    servers
        .until_served(async || Session::connect(primary).await?.put("served", b"").await)
        .await?;
    Ok(servers)
}

/// A connection in Redis' protocol (RESP).
pub(super) struct Session(BufReader<TcpStream>);

/// An answer.
enum Answer {
    Word,
    Number(i64),
    /// A value's length; none: there is no such key.
    Value(Option<usize>),
}

impl Session {
    pub(super) async fn connect(endpoint: SocketAddr) -> Result<Session> {
        let socket = connect(endpoint).await?;
        Ok(Session(socket))
    }

    pub(super) async fn put(&mut self, key: &str, value: &[u8]) -> Result<()> {
        let mut request = command(&[b"SET", key.as_bytes(), value]);
        request.extend(command(&[b"WAIT", b"1", b"1000"]));
        self.0.get_mut().write_all(&request).await?;
        let Answer::Word = self.answer().await? else { bail!("no answer to SET") };
        let Answer::Number(replicas) = self.answer().await? else { bail!("no answer to WAIT") };
        ensure!(replicas > 0, "no replica has the write");
        Ok(())
    }

    pub(super) async fn get(&mut self, key: &str) -> Result<usize> {
        self.0.get_mut().write_all(&command(&[b"GET", key.as_bytes()])).await?;
        match self.answer().await? {
            Answer::Value(Some(length)) => Ok(length),
            _ => bail!("{key} is missing"),
        }
    }

    async fn answer(&mut self) -> Result<Answer> {
        let mut line = String::new();
        ensure!(self.0.read_line(&mut line).await? > 0, "the server closed the connection");
        let rest = line.get(1..).unwrap_or_default().trim_end();
        Ok(match line.as_bytes()[0] {
            b'+' => Answer::Word,
            b':' => Answer::Number(rest.parse()?),
            b'$' if rest == "-1" => Answer::Value(None),
            b'$' => {
                let length: usize = rest.parse()?;
                let mut value = vec![0; length + 2];
                self.0.read_exact(&mut value).await?;
                Answer::Value(Some(length))
            }
            _ => bail!("{rest}"),
        })
    }
}

fn command(words: &[&[u8]]) -> Vec<u8> {
    let mut out = format!("*{}\r\n", words.len()).into_bytes();
    for word in words {
        out.extend_from_slice(format!("${}\r\n", word.len()).as_bytes());
        out.extend_from_slice(word);
        out.extend_from_slice(b"\r\n");
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Words may hold anything, line ends included.
    #[test]
    fn commands_are_framed_by_length() {
        assert_eq!(
            command(&[b"SET", b"a\r\n", b""]),
            b"*3\r\n$3\r\nSET\r\n$3\r\na\r\n\r\n$0\r\n\r\n"
        );
    }
}
