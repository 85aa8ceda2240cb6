//! The library's words for why a start waits, or is refused.

use synod_core::ProtocolType;
use synod_node::start::{Obstacle, Refusal};

use crate::failures::data_lost;
use crate::{Config, Error, ErrorKind};
use synod_engine::joining::survey::Survey;

/// Says why the node waits.
pub(crate) fn describe_obstacle(obstacle: Obstacle, survey: &Survey) -> String {
    let text = match obstacle {
        Obstacle::Listening | Obstacle::SilentPeers(_) | Obstacle::Holder => {
            "members have not answered yet"
        }
        Obstacle::FirstFounderMissing | Obstacle::FoundersMissing => {
            "with `auto_replace`, a cluster is founded only when all founders run, because a missing \
             one may have the data"
        }
        Obstacle::NoMemberAnswers => {
            return format!("no member with data answers: {}", survey.summary());
        }
        Obstacle::NoLeader => {
            "no leader can admit this node; if a majority has lost its data, use \
             `force_new_cluster` on a remaining node, or restore a backup"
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
) -> Error {
    let directory = config.data_dir.display();
    let text = match refusal {
        Refusal::DataLost(id) => return data_lost(id.0, &config.data_dir),
        Refusal::Expected(_) | Refusal::Removed => return data_lost(config.id, &config.data_dir),
        Refusal::TimedOut(obstacle) => ErrorKind::Retry.label(describe_obstacle(obstacle, survey)),
        Refusal::IdentityDamaged => ErrorKind::Disk.label(format!(
            "cannot read {directory}/node.json: it is damaged, and has no intact copy. Start \
             another member, from which it can be rebuilt, or use `auto_replace`"
        )),
        Refusal::NotAdded => {
            // A new node has no membership to lose.
            let is_founder = config.founders.iter().any(|(id, _)| *id == config.id);
            let has_run = is_founder || crate::directory::has_traces(&config.data_dir);
            let kind = if has_run { ErrorKind::Removed } else { ErrorKind::Never };
            kind.label(format!(
                "the cluster has no member at {own}; add it with `add_learner`, or start the members \
                 with `accept_joins`"
            ))
        }
        other => return Error::start(describe_mistake(other, protocol, config, own, survey)),
    };
    Error::Start(text)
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
    match refusal {
        Refusal::FilesWithoutDirectory => format!(
            "{directory} is empty, but the files of the state machine have commands, perhaps data \
             that the cluster does not know; check both paths. Put the directory back; or move \
             those files away, if this is to be a new node"
        ),
        Refusal::ForceUnsupported => format!(
            "{} cannot `force_new_cluster`; use `backup_stale`, and restore that",
            protocol.properties.name
        ),
        Refusal::ForeignFiles => "the state machine's files hold data that the cluster does not \
             know; check their path, or move them away"
            .to_owned(),
        Refusal::RestoreOverData => {
            format!("{directory} has data, and `restore_from` needs an empty directory")
        }
        Refusal::ForceWithoutData => {
            format!("{directory} is empty, and `force_new_cluster` needs the data of a member")
        }
        Refusal::ForceBesidePeer(peer) => format!(
            "the node at {} is running, and `force_new_cluster` is only for a cluster whose other \
             nodes are all down. To rejoin that node, start without it. To use a copy of a data \
             directory elsewhere, restore a backup with `restore_from` instead",
            survey.0[peer].0.authority()
        ),
        Refusal::ForceBesideHolder => {
            "the other node still writes to the witness, so it is serving; \
             repair the link and start without `force_new_cluster`. To use a copy of a data \
             directory elsewhere, restore a backup with `restore_from` instead. \
             `witness_ignore_holder` overrides this"
                .to_owned()
        }
        Refusal::NobodyToAsk => format!(
            "{directory} has no log, and this node knows no other member; give the address of a \
             running member to `Config::join`, or restore a backup"
        ),
        Refusal::FounderAddress(id) => format!(
            "{own} is the address of founder {}, which must first start with `Config::new` and that ID",
            id.0
        ),
        Refusal::MaybeStranger(peer) => format!(
            "a node has run at the IP address of {own}, but its cluster, which answers at {}, has \
             none of the configured addresses. If it is the right cluster, write them as it does",
            survey.0[peer].0.authority()
        ),
        Refusal::WrongToken => "the leader has another `cluster_name`".to_owned(),
        // The caller words the other refusals that a node can get.
        other => format!("the start is refused ({other:?}): {}", survey.summary()),
    }
}
