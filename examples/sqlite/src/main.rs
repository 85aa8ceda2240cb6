//! A shell for the replicated database: it answers each line of its input with one line. See the
//! README.

use std::{path::PathBuf, process::ExitCode};

use replicated_sqlite::{Database, sql};
use synod::{BoxError, Config, Node};

const USAGE: &str = "usage: replicated-sqlite [--create] ID DIRECTORY FOUNDER'S-ADDRESS...
   or: replicated-sqlite OWN-ADDRESS DIRECTORY MEMBER'S-ADDRESS...";

async fn answer(node: &Node<Database>, line: &str) -> Result<String, BoxError> {
    let done = |()| "ok".to_owned();
    Ok(match line.splitn(3, ' ').collect::<Vec<_>>()[..] {
        [".status"] => format!("{:?}", node.status()),
        [".followers"] => format!("{:?}", node.followers().await),
        [".compare"] => format!("{:?}", node.compare_states().await?),
        [".snapshot"] => node.snapshot().await?.to_string(),
        [".backup", path] => node.backup(path).await.map(done)?,
        [".add", id, address] => node.add_learner(id.parse()?, address).await.map(done)?,
        [".promote", id] => node.promote(id.parse()?).await.map(done)?,
        [".client"] => node.new_client().to_string(),
        [".once", id, sql] => node.propose_once(id.parse()?, sql.to_owned()).await??.to_string(),
        [first, ..] if first.eq_ignore_ascii_case("select") => {
            let mut rows = Vec::new();
            node.read(|database| sql::query(&database.connection, line, &mut rows)).await??;
            String::from_utf8_lossy(&rows).replace('\n', "\\n")
        }
        _ => node.propose(line.to_owned()).await??.to_string(),
    })
}

async fn run() -> Result<(), BoxError> {
    let mut arguments = std::env::args().skip(1).peekable();
    let creates = arguments.next_if_eq("--create").is_some();
    let (name, directory) =
        arguments.next().zip(arguments.next().map(PathBuf::from)).ok_or(USAGE)?;
    let config = match name.parse() {
        Ok(id) => Config::new(id, directory.join("log"), (1..).zip(arguments)),
        Err(_) => Config::join(directory.join("log"), name, arguments),
    };
    let node = Node::start(config.create_new(creates), Database::open(&directory)?).await?;
    for line in std::io::stdin().lines() {
        println!(
            "{}",
            answer(&node, line?.trim()).await.unwrap_or_else(|error| format!("error: {error}"))
        );
    }
    Ok(node.stopped().await?)
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    run()
        .await
        .inspect_err(|error| eprintln!("{error}"))
        .map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS)
}
