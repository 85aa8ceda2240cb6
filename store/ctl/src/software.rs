//! Asks a member which protocol it runs, and which release of Synod. etcd's status has no field for
//! either.

use synod_api::Method;
use synod_client::Client;
use synod_front::service::{StatusExtension, StatusRequestExtension};

/// What a member runs.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Software {
    pub(crate) protocol: String,
    pub(crate) release: String,
}

impl Software {
    /// Asks the member that `client` is connected to. Returns `None` if the call fails, or the
    /// member is etcd or an older release of Synod.
    pub(crate) async fn of(client: &mut Client) -> Option<Software> {
        Software::named_in(&extension(client).await?)
    }

    /// What a member's response says, if it names a protocol.
    pub(crate) fn named_in(extension: &StatusExtension) -> Option<Software> {
        let StatusExtension { protocol, release, .. } = extension.clone();
        (!protocol.is_empty()).then_some(Software { protocol, release })
    }
}

/// Asks for all that Synod adds to etcd's status. Returns `None` if the call fails.
pub(crate) async fn extension(client: &mut Client) -> Option<StatusExtension> {
    let request = StatusRequestExtension { wants_software: true, ..Default::default() };
    client.call(Method::Status, &request).await.ok()
}

/// One phrase for all members, such as `raft, Synod 0.3.0`. During an upgrade it names several
/// releases.
pub(crate) fn summary<'a>(members: impl Iterator<Item = &'a Software>) -> String {
    let mut distinct: Vec<&Software> = members.collect();
    distinct.sort();
    distinct.dedup();
    let phrases: Vec<String> = distinct
        .iter()
        .map(|software| format!("{}, Synod {}", software.protocol, software.release))
        .collect();
    phrases.join("; ")
}
