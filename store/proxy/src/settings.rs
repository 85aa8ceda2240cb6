//! The settings of a proxy.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use synod_client::ServerAddress;
use synod_front::flag_values::Address;
use synod_front::http::Access;
use synod_front::intercept::Interceptor;
use synod_tls::client::ClientSide;
use synod_tls::server::ServerFiles;

/// The settings of a proxy.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The client addresses of all members.
    pub endpoints: Vec<Endpoint>,
    /// The client certificate and the trusted CAs for connections to members; needed if any
    /// endpoint has TLS.
    pub members_tls: Option<Arc<ClientSide>>,
    /// The file with all members' public keys.
    pub keys: PathBuf,
    /// The URLs to listen on.
    pub listen: Vec<Address>,
    /// The certificate for clients; needed if the proxy listens at `https` or `unixs`.
    pub clients_tls: Option<ServerFiles>,
    /// The hosts and origins that may use the JSON gateway.
    pub access: Access,
    /// How long a request, or the proxy's startup, waits for the members to agree before it fails.
    pub patience: Duration,
    /// After this time a request is sent to the next member, too.
    pub retry: Duration,
    /// The hook with which `synod demo` records the calls to its proxy.
    pub interceptor: Option<Arc<dyn Interceptor>>,
}

/// Where a member is reached.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoint {
    /// The member's socket, or its client port at each address of its host. Never empty.
    pub addresses: Vec<ServerAddress>,
    /// With TLS, the host that the member's certificate must be for.
    pub certified_host: Option<String>,
}
