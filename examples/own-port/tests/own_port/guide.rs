//! Every Rust block of `docs/library.md` is an excerpt of this file or of `kv_service`, so it
//! compiles.

#![allow(dead_code, reason = "the check is that this code compiles")]

use serde::{Deserialize, Serialize};
use synod::{BoxError, Config, Error, Node, RequestId, StateMachine};

#[derive(Default, Serialize, Deserialize)]
struct Counter {
    value: u64,
}

impl StateMachine for Counter {
    type Command = u64;
    type Reply = u64;

    fn apply(&mut self, amount: u64) -> u64 {
        self.value = self.value.saturating_add(amount);
        self.value
    }
}

async fn count(is_new_cluster: bool) -> Result<u64, BoxError> {
    let founders = [(1, "10.0.0.1:7001"), (2, "10.0.0.2:7001"), (3, "10.0.0.3:7001")];
    let config = Config::new(1, "data", founders).tls("node.pem", "node.key", "ca.pem");
    let node = Node::start(config.create_new(is_new_cluster), Counter::default()).await?;
    node.propose(5).await?;
    Ok(node.read(|counter| counter.value).await?)
}

async fn add_once(node: &Node<Counter>, id: RequestId) -> Result<u64, Error> {
    loop {
        match node.propose_once(id, 5).await {
            Err(Error::InDoubt { stop: None }) => {
                tokio::time::sleep(std::time::Duration::from_millis(100)).await;
            }
            outcome => return outcome,
        }
    }
}

#[test]
fn the_guide_has_compiled_code() {
    let guide = include_str!("../../../../docs/library.md");
    let service = include_str!("../../src/bin/kv_service.rs");
    for rest in guide.split("```rust\n").skip(1) {
        let (block, _) = rest.split_once("```").expect("the block ends");
        let is_compiled = service.contains(block) || include_str!("guide.rs").contains(block);
        assert!(is_compiled, "this block differs from its source:\n{block}");
    }
}

/// The API documentation replaces each link to a file of the repository, which it cannot reach.
#[test]
fn the_links_of_the_guide_work_in_the_api_documentation() {
    let guide = include_str!("../../../../docs/library.md");
    let module = include_str!("../../../../consensus/synod/src/guide.rs");
    assert!(!guide.contains("]("), "define the link at the end of the page");
    for (label, _) in guide.lines().filter_map(|line| line.split_once("]: ")) {
        assert!(module.contains(&format!("//! {label}]: ")), "guide.rs lacks {label}]");
    }
}
