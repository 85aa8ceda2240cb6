//! Clusters of Synod or etcd, and what the measurements ask of them.

use std::path::PathBuf;

use anyhow::{Context, Result};
use synod_rig::{Certificate, Cluster, Latency, Program, Tls, wait_for};

/// A server program and the way its clusters are started.
pub(crate) struct Store {
    pub(crate) name: &'static str,
    pub(crate) program: Program,
    pub(crate) members: usize,
    pub(crate) logs: Option<PathBuf>,
}

impl Store {
    /// Returns when all members serve. Without `relays` they dial each other directly. The label
    /// names the logs.
    pub(crate) fn start(&self, label: &str, relays: Option<Latency>) -> Result<Cluster> {
        let mut builder = Cluster::builder(&self.program, self.members).tls(Tls::Mutual);
        if let Some(latency) = relays {
            builder = builder.relayed(latency);
        }
        if let Some(logs) = &self.logs {
            builder = builder.logs(&logs.join(format!("{}-{label}", self.name.to_lowercase())));
        }
        builder.start().with_context(|| format!("cannot start {}", self.name))
    }
}

/// The certificate of all servers and clients.
pub(crate) fn certificate(cluster: &Cluster) -> &Certificate {
    cluster.certificate().expect("every cluster has mutual TLS")
}

/// The flags with which the Go program and `synod bench load` connect.
pub(crate) fn tls_flags(cluster: &Cluster) -> [String; 3] {
    let Certificate { authority, file, key, .. } = certificate(cluster);
    let files = [("cacert", authority), ("cert", file), ("key", key)];
    files.map(|(flag, path)| format!("--{flag}={}", path.display()))
}

/// The client URLs of all members, separated by commas.
pub(crate) fn all_endpoints(cluster: &Cluster) -> String {
    cluster.members().iter().map(|member| member.client_url.as_str()).collect::<Vec<_>>().join(",")
}

/// A leader on which all members agree.
pub(crate) struct Leader {
    pub(crate) number: usize,
    /// The highest term (or view) of any member.
    pub(crate) term: u64,
}

impl Leader {
    pub(crate) fn wait_for(cluster: &Cluster) -> Result<Leader> {
        wait_for("a leader on which all members agree", || {
            let mut statuses = Vec::new();
            for member in cluster.members() {
                statuses.push(member.status().ok()?);
            }
            let id = statuses[0].leader;
            if statuses.iter().any(|status| status.leader != id) {
                return None;
            }
            let number = statuses
                .iter()
                .position(|status| status.header.is_some_and(|header| header.member_id == id))?;
            let term = statuses.iter().map(|status| status.raft_term).max()?;
            Some(Leader { number, term })
        })
    }

    pub(crate) fn followers(&self, cluster: &Cluster) -> Vec<usize> {
        (0..cluster.size()).filter(|number| *number != self.number).collect()
    }

    pub(crate) fn follower_endpoints(&self, cluster: &Cluster) -> Vec<String> {
        self.followers(cluster)
            .into_iter()
            .map(|number| cluster.member(number).client_url.clone())
            .collect()
    }
}
