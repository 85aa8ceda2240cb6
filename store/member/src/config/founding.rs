//! The `--initial-...` flags: the members of a new cluster, or of the running one that a member
//! joins.
//!
//! They apply to a member without data. A data directory contains newer information about its
//! cluster, so for a member with data the flags are only compared with it, and differences are
//! logged, as are invalid values.

use std::collections::BTreeMap;

use synod_front::flag_values::{Address, ConfigError};

use super::cluster::InitialCluster;
use super::values::Values;

/// The flag with this member's URLs for its peers.
const FLAG: &str = "initial-advertise-peer-urls";

/// The values of the `--initial-...` flags.
#[derive(Clone, Debug)]
pub struct Founding {
    /// The initial members.
    pub cluster: InitialCluster,
    /// Whether the cluster is new.
    pub state: ClusterState,
    /// `--initial-cluster-founder`: the name of the member that a member without data asks whether
    /// the cluster exists already.
    pub founder: Option<String>,
    /// This member's URLs for its peers; empty if not given.
    pub advertised: Vec<Address>,
    /// Whether the list of members was given.
    pub is_list_given: bool,
    /// Whether the cluster token was given.
    pub is_token_given: bool,
    /// Why the flags are invalid; set only for a member with data, which does not need them.
    pub trouble: Option<ConfigError>,
}

/// Whether a cluster is new.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClusterState {
    /// All members start together.
    New,
    /// The other members are running already.
    Existing,
}

impl Founding {
    /// Reads the flags for the member `name`.
    ///
    /// # Errors
    /// One sentence for the first invalid value or contradiction.
    pub(super) fn read(values: &Values, name: &str) -> Result<Founding, ConfigError> {
        let advertised = values.list(FLAG)?;
        if advertised.is_empty() {
            return Err(ConfigError::new(format!(
                "--{FLAG}: no address is listed; expected http://HOST:PORT,..."
            )));
        }
        let state = match values.get("initial-cluster-state") {
            "new" => ClusterState::New,
            "existing" => ClusterState::Existing,
            other => {
                return Err(ConfigError::new(format!(
                    "--initial-cluster-state={other}: expected new or existing"
                )));
            }
        };
        let cluster = members(values, name, advertised)?;
        let founder =
            Some(values.get("initial-cluster-founder").to_owned()).filter(|name| !name.is_empty());
        if let Some(founder) = founder.as_ref().filter(|name| !cluster.members.contains_key(*name))
        {
            return Err(ConfigError::new(format!(
                "--initial-cluster-founder={founder}: --initial-cluster has no such member"
            )));
        }
        Ok(Founding { cluster, state, founder, ..Founding::alone(values, name) })
    }

    /// Reads the flags for a member with data, which does not depend on them.
    pub(super) fn read_beside_data(values: &Values, name: &str) -> Founding {
        Founding::read(values, name).unwrap_or_else(|wrong| Founding {
            trouble: Some(wrong),
            ..Founding::alone(values, name)
        })
    }

    /// A placeholder that lists only this member, without URLs. The fields that do not depend on a
    /// valid `--initial-cluster` have their real values.
    fn alone(values: &Values, name: &str) -> Founding {
        let members = BTreeMap::from([(name.to_owned(), Vec::new())]);
        // Used even if the other flags are invalid: peers that cannot reach this member learn these
        // URLs.
        let advertised = values.is_set(FLAG).then(|| values.list(FLAG));
        Founding {
            cluster: InitialCluster {
                token: values.get("initial-cluster-token").to_owned(),
                members,
            },
            state: ClusterState::New,
            founder: None,
            advertised: advertised.and_then(Result::ok).unwrap_or_default(),
            is_list_given: values.is_set("initial-cluster"),
            is_token_given: values.is_set("initial-cluster-token"),
            trouble: None,
        }
    }
}

/// All members, including this one at its advertised URLs.
fn members(
    values: &Values,
    name: &str,
    mut advertised: Vec<Address>,
) -> Result<InitialCluster, ConfigError> {
    let token = values.get("initial-cluster-token");
    advertised.sort();
    let text = values.get("initial-cluster");
    if text.is_empty() {
        let alone = BTreeMap::from([(name.to_owned(), advertised)]);
        return Ok(InitialCluster { token: token.to_owned(), members: alone });
    }
    let cluster = InitialCluster::parse(text, token)?;
    let Some(ours) = cluster.members.get(name) else {
        let names: Vec<_> = cluster.members.keys().map(String::as_str).collect();
        return Err(ConfigError::new(format!(
            "couldn't find local name \"{name}\" in the initial cluster configuration: \
             --initial-cluster names {}",
            names.join(", ")
        )));
    };
    if !synod_net::connect::resolve_alike_blocking(ours, &advertised) {
        return Err(ConfigError::new(format!(
            "--initial-cluster says {ours:?} for \"{name}\" but --initial-advertise-peer-urls says \
             {advertised:?}: the two must be the same"
        )));
    }
    Ok(cluster)
}
