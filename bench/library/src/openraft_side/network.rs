//! Persistent TCP connections with length-prefixed postcard messages. Appends are pipelined.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::stream::{self, BoxStream};
use futures_util::{Stream, StreamExt};
use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::RPCOption;
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, ConflictHint, SnapshotResponse, VoteRequest,
    VoteResponse,
};
use openraft::type_config::alias::{LogIdOf, SnapshotMetaOf, SnapshotOf, VoteOf};
use openraft::{BasicNode, RaftNetworkFactory, RaftNetworkV2, Snapshot};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Mutex;
use tokio::task::JoinSet;

use super::{Raft, Types};
use crate::counter::Counter;

#[derive(Serialize, Deserialize)]
enum Request {
    Vote(VoteRequest<Types>),
    Append(AppendEntriesRequest<Types>),
    Snapshot(VoteOf<Types>, SnapshotMetaOf<Types>, Counter),
    /// A stream of `Option<AppendEntriesRequest>` follows, answered by a stream of
    /// `Option<AppendReply>`. `None` ends each.
    Appends,
}

/// An [`AppendResult`] as it is sent, because openraft's own type has no encoding.
#[derive(Serialize, Deserialize)]
enum AppendReply {
    Matched(Option<LogIdOf<Types>>),
    Conflict { log_id: LogIdOf<Types>, hint: Option<Vec<LogIdOf<Types>>> },
    HigherVote(VoteOf<Types>),
}

impl AppendReply {
    fn new(result: AppendResult<Types>) -> Self {
        match result {
            Ok(matched) => Self::Matched(matched),
            Err(AppendError::Conflict { log_id, hint }) => {
                Self::Conflict { log_id, hint: hint.map(|hint| hint.log_ids) }
            }
            Err(AppendError::HigherVote(vote)) => Self::HigherVote(vote),
        }
    }

    fn into_result(self) -> AppendResult<Types> {
        match self {
            Self::Matched(matched) => Ok(matched),
            Self::Conflict { log_id, hint } => {
                Err(AppendError::Conflict { log_id, hint: hint.map(ConflictHint::new) })
            }
            Self::HigherVote(vote) => Err(AppendError::HigherVote(vote)),
        }
    }
}

struct Reader(BufReader<OwnedReadHalf>, Vec<u8>);

impl Reader {
    async fn receive<T: DeserializeOwned>(&mut self) -> io::Result<T> {
        let Reader(socket, buffer) = self;
        buffer.resize(socket.read_u32().await? as usize, 0);
        socket.read_exact(buffer).await?;
        postcard::from_bytes(buffer).map_err(io::Error::other)
    }
}

struct Writer(OwnedWriteHalf, Vec<u8>);

impl Writer {
    async fn send(&mut self, message: impl Serialize) -> io::Result<()> {
        let Writer(socket, buffer) = self;
        buffer.resize(4, 0);
        postcard::to_extend(&message, buffer).map_err(io::Error::other)?;
        let length = buffer.len() as u32 - 4;
        buffer[..4].copy_from_slice(&length.to_be_bytes());
        socket.write_all(buffer).await
    }
}

fn split(socket: TcpStream) -> io::Result<(Reader, Writer)> {
    socket.set_nodelay(true)?;
    let (reader, writer) = socket.into_split();
    Ok((
        Reader(BufReader::with_capacity(128 << 10, reader), Vec::new()),
        Writer(writer, Vec::new()),
    ))
}

/// Waits until all members accept connections, so that the first election succeeds.
pub async fn wait_for_listeners(members: impl Iterator<Item = &BasicNode>) {
    for member in members {
        while TcpStream::connect(&member.addr).await.is_err() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }
}

pub async fn serve(listener: TcpListener, raft: Raft) {
    while let Ok((socket, _)) = listener.accept().await {
        // After an error the peer connects again.
        tokio::spawn(serve_connection(socket, raft.clone()));
    }
}

async fn serve_connection(socket: TcpStream, raft: Raft) -> anyhow::Result<()> {
    let (reader, mut writer) = split(socket)?;
    let reader = Arc::new(Mutex::new(reader));
    loop {
        let request = reader.lock().await.receive().await?;
        match request {
            Request::Vote(request) => writer.send(raft.vote(request).await?).await?,
            Request::Append(request) => {
                writer.send(AppendReply::new(raft.append_entries(request).await?)).await?;
            }
            Request::Snapshot(vote, meta, snapshot) => {
                writer
                    .send(raft.install_full_snapshot(vote, Snapshot { meta, snapshot }).await?)
                    .await?;
            }
            Request::Appends => {
                let requests = stream::unfold(reader.clone(), |reader| async {
                    let request: Option<_> = reader.lock().await.receive().await.ok()?;
                    Some((request?, reader))
                });
                let mut results = Box::pin(raft.stream_append(requests));
                while let Some(result) = results.next().await.transpose()? {
                    let is_rejected = result.is_err();
                    writer.send(Some(AppendReply::new(result))).await?;
                    if is_rejected {
                        // The peer closes the connection. Closing it here could discard the reply.
                        drop(results);
                        tokio::io::copy(&mut reader.lock().await.0, &mut tokio::io::sink()).await?;
                        return Ok(());
                    }
                }
                writer.send(None::<AppendReply>).await?;
            }
        }
    }
}

pub struct Network;

impl RaftNetworkFactory<Types> for Network {
    type Network = Peer;

    async fn new_client(&mut self, _: u64, node: &BasicNode) -> Peer {
        Peer { address: node.addr.clone(), idle: None }
    }
}

pub struct Peer {
    address: String,
    /// Taken during a call, so that a cancelled call closes the connection.
    idle: Option<(Reader, Writer)>,
}

impl Peer {
    async fn begin(&mut self, request: Request) -> io::Result<(Reader, Writer)> {
        let (reader, mut writer) = match self.idle.take() {
            Some(connection) => connection,
            None => split(TcpStream::connect(&self.address).await?)?,
        };
        writer.send(request).await?;
        Ok((reader, writer))
    }

    async fn call<T: DeserializeOwned>(
        &mut self,
        request: Request,
    ) -> Result<T, Unreachable<Types>> {
        let (mut reader, writer) = self.begin(request).await.map_err(unreachable)?;
        let response = reader.receive().await.map_err(unreachable)?;
        self.idle = Some((reader, writer));
        Ok(response)
    }
}

fn unreachable(error: io::Error) -> Unreachable<Types> {
    Unreachable::new(&error)
}

type RpcResult<T> = Result<T, RPCError<Types>>;

impl RaftNetworkV2<Types> for Peer {
    type SnapshotData = Counter;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Types>,
        _: RPCOption,
    ) -> RpcResult<AppendResult<Types>> {
        Ok(self.call::<AppendReply>(Request::Append(request)).await?.into_result())
    }

    fn stream_append<'s, S>(
        &'s mut self,
        mut requests: S,
        _: RPCOption,
    ) -> BoxFuture<'s, RpcResult<BoxStream<'s, RpcResult<AppendResult<Types>>>>>
    where
        S: Stream<Item = AppendEntriesRequest<Types>> + Send + Unpin + 'static,
    {
        Box::pin(async move {
            let (reader, mut writer) = self.begin(Request::Appends).await.map_err(unreachable)?;
            let mut sending = JoinSet::new();
            sending.spawn(async move {
                while let Some(request) = requests.next().await {
                    writer.send(Some(request)).await?;
                }
                writer.send(None::<AppendEntriesRequest<Types>>).await.map(|()| writer)
            });
            let results = stream::try_unfold(
                (self, reader, sending),
                |(peer, mut reader, mut sending)| async {
                    if let Some(reply) =
                        reader.receive::<Option<AppendReply>>().await.map_err(unreachable)?
                    {
                        return Ok(Some((reply.into_result(), (peer, reader, sending))));
                    }
                    if let Some(Ok(Ok(writer))) = sending.join_next().await {
                        peer.idle = Some((reader, writer));
                    }
                    Ok(None)
                },
            );
            Ok(results.boxed())
        })
    }

    async fn vote(
        &mut self,
        request: VoteRequest<Types>,
        _: RPCOption,
    ) -> RpcResult<VoteResponse<Types>> {
        Ok(self.call(Request::Vote(request)).await?)
    }

    async fn full_snapshot(
        &mut self,
        vote: VoteOf<Types>,
        snapshot: SnapshotOf<Types, Counter>,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        tokio::select! {
            response = self.call(Request::Snapshot(vote, snapshot.meta, snapshot.snapshot)) => Ok(response?),
            closed = cancel => Err(closed.into()),
        }
    }
}
