//! ZooKeeper: an ensemble of three, which syncs every write by default.

use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, bail, ensure};
use tokio::io::{AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;

use super::servers::{Servers, connect, loopback};

pub(super) const PROMISE: &str =
    "put: on the disks of a majority; get: after `sync`, which a replaced leader may still answer";

/// Operations, by the numbers of its protocol.
const CREATE: i32 = 1;
const GET_DATA: i32 = 4;
const SET_DATA: i32 = 5;
const SYNC: i32 = 9;

const NODE_EXISTS: i32 = -110;

/// The version in the name of its jar.
pub(super) fn version(jars: &Path) -> Result<String> {
    let directory =
        std::fs::read_dir(jars).with_context(|| format!("cannot read {}", jars.display()))?;
    let names = directory.filter_map(|entry| entry.ok()?.file_name().into_string().ok());
    let version = names.filter_map(|name| {
        let version = name.strip_prefix("zookeeper-")?.strip_suffix(".jar")?;
        version.starts_with(|first: char| first.is_ascii_digit()).then(|| version.to_owned())
    });
    let version = version
        .min()
        .with_context(|| format!("there is no zookeeper-VERSION.jar in {}", jars.display()))?;
    Ok(format!("ZooKeeper {version}"))
}

pub(super) async fn start(jars: &Path, directory: &Path) -> Result<Servers> {
    let mut servers = Servers::new(directory)?;
    let ports = servers.reserve_ports::<9>()?;
    let ensemble: String = (0..3)
        .map(|member| {
            format!("server.{}=127.0.0.1:{}:{}\n", member + 1, ports[3 + member], ports[6 + member])
        })
        .collect();
    for (member, client) in ports[..3].iter().enumerate() {
        let own = servers.own(member)?;
        std::fs::write(format!("{own}/myid"), format!("{}\n", member + 1))?;
        let settings = format!(
            "tickTime=2000\ninitLimit=10\nsyncLimit=5\ndataDir={own}\nclientPort={client}\nclientPortAddress=127.0.0.1\n\
             maxClientCnxns=0\nadmin.enableServer=false\n{ensemble}"
        );
        let file = format!("{own}/zoo.cfg");
        std::fs::write(&file, settings)?;
        let classes = format!("{}/*", jars.display());
        servers.start(Command::new("java").args([
            "-cp",
            &classes,
            "org.apache.zookeeper.server.quorum.QuorumPeerMain",
            &file,
        ]))?;
    }
    servers.endpoints = ports[..3].iter().map(|port| loopback(*port)).collect();
    for endpoint in servers.endpoints.clone() {
        servers
            .until_served(async || Session::connect(endpoint).await?.create("served", b"").await)
            .await?;
    }
    Ok(servers)
}

/// A session, in ZooKeeper's protocol: numbers are big-endian, texts and data begin with their
/// length.
pub(super) struct Session {
    socket: BufReader<TcpStream>,
    number: i32,
}

impl Session {
    pub(super) async fn connect(endpoint: SocketAddr) -> Result<Session> {
        let socket = connect(endpoint).await?;
        let mut session = Session { socket, number: 0 };
        // Version, last transaction seen, timeout in milliseconds, session, password, whether reads
        // alone will do.
        let mut hello = Vec::new();
        hello.extend(0i32.to_be_bytes());
        hello.extend(0i64.to_be_bytes());
        hello.extend(30_000i32.to_be_bytes());
        hello.extend(0i64.to_be_bytes());
        put_bytes(&mut hello, &[0; 16]);
        hello.push(0);
        let mut frame = Vec::new();
        put_bytes(&mut frame, &hello);
        session.socket.get_mut().write_all(&frame).await?;
        let answer = session.frame().await?;
        // Version, then the granted timeout: none where the session is refused.
        ensure!(
            answer.get(4..8).is_some_and(|granted| granted != [0; 4]),
            "the session was refused"
        );
        Ok(session)
    }

    /// Creates a node; one that exists will do.
    pub(super) async fn create(&mut self, key: &str, value: &[u8]) -> Result<()> {
        let mut body = path(key);
        put_bytes(&mut body, value);
        // One rule: the world may do everything. Then the flags: a lasting node.
        body.extend(1i32.to_be_bytes());
        body.extend(31i32.to_be_bytes());
        put_bytes(&mut body, b"world");
        put_bytes(&mut body, b"anyone");
        body.extend(0i32.to_be_bytes());
        self.send(&[(CREATE, &body)]).await?;
        match self.answer().await? {
            (0 | NODE_EXISTS, _) => Ok(()),
            (error, _) => bail!("create {key}: error {error}"),
        }
    }

    pub(super) async fn put(&mut self, key: &str, value: &[u8]) -> Result<()> {
        let mut body = path(key);
        put_bytes(&mut body, value);
        // Any version.
        body.extend((-1i32).to_be_bytes());
        self.send(&[(SET_DATA, &body)]).await?;
        let (error, _) = self.answer().await?;
        ensure!(error == 0, "set {key}: error {error}");
        Ok(())
    }

    pub(super) async fn get(&mut self, key: &str) -> Result<usize> {
        let mut body = path(key);
        let synced = body.clone();
        // Without a watch.
        body.push(0);
        self.send(&[(SYNC, &synced), (GET_DATA, &body)]).await?;
        let (error, _) = self.answer().await?;
        ensure!(error == 0, "sync {key}: error {error}");
        let (error, data) = self.answer().await?;
        ensure!(error == 0, "get {key}: error {error}");
        let length = data.first_chunk().context("the response has no data")?;
        Ok(usize::try_from(i32::from_be_bytes(*length)).unwrap_or(0))
    }

    async fn send(&mut self, requests: &[(i32, &[u8])]) -> Result<()> {
        let mut frames = Vec::new();
        for (operation, body) in requests {
            self.number = self.number.wrapping_add(1) & i32::MAX;
            let mut request = Vec::with_capacity(body.len() + 8);
            request.extend(self.number.to_be_bytes());
            request.extend(operation.to_be_bytes());
            request.extend_from_slice(body);
            put_bytes(&mut frames, &request);
        }
        Ok(self.socket.get_mut().write_all(&frames).await?)
    }

    /// The error of an answer, and its body. The header is a number, a transaction and the error.
    async fn answer(&mut self) -> Result<(i32, Vec<u8>)> {
        let mut frame = self.frame().await?;
        let error = frame
            .get(12..16)
            .and_then(|error| error.first_chunk())
            .context("the response has no header")?;
        let error = i32::from_be_bytes(*error);
        Ok((error, frame.split_off(16)))
    }

    async fn frame(&mut self) -> Result<Vec<u8>> {
        let length = self.socket.read_u32().await? as usize;
        ensure!(length <= 4 << 20, "invalid response length: {length} bytes");
        let mut frame = vec![0; length];
        self.socket.read_exact(&mut frame).await?;
        Ok(frame)
    }
}

fn path(key: &str) -> Vec<u8> {
    let mut out = Vec::new();
    put_bytes(&mut out, format!("/{key}").as_bytes());
    out
}

fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    out.extend((bytes.len() as u32).to_be_bytes());
    out.extend_from_slice(bytes);
}
