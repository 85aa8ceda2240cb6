//! Tagged enums and flattened maps on real nodes, across versions of a program.

use std::collections::HashMap;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use synod::{Node, StateMachine};

use crate::site::{Site, fails_with, until};

/// Keeps its commands. Each `BUILD` counts as another program. Build 3 has a bug, and keeps none.
#[derive(Serialize, Deserialize)]
struct Journal<C, const BUILD: u8 = 0>(Vec<C>);

impl<C, const BUILD: u8> Default for Journal<C, BUILD> {
    fn default() -> Self {
        Journal(Vec::new())
    }
}

impl<C: Serialize + DeserializeOwned + Send + 'static, const BUILD: u8> StateMachine
    for Journal<C, BUILD>
{
    type Command = C;
    type Reply = ();

    fn apply(&mut self, command: C) {
        if BUILD != 3 {
            self.0.push(command);
        }
    }
}

#[derive(Serialize, Deserialize)]
#[serde(tag = "kind")]
enum Original {
    Lease { ttl: u32 },
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "kind")]
enum WithAlias {
    Lease {
        #[serde(alias = "ttl")]
        seconds: Option<u32>,
    },
}

#[derive(Serialize, Deserialize)]
#[serde(tag = "kind")]
enum WithoutAlias {
    Lease { seconds: Option<u32> },
}

#[tokio::test]
async fn a_rename_in_a_tagged_enum_needs_an_alias_for_the_log_and_the_snapshot() {
    for source in ["command", "snapshot"] {
        let site = Site::with_founders(1);
        let node = Node::start(site.config(1), Journal::<Original>(Vec::new())).await.unwrap();
        node.propose(Original::Lease { ttl: 60 }).await.unwrap();
        if source == "snapshot" {
            node.snapshot().await.unwrap();
        }
        drop(node);

        let start = Node::start(site.config(1), Journal::<WithoutAlias>(Vec::new())).await;
        fails_with(start, &[source, "`ttl`"]);
        let node = Node::start(site.config(1), Journal::<WithAlias>(Vec::new())).await.unwrap();
        let leases = node.read(|journal| journal.0.clone()).await.unwrap();
        assert_eq!(leases, [WithAlias::Lease { seconds: Some(60) }]);
    }
}

#[derive(Serialize, Deserialize)]
struct Settings {
    #[serde(flatten)]
    values: HashMap<String, u32>,
}

/// Runs build 1 beside another build, and returns whether their states compare as different.
async fn differs_from_build<const BUILD: u8>() -> bool {
    let settings = || Settings { values: (0..20).map(|key| (key.to_string(), key)).collect() };
    let site = Site::with_founders(2);
    let old = Node::start(site.config(1), Journal::<Settings, 1>(Vec::new())).await.unwrap();
    let new = Node::start(site.config(2), Journal::<Settings, BUILD>(Vec::new())).await.unwrap();
    until(async || old.read(|_| ()).await.is_ok()).await;
    new.propose(settings()).await.unwrap();
    old.propose(settings()).await.unwrap();

    let comparison = new.compare_states().await.unwrap();
    assert_eq!(comparison.digests.len(), 2);
    comparison.differs()
}

#[tokio::test]
async fn flattened_hash_maps_are_equal_in_a_deployment_and_in_a_comparison() {
    assert!(!differs_from_build::<2>().await);
    assert!(differs_from_build::<3>().await);
}
