//! The store's words for why a start waits, or is refused.

use synod_core::NodeId;
use synod_engine::AppliedFile;
use synod_engine::joining::inquiry::Inquiry;
use synod_engine::joining::question::Outcome;
use synod_engine::joining::remote::{Occupant, RequestError};
use synod_engine::joining::survey::Survey;
use synod_net::Address;
use synod_node::start::{Obstacle, Refusal, RestoredState, Start};

use super::inputs::{Traces, own_urls};
use crate::config::Settings;
use crate::error::MemberError;
use crate::identity_file::Membership;
use crate::layout::Paths;
use crate::remedy;
use crate::second_cluster::record::FoundRecord;

/// One sentence with the fault, and the remedy.
pub(super) fn describe_refusal(
    settings: &Settings,
    start: &Start,
    traces: &Traces,
    refusal: Refusal,
    inquiry: &Inquiry,
) -> MemberError {
    let Settings { name, data_dir, .. } = settings;
    let directory = data_dir.display();
    let protocol = settings.protocol.row.name;
    let survey = inquiry.survey();
    let urls = own_urls_text(settings);
    let text = match refusal {
        Refusal::Removed => return MemberError::Removed,
        Refusal::IdentityDamaged if let Err(damage) = Membership::read(&Paths::of(data_dir)) => {
            return damage.into();
        }
        Refusal::DataLost(id) => data_lost(settings, id),
        // After a replacement, the flags no longer give the member's ID.
        Refusal::Expected(caller) => format!(
            "{}. If it has been added again already, start it with \
             --initial-cluster-state=existing and the --initial-cluster that `member add` has \
             printed. To create a new cluster on purpose, stop the old members first, or use other \
             peer URLs",
            data_lost(
                settings,
                inquiry.member_met_by(caller).unwrap_or(start.request().identity.id)
            )
        ),
        Refusal::SecondCluster { peer, is_listed } => {
            let advice = if is_listed {
                "That cluster lists this member: start it with --initial-cluster-state=existing"
            } else {
                "That cluster was restored without this member: add it (etcdctl member add), and \
                 start it with the flags that the command prints"
            };
            format!(
                "{directory} is empty, and the member at {} already belongs to cluster {:x}, so \
                 this member does not create a second cluster. {advice}. To create a new cluster on \
                 purpose, stop the old members first",
                survey.0[peer].0,
                inquiry.page(peer).cluster
            )
        }
        Refusal::VolumeAbsent
            if let Some(record) = &traces.record
                && let Some(mount_point) = &record.absent_mount =>
        {
            format!(
                "{directory} is empty, and its volume is not mounted at {}, so this member does not \
                 create a cluster there: mount the volume. {}",
                mount_point.display(),
                on_purpose(record)
            )
        }
        Refusal::UnlistedPeers if let Some(record) = &traces.record => format!(
            "{directory} is empty, but its member had peers that --initial-cluster does not list \
             ({}), so it does not create a second cluster. If its volume is not mounted, mount it. \
             Otherwise start those members. {}. {}",
            record.unlisted_peers.join(", "),
            remedy::replacement(settings, "ID"),
            on_purpose(record)
        ),
        Refusal::DataNearby if let Some(nearby) = &traces.nearby => {
            let other = nearby.directory.display();
            if nearby.is_etcds {
                format!(
                    "{directory} is empty, but {other} has data of etcd, so this member does not \
                     serve an empty store beside it: move the data with `synod migrate --from-dir \
                     {other} -- FLAGS`. To create a new cluster on purpose, use a --data-dir \
                     elsewhere"
                )
            } else {
                format!(
                    "{directory} is empty, but {other} has this member's data: start with \
                     --data-dir={other}. To create a new cluster on purpose, use another \
                     --initial-cluster-token, or move that directory away"
                )
            }
        }
        Refusal::ForceUnsupported => format!(
            "--force-new-cluster: --protocol={protocol} does not let a member continue alone; save \
             its data with `synod recover {directory} --save FILE`, then create a new cluster with \
             `synod snapshot restore`"
        ),
        Refusal::ForceBesidePeer(peer) => format!(
            "--force-new-cluster: another member of this cluster is running at {}, and this flag \
             is only for a cluster whose other members are all down. To rejoin that member, start \
             without the flag. {}{}",
            survey.0[peer].0,
            remedy::separate_cluster(settings),
            newer_data(settings, survey).unwrap_or_default()
        ),
        Refusal::ForceBesideHolder => format!(
            "--force-new-cluster: the other member still writes to the witness, so it is serving: \
             repair the link and start without this flag. {}. --witness-ignore-holder overrides \
             this check, and two clusters then accept writes",
            remedy::separate_cluster(settings)
        ),
        Refusal::NobodyToAsk if settings.auto_replace => format!(
            "--auto-replace: {directory} has no usable data, and --initial-cluster lists no other \
             member to copy it from: list the running members, or restore a backup"
        ),
        Refusal::NobodyToAsk => "--initial-cluster-state=existing: --initial-cluster lists no \
             other member; it must also list the running members"
            .to_owned(),
        Refusal::Etcd(peer) if let Some(text) = runs_etcd(&survey.0[peer]) => text,
        Refusal::Incompatible(peer) => format!(
            "--protocol={protocol}, but the cluster that answers at the addresses of \
             --initial-cluster runs {}",
            inquiry.page(peer).protocol
        ),
        Refusal::MaybeStranger(peer) => format!(
            "a member has run before at this member's IP address, but its cluster, which answers at \
             {}, has none of the URLs of --initial-cluster. If it is an unrelated cluster, correct \
             the DNS records. Otherwise write --initial-cluster with the URLs of `member list`",
            survey.0[peer].0
        ),
        Refusal::NotAdded if settings.auto_replace => format!(
            "--auto-replace: the cluster has no member {name} at {urls} to replace: {}",
            remedy::addition(settings, &urls)
        ),
        Refusal::NotAdded => format!(
            "the cluster does not know a member at {urls}: {}",
            remedy::addition(settings, &urls)
        ),
        Refusal::WrongToken => format!("--auto-replace: {}", RequestError::WrongToken),
        Refusal::TimedOut(_) => format!(
            "--initial-cluster-state=existing: no member of the cluster answers: {}",
            survey.summary()
        ),
        // The other refusals need options or files that only the library has.
        other => format!("the start is refused ({other:?}): {}", survey.summary()),
    };
    MemberError::Join(text)
}

/// How to override the machine's record.
fn on_purpose(record: &FoundRecord) -> String {
    format!(
        "To create a new cluster on purpose, use another --initial-cluster-token, or delete {}",
        record.file.display()
    )
}

/// A sentence on the peer that has applied the most, if that is more than this member has. After
/// the loss of a holder, a read replica may have its last writes.
fn newer_data(settings: &Settings, survey: &Survey) -> Option<String> {
    // A cluster with a leader needs no recovery.
    if survey.leaders().next().is_some() {
        return None;
    }
    let paths = Paths::of(&settings.data_dir);
    let cluster = Membership::read(&paths).ok()??.cluster;
    let own = AppliedFile::read(&paths.state, u64::MAX).0;
    let members = survey.0.iter().filter_map(|(address, outcome)| match outcome {
        Outcome::Answer(Occupant::Member(page)) if page.cluster == cluster => {
            Some((page.applied, address))
        }
        _ => None,
    });
    let (applied, address) = members.max().filter(|(applied, _)| *applied > own)?;
    Some(format!(
        ". The member at {address} has newer data (index {applied}, and {own} here): if the cluster \
         has lost its quorum permanently, force that member instead, even if it is a read replica"
    ))
}

/// Says why the process waits.
pub(super) fn log_wait(settings: &Settings, start: &Start, obstacle: Obstacle, survey: &Survey) {
    let members = survey.summary();
    let reason = match &obstacle {
        Obstacle::FirstFounderMissing => {
            tracing::warn!(
                founder = settings.founding.founder,
                "waiting for the founder; if it no longer exists, start with \
                 --initial-cluster-state=existing"
            );
            return;
        }
        Obstacle::NoMemberAnswers if !start.is_applicant() => {
            tracing::warn!(troubles = members, "no member of the cluster answers yet");
            return;
        }
        Obstacle::FoundersMissing if settings.restore.is_some() => {
            let differs = |(_, outcome): &&(Address, Outcome<Occupant>)| match outcome {
                Outcome::Answer(Occupant::Waiting { creates, .. }) => *creates != start.creates(),
                _ => false,
            };
            let other_flags = survey.0.iter().find(differs).map(|(address, _)| address.to_string());
            let reason = "all members of --initial-cluster must run, with the same list, token and \
                          --restore flags";
            tracing::warn!(reason, other_flags, members, "waiting to restore the backup");
            return;
        }
        Obstacle::NotWanted => &format!(
            "the cluster does not want a member {} at {}: list it in `synod scale`, and set \
             --auto-scale on all members",
            settings.name,
            own_urls_text(settings)
        ),
        Obstacle::FoundersMissing => {
            "with --auto-replace, a new cluster is created only when all members of \
             --initial-cluster run with the same list and token and an empty data directory, \
             because any other one may have the data: start the missing members"
        }
        Obstacle::Listening | Obstacle::SilentPeers(_) | Obstacle::Holder => {
            "members have not answered yet"
        }
        Obstacle::NoMemberAnswers => {
            "no member with data answers: start them, and check --initial-cluster and the peer \
             certificates. If all have lost their data, restore a backup"
        }
        Obstacle::NoLeader => {
            "no leader can admit it: start the members that have data, and check that their URLs \
             lead to them. If a majority has lost its data, there is no quorum: use `synod recover` \
             or --force-new-cluster on a remaining member, or restore a backup"
        }
        Obstacle::InProgress => "the leader is changing the members",
        Obstacle::Declined(reason) => reason,
    };
    tracing::warn!(reason, members, "this member has no data, and is waiting");
}

/// Says why no peer has published the state to restore.
pub(super) fn log_missing_choice(state: RestoredState, survey: &Survey) {
    let reason = if state == RestoredState::EarlierChoice {
        "other members have started without these --restore flags: move their data directories away"
    } else {
        "the member with the first name is reading the backup"
    };
    tracing::warn!(reason, members = survey.summary(), "waiting to restore the backup");
}

pub(super) fn log_skipped_restore(survey: &Survey) {
    tracing::warn!(
        members = survey.summary(),
        "the cluster exists already; ignoring --restore-url. If it has no quorum, use `synod \
         recover` on a member with data, or move the data of all members away to restore the backup"
    );
}

pub(super) fn log_etcd_peers(survey: &Survey) {
    for text in survey.0.iter().filter_map(runs_etcd) {
        tracing::warn!("{text}");
    }
}

pub(super) fn log_differing_flags(settings: &Settings, membership: &Membership) {
    let differs = membership.differences(settings);
    if membership.was_known && !differs.is_empty() {
        tracing::warn!(
            differs = differs.join("; "),
            "using the cluster configuration in the data directory; ignoring flags that differ"
        );
    }
}

pub(super) fn log_ignored_force(settings: &Settings, membership: &Membership) {
    if membership.was_known {
        tracing::warn!(
            "--force-new-cluster is ignored, because the last start had it too; remove the flag. \
             For a second recovery, stop this member, delete {}, and start it with the flag again",
            membership.paths.state.join("forced").display()
        );
    } else {
        tracing::warn!(
            data_dir = %settings.data_dir.display(),
            "--force-new-cluster: the directory has no member, so the cluster starts empty"
        );
    }
}

fn data_lost(settings: &Settings, id: NodeId) -> String {
    format!(
        "{} is empty, but member {id} has run before, and its promises and votes were lost with \
         its data: it must not vote again under its old ID. If its volume is not mounted, mount \
         it. If the other members have no quorum without it, recover from one of them (see \
         `synod recover --help`). {}",
        settings.data_dir.display(),
        remedy::replacement(settings, &id.to_string())
    )
}

fn runs_etcd((address, outcome): &(Address, Outcome<Occupant>)) -> Option<String> {
    let Outcome::Answer(Occupant::Etcd(version)) = outcome else { return None };
    Some(format!(
        "the member at {address} runs etcd {version}: etcd and Synod cannot be mixed in one \
         cluster, because their peer protocols differ. If this member was added to the etcd \
         cluster, remove it there (etcdctl member remove); then move the data to a new cluster \
         with `synod migrate`"
    ))
}

fn own_urls_text(settings: &Settings) -> String {
    Vec::from_iter(own_urls(settings).iter().map(Address::to_string)).join(",")
}
