//! The *origin* of a state machine's files: what they held before they belonged to a cluster.
//!
//! The log has only commands, so it cannot give such data to another member. Three rules keep the
//! members equal:
//!
//! - The files of an only founder are the cluster's initial state.
//! - Several founders must all have empty files. Each member publishes its origin before it
//!   proposes a command, and the first origin in the log counts.
//! - A member that is added later gets a copy of the state. It is refused if that copy would
//!   replace data of its own.
//!
//! Files that hold the initial state get the position `Position::INITIAL`, and are not examined
//! again.

use serde::{Deserialize, Serialize};
use synod_core::MemberAttributes;

/// What files held before they belonged to a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Origin {
    /// `has_data` has returned false.
    Empty,
    /// `has_data` has returned true.
    Data,
    /// The length and the checksum of a view, and the `Version::build` of the program that wrote it.
    /// Only old directories and logs have this, from programs without `has_data`.
    View { bytes: u64, sum: u32, build: u64 },
    /// The files were not examined.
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
    /// Whether the two sets of files are known to differ.
    pub(super) fn differs_from(self, other: Origin) -> bool {
        matches!((self, other), (Origin::Empty, Origin::Data) | (Origin::Data, Origin::Empty))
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
}
