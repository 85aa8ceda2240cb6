//! Two replicated counters behind one HTTP port. Each is a Raft group with a log and a leader of
//! its own. The peers of both connect through that port, with an HTTP upgrade and a token.
//!
//! ```sh
//! export PEER_TOKEN=secret
//! founders="127.0.0.1:8001 127.0.0.1:8002 127.0.0.1:8003"
//! cargo run --bin two_groups -- --create 1 data/1 $founders &
//! for id in 2 3; do cargo run --bin two_groups -- $id data/$id $founders & done
//! curl -X POST 127.0.0.1:8001/orders
//! curl 127.0.0.1:8002/orders 127.0.0.1:8003/visits
//! ```
//!
//! A real service would add its TLS in `dial` and in `accept`.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};

use hyper::body::Incoming;
use hyper::header::{AUTHORIZATION, CONNECTION, HOST, HeaderValue, UPGRADE};
use hyper::service::service_fn;
use hyper::upgrade::Upgraded;
use hyper::{Method, Request, Response, StatusCode, client, server};
use hyper_util::rt::TokioIo;
use synod::{BoxError, Config, Error, Node, StateMachine, Transport};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

const USAGE: &str = "usage: PEER_TOKEN=SECRET two_groups [--create] ID DIRECTORY ADDRESS...";
const GROUPS: [&str; 2] = ["orders", "visits"];

#[derive(Default, serde::Serialize, serde::Deserialize)]
#[serde(transparent)]
struct Counter(u64);

impl StateMachine for Counter {
    type Command = ();
    type Reply = u64;

    fn apply(&mut self, (): ()) -> u64 {
        self.0 += 1;
        self.0
    }
}

struct Group {
    transport: Transport,
    /// Empty while the node starts. Its peers must be able to connect by then.
    node: OnceLock<Node<Counter>>,
}

struct Service {
    groups: BTreeMap<&'static str, Group>,
    /// The `Authorization` header of peers.
    token: HeaderValue,
}

/// Connects to a group's node in the process at `address`.
async fn dial(
    address: String,
    group: &str,
    token: HeaderValue,
) -> Result<TokioIo<Upgraded>, BoxError> {
    let stream = TcpStream::connect(&address).await?;
    stream.set_nodelay(true)?;
    let (mut sender, connection) = client::conn::http1::handshake(TokioIo::new(stream)).await?;
    tokio::spawn(connection.with_upgrades());
    let request = Request::get(format!("/{group}"))
        .header(HOST, address)
        .header(AUTHORIZATION, token)
        .header(CONNECTION, "upgrade")
        .header(UPGRADE, "synod")
        .body(String::new())?;
    let response = sender.send_request(request).await?;
    if response.status() != StatusCode::SWITCHING_PROTOCOLS {
        return Err(format!("the peer has answered {}", response.status()).into());
    }
    Ok(TokioIo::new(hyper::upgrade::on(response).await?))
}

fn respond(status: StatusCode, body: impl ToString) -> Response<String> {
    let mut response = Response::new(body.to_string());
    *response.status_mut() = status;
    response
}

impl Service {
    async fn accept(self: Arc<Self>, listener: TcpListener) -> Result<(), BoxError> {
        loop {
            let (stream, _) = listener.accept().await?;
            stream.set_nodelay(true)?;
            let service = self.clone();
            let handler = service_fn(move |request| {
                let service = service.clone();
                async move { Ok::<_, !>(service.answer(request).await) }
            });
            let http = server::conn::http1::Builder::new();
            tokio::spawn(http.serve_connection(TokioIo::new(stream), handler).with_upgrades());
        }
    }

    async fn answer(&self, request: Request<Incoming>) -> Response<String> {
        let Some(group) = self.groups.get(request.uri().path().trim_matches('/')) else {
            return respond(StatusCode::NOT_FOUND, "no such counter");
        };
        if request.headers().get(UPGRADE).is_some_and(|protocol| protocol == "synod") {
            return self.upgrade(request, group.transport.clone());
        }
        let Some(node) = group.node.get() else {
            return respond(StatusCode::SERVICE_UNAVAILABLE, "this node is starting");
        };
        let outcome = if request.method() == Method::POST {
            node.propose(()).await
        } else {
            node.read(|counter| counter.0).await
        };
        match outcome {
            Ok(value) => respond(StatusCode::OK, value),
            Err(error @ (Error::Unavailable | Error::Busy | Error::Stopped(_))) => {
                respond(StatusCode::SERVICE_UNAVAILABLE, error)
            }
            Err(error) => respond(StatusCode::INTERNAL_SERVER_ERROR, error),
        }
    }

    /// Checks a peer's token, and hands its connection to the group's node.
    fn upgrade(&self, request: Request<Incoming>, transport: Transport) -> Response<String> {
        // Comparing keyed hashes does not reveal the token by its timing.
        let key = RandomState::new();
        if key.hash_one(request.headers().get(AUTHORIZATION)) != key.hash_one(Some(&self.token)) {
            return respond(StatusCode::FORBIDDEN, "wrong peer token");
        }
        tokio::spawn(async move {
            if let Ok(connection) = hyper::upgrade::on(request).await {
                transport.accept(TokioIo::new(connection));
            }
        });
        let mut response = respond(StatusCode::SWITCHING_PROTOCOLS, "");
        response.headers_mut().insert(CONNECTION, HeaderValue::from_static("upgrade"));
        response.headers_mut().insert(UPGRADE, HeaderValue::from_static("synod"));
        response
    }

    async fn run_group(self: Arc<Self>, name: &str, config: Config) -> Result<(), BoxError> {
        let group = &self.groups[name];
        // With its own name, a group refuses connections that were meant for the other group.
        let config = config.cluster_name(name).transport(group.transport.clone()).auto_replace();
        let node = Node::start(config, Counter(0)).await?;
        Ok(group.node.get_or_init(|| node).stopped().await?)
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), BoxError> {
    let token = std::env::var("PEER_TOKEN").map_err(|_| USAGE)?;
    let token = HeaderValue::from_str(&format!("Bearer {token}"))?;
    let mut arguments = std::env::args().skip(1).peekable();
    let creates = arguments.next_if_eq("--create").is_some();
    let id: u64 = arguments.next().ok_or(USAGE)?.parse()?;
    let directory = PathBuf::from(arguments.next().ok_or(USAGE)?);
    let founders: BTreeMap<u64, String> = (1..).zip(arguments).collect();
    let listener = TcpListener::bind(founders.get(&id).ok_or(USAGE)?).await?;

    let mut groups = BTreeMap::new();
    for name in GROUPS {
        let token = token.clone();
        let transport = Transport::new(move |address| dial(address, name, token.clone()));
        groups.insert(name, Group { transport, node: OnceLock::new() });
    }
    let service = Arc::new(Service { groups, token });
    let mut tasks = JoinSet::new();
    tasks.spawn(service.clone().accept(listener));
    for name in GROUPS {
        let config = Config::new(id, directory.join(name), founders.clone()).create_new(creates);
        tasks.spawn(service.clone().run_group(name, config));
    }
    tasks.join_next().await.expect("tasks were spawned")?
}
