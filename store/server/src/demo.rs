//! `synod demo`: several members in one process, with any protocol.
//!
//! The data directory is printed and kept. The peer ports are part of the cluster's identity, so they are chosen once and
//! stored there; the client ports may change between runs.

use std::collections::BTreeMap;
use std::fs;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use clap::{Arg, ArgMatches, Args, FromArgMatches};
use synod_member::Member;
use synod_member::config::{LogFormat, LogOutput, Settings, Values};
use synod_member::protocol::{self, PROTOCOLS, ServedProtocol};

use crate::demo_hints::Hints;
use crate::serve::stop_on_signals;
use crate::{keygen, logging};

/// Run a local cluster in this process
#[derive(Args, Default)]
pub struct Options {
    /// Replication protocol [default: raft]
    #[arg(long, value_name = "NAME")]
    protocol: Option<String>,
    /// Number of members [default: the protocol's usual size]
    #[arg(long, value_name = "COUNT")]
    members: Option<usize>,
    /// Data directory [default: synod/demo in the user's data directory]
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
    /// Log level: error, warn, info or debug [default: warn]
    #[arg(long, value_name = "LEVEL")]
    log_level: Option<String>,
    /// Stop the last member after five seconds, to see the others continue
    #[arg(long)]
    lose: bool,
    /// Use any free ports instead of etcd's usual ones
    #[arg(long)]
    any_ports: bool,
    #[command(flatten)]
    flags: ProtocolFlags,
}

/// The protocols' own flags, as for `synod serve`.
#[derive(Default)]
struct ProtocolFlags(Vec<(&'static str, String)>);

impl Args for ProtocolFlags {
    fn augment_args(mut command: clap::Command) -> clap::Command {
        let mut seen = Vec::new();
        for flag in PROTOCOLS.iter().flat_map(|served| served.row.flags) {
            if seen.contains(&flag.name) {
                continue;
            }
            seen.push(flag.name);
            let help = format!("{} [of {}]", flag.help, protocol::owners(flag.name).join(", "));
            let argument = Arg::new(flag.name).long(flag.name).value_name("VALUE").help(help);
            command = command.arg(argument.help_heading("Protocol-specific flags"));
        }
        command
    }

    fn augment_args_for_update(command: clap::Command) -> clap::Command {
        Self::augment_args(command)
    }
}

impl FromArgMatches for ProtocolFlags {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let mut given: Vec<(&'static str, String)> = Vec::new();
        for flag in PROTOCOLS.iter().flat_map(|served| served.row.flags) {
            if let Some(value) = matches.get_one::<String>(flag.name)
                && given.iter().all(|(name, _)| *name != flag.name)
            {
                given.push((flag.name, value.clone()));
            }
        }
        Ok(ProtocolFlags(given))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

/// Members in one process; more would only be slow.
const MEMBERS_MAX: usize = 15;
/// etcd's default port for the first member, and those of its examples for the others.
const CLIENT_PORT: u16 = 2379;
const PEER_PORT: u16 = 2380;
/// The default of `synod proxy`.
const PROXY_PORT: u16 = 23790;
const PORT_STEP: u16 = 10_000;
const PORT_OFFSET: u16 = 10_000;
const PORTS_FILE: &str = "peer-ports";
/// From the start until `--lose` stops a member.
const LOST_AFTER: Duration = Duration::from_secs(5);

/// The preferred ports: 2379, 22379, 32379, 42379, 52379, and any from the sixth member on.
fn preferred(options: &Options, first: u16, count: usize) -> Vec<u16> {
    let port = |i: u16| match i {
        _ if options.any_ports => 0,
        0 => first,
        1..=4 => first + PORT_OFFSET + PORT_STEP * i,
        _ => 0,
    };
    (0..count).map(|i| port(u16::try_from(i).unwrap_or(u16::MAX))).collect()
}

/// Runs the demo until a signal ends it.
pub fn run(options: &Options) -> ExitCode {
    crate::exit_status("demo", try_run(options))
}

fn try_run(options: &Options) -> Result<()> {
    let level = options.log_level.as_deref().unwrap_or("warn");
    if !["error", "warn", "info", "debug"].contains(&level) {
        bail!("--log-level={level}: expected error, warn, info or debug");
    }
    logging::start(level, LogFormat::Console, LogOutput::Stderr);
    let served = protocol::find(options.protocol.as_deref().unwrap_or("raft"))?;
    let count = options.members.unwrap_or(served.row.sizes.usual);
    if !(1..=MEMBERS_MAX).contains(&count) {
        bail!("--members={count}: expected a whole number from 1 to {MEMBERS_MAX}");
    }
    served.row.check_size(count).with_context(|| format!("--members={count}"))?;
    let directory = options.data_dir.clone().unwrap_or_else(|| default_folder(served));
    fs::create_dir_all(&directory)
        .with_context(|| format!("cannot create the directory {}", directory.display()))?;
    let peers = peer_ports(options, &directory, count)?;
    let clients =
        free_ports(&preferred(options, CLIENT_PORT, count), &peers).context("no free ports for clients")?;
    let settings: Result<Vec<_>> =
        (0..count).map(|i| settings(options, served, &directory, i, &peers, &clients)).collect();
    let settings = settings?;
    let proxy_port = free_ports(&preferred(options, PROXY_PORT, 1), &[&peers[..], &clients].concat())?[0];
    let greeting = Hints {
        settings: &settings[0],
        directory: &directory,
        clients: &clients,
        proxy_port,
        arguments: &arguments(options),
    }
    .to_string();

    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async {
        let mut members: Vec<Member> = settings.into_iter().map(Member::start).collect();
        let stoppers: Vec<_> = members.iter().map(Member::stopper).collect();
        tokio::spawn(stop_on_signals(stoppers.clone()));
        let ready: Vec<_> = members.iter_mut().filter_map(Member::take_ready).collect();
        let lost = members.last().filter(|_| options.lose).map(Member::stopper);
        tokio::spawn(async move {
            for member in ready {
                if member.await.is_err() {
                    return;
                }
            }
            println!("{greeting}");
            if let Some(lost) = lost {
                tokio::time::sleep(LOST_AFTER).await;
                lost.stop();
                println!(
                    "\n{} has stopped. Check whether the cluster still responds. Restart the demo to bring it back.",
                    name(count - 1)
                );
            }
        });
        // If one member fails, the demo ends, because an incomplete cluster would be confusing.
        let mut trouble = None;
        let mut running: tokio::task::JoinSet<_> =
            members.into_iter().map(|mut member| async move { member.ended().await }).collect();
        while let Some(ended) = running.join_next().await {
            if let Err(wrong) = ended? {
                stoppers.iter().for_each(|stopper| stopper.stop());
                trouble.get_or_insert(wrong);
            }
        }
        match trouble {
            None => {
                println!("All members have stopped cleanly. The data is kept for the next start.");
                Ok(())
            }
            Some(wrong) => Err(wrong.into()),
        }
    })
}

fn default_folder(served: &ServedProtocol) -> PathBuf {
    let variable = |name| std::env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from);
    let data = variable("XDG_DATA_HOME").or_else(|| variable("HOME").map(|home| home.join(".local/share")));
    let directory = match served.row.name {
        "raft" => "demo".to_owned(),
        other => format!("demo-{other}"),
    };
    data.unwrap_or_else(std::env::temp_dir).join("synod").join(directory)
}

/// The peer ports: those of the first run, or free ones, which are then stored.
fn peer_ports(options: &Options, directory: &Path, count: usize) -> Result<Vec<u16>> {
    let file = directory.join(PORTS_FILE);
    match fs::read_to_string(&file) {
        Ok(text) => {
            let ports: Result<Vec<u16>, _> = text.split_whitespace().map(str::parse).collect();
            let Ok(ports) = ports else {
                bail!("{} does not list ports: delete the directory to start a new cluster", file.display());
            };
            if ports.len() != count {
                bail!(
                    "the data in {} belongs to {} members, not to {count}: use --members={} or choose another --data-dir",
                    directory.display(),
                    ports.len(),
                    ports.len()
                );
            }
            if let Some(taken) = ports.iter().find(|port| !is_free(**port)) {
                bail!(
                    "port {taken} is in use, and the data in {} belongs to it: is another demo running? \
                     (--data-dir selects another directory)",
                    directory.display()
                );
            }
            Ok(ports)
        }
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => {
            let ports = free_ports(&preferred(options, PEER_PORT, count), &[])
                .context("no free ports for the members")?;
            let text = ports.iter().map(u16::to_string).collect::<Vec<_>>().join(" ");
            fs::write(&file, text + "\n").with_context(|| format!("cannot write {}", file.display()))?;
            Ok(ports)
        }
        Err(error) => Err(error).with_context(|| format!("cannot read {}", file.display())),
    }
}

fn is_free(port: u16) -> bool {
    TcpListener::bind(("127.0.0.1", port)).is_ok()
}

/// The preferred ports if they are free, and any other free port instead.
fn free_ports(preferred: &[u16], taken: &[u16]) -> Result<Vec<u16>> {
    let mut chosen = preferred.to_vec();
    // All sockets stay open until every port is chosen, so that the system does not return one twice.
    let mut held = Vec::new();
    for port in &mut chosen {
        let listener = match TcpListener::bind(("127.0.0.1", *port)) {
            Ok(listener) if !taken.contains(&listener.local_addr()?.port()) => listener,
            _ => loop {
                let other = TcpListener::bind(("127.0.0.1", 0))?;
                if !taken.contains(&other.local_addr()?.port()) {
                    break other;
                }
            },
        };
        *port = listener.local_addr()?.port();
        held.push(listener);
    }
    Ok(chosen)
}

fn name(i: usize) -> String {
    format!("m{}", i + 1)
}

fn settings(
    options: &Options,
    served: &ServedProtocol,
    directory: &Path,
    i: usize,
    peers: &[u16],
    clients: &[u16],
) -> Result<Settings> {
    let cluster: Vec<_> =
        peers.iter().enumerate().map(|(i, port)| format!("{}=http://127.0.0.1:{port}", name(i))).collect();
    let client = format!("http://127.0.0.1:{}", clients[i]);
    let peer = format!("http://127.0.0.1:{}", peers[i]);
    let flags = BTreeMap::from([
        ("name", name(i)),
        ("data-dir", directory.join(name(i)).to_string_lossy().into_owned()),
        ("listen-client-urls", client.clone()),
        ("advertise-client-urls", client),
        ("listen-peer-urls", peer.clone()),
        ("initial-advertise-peer-urls", peer),
        ("initial-cluster", cluster.join(",")),
        ("initial-cluster-token", "synod-demo".to_owned()),
        ("protocol", served.row.name.to_owned()),
    ]);
    let mut values = Values::default();
    for (flag, value) in flags {
        values.set(flag, &value)?;
    }
    if served.row.flags.iter().any(|flag| flag.name == "pbft-key") {
        let names: Vec<String> = (0..peers.len()).map(name).collect();
        for (flag, value) in keygen::flags_for(&name(i), &names, &directory.join("keys"))? {
            values.set(flag, &value)?;
        }
    }
    for (flag, value) in &options.flags.0 {
        values.set(flag, value)?;
    }
    Ok(Settings::from_values(&values, "synod")?)
}

/// The arguments that start this demo again, without `--lose`.
fn arguments(options: &Options) -> Vec<String> {
    let own = [
        ("protocol", options.protocol.clone()),
        ("members", options.members.map(|count| count.to_string())),
        ("data-dir", options.data_dir.as_ref().map(|path| path.display().to_string())),
        ("log-level", options.log_level.clone()),
    ];
    let given = own.into_iter().filter_map(|(flag, value)| Some((flag, value?)));
    let words = given.chain(options.flags.0.clone()).flat_map(|(flag, value)| [format!("--{flag}"), value]);
    words.chain(options.any_ports.then(|| "--any-ports".to_owned())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The system may offer a port again that was chosen for a peer, and is not in use yet.
    #[test]
    fn taken_ports_are_never_chosen() {
        let taken: Vec<u16> = (1..=u16::MAX).step_by(3).collect();
        assert!(free_ports(&[0; 30], &taken).unwrap().iter().all(|port| !taken.contains(port)));
    }
}
