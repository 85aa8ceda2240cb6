//! A replicated counter. Start three processes, each in a terminal of its own:
//!
//! ```sh
//! cargo run -- --create 1 data/1 127.0.0.1:7001 127.0.0.1:7002 127.0.0.1:7003
//! cargo run -- 2 data/2 127.0.0.1:7001 127.0.0.1:7002 127.0.0.1:7003
//! cargo run -- 3 data/3 127.0.0.1:7001 127.0.0.1:7002 127.0.0.1:7003
//! ```
//!
//! Type `add 5` or `get` into any of them. Kill them and start them again, now without
//! `--create`: the value stays.

use std::process::ExitCode;

use serde::{Deserialize, Serialize};
use synod::{BoxError, Config, Node, StateMachine};

const USAGE: &str = "usage: counter [--create] ID DATA_DIR ADDRESS...  (ID is the position of this node's host:port, from 1)";

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Counter {
    value: u64,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Add(u64);

impl StateMachine for Counter {
    type Command = Add;
    type Reply = u64;

    fn apply(&mut self, Add(amount): Add) -> u64 {
        self.value = self.value.saturating_add(amount);
        self.value
    }
}

async fn answer(node: &Node<Counter>, line: &str) -> Result<u64, BoxError> {
    match line.split_whitespace().collect::<Vec<_>>()[..] {
        ["add", amount] => Ok(node.propose(Add(amount.parse()?)).await?),
        ["get"] => Ok(node.read(|counter| counter.value).await?),
        _ => Err("type `add NUMBER` or `get`".into()),
    }
}

async fn run() -> Result<(), BoxError> {
    let mut arguments = std::env::args().skip(1).peekable();
    let creates = arguments.next_if_eq("--create").is_some();
    let id = arguments.next().and_then(|id| id.parse().ok()).ok_or(USAGE)?;
    let data_dir = arguments.next().ok_or(USAGE)?;
    let config = Config::new(id, data_dir, (1..).zip(arguments)).create_new(creates);
    let node = Node::start(config, Counter::default()).await?;
    // The node has threads of its own, so this one may block.
    for line in std::io::stdin().lines() {
        match answer(&node, &line?).await {
            Ok(value) => println!("{value}"),
            Err(error) => println!("error: {error}"),
        }
    }
    // The other nodes still need this one.
    Ok(node.stopped().await?)
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    run()
        .await
        .inspect_err(|error| eprintln!("{error}"))
        .map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS)
}

#[test]
fn the_counter_survives_simulated_faults() {
    synod::sim::Simulation::new(Counter::default, |rng| Add(rng.below(10))).seeds(1..=10).check();
}
