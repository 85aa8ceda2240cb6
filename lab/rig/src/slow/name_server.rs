//! A name server (RFC 1035) for the machines of the slow profile, which delays every answer.
//!
//! It has only IPv4 addresses, and asks no other server. Any other name does not exist.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io};

use parking_lot::Mutex;
use tokio::net::UdpSocket;

use super::addresses::{OBSERVER, dead_twin};
use super::{Conditions, NameFault};
use crate::host::{Mounts, Sockets};

const PORT: u16 = 53;
/// The size of a message over UDP (section 2.3.4).
const MESSAGE_BYTES: usize = 512;
const HEADER_BYTES: usize = 12;
/// The flags of an authoritative response, with recursion desired and available (section 4.1.1).
const RESPONSE: u16 = 0x8580;
const SERVER_FAILURE: u16 = 2;
const NAME_ERROR: u16 = 3;
const TYPE_A: u16 = 1;
const CLASS_INTERNET: u16 = 1;
/// A compressed name that points to the name in the question (section 4.1.4).
const NAME_OF_QUESTION: u16 = 0xc000 | HEADER_BYTES as u16;

/// Writes the resolver's files into `directory`, and returns the mounts that put them into effect.
pub(super) fn configure_resolver(directory: &Path) -> io::Result<Mounts> {
    let empty = directory.join("empty");
    fs::create_dir_all(&empty)?;
    let resolv_conf = directory.join("resolv.conf");
    fs::write(&resolv_conf, format!("nameserver {OBSERVER}\nsearch .\n"))?;
    let mut mounts = Mounts::default();
    mounts.add(&resolv_conf, "/etc/resolv.conf")?;

    // The C library could otherwise ask systemd-resolved or nscd, which run outside the namespace.
    let nsswitch_conf = directory.join("nsswitch.conf");
    fs::write(&nsswitch_conf, "hosts: files dns\n")?;
    for (source, target) in [(&nsswitch_conf, "/etc/nsswitch.conf"), (&empty, "/var/run/nscd")] {
        if Path::new(target).exists() {
            mounts.add(source, target)?;
        }
    }
    Ok(mounts)
}

pub(super) struct NameServer {
    /// The address of each name, which is in lower case.
    names: Mutex<BTreeMap<String, Ipv4Addr>>,
    conditions: Arc<Mutex<Conditions>>,
}

impl NameServer {
    /// Starts a name server on the observer's host, and on the current runtime.
    pub(super) fn start(
        observer: &Sockets,
        conditions: Arc<Mutex<Conditions>>,
    ) -> io::Result<Arc<NameServer>> {
        let socket = observer.bind_udp(SocketAddrV4::new(OBSERVER, PORT))?;
        socket.set_nonblocking(true)?;
        let server = Arc::new(NameServer { names: Mutex::default(), conditions });
        tokio::spawn(server.clone().serve(Arc::new(UdpSocket::from_std(socket)?)));
        Ok(server)
    }

    pub(super) fn add(&self, name: &str, address: Ipv4Addr) {
        self.names.lock().insert(name.to_ascii_lowercase(), address);
    }

    async fn serve(self: Arc<NameServer>, socket: Arc<UdpSocket>) {
        let mut query = [0; MESSAGE_BYTES];
        while let Ok((length, client)) = socket.recv_from(&mut query).await {
            let Some(response) = self.respond(&query[..length]) else { continue };
            let delay = Duration::from_millis(self.conditions.lock().lookup_ms.into());
            let socket = socket.clone();
            tokio::spawn(async move {
                tokio::time::sleep(delay).await;
                _ = socket.send_to(&response, client).await;
            });
        }
    }

    /// The response to a query; `None` if the query is malformed, or the server is down.
    fn respond(&self, query: &[u8]) -> Option<Vec<u8>> {
        let (header, body) = query.split_at_checked(HEADER_BYTES)?;
        let question = Question::parse(body)?;
        let conditions = self.conditions.lock();
        if conditions.is_name_server_down {
            return None;
        }
        let address_of = |name: &str| self.names.lock().get(name).copied().ok_or(NAME_ERROR);
        let found = match conditions.names.get(&question.name) {
            None => address_of(&question.name),
            Some(NameFault::LeadsTo(other)) => address_of(other),
            Some(NameFault::Missing) => Err(NAME_ERROR),
            Some(NameFault::Failing) => Err(SERVER_FAILURE),
        };
        let addresses = match found {
            Ok(address) if question.record_type == TYPE_A && conditions.has_dead_addresses => {
                vec![dead_twin(address), address]
            }
            Ok(address) if question.record_type == TYPE_A => vec![address],
            _ => Vec::new(),
        };
        let flags = RESPONSE | found.err().unwrap_or_default();

        let mut response = header[..2].to_vec();
        // The flags, and the numbers of questions, answers, authorities and additional records.
        response.extend([flags, 1, addresses.len() as u16, 0, 0].map(u16::to_be_bytes).concat());
        response.extend(question.bytes);
        for address in &addresses {
            // A time to live of zero, in two halves, and the length of the address end the header.
            let record = [NAME_OF_QUESTION, TYPE_A, CLASS_INTERNET, 0, 0, 4];
            response.extend(record.map(u16::to_be_bytes).concat());
            response.extend(address.octets());
        }
        Some(response)
    }
}

/// The question of a query (section 4.1.2).
struct Question<'a> {
    /// In lower case, and without a final dot.
    name: String,
    record_type: u16,
    bytes: &'a [u8],
}

impl Question<'_> {
    fn parse(body: &[u8]) -> Option<Question<'_>> {
        let mut labels = Vec::new();
        let mut at = 0;
        loop {
            let length = usize::from(*body.get(at)?);
            at += 1;
            if length == 0 {
                break;
            }
            labels.push(String::from_utf8_lossy(body.get(at..at + length)?).to_ascii_lowercase());
            at += length;
        }
        // The type and the class follow the name.
        let bytes = body.get(..at + 4)?;
        let record_type = u16::from_be_bytes([bytes[at], bytes[at + 1]]);
        Some(Question { name: labels.join("."), record_type, bytes })
    }
}
