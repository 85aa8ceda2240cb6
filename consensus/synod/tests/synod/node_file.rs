//! A damaged `node.json` is restored from its copy, rebuilt from the log, or leads to a replacement.

use std::fs;

use synod::protocol::Raft;
use synod::{Config, Node};

use crate::joining::{ledger, until_sum};
use crate::site::{Site, fails_with};

const BOTH: [&str; 2] = ["node.json", "node.json.copy"];

/// Changes the ID, so that the file is still valid JSON.
fn damage(site: &Site, id: u64, names: &[&str]) {
    assert!(site.is_created());
    for name in names {
        let path = site.1.path().join(id.to_string()).join(name);
        let text = fs::read_to_string(&path).unwrap();
        fs::write(path, text.replace("\"id\": ", "\"id\": 1")).unwrap();
    }
}

/// The only member needs no peer for that.
#[tokio::test]
async fn a_founder_repairs_its_file() {
    let site = Site::with_founders(1);
    for (sum, names) in (1..).zip([&BOTH[..1], &BOTH[1..], &BOTH, &[]]) {
        let node = Node::start(site.config(1), ledger(&site, 1)).await.unwrap();
        assert_eq!(node.propose(1).await, Ok(sum));
        node.shutdown().await.unwrap();
        damage(&site, 1, names);
    }
}

/// Without its log a node is replaced. With its log it keeps the new ID, which only peers know.
#[tokio::test]
async fn a_member_is_replaced_or_asks_its_peers() {
    let site = Site::with_founders(3);
    let mut nodes = site.start_each::<Raft, _>(Config::auto_replace, |id| ledger(&site, id)).await;
    nodes[0].propose(5).await.unwrap();
    nodes.remove(0).shutdown().await.unwrap();
    damage(&site, 1, &BOTH);
    for file in fs::read_dir(site.1.path().join("1")).unwrap().map(Result::unwrap) {
        if file.file_name().to_string_lossy().starts_with("log-") {
            fs::remove_file(file.path()).unwrap();
        }
    }
    fails_with(Node::start(site.config(1), ledger(&site, 1)).await, &["node.json", "damaged"]);

    let mut ids = Vec::new();
    for config in [site.config(1).auto_replace(), site.config(1)] {
        let node = Node::start(config, ledger(&site, 1)).await.unwrap();
        until_sum(&node, 5).await;
        ids.push(node.status().id);
        node.shutdown().await.unwrap();
        damage(&site, 1, &BOTH);
    }
    assert!(ids[0] != 1 && ids[0] == ids[1], "{ids:?}");
}
