//! The library's words for why a start waits, or is refused.

use synod_core::ProtocolType;
use synod_engine::joining::survey::Survey;
use synod_node::start::{Obstacle, Refusal};

use crate::{Cause, Config, StartError, Stop, directory};

/// Says why the node waits.
pub(crate) fn describe_obstacle(obstacle: Obstacle, survey: &Survey) -> String {
    let text = match obstacle {
        Obstacle::Listening | Obstacle::SilentPeers(_) | Obstacle::Holder => {
            "members have not answered yet"
        }
        Obstacle::FirstFounderMissing | Obstacle::FoundersMissing => {
            "no member of the cluster runs; for a new cluster, start one founder with \
             `create_new(true)`"
        }
        Obstacle::NoMemberAnswers => {
            return format!("no member with data answers: {}", survey.summary());
        }
        Obstacle::NoLeader => {
            "no leader can admit this node. In a new cluster with `auto_replace`, start all \
             founders. If a majority has lost its data, use `force_new_cluster` on a remaining \
             node, or restore a backup"
        }
        Obstacle::NotWanted => "the cluster wants no member at this address",
        Obstacle::InProgress => "the leader is changing the members",
        Obstacle::Declined(reason) => return reason,
    };
    text.to_owned()
}

/// Says why the node does not start. `own` is the node's `host:port`.
pub(crate) fn describe_refusal(
    refusal: Refusal,
    protocol: &ProtocolType,
    config: &Config,
    own: &str,
    survey: &Survey,
) -> StartError {
    let directory = config.data_dir.clone();
    match refusal {
        Refusal::DataLost(id) => StartError::DataLost { id: id.0, directory },
        Refusal::Expected(_) | Refusal::Removed => {
            StartError::DataLost { id: config.id, directory }
        }
        Refusal::CreateOverData => StartError::Exists { directory },
        Refusal::NobodyToAsk | Refusal::TimedOut(Obstacle::FirstFounderMissing) => {
            StartError::NoData { directory }
        }
        Refusal::TimedOut(obstacle) => {
            StartError::Unavailable { cause: Cause::text(describe_obstacle(obstacle, survey)) }
        }
        Refusal::IdentityDamaged => {
            let cause = Cause::text(format!(
                "cannot read {}/node.json: it is damaged, and has no intact copy. Start another \
                 member, from which it can be rebuilt, or use `auto_replace`",
                directory.display()
            ));
            Stop::Disk { cause }.into()
        }
        // A new node has no membership to lose.
        Refusal::NotAdded if config.is_founder() || directory::has_traces(&directory) => {
            Stop::Removed.into()
        }
        Refusal::FilesWithoutDirectory => StartError::foreign_data(format!(
            "{} is empty, but the files of the state machine have commands, perhaps data that the \
             cluster does not know; check both paths. Put the directory back; or move those files \
             away, if this is to be a new node",
            directory.display()
        )),
        Refusal::ForeignFiles => StartError::foreign_data(
            "the state machine holds data that the cluster does not know. Only the first founder \
             with `create_new` brings data into a cluster. Start any other new node with \
             `Default::default()`, or with empty files; check their path",
        ),
        other => StartError::config(describe_mistake(other, protocol, config, own, survey)),
    }
}

/// Words a refusal that another configuration would avoid.
fn describe_mistake(
    refusal: Refusal,
    protocol: &ProtocolType,
    config: &Config,
    own: &str,
    survey: &Survey,
) -> String {
    let directory = config.data_dir.display();
    let address = |peer: usize| survey.0[peer].0.authority();
    match refusal {
        Refusal::NotAdded => format!(
            "the cluster has no member at {own}; add it with `add_learner`, or start the members \
             with `accept_joins`"
        ),
        Refusal::ForceUnsupported => format!(
            "{} cannot `force_new_cluster`; use `backup_stale`, and restore that",
            protocol.properties.name
        ),
        Refusal::RestoreOverData => {
            format!("{directory} has data, and `restore_from` needs an empty directory")
        }
        Refusal::OtherBeginning(peer) => format!(
            "of this node and the founder at {}, only one has `restore_from`; give every founder \
             the same backup and an empty directory",
            address(peer)
        ),
        Refusal::SecondCluster { peer, .. } => format!(
            "another cluster runs at {}, which is the address of a founder; stop it, or correct \
             the list of founders",
            address(peer)
        ),
        Refusal::ForceWithoutData => {
            format!("{directory} is empty, and `force_new_cluster` needs the data of a member")
        }
        Refusal::ForceBesidePeer(peer) => format!(
            "the node at {} is running, and `force_new_cluster` is only for a cluster whose other \
             nodes are all down. To rejoin that node, start without it. To use a copy of a data \
             directory elsewhere, restore a backup with `restore_from` instead",
            address(peer)
        ),
        Refusal::ForceBesideHolder => {
            "the other node still writes to the witness, so it is serving; \
             repair the link and start without `force_new_cluster`. To use a copy of a data \
             directory elsewhere, restore a backup with `restore_from` instead. \
             `witness_ignore_holder` overrides this"
                .to_owned()
        }
        Refusal::FounderAddress(id) => format!(
            "{own} is the address of founder {}, which must first start with `Config::new` and that ID",
            id.0
        ),
        Refusal::MaybeStranger(peer) => format!(
            "a node has run at the IP address of {own}, but its cluster, which answers at {}, has \
             none of the configured addresses. If it is the right cluster, write them as it does",
            address(peer)
        ),
        Refusal::WrongToken => "the leader has another `cluster_name`".to_owned(),
        // The caller words the other refusals that a node can get.
        other => format!("the start is refused ({other:?}): {}", survey.summary()),
    }
}
