//! A client of one member at a time, over the JSON gateway that etcd has, too. It keeps the session
//! token.

use std::net::SocketAddr;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};
use synod_rig::{Program, http};

use crate::lab::Reading;

/// How a call ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Answer {
    /// What the key holds; 0 where there is nothing, and after a write.
    Said(u64),
    /// It was never sent, or refused permanently.
    Refused,
    /// It is unknown whether it was carried out.
    Unknown,
}

/// One client: a connection to whichever member it asked last, and what it has seen.
pub(super) struct Client {
    server: Server,
    patience: Duration,
    connection: Option<http::Client>,
    /// The session's token, where the server gives any.
    token: String,
}

impl Client {
    pub(super) fn new(program: &Program, patience: Duration) -> Client {
        let server = if program.is_synod() { Server::Synod } else { Server::Etcd };
        Client { server, patience, connection: None, token: String::new() }
    }

    pub(super) fn put(
        &mut self,
        at: SocketAddr,
        key: &str,
        value: u64,
        reading: Reading,
    ) -> Answer {
        let body =
            json!({ "key": STANDARD.encode(key), "value": STANDARD.encode(value.to_string()) });
        match self.call(at, "/v3/kv/put", &body, session(reading), None) {
            Ok(_) => Answer::Said(0),
            Err(failed) => failed,
        }
    }

    pub(super) fn get(&mut self, at: SocketAddr, key: &str, reading: Reading) -> Answer {
        let mut body = json!({ "key": STANDARD.encode(key) });
        let mut consistency = None;
        match self.server {
            Server::Etcd => body["serializable"] = json!(reading != Reading::Linearizable),
            Server::Synod => consistency = Some(reading.name()),
        }
        let answer = match self.call(at, "/v3/kv/range", &body, session(reading), consistency) {
            Ok(answer) => answer,
            // A read without an answer has changed nothing.
            Err(_) => return Answer::Refused,
        };
        let held = answer["kvs"][0]["value"].as_str().map(|text| STANDARD.decode(text));
        match held {
            None => Answer::Said(0),
            Some(Ok(bytes)) => {
                match std::str::from_utf8(&bytes).ok().and_then(|text| text.parse().ok()) {
                    Some(value) => Answer::Said(value),
                    None => Answer::Refused,
                }
            }
            Some(Err(_)) => Answer::Refused,
        }
    }

    fn call(
        &mut self,
        at: SocketAddr,
        path: &str,
        body: &Value,
        session: Session,
        consistency: Option<&str>,
    ) -> Result<Value, Answer> {
        let connection = match &mut self.connection {
            Some(connection) if connection.address() == at => connection,
            other => other.insert(http::Client::new(at).with_timeout(self.patience)),
        };
        connection.headers.clear();
        if session == Session::Kept && !self.token.is_empty() {
            connection.headers.push(("synod-session".to_owned(), self.token.clone()));
        }
        if let Some(consistency) = consistency {
            connection.headers.push(("synod-consistency".to_owned(), consistency.to_owned()));
        }
        connection.connect().map_err(|_| Answer::Refused)?;
        let response = connection.post(path, body.to_string()).map_err(|_| Answer::Unknown)?;
        // An error may come after the write was proposed.
        let answer = response.json().map_err(|_| Answer::Unknown)?;
        if let Some(token) = response.header("synod-session") {
            token.clone_into(&mut self.token);
        }
        Ok(answer)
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
    if matches!(reading, Reading::Sequential | Reading::Causal) {
        Session::Kept
    } else {
        Session::None
    }
}
