//! A client of one member at a time, over the JSON gateway that etcd has, too. It keeps the session token, which the
//! harness's gRPC client does not see.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};
use synod_harness::cluster::Program;

use crate::lab::Reading;

/// How a call ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Answer {
    /// What the key holds; 0 where there is nothing, and after a write.
    Said(u64),
    /// It was never sent, or refused for good.
    Refused,
    /// It is unknown whether it was carried out.
    Unknown,
}

/// One client: a connection to whichever member it asked last, and what it has seen.
pub(super) struct Client {
    server: Server,
    patience: Duration,
    line: Option<(SocketAddr, BufReader<TcpStream>)>,
    /// The session's token, where the server gives any.
    token: String,
}

impl Client {
    pub(super) fn new(program: &Program, patience: Duration) -> Client {
        let server = if program.subcommand.is_some() { Server::Synod } else { Server::Etcd };
        Client { server, patience, line: None, token: String::new() }
    }

    pub(super) fn put(&mut self, at: SocketAddr, key: &str, value: u64, reading: Reading) -> Answer {
        let body = json!({ "key": STANDARD.encode(key), "value": STANDARD.encode(value.to_string()) });
        match self.call(at, "/v3/kv/put", &body, session(reading), "") {
            Ok(_) => Answer::Said(0),
            Err(failed) => failed,
        }
    }

    pub(super) fn get(&mut self, at: SocketAddr, key: &str, reading: Reading) -> Answer {
        let mut body = json!({ "key": STANDARD.encode(key) });
        let mut headers = String::new();
        match self.server {
            Server::Etcd => body["serializable"] = json!(reading != Reading::Linearizable),
            Server::Synod => headers = format!("synod-consistency: {}\r\n", reading.name()),
        }
        let answer = match self.call(at, "/v3/kv/range", &body, session(reading), &headers) {
            Ok(answer) => answer,
            // A read without an answer has changed nothing.
            Err(_) => return Answer::Refused,
        };
        let held = answer["kvs"][0]["value"].as_str().map(|text| STANDARD.decode(text));
        match held {
            None => Answer::Said(0),
            Some(Ok(bytes)) => match std::str::from_utf8(&bytes).ok().and_then(|text| text.parse().ok()) {
                Some(value) => Answer::Said(value),
                None => Answer::Refused,
            },
            Some(Err(_)) => Answer::Refused,
        }
    }

    fn call(
        &mut self,
        at: SocketAddr,
        path: &str,
        body: &Value,
        session: Session,
        headers: &str,
    ) -> Result<Value, Answer> {
        if self.line.as_ref().is_none_or(|(known, _)| *known != at) {
            let line = TcpStream::connect_timeout(&at, self.patience).map_err(|_| Answer::Refused)?;
            let limits = line.set_read_timeout(Some(self.patience)).and_then(|()| line.set_nodelay(true));
            limits.map_err(|_| Answer::Refused)?;
            self.line = Some((at, BufReader::new(line)));
        }
        let Some((_, line)) = &mut self.line else { return Err(Answer::Refused) };
        let token = if session == Session::Kept && !self.token.is_empty() {
            format!("synod-session: {}\r\n", self.token)
        } else {
            String::new()
        };
        let body = body.to_string();
        let request = format!(
            "POST {path} HTTP/1.1\r\nhost: {at}\r\ncontent-type: application/json\r\ncontent-length: {}\r\n{token}{headers}\r\n{body}",
            body.len()
        );
        let answered = line.get_mut().write_all(request.as_bytes()).and_then(|()| read_answer(line));
        match answered {
            Ok((200, token, body)) => {
                if let Some(token) = token {
                    self.token = token;
                }
                serde_json::from_slice(&body).map_err(|_| Answer::Unknown)
            }
            // An error may come after the write was proposed.
            Ok(_) => Err(Answer::Unknown),
            Err(_) => {
                self.line = None;
                Err(Answer::Unknown)
            }
        }
    }
}

/// Whose gateway it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Server {
    /// Ours: a header says how much a read wants to see.
    Synod,
    /// Etcd's: a read is linearizable or serializable.
    Etcd,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Session {
    Kept,
    None,
}

fn session(reading: Reading) -> Session {
    if matches!(reading, Reading::Sequential | Reading::Causal) { Session::Kept } else { Session::None }
}

/// More than that is no answer to these questions.
const BODY_MAX: usize = 1 << 20;

/// Status, token and body of an answer.
fn read_answer(line: &mut BufReader<TcpStream>) -> std::io::Result<(u16, Option<String>, Vec<u8>)> {
    use std::io::{Error, ErrorKind};
    let wrong = || Error::from(ErrorKind::InvalidData);
    let mut text = String::new();
    line.read_line(&mut text)?;
    let status = text.split(' ').nth(1).and_then(|code| code.parse().ok()).ok_or_else(wrong)?;
    let (mut length, mut token, mut is_chunked) = (0, None, false);
    loop {
        text.clear();
        if line.read_line(&mut text)? == 0 {
            return Err(ErrorKind::UnexpectedEof.into());
        }
        let Some((name, value)) = text.trim_end().split_once(':') else { break };
        match name.to_ascii_lowercase().as_str() {
            "content-length" => length = value.trim().parse().map_err(|_| wrong())?,
            "transfer-encoding" => is_chunked = value.trim().eq_ignore_ascii_case("chunked"),
            "synod-session" => token = Some(value.trim().to_owned()),
            _ => {}
        }
    }
    let mut body = Vec::new();
    loop {
        if is_chunked {
            text.clear();
            line.read_line(&mut text)?;
            length = usize::from_str_radix(text.trim(), 16).map_err(|_| wrong())?;
        }
        if body.len() + length > BODY_MAX {
            return Err(wrong());
        }
        let start = body.len();
        body.resize(start + length, 0);
        line.read_exact(&mut body[start..])?;
        if !is_chunked {
            return Ok((status, token, body));
        }
        text.clear();
        line.read_line(&mut text)?;
        if length == 0 {
            return Ok((status, token, body));
        }
    }
}
