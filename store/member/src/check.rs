//! Checks that a member could start, without starting it and without writing a file:
//! `synod serve --check`, and the first step of `synod migrate`.
//!
//! The process that the member will replace usually still runs, and holds its ports. So a port in
//! use is an error only if its holder is neither etcd nor Synod.

#![expect(clippy::disallowed_methods, reason = "no member runs in this process")]

use std::io;
use std::net::{IpAddr, Ipv4Addr};
use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rustix::fs::Access;
use synod_core::Time;
use synod_front::flag_values::{Address, Place};
use synod_net::{Certificate, PeerSecurity, PeerTls, PortTls, Scheme, http};
use synod_tls::client::ClientFiles;
use synod_tls::handshake;
use tokio::net::UnixStream;
use tokio::time::timeout;

use crate::config::{LogOutput, Settings};
use crate::error::MemberError;
use crate::identity_file::Membership;
use crate::{layout, listeners, open, replace};

/// How long the holder of a port may take to answer, and a trial handshake to complete.
const ANSWER_MAX: Duration = Duration::from_secs(3);

/// Texts of which every port of etcd and Synod has one in its response to `/version` or `/health`.
const MEMBER_TEXTS: [&str; 5] =
    ["etcdserver", "\"health\"", "--listen-client-http-urls", "--host-whitelist", "HTTPS server"];

/// Checks the settings. `replaced_ports` are TCP ports that the process to be replaced is known to
/// hold. Returns the URLs that a running member has to free first.
///
/// # Errors
/// The first reason why the member would not start, or would start without its TLS or its backup.
pub async fn check(
    settings: &Settings,
    replaced_ports: &[u16],
) -> Result<Vec<Address>, MemberError> {
    synod_front::listener::check_system_clock().map_err(MemberError::Start)?;
    replace::check_flags(settings)?;
    if let Some(Err(wrong)) = &settings.backup {
        return Err(MemberError::Options(wrong.to_string()));
    }
    check_directories(settings)?;
    check_tls(settings).await?;
    listeners::check_schemes(settings)?;
    let mut in_use = Vec::new();
    for (flag, address) in listeners::taken(settings)? {
        if !replaced_ports.contains(&address.port) && !is_held_by_member(flag, address).await {
            let why = "it is in use by a process that is neither etcd nor Synod";
            let source = io::Error::new(io::ErrorKind::AddrInUse, why);
            return Err(MemberError::Listen { address: format!("{address} (--{flag})"), source });
        }
        in_use.push(address.clone());
    }
    Ok(in_use)
}

/// Checks that the member can write its files, and that the data directory suits the flags.
fn check_directories(settings: &Settings) -> Result<(), MemberError> {
    for (flag, directory) in
        [("data-dir", Some(&settings.data_dir)), ("wal-dir", settings.wal_dir.as_ref())]
    {
        let Some(directory) = directory else { continue };
        // The member creates the missing directories. `.` makes a regular file fail.
        let existing = directory.ancestors().find(|path| path.exists()).unwrap_or(Path::new(""));
        check_writable(flag, directory, &existing.join("."))?;
    }
    for output in &settings.logging.outputs.all {
        let LogOutput::File(file) = output else { continue };
        let existing = if file.exists() { file.clone() } else { file.with_file_name(".") };
        check_writable("log-outputs", file, &existing)?;
    }
    if let Some(files) = layout::etcd_files(&settings.data_dir) {
        // A directory that etcd's tools have restored is taken over at the start.
        let files = match &settings.wal_dir {
            Some(wal_dir) if !files.has_log().unwrap_or(true) => files.with_wal(wal_dir),
            _ => files,
        };
        return match files.is_just_restored() {
            Ok(true) => Ok(()),
            _ => Err(layout::belongs_to_etcd(&settings.data_dir).into()),
        };
    }
    let membership = Membership::find(settings)?;
    // A protocol's options may name files, such as keys.
    open::options_of(settings, &membership, &membership.founding_members(), Time::ZERO).map(drop)
}

/// Checks that `existing`, which is `path` or a directory above it, is writable.
fn check_writable(flag: &str, path: &Path, existing: &Path) -> Result<(), MemberError> {
    rustix::fs::access(existing, Access::WRITE_OK).map_err(|error| {
        MemberError::Options(format!("--{flag}={}: cannot write there: {error}", path.display()))
    })
}

/// Opens the TLS files. A certificate that the member generates does not exist yet, and is skipped.
async fn check_tls(settings: &Settings) -> Result<(), MemberError> {
    let given = |port: &Option<PortTls>| {
        let port = port.as_ref().filter(|port| matches!(port.certificate, Certificate::Given))?;
        Some(port.files.clone())
    };
    let peers = &settings.tls.peers;
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
    for files in [given(&settings.tls.clients), given(&peers.port)].into_iter().flatten() {
        let certificate = files.certificate.clone();
        let _side = files.open().map_err(MemberError::Tls)?;
        let expiry = synod_tls::certificate_expiries().await.get(&certificate).copied();
        if expiry.is_some_and(|expiry| expiry < now.cast_signed()) {
            let file = certificate.display();
            return Err(MemberError::Options(format!(
                "{file}: a certificate has expired: renew it"
            )));
        }
    }
    let Some(port) = given(&peers.port) else { return Ok(()) };
    let dialled = peers.dialled.clone().open_with_revocations(peers.revoked.clone());
    let dialled = dialled.map_err(MemberError::Tls)?;

    // Members normally trust the same CAs. So if this member refuses its own certificate, its peers
    // will refuse it too, and it would start but never join.
    let members = &settings.founding.cluster.members;
    let own_urls = members.get(&settings.name).filter(|_| members.len() > 1);
    let Some(own) = own_urls.into_iter().flatten().find(|url| url.scheme.is_tls()) else {
        return Ok(());
    };
    let file = port.certificate.display().to_string();
    let accepting = port.open().map_err(MemberError::Tls)?;
    let (near, far) = UnixStream::pair().map_err(MemberError::Start)?;
    let (connected, accepted) = tokio::join!(
        handshake::connect(near.into(), dialled.current(), own.certified_host(), ANSWER_MAX),
        handshake::accept(far.into(), accepting.current(), ANSWER_MAX),
    );
    let errors = [connected.err(), accepted.err()].into_iter().flatten();
    // The refusing side knows the cause. The other side sees only a short alert.
    let refusals = errors.filter(|error| error.kind() == io::ErrorKind::InvalidData);
    match refusals.map(|error| error.to_string()).max_by_key(String::len) {
        None => Ok(()),
        Some(why) => Err(MemberError::Options(format!(
            "{file}: peers with the same TLS flags would refuse this member at {own}: {why}"
        ))),
    }
}

/// Whether the process that listens at this address may be etcd or Synod. A server that demands a
/// client certificate cannot be asked, and so counts as one.
async fn is_held_by_member(flag: &str, address: &Address) -> bool {
    let Ok(Place::Tcp(mut socket)) = address.to_listen(flag) else { return true };
    if socket.ip().is_unspecified() {
        // The holder may listen at any one of this machine's addresses.
        socket.set_ip(IpAddr::V4(Ipv4Addr::LOCALHOST));
    }
    let dialled = ClientFiles { trusts_everybody: true, ..ClientFiles::default() };
    let security = PeerSecurity::dialling(&PeerTls { dialled, ..PeerTls::default() });
    let ask = async |scheme, path| {
        let address = Address { scheme, ..Address::from(socket) };
        match timeout(ANSWER_MAX, http::get(&address, path, &security)).await {
            Ok(Ok((_, body))) => {
                MEMBER_TEXTS.iter().any(|text| String::from_utf8_lossy(&body).contains(text))
            }
            Ok(Err(error)) if error.kind() == io::ErrorKind::ConnectionRefused => true,
            Ok(Err(error)) => scheme == Scheme::Https && is_refusal_of_client(&error),
            Err(_) => false,
        }
    };
    let answers = tokio::join!(
        ask(Scheme::Http, "/version"),
        ask(Scheme::Http, "/health"),
        ask(Scheme::Https, "/version"),
        ask(Scheme::Https, "/health"),
    );
    <[bool; 4]>::from(answers).contains(&true)
}

/// Whether a TLS server has refused a client without a certificate. Its reset can overtake its
/// alert.
fn is_refusal_of_client(error: &io::Error) -> bool {
    use io::ErrorKind::{BrokenPipe, ConnectionReset};
    synod_tls::refused_certificate(&error.to_string()).is_some()
        || matches!(error.kind(), BrokenPipe | ConnectionReset)
}
