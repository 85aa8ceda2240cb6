//! `synod scale`: sets the members of a cluster that runs with `--auto-scale`.

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Result, anyhow, bail};
use clap::Args;
use synod_front::flag_values::Address;
use synod_member::config::{DEFAULT_TOKEN, InitialCluster};
use synod_member::{ScaleRequest, Scaled};
use synod_tls::Rules;
use synod_tls::client::ClientFiles;

/// Set the members of a cluster that runs with --auto-scale
///
/// Members that are not listed are removed, one at a time: run this before you stop them. Listed
/// members that do not exist yet may join when they start. The command uses the peer ports, so it
/// needs the cluster token and a peer certificate instead of a user.
#[derive(Args)]
#[command(
    after_help = "Example:\n  synod scale m1=http://10.0.0.1:2380,m2=http://10.0.0.2:2380,m3=http://10.0.0.3:2380"
)]
pub struct Options {
    /// All members that the cluster should have, as in --initial-cluster: NAME=PEER_URL,...
    members: String,
    /// The peer URL of another member, in case the listed ones are down
    #[arg(long, value_name = "URL")]
    also_ask: Vec<Address>,
    /// The cluster's token
    #[arg(long, value_name = "TOKEN", default_value = DEFAULT_TOKEN)]
    initial_cluster_token: String,
    /// A certificate that the peer ports accept
    #[arg(long, value_name = "FILE", requires = "peer_key_file")]
    peer_cert_file: Option<PathBuf>,
    /// The key of --peer-cert-file
    #[arg(long, value_name = "FILE", requires = "peer_cert_file")]
    peer_key_file: Option<PathBuf>,
    /// The CA of the members' peer certificates
    #[arg(long, value_name = "FILE")]
    peer_trusted_ca_file: Option<PathBuf>,
    /// Give up after this many seconds
    #[arg(long, value_name = "SECONDS", default_value_t = 120)]
    wait: u64,
    /// Succeed even if no leader confirms the list, as when the cluster is not running. Still fail
    /// if an unlisted member was found and could not be removed, or if the peer ports reject the
    /// command, as with the wrong scheme or CA
    #[arg(long)]
    if_running: bool,
    /// Fail if the cluster runs another protocol
    #[arg(long, value_name = "NAME")]
    protocol: Option<String>,
    /// Change nothing, and need no leader or --auto-scale. Fail if a URL of --also-ask is still a
    /// member's
    #[arg(long)]
    check_only: bool,
}

/// Runs the command.
pub fn run(options: &Options) -> ExitCode {
    crate::exit_status("scale", scale(options))
}

fn scale(options: &Options) -> Result<()> {
    let wanted = InitialCluster::parse(&options.members, &options.initial_cluster_token)
        .map_err(|wrong| anyhow!(wrong.to_string().replace("--initial-cluster", "MEMBERS")))?;
    let tls = ClientFiles {
        identity: options.peer_cert_file.clone().zip(options.peer_key_file.clone()),
        trusts_everybody: false,
        rules: Rules { authorities: options.peer_trusted_ca_file.clone(), ..Rules::default() },
    };
    // An unusable file must not look like a cluster that is down.
    if tls.identity.is_some() || tls.rules.authorities.is_some() {
        tls.clone().open()?;
    }
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let request = ScaleRequest {
        wanted: &wanted,
        also_asked: &options.also_ask,
        protocol: options.protocol.as_deref(),
        is_check_only: options.check_only,
        timeout: Duration::from_secs(options.wait),
    };
    let scaling = synod_member::scale(&request, tls, |line| eprintln!("{line}"));
    match runtime.block_on(scaling).map_err(|why| anyhow!(why))? {
        Scaled::Done => {
            println!("Scaled to {}", Vec::from_iter(wanted.members.into_keys()).join(", "))
        }
        Scaled::Checked => println!("The cluster answers; its members are unchanged"),
        Scaled::Unconfirmed(why) if options.if_running => {
            eprintln!("synod scale: not scaled: {why}")
        }
        Scaled::Unconfirmed(why) => bail!(why),
    }
    Ok(())
}
