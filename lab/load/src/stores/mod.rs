//! Synod compared with other stores: the same clients, each with a connection and one request at a
//! time.
//!
//! Each store runs with three members and the durability that is nearest to Synod's;
//! [`Store::promise`] names what still differs.

mod nats;
mod redis;
mod servers;
mod zookeeper;

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use futures_util::future::try_join_all;
use synod_api::Method;
use synod_api::etcdserverpb as pb;
use synod_client::Client;
use synod_core::Rng;
use synod_rig::usage::usage;
use synod_rig::{Program, Tls};

use crate::cluster::Cluster;
use crate::connect::with_deadline;
use crate::measure::Meter;
use servers::Servers;

/// How many keys are written and read.
const KEYS: u64 = 2_000;
/// How long one request may take.
const ANSWER_MAX: Duration = Duration::from_secs(30);
/// The part of a measurement that does not count.
const WARM_UP: Duration = Duration::from_secs(1);

/// A store to measure.
#[derive(Clone, Debug)]
pub enum Store {
    /// Synod or etcd.
    Etcd(Program),
    /// The program `redis-server`.
    Redis(PathBuf),
    /// The program `nats-server`.
    Nats(PathBuf),
    /// The directory with ZooKeeper's jars.
    ZooKeeper(PathBuf),
}

impl Store {
    /// Its name, with the version.
    ///
    /// # Errors
    /// If the program does not say it.
    pub fn name(&self) -> Result<String> {
        match self {
            Store::Etcd(contender) => Ok(contender.name.clone()),
            Store::Redis(program) => redis::version(program),
            Store::Nats(program) => nats::version(program),
            Store::ZooKeeper(jars) => zookeeper::version(jars),
        }
    }

    /// What an answer to a put, and to a get, promises.
    #[must_use]
    pub fn promise(&self) -> &'static str {
        match self {
            Store::Etcd(_) => "put: on the disks of a majority; get: linearizable",
            Store::Redis(_) => redis::PROMISE,
            Store::Nats(_) => nats::PROMISE,
            Store::ZooKeeper(_) => zookeeper::PROMISE,
        }
    }

    /// Runs three members, and measures puts, then gets, for so long each.
    ///
    /// # Errors
    /// If the store cannot be started or a request fails.
    pub async fn measure(
        &self,
        clients: usize,
        value_bytes: usize,
        lasts: Duration,
        directory: &Path,
    ) -> Result<[Load; 2]> {
        let running = match self {
            Store::Etcd(contender) => {
                Running::Etcd(Cluster::start(contender, 3, directory, Tls::None).await?)
            }
            Store::Redis(program) => Running::Other(redis::start(program, directory).await?),
            Store::Nats(program) => Running::Other(nats::start(program, directory).await?),
            Store::ZooKeeper(jars) => Running::Other(zookeeper::start(jars, directory).await?),
        };
        let (endpoints, pids) = match &running {
            Running::Etcd(cluster) => (cluster.tcp_endpoints(), cluster.pids()),
            Running::Other(servers) => (servers.endpoints.clone(), servers.pids()),
        };
        let connect = async |at: usize| self.connect(endpoints[at % endpoints.len()]).await;
        let mut sessions = Vec::with_capacity(clients);
        for at in 0..clients {
            sessions.push(connect(at).await?);
        }
        let value = vec![b'v'; value_bytes];
        for key in 0..KEYS {
            sessions[0].create(&name(key), &value).await?;
        }
        let mut loads = Vec::new();
        for ask in [Ask::Put, Ask::Get] {
            run(&mut sessions, ask, &value, WARM_UP).await?;
            let before = used(&pids)?;
            let began = Instant::now();
            let meter = run(&mut sessions, ask, &value, lasts).await?;
            let cpu = used(&pids)? - before;
            let took = began.elapsed();
            ensure!(meter.succeeded() > 0, "no request completed within {lasts:?}");
            loads.push(Load { meter, cpu, took });
        }
        Ok(<[Load; 2]>::try_from(loads).unwrap_or_else(|_| unreachable!("two were measured")))
    }

    async fn connect(&self, endpoint: SocketAddr) -> Result<Session> {
        Ok(match self {
            Store::Etcd(_) => Session::Etcd(Client::connect(&[endpoint], with_deadline()).await?),
            Store::Redis(_) => Session::Redis(redis::Session::connect(endpoint).await?),
            Store::Nats(_) => Session::Nats(nats::Session::connect(endpoint).await?),
            Store::ZooKeeper(_) => Session::ZooKeeper(zookeeper::Session::connect(endpoint).await?),
        })
    }
}

/// What was measured of puts or of gets.
#[derive(Clone, Debug)]
pub struct Load {
    /// Latencies.
    pub meter: Meter,
    /// The members' processor time.
    pub cpu: Duration,
    /// How long it took.
    pub took: Duration,
}

impl Load {
    /// Requests a second.
    #[must_use]
    pub fn rate(&self) -> f64 {
        self.meter.succeeded() as f64 / self.took.as_secs_f64()
    }

    /// The members' processor time for each request.
    #[must_use]
    pub fn cpu_per_request(&self) -> Duration {
        self.cpu.div_f64(self.meter.succeeded().max(1) as f64)
    }
}

enum Running {
    Etcd(Cluster),
    Other(Servers),
}

#[derive(Clone, Copy)]
enum Ask {
    Put,
    Get,
}

fn used(pids: &[u32]) -> Result<Duration> {
    usage(pids).map(|usage| usage.cpu).map_err(|why| anyhow::anyhow!(why))
}

fn name(key: u64) -> String {
    format!("key{key:06}")
}

/// All clients ask until the time is over.
async fn run(sessions: &mut [Session], ask: Ask, value: &[u8], lasts: Duration) -> Result<Meter> {
    let began = Instant::now();
    let clients = sessions.iter_mut().enumerate().map(async |(at, session)| -> Result<Meter> {
        let mut meter = Meter::default();
        let mut rng = Rng::new(at as u64 + 1);
        loop {
            let asked = began.elapsed();
            if asked >= lasts {
                return Ok(meter);
            }
            let key = name(rng.below(KEYS));
            match ask {
                Ask::Put => session.put(&key, value).await?,
                Ask::Get => {
                    let length = session.get(&key).await?;
                    ensure!(
                        length == value.len(),
                        "{key} holds {length} bytes instead of {}",
                        value.len()
                    );
                }
            }
            let now = began.elapsed();
            meter.record_success(now, now - asked, value.len() as u64);
        }
    });
    let mut all = Meter::default();
    let ended = tokio::time::timeout(lasts + ANSWER_MAX, try_join_all(clients)).await;
    ended
        .with_context(|| format!("no answer within {ANSWER_MAX:?}"))??
        .iter()
        .for_each(|meter| all.merge(meter));
    Ok(all)
}

/// A client's connection to a store.
enum Session {
    Etcd(Client),
    Redis(redis::Session),
    Nats(nats::Session),
    ZooKeeper(zookeeper::Session),
}

impl Session {
    /// Writes a key that does not exist yet.
    async fn create(&mut self, key: &str, value: &[u8]) -> Result<()> {
        match self {
            Session::ZooKeeper(session) => session.create(key, value).await,
            _ => self.put(key, value).await,
        }
    }

    async fn put(&mut self, key: &str, value: &[u8]) -> Result<()> {
        match self {
            Session::Etcd(client) => {
                let put = pb::PutRequest {
                    key: key.to_owned().into(),
                    value: value.to_owned().into(),
                    ..Default::default()
                };
                client.call::<pb::PutResponse>(Method::Put, &put).await?;
                Ok(())
            }
            Session::Redis(session) => session.put(key, value).await,
            Session::Nats(session) => session.put(key, value).await,
            Session::ZooKeeper(session) => session.put(key, value).await,
        }
    }

    /// The length of a key's value.
    async fn get(&mut self, key: &str) -> Result<usize> {
        match self {
            Session::Etcd(client) => {
                let range = pb::RangeRequest { key: key.to_owned().into(), ..Default::default() };
                let found = client.call::<pb::RangeResponse>(Method::Range, &range).await?;
                Ok(found.kvs.first().with_context(|| format!("{key} is missing"))?.value.len())
            }
            Session::Redis(session) => session.get(key).await,
            Session::Nats(session) => session.get(key).await,
            Session::ZooKeeper(session) => session.get(key).await,
        }
    }
}
