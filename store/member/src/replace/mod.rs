//! `--auto-replace` and `--auto-scale`. The process without data is in [`crate::start`].
//!
//! | module | what |
//! |---|---|
//! | this one | which errors mean that the data directory can no longer be used |
//! | `join_handler` | a running member's answers to a process without data |
//! | `scale` | the client of `synod scale` |

pub(crate) mod join_handler;
pub(crate) mod scale;

use synod_node::{Exclusion, Stop, manages_members};
use synod_wal::LogError;

use crate::config::Settings;
use crate::error::MemberError;
use crate::layout;

/// Whether a member that has ended with this error should try to replace itself.
pub(crate) fn may_replace(settings: &Settings, error: &MemberError) -> bool {
    let is_lost = match error {
        // Only the operator knows which of the two clusters is wanted.
        MemberError::Excluded(Exclusion::OldClusterServes(_)) => false,
        MemberError::Removed
        | MemberError::Excluded(_)
        | MemberError::Stopped(Stop::RepairBlocked(_))
        | MemberError::LostLog(_)
        | MemberError::Log(
            LogError::Damaged(_)
            | LogError::MissingSegment { .. }
            | LogError::MissingSnapshot { .. }
            | LogError::MissingLog { .. },
        ) => true,
        MemberError::Log(error @ LogError::Io { .. }) => error.damage().is_some(),
        // Its files were deleted while it ran.
        MemberError::Disk(_) => !layout::has_member(&settings.data_dir),
        _ => false,
    };
    is_lost && settings.auto_replace
}

/// Refuses flags that the protocol cannot support.
pub(crate) fn check_flags(settings: &Settings) -> Result<(), MemberError> {
    let flags = [
        ("auto-replace", settings.auto_replace),
        ("auto-promote", settings.auto_promote),
        ("auto-scale", settings.auto_scale),
        ("read-replica", settings.serving.calls.is_read_replica),
    ];
    match flags.into_iter().find(|(_, is_set)| *is_set) {
        Some((flag, _)) if !manages_members(settings.protocol.properties()) => {
            Err(MemberError::Options(format!(
                "--{flag} needs a leader that can change the members, which --protocol={} \
                 does not have: remove the flag, or use raft, multipaxos or primary-backup",
                settings.protocol.row.name
            )))
        }
        _ if settings.auto_scale && !settings.auto_replace => {
            Err(MemberError::Options("--auto-scale needs --auto-replace".to_owned()))
        }
        _ => Ok(()),
    }
}
