//! What an operator can do about a member that has stopped, under its protocol.

use synod_core::Order;
use synod_node::{Exclusion, manages_members};

use crate::config::Settings;
use crate::error::MemberError;
use crate::layout::Paths;

/// Adds the remedy to the error that has ended a member.
pub(crate) fn with_advice(settings: &Settings, cause: MemberError) -> MemberError {
    if let MemberError::Excluded(why) = cause {
        return MemberError::Join(format!("{cause}. {}", after_exclusion(settings, why)));
    }
    let mut wal_dir = settings.wal_dir.clone();
    if let MemberError::LostLog(_) = cause {
        // `synod recover` continues without a log only if --wal-dir is given. Any existing
        // directory without a log will do, and the log's own directory may be gone.
        wal_dir = Some(Paths::of(&settings.data_dir).state);
    } else if cause.damage().is_none() {
        return cause;
    }
    // `synod recover` salvages only under protocols with a total order.
    if settings.protocol.properties().order != Order::Total {
        return cause;
    }
    let flag = wal_dir.map(|dir| format!(" --wal-dir {}", dir.display())).unwrap_or_default();
    let command = format!("synod recover {}{flag} --save FILE", settings.data_dir.display());
    MemberError::Unrepaired { cause: Box::new(cause), command }
}

/// Returns the advice for a member whose data conflicts with its peers'.
fn after_exclusion(settings: &Settings, why: Exclusion) -> String {
    match why {
        Exclusion::OldClusterServes(_) => String::from(
            "To use the restored state, stop all old members, and start this one once with \
             --force-new-cluster. To rejoin them, move this directory away, and replace the member",
        ),
        Exclusion::Superseded(_) => String::from(
            "Restore the same backup here, or add this member to the restored cluster with an \
             empty data directory. If the restore was a mistake, put that member's old directory \
             back, or stop it and start this one with --force-new-cluster",
        ),
        _ => format!(
            "If its volume or a peer's is not mounted, mount it and start them again. If it has \
             the history that you want, stop the others and recover from it (--force-new-cluster, \
             or `synod recover --save`). {}",
            replacement(settings, "ID")
        ),
    }
}

/// The sentence on creating another cluster from a copy of a member's directory.
pub(crate) fn separate_cluster(settings: &Settings) -> String {
    format!(
        "If this directory is a copy, as for a staging cluster, save its data with `synod recover \
         {} --save FILE`, and create a separate cluster with `synod snapshot restore FILE`",
        settings.data_dir.display()
    )
}

/// The sentence on replacing the member with this ID.
pub(crate) fn replacement(settings: &Settings, id: &str) -> String {
    let name = &settings.name;
    if !settings.protocol.properties().changes_members {
        return format!(
            "Under --protocol={} a member cannot be replaced: continue without it, or copy the \
             keys to a new cluster",
            settings.protocol.properties().name
        );
    }
    let automatic = if manages_members(settings.protocol.properties()) {
        "; or start it with --auto-replace"
    } else {
        ""
    };
    let learner = learner_flag(settings);
    format!(
        "Otherwise remove it (etcdctl member remove {id}), add it again (etcdctl member add {name} \
         {learner}--peer-urls=...), and start it on an empty directory with \
         --initial-cluster-state=existing{automatic}"
    )
}

/// The advice for a member that wants to join at these peer URLs, but was not added.
pub(crate) fn addition(settings: &Settings, urls: &str) -> String {
    let name = &settings.name;
    let learner = learner_flag(settings);
    format!(
        "add it first (etcdctl member add {name} {learner}--peer-urls={urls}), and start it \
         again"
    )
}

/// The flag `--learner` with a space after it, if this member must not get a vote.
fn learner_flag(settings: &Settings) -> &'static str {
    if settings.serving.calls.is_read_replica { "--learner " } else { "" }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{Invocation, parse};

    fn addition_with(flag: &str) -> String {
        let Ok(Invocation::Run(values)) = parse(&[flag.to_owned()], std::iter::empty()) else {
            panic!("the flag is valid")
        };
        addition(&Settings::from_values(&values, "etcd").unwrap(), "http://10.0.0.2:2380")
    }

    /// Only a read replica is added as a learner.
    #[test]
    fn the_advice_to_join_leads_to_the_right_role() {
        for (flag, is_learner) in [
            ("--name=voter", false),
            ("--read-replica", true),
            ("--witness-url=http://127.0.0.1:1", false),
        ] {
            let advice = addition_with(flag);
            assert_eq!(advice.contains(" --learner "), is_learner, "{advice}");
        }
    }
}
