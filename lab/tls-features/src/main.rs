//! Runs a cluster over TLS, and then uses rustls as a program does that installs no provider.
//! `check` builds it with each combination of features.

use std::net::TcpListener;
use std::time::Duration;

use synod::{BoxError, Config, Node, StateMachine};

#[derive(Default, serde::Serialize, serde::Deserialize)]
struct Echo;

impl StateMachine for Echo {
    type Command = String;
    type Reply = String;

    fn apply(&mut self, text: String) -> String {
        text
    }
}

/// Starts three nodes, and returns for each whether it can commit a command.
async fn cluster(secure: impl Fn(u64, Config) -> Config) -> Result<Vec<bool>, BoxError> {
    let directory = tempfile::tempdir()?;
    // Not from `lab/rig`, which would enable a provider.
    let ports = (0..3).map(|_| TcpListener::bind("127.0.0.1:0")).collect::<Result<Vec<_>, _>>()?;
    let addresses =
        ports.into_iter().map(|port| port.local_addr().map(|address| address.to_string()));
    let founders: Vec<_> = (1..).zip(addresses.collect::<Result<Vec<_>, _>>()?).collect();
    let mut nodes = Vec::new();
    for id in 1..=3 {
        let config = Config::new(id, directory.path().join(id.to_string()), founders.clone());
        // The third node reaches no member, and starts only if it may create the cluster.
        let config = config.create_new(id != 2).request_timeout(Duration::from_secs(60));
        nodes.push(Node::start(secure(id, config), Echo).await?);
    }
    // Several TLS records.
    let text = "x".repeat(100_000);
    let mut served = Vec::new();
    for node in &nodes {
        served.push(node.propose(text.clone()).await.is_ok_and(|reply| reply == text));
    }
    for node in nodes {
        node.shutdown().await?;
    }
    Ok(served)
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), BoxError> {
    let chains =
        concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/data/etcd/certificates/chains.json");
    let chains: serde_json::Value = serde_json::from_slice(&std::fs::read(chains)?)?;
    let directory = tempfile::tempdir()?;
    let file = |name: &str| {
        let path = directory.path().join(name);
        std::fs::write(&path, chains["files"][name].as_str().expect(name)).expect("written");
        path
    };
    let [certificate, key, ca, other_certificate, other_key] =
        ["member.pem", "member.key", "members.pem", "leaf-4.pem", "leaf-P-256.key"].map(file);
    // The third node has a certificate of another CA.
    let served = cluster(|id, config| match id {
        3 => {
            config.tls(&other_certificate, &other_key, &ca).request_timeout(Duration::from_secs(1))
        }
        _ => config.tls(&certificate, &key, &ca),
    })
    .await;
    if std::env::args().any(|argument| argument == "--without-tls") {
        assert!(served.expect_err("TLS is refused").to_string().contains("feature `tls`"));
        assert_eq!(cluster(|_, config| config).await?, [true; 3]);
    } else {
        assert_eq!(served?, [true, true, false]);
    }
    #[cfg(any(feature = "own-ring", feature = "own-aws-lc-rs"))]
    {
        // With nothing installed, the builder behaves as it does before any node starts.
        assert!(rustls::crypto::CryptoProvider::get_default().is_none());
        #[allow(deprecated, reason = "programs and their dependencies call it")]
        let _ = rustls::ClientConfig::builder();
    }
    Ok(())
}
