//! The `lease` command.

use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow};
use clap::Subcommand;
use futures_util::future::try_join_all;
use synod_api::Method;
use synod_api::etcdserverpb as pb;

use super::change::change;
use super::connection::{Client, Connection};
use super::errors::refusal;
use super::print;
use super::session::Session;
use super::style::{Format, Style};
use super::usage::{etcdctl_status, with_status};

/// The keys of a lease that the table shows; `lease timetolive --keys` prints all.
const KEYS_SHOWN_MAX: usize = 3;

/// Connections over which a command reads many leases.
pub(super) const READERS_MAX: usize = 16;
/// The number of leases that one connection reads before a further connection is worth opening.
pub(super) const LEASES_PER_READER: usize = 64;

/// `synod lease`
#[derive(Subcommand)]
pub enum Lease {
    /// Grant a lease
    Grant {
        /// TTL: seconds, or a duration such as 5m
        #[arg(value_parser = super::target::ttl, allow_negative_numbers = true)]
        ttl: i64,
    },
    /// Revoke leases and delete their keys
    Revoke {
        /// Lease IDs, in hexadecimal
        #[arg(value_name = "ID", required = true, value_parser = print::parse_hex)]
        ids: Vec<u64>,
    },
    /// Print the remaining time of a lease
    Timetolive {
        /// Lease ID, in hexadecimal
        #[arg(value_parser = print::parse_hex)]
        id: u64,
        /// Print its keys, too
        #[arg(long)]
        keys: bool,
    },
    /// List all leases; with -w table, also their TTLs and keys
    List,
    /// Renew a lease continuously
    KeepAlive {
        /// Lease ID, in hexadecimal
        #[arg(value_parser = print::parse_hex)]
        id: u64,
        /// Renew once
        #[arg(long)]
        once: bool,
    },
}

pub(super) async fn run(connection: &Connection, lease: &Lease) -> Result<ExitCode> {
    if let Lease::KeepAlive { id, once } = lease {
        return keep_alive(connection, *id as i64, *once).await.map(|()| ExitCode::SUCCESS);
    }
    let mut client = connection.connect().await?;
    match lease {
        Lease::Grant { ttl } => {
            // With the id 0, the server chooses an id.
            let request = pb::LeaseGrantRequest { ttl: *ttl, id: 0 };
            let done = |answer: &pb::LeaseGrantResponse| {
                format!("lease {} granted with TTL({}s)", lease_id(answer.id), answer.ttl)
            };
            change(connection, &mut client, Method::LeaseGrant, &request, done)
                .await
                .map_err(failed_to("grant"))?;
        }
        Lease::Revoke { ids } => return revoke(connection, &mut client, ids).await,
        Lease::Timetolive { id, keys } => {
            let request = pb::LeaseTimeToLiveRequest { id: *id as i64, keys: *keys };
            let answer: pb::LeaseTimeToLiveResponse = connection
                .ask(&mut client, Method::LeaseTimeToLive, &request)
                .await
                .map_err(bad_connection)?;
            // A negative TTL means that the lease does not exist.
            if connection.format == Format::Json {
                print::json(Method::LeaseTimeToLive, &answer)?;
            } else if answer.ttl < 0 && Style::get().is_etcdctl {
                print::say(&format!("lease {id:016x} already expired"));
            } else if answer.ttl < 0 {
                return Err(no_lease(request.id));
            } else {
                let names = answer.keys.iter().map(|key| String::from_utf8_lossy(key).into_owned());
                let names = names.collect::<Vec<_>>().join(" ");
                let attached =
                    if *keys { format!(", attached keys([{names}])") } else { String::new() };
                let id = lease_id(request.id);
                let granted = answer.granted_ttl;
                let left = answer.ttl;
                print::say(&format!(
                    "lease {id} granted with TTL({granted}s), remaining({left}s){attached}"
                ));
            }
        }
        Lease::List => {
            let answer: pb::LeaseLeasesResponse = connection
                .ask(&mut client, Method::LeaseLeases, &pb::LeaseLeasesRequest {})
                .await
                .map_err(bad_connection)?;
            if connection.format == Format::Json {
                print::json(Method::LeaseLeases, &answer)?;
            } else if connection.format == Format::Table && !Style::get().is_etcdctl {
                print_table(connection, &answer.leases).await?;
            } else {
                print::say(&format!("found {} leases", answer.leases.len()));
                answer.leases.iter().for_each(|lease| print::say(&lease_id(lease.id)));
            }
        }
        Lease::KeepAlive { .. } => unreachable!("handled above"),
    }
    Ok(ExitCode::SUCCESS)
}

/// Revokes the leases in turn. One that has expired meanwhile is reported, and does not keep the
/// others from being revoked.
async fn revoke(connection: &Connection, client: &mut Client, ids: &[u64]) -> Result<ExitCode> {
    let mut code = ExitCode::SUCCESS;
    for id in ids {
        let request = pb::LeaseRevokeRequest { id: *id as i64 };
        let done = |_: &pb::LeaseRevokeResponse| format!("lease {} revoked", lease_id(request.id));
        match change(connection, client, Method::LeaseRevoke, &request, done).await {
            Ok(()) => {}
            Err(error)
                if ids.len() > 1
                    && refusal(&error).is_some_and(|why| why.contains("lease not found")) =>
            {
                print::complain(&no_lease(request.id));
                code = ExitCode::FAILURE;
            }
            Err(error) => return Err(failed_to("revoke")(error)),
        }
    }
    Ok(code)
}

/// Prints the leases with their times and keys. Each takes a request, so several connections share
/// the work.
async fn print_table(connection: &Connection, leases: &[pb::LeaseStatus]) -> Result<()> {
    let read = async |part: &[pb::LeaseStatus]| {
        let mut client = connection.connect().await?;
        let mut rows = Vec::new();
        for lease in part {
            let request = pb::LeaseTimeToLiveRequest { id: lease.id, keys: true };
            let mut lease: pb::LeaseTimeToLiveResponse =
                connection.ask(&mut client, Method::LeaseTimeToLive, &request).await?;
            // A lease may have ended since it was listed.
            if lease.granted_ttl == 0 {
                continue;
            }
            lease.keys.sort();
            let mut keys: Vec<String> =
                lease.keys.iter().take(KEYS_SHOWN_MAX).map(|key| print::prefix(key)).collect();
            if lease.keys.len() > KEYS_SHOWN_MAX {
                keys.push("...".to_owned());
            }
            let [granted, left] =
                [lease.granted_ttl, lease.ttl].map(|seconds| format!("{seconds}s"));
            rows.push(vec![
                lease_id(lease.id),
                granted,
                left,
                lease.keys.len().to_string(),
                keys.join(" "),
            ]);
        }
        anyhow::Ok(rows)
    };
    let parts = leases.chunks(leases.len().div_ceil(READERS_MAX).max(LEASES_PER_READER));
    let rows = try_join_all(parts.map(read)).await?.concat();
    print::table(&["id", "ttl", "remaining", "keys", "first keys"], rows);
    Ok(())
}

/// A lease's ID; etcdctl pads it.
fn lease_id(id: i64) -> String {
    if Style::get().is_etcdctl { format!("{id:016x}") } else { print::hex(id as u64) }
}

fn no_lease(id: i64) -> anyhow::Error {
    anyhow!("there is no lease {id:x}: it was never granted, was revoked, or has expired")
}

/// Returns a function that, under the name etcdctl, wraps an error in etcdctl's wording.
fn failed_to(verb: &str) -> impl Fn(anyhow::Error) -> anyhow::Error {
    move |error| {
        if Style::get().is_etcdctl { anyhow!("failed to {verb} lease ({error:#})") } else { error }
    }
}

/// Gives an error the exit status that etcdctl uses for a bad connection.
fn bad_connection(error: anyhow::Error) -> anyhow::Error {
    with_status(etcdctl_status::BAD_CONNECTION, error)
}

/// Runs `lease keep-alive`: renews the lease once, or until it is lost.
async fn keep_alive(connection: &Connection, id: i64, once: bool) -> Result<()> {
    let is_etcdctl = Style::get().is_etcdctl;
    let print_ttl = |answer: &pb::LeaseKeepAliveResponse| match connection.format {
        Format::Json => print::json(Method::LeaseKeepAlive, answer),
        _ => {
            print::say(&format!("lease {} keepalived with TTL({})", lease_id(id), answer.ttl));
            Ok(())
        }
    };
    let mut session = Session::open(connection).await?;
    session.patience = Some(connection.timeout);
    let request = pb::LeaseKeepAliveRequest { id };
    let first: pb::LeaseKeepAliveResponse =
        session.call(Method::LeaseKeepAlive, &request).await.map_err(bad_connection)?;
    // A TTL of 0 means that the lease does not exist.
    if first.ttl > 0 {
        print_ttl(&first)?;
        if once {
            return Ok(());
        }
        let renewed = session.sent;
        let loss = keep(session, id, first.ttl, renewed, print_ttl).await?;
        if !is_etcdctl {
            return Err(loss.into_error(id));
        }
    }
    if !is_etcdctl {
        return Err(no_lease(id));
    }
    // For etcdctl, a lost lease is an error only with `--once`.
    if once {
        return Err(bad_connection(anyhow!("etcdserver: requested lease not found")));
    }
    if connection.format == Format::Simple {
        print::say(&format!("lease {} expired or revoked.", lease_id(id)));
    }
    Ok(())
}

/// Why [`keep`] has ended.
pub(super) enum Loss {
    /// The cluster no longer has the lease.
    Gone,
    /// No renewal succeeded within the TTL, so the lease may have expired.
    TimedOut,
}

impl Loss {
    pub(super) fn into_error(self, id: i64) -> anyhow::Error {
        match self {
            Loss::Gone => anyhow!("lease {id:x} has expired or was revoked"),
            Loss::TimedOut => {
                anyhow!("lease {id:x} was not renewed in time: no member responded within its TTL")
            }
        }
    }
}

/// Renews a lease that was given `ttl` seconds at the time `renewed`, until it is lost.
pub(super) async fn keep(
    mut session: Session<'_>,
    id: i64,
    mut ttl: i64,
    mut renewed: Instant,
    mut on_renewal: impl FnMut(&pb::LeaseKeepAliveResponse) -> Result<()>,
) -> Result<Loss> {
    let request = pb::LeaseKeepAliveRequest { id };
    session.patience = None;
    loop {
        let lifetime = Duration::from_secs(ttl.unsigned_abs());
        // Renewing after a third of the lifetime leaves time for several attempts, at different
        // members.
        tokio::time::sleep((lifetime / 3).saturating_sub(renewed.elapsed())).await;
        session.timeout = Some(lifetime / 6);
        let left = lifetime.saturating_sub(renewed.elapsed());
        let renewing = session.call::<pb::LeaseKeepAliveResponse>(Method::LeaseKeepAlive, &request);
        let Ok(answer) = tokio::time::timeout(left, renewing).await else {
            return Ok(Loss::TimedOut);
        };
        let answer = answer?;
        if answer.ttl <= 0 {
            return Ok(Loss::Gone);
        }
        on_renewal(&answer)?;
        ttl = answer.ttl;
        // Count from when the request was sent. The server's countdown started later, so the lease
        // is never believed to last longer than it does.
        renewed = session.sent;
    }
}
