//! The load generator: measures the throughput and latency of an etcd v3 endpoint, and the
//! resources that it uses.
//!
//! For the load it has minimal gRPC code of its own, because on a small machine the generator
//! competes with the server for CPU. There are two modes:
//!
//! - *closed loop*: a fixed number of requests is in flight; each completion starts the next one.
//!   Measures throughput.
//! - *open loop*: requests start at fixed times, independent of completions. Latency counts from
//!   the *intended* start, so that a stalled server cannot hide its delay by slowing down the
//!   requests (coordinated omission).
//!
//! | file | what |
//! |---|---|
//! | `command` | `synod bench`: flags and output |
//! | `plan` | the parameters of a run: connections, streams, workload, rate, sizes |
//! | `workload` | generates requests: keys, values, methods |
//! | `wire` | an HTTP/2 connection with many streams, without a socket |
//! | `connection` | a connection with its socket |
//! | `connect` | opens connections |
//! | `drive` | runs closed and open loops |
//! | `compact` | compaction during a load |
//! | `kube` | the load of a Kubernetes control plane |
//! | `fill` | writes the keys for a run's reads in advance |
//! | `objects`, `shuffle` | values like those of Kubernetes; a random order of keys |
//! | `watch` | watchers, and the latency of their events |
//! | `pace` | a precise timer |
//! | `measure` | histograms, and throughput by second |
//! | `timeline` | results over time, for charts |
//! | `disk_probe` | the longest sync of the disk during a load |
//! | `cluster` | the clusters that are measured, Synod or etcd, started by `synod-rig` |
//! | `compare` | Synod and etcd in alternation |
//! | `rows`, `experiments`, `greedy`, `operations` | what is compared, and how each row is measured |
//! | `results`, `pairs` | the figures and their ratios; a ratio turn by turn, with its uncertainty |
//! | `family` | the protocols compared with each other |
//! | `stores` | other stores: ZooKeeper, NATS, Redis |
//! | `history` | a run's history for `synod check` |
//! | `report`, `html`, `units` | results as text, JSON and a page with charts |

pub mod cluster;
mod command;
pub mod compact;
pub mod compare;
mod connect;
mod connection;
mod disk_probe;
pub mod drive;
mod experiments;
pub mod family;
mod fill;
mod greedy;
mod history;
pub mod html;
pub mod kube;
pub mod measure;
mod memory;
mod objects;
mod operations;
mod pace;
mod pairs;
pub mod plan;
pub mod report;
mod results;
mod rows;
mod shuffle;
pub mod stores;
pub mod timeline;
mod units;
pub mod watch;
mod wire;
pub mod workload;

pub use command::{CommitCost, Options, Protocol, Setting, run};
