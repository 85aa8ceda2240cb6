//! What release 0.5 (commit 66bcc4ef) added to the public API, outside `synod::engine` and
//! `synod::protocol`.

use synod::sim::Summary;
use synod::{Config, DiskStateMachine, Error, Node};

fn config_methods() {
    let _: fn(Config) -> Config = Config::witness_ignore_holder;
}

fn node_ready<S: DiskStateMachine>(
    this: &Node<S>,
) -> impl Future<Output = Result<(), Error>> + Send {
    Node::<S>::ready(this)
}

fn summary_fields(value: Summary) {
    let _: u64 = value.slow_installs;
    let _: u64 = value.failed_installs;
}
