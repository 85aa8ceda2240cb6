//! The initial cluster: its members, and the ids derived from them.
//!
//! An id is the first eight bytes of a SHA-1 hash, as in etcd: a member's over its peer URLs and
//! the cluster token, the cluster's over all member ids. All members get the same flags, so they
//! compute the same ids, which etcd would give them, too.

use std::collections::BTreeMap;

use sha1::Sha1;
use sha2::{Digest, Sha256};
use synod_core::NodeId;
use synod_front::flag_values::{Address, ConfigError, first_eight};

/// The default of `--initial-cluster-token`, as in etcd.
pub const DEFAULT_TOKEN: &str = "etcd-cluster";

/// The members of a new cluster, by name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InitialCluster {
    /// The token that distinguishes this cluster from others with the same URLs.
    pub token: String,
    /// Each member's peer URLs, sorted.
    pub members: BTreeMap<String, Vec<Address>>,
}

impl InitialCluster {
    /// Parses `name=url,name=url,...`; a name may occur several times with different URLs.
    ///
    /// # Errors
    /// One sentence for the first error.
    pub fn parse(text: &str, token: &str) -> Result<InitialCluster, ConfigError> {
        const FLAG: &str = "initial-cluster";
        let mut members: BTreeMap<String, Vec<Address>> = BTreeMap::new();
        let mut owners: BTreeMap<Address, String> = BTreeMap::new();
        for part in text.split(',').map(str::trim).filter(|part| !part.is_empty()) {
            let Some((name, url)) = part.split_once('=').filter(|(name, _)| !name.is_empty())
            else {
                return Err(ConfigError::new(format!(
                    "--{FLAG}: '{part}': expected NAME=http://HOST:PORT,..."
                )));
            };
            let address = Address::parse_with_any_port(FLAG, url)?;
            if let Some(owner) = owners.insert(address.clone(), name.to_owned()) {
                return Err(ConfigError::new(if owner == name {
                    format!("--{FLAG}: '{part}' is listed twice")
                } else {
                    format!(
                        "--{FLAG}: both '{owner}' and '{name}' claim {address}: each URL belongs \
                         to one member"
                    )
                }));
            }
            members.entry(name.to_owned()).or_default().push(address);
        }
        if members.is_empty() {
            return Err(ConfigError::new(format!(
                "--{FLAG}: no member is listed; expected NAME=http://HOST:PORT,..."
            )));
        }
        if members.len() > MEMBERS_MAX {
            return Err(ConfigError::new(format!(
                "--{FLAG}: {} members; at most {MEMBERS_MAX} are allowed",
                members.len()
            )));
        }
        if members.len() > 1
            && let Some((address, name)) = owners.iter().find(|(address, _)| address.is_any_port())
        {
            return Err(ConfigError::new(format!(
                "--{FLAG}: '{name}={address}': the other members cannot connect to port 0; use a \
                 port from 1 to 65535"
            )));
        }
        for addresses in members.values_mut() {
            addresses.sort();
        }
        Ok(InitialCluster { token: token.to_owned(), members })
    }

    /// Whether the operator has chosen the token.
    pub(crate) fn has_own_token(&self) -> bool {
        self.token != DEFAULT_TOKEN
    }

    /// The id of the member with this name.
    #[must_use]
    pub fn member_id(&self, name: &str) -> Option<NodeId> {
        let mut hash = Sha1::new();
        let mut urls: Vec<_> = self.members.get(name)?.iter().map(Address::to_string).collect();
        // etcd sorts the URLs as text, which may differ from the order of `Address`.
        urls.sort();
        hash.update(urls.concat());
        hash.update(&self.token);
        Some(NodeId(first_eight(hash)))
    }

    /// The cluster's id.
    #[must_use]
    pub fn cluster_id(&self) -> u64 {
        let mut hash = Sha1::new();
        for (id, _, _) in self.by_id() {
            hash.update(id.0.to_be_bytes());
        }
        first_eight(hash)
    }

    /// The member's id in clusters whose IDs were derived with SHA-256.
    fn former_member_id(&self, name: &str) -> Option<NodeId> {
        let mut hash = Sha256::new();
        hash.update(b"synod member");
        for address in self.members.get(name)? {
            hash.update(address.to_string());
            hash.update([0]);
        }
        hash.update(&self.token);
        Some(NodeId(first_eight(hash)))
    }

    /// The id of a cluster with these members, if its IDs were derived with SHA-256.
    #[must_use]
    pub fn former_cluster_id(&self) -> u64 {
        let mut hash = Sha256::new();
        hash.update(b"synod cluster");
        let mut ids: Vec<_> =
            self.members.keys().filter_map(|name| self.former_member_id(name)).collect();
        ids.sort();
        for id in ids {
            hash.update(id.0.to_be_bytes());
        }
        hash.update(&self.token);
        first_eight(hash)
    }

    /// All members, ordered by id: id, name, peer URLs.
    #[must_use]
    pub fn by_id(&self) -> Vec<(NodeId, &str, &[Address])> {
        let mut all: Vec<_> = self
            .members
            .iter()
            .filter_map(|(name, urls)| {
                Some((self.member_id(name)?, name.as_str(), urls.as_slice()))
            })
            .collect();
        all.sort();
        all
    }
}

/// The most members of a new cluster, limited because every write goes to each of them.
const MEMBERS_MAX: usize = 31;

#[cfg(test)]
mod tests {
    use super::*;

    /// The ids depend on the URLs and the token, not on the order of the list.
    #[test]
    fn ids_do_not_depend_on_the_order() {
        let one = InitialCluster::parse("a=http://h:1,b=http://h:2,a=http://h:3", "t").unwrap();
        let other = InitialCluster::parse("a=http://h:3,a=http://h:1,b=http://h:2", "t").unwrap();
        assert_eq!((one.cluster_id(), one.by_id()), (other.cluster_id(), other.by_id()));
        let third = InitialCluster::parse("a=http://h:1,b=http://h:2,a=http://h:3", "u").unwrap();
        assert_ne!(one.cluster_id(), third.cluster_id());
        assert_eq!(one.member_id("c"), None);
    }

    /// Tools and dashboards that know a cluster by its ids find them again: these are etcd's for
    /// the same flags.
    #[test]
    fn ids_are_those_of_etcd() {
        let one = InitialCluster::parse("default=http://localhost:2380", "etcd-cluster").unwrap();
        assert_eq!(
            (one.member_id("default"), one.cluster_id()),
            (Some(NodeId(0x8e9e_05c5_2164_694d)), 0xcdf8_18194e3a8c32)
        );
        assert_ne!(one.former_cluster_id(), one.cluster_id());
    }

    /// Contradictory lists are refused, with the names involved.
    #[test]
    fn contradictions_are_refused() {
        for (bad, why) in [
            ("", "no member is listed"),
            ("a", "NAME=http"),
            ("=http://h:1", "NAME=http"),
            ("a=http://h:1,a=http://h:1", "twice"),
            ("a=http://h:1,b=http://h:1", "both 'a' and 'b'"),
            ("a=http://h:65536", "out of range"),
            ("a=http://h:0,b=http://h:1", "cannot connect to port 0"),
        ] {
            let wrong = InitialCluster::parse(bad, "t").unwrap_err().to_string();
            assert!(wrong.contains(why), "{bad}: {wrong}");
        }
    }
}
