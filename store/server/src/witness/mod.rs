//! `synod witness`: a server that keeps the witness objects of many two-member clusters.
//!
//! It knows nothing of consensus. `objects` stores small files with compare-and-swap, and `service`
//! offers them over HTTP. The members' client is in [`synod_engine::witness`].

pub(crate) mod objects;
mod service;

use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Context, Result, bail, ensure};
use clap::Args;
use synod_member::config::{LogFormat, LogOutput};
use synod_net::{Address, Listener, Place, TlsPort};
use synod_tls::server::ServerFiles;
use synod_tls::{AllowedNames, Rules};
use synod_wal::RealDisk;
use tokio::sync::watch;

use self::objects::Objects;
use self::service::Service;
use crate::{logging, notify, signals};

/// Break the tie for clusters of two members
///
/// Run it on a third machine, and give its URL to both members as --witness-url. It keeps one small
/// object for each cluster, which says whether a member may decide alone. It never sees keys or
/// values.
#[derive(Args, Clone)]
pub struct Options {
    /// The directory for the objects. Never restore it from a copy: delete it instead
    #[arg(long, default_value = "witness.synod", value_name = "DIR")]
    data_dir: PathBuf,
    /// The URL to listen on; the host 0.0.0.0 stands for all addresses
    #[arg(long, default_value = "http://127.0.0.1:2390", value_name = "URL")]
    listen_url: String,
    /// The server's certificate, for a --listen-url with TLS
    #[arg(long, value_name = "FILE", requires = "key_file")]
    cert_file: Option<PathBuf>,
    /// The key of --cert-file
    #[arg(long, value_name = "FILE", requires = "cert_file")]
    key_file: Option<PathBuf>,
    /// Require client certificates from these CAs
    #[arg(long, value_name = "FILE", requires = "cert_file")]
    trusted_ca_file: Option<PathBuf>,
    /// Accept only client certificates with one of these common names
    #[arg(long, value_name = "NAME", value_delimiter = ',', requires = "trusted_ca_file")]
    client_cert_allowed_cn: Vec<String>,
    /// Refuse the client certificates in these revocation lists
    #[arg(long, value_name = "FILE", requires = "trusted_ca_file")]
    client_crl_file: Option<PathBuf>,
    /// Refuse new objects beyond this number
    #[arg(long, default_value = "100000", value_name = "COUNT")]
    max_objects: NonZeroUsize,
    /// Log level
    #[arg(long, default_value = "info", value_name = "LEVEL", value_parser = ["error", "warn", "info", "debug"])]
    log_level: String,
}

/// Runs the witness until a signal ends it.
pub fn run(options: &Options) -> ExitCode {
    let options = options.clone();
    signals::run_until_signal("witness", move |stopped| {
        logging::start(&options.log_level, LogFormat::Console, LogOutput::Stderr)?;
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        runtime.block_on(serve(&options, stopped))
    })
}

async fn serve(options: &Options, mut stopped: watch::Receiver<bool>) -> Result<()> {
    synod_net::threads::reserve_blocking_thread()?;
    let address = Address::parse_with_any_port("listen-url", &options.listen_url)?;
    let tls = open_tls(options, &address)?;
    let listener = match address.to_listen("listen-url")? {
        Place::Tcp(socket) => {
            if !socket.ip().is_loopback() && options.trusted_ca_file.is_none() {
                tracing::warn!(
                    "anybody who reaches this port can write objects; set --trusted-ca-file"
                );
            }
            synod_net::listen(socket, false).map(Listener::Tcp)
        }
        Place::Unix(path) => synod_net::listen_unix(&path).map(Listener::Unix),
    };
    let listener = listener.with_context(|| format!("cannot listen on {address}"))?;
    let directory = options.data_dir.display();
    let objects = Objects::open(RealDisk::open(&options.data_dir)?, options.max_objects.get())
        .with_context(|| format!("cannot open {directory}"))?;

    let address = address.or_port(listener.port().unwrap_or_default());
    tracing::info!(%address, data_dir = %directory, objects = objects.count(), "the witness is ready");
    notify::notify(notify::State::Ready);
    let service = Service::new(objects, tls);
    tokio::spawn(service.clone().accept(listener));
    tokio::select! {
        _ = stopped.wait_for(|stop| *stop) => Ok(()),
        () = service.failed.notified() => bail!("cannot sync {directory}; check its disk"),
    }
}

fn open_tls(options: &Options, address: &Address) -> Result<Option<TlsPort>> {
    let (Some(certificate), Some(key)) = (&options.cert_file, &options.key_file) else {
        ensure!(
            !address.scheme.is_tls(),
            "--listen-url={address} needs --cert-file and --key-file"
        );
        return Ok(None);
    };
    ensure!(address.scheme.is_tls(), "--cert-file needs https:// in --listen-url");
    let common_names = options.client_cert_allowed_cn.clone();
    let files = ServerFiles {
        certificate: certificate.clone(),
        key: key.clone(),
        asks_clients: options.trusted_ca_file.is_some(),
        revoked: options.client_crl_file.clone(),
        rules: Rules {
            authorities: options.trusted_ca_file.clone(),
            allowed: AllowedNames { common_names, hosts: Vec::new() },
            ..Rules::default()
        },
    };
    Ok(Some(TlsPort::new(files.open()?, "client")))
}
