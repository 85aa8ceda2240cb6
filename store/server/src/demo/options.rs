//! The command line of `synod demo`, and the settings of a member that follow from it.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};
use clap::{Arg, ArgMatches, Args, FromArgMatches};
use synod_front::http::Access;
use synod_member::config::{Settings, Values};
use synod_member::protocol::{self, PROTOCOLS, ServedProtocol};

use super::erase::KEYS;
use super::faults::name;
use super::messages::Action;
use super::ports::{Ports, url};
use crate::keygen;

/// Members in one process; more would only be slow.
const MEMBERS_MAX: usize = 15;

const EXAMPLE: &str = "\
Without a command, this starts a demo. The commands are for a second terminal, and act on the demo
at 127.0.0.1:2379, or at $ETCDCTL_ENDPOINTS:

  synod put seat free
  synod demo cut m3
  synod put seat sold
  synod get seat --member m3 --consistency eventual
  synod demo heal
  synod demo check";

/// Run a local cluster, break it, and check what its clients saw (the default)
#[derive(Args, Default)]
#[command(after_help = EXAMPLE)]
pub struct Options {
    #[command(subcommand)]
    action: Option<Action>,
    /// Replication protocol [default: raft]
    #[arg(long, value_name = "NAME")]
    protocol: Option<String>,
    /// Number of members [default: the protocol's usual size]
    #[arg(long, value_name = "COUNT")]
    members: Option<usize>,
    /// Give two members a witness, so that either can continue alone
    #[arg(long)]
    pub(super) witness: bool,
    /// Data directory [default: synod/demo in the user's data directory]
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
    /// Delete the data of the last demo in that directory, and start with an empty cluster
    #[arg(long)]
    pub(super) fresh: bool,
    /// Log level: error, warn, info or debug; warn shows how the members notice a fault [default:
    /// error]
    #[arg(long, value_name = "LEVEL")]
    log_level: Option<String>,
    /// Stop the last member after five seconds, to see the others continue
    #[arg(long)]
    pub(super) lose: bool,
    /// Use any free ports instead of etcd's usual ones
    #[arg(long)]
    pub(super) any_ports: bool,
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
            // Several protocols can share a flag, but clap allows only one definition.
            if seen.contains(&flag.name) {
                continue;
            }
            seen.push(flag.name);
            let help = format!("{} [for {}]", flag.help, protocol::owners(flag.name).join(", "));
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

impl Options {
    /// The action for a running demo, if this command line has one.
    pub(super) fn action(&self) -> Result<Option<&Action>> {
        let Some(action) = &self.action else { return Ok(None) };
        let has_start_flags = self.protocol.is_some()
            || self.members.is_some()
            || self.data_dir.is_some()
            || self.log_level.is_some()
            || self.fresh
            || self.lose
            || self.witness
            || self.any_ports
            || !self.flags.0.is_empty();
        if has_start_flags {
            bail!(
                "flags such as --protocol start a new demo, and this command acts on a running one; \
                 select that demo with the `export` line that it has printed"
            );
        }
        Ok(Some(action))
    }

    pub(super) fn log_level(&self) -> Result<&str> {
        // Each fault, and even Ctrl-C, makes the members warn of lost peers. A newcomer would take
        // that for a defect.
        let level = self.log_level.as_deref().unwrap_or("error");
        if !["error", "warn", "info", "debug"].contains(&level) {
            bail!("--log-level={level}: expected error, warn, info or debug");
        }
        Ok(level)
    }

    pub(super) fn protocol(&self) -> Result<&'static ServedProtocol> {
        Ok(protocol::find(self.protocol.as_deref().unwrap_or("raft"))?)
    }

    /// Whether the user has chosen the protocol.
    pub(super) fn names_protocol(&self) -> bool {
        self.protocol.is_some()
    }

    pub(super) fn member_count(&self, protocol: &ServedProtocol) -> Result<usize> {
        if self.witness {
            if self.members.is_some_and(|count| count != 2) || protocol.row.name != "raft" {
                bail!("--witness needs --members=2 and --protocol=raft");
            }
            return Ok(2);
        }
        let count = self.members.unwrap_or(protocol.row.sizes.usual);
        if !(1..=MEMBERS_MAX).contains(&count) {
            bail!("--members={count}: expected a whole number from 1 to {MEMBERS_MAX}");
        }
        protocol.row.check_size(count).with_context(|| format!("--members={count}"))?;
        Ok(count)
    }

    /// The data directory. By default each protocol has its own, because a cluster cannot change
    /// its protocol.
    pub(super) fn directory(&self, protocol: &ServedProtocol) -> PathBuf {
        if let Some(directory) = &self.data_dir {
            return directory.clone();
        }
        let variable =
            |name| std::env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from);
        let data = variable("XDG_DATA_HOME")
            .or_else(|| variable("HOME").map(|home| home.join(".local/share")));
        let directory = match protocol.row.name {
            "raft" if self.witness => "demo-witness".to_owned(),
            "raft" => "demo".to_owned(),
            other => format!("demo-{other}"),
        };
        data.unwrap_or_else(std::env::temp_dir).join("synod").join(directory)
    }

    /// The settings of one member, as `synod serve` would get them by its flags.
    pub(super) fn settings(
        &self,
        protocol: &ServedProtocol,
        directory: &Path,
        ports: &Ports,
        member: usize,
    ) -> Result<Settings> {
        let names: Vec<String> = (0..ports.peers.len()).map(name).collect();
        let cluster: Vec<String> = names
            .iter()
            .zip(&ports.peers)
            .map(|(name, port)| format!("{name}={}", url(*port)))
            .collect();
        let mut flags = vec![
            ("name", name(member)),
            ("data-dir", directory.join(name(member)).to_string_lossy().into_owned()),
            ("listen-client-urls", url(ports.clients[member])),
            ("advertise-client-urls", url(ports.clients[member])),
            // The other members connect to the advertised port, where the relay listens.
            ("listen-peer-urls", url(ports.behind_relays[member])),
            ("initial-advertise-peer-urls", url(ports.peers[member])),
            ("initial-cluster", cluster.join(",")),
            ("initial-cluster-token", "synod-demo".to_owned()),
            ("protocol", protocol.row.name.to_owned()),
        ];
        if protocol.row.flags.iter().any(|flag| flag.name == "pbft-key") {
            flags.extend(keygen::flags_for(&name(member), &names, &directory.join(KEYS))?);
        }
        flags.extend(self.flags.0.iter().cloned());

        let mut values = Values::default();
        for (flag, value) in flags {
            values.set(flag, &value)?;
        }
        let mut settings = Settings::from_values(&values, "synod")?;
        // `synod demo stop` should look like a crash to the peers, and after Ctrl-C no peer is left
        // to take over.
        settings.stops_abruptly = true;
        // A demo leaves nothing outside its directory.
        settings.record_places.clear();
        // The demo runs beside a browser, in which any site's page can send requests to loopback.
        settings.serving.access = Access::for_local_pages(ports.dashboard);
        Ok(settings)
    }
}
