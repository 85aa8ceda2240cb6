//! Serves the job queue over TCP: one line for each request, and one for each reply. See README.md.

use std::process::ExitCode;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use jobs::{Command, Queue, Reply};
use synod::{BoxError, Config, Node};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};

const USAGE: &str = "usage: jobs [--create] ID DATA_DIR CLIENT_ADDRESS PEER_ADDRESS...  (ID is the position of this node's peer address, from 1)";
const REQUESTS: &str = "expected `enqueue TEXT`, `claim SECONDS`, `complete ID ATTEMPT` or `stats`";
const LINE_BYTES_MAX: u64 = 64 << 10;

async fn answer(node: &Node<Queue>, line: &str) -> Result<String, BoxError> {
    let now = SystemTime::now().duration_since(UNIX_EPOCH)?.as_millis() as u64;
    let command = match line.split_once(' ').unwrap_or((line, "")) {
        ("enqueue", text) if !text.is_empty() => Command::Enqueue { payload: text.to_owned() },
        ("claim", seconds) => {
            Command::Claim { now, timeout: seconds.parse::<u64>()?.saturating_mul(1000) }
        }
        ("complete", claim) => {
            let (id, attempt) = claim.split_once(' ').ok_or(REQUESTS)?;
            Command::Complete { id: id.parse()?, attempt: attempt.parse()? }
        }
        ("stats", "") => return Ok(node.read(|queue| stats(queue, now)).await?),
        _ => return Err(REQUESTS.into()),
    };
    Ok(match node.propose(command).await? {
        Reply::Enqueued { id } => format!("enqueued {id}"),
        Reply::Claimed { id, attempt, payload } => format!("job {id} {attempt} {payload}"),
        Reply::Empty => "empty".to_owned(),
        Reply::Completed => "completed".to_owned(),
        Reply::NotClaimed => "not claimed".to_owned(),
    })
}

fn stats(queue: &Queue, now: u64) -> String {
    let waiting = queue.visible(now).count();
    format!(
        "waiting {waiting} claimed {} completed {}",
        queue.jobs.len() - waiting,
        queue.completed
    )
}

async fn serve(node: Node<Queue>, stream: TcpStream) -> std::io::Result<()> {
    let mut stream = BufReader::new(stream);
    loop {
        let mut line = String::new();
        (&mut stream).take(LINE_BYTES_MAX).read_line(&mut line).await?;
        if !line.ends_with('\n') {
            return Ok(()); // The client has gone, or its line is too long.
        }
        let reply =
            answer(&node, line.trim_end()).await.unwrap_or_else(|error| format!("error: {error}"));
        stream.write_all(format!("{reply}\n").as_bytes()).await?;
    }
}

async fn accept(node: Node<Queue>, listener: TcpListener) {
    loop {
        match listener.accept().await {
            Ok((stream, _)) => _ = tokio::spawn(serve(node.clone(), stream)),
            Err(error) => {
                eprintln!("cannot accept a connection: {error}");
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
        }
    }
}

async fn run() -> Result<(), BoxError> {
    let mut arguments = std::env::args().skip(1).peekable();
    let creates = arguments.next_if_eq("--create").is_some();
    let id = arguments.next().and_then(|id| id.parse().ok()).ok_or(USAGE)?;
    let data_dir = arguments.next().ok_or(USAGE)?;
    let listener = TcpListener::bind(arguments.next().ok_or(USAGE)?).await?;
    let config = Config::new(id, data_dir, (1..).zip(arguments)).create_new(creates);
    let node = Node::start(config, Queue::default()).await?;
    println!("serving clients on {}", listener.local_addr()?);
    tokio::spawn(accept(node.clone(), listener));
    Ok(node.stopped().await?)
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    run()
        .await
        .inspect_err(|error| eprintln!("{error}"))
        .map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS)
}
