//! Gives `synod bench` its cluster, the server's protocols and the simulator's counts.

use std::process::ExitCode;

use synod_ctl::Format;
use synod_ctl::target::{Target, address};
use synod_load::{CommitCost, Options, Protocol, Setting};
use synod_member::protocol::{PROTOCOLS, Row};

pub(crate) fn run(target: &Target, mut options: Options) -> ExitCode {
    if target.write_out == Format::Json {
        options.prefer_json();
    }
    if let Some(warning) = synod_server::BUILD_WARNING {
        eprintln!("Note: {warning}.");
    }
    let endpoints = || {
        target.login.register()?;
        target.endpoints.iter().map(|word| address(word, &target.security)).collect()
    };
    let setting = Setting {
        endpoints: &endpoints,
        timeout_seconds: target.command_timeout,
        protocols: PROTOCOLS.iter().map(|served| describe(&served.row)).collect(),
        commit_cost,
    };
    synod_load::run(&setting, &options)
}

fn describe(row: &Row) -> Protocol {
    Protocol {
        name: row.name,
        is_possible: row.sizes.possible,
        flags: row.flags.iter().map(|flag| flag.name).collect(),
        variants: row.variants.iter().map(|variant| (variant.name, variant.flags)).collect(),
    }
}

fn commit_cost(protocol: &str, members: u64) -> Option<CommitCost> {
    let cost = synod_simulate::messages::one_at_a_time(protocol, members)?;
    Some(CommitCost { messages: cost.messages, bytes: cost.bytes, syncs: cost.syncs })
}
