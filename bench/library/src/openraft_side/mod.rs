//! The openraft side: the storage and network that openraft leaves to the application, and settings
//! for throughput.

mod log;
mod machine;
mod network;

use std::collections::BTreeMap;
use std::sync::Arc;

use anyhow::{Context, Result};
use futures_util::TryStreamExt;
use openraft::raft::WriteOption;
use openraft::{BasicNode, Config, SnapshotPolicy};
use tokio::net::TcpListener;

use self::log::FileLog;
use self::machine::Machine;
use crate::counter::{Add, Counter};
use crate::library::{Args, Member};

openraft::declare_raft_types!(pub Types: D = Add, R = u64);

type Raft = openraft::Raft<Types, Machine>;

/// Entries in one message, and in one write to the log.
const BATCH: u64 = 16_384;
/// Entries between snapshots, and entries kept behind one. The default of 5,000 would mean many
/// snapshots a second.
const SNAPSHOT_INTERVAL: u64 = 1_000_000;

pub struct OpenraftMember {
    raft: Raft,
    machine: Machine,
}

impl Member for OpenraftMember {
    async fn start(args: &Args) -> Result<Self> {
        let config = Config {
            heartbeat_interval: 100,
            // Long, so that saturated cores cause no election.
            election_timeout_min: 2000,
            election_timeout_max: 4000,
            max_payload_entries: BATCH,
            max_append_entries: Some(BATCH),
            api_batch_capacity: Some(BATCH),
            snapshot_policy: SnapshotPolicy::LogsSinceLast(SNAPSHOT_INTERVAL),
            max_in_snapshot_log_to_keep: SNAPSHOT_INTERVAL,
            replication_lag_threshold: 2 * SNAPSHOT_INTERVAL,
            ..Config::default()
        };
        let members: BTreeMap<_, _> =
            args.members().map(|(id, address)| (id, BasicNode::new(address))).collect();
        let listener =
            TcpListener::bind(&members.get(&args.id).context("unknown id")?.addr).await?;
        let (log, machine) = (FileLog::create(&args.dir)?, Machine::default());
        let raft = Raft::new(
            args.id,
            Arc::new(config.validate()?),
            network::Network,
            log,
            machine.clone(),
        )
        .await?;
        tokio::spawn(network::serve(listener, raft.clone()));
        if args.id == 1 {
            network::wait_for_listeners(members.values()).await;
            raft.initialize(members).await?;
        }
        Ok(OpenraftMember { raft, machine })
    }

    async fn leader(&self) -> Option<u64> {
        self.raft.current_leader().await
    }

    /// With openraft's batch call, which saves a channel message for each command.
    async fn propose_all(&self, commands: Vec<Add>) -> Result<()> {
        let mut replies = self.raft.client_write_many(commands, WriteOption::default()).await?;
        while let Some(reply) = replies.try_next().await? {
            reply?;
        }
        Ok(())
    }

    async fn counter(&self) -> Result<Counter> {
        Ok(self.machine.counter())
    }
}
