//! The *origin* of a state machine's files: what they held before they belonged to a cluster.
//!
//! The log has only commands, so it cannot give such data to another member. Three rules keep the
//! members equal:
//!
//! - The files of an only founder are the cluster's initial state.
//! - Several founders must have equal origins. Each member publishes its origin before it proposes
//!   a command, and the first origin in the log counts.
//! - A member that is added later gets a copy of the state. It is refused if that copy would
//!   replace data of its own.
//!
//! Files that hold the initial state get the position `Position::INITIAL`, and are not examined
//! again.

use std::io;

use crc32c::Crc32cWriter;
use serde::{Deserialize, Serialize};
use synod_core::MemberAttributes;

use super::views::{ViewWriter, without_panic};
use crate::encoding::Format;
use crate::{BoxError, DiskStateMachine};

/// What files held before they belonged to a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Origin {
    /// `has_data` has returned false.
    Empty,
    /// `has_data` has returned true.
    Data,
    /// The state machine cannot tell. This is the length and the checksum of its view, and the
    /// `Version::build` of the program that wrote the view.
    View { bytes: u64, sum: u32, build: u64 },
    /// The state machine cannot tell, and its view has failed.
    Unknown,
}

/// How a member with files starts.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum StartKind {
    /// It founds a cluster alone, and not from a backup.
    OnlyFounder,
    /// It is any other member with a new data directory.
    NewMember,
    /// It has run before, with this origin. An old data directory records none.
    Restart(Option<Origin>),
}

impl Origin {
    /// Examines files that belong to no cluster.
    pub(super) fn of<S: DiskStateMachine>(machine: &mut S, build: u64) -> Result<Origin, BoxError> {
        if let Some(has_data) = machine.has_data()? {
            return Ok(if has_data { Origin::Data } else { Origin::Empty });
        }
        let measured = without_panic(|| {
            let mut sum = Crc32cWriter::new(io::sink());
            let mut out = ViewWriter::new(&mut sum);
            Format::Sorted.scope(|| machine.state_view()?.write_comparable(&mut out))?;
            let bytes = out.finish()?;
            Ok(Origin::View { bytes, sum: sum.crc32c(), build })
        });
        Ok(measured.unwrap_or_else(|error| {
            tracing::warn!(%error, "cannot check the state machine's files for existing data");
            Origin::Unknown
        }))
    }

    /// Whether the two sets of files are known to differ.
    pub(super) fn differs_from(self, other: Origin) -> bool {
        match (self, other) {
            (Origin::Empty, Origin::Data) | (Origin::Data, Origin::Empty) => true,
            (Origin::View { bytes, sum, .. }, Origin::View { bytes: length, sum: other, .. }) => {
                (bytes, sum) != (length, other)
            }
            _ => false,
        }
    }

    /// Whether these files hold data that a cluster whose members have these origins does not know.
    pub(super) fn is_foreign_to(self, members: &[Origin]) -> bool {
        let Origin::View { bytes: own_bytes, build: own_build, .. } = self else {
            return self == Origin::Data;
        };
        // New files have the shortest view. Another version of the program may create other tables,
        // so its views prove nothing.
        let has_shorter_view = |member: &Origin| match *member {
            Origin::View { bytes, build, .. } => build == own_build && bytes < own_bytes,
            _ => false,
        };
        !members.contains(&self) && members.iter().any(has_shorter_view)
    }

    /// Appends an origin to the name that a member publishes. Other releases parse the word, so it
    /// must never change.
    pub(crate) fn append(origin: Option<Origin>, name: String) -> String {
        match origin {
            None => name,
            Some(Origin::Empty) => format!("{name} origin=empty"),
            Some(Origin::Data) => format!("{name} origin=data"),
            Some(Origin::Unknown) => format!("{name} origin=unknown"),
            Some(Origin::View { bytes, sum, build }) => {
                format!("{name} origin={bytes}:{sum}:{build}")
            }
        }
    }

    /// The origin that a member has published, if any.
    pub(super) fn published_by(member: &MemberAttributes) -> Option<Origin> {
        // A name without client URLs was chosen by an operator, and not by the member's program.
        if !member.has_started() {
            return None;
        }
        Origin::of_name(&member.name)
    }

    /// The origin in a published name, if it has one.
    pub(crate) fn of_name(name: &str) -> Option<Origin> {
        let word = name.split(' ').find_map(|word| word.strip_prefix("origin="))?;
        Some(match word.split(':').collect::<Vec<_>>()[..] {
            ["empty"] => Origin::Empty,
            ["data"] => Origin::Data,
            [bytes, sum, build] => Origin::View {
                bytes: bytes.parse().ok()?,
                sum: sum.parse().ok()?,
                build: build.parse().ok()?,
            },
            _ => Origin::Unknown,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_published_words_never_change() {
        for (origin, name) in [
            (None, "level=1"),
            (Some(Origin::Empty), "level=1 origin=empty"),
            (Some(Origin::Data), "level=1 origin=data"),
            (Some(Origin::Unknown), "level=1 origin=unknown"),
            (Some(Origin::View { bytes: 2, sum: 3, build: 4 }), "level=1 origin=2:3:4"),
        ] {
            assert_eq!(Origin::append(origin, "level=1".to_owned()), name);
            let urls = vec!["http://a:7001".to_owned()];
            let member = MemberAttributes {
                name: name.to_owned(),
                client_urls: urls.clone(),
                peer_urls: urls,
            };
            assert_eq!(Origin::published_by(&member), origin);
        }
    }

    #[test]
    fn a_view_is_foreign_if_the_same_program_had_a_shorter_view() {
        let view = |bytes, build| Origin::View { bytes, sum: 0, build };
        let members = [view(900, 1), view(10, 1)];
        assert!(view(50, 1).is_foreign_to(&members));
        assert!(!view(50, 2).is_foreign_to(&members), "a later version has more tables");
        assert!(!view(900, 1).is_foreign_to(&members), "it is a copy of the imported data");
        assert!(!view(10, 1).is_foreign_to(&members[..1]), "it is the first new member");
    }
}
