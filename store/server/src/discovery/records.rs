//! `--discovery-srv`: the members are the SRV records of a domain, as etcd names them.

use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use hickory_resolver::TokioResolver;
use synod_ctl::srv::{look_up, system_resolver};
use synod_front::flag_values::{self, Address};
use synod_member::config::Values;
use synod_net::connect::resolve_alike;

/// The SRV service names, each with the scheme of its URLs.
const SERVICES: [(&str, &str); 2] = [("etcd-server-ssl", "https"), ("etcd-server", "http")];

/// The time for which a new member repeats the lookup of SRV records: they often appear together
/// with its host. The start then fails.
const LOOKUP_WAIT_MAX: Duration = Duration::from_secs(10);
/// The time for which a new member repeats a lookup of SRV records that gets no answer. It then
/// continues with the records of the other service name, and fails if there are none.
const NO_ANSWER_MAX: Duration = Duration::from_secs(30);
const PAUSE: Duration = Duration::from_secs(1);

const ADVERTISE: &str = "initial-advertise-peer-urls";

/// Returns the value for `--initial-cluster`. Records carry no member names, so the other members
/// are called `srv-0`, `srv-1` and so on.
///
/// Also replaces this member's advertised peer URLs in `values` with the URLs in its records,
/// because the other members derive its id from the records.
///
/// # Errors
/// If there are no records, or none of them is this member.
pub(super) async fn find(values: &mut Values) -> Result<String> {
    find_with(&system_resolver()?, values).await
}

async fn find_with(resolver: &TokioResolver, values: &mut Values) -> Result<String> {
    let advertised = flag_values::list(ADVERTISE, values.get(ADVERTISE))?;
    let domain = values.get("discovery-srv");
    let suffix = values.get("discovery-srv-name");
    let began = Instant::now();
    let (own, others) = loop {
        let records = look_up(resolver, domain, suffix, SERVICES).await?;
        let limit = if records.failure.is_some() { NO_ANSWER_MAX } else { LOOKUP_WAIT_MAX };
        let is_late = began.elapsed() >= limit;
        let attempt = async {
            match &records.failure {
                // An incomplete list would create a smaller cluster.
                Some(failure) if !is_late => bail!(failure.clone()),
                Some(failure) if !records.urls.is_empty() => {
                    eprintln!("discovery: {failure}; continuing with the other records")
                }
                _ => {}
            }
            split(records.into_urls()?, &advertised).await
        };
        match attempt.await {
            Err(error) if !is_late => eprintln!("discovery: {error:#}; retrying"),
            outcome => break outcome?,
        }
        tokio::time::sleep(PAUSE).await;
        resolver.clear_cache();
    };
    values.set(ADVERTISE, &own.iter().map(Address::to_string).collect::<Vec<_>>().join(","))?;
    let own = own.iter().map(|url| format!("{}={url}", values.get("name")));
    let others = others.iter().enumerate().map(|(number, url)| format!("srv-{number}={url}"));
    Ok(own.chain(others).collect::<Vec<_>>().join(","))
}

/// Splits the records into this member's URLs and those of the others. A record is this member's if
/// it has the host and port of an advertised URL, or else resolves to the same address.
async fn split(
    records: Vec<Address>,
    advertised: &[Address],
) -> Result<(Vec<Address>, Vec<Address>)> {
    let all = records.iter().map(Address::to_string).collect::<Vec<_>>().join(", ");
    let mut own = Vec::new();
    let mut others = records;
    for url in advertised {
        let has_name = |record: &&Address| {
            record.port == url.port && record.host.eq_ignore_ascii_case(&url.host)
        };
        let mut same: Vec<Address> = others.iter().filter(has_name).cloned().collect();
        if same.is_empty() {
            for record in &others {
                // Another member's name may not resolve until that member starts.
                let with_own_scheme = [Address { scheme: url.scheme, ..record.clone() }];
                if resolve_alike(&with_own_scheme, std::slice::from_ref(url)).await {
                    same.push(record.clone());
                }
            }
        }
        // A record of this member with another scheme is dropped: it must not count as another
        // member.
        others.retain(|record| !same.contains(record));
        same.retain(|record| record.scheme == url.scheme);
        if same.is_empty() {
            bail!(
                "no SRV record has the scheme, address and port of --{ADVERTISE}={url}; the records are {all}"
            );
        }
        own.append(&mut same);
    }
    Ok((own, others))
}

#[cfg(test)]
mod tests {
    use std::net::{Ipv4Addr, UdpSocket};

    use hickory_resolver::config::{NameServerConfig, ResolverConfig};
    use hickory_resolver::net::runtime::TokioRuntimeProvider;
    use synod_member::config::{Invocation, parse};

    use super::*;

    fn encode(name: &str) -> Vec<u8> {
        let labels =
            name.split('.').flat_map(|label| [&[label.len() as u8], label.as_bytes()].concat());
        labels.chain([0]).collect()
    }

    /// A resolver with the search list `example.test`. Its server has two members under
    /// `_etcd-server._tcp.db` there, and answers its first queries with these response codes.
    fn resolver(mut first_codes: Vec<u8>) -> TokioResolver {
        let socket = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).expect("a port");
        let mut server = NameServerConfig::udp(Ipv4Addr::LOCALHOST.into());
        server.connections[0].port = socket.local_addr().expect("an address").port();
        std::thread::spawn(move || {
            let mut query = [0; 1500];
            while let Ok((_, client)) = socket.recv_from(&mut query) {
                let end = 13 + query[12..].iter().position(|byte| *byte == 0).expect("a name");
                let is_known = query[12..end]
                    .eq_ignore_ascii_case(&encode("_etcd-server._tcp.db.example.test"));
                let code = first_codes.pop().unwrap_or(if is_known { 0 } else { 3 });
                let ports: &[u8] = if code == 0 { &[2, 1] } else { &[] };
                let header = [0x85, 0x80 | code, 0, 1, 0, ports.len() as u8, 0, 0, 0, 0];
                let mut response = [&query[..2], &header, &query[12..end + 4]].concat();
                for port in ports {
                    let data = [vec![0, 0, 0, 0, 0, *port], encode("localhost")].concat();
                    response.extend([0xc0, 12, 0, 33, 0, 1, 0, 0, 0, 60, 0, data.len() as u8]);
                    response.extend(data);
                }
                socket.send_to(&response, client).expect("a response");
            }
        });
        let search = vec!["example.test.".parse().expect("a name")];
        let config = ResolverConfig::from_parts(None, search, vec![server]);
        TokioResolver::builder_with_config(config, TokioRuntimeProvider::default())
            .build()
            .expect("a resolver")
    }

    async fn assert_found(resolver: &TokioResolver, domain: &str, advertised: &str) {
        let flags = [
            "--name=m".to_owned(),
            format!("--discovery-srv={domain}"),
            format!("--{ADVERTISE}={advertised}"),
        ];
        let Ok(Invocation::Run(mut values)) = parse(&flags, std::iter::empty()) else {
            panic!("{flags:?}")
        };
        let list = find_with(resolver, &mut values).await.expect(domain);
        assert_eq!(list, "m=http://localhost:2,srv-0=http://localhost:1");
        assert_eq!(values.get(ADVERTISE), "http://localhost:2");
    }

    /// The domain may end with a dot or be completed by the search list, and a member may advertise
    /// its IP address.
    #[tokio::test]
    async fn forms_of_domain_and_address() {
        let resolver = resolver(Vec::new());
        for domain in ["db.example.test", "db.example.test.", "db"] {
            for advertised in ["http://localhost:2", "http://LOCALHOST:2/", "http://127.0.0.1:2"] {
                assert_found(&resolver, domain, advertised).await;
            }
        }
    }

    /// The lookup is repeated while the records do not exist yet (code 3) or the server fails (code
    /// 2).
    #[tokio::test]
    async fn lookups_are_retried() {
        for code in [3, 2] {
            assert_found(&resolver(vec![code; 2]), "db.example.test.", "http://localhost:2").await;
        }
    }

    /// A record with another port or scheme is not this member's.
    #[tokio::test]
    async fn a_member_must_be_in_the_records() {
        let url = |text| Address::parse(ADVERTISE, text).expect("a URL");
        for advertised in ["http://127.0.0.1:3", "https://127.0.0.1:2", "http://127.0.0.2:2"] {
            let refusal = split(vec![url("http://localhost:2")], &[url(advertised)])
                .await
                .expect_err(advertised);
            assert!(
                refusal.to_string().ends_with("the records are http://localhost:2"),
                "{refusal}"
            );
        }
    }
}
